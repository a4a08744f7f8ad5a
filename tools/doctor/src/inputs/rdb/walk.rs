//! `Walk`: one pass over a range of a damaged file that sorts it into intact records, rebuilt
//! records and damage. Called by `collect`.
//!
//! Pieces are in file order and do not overlap. The record directly before damage other than
//! truncation is not trusted, because its own length may be corrupt. Memory is bounded: adjacent
//! pieces are merged, and values are streamed.

use std::collections::{BTreeMap, BTreeSet};

use std::ops::Range;

use holdfast_engine::saved::KeyPrefix;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{BlockMark, Content, HASH_TEMPLATE, KeyRecord, RdbReader, Record};

mod database;
mod evidence;
mod recover;
mod salvage;

use super::collect::Collector;
use super::digest::{Digest, Hashes, hash_of};
use super::findings::{Findings, Piece};
use super::header::Header;
use super::key_profile::Profile;
use super::library::has_shebang;
use super::name_hashes::TOLD_APART_MAX;
use super::resync::Scanner;
use super::signs::has_magic;
use super::stream::Patched;
use super::suspect_keys::Doubt;
use crate::base::error::DoctorError;
use database::Tally;

/// Maximum number of odd values recorded. More than this means that such bytes are normal for the
/// data.
pub(super) const ODD_VALUES_MAX: usize = 1000;
/// The type code of Redis's large hashes with field TTLs.
pub(super) const TYPE_HASH_WITH_TTLS: u8 = 24;
/// The number of records between progress updates and interrupt checks.
const RECORDS_PER_STEP: u64 = 4096;

/// The error text for the second occurrence of a key.
pub(super) const KEY_TWICE: &str = "a duplicate key";
const EARLY_END: &str = "an end-of-file marker in the middle of the file";
const BAD_DATABASE: &str = "an implausible database number";

/// What a walk takes for granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assumed {
    Damaged,
    /// No byte has changed, so implausible data is accepted.
    AsWritten,
    /// Truncation is the only damage, so no record follows the first unreadable one.
    Cut,
}

/// The last key read. It is trusted once the next record parses.
struct Pending {
    piece: Piece,
    key: KeyRecord,
    /// The offset of the auxiliary fields with its field TTLs or stream state.
    prefix_at: Option<u64>,
}

/// Why a record could not be read.
struct Failure {
    error: FormatError,
    key: Option<KeyRecord>,
    /// The offset at which to resume, if known.
    goes_on_at: Option<u64>,
}

impl Failure {
    const fn new(error: FormatError, key: Option<KeyRecord>) -> Self {
        Self {
            error,
            key,
            goes_on_at: None,
        }
    }

    const fn corrupt(at: u64, what: &'static str, key: Option<KeyRecord>) -> Self {
        Self::new(FormatError::Corrupt { at, what }, key)
    }

    fn until(self, goes_on_at: Option<u64>) -> Self {
        Self { goes_on_at, ..self }
    }
}

/// The keys and databases found in the file's other ranges.
#[derive(Debug, Default)]
pub(crate) struct RestOfFile {
    pub(crate) keys: Hashes,
    pub(crate) databases: BTreeSet<u64>,
}

impl RestOfFile {
    /// Moves the keys and databases out of a range's findings.
    pub(crate) fn take(&mut self, findings: &mut Findings) {
        let keys = std::mem::take(&mut findings.keys);
        match self.keys.is_empty() {
            true => self.keys = keys,
            false => self.keys.extend(keys),
        }
        self.databases.append(&mut findings.databases);
    }
}

pub(super) struct Walk<'a> {
    file: &'a Collector<'a>,
    others: &'a RestOfFile,
    assumed: Assumed,
    reader: RdbReader<Patched<'a>>,
    scanner: Scanner<Patched<'a>>,
    /// The end of the range.
    size: u64,
    profile: Profile,
    pending: Option<Pending>,
    /// The offset of the auxiliary fields that belong to the next key.
    prefix_at: Option<u64>,
    /// Whether no key since the last damage has shown that the walk is back in step.
    follows_damage: bool,

    /// The ranges of the short keys that are saved in part, by their hashes.
    fragments: BTreeMap<u64, Range<u64>>,
    odd_count: usize,
    database: u64,
    /// Whether RESIZEDB follows each SELECTDB. Servers write it since version 7; other tools may not.
    has_sizes: bool,
    tally: Tally,
    /// The ranges behind a lost selector, each with its likely database.
    unselected: Vec<(Range<u64>, u64)>,
    /// The offset from which the number of keys shows another dump.
    miscounted_from: Option<u64>,
    findings: Findings,
}

impl<'a> Walk<'a> {
    /// `part` starts at a record in `database`, and no record extends past its end.
    pub(super) fn new(
        file: &'a Collector<'a>,
        part: &Range<u64>,
        database: u64,
        profile: Profile,
        others: &'a RestOfFile,
    ) -> Result<Self, DoctorError> {
        let stream = || file.source.part(part.clone());
        // A guessed version may be too old for some keys. `evidence` asks more of those.
        let header = match file.has_header {
            true => file.header,
            false => Header::newest(file.header.dialect),
        };
        let (version, dialect) = (header.version, header.dialect);
        Ok(Self {
            file,
            others,
            assumed: Assumed::Damaged,
            reader: RdbReader::resume(stream()?, Some(part.end), part.start, version, dialect),
            scanner: Scanner::new(stream()?, stream()?, header, part, file.size),
            size: part.end,
            profile,
            pending: None,
            prefix_at: None,
            follows_damage: false,

            fragments: BTreeMap::new(),
            odd_count: 0,
            database,
            // Snapshots repeat SELECTDB, without RESIZEDB, where a key was captured early.
            has_sizes: file.header.version >= 7 && !file.has_marks,
            tally: Tally::default(),
            unselected: Vec::new(),
            miscounted_from: None,
            findings: Findings::default(),
        })
    }

    /// Walks the range and classifies its records.
    pub(super) fn run(mut self, assumed: Assumed) -> Result<Findings, DoctorError> {
        self.assumed = assumed;
        self.findings.databases.clone_from(&self.others.databases);
        let (mut at, mut records) = (self.reader.position(), 0u64);
        while at < self.size {
            records += 1;
            if records.is_multiple_of(RECORDS_PER_STEP) {
                self.file.progress.at(at)?;
            }
            self.reader.seek(at).map_err(stream_error)?;
            let failure = match self.reader.next_record() {
                Ok(Some(Record::Key(key))) => self.take_key(at, key)?,
                Ok(Some(other)) => self.take_other(at, &other)?,
                Ok(None) | Err(FormatError::Truncated { .. }) if self.is_end(at)? => break,
                Ok(None) => Some(Failure::corrupt(at, EARLY_END, None)),
                Err(error) => Some(Failure::new(error, None)),
            };
            at = match failure {
                None => self.reader.position(),
                Some(failure) => self.recover(at, failure)?,
            };
        }
        self.settle(None);
        (self.findings.end, self.findings.has_end_mark) = (at, at < self.size);
        self.end_databases(at);
        self.findings.profile = self.profile;
        self.findings.last_database = self.database;
        Ok(self.findings)
    }

    /// Reads a key's value, and makes the key the pending one.
    fn take_key(&mut self, at: u64, key: KeyRecord) -> Result<Option<Failure>, DoctorError> {
        let mut digest = Digest::of(self.file.header.dialect);
        let content = match self.reader.read_value(&mut digest) {
            Ok(content) => content,
            Err(error) => return Ok(Some(Failure::new(error, Some(key)))),
        };
        let end = self.reader.position();
        if let Some((what, next)) = self.key_fault(at..end, &key, &digest)? {
            return Ok(Some(Failure::corrupt(at, what, Some(key)).until(next)));
        }
        self.settle(None);
        let mut doubt = self.doubt_about(at, &key, &digest)?;
        // An overwritten page brings no copy of a key, so it has hidden the start of another database.
        if self.tally.may_end_in_gap_at(at) && !self.is_as_written() && self.is_known(&key) {
            self.select_next(at);
            self.findings.is_loss_unknown = true;
        }
        if self.drop_fragment(&key, end - at) {
            doubt = Some(Doubt::Foreign);
        } else if self.is_known(&key) {
            return Ok(Some(
                Failure::corrupt(at, KEY_TWICE, Some(key)).until(Some(end)),
            ));
        }
        self.findings
            .needs(Header::newest_code(&key), self.file.header.dialect);
        self.odd_count += usize::from(digest.oddity.is_some());
        let piece = Piece {
            keys: u64::from(content == Content::Some),
            // Servers skip only some kinds of empty collections, and their checkers none.
            replacement: (content == Content::Empty).then(Vec::new),
            doubt,
            oddity: digest.oddity.filter(|_| self.odd_count <= ODD_VALUES_MAX),
            ..self.piece(at..end)
        };
        let prefix_at = self.prefix_at.take();
        self.pending = Some(Pending {
            piece,
            key,
            prefix_at,
        });
        Ok(None)
    }

    fn take_other(&mut self, at: u64, record: &Record) -> Result<Option<Failure>, DoctorError> {
        let end = self.reader.position();
        if let Some(what) = self.record_fault(record) {
            // The counts of keys do not show a lost library.
            self.findings.is_loss_unknown |=
                matches!(record, Record::Function(source) if has_shebang(source));
            let next = self.is_as_written().then_some(end);
            return Ok(Some(Failure::corrupt(at, what, None).until(next)));
        }
        match record {
            Record::SelectDb(number) if self.is_plausible_selection(*number)? => {
                self.select(at, *number);
            }
            Record::SelectDb(_) => return Ok(Some(Failure::corrupt(at, BAD_DATABASE, None))),
            Record::ResizeDb { keys, .. } => {
                if self.follows_damage && self.tally.may_be_complete(at) {
                    self.select_next(at);
                }
                // Elsewhere than at the start of a database, it is stray bytes.
                if self.tally.found == 0 || self.is_as_written() || self.file.has_marks {
                    self.findings.announced = self.findings.announced.saturating_add(*keys);
                    self.tally.announced = Some(*keys);
                    self.follows_damage &= self.tally.gap.is_some();
                }
            }
            Record::Function(_) => self.findings.needs(245, self.file.header.dialect),
            Record::Aux { name, .. } if name == HASH_TEMPLATE => {
                self.findings.templates.push(at..end);
                self.scanner.learn_template(at)?;
            }
            _ => {}
        }
        self.prefix_at = is_key_prefix(record).then(|| self.prefix_at.unwrap_or(at));
        self.settle(None);
        if is_copied(record) {
            self.push(self.piece(at..end));
        }
        Ok(None)
    }

    /// Whether `at` is the EOF opcode, and it really ends the image.
    fn is_end(&mut self, at: u64) -> Result<bool, DoctorError> {
        if self.size < self.file.size || self.scanner.window(at, 1)? != [255] {
            return Ok(false);
        }
        let behind = at
            + if self.file.header.has_checksum() {
                9
            } else {
                1
            };
        let next = self.scanner.window(behind, 6)?;
        let ends_image = next.is_empty() || has_magic(next) || next.starts_with(b"*");
        Ok(ends_image || self.is_as_written() || self.next_record(at)?.is_none())
    }

    fn next_record(&mut self, at: u64) -> Result<Option<u64>, DoctorError> {
        self.scanner.find(at + 1, &self.profile, self.file.progress)
    }

    fn is_as_written(&self) -> bool {
        self.assumed != Assumed::Damaged
    }

    fn hash(&self, key: &KeyRecord) -> u64 {
        hash_of(&(self.database, &key.key))
    }

    /// Whether a key of this name is settled.
    fn is_known(&self, key: &KeyRecord) -> bool {
        let hash = self.hash(key);
        self.findings.keys.contains(&hash) || self.others.keys.contains(&hash)
    }

    fn piece(&self, bytes: Range<u64>) -> Piece {
        Piece {
            start: bytes.start,
            end: bytes.end,
            database: self.database,
            ..Piece::default()
        }
    }

    /// Adds the pending key to the findings.
    fn settle(&mut self, doubt: Option<Doubt>) {
        let Some(mut last) = self.pending.take() else {
            return;
        };
        last.piece.doubt = last.piece.doubt.or(doubt);
        last.piece.start = last.prefix_at.unwrap_or(last.piece.start);
        if last.piece.doubt.is_none() {
            let record_bytes = last.piece.end - last.piece.start;
            self.profile.learn(&last.key, record_bytes);
        }
        self.push_key(&last.key, last.piece);
    }

    fn push_key(&mut self, key: &KeyRecord, piece: Piece) {
        if self.findings.keys.len() + self.others.keys.len() < TOLD_APART_MAX {
            self.findings.keys.insert(self.hash(key));
        }
        self.findings.found += piece.keys;
        self.tally.found += piece.keys;
        self.push(piece);
    }

    /// Appends a piece, merging it with the previous one if possible.
    fn push(&mut self, piece: Piece) {
        let is_plain = |it: &Piece| it.replacement.is_none() && it.oddity.is_none();
        if let Some(last) = self.findings.pieces.last_mut()
            && last.end == piece.start
            && last.database == piece.database
            && last.doubt == piece.doubt
            && is_plain(last)
            && is_plain(&piece)
        {
            last.end = piece.end;
            last.keys += piece.keys;
            return;
        }
        self.findings.pieces.push(piece);
    }
}

/// Whether a record is copied to the output as its own piece. SELECTDB is regenerated, hints and
/// block marks would be stale, templates go to every output, and a key's auxiliary fields are copied
/// with the key.
fn is_copied(record: &Record) -> bool {
    match record {
        Record::SelectDb(_)
        | Record::ResizeDb { .. }
        | Record::SlotInfo { .. }
        | Record::NotKept(_) => false,
        Record::Aux { name, .. } => {
            name != BlockMark::NAME && name != HASH_TEMPLATE && !is_key_prefix(record)
        }
        _ => true,
    }
}

fn is_key_prefix(record: &Record) -> bool {
    matches!(record, Record::Aux { name, .. } if KeyPrefix::has_field(name))
}

/// Converts a stream failure to an I/O error, as opposed to damage in the file.
pub(super) fn stream_error(error: FormatError) -> DoctorError {
    let source = match error {
        FormatError::Io { source, .. } => source,
        other => std::io::Error::other(other.to_string()),
    };
    DoctorError::io("read", "the input".as_ref())(source)
}
