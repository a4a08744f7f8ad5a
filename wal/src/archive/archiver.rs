//! The archiver thread: copies purged segments to the archive, then releases them for reuse.
//!
//! Invariant: segments are released oldest first. A required archive releases one only after its copy is synced,
//! verified and renamed: while archiving fails, the log's directory grows, and the error is logged. An optional archive
//! never holds up the log, and drops the segments that it cannot keep.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tracing::{debug, info, warn};

use super::bad_sectors::{BadSectors, OnBadSector};
use super::copy::{ArchivedFile, Copier};
use super::{ArchiveStats, ArchivedSegment};
use crate::segment::is_unfinished_name;
use crate::segments::{LiveSegment, Segments};
use crate::storage::{FileStorage, Storage};
use crate::{Method, Shortage, WalError};

/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// How often an optional archive tries a segment before it leaves a gap. The last attempt takes zeros for bad sectors.
const ATTEMPTS_MAX: u32 = 3;
/// A required archive takes zeros once bad sectors have failed this many attempts, because an outage may pass.
const UNREADABLE_ATTEMPTS_MAX: u32 = 2;
/// An optional archive drops its backlog if a purge finds this much still waiting.
const BACKLOG_BYTES_MAX: u64 = 4 << 30;

/// Deletes some of an optional archive. Returns whether there was anything to delete.
pub type Reclaim = Box<dyn Fn() -> bool + Send + Sync>;

/// Where segments go.
enum Target {
    /// Every segment is archived, however long that takes.
    Required(Arc<dyn Storage>),
    /// A directory that is opened for each segment. A segment that cannot be written there is dropped.
    Optional(PathBuf),
}

/// A purged segment that waits to be archived.
#[derive(Clone)]
pub(crate) struct PurgedSegment {
    pub(crate) segment: Arc<LiveSegment>,
    /// The log at the time of the purge. The segment's last frame may end in a later segment.
    pub(crate) stream: Arc<Segments>,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<PurgedSegment>,
    /// The files of a required archive.
    kept: VecDeque<ArchivedFile>,
    error: Option<String>,
    /// The last segment that was archived with damage, and what was wrong.
    damage: Option<(u64, WalError)>,
    /// Failed attempts at the oldest waiting segment.
    failures_count: u32,
    /// Those of them that a bad sector of the log has caused.
    unreadable_count: u32,
    /// An optional archive is switched off.
    is_paused: bool,
    /// An optional archive has given up on the segments before this one.
    abandoned_before: u64,
    /// A scrub is erasing the segments before this one.
    erased_before: u64,
    is_closing: bool,
}

impl Queue {
    /// Whether this segment is released without a copy.
    fn drops(&self, sequence: u64) -> bool {
        self.is_paused || sequence < self.abandoned_before.max(self.erased_before)
    }

    /// Gives up on all waiting segments. Returns whether there are any.
    fn abandon(&mut self, reason: &str) -> bool {
        let Some(last) = self.waiting.back().map(|it| it.segment.header.sequence) else {
            return false;
        };
        if !self.drops(last) {
            let segments = self.waiting.len();
            warn!(
                segments,
                reason, "dropping log segments without archiving them; the history will have a gap"
            );
        }
        self.abandoned_before = last + 1;
        true
    }
}

/// The archive of an open log.
pub(crate) struct Archiver {
    target: Target,
    log_id: [u8; 16],
    bytes_max: Option<u64>,
    reclaim: OnceLock<Reclaim>,
    /// Total size of the queued segments. Statistics read it without the lock.
    waiting_bytes: AtomicU64,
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
        Ok(Self::new(
            Target::Required(storage),
            log_id,
            bytes_max,
            queue,
        ))
    }

    /// An optional archive in this directory. It starts paused.
    pub(crate) fn optional(directory: PathBuf, log_id: [u8; 16]) -> Self {
        let queue = Queue {
            is_paused: true,
            ..Queue::default()
        };
        Self::new(Target::Optional(directory), log_id, None, queue)
    }

    fn new(target: Target, log_id: [u8; 16], bytes_max: Option<u64>, queue: Queue) -> Self {
        Archiver {
            target,
            log_id,
            bytes_max,
            reclaim: OnceLock::new(),
            waiting_bytes: AtomicU64::new(0),
            queue: Mutex::new(queue),
            changed: Condvar::new(),
        }
    }

    pub(crate) fn is_optional(&self) -> bool {
        matches!(self.target, Target::Optional(_))
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Queue)) {
        change(&mut self.lock());
        self.changed.notify_all();
    }

    /// Queues segments, oldest first.
    pub(crate) fn put(&self, purged: impl IntoIterator<Item = PurgedSegment>) {
        self.change(|queue| {
            if self.is_optional() && self.waiting_bytes() > BACKLOG_BYTES_MAX {
                queue.abandon("archiving cannot keep up with the writes");
            }
            for one in purged {
                let bytes = one.segment.header.segment_bytes;
                self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
                queue.waiting.push_back(one);
            }
        });
    }

    /// Makes an optional archive drop segments.
    pub(crate) fn pause(&self) {
        self.change(|queue| (queue.is_paused, queue.error) = (self.is_optional(), None));
    }

    pub(crate) fn resume(&self) {
        self.lock().is_paused = false;
    }

    /// Drops the segments before this one instead of archiving them.
    pub(crate) fn erase_before(&self, sequence: u64) {
        self.change(|queue| queue.erased_before = sequence);
    }

    /// Takes a removed file out of the statistics.
    pub(crate) fn forget(&self, sequence: u64) {
        let kept = &mut self.lock().kept;
        if let Ok(at) = kept.binary_search_by_key(&sequence, |it| it.segment.sequence) {
            kept.remove(at);
        }
    }

    pub(crate) fn set_reclaim(&self, reclaim: Reclaim) {
        drop(self.reclaim.set(reclaim));
    }

    fn reclaim(&self) -> bool {
        self.is_optional() && self.reclaim.get().is_some_and(|reclaim| reclaim())
    }

    /// Frees disk space at the cost of an optional archive: first its files, then the segments that wait for it.
    /// Returns whether it freed any.
    pub(crate) fn give_way(&self) -> bool {
        if self.reclaim() {
            return true;
        }
        let mut queue = self.lock();
        if !self.is_optional() || !queue.abandon("the disk is full") {
            return false;
        }
        self.changed.notify_all();
        let is_releasing = |queue: &mut Queue| {
            let front = queue.waiting.front();
            !queue.is_closing && front.is_some_and(|it| queue.drops(it.segment.header.sequence))
        };
        let waited = self.changed.wait_while(queue, is_releasing);
        !waited.unwrap_or_else(PoisonError::into_inner).is_closing
    }

    /// The oldest queued segment.
    pub(crate) fn oldest_waiting(&self) -> Option<PurgedSegment> {
        self.lock().waiting.front().cloned()
    }

    /// Why the last attempt failed, if it did.
    pub(crate) fn error(&self) -> Option<String> {
        self.lock().error.clone()
    }

    pub(crate) fn damage(&self) -> Option<(u64, WalError)> {
        self.lock().damage.clone()
    }

    /// Stops the thread. Queued segments stay in the log's directory, where the next process finds them.
    pub(crate) fn close(&self) {
        self.change(|queue| queue.is_closing = true);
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
        self.waiting_bytes.load(Ordering::Relaxed)
    }

    /// The thread's main loop.
    pub(crate) fn run(&self, release: impl Fn(Arc<LiveSegment>)) {
        if self.is_optional()
            && let Err(error) = crate::kernel::lower_priority()
        {
            debug!(%error, "cannot lower the priority of the archiver");
        }
        while let Some((segment, stream)) = self.next() {
            let sequence = segment.header.sequence;
            if !self.lock().drops(sequence) {
                match self.archive(&segment, &stream) {
                    Ok((kept, damage)) => self.note(kept, damage),
                    Err(error) => {
                        self.on_failure(sequence, &error);
                        continue;
                    }
                }
            }
            // Release it first, so that it is always in some queue.
            release(segment);
            self.dequeue(sequence);
            self.remove_surplus();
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

    fn archive(
        &self,
        segment: &Arc<LiveSegment>,
        stream: &Segments,
    ) -> Result<(ArchivedFile, Option<WalError>), WalError> {
        let storage = match &self.target {
            Target::Required(storage) => at_its_path(storage)?,
            Target::Optional(directory) => {
                let failed = |source| WalError::io("open", directory.display().to_string(), source);
                Arc::new(FileStorage::open(directory, Method::Fdatasync).map_err(failed)?)
            }
        };
        let is_cancelled = || {
            let queue = self.lock();
            queue.is_closing || queue.drops(segment.header.sequence)
        };
        let copier = Copier {
            storage: &*storage,
            log_id: self.log_id,
            is_cancelled: &is_cancelled,
        };
        let sectors = BadSectors::new(self.on_bad_sector());
        let copied = copier.archive(&sectors.watch(segment), &sectors.watch_all(stream));
        match (copied, sectors.first()) {
            // The sector holds no frame that begins in this segment, or has failed only while it was copied.
            (Ok((kept, None)), Some(error)) => {
                warn!(%error, "ALARM: archiving a damaged log segment");
                Ok((kept, Some(error)))
            }
            (Err(error), Some(_)) => {
                let mut queue = self.lock();
                queue.unreadable_count = queue.unreadable_count.saturating_add(1);
                Err(error)
            }
            (copied, _) => copied,
        }
    }

    fn on_bad_sector(&self) -> OnBadSector {
        let queue = self.lock();
        let is_last = self.is_optional() && queue.failures_count >= ATTEMPTS_MAX - 1;
        if is_last || queue.unreadable_count >= UNREADABLE_ATTEMPTS_MAX {
            OnBadSector::Zero
        } else {
            OnBadSector::Fail
        }
    }

    fn note(&self, kept: ArchivedFile, damage: Option<WalError>) {
        let mut queue = self.lock();
        if let Some(damage) = damage {
            queue.damage = Some((kept.segment.sequence, damage));
        }
        if !self.is_optional() {
            // After a crash between archiving and reuse, the segment is listed already.
            let sequence = kept.segment.sequence;
            let before = |old: &ArchivedFile| old.segment.sequence < sequence;
            queue.kept.retain(|old| old.segment.sequence != sequence);
            let at = queue.kept.partition_point(before);
            queue.kept.insert(at, kept);
        }
        if queue.error.take().is_some() {
            info!("log archiving has resumed");
        }
    }

    fn dequeue(&self, sequence: u64) {
        self.change(|queue| {
            let released = queue.waiting.pop_front().map(|it| it.segment);
            assert_eq!(
                released.as_ref().map(|it| it.header.sequence),
                Some(sequence),
                "only the oldest segment may be recycled"
            );
            let bytes = released.map_or(0, |it| it.header.segment_bytes);
            self.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            (queue.failures_count, queue.unreadable_count) = (0, 0);
        });
    }

    /// Makes room or waits for the next attempt. An optional archive gives up after a few.
    fn on_failure(&self, sequence: u64, error: &WalError) {
        let is_moot = |queue: &Queue| queue.is_closing || queue.drops(sequence);
        let is_full = matches!(error, WalError::Io { source, .. } if Shortage::of(source) == Shortage::DiskSpace);
        let was_cancelled = is_moot(&self.lock());
        if was_cancelled || is_full && self.reclaim() {
            return;
        }
        let mut queue = self.lock();
        if queue.error.is_none() && !self.is_optional() {
            warn!(%error, "ALARM: cannot archive a log segment; it stays in the log's directory until a retry succeeds");
        }
        queue.error = Some(error.to_string());
        queue.failures_count = queue.failures_count.saturating_add(1);
        if self.is_optional() && queue.failures_count >= ATTEMPTS_MAX {
            queue.abandon(&error.to_string());
        }
        drop(
            self.changed
                .wait_timeout_while(queue, RETRY_AFTER, |queue| !is_moot(queue)),
        );
    }

    /// Removes the oldest files until the archive fits its limit. The newest file always stays.
    fn remove_surplus(&self) {
        let (Target::Required(storage), Some(bytes_max)) = (&self.target, self.bytes_max) else {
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
            let failed = |error| WalError::io("remove", name.as_str(), error);
            let removed = at_its_path(storage).and_then(|it| it.remove(&name).map_err(failed));
            if let Err(error) = removed {
                warn!(%error, name, "cannot remove an old segment from the archive");
            }
        }
    }
}

/// The directory that now has the archive's path, since that is where its readers look. A missing one is not
/// created: its disk may be unmounted.
fn at_its_path(storage: &Arc<dyn Storage>) -> Result<Arc<dyn Storage>, WalError> {
    let Some(directory) = storage.directory() else {
        return Ok(Arc::clone(storage));
    };
    let opened =
        (directory.metadata()).and_then(|_| FileStorage::open(directory, Method::Fdatasync));
    let failed = |source| WalError::io("open", directory.display().to_string(), source);
    Ok(Arc::new(opened.map_err(failed)?))
}
