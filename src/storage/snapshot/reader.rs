//! Reads snapshots: at start, for a roll-back, and to see whether one that was written counts.
//!
//! What always holds: a snapshot is taken as a whole or not at all; anything in it that this version
//! does not keep is a reason to refuse it, for it stands for the log.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::sync_channel;

use holdfast_engine::digest::{self, Digest};
use holdfast_engine::keyspace::{ArrivingKey, DatabaseIndex, Replacement};
use holdfast_engine::saved::{ArrivingDeadlines, FIELD_DEADLINES, ValueBuilder};
use holdfast_engine::value::Value;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::{BlockMark, Checksum, Content, KeyRecord, RdbReader, Record};
use holdfast_wal::uncached::ReadOnce;

use super::aux_fields::AuxFields;
use super::position::{Fields, LogPosition, Sum};
use super::{InstallError, damage};
use crate::storage::identity::Owner;

/// Keys that go from the thread that reads to the one that inserts at once.
const KEYS_PER_BATCH: usize = 512;
/// So many batches wait between them at most.
const BATCHES_WAITING_MAX: usize = 8;

/// How far a load is, for INFO and the log.
#[derive(Debug, Default)]
pub struct LoadProgress {
    /// Size of the file; 0 while none is read.
    pub total_bytes: AtomicU64,
    /// Bytes read.
    pub read_bytes: AtomicU64,
    /// Keys read.
    pub keys_count: AtomicU64,
}

/// A stream whose position others can see.
struct Watched<'p, R> {
    stream: R,
    progress: &'p LoadProgress,
}

impl<R: Read> Read for Watched<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(into)?;
        self.progress
            .read_bytes
            .fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}

/// Why a snapshot is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// Clients wait for it.
    Start,
    /// A leader has sent it, and serves meanwhile, maybe on this machine: the reading gives way, and fills no page cache.
    Transfer,
}

/// Reads the snapshot at `path` into `into`. After a transfer, the calling thread keeps its lower priority.
///
/// # Errors
/// It is damaged, incomplete, or of another log; `into` is of no further use then.
pub fn load(
    path: &Path,
    occasion: ReadMode,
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
    let watched = Watched {
        stream: stream_for(occasion, file),
        progress,
    };
    let mut access = into.keyspace().access.clone();
    let read = |put: &mut PutKey<'_>| {
        read_all(
            watched,
            size,
            encodings,
            |database, record, value, time_ms| {
                // How keys were used is counted from the snapshot's time, as the log goes on from there.
                access.set_now_ms(time_ms);
                put(super::arriving(&access, database, record, value)?)
            },
        )
    };
    let (read, mut into) =
        insert_beside(into, progress, read).map_err(|error| located(path, error))?;
    if !owner.has_name(read.place.log_id) {
        return Err(InstallError::Field("hf-log-id"));
    }
    if read.place.hash_seed != encodings.seed.0 {
        return Err(InstallError::Field("hf-hash-seed"));
    }
    read.beside.put(&mut into);
    Ok((into, read.place))
}

fn stream_for(occasion: ReadMode, file: File) -> Box<dyn Read> {
    match occasion {
        ReadMode::Start => Box::new(file),
        ReadMode::Transfer => {
            super::give_way();
            Box::new(ReadOnce::new(file))
        }
    }
}

/// Takes a key that was read.
type PutKey<'a> = dyn FnMut(ArrivingKey) -> Result<(), InstallError> + 'a;

/// Puts what `read` finds into `into` on another thread: one finds its place in the keyspace while the other decodes the next.
fn insert_beside<T>(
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
        let gone = |_| InstallError::Io(io::ErrorKind::BrokenPipe.into());
        let mut batch = Vec::with_capacity(KEYS_PER_BATCH);
        let read = read(&mut |key| {
            batch.push(key);
            if batch.len() < KEYS_PER_BATCH {
                return Ok(());
            }
            let full = std::mem::replace(&mut batch, Vec::with_capacity(KEYS_PER_BATCH));
            sender.send(full).map_err(gone)
        });
        let read = read.and_then(|read| sender.send(batch).map(|()| read).map_err(gone));
        drop(sender);
        let inserted: Result<Replacement, InstallError> = inserting
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        // If no more keys were taken, this says why.
        let into = inserted?;
        Ok((read?, into))
    })
}

/// The error with the place of the damage, where the file's marks show it.
fn located(path: &Path, error: InstallError) -> InstallError {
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

/// Reads a file back that was just written, and compares it with what was meant.
///
/// # Errors
/// It is not that.
pub(crate) fn verify(
    path: &Path,
    encodings: &Encodings,
    place: &LogPosition,
    sum: &Sum,
    beside: &AuxFields,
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
    if digest.to_string() != sum.digest {
        return Err(InstallError::Differs {
            expected: sum.digest.clone(),
            found: digest.to_string(),
        });
    }
    if read.place != *place {
        return Err(InstallError::Field("hf-position"));
    }
    if read.sum != *sum {
        return Err(InstallError::Field("hf-digest"));
    }
    read.beside.check_same(beside)
}

/// Reads a snapshot to its end and keeps nothing of it.
///
/// # Errors
/// It is damaged or incomplete.
pub(crate) fn check(path: &Path, occasion: ReadMode) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let read = || {
        let stream = stream_for(occasion, file);
        read_all(stream, size, &Encodings::default(), |_, _, _, _| Ok(())).map(drop)
    };
    // A thread that has given way cannot take that back.
    let read = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("checker".to_owned());
        let joined = thread.spawn_scoped(scope, read)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    read.map_err(|error| located(path, error))
}

/// What a whole file says of itself.
pub(crate) struct ReadFile {
    pub(crate) place: LogPosition,
    sum: Sum,
    pub(crate) beside: AuxFields,
}

/// Reads a whole snapshot, key by key: `each` gets its database, name and value, and the log's time in milliseconds.
///
/// # Errors
/// It is damaged or incomplete, or `each` says so.
pub(crate) fn read_all<R: Read>(
    stream: R,
    size: u64,
    encodings: &Encodings,
    mut each: impl FnMut(u64, &KeyRecord, Value, i64) -> Result<(), InstallError>,
) -> Result<ReadFile, InstallError> {
    let mut reader = RdbReader::new(stream, Some(size))?;
    let mut fields = Fields::default();
    let mut blocks = Blocks::default();
    let mut beside = AuxFields::default();
    let mut deadlines = ArrivingDeadlines::default();
    let (mut database, mut keys_count, mut time_ms) = (0, 0, 0);
    loop {
        let before = reader.position();
        let Some(record) = reader.next_record()? else {
            break;
        };
        let Some(record) = beside.take(record)? else {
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
                let mut builder = ValueBuilder::new(encodings);
                let name = || InstallError::NoValue(String::from_utf8_lossy(&record.key).into());
                if reader.read_value(&mut builder)? != Content::Some {
                    return Err(name());
                }
                let mut value = builder.finish().ok_or_else(name)?;
                let given = deadlines.give(&mut value, encodings.seed);
                given.map_err(|_| name())?;
                if keys_count == 0 {
                    time_ms = fields.log_time_ms()?;
                }
                keys_count += 1;
                each(database, &record, value, time_ms)?;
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
    let read = ReadFile {
        place: LogPosition::of(&fields)?,
        sum: Sum::of(&fields)?,
        beside,
    };
    if read.sum.keys_count != keys_count {
        return Err(InstallError::Count {
            expected: read.sum.keys_count,
            found: keys_count,
        });
    }
    Ok(read)
}

/// Whether the marks of a file say what is there.
#[derive(Debug, Default)]
struct Blocks {
    start: u64,
    keys_count: u64,
}

impl Blocks {
    fn check(
        &mut self,
        value: &[u8],
        at: u64,
        keys_count: u64,
        end: u64,
    ) -> Result<(), InstallError> {
        let right = BlockMark::decode(value).is_some_and(|mark| {
            mark.start == self.start
                && mark.start.checked_add(mark.length) == Some(at)
                && self.keys_count.checked_add(mark.keys) == Some(keys_count)
        });
        *self = Self {
            start: end,
            keys_count,
        };
        right.then_some(()).ok_or(InstallError::Mark { at })
    }
}
