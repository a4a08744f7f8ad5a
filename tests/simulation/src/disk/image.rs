//! The contents of a data directory: how a plan damages them, and what they still hold.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;

use super::frames::{BLOCK_BYTES, Frame, Record, Segments};
use super::{LOG_FOLDER, is_segment};
use crate::chance::Chance;

/// `None` for a folder. Hard links share their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Image(pub(super) BTreeMap<PathBuf, Option<Rc<[u8]>>>);

/// What is wrong with a damaged directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Damage {
    /// All of the log is gone.
    Log,
    /// The file of a volume is gone.
    VolumeFile,
    /// A block behind the header of a segment in use reads as zeros, as after a write that the disk has lost.
    Block,
    /// The others have one changed byte.
    Segment,
    Snapshot,
    Volume,
    Identity,
}

/// What damage has hit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hit {
    /// A spare segment, or one of the two copies of a segment's header.
    Nothing,
    Log,
    /// A frame, and how many follow it. `None` if a seal is among them.
    Frame(Option<usize>),
    /// The snapshot that includes the entries before this index.
    Snapshot(u64),
    Volume(VolumeName),
    Identity,
}

impl Image {
    /// `None` if there is no such file.
    pub(crate) fn damage(&mut self, damage: Damage, chance: &mut Chance) -> Option<Hit> {
        if damage == Damage::Log {
            self.remove_log();
            return Some(Hit::Log);
        }
        let segments = self.segments();
        let is_hit = |path: &Path| match damage {
            Damage::Log => false,
            Damage::Block => name_in_log(path).is_some_and(|it| segments.has(it)),
            Damage::Segment => path.starts_with(LOG_FOLDER) && is_segment(path),
            Damage::Snapshot => snapshot_end(path).is_some(),
            Damage::Volume | Damage::VolumeFile => volume_at(path).is_some(),
            Damage::Identity => path == "identity",
        };
        let files = self.0.iter().filter(|it| is_hit(it.0));
        let files = files.filter_map(|it| Some((it.0, it.1.as_ref()?)));
        let (path, intact) = chance.one_of(&Vec::from_iter(files))?;
        // Most of a segment is padding.
        let block = BLOCK_BYTES as usize;
        let first = if damage == Damage::Block { block } else { 0 };
        // A frame's nonce and checksums differ between runs. One of their bytes may be zero, but not a word.
        let word = if is_segment(path) { 8 } else { 1 };
        let words = (first..intact.len()).step_by(word);
        let used_in = |start| (start..intact.len()).take(word).find(|at| intact[*at] != 0);
        let used = Vec::from_iter(words.filter_map(used_in));
        let Some(at) = chance.one_of(&used) else {
            return Some(Hit::Nothing);
        };
        let hit = match damage {
            Damage::Identity => Hit::Identity,
            Damage::Volume | Damage::VolumeFile => Hit::Volume(volume_at(path)?),
            _ => snapshot_end(path).map_or_else(|| self.hit_in_log(path, at), Hit::Snapshot),
        };
        if damage == Damage::VolumeFile {
            self.0.remove(&path.clone());
            return Some(hit);
        }
        let (intact, mut bytes) = (Rc::clone(intact), intact.to_vec());
        match bytes.chunks_mut(block).nth(at / block) {
            Some(bytes) if damage == Damage::Block => bytes.fill(0),
            _ => bytes[at] ^= 0x55,
        }
        let damaged = Rc::from(bytes);
        let links = self.0.values_mut().flatten();
        for link in links.filter(|it| Rc::ptr_eq(it, &intact)) {
            *link = Rc::clone(&damaged);
        }
        Some(hit)
    }

    fn hit_in_log(&self, path: &Path, offset: usize) -> Hit {
        let segments = self.segments();
        let lsn = name_in_log(path).and_then(|it| segments.lsn_of(it, offset));
        let frames = segments.frames();
        let is_hit = |it: &Frame| lsn.is_some_and(|lsn| it.span.contains(&lsn));
        frames.iter().position(is_hit).map_or(Hit::Nothing, |at| {
            let later = &frames[at + 1..];
            let is_sealed = later.iter().any(|it| it.records.is_empty());
            Hit::Frame((!is_sealed).then_some(later.len()))
        })
    }

    pub(super) fn remove_log(&mut self) {
        self.0.retain(|path, _| !path.starts_with(LOG_FOLDER));
    }

    /// The index after the last entry of each snapshot.
    pub(crate) fn snapshots(&self) -> BTreeSet<u64> {
        self.0.keys().filter_map(|it| snapshot_end(it)).collect()
    }

    /// The term of each entry that its log has, without passing a damaged frame behind the entries before `start`.
    pub(crate) fn terms(&self, start: u64) -> BTreeMap<u64, u64> {
        let (mut terms, mut end) = (BTreeMap::new(), None);
        for frame in self.segments().frames() {
            let has_gap = end
                .replace(frame.span.end)
                .is_some_and(|it| it != frame.span.start);
            if has_gap && terms.keys().next_back().is_some_and(|it| it + 1 >= start) {
                break;
            }
            for record in frame.records {
                match record {
                    Record::Entry { index, term } => _ = terms.insert(index, term),
                    Record::Truncate(index) => _ = terms.split_off(&index),
                    Record::Purge(index) => terms = terms.split_off(&index),
                    Record::Vote(_) | Record::Other => {}
                }
            }
        }
        terms
    }

    fn segments(&self) -> Segments<'_> {
        let files = self.0.iter();
        Segments::among(files.filter_map(|it| Some((name_in_log(it.0)?, it.1.as_deref()?))))
    }
}

fn name_in_log(path: &Path) -> Option<&str> {
    path.strip_prefix(LOG_FOLDER).ok()?.to_str()
}

fn volume_at(path: &Path) -> Option<VolumeName> {
    let name = path.strip_prefix(Folder::NAME).ok()?.to_str()?;
    name.strip_suffix(".vol")?.parse().ok()
}

pub(super) fn snapshot_end(path: &Path) -> Option<u64> {
    let index = path.to_str()?.strip_circumfix("snapshot-", ".rdb")?;
    Some(index.parse::<u64>().ok()? + 1)
}
