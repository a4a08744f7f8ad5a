//! `Scanner`: finds the next record after damage, for `walk`.
//!
//! A record parsed at a wrong offset usually ends at a right one, so a long run of valid records
//! says little about the first. The scanner therefore scores the first few: familiar key names,
//! strictly valid packed encodings, a size hint after a database selector, and no duplicate key. It
//! holds one window of raw bytes and one value at a time.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::rc::Rc;

use holdfast_formats::rdb::TYPE_CODE_MAX;
use holdfast_formats::rdb::{Collection, HASH_TEMPLATE, ItemReader, KeyRecord, RdbReader, Record};

use super::digest::{Digest, is_module_id};
use super::header::Header;
use super::key_profile::{PLAUSIBLE_MIN, Profile};
use super::library::has_shebang;
use super::walk::{FileRange, stream_error};
use crate::base::error::DoctorError;
use crate::base::progress::Progress;

/// How far to search back into the previous record, whose length may be corrupt.
pub(crate) const BACK_BYTES_MAX: u64 = 1024 * 1024;
const WINDOW_BYTES: usize = 64 * 1024;
/// The number of records read to score a candidate offset.
const PROBED_RECORDS: usize = 4;
/// The number of valid records required from an unfamiliar key on, unless a familiar key comes
/// sooner.
const CHAIN_RECORDS: usize = 32;
/// The approximate read limit per candidate offset. Candidates occur every few bytes, and a garbage
/// length may extend to the end of the file. A longer record is scored on the part read; the walk
/// reads all of it if it resumes there.
const PROBED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// A crafted file can start a long value every few bytes. Once probes have read this multiple of
/// the range's size plus `PROBED_BYTES_FREE`, each further probe is limited to `PROBED_BYTES_LATE`.
const PROBED_TIMES_MAX: u64 = 32;
const PROBED_BYTES_FREE: u64 = 64 * 1024 * 1024;
const PROBED_BYTES_LATE: u64 = 4096;
/// How far past a marginal candidate to search for a better one.
const RIVAL_BYTES_MAX: u64 = 4096;
/// A later candidate must lead by more than this score to win.
const RIVAL_LEAD_MIN: i32 = 2;
/// The number of bytes that the quick check of a candidate needs.
const FIRST_BYTES: usize = 12;
/// The RESIZEDB opcode.
const SIZE_CODE: u8 = 251;
/// The highest type code of hashes with a template.
const TEMPLATE_TYPE_MAX: u8 = 32;
/// The bonus for a long value, which may be the only one with such a name.
const PROOF_POINTS: i32 = 4;
/// Higher database numbers are implausible after damage.
const DATABASE_MAX: u64 = 1023;

/// The bonus for records that end exactly at the end of the file, and the penalty for an EOF opcode
/// elsewhere.
const END_POINTS: i32 = 8;

/// The minimum total score for a candidate inside bytes that parsed as one value. Hash fields can
/// resemble a run of string keys.
const APART_MIN: i32 = 24;
/// The minimum total score for accepting records that do not continue past the failure offset.
const CERTAIN_MIN: i32 = 18;

/// Where to search.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Search {
    /// The first candidate offset.
    pub(crate) from: u64,
    /// The offset at which parsing failed. Records from an earlier candidate must continue past it.
    pub(crate) failed_at: u64,
    /// The bytes before this offset parsed as part of one value, so candidates there need a higher
    /// score.
    pub(crate) read_until: u64,
    /// The database selected before the record that precedes `failed_at`. `database` applies after
    /// it.
    pub(crate) database_before: u64,
    pub(crate) database: u64,
}

/// Whether the file holds a key already.
pub(crate) type IsKnownKey<'a> = dyn Fn(u64, &[u8]) -> bool + 'a;

pub(crate) struct Scanner<R> {
    raw: R,
    reader: RdbReader<Bounded<R>>,
    bound: Rc<Bound>,
    header: Header,
    /// The end offset of the range. `is_last` is set if the file also ends there.
    size: u64,
    is_last: bool,
    /// The length of the range.
    bytes: u64,
    file_bytes: u64,
    window: Vec<u8>,
    window_at: u64,
}

/// The scores of the first few records at a candidate offset.
#[derive(Debug, Default)]
struct Probe {
    first: i32,
    total: i32,
    /// Where the records end.
    ends: Vec<u64>,
    /// Whether the first record is a key. Other records are short enough to occur by chance.
    starts_with_key: bool,
    /// Whether one of the records fails to parse.
    is_broken: bool,
}

impl Probe {
    fn is_plausible(&self) -> bool {
        self.first > 0 && self.total >= PLAUSIBLE_MIN
    }

    /// Whether the scores are high enough that the records need not continue past the failure
    /// offset.
    fn is_certain(&self) -> bool {
        self.first >= PLAUSIBLE_MIN && self.total >= CERTAIN_MIN
    }
}

impl<R: Read + Seek> Scanner<R> {
    /// Takes two streams over the same range: one for raw bytes and one for parsing records.
    pub(crate) fn new(raw: R, records: R, stretch: &FileRange<'_>) -> Self {
        let (header, size) = (stretch.header, stretch.part.end);
        let (version, dialect) = (header.version, header.dialect);
        let bound = Rc::<Bound>::default();
        let records = Bounded {
            stream: records,
            at: 0,
            bound: Rc::clone(&bound),
        };
        Self {
            raw,
            reader: RdbReader::resume(records, Some(size), 0, version, dialect),
            bound,
            header,
            size,
            is_last: stretch.is_last(),
            bytes: size.saturating_sub(stretch.part.start),
            file_bytes: stretch.file_bytes,
            window: Vec::new(),
            window_at: 0,
        }
    }

    /// Up to `count` bytes from `at` on; fewer at the file's end.
    pub(crate) fn window(&mut self, at: u64, count: usize) -> Result<&[u8], DoctorError> {
        let inside = |window_at: u64, length: usize| {
            let from = usize::try_from(at.checked_sub(window_at)?).ok()?;
            (from.checked_add(count)? <= length).then_some(from)
        };
        let from = match inside(self.window_at, self.window.len()) {
            Some(from) => from,
            None => {
                self.load(at)?;
                0
            }
        };
        let end = from.saturating_add(count).min(self.window.len());
        Ok(self.window.get(from..end).unwrap_or(&[]))
    }

    fn load(&mut self, at: u64) -> Result<(), DoctorError> {
        self.window.clear();
        self.window_at = at;
        let path = "the input".as_ref();
        self.raw
            .seek(SeekFrom::Start(at))
            .map_err(DoctorError::io("read", path))?;
        Read::by_ref(&mut self.raw)
            .take(WINDOW_BYTES as u64)
            .read_to_end(&mut self.window)
            .map_err(DoctorError::io("read", path))?;
        Ok(())
    }

    /// Finds the first offset at which a record plausibly starts.
    pub(crate) fn find(
        &mut self,
        search: Search,
        profile: &Profile,
        known: &IsKnownKey<'_>,
        progress: &Progress,
    ) -> Result<Option<u64>, DoctorError> {
        for at in search.from..self.size {
            if at.is_multiple_of(WINDOW_BYTES as u64) {
                progress.at(at)?;
            }
            if !self.may_begin_at(at, profile)? {
                continue;
            }
            let database = match self.database_of_size(at)? {
                Some(selected) => selected,
                None if at < search.failed_at => search.database_before,
                None => search.database,
            };
            let probe = self.probe(at, database, profile, known)?;
            let is_apart =
                at >= search.read_until || probe.first >= PLAUSIBLE_MIN || probe.total >= APART_MIN;
            if probe.is_plausible()
                && is_apart
                && self.reaches(at, search.failed_at, &probe)?
                && (probe.first >= PLAUSIBLE_MIN && probe.starts_with_key
                    || self.leads_to_familiar_keys(at, profile)?)
            {
                return self.best_of(at, &probe, database, profile, known).map(Some);
            }
        }
        Ok(None)
    }

    /// Finds the first offset in `places` whose records satisfy `Probe::is_certain`.
    pub(crate) fn find_certain(
        &mut self,
        places: Range<u64>,
        database: u64,
        profile: &Profile,
        known: &IsKnownKey<'_>,
    ) -> Result<Option<u64>, DoctorError> {
        for at in places {
            // The records of an RDB file that is stored in a value are not this file's.
            let bytes = self.window(at, FIRST_BYTES)?;
            if bytes.starts_with(b"REDIS00") || bytes.starts_with(b"VALKEY0") {
                break;
            }
            if self.may_begin_at(at, profile)?
                && self.probe(at, database, profile, known)?.is_certain()
            {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// If RESIZEDB is at `at`, recovers the database number from the preceding byte. This handles a
    /// destroyed SELECTDB opcode.
    pub(crate) fn database_of_size(&mut self, at: u64) -> Result<Option<u64>, DoctorError> {
        let Some(before) = at.checked_sub(1) else {
            return Ok(None);
        };
        Ok(match self.window(before, 2)? {
            [number @ 0..=15, SIZE_CODE] => Some(u64::from(*number)),
            _ => None,
        })
    }

    /// Whether the records from `at` continue past `failed_at`, or score high enough without that.
    fn reaches(&mut self, at: u64, failed_at: u64, probe: &Probe) -> Result<bool, DoctorError> {
        if probe.is_certain() {
            return Ok(true);
        }
        let Some(last) = probe.ends.last().filter(|_| at < failed_at) else {
            return Ok(true);
        };
        let mut end = *last;
        self.bound
            .set(failed_at.saturating_add(self.probed_bytes_max()));
        self.reader.seek(end).map_err(stream_error)?;
        while end <= failed_at {
            let is_good = match self.reader.next_record() {
                Ok(Some(Record::Key(_))) => self.reader.read_value(&mut Digest::default()).is_ok(),
                Ok(Some(_)) => true,
                Ok(None) | Err(_) => false,
            };
            if self.bound.is_met.get() {
                return Ok(true);
            }
            if !is_good {
                return Ok(false);
            }
            end = self.reader.position();
        }
        Ok(true)
    }

    /// Whether the records from `at` lead to a familiar key or the end of the file without an
    /// error. Spurious records in garbage or inside a value soon fail to parse.
    fn leads_to_familiar_keys(&mut self, at: u64, profile: &Profile) -> Result<bool, DoctorError> {
        if !profile.knows_keys() {
            return Ok(true);
        }
        self.bound.set(at.saturating_add(self.probed_bytes_max()));
        self.reader.seek(at).map_err(stream_error)?;
        for _ in 0..CHAIN_RECORDS {
            let is_read = match self.reader.next_record() {
                Ok(Some(Record::Key(key))) if profile.plausibility(&key) >= PLAUSIBLE_MIN => break,
                Ok(Some(Record::Key(_))) => self.reader.read_value(&mut Digest::default()).is_ok(),
                Ok(Some(Record::SelectDb(_) | Record::ResizeDb { .. })) => true,
                Ok(Some(other)) => other_points(&other) > 0,
                Ok(None) => return Ok(self.end_points() > 0),
                Err(_) => false,
            };
            if self.bound.is_met.get() || (is_read && self.reader.position() == self.size) {
                break;
            }
            if !is_read {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a plausible run of records starts at `at`, or the range ends there.
    pub(crate) fn goes_on_at(
        &mut self,
        at: u64,
        database: u64,
        profile: &Profile,
        known: &IsKnownKey<'_>,
    ) -> Result<bool, DoctorError> {
        Ok(at == self.size || self.probe(at, database, profile, known)?.is_plausible())
    }

    /// Whether the range ends at `at`, or several records start there, of which the first scores at
    /// least `first_min`.
    pub(crate) fn has_records_at(
        &mut self,
        at: u64,
        first_min: i32,
        profile: &Profile,
    ) -> Result<bool, DoctorError> {
        if at >= self.size || !self.may_begin_at(at, profile)? {
            return Ok(at == self.size);
        }
        let probe = self.probe(at, 0, profile, &|_, _| false)?;
        Ok(probe.first >= first_min && probe.is_plausible() && !probe.is_broken)
    }

    /// The start of the last record that parses from `at` on, if damage follows within `bytes_max`.
    pub(crate) fn last_before_damage(
        &mut self,
        at: u64,
        bytes_max: u64,
        profile: &Profile,
    ) -> Result<Option<u64>, DoctorError> {
        self.bound.set(self.size);
        self.reader.seek(at).map_err(stream_error)?;
        let (mut last, mut start) = (at, at);
        while start < self.size {
            match self.reader.next_record() {
                Ok(Some(Record::Key(key))) if profile.excludes(&key) => return Ok(Some(last)),
                Ok(Some(Record::Key(_)))
                    if self.reader.read_value(&mut Digest::default()).is_err() =>
                {
                    return Ok(Some(last));
                }
                // A damaged length can reach past the limit, so a record must start there.
                Ok(Some(_)) if start - at >= bytes_max => break,
                Ok(Some(_)) => (last, start) = (start, self.reader.position()),
                Ok(None) if self.end_points() > 0 => break,
                Ok(None) | Err(_) => return Ok(Some(last)),
            }
        }
        Ok(None)
    }

    /// A reader for items of `collection` that start at `at`, and take about `bytes_max` at most.
    pub(crate) fn items_at(
        &mut self,
        at: u64,
        bytes_max: u64,
        collection: Collection,
    ) -> Result<ItemReader<'_, impl Read + use<R>>, DoctorError> {
        self.bound.set(at.saturating_add(bytes_max));
        self.reader.seek(at).map_err(stream_error)?;
        Ok(self.reader.items(collection))
    }

    /// Reads the hash template at `at`, without which its hashes cannot be parsed.
    pub(crate) fn learn_template(&mut self, at: u64) -> Result<(), DoctorError> {
        self.bound.set(self.size);
        self.reader.seek(at).map_err(stream_error)?;
        // If garbage has taken its id, its hashes are only no places to resume at.
        let _ = self.reader.next_record();
        Ok(())
    }

    /// Returns `at`, or a clearly better candidate inside its first record.
    fn best_of(
        &mut self,
        at: u64,
        probe: &Probe,
        database: u64,
        profile: &Profile,
        known: &IsKnownKey<'_>,
    ) -> Result<u64, DoctorError> {
        let Some(end) = probe.ends.first() else {
            return Ok(at);
        };
        if probe.first >= PLAUSIBLE_MIN {
            return Ok(at);
        }
        for rival in at + 1..(*end).min(at + RIVAL_BYTES_MAX) {
            if !self.may_begin_at(rival, profile)? {
                continue;
            }
            let other = self.probe(rival, database, profile, known)?;
            let is_apart = !other.ends.contains(end);
            if is_apart && other.first > 0 && other.total > probe.total + RIVAL_LEAD_MIN {
                return Ok(rival);
            }
        }
        Ok(at)
    }

    /// A cheap check of whether a record can start at `at`.
    fn may_begin_at(&mut self, at: u64, profile: &Profile) -> Result<bool, DoctorError> {
        let trailer = if self.header.has_checksum() { 8 } else { 0 };
        let left = self.size - at;
        let type_max = if self.header.has_code(TEMPLATE_TYPE_MAX) {
            TEMPLATE_TYPE_MAX
        } else {
            TYPE_CODE_MAX
        };
        let bytes = self.window(at, FIRST_BYTES)?;
        let Some((code, rest)) = bytes.split_first() else {
            return Ok(false);
        };
        Ok(match code {
            255 => self.is_last && left == 1 + trailer,
            252 => rest
                .get(8)
                .is_some_and(|code| *code <= type_max || *code >= 248),
            253 => rest
                .get(4)
                .is_some_and(|code| *code <= type_max || *code >= 248),
            243..=251 | 254 => true,
            242 => type_max == TEMPLATE_TYPE_MAX,
            _ => *code <= type_max && may_be_key(rest, profile),
        })
    }

    /// Parses and scores the next few records.
    fn probe(
        &mut self,
        at: u64,
        database: u64,
        profile: &Profile,
        known: &IsKnownKey<'_>,
    ) -> Result<Probe, DoctorError> {
        let mut probe = Probe::default();
        let mut database = database;
        self.bound.set(at.saturating_add(self.probed_bytes_max()));
        self.reader.seek(at).map_err(stream_error)?;
        let mut after_selection = false;
        while probe.ends.len() < PROBED_RECORDS {
            let Ok(record) = self.reader.next_record() else {
                probe.is_broken = true;
                break;
            };
            let is_selection = matches!(record, Some(Record::SelectDb(_)));
            let is_end = record.is_none();
            let points = match record {
                Some(Record::Key(key)) => {
                    let mut digest = Digest::default();
                    let is_read = self.reader.read_value(&mut digest).is_ok();
                    if !is_read && !self.bound.is_met.get() {
                        probe.is_broken = true;
                        break;
                    }
                    probe.starts_with_key |= probe.ends.is_empty();
                    probe.total += i32::from(digest.proves_itself()) * PROOF_POINTS;
                    let twice = if known(database, &key.key) { -12 } else { 0 };
                    profile.plausibility(&key) + strictness(&key) + twice
                }
                None => self.end_points(),
                Some(Record::SelectDb(number)) => {
                    database = number;
                    if number <= DATABASE_MAX { 1 } else { -8 }
                }
                Some(Record::ResizeDb { keys, expiring }) => {
                    size_points(keys, expiring, self.file_bytes, after_selection)
                }
                Some(other) => other_points(&other),
            };
            // Score SELECTDB and the following RESIZEDB as one record.
            if probe.ends.is_empty() || (after_selection && probe.ends.len() == 1) {
                probe.first += points;
            }
            after_selection = is_selection;
            probe.total += points;
            if self.bound.is_met.get() {
                break;
            }
            let end = self.reader.position();
            probe.ends.push(end);
            // Ending exactly at a block boundary is evidence as strong as ending at the EOF opcode.
            if !self.is_last && end == self.size {
                probe.total += END_POINTS;
                break;
            }
            if is_end {
                break;
            }
        }
        Ok(probe)
    }

    /// The current read limit per candidate.
    pub(crate) fn probed_bytes_max(&self) -> u64 {
        let allowed = self.bytes.saturating_mul(PROBED_TIMES_MAX);
        match self.bound.read_bytes.get() > allowed.saturating_add(PROBED_BYTES_FREE) {
            true => PROBED_BYTES_LATE,
            false => PROBED_BYTES_MAX,
        }
    }

    /// Scores an EOF opcode, which is plausible only at the end of the file.
    fn end_points(&self) -> i32 {
        if self.is_last && self.reader.position() == self.size {
            END_POINTS
        } else {
            -END_POINTS
        }
    }
}

/// An adjustable read limit, and whether a read has hit it.
#[derive(Debug, Default)]
struct Bound {
    end: Cell<u64>,
    is_met: Cell<bool>,
    /// The total number of bytes read.
    read_bytes: Cell<u64>,
}

impl Bound {
    fn set(&self, end: u64) {
        self.end.set(end);
        self.is_met.set(false);
    }
}

/// A stream that reports end of file at a `Bound`.
struct Bounded<R> {
    stream: R,
    at: u64,
    bound: Rc<Bound>,
}

impl<R: Read> Read for Bounded<R> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let left = self.bound.end.get().saturating_sub(self.at);
        self.bound.is_met.set(left == 0);
        let count = Read::by_ref(&mut self.stream).take(left).read(bytes)?;
        self.at = self.at.saturating_add(count as u64);
        let read_bytes = self.bound.read_bytes.get();
        self.bound
            .read_bytes
            .set(read_bytes.saturating_add(count as u64));
        Ok(count)
    }
}

impl<R: Seek> Seek for Bounded<R> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.at = self.stream.seek(to)?;
        Ok(self.at)
    }
}

/// Whether the bytes after a type code can be a key name, judging by its length and first byte.
fn may_be_key(rest: &[u8], profile: &Profile) -> bool {
    let keys_are_text = profile.keys_are_text();
    let is_text = |byte: Option<&u8>| !keys_are_text || byte.is_some_and(|byte| *byte >= b' ');
    match rest.first() {
        Some(1..=63) => is_text(rest.get(1)),
        Some(high @ 64..=127) => {
            is_text(rest.get(2)) && !profile.is_too_long(usize::from(high & 0x3f) << 8)
        }
        // Writers use the 32-bit form only for lengths that need it.
        Some(128) => !matches!(rest, [_, 0, 0, 0..64, ..]),
        Some(192..=195) => true,
        _ => false,
    }
}

/// A bonus for encodings with redundant structure, which random bytes rarely satisfy.
fn strictness(key: &KeyRecord) -> i32 {
    match key.type_code {
        9..=17 | 19..=TYPE_CODE_MAX => 2,
        _ => 0,
    }
}

fn size_points(keys: u64, expiring: u64, size: u64, after_selection: bool) -> i32 {
    match (expiring <= keys && keys <= size, after_selection) {
        (false, _) => -8,
        (true, true) => 5,
        (true, false) => 1,
    }
}

/// Scores a record that is no key, SELECTDB or RESIZEDB. Negative means that no server wrote it.
pub(super) fn other_points(record: &Record) -> i32 {
    match record {
        Record::Aux { name, .. } if name == HASH_TEMPLATE => 1,
        Record::Aux { name, .. } => {
            let is_name =
                |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'%');
            if name.len() >= 3 && name.iter().all(is_name) {
                6
            } else {
                -8
            }
        }
        Record::Function(source) if has_shebang(source) => 8,
        Record::SlotInfo { slot, .. } if *slot < 16_384 => 1,
        Record::ModuleAux {
            when: 1 | 2, id, ..
        } if is_module_id(*id) => 1,
        _ => -8,
    }
}
