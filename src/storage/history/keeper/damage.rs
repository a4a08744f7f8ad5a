//! Turns damage into a gap, so that INFO promises no state that cannot be restored.
//!
//! Damaged segments and bases stay until they are pruned: the doctor can still use the rest of them.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

use holdfast_wal::archive::Base;

use super::{Keeper, Pace};
use crate::storage::snapshot::files;

/// A part of what the history is rebuilt from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// The snapshot in the data directory that ends at this index.
    Snapshot(u64),
    Base(Base),
    /// The archived segment with this sequence number.
    Segment(u64),
    /// The log up to this index.
    Log(u64),
}

/// The damage that this process has found.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The bases and archived segments.
    parts: Vec<Part>,
    /// Only the states from this index on are known to be restorable, for this reason.
    gap: Option<(u64, String)>,
}

impl Findings {
    pub(super) fn has(&self, part: Part) -> bool {
        self.parts.contains(&part)
    }

    pub(super) fn gap_index(&self) -> Option<u64> {
        self.gap.as_ref().map(|(index, _)| *index)
    }

    fn widen_gap(&mut self, index: u64, text: &str) {
        if self.gap_index() < Some(index) {
            self.gap = Some((index, text.to_owned()));
        }
    }
}

impl Keeper {
    pub(in super::super) fn files(&self) -> Vec<(Part, PathBuf)> {
        let (catalog, folder) = (&self.folder.catalog, &self.folder);
        let bases = catalog.bases.iter();
        let bases = bases.map(|&(base, _)| (Part::Base(base), folder.path_of(base)));
        let segments = catalog
            .segments
            .iter()
            .map(|(it, _)| (Part::Segment(it.sequence), folder.path.join(it.file_name())));
        let all = bases.chain(segments);
        all.filter(|(part, _)| !self.findings.has(*part)).collect()
    }

    pub(in super::super) fn note_damage(&mut self, part: Part, text: &str) {
        // The damage itself may make this fail, which the round reports.
        drop(self.observe());
        let result = self.take_out(part, text);
        match result {
            Ok(()) => self.update(),
            Err(_) => self.note(result),
        }
        self.publish();
    }

    pub(in super::super) fn note_replaced(&mut self, index: u64) {
        self.damaged.retain(|it| *it != index);
        self.update();
    }

    fn take_out(&mut self, part: Part, text: &str) -> io::Result<()> {
        let has_snapshot = |index| self.snapshots.iter().any(|it| it.base.index == index);
        match part {
            Part::Snapshot(index) => {
                self.damaged.push(index);
                let snapshot = inode(&files::path_of(&self.dir, index));
                let mut bases = self.folder.catalog.bases.iter().map(|&(base, _)| base);
                // A base is a hard link, and its replacement may need its name.
                let is_link =
                    |it: &Base| snapshot.is_some() && inode(&self.folder.path_of(*it)) == snapshot;
                if let Some(base) = bases.find(is_link) {
                    self.folder.remove_base(base, Pace::Gradual)?;
                }
            }
            // The snapshot of which it is a copy takes its place.
            Part::Base(base) if has_snapshot(base.index) => {
                self.folder.remove_base(base, Pace::Gradual)?;
            }
            Part::Base(base) => {
                self.findings.parts.push(part);
                self.findings.widen_gap(base.index + 1, text);
            }
            Part::Segment(sequence) => self.take_out_segment(sequence, text),
            Part::Log(index) => self.findings.widen_gap(index, text),
        }
        Ok(())
    }

    /// Takes over what the archiver has found, once that segment has left the log's own directory.
    pub(super) fn note_archived_damage(&mut self) {
        if let Some((sequence, error)) = self.control.damage()
            && sequence < self.live.first_sequence
            && !self.findings.has(Part::Segment(sequence))
        {
            self.take_out_segment(sequence, &error.to_string());
        }
    }

    /// A damaged segment's name may lack the entries behind the damage, so its successor tells where it ends.
    fn take_out_segment(&mut self, sequence: u64, text: &str) {
        let segments = self.folder.catalog.segments.iter().map(|(it, _)| it);
        let mut later = segments.filter(|it| it.sequence > sequence);
        let next = later.find_map(|it| Some(*it.indexes.as_ref()?.start()));
        let last_index = next.unwrap_or(self.live.first_index).saturating_sub(1);
        self.findings.parts.push(Part::Segment(sequence));
        self.findings.widen_gap(last_index, text);
    }

    /// What is damaged, while the history reaches back to it.
    pub(super) fn damage_text(&self) -> Option<String> {
        let (index, text) = self.findings.gap.as_ref()?;
        let mut bases = self.folder.catalog.bases.iter();
        let is_kept =
            bases.any(|(base, _)| base.index < *index) || self.starts().any(|it| it.index < *index);
        is_kept.then(|| format!("the history has a gap before index {index}: {text}"))
    }
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
}
