//! Keeps what `large_key` finds of a damaged collection as a suspect key, and resumes behind it.

use std::io::{Read, Seek};

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Completeness, KeyRecord, Record};

use super::recover::SALVAGED_BYTES_MAX;
use super::{Failure, Walk, stream_error};
use crate::base::error::DoctorError;
use crate::base::report::{KeyName, Trust};
use crate::inputs::rdb::digest::hash_of;
use crate::inputs::rdb::findings::{Damage, Piece, Segment};
use crate::inputs::rdb::large_key::{self, Extent, Rebuilt};
use crate::inputs::rdb::suspect_keys::PAGE_BYTES;

/// What is left of the key whose record begins at `start`.
pub(super) struct Remains {
    start: u64,
    key: KeyRecord,
    value: Rebuilt,
}

impl<R: Read + Seek> Walk<'_, R> {
    /// Salvages the key before `at` if it only seemed to end there, or else the one that failed.
    pub(super) fn find_remains(
        &mut self,
        at: u64,
        prefix_at: Option<u64>,
        failure: &Failure,
    ) -> Result<Option<Remains>, DoctorError> {
        if self.is_as_written && !self.is_cut {
            return Ok(None);
        }
        let last = self.pending.as_ref().filter(|last| last.key.is_some());
        let last = last.map(|last| (last.piece.start, last.prefix_at));
        if let Some((start, prefix_at)) = last
            && !self.is_cut
            && !failure.is_of_a_likely_key(&self.profile)
            && let Some(remains) = self.remains_at(start, prefix_at)?
            && remains.value.end != at
        {
            self.pending = None;
            return Ok(Some(remains));
        }
        match self.remains_at(at, prefix_at)? {
            Some(remains) if !self.is_whole(&remains)? => Ok(Some(remains)),
            _ => Ok(None),
        }
    }

    fn remains_at(
        &mut self,
        start: u64,
        prefix_at: Option<u64>,
    ) -> Result<Option<Remains>, DoctorError> {
        self.reader.seek(start).map_err(stream_error)?;
        let Ok(Some(Record::Key(key))) = self.reader.next_record() else {
            return Ok(None);
        };
        let hash = hash_of(&(self.database, &key.key));
        let last = self
            .pending
            .as_ref()
            .filter(|last| last.piece.start != start);
        let is_twice = self.keys.contains(&hash) || last.is_some_and(|last| last.hash == hash);
        let is_foreign =
            self.has_header && !self.header.has_code(key.type_code) || !key.metadata.is_empty();
        let is_real = !is_foreign && !is_twice && !self.profile.excludes(&key);
        let Some(collection) = self.reader.begin_collection().filter(|_| is_real) else {
            return Ok(None);
        };
        let extent = Extent {
            collection,
            type_code: key.type_code,
            items: self.reader.position()..self.size,
            is_cut: self.is_cut,
        };
        let value = large_key::rebuild(extent, &mut self.scanner, &self.profile, self.progress)?;
        if let Some(value) = &value
            && self.consists_of_records(value, &key)?
        {
            return Ok(None);
        }
        Ok(value.map(|mut value| {
            value
                .segments
                .insert(0, Segment::Copied(start..collection.count_at));
            if prefix_at.is_some() {
                value
                    .missing
                    .push("its field TTLs or newer stream state".into());
            }
            Remains { start, key, value }
        }))
    }

    /// A wrong type or name length can make the next keys pass for the elements of a small one. A real
    /// run of elements may reach into other keys too, but only at its end.
    fn consists_of_records(
        &mut self,
        value: &Rebuilt,
        key: &KeyRecord,
    ) -> Result<bool, DoctorError> {
        let runs = value.segments.iter().filter_map(|segment| match segment {
            Segment::Copied(run) => Some(run),
            Segment::New(_) => None,
        });
        let longest = runs.max_by_key(|run| run.end - run.start);
        let Some(run) = longest.filter(|_| !self.is_cut) else {
            return Ok(false);
        };
        let end = run.start + ((run.end - run.start) / 2).min(PAGE_BYTES);
        Ok(self.record_within(run.start, end, key)?.is_some())
    }

    /// Whether only redundant fields of a list's nodes are wrong, so that no element need be lost.
    fn is_whole(&mut self, remains: &Remains) -> Result<bool, DoctorError> {
        let end = remains.value.end;
        self.reader.seek(remains.start).map_err(stream_error)?;
        let is_list = matches!(self.reader.next_record(), Ok(Some(Record::Key(key))) if large_key::is_quicklist(key.type_code));
        let salvaged = is_list.then(|| self.reader.salvage_value(end, SALVAGED_BYTES_MAX));
        let is_whole = salvaged
            .flatten()
            .is_some_and(|it| it.completeness == Completeness::Whole);
        Ok(is_whole && self.reader.position() == end)
    }

    /// Adds the key to the findings, and returns the offset of the next record.
    pub(super) fn keep_remains(&mut self, remains: Remains) -> Result<Option<u64>, DoctorError> {
        let Remains { start, key, value } = remains;
        let (database, end) = (self.database, value.end);
        self.settle(Trust::Good);
        self.count_damaged_key(hash_of(&(database, &key.key)), start..end, Trust::Suspect);
        self.needs(key.type_code);
        self.findings.is_damaged_early |= self.profile.is_young();
        self.findings.damages.push(Damage {
            start: value.damaged.start,
            end: value.damaged.end,
            found: format!(
                "a damaged value, saved without {}",
                value.missing.join("; ")
            ),
            key: Some((
                KeyName {
                    database,
                    key: key.key,
                },
                Trust::Suspect,
            )),
        });
        let (trust, replacement) = (Trust::Suspect, Some(value.segments));
        self.push(Piece {
            start,
            end,
            database,
            keys: 1,
            trust,
            replacement,
        });
        if self.is_cut {
            return Ok(None);
        }
        if value.is_end_known {
            self.sized.rejoined_at.get_or_insert(start);
            (self.doubted_keys, self.doubts_next) = (0, false);
            self.reader.seek(end).map_err(stream_error)?;
            return Ok(Some(end));
        }
        self.resume_behind_lost_end(end)
    }

    /// Searches for the next record, and extends the damage of the key just kept up to it.
    fn resume_behind_lost_end(&mut self, at: u64) -> Result<Option<u64>, DoctorError> {
        let failure = Failure {
            error: FormatError::Truncated { at },
            key: None,
            goes_on_at: None,
        };
        let next = self.resume_by_search(at, failure)?;
        if let Some(skipped) = self.findings.damages.pop()
            && let Some(damage) = self.findings.damages.last_mut()
        {
            damage.end = skipped.end;
            damage.found += "; its end was not found, so this range may hide other keys";
        }
        Ok(next)
    }
}
