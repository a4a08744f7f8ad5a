//! Handles damage during a walk: where to resume, what to salvage of the damaged record, and how
//! far to trust its neighbours.

use std::io::{Read, Seek};

use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Completeness, KeyRecord, Record};

use super::{Failure, KEY_TWICE, UNLIKE_KEYS_MAX, Walk, stream_error};
use crate::base::error::DoctorError;
use crate::base::report::{KeyName, Trust};
use crate::inputs::rdb::digest::hash_of;
use crate::inputs::rdb::findings::{Damage, Piece, Segment};
use crate::inputs::rdb::key_profile::PLAUSIBLE_MS;
use crate::inputs::rdb::partial_record;
use crate::inputs::rdb::resync::{BACK_BYTES_MAX, Search};
use crate::inputs::rdb::unsupported::may_be_new;

/// Elements of one damaged value are kept up to this size.
pub(super) const SALVAGED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// An unknown opcode counts as a record only if others follow within this many bytes.
const UNKNOWN_BYTES_MAX: u64 = 256;
/// A file that ends at most this many bytes into a record counts as truncated, whatever those bytes
/// are.
const SHORT_BYTES_MAX: u64 = 256;
/// The size of a SELECTDB, IDLE or FREQ opcode with a small number.
const SHORT_OPCODE_BYTES_MAX: u64 = 3;

impl<R: Read + Seek> Walk<'_, R> {
    /// Finds the offset at which to resume after the record at `at` failed to parse.
    pub(super) fn recover(
        &mut self,
        at: u64,
        failure: Failure,
    ) -> Result<Option<u64>, DoctorError> {
        if let FormatError::Io { at, source } = failure.error {
            return Err(DoctorError::io(
                "read",
                format!("the input at byte {at}").as_ref(),
            )(source));
        }
        if self.header.is_newer()
            && self.doubted_keys == 0
            && self.is_unknown_record(at, &failure)?
        {
            self.findings.unknown = Some(failure.error);
            return Ok(None);
        }
        // Drop the damaged key's auxiliary fields, or they would apply to the next key.
        let prefix_at = self.prefix_at.take();
        if let Some(remains) = self.find_remains(at, prefix_at, &failure)? {
            return self.keep_remains(remains);
        }
        if self.is_cut {
            self.end_at_cut(at, failure)?;
            return Ok(None);
        }
        if let Some((end, certainty)) = self.end_without_search(at, &failure)? {
            if certainty == Certainty::EndKnown || failure.is_of_a_likely_key(&self.profile) {
                self.settle(Trust::Good);
            } else {
                self.settle_before_damage(at);
            }
            self.keep_damaged(at, end, failure, certainty)?;
            if certainty == Certainty::EndGuessed {
                self.doubted_keys = UNLIKE_KEYS_MAX;
            }
            self.reader.seek(end).map_err(stream_error)?;
            return Ok(Some(end));
        }
        self.resume_by_search(at, failure)
    }

    /// Whether the failure is an opcode, or a key's type, that a newer server may have.
    fn is_unknown_record(&mut self, at: u64, failure: &Failure) -> Result<bool, DoctorError> {
        if !may_be_new(&failure.error) {
            return Ok(false);
        }
        if matches!(failure.error, FormatError::Unsupported { code: 128.., .. }) {
            for next in at + 1..at + UNKNOWN_BYTES_MAX {
                if self.scanner.has_records_at(next, 1, &self.profile)? {
                    return Ok(true);
                }
            }
        }
        let is_named = |key: &KeyRecord| !self.profile.excludes(key);
        Ok(failure.key.as_ref().is_some_and(is_named))
    }

    /// Searches for the next record, and counts the bytes from `at` up to it as damage.
    pub(super) fn resume_by_search(
        &mut self,
        at: u64,
        failure: Failure,
    ) -> Result<Option<u64>, DoctorError> {
        let from = self.pending.as_ref().map_or(at, |pending| {
            let start = pending.piece.start.max(at.saturating_sub(BACK_BYTES_MAX));
            start.min(at)
        });
        self.findings.is_damaged_early |= self.profile.is_young();
        let database_before = self
            .pending
            .as_ref()
            .map_or(self.database, |p| p.database_before);
        let (keys, last) = (
            &self.keys,
            self.pending.as_ref().map(|pending| pending.hash),
        );
        let known = |database: u64, key: &[u8]| {
            let hash = hash_of(&(database, key));
            keys.contains(&hash) && last != Some(hash) && !self.fragments.contains_key(&hash)
        };
        let found = self.scanner.find(
            Search {
                from: from + 1,
                failed_at: at,
                read_until: failure.read_until(at, &self.profile),
                database_before,
                database: self.database,
            },
            &self.profile,
            &known,
            self.progress,
        )?;
        let next = found.unwrap_or(self.size);
        if next < at {
            self.drop_pending(next)?;
        } else {
            self.settle_before_damage(at);
            self.keep_damaged(at, next, failure, Certainty::EndGuessed)?;
        }
        if found.is_some() {
            if let Some(database) = self.scanner.database_of_size(next)? {
                self.database = database;
            }
            self.doubted_keys = UNLIKE_KEYS_MAX;
            self.doubts_next = self.is_behind_deadline(at, next)?;
            self.reader.seek(next).map_err(stream_error)?;
        }
        Ok(found)
    }

    /// Handles truncation inside the record at `at`. If that record starts plausibly, the previous
    /// one is intact.
    fn end_at_cut(&mut self, at: u64, failure: Failure) -> Result<(), DoctorError> {
        let is_plausible = |key: &KeyRecord| self.profile.plausibility(key) >= 0;
        match self.size - at <= SHORT_BYTES_MAX || failure.key.as_ref().is_some_and(is_plausible) {
            true => self.settle(Trust::Good),
            false => self.settle_before_damage(at),
        }
        self.keep_damaged(at, self.size, failure, Certainty::EndGuessed)
    }

    /// Whether the key just read lies between plausible records, as in an intact range. If so, its
    /// value is not searched for embedded records, however odd it looks.
    pub(super) fn is_in_step(&mut self, plausibility: i32) -> Result<bool, DoctorError> {
        if plausibility < 0 || self.doubted_keys > 0 {
            return Ok(false);
        }
        let (keys, end) = (&self.keys, self.reader.position());
        let known = |database: u64, key: &[u8]| keys.contains(&hash_of(&(database, key)));
        self.scanner
            .goes_on_at(end, self.database, &self.profile, &known)
    }

    /// The resume offset, if the damaged record itself determines one, at its end or inside it.
    fn end_without_search(
        &mut self,
        at: u64,
        failure: &Failure,
    ) -> Result<Option<(u64, Certainty)>, DoctorError> {
        if let Some(next) = failure.goes_on_at {
            return Ok(Some(match self.is_as_written {
                true => (next, Certainty::EndKnown),
                false => (next, Certainty::EndGuessed),
            }));
        }
        match &failure.key {
            Some(key) => self.end_by_lengths(at, key),
            None => Ok(None),
        }
    }

    /// Finds the end of the record at `at` from its stored lengths, and confirms it against the
    /// following records.
    fn end_by_lengths(
        &mut self,
        at: u64,
        key: &KeyRecord,
    ) -> Result<Option<(u64, Certainty)>, DoctorError> {
        self.reader.seek(at).map_err(stream_error)?;
        if !matches!(self.reader.next_record(), Ok(Some(Record::Key(_)))) {
            return Ok(None);
        }
        if self.reader.pass_over_value().is_err() {
            return Ok(None);
        }
        let end = self.reader.position();
        if self.is_as_written {
            return Ok(Some((end, Certainty::EndKnown)));
        }
        if let Some(next) = self.record_within(at, end, key)? {
            return Ok(Some((next, Certainty::EndGuessed)));
        }
        let keys = &self.keys;
        let known = |database: u64, key: &[u8]| keys.contains(&hash_of(&(database, key)));
        let goes_on = self
            .scanner
            .goes_on_at(end, self.database, &self.profile, &known)?;
        Ok(goes_on.then_some((end, Certainty::EndKnown)))
    }

    /// Finds the first high-confidence record embedded in `own`, whose record spans `at..end`.
    pub(super) fn record_within(
        &mut self,
        at: u64,
        end: u64,
        own: &KeyRecord,
    ) -> Result<Option<u64>, DoctorError> {
        let last = self.pending.as_ref().map(|pending| pending.hash);
        let keys = &self.keys;
        let known = |database: u64, key: &[u8]| {
            let hash = hash_of(&(database, key));
            keys.contains(&hash) || last == Some(hash) || key == own.key
        };
        let mut find = |places| {
            self.scanner
                .find_certain(places, self.database, &self.profile, &known)
        };
        match find(at + 1..end)? {
            // The last bytes of an intact value can read as an opcode before the next key: the
            // number 1278 ends like SELECTDB 4.
            Some(next) if end - next <= SHORT_OPCODE_BYTES_MAX && find(end..end + 1)?.is_some() => {
                Ok(None)
            }
            found => Ok(found),
        }
    }

    /// Settles the record before damage. A key is suspect, because no following record confirms its
    /// length.
    fn settle_before_damage(&mut self, at: u64) {
        let is_selection = self
            .pending
            .as_ref()
            .is_some_and(|pending| pending.key.is_none());
        if is_selection {
            self.settle(Trust::Good);
        } else if let Some(pending) = &self.pending {
            debug_assert!(pending.piece.end == at, "records are adjacent");
            self.settle(Trust::Suspect);
        }
    }

    /// Treats the pending record as damaged, because another record starts inside it at `next`.
    fn drop_pending(&mut self, next: u64) -> Result<(), DoctorError> {
        let Some(pending) = self.pending.take() else {
            return Ok(());
        };
        self.database = pending.database_before;
        let failure = Failure {
            error: FormatError::Corrupt {
                at: pending.piece.start,
                what: "a value that overlaps the next record",
            },
            key: pending.key,
            goes_on_at: None,
        };
        self.keep_damaged(pending.piece.start, next, failure, Certainty::EndGuessed)
    }

    /// Records a damaged range, and salvages the intact elements of its value.
    fn keep_damaged(
        &mut self,
        start: u64,
        end: u64,
        failure: Failure,
        certainty: Certainty,
    ) -> Result<(), DoctorError> {
        let mut damage = Damage {
            start,
            end,
            found: failure.error.to_string(),
            key: None,
        };
        if let Some(key) = failure.key
            && self.profile.plausibility(&key) >= 0
        {
            let hash = hash_of(&(self.database, &key.key));
            let name = KeyName {
                database: self.database,
                key: key.key.clone(),
            };
            if self.keys.contains(&hash) {
                damage.found = KEY_TWICE.into();
                damage.key = Some((name, Trust::Suspect));
            } else {
                let trust = self.rebuild(start, end, &key, certainty)?;
                if trust != Trust::Lost {
                    self.count_damaged_key(hash, start..end, trust);
                }
                damage.key = Some((name, trust));
            }
        }
        if certainty == Certainty::EndGuessed {
            self.sized.damaged_at.get_or_insert(end);
            self.findings.is_loss_unknown |= self.sized.announced.is_none();
        }
        self.findings.damages.push(damage);
        Ok(())
    }

    /// Rebuilds a damaged record from its intact elements, and returns its trust level.
    fn rebuild(
        &mut self,
        start: u64,
        end: u64,
        key: &KeyRecord,
        certainty: Certainty,
    ) -> Result<Trust, DoctorError> {
        self.reader.seek(start).map_err(stream_error)?;
        if !matches!(self.reader.next_record(), Ok(Some(Record::Key(_)))) {
            return Ok(Trust::Lost);
        }
        let salvaged = self.reader.salvage_value(end, SALVAGED_BYTES_MAX);
        let Some(record) = salvaged.and_then(|salvaged| partial_record::record(key, salvaged))
        else {
            return Ok(Trust::Lost);
        };
        let trust = match (record.completeness, certainty) {
            (Completeness::Whole, Certainty::EndKnown) => Trust::Good,
            _ => Trust::Suspect,
        };
        self.push(Piece {
            start,
            end,
            database: self.database,
            keys: 1,
            trust,
            replacement: Some(vec![Segment::New(record.bytes)]),
        });
        Ok(trust)
    }

    /// Whether the record at `next` may have lost its expiry opcode.
    fn is_behind_deadline(&mut self, at: u64, next: u64) -> Result<bool, DoctorError> {
        let from = at.max(next.saturating_sub(8)).min(next);
        let count = usize::try_from(next - from).unwrap_or(0);
        Ok(is_deadline(self.scanner.window(from, count)?))
    }
}

/// Whether `before` ends with a plausible expiry time: 2001 or later, in seconds or milliseconds.
fn is_deadline(before: &[u8]) -> bool {
    let ms = before.last_chunk().map(|bytes| i64::from_le_bytes(*bytes));
    let seconds = before.last_chunk().map(|bytes| i32::from_le_bytes(*bytes));
    ms.is_some_and(|ms| PLAUSIBLE_MS.contains(&ms))
        || seconds.is_some_and(|seconds| seconds >= 978_307_200)
}

/// Whether a damaged record's end is known from its lengths.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Certainty {
    EndKnown,
    EndGuessed,
}
