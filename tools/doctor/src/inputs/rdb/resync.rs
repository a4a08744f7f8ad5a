//! `Scanner`: finds the next record after damage, for `walk`.
//!
//! Reading resumes where four records parse, or one key that is familiar or proves itself. The scanner
//! holds one window of raw bytes and one value at a time.

use std::cell::Cell;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::rc::Rc;

use holdfast_formats::rdb::{
    Collection, HASH_TEMPLATE, ItemReader, KeyRecord, RdbReader, Record, TYPE_CODE_MAX,
};

use super::digest::{Digest, is_module_id};

use super::header::Header;
use super::key_profile::{Look, Profile};
use super::library::has_shebang;
use super::walk::{TYPE_HASH_WITH_TTLS, stream_error};
use crate::base::error::DoctorError;
use crate::base::progress::Progress;

const WINDOW_BYTES: usize = 64 * 1024;
/// The step in which a run of one byte is passed. It divides `WINDOW_BYTES`.
const RUN_BYTES: u64 = 8 * 1024;
/// The number of records read to judge a candidate offset.
const PROBED_RECORDS: usize = 4;
/// The same for unfamiliar strings, which the fields of a hash with TTLs resemble.
const PROBED_STRINGS: usize = 32;
/// The approximate read limit per candidate offset. Candidates occur every few bytes, and a garbage
/// length may extend to the end of the file. A longer record is judged by the part read; the walk
/// reads all of it if it resumes there.
const PROBED_BYTES_MAX: u64 = 8 * 1024 * 1024;
/// A crafted file can start a long value every few bytes. Once probes have read this multiple of
/// the range's size plus `PROBED_BYTES_FREE`, each further probe is limited to `PROBED_BYTES_LATE`.
const PROBED_TIMES_MAX: u64 = 32;
const PROBED_BYTES_FREE: u64 = 64 * 1024 * 1024;
const PROBED_BYTES_LATE: u64 = 4096;
/// The number of bytes that the quick check of a candidate needs.
const FIRST_BYTES: usize = 12;
/// How much of a value is searched for other keys.
const SEARCHED_BYTES_MAX: u64 = 64 * 1024;
/// An opcode and an expiry time.
const ATTRIBUTE_BYTES_MAX: u64 = 9;
/// Shorter names occur by chance.
const NAME_BYTES_MIN: usize = 3;
/// Higher database numbers are implausible after damage.
const DATABASE_MAX: u64 = 1023;

pub(crate) struct Scanner<R> {
    raw: R,
    reader: RdbReader<Bounded<R>>,
    bound: Rc<Bound>,
    /// The end offset of the range. `is_last` is set if the file also ends there.
    size: u64,
    is_last: bool,
    /// The length of the range.
    bytes: u64,

    window: Vec<u8>,
    window_at: u64,
}

/// What parses at a candidate offset.
#[derive(Debug, Default)]
struct Probe {
    /// The first record, if it is an intact key.
    key: Option<KeyRecord>,
    key_end: u64,
    proves_itself: bool,
    /// Whether all probed records parse, and none looks stray.
    is_chain: bool,
}

impl Probe {
    fn is_familiar(&self, profile: &Profile) -> bool {
        self.key
            .as_ref()
            .is_some_and(|key| profile.look(key) == Look::Familiar)
    }
}

impl<R: Read + Seek> Scanner<R> {
    /// Takes two streams over the same range: one for raw bytes and one for parsing records.
    pub(crate) fn new(
        raw: R,
        records: R,
        header: Header,
        part: &Range<u64>,
        file_bytes: u64,
    ) -> Self {
        let size = part.end;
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
            size,
            is_last: size >= file_bytes,
            bytes: size.saturating_sub(part.start),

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
        from: u64,
        profile: &Profile,
        progress: &Progress,
    ) -> Result<Option<u64>, DoctorError> {
        let mut at = from;
        while at < self.size {
            if at.is_multiple_of(WINDOW_BYTES as u64) {
                progress.at(at)?;
            }
            let probe = self.probe(at, profile)?;
            if probe.is_chain || probe.proves_itself || probe.is_familiar(profile) {
                return Ok(Some(at));
            }
            at += if self.is_in_run(at)? { RUN_BYTES } else { 1 };
        }
        Ok(None)
    }

    /// Whether one byte repeats so long from `at` on that the next offsets look the same, as in a hole.
    fn is_in_run(&mut self, at: u64) -> Result<bool, DoctorError> {
        const COMPARED_BYTES: usize = 2 * RUN_BYTES as usize;
        if !at.is_multiple_of(RUN_BYTES) {
            return Ok(false);
        }
        let bytes = self.window(at, COMPARED_BYTES)?;
        Ok(bytes.len() == COMPARED_BYTES && bytes[1..] == bytes[..COMPARED_BYTES - 1])
    }

    /// Finds other keys inside the bytes that parsed as `own`, as after a change to its type or a length.
    pub(crate) fn find_within(
        &mut self,
        bytes: Range<u64>,
        own: &KeyRecord,
        profile: &Profile,
    ) -> Result<Option<u64>, DoctorError> {
        // The last bytes of an intact value can read as the TTL or another attribute of the next key.
        let end = bytes.end.saturating_sub(ATTRIBUTE_BYTES_MAX);
        for at in bytes.start + 1..end.min(bytes.start + SEARCHED_BYTES_MAX) {
            // The records of an RDB file that is stored in a value are not this file's.
            let first = self.window(at, FIRST_BYTES)?;
            if first.starts_with(b"REDIS00") || first.starts_with(b"VALKEY0") {
                break;
            }
            let is_selector = matches!(first, [254, _, 251, ..]);
            let probe = self.probe(at, profile)?;
            let is_other = probe
                .key
                .as_ref()
                .is_some_and(|key| key.key != own.key && key.key.len() >= NAME_BYTES_MIN);
            // The last field of a hash can read as a string key, and so can each field with a TTL.
            let fits = probe.is_familiar(profile)
                || !profile.recognizes_keys()
                    && probe.key_end < bytes.end
                    && profile.has_text_names()
                    && own.type_code != TYPE_HASH_WITH_TTLS;
            if probe.is_chain && (is_selector || is_other && fits) {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Whether the range ends at `at`, or several records start there, the first with at least this look.
    pub(super) fn has_records_at(
        &mut self,
        at: u64,
        look: Look,
        profile: &Profile,
    ) -> Result<bool, DoctorError> {
        let probe = self.probe(at, profile)?;
        Ok(at == self.size
            || probe.is_chain && (look < Look::Familiar || probe.is_familiar(profile)))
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
                Ok(Some(Record::Key(key))) if profile.look(&key) == Look::Stray => {
                    return Ok(Some(last));
                }
                Ok(Some(Record::Key(_)))
                    if self.reader.read_value(&mut Digest::default()).is_err() =>
                {
                    return Ok(Some(last));
                }
                // A damaged length can reach past the limit, so a record must start there.
                Ok(Some(_)) if start - at >= bytes_max => break,
                Ok(Some(_)) => (last, start) = (start, self.reader.position()),
                Ok(None) if self.is_at_end() => break,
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

    /// A cheap check of whether a record can start at `at`: an opcode, or a type and a name.
    fn may_begin_at(&mut self, at: u64, profile: &Profile) -> Result<bool, DoctorError> {
        Ok(match self.window(at, FIRST_BYTES)? {
            [241..=255, ..] | [..=TYPE_CODE_MAX, 192..=195, ..] => true,
            [_, high @ 64..=127, ..] if profile.is_too_long(usize::from(high & 0x3f) << 8) => false,
            [..=TYPE_CODE_MAX, 1..=63, first, ..] | [..=TYPE_CODE_MAX, 64..=127, _, first, ..] => {
                *first >= b' ' || !profile.has_text_names()
            }
            _ => false,
        })
    }

    fn probe(&mut self, at: u64, profile: &Profile) -> Result<Probe, DoctorError> {
        let mut probe = Probe::default();
        if at >= self.size || !self.may_begin_at(at, profile)? {
            return Ok(probe);
        }
        self.bound.set(at.saturating_add(self.probed_bytes_max()));
        self.reader.seek(at).map_err(stream_error)?;
        let mut may_be_fields = profile.recognizes_keys();
        for index in 0..PROBED_STRINGS {
            if index >= PROBED_RECORDS && !may_be_fields {
                break;
            }
            probe.is_chain = match self.reader.next_record() {
                Ok(Some(Record::Key(key))) if profile.look(&key) > Look::Stray => {
                    may_be_fields &= key.type_code == 0 && profile.look(&key) < Look::Familiar;
                    let mut digest = Digest::default();
                    let is_read = self.reader.read_value(&mut digest).is_ok()
                        || self.bound.is_met.get() && key.key.len() >= NAME_BYTES_MIN;
                    if is_read && index == 0 {
                        (probe.key, probe.proves_itself) = (Some(key), digest.proves_itself());
                        probe.key_end = self.reader.position();
                    }
                    is_read
                }
                Ok(Some(other)) => is_plausible(&other),
                Ok(None) => self.is_at_end(),
                Err(_) => false,
            };
            if !probe.is_chain || self.bound.is_met.get() || self.reader.position() == self.size {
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

    fn is_at_end(&self) -> bool {
        self.is_last && self.reader.position() == self.size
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

/// Whether a record is no key, and a server may have written it.
pub(super) fn is_plausible(record: &Record) -> bool {
    let is_of_name = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'%');
    match record {
        Record::SelectDb(number) => *number <= DATABASE_MAX,
        Record::ResizeDb { keys, expiring } => expiring <= keys,
        Record::Aux { name, .. } if name == HASH_TEMPLATE => true,
        Record::Aux { name, .. } => name.len() >= NAME_BYTES_MIN && name.iter().all(is_of_name),
        Record::Function(source) => has_shebang(source),
        Record::SlotInfo { slot, .. } => *slot < 16_384,
        Record::ModuleAux { when, id, .. } => matches!(when, 1 | 2) && is_module_id(*id),
        _ => false,
    }
}
