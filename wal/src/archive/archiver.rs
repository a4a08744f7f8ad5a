//! The archiver thread: copies purged segments to the archive, then releases them for reuse.
//!
//! Invariant: segments are released oldest first, each only after its copy is synced, verified and renamed. While
//! archiving fails, nothing is released: the log's directory grows, and the error is logged.

use std::collections::VecDeque;
use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing::{info, warn};

use super::streaming::{Checked, Streaming};
use super::{ArchiveStats, ArchivedSegment};
use crate::fields::on_disk;
use crate::frame::{Fault, FrameHeader};
use crate::segment::{is_unfinished_name, unfinished_name};
use crate::segments::{LiveSegment, Segments, corrupt};
use crate::storage::{SegmentFile, Storage};
use crate::{GroupId, Lsn, WalError};

/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Segments are read and compressed in chunks of this size.
const PIECE_BYTES: usize = 1 << 20;
/// The zstd level. It keeps up with the log, and higher levels gain little on log data.
const LEVEL: i32 = 1;

/// A purged segment that waits to be archived.
pub(crate) struct PurgedSegment {
    pub(crate) segment: Arc<LiveSegment>,
    /// The log at the time of the purge. The segment's last frame may end in a later segment.
    pub(crate) stream: Arc<Segments>,
}

struct ArchivedFile {
    segment: ArchivedSegment,
    bytes: u64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<PurgedSegment>,
    kept: VecDeque<ArchivedFile>,
    error: Option<String>,
    is_closing: bool,
}

/// The archive of an open log.
pub(crate) struct Archiver {
    storage: Arc<dyn Storage>,
    log_id: [u8; 16],
    bytes_max: Option<u64>,
    queue: Mutex<Queue>,
    changed: Condvar,
}

impl Archiver {
    /// Lists the archived segments and removes an earlier process's unfinished files.
    pub(crate) fn open(
        storage: Arc<dyn Storage>,
        log_id: [u8; 16],
        bytes_max: Option<u64>,
    ) -> Result<Self, WalError> {
        let names = storage
            .list()
            .map_err(|e| WalError::io("list", "the log's archive", e))?;
        let mut kept = Vec::new();
        for name in names {
            let failed = |action, error| WalError::io(action, name.as_str(), error);
            if is_unfinished_name(&name) {
                storage.remove(&name).map_err(|e| failed("remove", e))?;
            } else if let Some(segment) = ArchivedSegment::of_name(&name) {
                let size = storage.open(&name).and_then(|file| file.size_bytes());
                let bytes = size.map_err(|e| failed("measure", e))?;
                kept.push(ArchivedFile { segment, bytes });
            }
        }
        kept.sort_by_key(|kept| kept.segment.sequence);
        let queue = Queue {
            kept: kept.into(),
            ..Queue::default()
        };
        Ok(Archiver {
            storage,
            log_id,
            bytes_max,
            queue: Mutex::new(queue),
            changed: Condvar::new(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Queues segments, oldest first.
    pub(crate) fn put(&self, sealed: impl IntoIterator<Item = PurgedSegment>) {
        self.lock().waiting.extend(sealed);
        self.changed.notify_all();
    }

    /// Stops the thread. Queued segments stay in the log's directory, where the next process finds them.
    pub(crate) fn close(&self) {
        self.lock().is_closing = true;
        self.changed.notify_all();
    }

    pub(crate) fn stats(&self) -> ArchiveStats {
        let queue = self.lock();
        let last_index =
            |kept: &ArchivedFile| kept.segment.indexes.as_ref().map(|range| *range.end());
        ArchiveStats {
            segments_count: queue.kept.len(),
            bytes: queue.kept.iter().map(|kept| kept.bytes).sum(),
            last_index: queue.kept.iter().rev().find_map(last_index),
            waiting_count: queue.waiting.len(),
            error: queue.error.clone(),
        }
    }

    /// Total size of the queued segments.
    pub(crate) fn waiting_bytes(&self) -> u64 {
        let queue = self.lock();
        let bytes = |sealed: &PurgedSegment| sealed.segment.header.segment_bytes;
        queue.waiting.iter().map(bytes).sum()
    }

    /// The thread's main loop.
    pub(crate) fn run(&self, release: impl Fn(Arc<LiveSegment>)) {
        while let Some((segment, stream)) = self.next() {
            match self.archive(&segment, &stream) {
                Ok(kept) => {
                    self.note(kept);
                    release(segment);
                    self.remove_surplus();
                }
                Err(error) => self.pause(&error),
            }
        }
    }

    /// The oldest queued segment, which stays in the queue. `None` when the log closes.
    fn next(&self) -> Option<(Arc<LiveSegment>, Arc<Segments>)> {
        let mut queue = self.lock();
        loop {
            if queue.is_closing {
                return None;
            }
            if let Some(PurgedSegment { segment, stream }) = queue.waiting.front() {
                return Some((Arc::clone(segment), Arc::clone(stream)));
            }
            queue = self
                .changed
                .wait(queue)
                .unwrap_or_else(PoisonError::into_inner);
        }
    }

    fn note(&self, kept: ArchivedFile) {
        let mut queue = self.lock();
        let released = queue
            .waiting
            .pop_front()
            .map(|it| it.segment.header.sequence);
        assert_eq!(
            released,
            Some(kept.segment.sequence),
            "only the archived segment may be recycled"
        );
        // After a crash between archiving and reuse, the segment is listed already.
        let sequence = kept.segment.sequence;
        queue.kept.retain(|old| old.segment.sequence != sequence);
        queue.kept.push_back(kept);
        if queue.error.take().is_some() {
            info!("log archiving has resumed");
        }
    }

    fn pause(&self, error: &WalError) {
        let mut queue = self.lock();
        if queue.error.is_none() && !queue.is_closing {
            warn!(%error, "ALARM: cannot archive a log segment; it stays in the log's directory until a retry succeeds");
        }
        queue.error = Some(error.to_string());
        let until_closing = |queue: &mut Queue| !queue.is_closing;
        drop(
            self.changed
                .wait_timeout_while(queue, RETRY_AFTER, until_closing),
        );
    }

    /// Archives a segment: write, sync, verify, rename, sync the directory.
    fn archive(&self, segment: &LiveSegment, stream: &Segments) -> Result<ArchivedFile, WalError> {
        let sequence = segment.header.sequence;
        let indexes = self.indexes(segment, stream)?;
        let kept = ArchivedSegment { sequence, indexes };
        let unfinished = unfinished_name(sequence);
        let made = self.pack(segment, &unfinished);
        let bytes = match made {
            Ok(bytes) => bytes,
            Err(error) => {
                // The next attempt needs the space. A leftover is removed at the next start.
                drop(self.storage.remove(&unfinished));
                return Err(WalError::io("archive", segment.name(), error));
            }
        };
        let name = kept.file_name();
        self.storage
            .rename(&unfinished, &name)
            .map_err(|e| WalError::io("rename", unfinished.as_str(), e))?;
        self.storage
            .sync_names()
            .map_err(|e| WalError::io("sync", "the archive's directory", e))?;
        Ok(ArchivedFile {
            segment: kept,
            bytes,
        })
    }

    fn pack(&self, segment: &LiveSegment, name: &str) -> io::Result<u64> {
        let file = self.storage.create(name)?;
        let mut source = Checked::new(Streaming::new(Arc::clone(&segment.file))?);
        let mut packer = zstd::stream::read::Encoder::new(&mut source, LEVEL)?;
        packer.include_checksum(true)?;
        packer.set_pledged_src_size(Some(segment.header.segment_bytes))?;
        let mut piece = vec![0; PIECE_BYTES];
        let mut bytes = 0;
        loop {
            let packed = packer.read(&mut piece)?;
            if packed == 0 {
                break;
            }
            if self.lock().is_closing {
                return Err(io::ErrorKind::Interrupted.into());
            }
            file.write_at(piece.get(..packed).unwrap_or_default(), bytes)?;
            bytes += on_disk(packed);
        }
        drop(packer);
        file.sync()?;
        verify(&file, source.checksum())?;
        Ok(bytes)
    }

    /// The indexes of the first group's entries whose frames begin in the segment. A damaged segment is reported and
    /// archived anyway, because its intact frames may be the only copy.
    fn indexes(
        &self,
        segment: &LiveSegment,
        stream: &Segments,
    ) -> Result<Option<RangeInclusive<u64>>, WalError> {
        let mut found: Option<(GroupId, RangeInclusive<u64>)> = None;
        let Some(mut lsn) = segment.header.first_frame else {
            return Ok(None);
        };
        while lsn < segment.end() {
            let nonce = segment.header.nonce;
            let check = |header: &FrameHeader, _: u64| {
                let is_due = header.lsn == lsn && header.nonce == nonce;
                is_due.then_some(()).ok_or(Fault::Stale)
            };
            let frame = match stream.read_frame(&self.log_id, lsn, check)? {
                Ok(frame) => frame,
                Err(fault) => {
                    let error = corrupt(segment.name(), segment.offset_of(lsn), fault);
                    warn!(%error, "ALARM: archiving a damaged log segment");
                    break;
                }
            };
            for raw in frame.raw_records() {
                let Some(index) = raw.entry_index() else {
                    continue;
                };
                found = Some(match found.take() {
                    Some((group, range)) if group < raw.group => (group, range),
                    Some((group, range)) if group == raw.group => {
                        let (first, last) = range.into_inner();
                        (group, first.min(index)..=last.max(index))
                    }
                    _ => (raw.group, index..=index),
                });
            }
            lsn = Lsn(lsn.0.saturating_add(frame.header().extent()));
        }
        Ok(found.map(|(_, range)| range))
    }

    /// Removes the oldest files until the archive fits its limit. The newest file always stays.
    fn remove_surplus(&self) {
        let Some(bytes_max) = self.bytes_max else {
            return;
        };
        loop {
            let mut queue = self.lock();
            let bytes: u64 = queue.kept.iter().map(|kept| kept.bytes).sum();
            if bytes <= bytes_max || queue.kept.len() < 2 {
                return;
            }
            let Some(oldest) = queue.kept.pop_front() else {
                return;
            };
            drop(queue);
            let name = oldest.segment.file_name();
            if let Err(error) = self.storage.remove(&name) {
                warn!(%error, name, "cannot remove an old segment from the archive");
            }
        }
    }
}

/// Decompresses the copy and compares checksums, so that an unreadable copy never replaces a readable segment.
fn verify(file: &Arc<dyn SegmentFile>, expected: u32) -> io::Result<()> {
    let unpacker = zstd::stream::read::Decoder::new(Streaming::new(Arc::clone(file))?)?;
    let mut copy = Checked::new(unpacker);
    io::copy(&mut copy, &mut io::sink())?;
    if copy.checksum() != expected {
        let what = "the archived copy does not match the segment";
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok(())
}
