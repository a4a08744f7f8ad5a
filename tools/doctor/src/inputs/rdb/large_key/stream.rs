//! Ends a salvaged stream: counters that fit its remaining entries, and its intact groups.

use std::io::{Read, Seek};

use holdfast_formats::rdb::{Part, ProducerState, Refused, StreamId, StreamLayout, StreamMeta};

use super::{Rebuilt, Salvage, lengths};
use crate::base::error::DoctorError;
use crate::inputs::rdb::digest::{Hashes, hash_of, is_consistent};
use crate::inputs::rdb::findings::Segment;

/// What is intact behind the nodes.
struct End {
    meta: StreamMeta,
    groups_stated: u64,
    groups: u64,
    /// The intact groups, and the producers if `is_whole`.
    bytes: std::ops::Range<u64>,
    is_whole: bool,
}

impl<R: Read + Seek> Salvage<'_, R> {
    /// Whether this stream's metadata starts at `at`.
    pub(super) fn is_stream_end(&mut self, at: u64) -> Result<bool, DoctorError> {
        match self.end_at(at)? {
            Some(_) if self.runs.last().is_some_and(|run| run.bytes.end == at) => Ok(true),
            Some(end) => Ok(end.is_whole && self.has_records_at(end.bytes.end)?),
            None => Ok(false),
        }
    }

    /// Whether the metadata at `at` is an older copy, in a page from elsewhere.
    pub(super) fn is_foreign_stream_end(&mut self, at: u64) -> Result<bool, DoctorError> {
        match self.end_at(at)?.filter(|_| self.left > 0) {
            Some(end) => self.is_foreign_end(end.bytes.end, self.runs[0].mean_bytes()),
            None => Ok(false),
        }
    }

    pub(super) fn end_stream(&mut self, rebuilt: &mut Rebuilt) -> Result<(), DoctorError> {
        let end = if rebuilt.is_end_known {
            self.end_at(rebuilt.end)?
        } else {
            None
        };
        let (length, meta) = (self.length(), end.as_ref().map(|end| end.meta));
        let last_id = meta.map_or(self.last_id.unwrap_or_default(), |meta| meta.last_id);
        rebuilt.missing = self.missing_ids(rebuilt.end, meta);
        rebuilt
            .segments
            .push(lengths(&[length, last_id.ms, last_id.sequence]));
        let layout = self.extent.collection.stream_layout();
        if layout > Some(StreamLayout::One) {
            let stated = meta.and_then(|meta| meta.counters);
            let (first, _) = self.runs.iter().find_map(|run| run.ids).unwrap_or_default();
            let first = stated.map_or(first, |it| it.first_id.max(first));
            let deleted = stated.map_or(StreamId::MIN, |it| it.max_deleted_id);
            let added = stated.map_or(length, |it| it.entries_added);
            rebuilt.segments.push(lengths(&[
                first.ms,
                first.sequence,
                deleted.ms,
                deleted.sequence,
                added,
            ]));
        }
        rebuilt
            .segments
            .push(lengths(&[end.as_ref().map_or(0, |end| end.groups)]));
        rebuilt.is_end_known = end.as_ref().is_some_and(|end| end.is_whole);
        if let Some(End {
            groups_stated,
            groups,
            bytes,
            ..
        }) = end
        {
            if groups < groups_stated {
                rebuilt.missing.push(format!(
                    "{} of its {groups_stated} consumer groups",
                    groups_stated - groups
                ));
            }
            if let [.., _, last] = &self.runs[..]
                && last.bytes.end == rebuilt.end
            {
                rebuilt.damaged.end = last.bytes.start;
            }
            rebuilt.end = bytes.end;
            rebuilt.segments.push(Segment::Copied(bytes));
        } else {
            rebuilt
                .missing
                .push("its last id and any consumer groups".into());
        }
        if !rebuilt.is_end_known && layout == Some(StreamLayout::Four) {
            let what = "any idempotent ids and IDMP settings";
            rebuilt.missing.push(what.into());
            rebuilt
                .segments
                .push(Segment::New(ProducerState::default().to_bytes()));
        }
        Ok(())
    }

    /// Describes the gaps between the nodes, which end at `nodes_end`.
    fn missing_ids(&self, nodes_end: u64, meta: Option<StreamMeta>) -> Vec<String> {
        let mut missing = Vec::new();
        for (index, run) in self.runs.iter().enumerate().filter(|_| self.left > 0) {
            let after = run.ids.map_or(StreamId::MIN, |(_, last)| last);
            let until = match (self.runs.get(index + 1).and_then(|next| next.ids), meta) {
                (Some((next, _)), _) => format!(" and before {next}"),
                (None, Some(_)) if run.bytes.end == nodes_end => continue,
                (None, Some(meta)) => format!(" and up to {}", meta.last_id),
                (None, None) => String::new(),
            };
            missing.push(format!("the ids after {after}{until}"));
        }
        if let Some(stated) = meta
            .map(|meta| meta.length)
            .filter(|it| self.left > 0 || *it != self.length())
        {
            missing.insert(
                0,
                format!("{} of its {stated} entries", stated - self.length()),
            );
        }
        missing
    }

    fn length(&self) -> u64 {
        self.runs.iter().map(|run| run.elements).sum()
    }

    fn end_at(&mut self, at: u64) -> Result<Option<End>, DoctorError> {
        let collection = self.extent.collection;
        let Some(last_id) = self.last_id else {
            return Ok(None);
        };
        let lowest = self.runs[0].ids.map_or(StreamId::MIN, |(first, _)| first);
        let length = self.length();
        let is_own = |(meta, _): &(StreamMeta, u64)| {
            is_consistent(meta)
                && meta.length >= length
                && meta.last_id >= last_id
                && meta
                    .counters
                    .is_none_or(|it| (lowest..=last_id).contains(&it.first_id))
        };
        let mut reader = self.scanner.items_at(at, u64::MAX, collection)?;
        let Some((meta, groups_stated)) = reader.stream_meta().filter(is_own) else {
            return Ok(None);
        };
        let mut names = Hashes::default();
        let mut sink = |part: Part<'_>| match part {
            // Zeros parse as groups without a name.
            Part::StreamGroup { name, .. } if name.is_empty() || !names.insert(hash_of(name)) => {
                Err(Refused("not a group"))
            }
            _ => Ok(()),
        };
        let (mut groups, mut bytes) = (0, reader.position()..reader.position());
        while groups < groups_stated && reader.stream_group(&mut sink).is_some() {
            (groups, bytes.end) = (groups + 1, reader.position());
        }
        let is_whole = groups == groups_stated
            && (collection.stream_layout() < Some(StreamLayout::Four)
                || reader
                    .stream_producers()
                    .is_some_and(|it| it.has_valid_settings()));
        if is_whole {
            bytes.end = reader.position();
        }
        Ok(Some(End {
            meta,
            groups_stated,
            groups,
            bytes,
            is_whole,
        }))
    }
}
