//! The snapshot writer thread: encodes captured keys as they arrive, syncs the file, verifies it
//! and publishes it.
//!
//! Nothing is written until the snapshot's log position is known, which means that its last batch
//! has committed. No file is published until it has been read back and matches the capture, and its
//! volumes are synced.

use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};

use holdfast_engine::captured::{CapturedKey, CapturedKeys, Piece};
use holdfast_engine::digest::streamed::Digests;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::saved::Beyond;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::{Compression, RdbWriter};
use holdfast_ledger::Unwritten;
use holdfast_wal::{durable, uncached};
use thiserror::Error;
use tracing::{info, warn};

use crate::platform::allocator::{self, Exemption};
use crate::storage::history::History;
use crate::storage::losses::Losses;
use crate::storage::snapshot;
use crate::storage::snapshot::aux_fields::AuxFields;
use crate::storage::snapshot::files;
use crate::storage::snapshot::files::Generation;
use crate::storage::snapshot::position::{LogPosition, Summary};
use crate::storage::snapshot::{InstallError, dump, reader};
use crate::storage::volumes::Store;

/// The disk space that a copy of a snapshot leaves to the log.
const DUMP_LEAVES_FREE_BYTES: u64 = 256 << 20;
const COPY_BUFFER_BYTES: usize = 256 << 10;
/// The file is synced at this interval, because a sync of the log waits behind pending writes to
/// the same disk.
const SYNC_INTERVAL_BYTES: u64 = 1 << 20;
/// How often a writer that waits for the rate limit checks for BGSAVE CANCEL.
const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How often progress is logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// The error of a large key whose capture has ended before its last piece.
const ABORTED: io::ErrorKind = io::ErrorKind::UnexpectedEof;

/// A message from the command thread.
#[derive(Debug)]
pub(crate) enum Message {
    /// The first message: the snapshot's last batch has committed at this position.
    Begin(LogPosition),
    /// More keys.
    Keys(CapturedKeys),
    /// The next piece of a large key.
    Piece(Piece),
    /// The capture is complete. Without this message the snapshot is discarded.
    End {
        /// The number of keys that the snapshot must contain.
        keys_count: u64,
    },
}

/// State shared by the command thread and the writer.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// Bytes that have been sent but not yet written.
    pub(crate) backlog_bytes: AtomicUsize,
    pub(crate) keys_written: AtomicU64,
    pub(crate) bytes_written: AtomicU64,
    /// The rate limit in bytes per second; 0 for none.
    pub(crate) rate_bytes_max: AtomicU64,
    /// Set by BGSAVE CANCEL.
    pub(crate) is_cancelled: AtomicBool,
    /// It gives way if the snapshot runs out of space.
    pub(crate) history: Option<History>,
}

impl Progress {
    fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Relaxed)
    }
}

/// The parameters of one snapshot.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) dir: PathBuf,
    /// The name of the copy of the newest snapshot; empty for none.
    pub(crate) dump_file: String,
    pub(crate) compression: Compression,
    pub(crate) encodings: Encodings,
    pub(crate) aux: AuxFields,
    pub(crate) volumes: Store,
    /// The volumes that may have no file yet. The snapshot writes them itself, so that it fails if they do.
    pub(crate) unwritten: Vec<Arc<Unwritten>>,
    /// For each database, the number of keys and of keys with a TTL.
    pub(crate) sizes: Vec<(usize, usize)>,
    pub(crate) progress: Arc<Progress>,
    /// Returns emptied buffers to the command thread for reuse.
    pub(crate) written: SyncSender<CapturedKeys>,
}

/// A snapshot that has been verified and published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Published {
    /// The snapshot's index and file.
    pub(crate) generation: Generation,
    /// The number of keys.
    pub(crate) keys_count: u64,
    /// The size of the file.
    pub(crate) bytes: u64,
    /// The data in the snapshot that Redis 7.0 could not load.
    pub(crate) losses: Losses,
    /// How long writing and syncing took.
    pub(crate) wrote_in: Duration,
    /// How long the verification took.
    pub(crate) verified_in: Duration,
}

/// Why a snapshot failed. The log is not purged then.
#[derive(Debug, Error)]
pub(crate) enum SaveError {
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// Verification of the written file failed.
    #[error("{} was read back and is not what was written: {source}", path.display())]
    Unverified {
        /// The file.
        path: PathBuf,
        /// The difference that was found.
        source: InstallError,
    },
    /// The capture missed this many keys.
    #[error("the snapshot missed {0} keys: this is a bug, please report it")]
    Missed(usize),
    /// The command thread aborted the snapshot.
    #[error("aborted: this node lost leadership before the data committed, or is shutting down")]
    GivenUp,
}

impl SaveError {
    /// Whether the disk is full or the quota is exhausted.
    pub(crate) fn is_disk_full(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_disk_full(source))
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&error.kind())
}

/// Writes and publishes a snapshot at low priority.
///
/// # Errors
/// See [`SaveError`]. The partial file is removed.
pub(crate) fn run(job: &Job, messages: &Receiver<Message>) -> Result<Published, SaveError> {
    snapshot::lower_priority();
    let result = write_and_publish(job, messages).map_err(|error| match error {
        SaveError::Io { .. } if job.progress.is_cancelled() => SaveError::GivenUp,
        error => error,
    });
    if result.is_err()
        && let Err(error) = files::remove_temporaries(&job.dir)
    {
        warn!(%error, "cannot remove a partial snapshot");
    }
    result
}

/// Like [`run`], but keeps the thread's priority and leaves a partial file behind.
fn write_and_publish(job: &Job, messages: &Receiver<Message>) -> Result<Published, SaveError> {
    let path = files::temporary(&job.dir);
    let failed = |action| {
        let path = path.clone();
        move |source| SaveError::Io {
            action,
            path,
            source,
        }
    };
    let Ok(Message::Begin(position)) = messages.recv() else {
        return Err(SaveError::GivenUp);
    };
    let started = Instant::now();
    let file = File::create(&path).map_err(failed("create"))?;
    let throttled = ThrottledFile::new(file, Arc::clone(&job.progress));
    let mut encoder = Encoder::begin(job, &position, throttled).map_err(failed("write"))?;
    encode_all(&mut encoder, messages, |source| failed("write")(source))?;
    let (summary, streamed) = (encoder.summary(), encoder.digests.streamed);
    let losses = std::mem::take(&mut encoder.losses);
    let throttled = encoder.finish(&summary).map_err(failed("write"))?;
    let bytes = throttled.written;
    let file = throttled.file;
    durable::sync(&file).map_err(failed("sync"))?;
    let wrote_in = started.elapsed();

    // Verify what is on the disk, not what is in the page cache.
    if let Err(error) = uncached::forget(&file, 0, bytes) {
        warn!(%error, "cannot evict the snapshot from the page cache; verifying the cached copy");
    }
    drop(file);
    let started = Instant::now();
    reader::verify(
        &path,
        &job.encodings,
        &position,
        &summary,
        streamed,
        &job.aux,
    )
    .map_err(|source| SaveError::Unverified {
        path: path.clone(),
        source,
    })?;
    let verified_in = started.elapsed();
    write_volumes(job)?;
    let has_dump = !job.dump_file.is_empty();
    if has_dump {
        stage_dump(job, &path, bytes).map_err(failed("copy"))?;
    }
    if job.progress.is_cancelled() {
        return Err(SaveError::GivenUp);
    }

    let generation = files::publish(&job.dir, position.position.index).map_err(failed("rename"))?;
    if has_dump {
        dump::publish(&job.dir, &job.dump_file).map_err(failed("rename the copy of"))?;
    }
    Ok(Published {
        generation,
        keys_count: summary.keys_count,
        bytes,
        losses,
        wrote_in,
        verified_in,
    })
}

fn write_volumes(job: &Job) -> Result<(), SaveError> {
    job.unwritten.iter().try_for_each(|it| {
        job.volumes.write(it).map_err(|source| SaveError::Io {
            action: "write",
            path: job.volumes.folder().path_of(it.volume.name()),
            source,
        })
    })
}

/// Prepares the next dump. It is a file of its own, so that a `cp` over it reaches neither the snapshot nor the history.
/// Only a disk without room for that gets a hard link.
fn stage_dump(job: &Job, snapshot: &Path, bytes: u64) -> io::Result<()> {
    let staged = files::staged_dump(&job.dir);
    let disk = rustix::fs::statvfs(&job.dir)?;
    // The next snapshot needs as much again.
    let has_room =
        disk.f_bavail.saturating_mul(disk.f_frsize) >= 2 * bytes + DUMP_LEAVES_FREE_BYTES;
    files::remove_if_exists(&staged)?;
    if has_room {
        copy(snapshot, &staged, &job.progress)?;
    } else {
        std::fs::hard_link(snapshot, &staged)?;
    }
    dump::make_way(&job.dir, &job.dump_file)
}

fn copy(from: &Path, to: &Path, progress: &Arc<Progress>) -> io::Result<()> {
    let source = File::open(from)?;
    let mut target = ThrottledFile::new(File::create_new(to)?, Arc::clone(progress));
    // XFS and btrfs can share the blocks until one of the files changes.
    if rustix::fs::ioctl_ficlone(&target.file, &source).is_err() {
        io::copy(
            &mut BufReader::with_capacity(COPY_BUFFER_BYTES, source),
            &mut target,
        )?;
    }
    durable::sync(&target.file)
}

/// Encodes what the command thread sends, up to the end of its capture.
fn encode_all(
    encoder: &mut Encoder<'_>,
    messages: &Receiver<Message>,
    failed: impl Fn(io::Error) -> SaveError,
) -> Result<(), SaveError> {
    loop {
        match messages.recv() {
            Ok(Message::Keys(keys)) => {
                let emptied = encoder.keys(keys).map_err(&failed)?;
                // The command thread needs only one spare buffer, and none after the capture has
                // ended.
                drop(encoder.job.written.try_send(emptied));
            }
            Ok(Message::Piece(first)) => match encoder.large_key(first, messages) {
                Err(error) if error.kind() == ABORTED => return Err(SaveError::GivenUp),
                written => written.map_err(&failed)?,
            },
            Ok(Message::End { keys_count }) => {
                let missed = keys_count.abs_diff(encoder.keys_count);
                if missed != 0 {
                    return Err(SaveError::Missed(usize::try_from(missed).unwrap_or(0)));
                }
                return Ok(());
            }
            Ok(Message::Begin(_)) | Err(_) => return Err(SaveError::GivenUp),
        }
    }
}

/// Encodes keys into the snapshot file, and accumulates their digest.
struct Encoder<'j> {
    job: &'j Job,
    writer: RdbWriter<ThrottledFile>,
    /// Its buffers, which grow to the size of the longest string.
    writer_memory: Exemption,
    /// The database of the last key.
    database: Option<u32>,
    /// Whether a database's sizes were written.
    is_sized: Vec<bool>,
    digests: Digests,
    losses: Losses,
    keys_count: u64,
    reported: Instant,
}

impl<'j> Encoder<'j> {
    fn begin(job: &'j Job, position: &LogPosition, throttled: ThrottledFile) -> io::Result<Self> {
        let mut writer = RdbWriter::with_block_marks(throttled, job.compression)?;
        snapshot::write_head(&mut writer, false)?;
        position.write(job.aux.format_level, &mut writer)?;
        job.aux.write(&mut writer)?;
        Ok(Self {
            job,
            writer,
            writer_memory: Exemption::default(),
            database: None,
            is_sized: vec![false; job.sizes.len()],
            digests: Digests::default(),
            losses: Losses::default(),
            keys_count: 0,
            reported: Instant::now(),
        })
    }

    /// Writes and frees the keys. Returns their buffer.
    fn keys(&mut self, keys: CapturedKeys) -> io::Result<CapturedKeys> {
        let write = || keys.iter().try_for_each(|key| self.key(key));
        let (written, memory) = allocator::with_exemption(write);
        self.writer_memory.absorb(memory);
        written?;
        // Keys that left the backlog before they were freed would count against `maxmemory`.
        let (bytes, emptied) = (keys.bytes(), keys.emptied());
        let progress = &self.job.progress;
        progress.backlog_bytes.fetch_sub(bytes, Ordering::AcqRel);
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
                "snapshot in progress"
            );
        }
        Ok(emptied)
    }

    fn key(&mut self, key: CapturedKey<'_>) -> io::Result<()> {
        let (beyond, usage) = (key.beyond_stock(), key.usage());
        self.begin_key(key.database(), key.key(), beyond, usage.is_blessed)?;
        let attributes = usage.attributes(key.expires_at_ms());
        key.write_before(&mut self.writer)?;
        key.write(self.writer.key(key.key(), attributes)?)?;
        self.digests = self.digests.plus(key.digests());
        Ok(())
    }

    /// Writes the key that starts with `first`, and whose other pieces are the next messages.
    fn large_key(&mut self, first: Piece, messages: &Receiver<Message>) -> io::Result<()> {
        self.begin_key(
            first.database(),
            first.key(),
            first.beyond_stock(),
            first.is_blessed(),
        )?;
        let progress = &self.job.progress;
        let mut held_bytes = first.bytes();
        let digests = first.write_key(&mut self.writer, &mut || {
            progress
                .backlog_bytes
                .fetch_sub(held_bytes, Ordering::AcqRel);
            let Ok(Message::Piece(next)) = messages.recv() else {
                return Err(ABORTED.into());
            };
            held_bytes = next.bytes();
            Ok(next)
        })?;
        progress
            .backlog_bytes
            .fetch_sub(held_bytes, Ordering::AcqRel);
        progress
            .keys_written
            .store(self.keys_count, Ordering::Release);
        self.digests = self.digests.plus(digests);
        Ok(())
    }

    fn begin_key(
        &mut self,
        database: DatabaseIndex,
        name: &[u8],
        beyond: Option<Beyond>,
        is_blessed: bool,
    ) -> io::Result<()> {
        let before = self.database.unwrap_or(0);
        self.writer.mark_block_if_due(before.into())?;
        if self.database != Some(database.0) {
            self.select(database.0)?;
        }
        for beyond in beyond
            .into_iter()
            .chain(is_blessed.then_some(Beyond::Blessing))
        {
            self.losses.add(beyond, name);
        }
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

    fn summary(&self) -> Summary {
        Summary {
            keys_count: self.keys_count,
            digest: self.digests.logical.to_string(),
        }
    }

    fn finish(mut self, summary: &Summary) -> io::Result<ThrottledFile> {
        let database = self.database.unwrap_or(0);
        self.job.aux.uploads.write(&mut self.writer, database)?;
        self.writer.mark_block(database.into())?;
        summary.write(&mut self.writer)?;
        self.writer.finish()
    }
}

/// A file that is written at a limited rate and synced incrementally.
#[derive(Debug)]
struct ThrottledFile {
    file: File,
    written: u64,
    synced: u64,
    started: Instant,
    progress: Arc<Progress>,
}

impl ThrottledFile {
    /// Writes, at the cost of the history's oldest parts if the disk is full.
    fn write_making_room(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let history = self.progress.history.as_ref();
        loop {
            match self.file.write(bytes) {
                Err(error) if is_disk_full(&error) && history.is_some_and(History::give_way) => {}
                result => return result,
            }
        }
    }

    fn new(file: File, progress: Arc<Progress>) -> Self {
        Self {
            file,
            written: 0,
            synced: 0,
            started: Instant::now(),
            progress,
        }
    }

    /// Sleeps until the bytes written so far are within the rate limit.
    ///
    /// # Errors
    /// The snapshot has been cancelled.
    fn throttle(&self) -> io::Result<()> {
        while !self.progress.is_cancelled() {
            let rate = self.progress.rate_bytes_max.load(Ordering::Relaxed);
            if rate == 0 {
                return Ok(());
            }
            let due = Duration::from_secs_f64(self.written as f64 / rate as f64);
            match due.checked_sub(self.started.elapsed()) {
                Some(early) => std::thread::sleep(early.min(CANCEL_CHECK_INTERVAL)),
                None => return Ok(()),
            }
        }
        Err(io::Error::other("cancelled"))
    }
}

impl Write for ThrottledFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.write_making_room(bytes)?;
        self.written += count as u64;
        let progress = &self.progress;
        progress
            .bytes_written
            .fetch_max(self.written, Ordering::Relaxed);
        if self.written - self.synced >= SYNC_INTERVAL_BYTES {
            self.file.sync_data()?;
            // A failure is logged once, when the file is complete.
            let _ = uncached::forget(&self.file, self.synced, self.written);
            self.synced = self.written;
        }
        self.throttle()?;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
