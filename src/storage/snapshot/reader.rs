//! Reads snapshots: at startup, in a rollback, after a transfer, and to verify a new one.
//!
//! A snapshot is loaded completely or not at all.

use std::fs::File;
use std::io::{self, Read};
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use holdfast_engine::digest::Digest;
use holdfast_engine::keyspace::Replacement;
use holdfast_engine::values::encodings::Encodings;
use holdfast_formats::rdb::{Part, Refused};
use holdfast_wal::uncached::ReadOnce;

use super::aux_fields::AuxFields;
use super::decoder::{Boundary, Decoder, Metadata};
use super::position::{LogPosition, Summary};
use super::sections::{self, SECTION_BYTES_MIN};
use super::{InstallError, damage};
use crate::platform::{allocator, cgroup};
use crate::storage::identity::Owner;

/// Keys are added to [`LoadProgress`] this many at a time.
const KEYS_PER_REPORT: u64 = 512;
/// Each thread of a load takes several MB for a keyspace of its own, which a full container must have to spare.
const CONTAINER_BYTES_PER_THREAD: usize = 256 << 20;

/// The progress of a load, for INFO and the server log.
#[derive(Debug, Default)]
pub(crate) struct LoadProgress {
    /// The size of the file; 0 while nothing is being loaded.
    pub(crate) total_bytes: AtomicU64,
    /// Bytes read.
    pub(crate) read_bytes: AtomicU64,
    /// Keys read.
    pub(crate) keys_count: AtomicU64,
}

impl LoadProgress {
    fn begin(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.read_bytes.store(0, Ordering::Relaxed);
        self.keys_count.store(0, Ordering::Relaxed);
    }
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
pub(crate) enum ReadMode {
    /// On all cores, because clients are waiting.
    Start,
    /// On one thread, at low priority and bypassing the page cache. The leader that sent the snapshot
    /// is serving clients, possibly on this machine.
    Transfer,
}

/// Reads the snapshot at `path` into `into`. After [`ReadMode::Transfer`], the calling thread keeps
/// its lower priority.
///
/// # Errors
/// The snapshot is corrupt, incomplete, or belongs to another log.
pub(crate) fn load(
    path: &Path,
    mode: ReadMode,
    encodings: &Encodings,
    owner: Owner,
    progress: &Arc<LoadProgress>,
    mut into: Replacement,
) -> Result<(Replacement, LogPosition), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let threads_count = match mode {
        ReadMode::Start => threads_count_max(),
        ReadMode::Transfer => 1,
    };
    let sections_count = (size / SECTION_BYTES_MIN).min(threads_count as u64);
    progress.begin(size);
    let read = match sections::load(&file, sections_count, encodings, progress, &into) {
        Some((loaded, read)) => {
            into = loaded;
            read
        }
        None => {
            progress.begin(size);
            let stream = ProgressReader {
                stream: stream_for(mode, file),
                progress,
            };
            let read = Decoder::new(stream, size, encodings).and_then(|mut decoder| {
                fill(&mut decoder, None, &mut into, progress)?;
                decoder.end_file(size)
            });
            read.map_err(|error| locate_damage(path, error))?
        }
    };
    read.position.check_origin(owner, encodings.seed)?;
    into.put_format_level(read.aux.format_level);
    read.aux.put(&mut into)?;
    Ok((into, read.position))
}

/// Like [`load`], for some keys and no other state. It builds no other value.
///
/// # Errors
/// The snapshot is corrupt or incomplete.
pub(crate) fn load_some(
    path: &Path,
    is_wanted: &dyn Fn(&[u8]) -> bool,
    mut into: Replacement,
) -> Result<(Replacement, LogPosition), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let mut decoder = Decoder::new(ReadOnce::new(file), size, &into.keyspace().encodings)?;
    while let Some(prefix) = decoder.next_key(None)? {
        if is_wanted(&decoder.key().1.key) {
            let value = decoder.read_value(prefix)?;
            let (database, record) = decoder.key();
            let arriving = super::decode_key(&into.keyspace().access, database, record, value)?;
            into.provide_database(arriving.database());
            super::put(&mut into, arriving)?;
        } else {
            decoder.read_parts(&mut |_: Part<'_>| Ok::<(), Refused>(()))?;
        }
    }
    Ok((into, decoder.end_file(size)?.position))
}

fn threads_count_max() -> usize {
    let cores_count = std::thread::available_parallelism().map_or(1, NonZero::get);
    let affordable = cgroup::Limit::read().map(|it| it.memory_bytes / CONTAINER_BYTES_PER_THREAD);
    affordable.map_or(cores_count, |count| count.clamp(1, cores_count))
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

/// Puts the keys up to `end`, or up to the end of the file, into `into`.
pub(super) fn fill<R: Read>(
    decoder: &mut Decoder<R>,
    end: Option<Boundary>,
    into: &mut Replacement,
    progress: &LoadProgress,
) -> Result<(), InstallError> {
    let mut access = into.keyspace().access.clone();
    let mut unreported = 0;
    decoder.uploads.get_or_insert_default();
    while let Some(value) = decoder.next_value(end)? {
        // Idle times count from the snapshot's time, where the log continues.
        access.set_now_ms(decoder.head().time_ms);
        let (database, record) = decoder.key();
        let arriving = super::decode_key(&access, database, record, value)?;
        // Staged keys have their database even with `databases 1`. `put` reports a missing one.
        if !decoder.head().is_staging {
            into.provide_database(arriving.database());
        }
        super::put(into, arriving)?;
        unreported += 1;
        if unreported == KEYS_PER_REPORT {
            let count = std::mem::take(&mut unreported);
            progress.keys_count.fetch_add(count, Ordering::Relaxed);
        }
    }
    into.put_uploads(decoder.uploads.take().unwrap_or_default());
    progress.keys_count.fetch_add(unreported, Ordering::Relaxed);
    Ok(())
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
    streamed: Digest,
    aux: &AuxFields,
) -> Result<(), InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    let (read, digest) = read_all(ReadOnce::new(file), size, encodings)?;
    if digest != streamed {
        return Err(InstallError::Differs {
            expected: streamed.to_string(),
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
        read_all(stream, size, &Encodings::default()).map(drop)
    };
    // Use a new thread, because an unprivileged thread cannot raise its priority again.
    let read = std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("checker".to_owned());
        let joined = thread.spawn_scoped(scope, read)?.join();
        joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    read.map_err(|error| locate_damage(path, error))
}

/// Like [`check`], for `size` bytes of a stream, on the calling thread.
///
/// # Errors
/// The snapshot is corrupt or incomplete.
pub(crate) fn check_stream(stream: impl Read, size: u64) -> Result<(), InstallError> {
    read_all(stream, size, &Encodings::default()).map(drop)
}

/// Reads a whole snapshot, and computes its streamed digest. The buffers do not count against
/// `maxmemory`.
fn read_all(
    stream: impl Read,
    size: u64,
    encodings: &Encodings,
) -> Result<(Metadata, Digest), InstallError> {
    allocator::exempt(|| {
        let mut decoder = Decoder::new(stream, size, encodings)?;
        let mut sum = Digest::default();
        while let Some(digest) = decoder.next_digest()? {
            sum = sum.plus(digest);
        }
        Ok((decoder.end_file(size)?, sum))
    })
}
