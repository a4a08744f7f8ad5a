//! `Walk`: one pass over a range of a damaged file that sorts it into intact records, rebuilt
//! records and damage. Called by `collect`.
//!
//! Pieces are in file order and do not overlap. The record directly before damage other than
//! truncation is not trusted, because its own length may be corrupt. Memory is bounded: adjacent
//! pieces are merged, and values are streamed.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};
use std::ops::Range;

use holdfast_engine::saved::KeyPrefix;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{BlockMark, Content, HASH_TEMPLATE, KeyRecord, RdbReader, Record};

mod evidence;
mod fragment;
mod recover;
mod salvage;

use super::database::DatabaseTally;
use super::digest::{Digest, Hashes, hash_of};
use super::findings::{Findings, Piece};
use super::header::Header;
use super::key_profile::{PLAUSIBLE_MIN, Profile};
use super::library::has_shebang;
use super::name_hashes::TOLD_APART_MAX;
use super::oddity::Oddity;
use super::resync::{Scanner, Search};
use super::verdict::DATABASES;
use crate::base::error::DoctorError;
use crate::base::progress::Progress;
use crate::base::report::Trust;
use fragment::Fragment;

/// The number of zero bytes that indicates a zeroed range. A real empty key with an empty value and
/// the start of the next record have fewer.
const ZEROS_MIN: usize = 6;
/// Maximum number of odd values recorded. More than this means that such bytes are normal for the
/// data.
pub(super) const ODD_VALUES_MAX: usize = 1000;
/// If the profile cannot recognize real keys by name, the walk counts as resynchronized after this
/// many consecutive keys.
const UNLIKE_KEYS_MAX: u32 = 8;
/// The type code of Redis's large hashes with field TTLs.
pub(super) const TYPE_HASH_WITH_TTLS: u8 = 24;
/// The number of records between progress updates and interrupt checks.
const RECORDS_PER_STEP: u64 = 4096;

/// The error text for the second occurrence of a key.
pub(super) const KEY_TWICE: &str = "a duplicate key";

/// The last record read. Its trust level depends on whether the next record parses.
#[derive(Debug)]
struct Pending {
    piece: Piece,
    key: Option<KeyRecord>,
    /// The offset of the preceding auxiliary fields that belong to this key: its field TTLs or
    /// stream state.
    prefix_at: Option<u64>,
    hash: u64,
    /// The database selected before this record.
    database_before: u64,
    oddity: Option<Oddity>,
}

/// Why a record could not be read.
struct Failure {
    error: FormatError,
    key: Option<KeyRecord>,
    /// The offset inside this record at which to resume, if known.
    goes_on_at: Option<u64>,
}

impl Failure {
    /// The offset up to which the bytes from `at` are attributed to this record, unless familiar
    /// keys start among them.
    fn read_until(&self, at: u64, profile: &Profile) -> u64 {
        let enough = if profile.recognizes_keys() {
            1
        } else {
            PLAUSIBLE_MIN
        };
        let is_real = |key: &&KeyRecord| profile.plausibility(key) >= enough;
        match (self.key.as_ref().filter(is_real), &self.error) {
            // A field without a TTL is a zero byte and two strings, exactly like a string key.
            (Some(key), _) if key.type_code == TYPE_HASH_WITH_TTLS => u64::MAX,
            (
                Some(_),
                FormatError::Truncated { at }
                | FormatError::Corrupt { at, .. }
                | FormatError::Refused { at, .. },
            ) => *at,
            _ => at,
        }
    }

    /// Whether the failure is in the value of a key that matches the profile.
    fn is_of_a_likely_key(&self, profile: &Profile) -> bool {
        let is_like = |key: &KeyRecord| profile.plausibility(key) >= PLAUSIBLE_MIN;
        self.key.as_ref().is_some_and(is_like)
    }
}

/// The range to walk, and its context.
#[derive(Clone, Debug)]
pub(crate) struct FileRange<'k> {
    /// The byte range. It starts at a record boundary, and no record extends past its end.
    pub(crate) part: Range<u64>,
    /// Size of the whole file.
    pub(crate) file_bytes: u64,
    pub(crate) header: Header,
    /// Whether the header is the file's own, not a guess.
    pub(crate) has_header: bool,
    /// Whether to expect RESIZEDB after each SELECTDB. Servers write it since RDB version 7; other
    /// tools may not.
    pub(crate) has_sizes: bool,
    /// The database that is selected where it begins.
    pub(crate) database: u64,
    /// What the rest of the file holds.
    pub(crate) others: &'k RestOfFile,
}

impl FileRange<'_> {
    /// Whether the file ends with it.
    pub(super) const fn is_last(&self) -> bool {
        self.part.end >= self.file_bytes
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

/// The keys of a file so far.
struct Keys<'k> {
    others: &'k Hashes,
    own: Hashes,
}

impl Keys<'_> {
    fn contains(&self, hash: &u64) -> bool {
        self.own.contains(hash) || self.others.contains(hash)
    }

    fn insert(&mut self, hash: u64) {
        if self.own.len() + self.others.len() < TOLD_APART_MAX {
            self.own.insert(hash);
        }
    }
}

pub(crate) struct Walk<'a, R> {
    reader: RdbReader<R>,
    scanner: Scanner<R>,
    header: Header,
    has_header: bool,
    /// The end offset of the range. `is_last` is set if the file also ends there.
    size: u64,
    is_last: bool,
    profile: Profile,
    /// The profile of the suspect keys, used if too few keys are good.
    suspects_profile: Profile,
    keys: Keys<'a>,
    /// The fragments in the current database, by the hashes of their keys.
    fragments: BTreeMap<u64, Fragment>,
    database: u64,
    pending: Option<Pending>,
    /// The offset of the auxiliary fields that belong to the next key.
    prefix_at: Option<u64>,
    /// The next record is suspect, because the preceding damage may have held its expiry time.
    doubts_next: bool,
    /// How many more unfamiliar keys are suspect. Damage sets it, and a familiar key clears it.
    doubted_keys: u32,
    /// The databases selected so far, used to detect a corrupt database number.
    selected: BTreeSet<u64>,
    is_selected_again: bool,
    doubts_database: bool,
    /// Every value is searched for records in it, not just those that look odd.
    looks_inside: bool,
    /// The bytes are known to be unchanged, so implausible data is accepted.
    is_as_written: bool,
    /// The file is truncated, so no record follows the first unreadable one.
    is_cut: bool,
    has_sizes: bool,
    sized: DatabaseTally,
    /// The offset from which the bytes are those of another dump.
    foreign_from: Option<u64>,
    findings: Findings,
    progress: &'a Progress,
}

impl<'a, R: Read + Seek> Walk<'a, R> {
    /// Takes three streams over the same range: one for the walk and two for the scanner.
    pub(crate) fn new(streams: [R; 3], stretch: FileRange<'a>, progress: &'a Progress) -> Self {
        let header = stretch.header;
        let (version, dialect) = (header.version, header.dialect);
        let Range { start, end } = stretch.part;
        let [stream, raw, records] = streams;
        Self {
            reader: RdbReader::resume(stream, Some(end), start, version, dialect),
            scanner: Scanner::new(raw, records, &stretch),
            header,
            has_header: stretch.has_header,
            size: end,
            is_last: stretch.is_last(),
            profile: Profile::default(),
            suspects_profile: Profile::default(),
            keys: Keys {
                others: &stretch.others.keys,
                own: Hashes::default(),
            },
            fragments: BTreeMap::new(),
            database: stretch.database,
            pending: None,
            prefix_at: None,
            doubts_next: false,
            doubted_keys: 0,
            selected: stretch.others.databases.clone(),
            is_selected_again: false,
            doubts_database: false,
            looks_inside: false,
            is_as_written: false,
            is_cut: false,
            has_sizes: stretch.has_sizes,
            sized: DatabaseTally::default(),
            foreign_from: None,
            findings: Findings::default(),
            progress,
        }
    }

    /// Uses the key profile from an earlier walk.
    pub(crate) fn knowing(self, profile: Profile) -> Self {
        Self { profile, ..self }
    }

    /// Searches every value for records in it.
    pub(crate) fn looking_inside(self) -> Self {
        Self {
            looks_inside: true,
            ..self
        }
    }

    /// Assumes that no byte has changed since it was written.
    pub(crate) fn trusting(self) -> Self {
        Self {
            is_as_written: true,
            ..self
        }
    }

    /// Assumes that truncation is the only damage, and stops at the first error.
    pub(crate) fn up_to_cut(self) -> Self {
        Self {
            is_cut: true,
            ..self.trusting()
        }
    }

    /// Walks the range and classifies its records.
    pub(crate) fn run(mut self) -> Result<Findings, DoctorError> {
        let mut at = self.reader.position();
        let mut records = 0u64;
        self.reader.seek(at).map_err(stream_error)?;
        loop {
            records += 1;
            if records.is_multiple_of(RECORDS_PER_STEP) {
                self.progress.at(at)?;
            }
            if at >= self.size {
                self.end(at, false);
                break;
            }
            match self.record(at)? {
                Ok(Some(end)) => at = end,
                Ok(None) => {
                    self.end(at, true);
                    break;
                }
                Err(failure) => match self.recover(at, failure)? {
                    Some(next) => at = next,
                    None => {
                        let size = self.size;
                        self.end(size, false);
                        break;
                    }
                },
            }
        }
        self.findings.profile = match self.profile.knows_keys() {
            true => self.profile,
            false => self.suspects_profile,
        };
        self.findings.keys = self.keys.own;
        self.findings.databases = self.selected;
        self.findings.last_database = self.database;
        Ok(self.findings)
    }

    /// Reads the record at `at`. Returns its end offset, or `None` at the EOF opcode.
    fn record(&mut self, at: u64) -> Result<Result<Option<u64>, Failure>, DoctorError> {
        let record = match self.reader.next_record() {
            Ok(record) => record,
            Err(FormatError::Truncated { .. }) if self.is_cut_trailer(at)? => return Ok(Ok(None)),
            Err(error) => return failed(error, None),
        };
        let Some(record) = record else {
            if self.is_end(at)? {
                return Ok(Ok(None));
            }
            return corrupt(at, "an end-of-file marker in the middle of the file", None);
        };
        let mut pending = self.pending_at(at);
        let is_copied = is_copied(&record);
        let prefix_at = self.prefix_at.take();
        if is_key_prefix(&record) {
            self.prefix_at = prefix_at.or(Some(at));
        }
        let taken = match record {
            Record::Key(key) => self.take_key(at, key, &mut pending)?,
            other => self.take_other(at, &other)?,
        };
        if let Err(failure) = taken {
            return Ok(Err(failure));
        }
        pending.piece.end = self.reader.position();
        pending.prefix_at = prefix_at.filter(|_| pending.key.is_some());
        if !is_copied {
            pending.piece.start = pending.piece.end;
        }
        let end = pending.piece.end;
        self.settle(Trust::Good);
        self.pending = Some(pending);
        Ok(Ok(Some(end)))
    }

    /// Creates an empty pending record at `at`.
    fn pending_at(&mut self, at: u64) -> Pending {
        let trust = if std::mem::take(&mut self.doubts_next) {
            Trust::Suspect
        } else {
            Trust::Good
        };
        Pending {
            piece: Piece {
                start: at,
                end: at,
                database: self.database,
                keys: 0,
                trust,
                replacement: None,
            },
            key: None,
            prefix_at: None,
            hash: 0,
            database_before: self.database,
            oddity: None,
        }
    }

    /// Reads a key's value, and rejects a duplicate key.
    fn take_key(
        &mut self,
        at: u64,
        key: KeyRecord,
        pending: &mut Pending,
    ) -> Result<Result<(), Failure>, DoctorError> {
        let mut digest = Digest::default();
        let content = match self.reader.read_value(&mut digest) {
            Ok(content) => content,
            Err(error) => return failed(error, Some(key)),
        };
        let plausibility = self.profile.plausibility(&key);
        let is_likely = self.is_as_written || plausibility >= PLAUSIBLE_MIN;
        let is_unusual = digest.oddity.is_some() || !is_likely;
        if let Some(what) = self.key_fault(&key, &digest) {
            return corrupt(at, what, Some(key));
        }
        if !self.is_as_written
            && !digest.proves_itself()
            && (self.looks_inside || (is_unusual && !self.is_in_step(plausibility)?))
            && let Some(next) = self.record_within(at, self.reader.position(), &key)?
        {
            let what = "a record that overlaps intact ones";
            return Ok(Err(Failure {
                error: FormatError::Corrupt { at, what },
                key: Some(key),
                goes_on_at: Some(next),
            }));
        }
        if key.key.is_empty() && self.is_zeros(at)? {
            return corrupt(at, "zero bytes", None);
        }
        pending.hash = hash_of(&(self.database, &key.key));
        let last = self.pending.as_ref().filter(|last| last.key.is_some());
        let is_first = std::mem::take(&mut self.is_selected_again);
        let is_twice = last.is_some_and(|last| last.hash == pending.hash);
        if self.replace_fragment(pending.hash, self.reader.position() - at) {
            pending.piece.trust = Trust::Suspect;
        } else if is_twice || self.keys.contains(&pending.hash) {
            if !is_first || self.is_as_written {
                return corrupt(at, KEY_TWICE, Some(key));
            }
            self.leave_doubtful_database();
            pending.piece.database = self.database;
            pending.database_before = self.database;
            pending.hash = hash_of(&(self.database, &key.key));
        }
        if self.doubts_database
            || self.may_have_lost_ttl(at, &key)?
            || self.may_have_wrong_type(at, &key)?
        {
            pending.piece.trust = Trust::Suspect;
        }
        self.needs(key.type_code);
        if is_likely {
            self.doubted_keys = 0;
        } else if self.doubted_keys > 0 {
            self.doubted_keys -= u32::from(plausibility > 0 && !self.profile.recognizes_keys());
            pending.piece.trust = Trust::Suspect;
        }
        pending.piece.keys = u64::from(content == Content::Some);
        pending.oddity = digest.oddity;
        pending.key = Some(key);
        Ok(Ok(()))
    }

    /// Handles a non-key record.
    fn take_other(&mut self, at: u64, record: &Record) -> Result<Result<(), Failure>, DoctorError> {
        if let Some(what) = self.record_fault(record) {
            // The counts of keys do not show a lost library.
            self.findings.is_loss_unknown |=
                matches!(record, Record::Function(source) if has_shebang(source));
            return Ok(Err(Failure {
                error: FormatError::Corrupt { at, what },
                key: None,
                goes_on_at: self.is_as_written.then(|| self.reader.position()),
            }));
        }
        match record {
            Record::SelectDb(database) => {
                if !self.is_plausible_selection(*database)? {
                    return corrupt(at, "an implausible database number", None);
                }
                self.settle(Trust::Good);
                self.end_database(Some(*database));
                self.database = *database;
                self.is_selected_again = !self.selected.insert(*database);
                self.doubts_database = false;
            }
            Record::ResizeDb { keys, .. } => {
                self.findings.announced = self.findings.announced.saturating_add(*keys);
                // SELECTDB followed by RESIZEDB is a reliable record boundary, and the new database
                // may use different key names.
                if self.sized.announced.is_none() && self.sized.damaged_at.is_none() {
                    self.doubted_keys = 0;
                }
                self.sized.announced = Some(*keys);
            }
            Record::Function(_) => self.needs(245),
            Record::Aux { name, .. } if name == HASH_TEMPLATE => {
                self.findings.templates.push(at..self.reader.position());
                self.scanner.learn_template(at)?;
            }
            _ => {}
        }
        Ok(Ok(()))
    }

    /// Handles a repeated SELECTDB followed by a duplicate key. One of the two database numbers is
    /// corrupt, so both groups of keys become suspect, and the second moves to an unused database.
    fn leave_doubtful_database(&mut self) {
        for piece in &mut self.findings.pieces {
            if piece.database == self.database && piece.keys > 0 {
                piece.trust = Trust::Suspect;
            }
        }
        let unused = (0..).find(|number| !self.selected.contains(number));
        self.database = unused.expect("there are more numbers than bytes");
        self.selected.insert(self.database);
        self.doubts_database = true;
    }

    /// Whether a run of zeros starts at `at`. It would parse as strings with empty names and
    /// values.
    fn is_zeros(&mut self, at: u64) -> Result<bool, DoctorError> {
        let bytes = self.scanner.window(at, ZEROS_MIN)?;
        Ok(bytes.iter().all(|byte| *byte == 0))
    }

    fn needs(&mut self, code: u8) {
        self.findings.needs(code, self.header.dialect);
    }

    /// Checks a SELECTDB against two conventions: RESIZEDB follows all of them or none, and
    /// database numbers ascend.
    fn is_plausible_selection(&mut self, database: u64) -> Result<bool, DoctorError> {
        let at = self.reader.position();
        let next = self.scanner.window(at, 1)?.first().copied();
        let is_followed = matches!(next, Some(251 | 255));
        let is_first = self.selected.is_empty();
        if is_first && self.findings.damages.is_empty() {
            self.has_sizes &= is_followed;
        }
        // Where reading resumes, the end of a damaged value can pass for a SELECTDB.
        let is_rising = is_first || (database > self.database && self.doubted_keys == 0);
        let is_usual = database < DATABASES;
        let needs_no_size = !self.has_sizes && (is_usual || self.doubted_keys == 0);
        Ok(self.is_as_written || needs_no_size || is_followed || (is_rising && is_usual))
    }

    /// Whether `at` is the EOF opcode followed by a truncated checksum.
    fn is_cut_trailer(&mut self, at: u64) -> Result<bool, DoctorError> {
        let is_end_mark = self.scanner.window(at, 1)?.first() == Some(&255);
        Ok(is_end_mark && self.is_last && self.size - at <= 8)
    }

    /// Whether the EOF opcode at `at` really ends the image.
    fn is_end(&mut self, at: u64) -> Result<bool, DoctorError> {
        if self.is_as_written || !self.is_last {
            return Ok(self.is_last);
        }
        let trailer = if self.header.has_checksum() { 8 } else { 0 };
        let behind = at + 1 + trailer;
        if behind >= self.size {
            return Ok(true);
        }
        let next = self.scanner.window(behind, 6)?;
        if next.starts_with(b"REDIS") || next == b"VALKEY" || next.starts_with(b"*") {
            return Ok(true);
        }
        let keys = &self.keys;
        let known = |database: u64, key: &[u8]| keys.contains(&hash_of(&(database, key)));
        let found = self.scanner.find(
            Search {
                from: at + 1,
                failed_at: at,
                read_until: at,
                database_before: self.database,
                database: self.database,
            },
            &self.profile,
            &known,
            self.progress,
        )?;
        Ok(found.is_none())
    }

    /// Makes the keys suspect that may belong to another database or file.
    fn end_database(&mut self, next: Option<u64>) {
        let sized = std::mem::take(&mut self.sized);
        self.fragments.clear();
        if self.has_sizes && (next.is_some() || self.findings.has_end_mark) {
            self.foreign_from = self
                .foreign_from
                .or(sized.foreign_from(self.database, next));
        }
        if let Some(damaged) = self.foreign_from.or(sized.doubtful_from()) {
            let behind = self.findings.pieces.iter_mut().rev();
            for piece in behind.take_while(|piece| piece.start >= damaged) {
                piece.trust = Trust::Suspect;
            }
        }
    }

    /// Finishes the walk at offset `at`.
    fn end(&mut self, at: u64, has_end_mark: bool) {
        self.settle(Trust::Good);
        self.findings.end = at;
        self.findings.has_end_mark = has_end_mark;
        self.end_database(None);
    }

    /// Adds the pending record to the findings, with the worse of `trust` and its own trust level.
    fn settle(&mut self, trust: Trust) {
        let Some(Pending {
            mut piece,
            key,
            prefix_at,
            hash,
            oddity,
            ..
        }) = self.pending.take()
        else {
            return;
        };
        let trust = trust.max(piece.trust);
        if let Some(key) = &key {
            self.sized.note(key);
            match trust {
                Trust::Good => self.profile.learn(key),
                _ => self.suspects_profile.learn(key),
            }
        }
        if key.is_some() {
            self.keys.insert(hash);
        }
        self.findings.found += piece.keys;
        self.sized.found += piece.keys;
        piece.trust = trust;
        piece.start = prefix_at.unwrap_or(piece.start);
        if let Some(oddity) = oddity.filter(|_| self.findings.odd.len() < ODD_VALUES_MAX) {
            self.findings.odd.push((piece.clone(), oddity));
        }
        self.push(piece);
    }

    /// Appends a piece, merging it with the previous one if possible.
    fn push(&mut self, piece: Piece) {
        if piece.start == piece.end {
            return;
        }
        if let Some(last) = self.findings.pieces.last_mut()
            && last.end == piece.start
            && last.database == piece.database
            && last.trust == piece.trust
            && last.replacement.is_none()
            && piece.replacement.is_none()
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

fn failed<T>(
    error: FormatError,
    key: Option<KeyRecord>,
) -> Result<Result<T, Failure>, DoctorError> {
    Ok(Err(Failure {
        error,
        key,
        goes_on_at: None,
    }))
}

fn corrupt<T>(
    at: u64,
    what: &'static str,
    key: Option<KeyRecord>,
) -> Result<Result<T, Failure>, DoctorError> {
    failed(FormatError::Corrupt { at, what }, key)
}

/// Converts a stream failure to an I/O error, as opposed to damage in the file.
pub(super) fn stream_error(error: FormatError) -> DoctorError {
    let source = match error {
        FormatError::Io { source, .. } => source,
        other => std::io::Error::other(other.to_string()),
    };
    DoctorError::io("read", "the input".as_ref())(source)
}
