//! Handles damage during a walk: where to resume, what to salvage of the damaged record, and how
//! far to trust its neighbours.

use std::ops::Range;

use holdfast_files::NewerServer;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{Completeness, KeyRecord, Record};

use super::{Assumed, Failure, KEY_TWICE, Walk, stream_error};
use crate::base::error::DoctorError;
use crate::base::report::{KeyName, Trust};
use crate::inputs::rdb::findings::{Damage, Piece, Segment};
use crate::inputs::rdb::header::Header;
use crate::inputs::rdb::key_profile::Look;
use crate::inputs::rdb::partial_record;
use crate::inputs::rdb::suspect_keys::Doubt;
use crate::inputs::rdb::unsupported::{SHORT_NAME_BYTES_MAX, may_be_new};
use crate::inputs::seam;

/// Elements of one damaged value are kept up to this size.
const SALVAGED_BYTES_MAX: usize = 32 * 1024 * 1024;
/// An unknown opcode counts as a record only if others follow within this many bytes.
const UNKNOWN_BYTES_MAX: u64 = 256;
/// The same for an opcode that servers would not take next.
const UNLIKELY_BYTES_MAX: u64 = 16;
/// A file that ends at most this many bytes into a record counts as truncated, whatever those bytes
/// are.
const SHORT_BYTES_MAX: u64 = 256;

/// One page, and the element that its end cuts. A longer part of a key may be newer than a whole copy.
const FRAGMENT_BYTES_MAX: u64 = 2 * seam::PAGE_BYTES;

impl Walk<'_> {
    /// Returns the offset at which to resume after the record at `at` failed to parse.
    pub(super) fn recover(&mut self, at: u64, failure: Failure) -> Result<u64, DoctorError> {
        if let FormatError::Io { .. } = failure.error {
            return Err(stream_error(failure.error));
        }
        let look = failure
            .key
            .as_ref()
            .map_or(Look::Stray, |it| self.profile.look(it));
        if self.is_unknown_record(at, &failure, look)? {
            self.findings.unknown = Some(failure.error);
            return Ok(self.size);
        }
        // Drop the damaged key's auxiliary fields, or they would apply to the next key.
        let prefix_at = self.prefix_at.take();
        if self.assumed == Assumed::Damaged
            && look < Look::Familiar
            && let Some(next) = self.blame_pending(at)?
        {
            return Ok(next);
        }
        // A record that starts plausibly confirms the length of the one before it.
        let is_confirmed = match self.assumed {
            Assumed::Damaged => failure
                .key
                .as_ref()
                .is_some_and(|it| self.profile.is_typical(it)),
            Assumed::AsWritten => failure.key.is_some() || failure.goes_on_at.is_some(),
            Assumed::Cut => look > Look::Stray || self.size - at <= SHORT_BYTES_MAX,
        };
        let remains = self.remains_at(at)?;
        self.settle((!is_confirmed && remains.is_none()).then_some(Doubt::Neighbor));
        if let Some(remains) = remains.filter(|it| !self.is_known(&it.key)) {
            return self.keep_remains(remains, prefix_at);
        }
        let end = self.end_of_damage(at, failure.goes_on_at)?;
        self.keep_damaged(at..end, failure)?;
        Ok(end)
    }

    /// Damage inside a value hides no other record, if the next one is where its lengths say.
    fn end_of_damage(&mut self, at: u64, known: Option<u64>) -> Result<u64, DoctorError> {
        let has_lengths = self.key_at(at)?.is_some() && self.reader.pass_over_value().is_ok();
        let own_end = has_lengths.then(|| self.reader.position());
        let end = match (self.assumed, known) {
            (Assumed::AsWritten, _) if let Some(end) = known.or(own_end) => return Ok(end),
            (_, Some(end)) => end,
            (Assumed::Cut, _) => self.size,
            _ => self.next_record(at)?.unwrap_or(self.size),
        };
        if Some(end) != own_end {
            self.note_gap(&(at..end));
        }
        Ok(end)
    }

    /// Whether the failure is about an opcode, or a key's type, that the file's newer server may have.
    fn is_unknown_record(
        &mut self,
        at: u64,
        failure: &Failure,
        look: Look,
    ) -> Result<bool, DoctorError> {
        let FormatError::Unsupported {
            code, at: code_at, ..
        } = failure.error
        else {
            return Ok(false);
        };
        let is_marked =
            || self.file.header.is_newer() || NewerServer::of_image(self.file.bytes).is_some();
        if self.follows_damage || !is_marked() {
            return Ok(false);
        }
        let is_short = |key: &KeyRecord| key.key.len() <= SHORT_NAME_BYTES_MAX;
        let (look_min, bytes_max) = match may_be_new(&failure.error) {
            true => (Look::Possible, UNKNOWN_BYTES_MAX),
            false if failure.key.as_ref().is_some_and(is_short) => {
                (Look::Possible, UNLIKELY_BYTES_MAX)
            }
            false => (Look::Familiar, UNLIKELY_BYTES_MAX),
        };
        let is_near = |next| next < at + bytes_max;
        let is_opcode = code >= 128;
        Ok(look >= look_min
            || is_opcode && self.has_key_behind(code_at)?
            || is_opcode && self.next_record(at)?.is_some_and(is_near))
    }

    /// Whether a key follows the opcode `at` closely. If every key has one, no run of known records does.
    fn has_key_behind(&mut self, at: u64) -> Result<bool, DoctorError> {
        for next in at + 1..self.size.min(at + UNLIKELY_BYTES_MAX) {
            let Some(key) = self.key_at(next)? else {
                continue;
            };
            let is_directly_behind = next == at + 1 && key.key.len() <= SHORT_NAME_BYTES_MAX;
            match self.profile.look(&key) {
                Look::Familiar => return Ok(true),
                Look::Possible if is_directly_behind => return Ok(true),
                Look::Possible | Look::Stray => {}
            }
        }
        Ok(false)
    }

    /// If the pending key only seemed to end at `at`, treats it as the damaged one.
    fn blame_pending(&mut self, at: u64) -> Result<Option<u64>, DoctorError> {
        let Some(last) = self.pending.take() else {
            return Ok(None);
        };
        let start = last.piece.start;
        if let Some(remains) = self.remains_at(start)?.filter(|it| it.value.end != at) {
            return self.keep_remains(remains, last.prefix_at).map(Some);
        }
        let next = self
            .scanner
            .find_within(start..at, &last.key, &self.profile)?;
        match next {
            Some(next) => {
                self.note_gap(&(start..next));
                let what = "a value that overlaps the next record";
                self.keep_damaged(start..next, Failure::corrupt(start, what, Some(last.key)))?;
            }
            None => self.pending = Some(last),
        }
        Ok(next)
    }

    /// Notes that a range may hide any records.
    pub(super) fn note_gap(&mut self, bytes: &Range<u64>) {
        let causes = seam::causes(self.file.bytes, std::slice::from_ref(bytes));
        self.tally.add_gap(bytes, causes[0]);
        self.findings.is_loss_unknown |= self.tally.announced.is_none();
        self.follows_damage = true;
    }

    /// Records a damaged range, and salvages the intact elements of its value.
    fn keep_damaged(&mut self, bytes: Range<u64>, failure: Failure) -> Result<(), DoctorError> {
        // A repeated page is one finding, not one for each of its keys.
        let is_duplicate = matches!(
            failure.error,
            FormatError::Corrupt {
                what: KEY_TWICE,
                ..
            }
        );
        if let Some(last) = self.findings.damages.last_mut()
            && is_duplicate
            && self.assumed == Assumed::Damaged
            && last.end == bytes.start
            && last.found == KEY_TWICE
        {
            last.end = bytes.end;
            return Ok(());
        }
        let mut found = failure.error.to_string();
        let key = match failure.key {
            Some(key) if is_duplicate => {
                found = KEY_TWICE.into();
                Some((key, Trust::Suspect))
            }
            Some(key) if self.profile.look(&key) > Look::Stray && !self.is_known(&key) => {
                let trust = self.rebuild(bytes.clone(), &key)?;
                Some((key, trust))
            }
            _ => None,
        };
        self.push_damage(bytes, found, key);
        Ok(())
    }

    /// Rebuilds a damaged record from its first elements, and returns its trust level.
    fn rebuild(&mut self, bytes: Range<u64>, key: &KeyRecord) -> Result<Trust, DoctorError> {
        self.key_at(bytes.start)?;
        let salvaged = self.reader.salvage_value(bytes.end, SALVAGED_BYTES_MAX);
        let Some(record) = salvaged.and_then(|it| partial_record::record(key, it)) else {
            return Ok(Trust::Lost);
        };
        let is_whole =
            record.completeness == Completeness::Whole && self.reader.position() == bytes.end;
        let doubt = (!is_whole).then_some(Doubt::Partial);
        self.push_rebuilt(bytes, key, vec![Segment::New(record.bytes)], doubt);
        Ok(doubt.map_or(Trust::Good, |_| Trust::Suspect))
    }

    pub(super) fn push_rebuilt(
        &mut self,
        bytes: Range<u64>,
        key: &KeyRecord,
        segments: Vec<Segment>,
        doubt: Option<Doubt>,
    ) {
        self.findings
            .needs(Header::newest_code(key), self.file.header.dialect);
        if bytes.end - bytes.start <= FRAGMENT_BYTES_MAX && doubt.is_some() && !self.is_as_written()
        {
            self.fragments.insert(self.hash(key), bytes.clone());
        }
        let piece = Piece {
            keys: 1,
            doubt,
            replacement: Some(segments),
            ..self.piece(bytes)
        };
        self.push_key(key, piece);
    }

    /// The start of a large key, in a page from elsewhere, gives way to the whole key.
    pub(super) fn drop_fragment(&mut self, key: &KeyRecord, whole_bytes: u64) -> bool {
        let part = self.fragments.remove(&self.hash(key));
        let Some(part) = part.filter(|it| it.end - it.start < whole_bytes) else {
            return false;
        };
        self.findings.pieces.retain(|it| it.start != part.start);
        self.findings.found -= 1;
        self.tally.found = self.tally.found.saturating_sub(1);
        let mut damages = self.findings.damages.iter_mut();
        if let Some(damage) = damages.find(|it| it.start >= part.start) {
            damage.start = part.start;
            damage.found = "a part of a key, left out because a longer copy follows".into();
        }
        true
    }

    pub(super) fn push_damage(
        &mut self,
        Range { start, end }: Range<u64>,
        found: String,
        key: Option<(KeyRecord, Trust)>,
    ) {
        let database = self.database;
        let key = key.map(|(KeyRecord { key, .. }, trust)| (KeyName { database, key }, trust));
        self.findings.damages.push(Damage {
            start,
            end,
            found,
            key,
        });
    }

    /// Reads the record at `at` up to its value.
    pub(super) fn key_at(&mut self, at: u64) -> Result<Option<KeyRecord>, DoctorError> {
        self.reader.seek(at).map_err(stream_error)?;
        Ok(match self.reader.next_record() {
            Ok(Some(Record::Key(key))) => Some(key),
            _ => None,
        })
    }
}
