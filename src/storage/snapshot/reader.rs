//! Reads snapshots: at startup, in a rollback, after a transfer, and to verify a new one.
//!
//! A snapshot is loaded completely or not at all. It replaces a part of the log, so any record that
//! this version does not support is an error.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;

use holdfast_config::layers::replicated_encodings;
use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{ArrivingKey, DatabaseIndex, Replacement};
use holdfast_engine::saved::{ArrivingDeadlines, FIELD_DEADLINES, ValueBuilder};
use holdfast_engine::slots::SlotMap;
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::{BlockMark, Checksum, Content, KeyRecord, RdbReader, Record};
use holdfast_wal::uncached::ReadOnce;

use super::aux_fields::AuxFields;
use super::position::{Fields, LogPosition, Summary};
use super::{InstallError, damage};
use crate::storage::identity::Owner;

/// The keys that the decoding thread sends to the inserting thread at a time.
const KEYS_PER_BATCH: usize = 512;
/// The capacity of the queue between the two threads.
const BATCHES_WAITING_MAX: usize = 8;

/// The progress of a load, for INFO and the server log.
#[derive(Debug, Default)]
pub struct LoadProgress {
    /// The size of the file; 0 while nothing is being loaded.
    pub total_bytes: AtomicU64,
    /// Bytes read.
    pub read_bytes: AtomicU64,
    /// Keys read.
    pub keys_count: AtomicU64,
}

/// A stream that reports its progress.
struct ProgressReader<'p, R> {
    stream: R,
    progress: &'p LoadProgress,
}

impl<R: Read> Read for ProgressReader<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(into)?;
        self.progress
            .read_bytes
            .fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// The priority with which a snapshot is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// At full speed, because clients are waiting.
    Start,
    /// At low priority and bypassing the page cache. The leader that sent the snapshot is serving
    /// clients, possibly on this machine.
    Transfer,
}

/// Reads the snapshot at `path` into `into`. After [`ReadMode::Transfer`], the calling thread keeps
/// its lower priority.
///
/// # Errors
/// The snapshot is corrupt, incomplete, or belongs to another log.
pub fn load(
    path: &Path,
    mode: ReadMode,
    encodings: &Encodings,
    owner: Owner,
    progress: &Arc<LoadProgress>,
    into: Replacement,
) -> Result<(Replacement, LogPosition), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    progress.total_bytes.store(size, Ordering::Relaxed);
    progress.read_bytes.store(0, Ordering::Relaxed);
    progress.keys_count.store(0, Ordering::Relaxed);
    let stream = ProgressReader {
        stream: stream_for(mode, file),
        progress,
    };
    let mut access = into.keyspace().access.clone();
    let read = |put: &mut PutKey<'_>| {
        read_all(stream, size, encodings, |database, record, value, head| {
            // Idle times count from the snapshot's time, where the log continues.
            access.set_now_ms(head.time_ms);
            put(super::decode_key(&access, database, record, value)?)
        })
    };
    let (read, mut into) =
        insert_in_parallel(into, progress, read).map_err(|error| locate_damage(path, error))?;
    if !owner.has_name(read.position.log_id) {
        return Err(InstallError::Field("hf-log-id"));
    }
    if read.position.hash_seed != encodings.seed.0 {
        return Err(InstallError::Field("hf-hash-seed"));
    }
    into.put_format_level(read.aux.format_level);
    read.aux.put(&mut into)?;
    Ok((into, read.position))
}

fn stream_for(mode: ReadMode, file: File) -> Box<dyn Read> {
    match mode {
        ReadMode::Start => Box::new(file),
        ReadMode::Transfer => {
            super::lower_priority();
            Box::new(ReadOnce::new(file))
        }
    }
}

/// Receives a decoded key.
type PutKey<'a> = dyn FnMut(ArrivingKey) -> Result<(), InstallError> + 'a;

/// Inserts the keys that `read` decodes into `into` on a second thread, so that decoding and
/// inserting overlap.
fn insert_in_parallel<T>(
    mut into: Replacement,
    progress: &LoadProgress,
    read: impl FnOnce(&mut PutKey<'_>) -> Result<T, InstallError>,
) -> Result<(T, Replacement), InstallError> {
    let (sender, receiver) = sync_channel::<Vec<ArrivingKey>>(BATCHES_WAITING_MAX);
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("inserter".to_owned());
        let inserting = thread.spawn_scoped(scope, move || {
            for batch in receiver {
                let keys_count = batch.len() as u64;
                for key in batch {
                    super::put(&mut into, key)?;
                }
                progress.keys_count.fetch_add(keys_count, Ordering::Relaxed);
            }
            Ok(into)
        })?;
        let disconnected = |_| InstallError::Io(io::ErrorKind::BrokenPipe.into());
        let mut batch = Vec::with_capacity(KEYS_PER_BATCH);
        let read = read(&mut |key| {
            batch.push(key);
            if batch.len() < KEYS_PER_BATCH {
                return Ok(());
            }
            let full = std::mem::replace(&mut batch, Vec::with_capacity(KEYS_PER_BATCH));
            sender.send(full).map_err(disconnected)
        });
        let read = read.and_then(|read| sender.send(batch).map(|()| read).map_err(disconnected));
        drop(sender);
        let inserted: Result<Replacement, InstallError> = inserting
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // An insertion error comes first: it is why the reader's queue broke.
        let into = inserted?;
        Ok((read?, into))
    })
}

/// Adds the location of the corruption to an error, if the block marks reveal it.
fn locate_damage(path: &Path, error: InstallError) -> InstallError {
    let is_damage = matches!(
        error,
        InstallError::Format(_)
            | InstallError::Mark { .. }
            | InstallError::NoChecksum
            | InstallError::Count { .. }
    );
    if !is_damage {
        return error;
    }
    match File::open(path).and_then(damage::first_damage) {
        Ok(damage) => InstallError::Damaged {
            start: damage.start,
            end: damage.end,
            source: Box::new(error),
        },
        Err(_) => error,
    }
}

/// Reads back a file that was just written, and compares it with what was captured.
///
/// # Errors
/// The file is corrupt or differs.
pub(crate) fn verify(
    path: &Path,
    encodings: &Encodings,
    position: &LogPosition,
    summary: &Summary,
    aux: &AuxFields,
) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut digest = Digest::default();
    let once = ReadOnce::new(file);
    let read = read_all(once, size, encodings, |database, record, value, _| {
        let database = DatabaseIndex(u32::try_from(database).unwrap_or(u32::MAX));
        let value = digest::of_value(value.as_ref());
        let key = digest::of_key(database, &record.key, record.expires_at_ms, value);
        digest = digest.plus(key);
        Ok(())
    })?;
    if digest.to_string() != summary.digest {
        return Err(InstallError::Differs {
            expected: summary.digest.clone(),
            found: digest.to_string(),
        });
    }
    if read.position != *position {
        return Err(InstallError::Field("hf-position"));
    }
    if read.summary != *summary {
        return Err(InstallError::Field("hf-digest"));
    }
    read.aux.check_same(aux)
}

/// Reads a whole snapshot without keeping its data.
///
/// # Errors
/// The snapshot is corrupt or incomplete.
pub(crate) fn check(path: &Path, mode: ReadMode) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let read = || {
        let stream = stream_for(mode, file);
        read_all(stream, size, &Encodings::default(), |_, _, _, _| Ok(())).map(drop)
    };
    // Use a new thread, because an unprivileged thread cannot raise its priority again.
    let read = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("checker".to_owned());
        let joined = thread.spawn_scoped(scope, read)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    read.map_err(|error| locate_damage(path, error))
}

/// Everything in a snapshot apart from its keys.
pub(crate) struct Metadata {
    pub(crate) position: LogPosition,
    summary: Summary,
    pub(crate) aux: AuxFields,
}

/// What the fields before the first key say about the keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Head {
    /// The log's time in milliseconds.
    time_ms: i64,
    /// Whether the staging database holds the keys of an incoming slot move.
    pub(crate) is_staging: bool,
}

/// Reads a whole snapshot. `each` receives every key's database, record and value.
///
/// # Errors
/// The snapshot is corrupt or incomplete, or `each` fails.
pub(crate) fn read_all<R: Read>(
    stream: R,
    size: u64,
    encodings: &Encodings,
    mut each: impl FnMut(u64, &KeyRecord, Value, Head) -> Result<(), InstallError>,
) -> Result<Metadata, InstallError> {
    let mut reader = RdbReader::new(stream, Some(size))?;
    let mut fields = Fields::default();
    let mut blocks = BlockChecker::default();
    let mut aux = AuxFields::default();
    let mut deadlines = ArrivingDeadlines::default();
    let mut encodings = *encodings;
    let (mut database, mut keys_count, mut head) = (0, 0, Head::default());
    loop {
        let before = reader.position();
        let Some(record) = reader.next_record()? else {
            break;
        };
        let Some(record) = aux.take(record)? else {
            continue;
        };
        match record {
            Record::SelectDb(number) => database = number,
            Record::ResizeDb { .. } => {}
            Record::Aux { name, value } if name == BlockMark::NAME => {
                blocks.check(&value, before, keys_count, reader.position())?;
            }
            Record::Aux { name, value } if name == FIELD_DEADLINES => deadlines.take(value),
            Record::Aux { name, value } => fields.take(name, value),
            Record::Key(record) => {
                if keys_count == 0 {
                    encodings = replicated_encodings(&aux.settings, encodings);
                }
                let mut builder = ValueBuilder::new(&encodings);
                let name = || InstallError::NoValue(String::from_utf8_lossy(&record.key).into());
                if reader.read_value(&mut builder)? != Content::Some {
                    return Err(name());
                }
                let mut value = builder.finish().ok_or_else(name)?;
                let given = deadlines.give(&mut value, encodings.seed);
                given.map_err(|_| name())?;
                if keys_count == 0 {
                    head.time_ms = fields.log_time_ms()?;
                    head.is_staging = aux.slots.as_ref().is_some_and(SlotMap::is_staging);
                }
                keys_count += 1;
                each(database, &record, value, head)?;
            }
            Record::Function(_)
            | Record::SlotInfo { .. }
            | Record::ModuleAux { .. }
            | Record::NotKept(_) => {
                return Err(InstallError::NotKept { at: before });
            }
        }
    }
    if reader.checksum() != Some(Checksum::Verified) {
        return Err(InstallError::NoChecksum);
    }
    if reader.position() != size {
        return Err(InstallError::Behind {
            at: reader.position(),
            size,
        });
    }
    metadata(&fields, aux, keys_count)
}

/// The metadata of a snapshot in which `keys_count` keys were found.
fn metadata(
    fields: &Fields,
    mut aux: AuxFields,
    keys_count: u64,
) -> Result<Metadata, InstallError> {
    aux.format_level = fields.format_level()?;
    let read = Metadata {
        position: LogPosition::of(fields)?,
        summary: Summary::of(fields)?,
        aux,
    };
    if read.summary.keys_count != keys_count {
        return Err(InstallError::Count {
            expected: read.summary.keys_count,
            found: keys_count,
        });
    }
    Ok(read)
}

/// Checks each block mark against the offsets and keys that were read.
#[derive(Debug, Default)]
struct BlockChecker {
    start: u64,
    keys_count: u64,
}

impl BlockChecker {
    fn check(
        &mut self,
        value: &[u8],
        at: u64,
        keys_count: u64,
        end: u64,
    ) -> Result<(), InstallError> {
        let matches = BlockMark::decode(value).is_some_and(|mark| {
            mark.start == self.start
                && mark.start.checked_add(mark.length) == Some(at)
                && self.keys_count.checked_add(mark.keys) == Some(keys_count)
        });
        *self = Self {
            start: end,
            keys_count,
        };
        matches.then_some(()).ok_or(InstallError::Mark { at })
    }
}
