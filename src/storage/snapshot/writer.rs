//! Writes a snapshot, on a thread of its own: takes captured keys as they come, encodes them, syncs,
//! reads the file back, and gives it its name.
//!
//! What always holds: nothing is written before the place in the log is known, which it is once the
//! last batch of the snapshot is committed (invariant I6); no file gets its name before it was read
//! back and found to hold what was captured.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};

use holdfast_engine::captured::{CapturedKey, CapturedKeys};
use holdfast_engine::digest::Digest;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbWriter};
use holdfast_wal::uncached;
use thiserror::Error;
use tracing::{info, warn};

use super::aux_fields::AuxFields;
use super::files::{self, Generation};
use super::position::{LogPosition, Sum};
use super::{InstallError, reader};
use crate::storage::export::losses::Losses;

/// The file is synced after so many bytes: a sync of the log waits for what is on its way to the disk.
const SYNC_INTERVAL_BYTES: u64 = 1 << 20;
/// How often the log tells how far a snapshot is.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// What the core sends.
#[derive(Debug)]
pub(crate) enum Message {
    /// The last batch is committed: here is where the snapshot stands. Comes first.
    Begin(LogPosition),
    /// More keys.
    Keys(CapturedKeys),
    /// There are no more. Without it, what was written is worth nothing.
    End {
        /// How many keys there should be.
        keys_count: u64,
    },
}

/// How far the writing is, for both sides to see.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Bytes that were sent and not written yet.
    pub(crate) backlog_bytes: AtomicUsize,
    pub(crate) keys_written: AtomicU64,
    pub(crate) bytes_written: AtomicU64,
    /// Bytes a second at most; 0 for as many as possible.
    pub(crate) rate_bytes_max: AtomicU64,
}

/// What the thread needs to know at the beginning.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) dir: PathBuf,
    /// The second name of the newest snapshot; empty for none.
    pub(crate) dump_file: String,
    pub(crate) compression: Compression,
    pub(crate) encodings: Encodings,
    pub(crate) beside: AuxFields,
    /// Keys, and keys with a deadline, by database.
    pub(crate) sizes: Vec<(usize, usize)>,
    pub(crate) progress: Arc<Progress>,
    /// Takes what was written back to the core, emptied, to be filled again.
    pub(crate) written: SyncSender<CapturedKeys>,
}

/// A snapshot that counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// Which it is.
    pub generation: Generation,
    /// How many keys it holds.
    pub keys_count: u64,
    /// Its size.
    pub bytes: u64,
    /// What Redis 7.0 would not have of it.
    pub losses: Losses,
    /// How long writing and syncing took.
    pub wrote_in: Duration,
    /// How long reading it back took.
    pub verified_in: Duration,
}

/// Why a snapshot came to nothing. The log is kept as it is then.
#[derive(Debug, Error)]
pub enum SaveError {
    /// The operating system refused.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was being done.
        action: &'static str,
        /// To which file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The file is not what was written.
    #[error("{} was read back and is not what was written: {source}", path.display())]
    Unverified {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: InstallError,
    },
    /// The walk ended with another number of keys than it began with.
    #[error("{0} keys were there and were not captured: this is a bug, please report it")]
    Missed(usize),
    /// The core gave it up.
    #[error("the leadership ended before all of it was committed, or the node stops")]
    GivenUp,
}

impl SaveError {
    /// Whether the disk, or what this user may have of it, is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        let full = [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded];
        matches!(self, Self::Io { source, .. } if full.contains(&source.kind()))
    }
}

/// Runs a job to its end.
///
/// # Errors
/// See [`SaveError`]; the half-written file is removed.
pub(crate) fn run(job: &Job, messages: &Receiver<Message>) -> Result<Published, SaveError> {
    super::give_way();
    let result = write_and_publish(job, messages);
    if result.is_err()
        && let Err(error) = files::remove_temporaries(&job.dir)
    {
        warn!(%error, "a half-written snapshot cannot be removed");
    }
    result
}

/// Without giving way, and without removing what is half written.
pub(crate) fn write_and_publish(
    job: &Job,
    messages: &Receiver<Message>,
) -> Result<Published, SaveError> {
    let path = files::temporary(&job.dir);
    let failed = |action| {
        let path = path.clone();
        move |source| SaveError::Io {
            action,
            path,
            source,
        }
    };
    let Ok(Message::Begin(place)) = messages.recv() else {
        return Err(SaveError::GivenUp);
    };
    let started = Instant::now();
    let file = File::create(&path).map_err(failed("create"))?;
    let paced = Paced::new(file, Arc::clone(&job.progress));
    let mut writing = Writing::begin(job, &place, paced).map_err(failed("write"))?;
    loop {
        match messages.recv() {
            Ok(Message::Keys(keys)) => {
                writing.keys(&keys).map_err(failed("write"))?;
                // The core does not look any more once it has sent all, and needs one at a time.
                drop(job.written.try_send(keys.emptied()));
            }
            Ok(Message::End { keys_count }) => {
                let missed = keys_count.abs_diff(writing.keys_count);
                if missed != 0 {
                    return Err(SaveError::Missed(usize::try_from(missed).unwrap_or(0)));
                }
                break;
            }
            Ok(Message::Begin(_)) | Err(_) => return Err(SaveError::GivenUp),
        }
    }
    let sum = writing.sum();
    let losses = std::mem::take(&mut writing.losses);
    let paced = writing.finish(&sum).map_err(failed("write"))?;
    let bytes = paced.written;
    let file = paced.file;
    file.sync_all().map_err(failed("sync"))?;
    let wrote_in = started.elapsed();

    // What is read back is to come from the disk, not from memory.
    if let Err(error) = uncached::forget(&file, 0, bytes) {
        warn!(%error, "the snapshot is read back from the page cache");
    }
    drop(file);
    let started = Instant::now();
    reader::verify(&path, &job.encodings, &place, &sum, &job.beside).map_err(|source| {
        SaveError::Unverified {
            path: path.clone(),
            source,
        }
    })?;
    let verified_in = started.elapsed();

    let generation = files::publish(&job.dir, place.position.index).map_err(failed("rename"))?;
    if !job.dump_file.is_empty() {
        files::link(&job.dir, &generation, &job.dump_file).map_err(failed("link"))?;
    }
    Ok(Published {
        generation,
        keys_count: sum.keys_count,
        bytes,
        losses,
        wrote_in,
        verified_in,
    })
}

/// A file that is being written.
struct Writing<'j> {
    job: &'j Job,
    writer: RdbWriter<Paced>,
    /// The database of the last key.
    database: Option<u32>,
    /// Whether a database's sizes were written.
    is_sized: Vec<bool>,
    digest: Digest,
    losses: Losses,
    keys_count: u64,
    reported: Instant,
}

impl<'j> Writing<'j> {
    fn begin(job: &'j Job, place: &LogPosition, paced: Paced) -> io::Result<Self> {
        let mut writer = RdbWriter::with_block_marks(paced, job.compression)?;
        super::write_head(&mut writer, false)?;
        place.write(&mut writer)?;
        job.beside.write(&mut writer)?;
        Ok(Self {
            job,
            writer,
            database: None,
            is_sized: vec![false; job.sizes.len()],
            digest: Digest::default(),
            losses: Losses::default(),
            keys_count: 0,
            reported: Instant::now(),
        })
    }

    fn keys(&mut self, keys: &CapturedKeys) -> io::Result<()> {
        keys.iter().try_for_each(|key| self.key(key))?;
        let progress = &self.job.progress;
        progress
            .backlog_bytes
            .fetch_sub(keys.bytes(), Ordering::AcqRel);
        progress
            .keys_written
            .store(self.keys_count, Ordering::Release);
        if self.reported.elapsed() >= REPORT_INTERVAL {
            self.reported = Instant::now();
            let total: usize = self.job.sizes.iter().map(|(keys, _)| keys).sum();
            info!(
                keys = self.keys_count,
                total,
                bytes = self.writer.position(),
                "snapshot under way"
            );
        }
        Ok(())
    }

    fn key(&mut self, key: CapturedKey<'_>) -> io::Result<()> {
        let before = self.database.unwrap_or(0);
        self.writer.mark_block_if_due(before.into())?;
        let database = key.database().0;
        if self.database != Some(database) {
            self.select(database)?;
        }
        let usage = key.usage();
        let attributes = KeyAttributes {
            expires_at_ms: key.expires_at_ms(),
            idle_seconds: usage.idle_seconds.map(u64::from),
            frequency: usage.frequency,
        };
        if let Some(beyond) = key.beyond_stock() {
            self.losses.add(beyond, key.key());
        }
        key.write_before(&mut self.writer)?;
        key.write(self.writer.key(key.key(), attributes)?)?;
        self.digest = self.digest.plus(key.digest());
        self.keys_count += 1;
        Ok(())
    }

    fn select(&mut self, database: u32) -> io::Result<()> {
        self.database = Some(database);
        self.writer.select_db(database.into())?;
        let number = database as usize;
        if let Some(is_sized) = self.is_sized.get_mut(number)
            && !std::mem::replace(is_sized, true)
            && let Some(&(keys, expiring)) = self.job.sizes.get(number)
        {
            self.writer.resize_db(keys as u64, expiring as u64)?;
        }
        Ok(())
    }

    fn sum(&self) -> Sum {
        Sum {
            keys_count: self.keys_count,
            digest: self.digest.to_string(),
        }
    }

    fn finish(mut self, sum: &Sum) -> io::Result<Paced> {
        let database = self.database.unwrap_or(0);
        self.writer.mark_block(database.into())?;
        sum.write(&mut self.writer)?;
        self.writer.finish()
    }
}

/// A file that is written no faster than it may be, and synced on the way.
#[derive(Debug)]
struct Paced {
    file: File,
    written: u64,
    synced: u64,
    started: Instant,
    progress: Arc<Progress>,
}

impl Paced {
    fn new(file: File, progress: Arc<Progress>) -> Self {
        Self {
            file,
            written: 0,
            synced: 0,
            started: Instant::now(),
            progress,
        }
    }

    /// Waits until so many bytes may have been written.
    fn wait_for_turn(&self) {
        let rate = self.progress.rate_bytes_max.load(Ordering::Relaxed);
        if rate == 0 {
            return;
        }
        let due = Duration::from_secs_f64(self.written as f64 / rate as f64);
        if let Some(early) = due.checked_sub(self.started.elapsed()) {
            std::thread::sleep(early);
        }
    }
}

impl Write for Paced {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.written += count as u64;
        let progress = &self.progress;
        progress
            .bytes_written
            .store(self.written, Ordering::Relaxed);
        if self.written - self.synced >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            // If that cannot be, it is told when the file is complete.
            let _ = uncached::forget(&self.file, self.synced, self.written);
            self.synced = self.written;
        }
        self.wait_for_turn();
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
