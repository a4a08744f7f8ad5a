//! `Survey`: statistics of an intact file, in one pass and constant memory, for `check` and
//! `inspect`.
//!
//! A second thread computes the checksum in parallel. The pass repairs nothing and stops at the
//! first damage.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::thread;

use holdfast_engine::ledger::is_volume_list;
use holdfast_engine::saved::absent_module;
use holdfast_engine::values::time_series::TimeSeries;
use holdfast_formats::FormatError;
use holdfast_formats::rdb::{
    BAD_COMPRESSION, Content, Dialect, HASH_TEMPLATE, KeyRecord, ModuleAux, Next, RdbReader,
    Record, is_built_in,
};

use super::duplicates::DuplicateCheck;
use super::header::{HEADER_BYTES, Header};
use super::library::{BAD_LIBRARY, Library, needs_valkey};
use super::name_hashes::{NameHashes, TOLD_APART_MAX};
use super::stream;
use super::walk::{KEY_TWICE, stream_error};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::KeyName;

/// The number of records between progress updates and interrupt checks.
const RECORDS_PER_STEP: u64 = 4096;
/// Zeros read as one nameless key after another. Each database may have one, but no file this many.
const NAMELESS_MAX: u64 = 1 << 16;
/// Maximum number of auxiliary fields kept.
const AUX_MAX: usize = 1000;
/// Type, name and value of the shortest record.
const RECORD_BYTES_MIN: u64 = 3;
const TRAILER_BYTES: u64 = 8;
pub(crate) const TYPE_MODULE: u8 = 7;

/// How thoroughly to validate the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Validates every element, and detects duplicate keys and members.
    Deep,
    /// Detects duplicate keys, and skips values by their lengths.
    Names,
    /// Only skips values by their lengths.
    Shallow,
}

/// A key passed to the survey's callback.
#[derive(Debug)]
pub(crate) struct VisitedKey<'k> {
    pub(crate) key: &'k KeyRecord,
    pub(crate) dialect: Dialect,
    pub(crate) database: u64,
    /// The start offset of its record.
    pub(crate) start: u64,
    pub(crate) end: u64,
}

/// Statistics of an RDB file.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) header: Header,
    pub(crate) aux: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) functions: u64,
    /// Whether one of those libraries fails when it runs.
    pub(crate) has_failing_library: bool,
    /// Whether one of them loads only with Valkey's Lua names.
    pub(crate) has_valkey_library: bool,
    pub(crate) lists_volumes: bool,
    /// Names of modules with values or fields.
    pub(crate) modules: BTreeSet<String>,
    /// The first thing in it that Holdfast cannot hold.
    pub(crate) foreign: Option<&'static str>,
    /// Values with damage inside a packed encoding whose outer framing is intact.
    pub(crate) inside: Vec<SurveyError>,
    /// A feature that this reader accepts but Redis and Valkey reject.
    pub(crate) stops_servers: Option<&'static str>,
    /// Whether a listpack has a back length in the withdrawn, short form.
    pub(crate) has_short_lengths: bool,
    /// Opcodes and type codes that it uses.
    pub(crate) codes: BTreeSet<u8>,
    pub(crate) by_database: BTreeMap<u64, u64>,
    /// How many keys each database announced.
    pub(crate) announced: BTreeMap<u64, u64>,
    pub(crate) keys: u64,
    pub(crate) empty: u64,
    pub(crate) expiring: u64,
    /// The number of keys that had expired at the time of the survey.
    pub(crate) expired: u64,
    /// Where the image ends, its checksum included.
    pub(crate) end: u64,
    pub(crate) has_checksum: bool,
    /// The number of keys since the last SELECTDB.
    database_keys: u64,
    last_type: Option<u8>,
    /// The number of keys whose name is empty.
    nameless_count: u64,
}

impl Survey {
    fn new(header: Header) -> Self {
        Self {
            header,
            aux: Vec::new(),
            functions: 0,
            has_failing_library: false,
            has_valkey_library: false,
            lists_volumes: false,
            modules: BTreeSet::new(),
            foreign: None,
            inside: Vec::new(),
            stops_servers: None,
            has_short_lengths: false,
            codes: BTreeSet::new(),
            by_database: BTreeMap::new(),
            announced: BTreeMap::new(),
            keys: 0,
            empty: 0,
            expiring: 0,
            expired: 0,
            end: 0,
            has_checksum: false,
            database_keys: 0,
            last_type: None,
            nameless_count: 0,
        }
    }
}

/// Damage found by a survey.
#[derive(Debug)]
pub(crate) struct SurveyError {
    pub(crate) error: FormatError,
    /// The record offset and name of the key whose value is damaged.
    pub(crate) key: Option<(u64, KeyName)>,
}

impl SurveyError {
    fn in_value(error: FormatError, start: u64, database: u64, key: &KeyRecord) -> Self {
        let name = KeyName {
            database,
            key: key.key.clone(),
        };
        Self {
            error,
            key: Some((start, name)),
        }
    }
}

/// Reads the file and calls `each` for every key. Expiry is evaluated at Unix time `now_ms`.
pub(crate) fn survey(
    path: &Path,
    depth: Depth,
    now_ms: i64,
    progress: &Progress,
    each: impl FnMut(VisitedKey<'_>),
) -> Result<Result<Survey, SurveyError>, DoctorError> {
    let file = File::open(path).map_err(DoctorError::io("open", path))?;
    let size = file
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    // Compute the checksum in parallel, assuming that the image ends with the file. `compare`
    // recomputes it if there is trailing data.
    let summed = size.saturating_sub(TRAILER_BYTES);
    let (read, sum) = thread::scope(|scope| {
        let sum = scope.spawn(|| stream::sum(ReadAt(&file, 0), summed, progress));
        let read = read(&file, size, depth, now_ms, progress, each);
        (read, sum.join().expect("summing does not panic"))
    });
    let survey = match read? {
        Ok(survey) => survey,
        Err(broken) => return Ok(Err(broken)),
    };
    compare(path, &file, survey, (summed, sum?), progress)
}

/// A second reader of an open file, at an offset. The path may name a newer dump by now.
struct ReadAt<'f>(&'f File, u64);

impl Read for ReadAt<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read_at(bytes, self.1)?;
        self.1 += count as u64;
        Ok(count)
    }
}

/// Compares the checksum of the image, where it has one.
fn compare(
    path: &Path,
    file: &File,
    mut survey: Survey,
    (summed, sum): (u64, u64),
    progress: &Progress,
) -> Result<Result<Survey, SurveyError>, DoctorError> {
    if !survey.header.has_checksum() {
        return Ok(Ok(survey));
    }
    let at = survey.end.saturating_sub(TRAILER_BYTES);
    let mut stored = [0; 8];
    file.read_exact_at(&mut stored, at)
        .map_err(DoctorError::io("read", path))?;
    let stored = u64::from_le_bytes(stored);
    let computed = if at == summed {
        sum
    } else {
        stream::sum(ReadAt(file, 0), at, progress)?
    };
    survey.has_checksum = stored != 0;
    if stored == 0 && survey.header.is_newer() {
        let error = FormatError::Version {
            version: survey.header.version,
        };
        return Ok(Err(SurveyError { error, key: None }));
    }
    if stored == 0 || stored == computed {
        return Ok(Ok(survey));
    }
    let error = FormatError::Checksum {
        at,
        stored,
        computed,
    };
    let inside = survey.inside.into_iter().next();
    Ok(Err(inside.unwrap_or(SurveyError { error, key: None })))
}

fn read(
    file: &File,
    size: u64,
    depth: Depth,
    now_ms: i64,
    progress: &Progress,
    mut each: impl FnMut(VisitedKey<'_>),
) -> Result<Result<Survey, SurveyError>, DoctorError> {
    let broken = |error, key| match error {
        error @ FormatError::Io { .. } => Err(stream_error(error)),
        error => Ok(Err(SurveyError { error, key })),
    };
    let mut reader = match RdbReader::new(file, Some(size)) {
        Ok(reader) => reader,
        Err(error) => return broken(error, None),
    };
    let (version, dialect) = (reader.version(), reader.dialect());
    reader.seek(HEADER_BYTES).map_err(stream_error)?;
    let mut survey = Survey::new(Header { version, dialect });
    let (mut names, mut distinct) = (NameHashes::default(), DuplicateCheck::of(dialect));
    let (mut database, mut records, mut key) = (0, 0u64, KeyRecord::default());
    loop {
        records += 1;
        let start = reader.position();
        if records.is_multiple_of(RECORDS_PER_STEP) {
            progress.at(start)?;
        }
        match reader.next_into(&mut key) {
            Ok(Next::Key) => {}
            Ok(Next::Other(Record::Function(source)))
                if depth == Depth::Deep && Library::of(&source) == Library::Malformed =>
            {
                let (at, what) = (start, BAD_LIBRARY);
                return broken(FormatError::Corrupt { at, what }, None);
            }
            Ok(Next::Other(other)) => {
                if depth != Depth::Shallow {
                    make_room(&mut names, &other, size);
                }
                survey.take_note(other, &mut database);
                continue;
            }
            Ok(Next::End) => break,
            Err(error) => return broken(error, None),
        }
        let content = match read_value(&mut reader, depth, key.type_code, &mut distinct) {
            Ok(content) => content,
            Err(error) => {
                let damage = SurveyError::in_value(error, start, database, &key);
                if !pass_inside_damage(&mut reader, start, &damage)? {
                    return Ok(Err(survey.inside.into_iter().next().unwrap_or(damage)));
                }
                survey.inside.push(damage);
                Content::Some
            }
        };
        survey.count(&key, content, now_ms);
        if survey.nameless_count > NAMELESS_MAX {
            return broken(key_twice(start), None);
        }
        survey.lists_volumes |= is_volume_list(&key.key);
        survey.note_modules(&key, distinct.module.take());
        if depth != Depth::Shallow {
            names.add(database, &key.key);
        }
        each(VisitedKey {
            key: &key,
            dialect,
            database,
            start,
            end: reader.position(),
        });
    }
    survey.end_file(reader.position(), database, &distinct);
    if names.any_twice() {
        return broken(key_twice(survey.end), None);
    }
    Ok(Ok(survey))
}

/// Preallocates from a RESIZEDB hint, because a growing table briefly needs twice its memory. The
/// hint is capped at the number of keys that fit in the file.
fn make_room(names: &mut NameHashes, record: &Record, size: u64) {
    if let Record::ResizeDb { keys, .. } = record {
        let keys = usize::try_from((*keys).min(size / RECORD_BYTES_MIN)).unwrap_or(0);
        names.reserve(keys);
    }
}

/// Validates or skips a value, depending on `depth`. Module values are always read, to get the
/// module's name.
fn read_value(
    reader: &mut RdbReader<&File>,
    depth: Depth,
    type_code: u8,
    distinct: &mut DuplicateCheck,
) -> Result<Content, FormatError> {
    if depth == Depth::Deep || type_code == TYPE_MODULE {
        distinct.begin();
        reader.read_value(distinct)
    } else {
        reader.pass_over_value().map(|()| Content::Some)
    }
}

/// Tries to skip a value with damage inside a packed encoding, which servers load without
/// validation. Returns whether it succeeded.
fn pass_inside_damage(
    reader: &mut RdbReader<&File>,
    start: u64,
    damage: &SurveyError,
) -> Result<bool, DoctorError> {
    let is_inside =
        matches!(damage.error, FormatError::Corrupt { what, .. } if what != BAD_COMPRESSION);
    if !is_inside {
        return Ok(false);
    }
    reader.seek(start).map_err(stream_error)?;
    let is_key = matches!(reader.next_record(), Ok(Some(Record::Key(_))));
    Ok(is_key && reader.pass_over_value().is_ok())
}

/// Whether an RDB file is intact and provably has no duplicate keys. Values are skipped.
///
/// # Errors
/// If it cannot be read.
pub(crate) fn has_distinct_keys(path: &Path, interrupt: &Interrupt) -> Result<bool, DoctorError> {
    let progress = Progress::of_file("Checking for duplicate keys", path, interrupt)?;
    let surveyed = survey(path, Depth::Names, now_ms(), &progress, |_| {})?;
    Ok(surveyed.is_ok_and(|survey| survey.keys <= TOLD_APART_MAX as u64))
}

fn key_twice(at: u64) -> FormatError {
    let what = KEY_TWICE;
    FormatError::Corrupt { at, what }
}

impl Survey {
    fn count(&mut self, key: &KeyRecord, content: Content, now_ms: i64) {
        self.nameless_count += u64::from(key.key.is_empty());
        // Most keys have the same type as the previous one, so avoid the set insertion.
        if self.last_type != Some(key.type_code) {
            self.last_type = Some(key.type_code);
            self.codes.insert(key.type_code);
        }
        if content == Content::Empty {
            self.empty += 1;
            return;
        }
        self.keys += 1;
        self.database_keys += 1;
        if let Some(at) = key.expires_at_ms {
            self.expiring += 1;
            self.expired += u64::from(at < now_ms);
        }
    }

    fn note_modules(&mut self, key: &KeyRecord, module: Option<u64>) {
        self.modules
            .extend(module.filter(|id| !is_built_in(*id)).map(module_name));
        if self.foreign.is_none() {
            let metadata = (!key.metadata.is_empty()).then_some("a module's key metadata");
            self.foreign = module.and_then(absent_module).or(metadata);
        }
    }

    fn end_file(&mut self, end: u64, database: u64, distinct: &DuplicateCheck) {
        self.end = end;
        self.stops_servers = distinct.stops_servers;
        self.has_short_lengths = distinct.has_short_lengths;
        self.end_database(database);
    }

    fn end_database(&mut self, database: u64) {
        let keys = std::mem::take(&mut self.database_keys);
        if keys > 0 {
            *self.by_database.entry(database).or_default() += keys;
        }
    }

    fn take_note(&mut self, record: Record, database: &mut u64) {
        let code = match record {
            Record::Key(_) => return,
            Record::Aux { name, value } => {
                if self.aux.len() < AUX_MAX
                    && ![holdfast_engine::pieces::FIELD, HASH_TEMPLATE].contains(&&*name)
                {
                    self.aux.push((name, value));
                }
                250
            }
            Record::SelectDb(number) => {
                self.end_database(*database);
                *database = number;
                self.by_database.entry(number).or_default();
                254
            }
            Record::ResizeDb { keys, .. } => {
                self.announced.insert(*database, keys);
                251
            }
            Record::SlotInfo { .. } => 244,
            Record::Function(source) => {
                self.has_failing_library |= Library::of(&source) == Library::Fails;
                self.has_valkey_library |= needs_valkey(&source);
                self.functions += 1;
                245
            }
            Record::ModuleAux { id, payload, .. } => {
                if ModuleAux::of(id, &payload).is_some_and(|aux| aux.is_data) {
                    self.foreign.get_or_insert("a search index or dictionary");
                }
                self.modules.insert(module_name(id));
                247
            }
            // Records that the reader skips: Valkey's slot imports, and functions in Redis's
            // release-candidate format.
            Record::NotKept(_) if self.header.dialect == Dialect::Valkey => 243,
            Record::NotKept(_) => 246,
        };
        self.codes.insert(code);
    }
}

/// The label for time series in Holdfast's own encoding, which Redis's module cannot read.
pub(crate) const OWN_SERIES: &str = "TSDB-TYPE of Holdfast";

/// The nine characters in a module type's id.
pub(crate) fn module_name(id: u64) -> String {
    if id == TimeSeries::MODULE_ID {
        return OWN_SERIES.to_owned();
    }
    holdfast_formats::rdb::module_name(id)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_module_name_is_decoded_from_its_id() {
        // "ReJSON-RL", version 3.
        let characters = [17u64, 30, 9, 18, 14, 13, 62, 17, 11];
        let id = characters.iter().fold(0, |id, six| id << 6 | six) << 10 | 3;
        assert_eq!(module_name(id), "ReJSON-RL");
    }

    #[test]
    fn a_dump_that_is_replaced_while_it_is_read_is_not_damaged() {
        let folder = tempfile::tempdir().expect("a folder");
        let [path, newer] = ["dump.rdb", "newer"].map(|name| folder.path().join(name));
        let mut image = b"REDIS0010\0\x01k\x01v\xff".to_vec();
        image.extend(holdfast_formats::crc64(0, &image).to_le_bytes());
        std::fs::write(&path, image).expect("written");
        std::fs::write(&newer, [1; 64]).expect("written");
        let progress = Progress::new("Reading", 0, &Interrupt::default());
        let surveyed = survey(&path, Depth::Shallow, 0, &progress, |_| {
            std::fs::rename(&newer, &path).expect("renamed");
        });
        assert_matches!(surveyed, Ok(Ok(found)) if found.keys == 1 && found.has_checksum);
    }
}
