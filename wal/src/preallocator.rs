//! The segment preallocator: a thread that keeps spare segments ready for the writer. It creates new ones and recycles
//! purged ones.
//!
//! New segments are zero-filled in the background. Space that is only `fallocate`d is slower, because each sync there
//! must also commit extent metadata. If the writer needs a segment early, it gets it partly filled and zeroes the rest
//! as it goes.
//!
//! Invariant: spares have consecutive numbers that follow the log's last segment, their full size, and durable names.
//! Taking one therefore changes nothing on disk. A full disk shows up here as a lack of spares, never as a failed write
//! in the writer.

mod growth;
mod lost;
mod wiping;

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use tracing::{info, warn};

use crate::archive::Archiver;
use crate::fields::{in_memory, on_disk};
use crate::frame::AlignedBuffer;
use crate::recovery::Spare;
use crate::segment::{file_name, unfinished_name};
use crate::segments::LiveSegment;
use crate::storage::Storage;
use crate::{Shortage, Space, WalError, WalOptions};
use growth::Growth;

/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// Zeros are written in chunks of this size, so a frame waits behind at most one. With 256 KiB chunks a segment took as
/// long to fill, and the 99th percentile of frame latency tripled.
const PIECE_BYTES: usize = 64 << 10;
/// Zeros are synced after this many bytes. Each sync commits file metadata, and syncing every chunk caused four times
/// as many syncs as the frames did. A larger batch delays the frames' own syncs.
const SYNCED_BYTES: u64 = 1 << 20;

/// After each chunk, the preallocator pauses this many times as long as the chunk took. With a factor of 15, frames
/// near a chunk took twice as long, and three new nodes on one machine served a fifth fewer reads for half a minute.
const PAUSE_FACTOR: u32 = 150;
/// Shorter pauses are not worth their system calls.
const PAUSE_MIN: Duration = Duration::from_micros(500);
/// Caps the pause. If the machine was suspended, a chunk can take minutes regardless of the disk's speed.
const PAUSE_MAX: Duration = Duration::from_millis(250);

type Listener = Arc<dyn Fn(Space) + Send + Sync>;

struct Pool {
    spares: VecDeque<Spare>,
    retired: VecDeque<Arc<LiveSegment>>,
    next_sequence: u64,
    growth: Growth,
    /// The last attempt to create a spare failed.
    is_blocked: bool,
    /// Why the last failed attempt failed.
    shortage: Shortage,
    /// The writer is waiting for a spare.
    is_awaited: bool,
    /// The log is closing, so the writer may use the reserve without waiting.
    is_draining: bool,
    is_closing: bool,
    /// Disk space is short, so no surplus of recycled segments is kept.
    is_short_of_space: bool,
    /// During a scrub: the spares from this one on hold no old frames.
    clean_from: Option<u64>,
    /// The spare that is being wiped. The writer waits for it.
    wiping: Option<u64>,
    /// Another process has deleted this spare. It and the later ones are being removed, and none may be taken.
    lost_from: Option<u64>,
    listener: Option<Listener>,
    announced: Space,
}

/// The pool of spare segments and the work of refilling it.
pub(crate) struct Preallocator {
    storage: Arc<dyn Storage>,
    spares_count: usize,
    reserve_count: usize,
    recycled_max: usize,
    /// Whether `space` is `ReserveOnly`. It is checked before each client write, so it is readable without the lock.
    is_exhausted: AtomicBool,
    /// Whether a reserve segment has been taken as well.
    is_drawn_on: AtomicBool,
    /// New segments must leave this much of the disk free.
    left_free_bytes: AtomicU64,
    /// An optional archive gives up its space before the disk counts as full.
    archiver: OnceLock<Arc<Archiver>>,
    pool: Mutex<Pool>,
    changed: Condvar,
}

impl Preallocator {
    pub(crate) fn new(
        options: &WalOptions,
        storage: Arc<dyn Storage>,
        spares: VecDeque<Spare>,
        last_sequence: u64,
    ) -> Self {
        let next_sequence = spares.back().map_or(last_sequence, |spare| spare.sequence) + 1;
        let pool = Pool {
            spares,
            retired: VecDeque::new(),
            next_sequence,
            growth: Growth::new(options.segment_bytes, options.segment_bytes),
            is_blocked: false,
            shortage: Shortage::DiskSpace,
            is_awaited: false,
            is_draining: false,
            is_closing: false,
            is_short_of_space: false,
            clean_from: None,
            wiping: None,
            lost_from: None,
            listener: None,
            announced: Space::Plenty,
        };
        Preallocator {
            storage,
            spares_count: options.spares_count,
            reserve_count: options.reserve_count,
            recycled_max: options.recycled_max,
            is_exhausted: AtomicBool::new(false),
            is_drawn_on: AtomicBool::new(false),
            left_free_bytes: AtomicU64::new(0),
            archiver: OnceLock::new(),
            pool: Mutex::new(pool),
            changed: Condvar::new(),
        }
    }

    /// Creates segments of `first_bytes`, or as large as the spares are, and lets them grow to the configured size.
    /// Call it before the thread starts.
    pub(crate) fn start_small(&self, first_bytes: u64) {
        let mut pool = self.lock();
        let sizes = pool.spares.iter().map(|spare| spare.size_bytes);
        let first_bytes = sizes.fold(first_bytes, u64::max);
        pool.growth = Growth::new(first_bytes, pool.growth.segment_bytes());
    }

    /// The size of the next spare.
    fn next_segment_bytes(&self) -> u64 {
        let is_finished = self.lock().growth.is_finished();
        if !is_finished && let Ok(free_bytes) = self.storage.free_bytes() {
            let left_free = self.left_free_bytes.load(Ordering::Relaxed);
            let free_bytes = free_bytes.saturating_sub(left_free);
            self.lock().growth.advance(free_bytes);
        }
        self.lock().growth.segment_bytes()
    }

    fn lock(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the next spare, and waits until one may be taken. `None` if the log closes first.
    pub(crate) fn take(&self) -> Option<Spare> {
        let mut pool = self.lock();
        loop {
            if self.may_take(&pool)
                && !pool.is_front_being_wiped()
                && pool.lost_from.is_none()
                && let Some(spare) = pool.spares.pop_front()
            {
                pool.is_awaited = false;
                pool.growth.note_taken(spare.size_bytes, Instant::now());
                self.note_space(&pool);
                self.changed.notify_all();
                return Some(spare);
            }
            if pool.is_closing {
                return None;
            }
            pool = self.await_spare(pool);
        }
    }

    /// Waits until there is a spare. Returns false if the log closes first.
    pub(crate) fn has_next(&self) -> bool {
        let mut pool = self.lock();
        while pool.spares.is_empty() {
            if pool.is_closing {
                return false;
            }
            pool = self.await_spare(pool);
        }
        pool.is_awaited = false;
        true
    }

    /// Tells the preallocator that the writer is waiting, and sleeps until the pool changes.
    fn await_spare<'s>(&self, mut pool: MutexGuard<'s, Pool>) -> MutexGuard<'s, Pool> {
        pool.is_awaited = true;
        self.changed.notify_all();
        let changed = self.changed.wait(pool);
        changed.unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the writer may take a spare now. It may take from the reserve only if the disk has room to refill the
    /// reserve plus one segment, or once the preallocator has found the disk full. Otherwise a fast writer could use up
    /// the reserve before clients' writes are refused, and no write could free space any more.
    fn may_take(&self, pool: &Pool) -> bool {
        let is_closing = pool.is_closing || pool.is_draining;
        let is_decided = pool.is_blocked || !self.has_work(pool);
        if is_closing || is_decided || pool.spares.len() > self.reserve_count {
            return true;
        }
        let missing_count = on_disk(self.reserve_count + 2 - pool.spares.len());
        let left_free = self.left_free_bytes.load(Ordering::Relaxed);
        let wanted_bytes = left_free.saturating_add(missing_count * pool.growth.segment_bytes());
        self.storage
            .free_bytes()
            .is_ok_and(|free| free >= wanted_bytes)
    }

    /// Queues purged segments for recycling, oldest first.
    pub(crate) fn retire(&self, segments: impl IntoIterator<Item = Arc<LiveSegment>>) {
        self.lock().retired.extend(segments);
        self.changed.notify_all();
    }

    /// From now on keeps only the minimum number of spares.
    pub(crate) fn give_space_back(&self) {
        self.lock().is_short_of_space = true;
        self.changed.notify_all();
    }

    /// From now on creates a segment only if that leaves `bytes` of the disk free.
    pub(crate) fn leave_free(&self, bytes: u64) {
        self.left_free_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The free disk space that the log's next segment and the next snapshot need.
    pub(crate) fn needed_bytes(&self) -> u64 {
        let left_free = self.left_free_bytes.load(Ordering::Relaxed);
        left_free.saturating_add(self.lock().growth.segment_bytes())
    }

    /// How much the spares, the purged segments and the free disk space can take. `None` if the disk does not say.
    pub(crate) fn room_bytes(&self) -> Option<u64> {
        let left_free = self.left_free_bytes.load(Ordering::Relaxed);
        let free_bytes = self.storage.free_bytes().ok()?.saturating_sub(left_free);
        let segment_bytes = self.lock().growth.segment_bytes();
        let whole_segments = free_bytes - free_bytes % segment_bytes;
        Some(whole_segments.saturating_add(self.counts().1))
    }

    /// The size of the spares that `give_space_back` would remove.
    pub(crate) fn surplus_bytes(&self) -> u64 {
        let pool = self.lock();
        let surplus = pool
            .spares
            .iter()
            .skip(self.spares_count + self.reserve_count);
        surplus.map(|spare| spare.size_bytes).sum()
    }

    pub(crate) fn share_disk_with(&self, archiver: Arc<Archiver>) {
        drop(self.archiver.set(archiver));
    }

    pub(crate) fn space(&self) -> Space {
        self.space_of(&self.lock())
    }

    /// Whether only writes that free space should be accepted. Takes no lock.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.is_exhausted.load(Ordering::Relaxed)
    }

    /// Why only the reserve is left, if that is so. Takes the lock only in that case.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.is_exhausted().then(|| self.lock().shortage)
    }

    /// Whether the log is exhausted and has started to use its reserve. Takes no lock.
    pub(crate) fn is_drawn_on(&self) -> bool {
        self.is_drawn_on.load(Ordering::Relaxed)
    }

    fn note_space(&self, pool: &Pool) {
        let is_exhausted = self.space_of(pool) == Space::ReserveOnly;
        self.is_exhausted.store(is_exhausted, Ordering::Relaxed);
        let is_drawn_on = is_exhausted && pool.spares.len() < self.reserve_count;
        self.is_drawn_on.store(is_drawn_on, Ordering::Relaxed);
    }

    pub(crate) fn counts(&self) -> (usize, u64) {
        let pool = self.lock();
        let retired = pool
            .retired
            .iter()
            .map(|segment| segment.header.segment_bytes);
        let bytes = pool
            .spares
            .iter()
            .map(|spare| spare.size_bytes)
            .chain(retired)
            .sum();
        (pool.spares.len(), bytes)
    }

    pub(crate) fn listen(&self, listener: Box<dyn Fn(Space) + Send + Sync>) {
        self.lock().listener = Some(Arc::from(listener));
    }

    /// Lets a closing log write what it still can.
    pub(crate) fn drain(&self) {
        self.lock().is_draining = true;
        self.changed.notify_all();
    }

    pub(crate) fn close(&self) {
        self.lock().is_closing = true;
        self.changed.notify_all();
    }

    fn space_of(&self, pool: &Pool) -> Space {
        match (pool.spares.len() > self.reserve_count, pool.is_blocked) {
            (true, _) => Space::Plenty,
            (false, false) => Space::Low,
            (false, true) => Space::ReserveOnly,
        }
    }

    /// The thread's main loop. An error ends the log: after a failed directory sync, a segment could vanish with data
    /// reported durable, and a retry would prove nothing.
    pub(crate) fn run(&self) -> Result<(), WalError> {
        let mut pool = self.lock();
        loop {
            pool = self.announce(pool);
            if pool.is_closing {
                return Ok(());
            }
            let has_work = self.has_work(&pool);
            if has_work && !pool.is_blocked {
                pool = self.step(pool)?;
                continue;
            }
            if pool.next_to_wipe().is_some() {
                pool = self.wipe_next(pool)?;
                continue;
            }
            if !has_work {
                pool = self
                    .changed
                    .wait(pool)
                    .unwrap_or_else(PoisonError::into_inner);
                continue;
            }
            let waited = self.changed.wait_timeout(pool, RETRY_AFTER);
            let (back, timeout) = waited.unwrap_or_else(PoisonError::into_inner);
            pool = if timeout.timed_out() {
                self.step(back)?
            } else {
                back
            };
        }
    }

    /// Does one step for a log without threads. Returns whether it made progress.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub(crate) fn turn(&self) -> Result<bool, WalError> {
        let pool = self.announce(self.lock());
        if !self.has_work(&pool) || pool.is_closing {
            return Ok(false);
        }
        let pool = self.step(pool)?;
        let pool = self.announce(pool);
        Ok(!pool.is_blocked)
    }

    /// Whether a segment must be created, recycled or removed.
    fn has_work(&self, pool: &Pool) -> bool {
        let is_wanted = pool.spares.len() < self.spares_count + self.reserve_count;
        let has_surplus = pool.spares.len() > self.kept_max(pool) || pool.lost_from.is_some();
        is_wanted || has_surplus || !pool.retired.is_empty()
    }

    /// The maximum number of spares.
    fn kept_max(&self, pool: &Pool) -> usize {
        let needed = self.spares_count + self.reserve_count;
        if pool.is_short_of_space || pool.clean_from.is_some() {
            needed
        } else {
            needed.max(self.recycled_max)
        }
    }

    /// Removes a surplus spare, recycles the oldest purged segment, or creates a new one. Releases the lock for the
    /// I/O.
    fn step<'a>(
        &'a self,
        mut pool: MutexGuard<'a, Pool>,
    ) -> Result<MutexGuard<'a, Pool>, WalError> {
        let kept_max = self.kept_max(&pool);
        if pool.end_removal_of_lost() {
            self.changed.notify_all();
            return Ok(pool);
        }
        if (pool.spares.len() > kept_max || pool.lost_from.is_some())
            && let Some(last) = pool.spares.pop_back()
        {
            // Remove the last one, so that the numbers stay consecutive.
            pool.next_sequence = last.sequence;
            drop(pool);
            self.remove(&last)?;
            return Ok(self.lock());
        }
        let sequence = pool.next_sequence;
        let retired = pool.retired.front().cloned();
        let is_unwanted = pool.clean_from.is_some() && pool.spares.len() >= kept_max;
        let is_stalled = pool.is_blocked && pool.is_awaited && pool.spares.is_empty();
        drop(pool);
        let segment_bytes = self.next_segment_bytes();
        let mut result = match &retired {
            Some(segment) if is_unwanted => self.discard(&segment.name()).map(|()| None),
            Some(segment) => self.recycle(segment, sequence, segment_bytes),
            None => self.create_making_room(sequence, segment_bytes),
        };
        // No snapshot can shorten the log while the writer is stalled, so the writer gets the snapshot's space.
        let borrows = is_stalled
            && retired.is_none()
            && result.is_err()
            && self.check_room(segment_bytes).is_err();
        if borrows {
            result = self.create(sequence, segment_bytes).map(Some);
        }
        if result.is_ok() {
            // The writer must not use a segment before its name is durable.
            self.sync_names()?;
        }
        let mut pool = self.lock();
        if let (Ok(Some(spare)), Some(_), Some(_)) = (&result, &retired, pool.clean_from) {
            drop(pool);
            wiping::wipe(spare)?;
            pool = self.lock();
        }
        match result {
            Ok(spare) => {
                // Strictly oldest first: a gap in the numbers would look like a lost file.
                if retired.is_some() {
                    pool.retired.pop_front();
                }
                if pool.is_blocked && !borrows {
                    info!("log segment preallocation has resumed");
                    pool.is_blocked = false;
                }
                if let Some(spare) = spare {
                    assert_eq!(spare.sequence, pool.next_sequence, "number of a new spare");
                    pool.next_sequence = spare.sequence + 1;
                    pool.spares.push_back(spare);
                }
            }
            Err(error) => {
                let shortage = Shortage::of(&error);
                let is_new = !pool.is_blocked || pool.shortage != shortage;
                pool.shortage = shortage;
                if is_new && !pool.is_closing {
                    warn!(%error, "cannot preallocate a log segment; retrying");
                }
                pool.is_blocked = true;
                // Nothing frees space for a log that is closing, so its writer would wait for ever.
                pool.is_closing |= pool.is_draining && pool.is_awaited && pool.spares.is_empty();
                pool.is_short_of_space |= error.kind() == io::ErrorKind::StorageFull;
            }
        }
        self.note_space(&pool);
        self.changed.notify_all();
        Ok(pool)
    }

    fn sync_names(&self) -> Result<(), WalError> {
        self.storage
            .sync_names()
            .map_err(|source| WalError::io("sync", "the log's directory", source))
    }

    /// Removes a surplus spare.
    fn remove(&self, spare: &Spare) -> Result<(), WalError> {
        // Such a file may have another name now.
        let was_lost = spare.file.is_lost();
        if let Err(error) = self.discard(&file_name(spare.sequence)) {
            warn!(%error, "cannot remove a spare log segment; the next new segment will overwrite it");
            return Ok(());
        }
        // Sync before shrinking it: a name that reappears after a crash must refer to a full-size segment.
        self.sync_names()?;
        // Do not shrink a file that a reader still holds.
        if Arc::strong_count(&spare.file) == 1
            && !was_lost
            && let Err(error) = spare.file.give_back()
        {
            warn!(%error, "cannot free a removed log segment gradually; syncs may stall briefly");
        }
        Ok(())
    }

    /// Calls the listener if `space` has changed.
    fn announce<'a>(&'a self, mut pool: MutexGuard<'a, Pool>) -> MutexGuard<'a, Pool> {
        let space = self.space_of(&pool);
        if space == pool.announced {
            return pool;
        }
        pool.announced = space;
        let Some(listener) = pool.listener.clone() else {
            return pool;
        };
        drop(pool);
        listener(space);
        self.lock()
    }

    /// Fails if another segment would take disk space that must stay free.
    fn check_room(&self, segment_bytes: u64) -> io::Result<()> {
        let left_free = self.left_free_bytes.load(Ordering::Relaxed);
        if left_free == 0 || self.storage.free_bytes()? >= left_free + segment_bytes {
            return Ok(());
        }
        let what =
            format!("the last {left_free} bytes of the disk are reserved for the next snapshot");
        Err(io::Error::new(io::ErrorKind::StorageFull, what))
    }

    /// Creates a segment, at the cost of an optional archive if the disk is full. `None` if that has released a
    /// segment to recycle.
    fn create_making_room(&self, sequence: u64, segment_bytes: u64) -> io::Result<Option<Spare>> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        loop {
            let room = self.check_room(segment_bytes);
            match room.and_then(|()| self.create(sequence, segment_bytes)) {
                Err(error)
                    if matches!(error.kind(), StorageFull | QuotaExceeded)
                        && self.archiver.get().is_some_and(|it| it.give_way()) => {}
                created => return created.map(Some),
            }
            if !self.lock().retired.is_empty() {
                return Ok(None);
            }
        }
    }

    /// Creates a segment: write, sync the file, rename. The caller syncs the directory.
    fn create(&self, sequence: u64, segment_bytes: u64) -> io::Result<Spare> {
        let unfinished = unfinished_name(sequence);
        let made = self.storage.create(&unfinished).and_then(|file| {
            // Allocate first, to detect a full disk before the writer has used up the spares.
            let is_whole = file.allocate(segment_bytes)?;
            let bulk = self.storage.open_for_bulk(&unfinished)?;
            let mut zeros = AlignedBuffer::with_capacity(PIECE_BYTES);
            let mut zeroed_bytes = 0;
            while zeroed_bytes < segment_bytes && !(is_whole && self.is_urgent(&self.lock())) {
                if self.lock().is_closing {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                zeros.resize(in_memory(segment_bytes - zeroed_bytes).min(PIECE_BYTES));
                let began = Instant::now();
                bulk.write_at(zeros.as_slice(), zeroed_bytes)?;
                zeroed_bytes += on_disk(zeros.len());
                if zeroed_bytes.is_multiple_of(SYNCED_BYTES) {
                    bulk.sync()?;
                }
                self.throttle(began.elapsed());
            }
            bulk.sync()?;
            // Sync the writer's handle too, so that its first sync is cheap.
            file.sync()?;
            Ok((file, zeroed_bytes))
        });
        let (file, zeroed_bytes) = match made {
            Ok(made) => made,
            Err(error) => {
                // Free the partial file's space. A leftover is removed at the next start.
                let _ = self.storage.remove(&unfinished);
                return Err(error);
            }
        };
        self.storage.rename(&unfinished, &file_name(sequence))?;
        Ok(Spare {
            sequence,
            size_bytes: segment_bytes,
            zeroed_bytes,
            file,
        })
    }

    /// Pauses after a chunk that took `took`, to leave the disk to the writer. An urgent segment is not paused.
    fn throttle(&self, took: Duration) {
        let Some(pause) = pause_after(took) else {
            return;
        };
        let goes_on = |pool: &mut Pool| !pool.is_closing && !self.is_urgent(pool);
        drop(self.changed.wait_timeout_while(self.lock(), pause, goes_on));
    }

    /// Whether the segment in progress is urgent: the writer or a scrub waits for it, clients' writes are being
    /// refused, or the reserve is incomplete.
    fn is_urgent(&self, pool: &Pool) -> bool {
        let is_reserve = pool.spares.len() < self.reserve_count;
        let is_awaited = pool.is_awaited || pool.clean_from.is_some();
        is_awaited || pool.is_draining || pool.is_blocked || is_reserve
    }

    /// Recycles a segment by renaming it. Its header then has the wrong sequence number, which invalidates its content.
    /// A segment of another size is removed instead, and so is one that is lost or has a bad sector.
    fn recycle(
        &self,
        segment: &LiveSegment,
        sequence: u64,
        segment_bytes: u64,
    ) -> io::Result<Option<Spare>> {
        let size_bytes = segment.header.segment_bytes;
        if size_bytes != segment_bytes || segment.file.has_bad_sector() || segment.file.is_lost() {
            self.discard(&segment.name())?;
            return Ok(None);
        }
        self.storage.rename(&segment.name(), &file_name(sequence))?;
        let file = Arc::clone(&segment.file);
        Ok(Some(Spare {
            sequence,
            size_bytes,
            zeroed_bytes: size_bytes,
            file,
        }))
    }
}

/// How long to pause after a chunk that took `took`.
fn pause_after(took: Duration) -> Option<Duration> {
    let pause = took.saturating_mul(PAUSE_FACTOR).min(PAUSE_MAX);
    (pause >= PAUSE_MIN).then_some(pause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Method;
    use crate::storage::SimulatedDisk;

    #[test]
    fn a_writer_that_runs_ahead_waits_at_the_reserve_until_the_disk_is_known_to_be_full() {
        let mut options = WalOptions::new("simulated", *b"simulated log id");
        options.segment_bytes = 16 << 10;
        (options.spares_count, options.reserve_count) = (1, 1);
        let disk = SimulatedDisk::new(Method::Fdatasync);
        disk.limit_bytes(3 * options.segment_bytes);
        let preallocator = Preallocator::new(&options, Arc::new(disk), VecDeque::new(), 0);
        let turn = || preallocator.turn().expect("a full disk is no failure");
        while turn() {}
        assert_eq!(preallocator.room_bytes(), Some(3 * options.segment_bytes));
        for is_full in [false, true] {
            assert!(preallocator.take().is_some());
            assert!(
                !preallocator.may_take(&preallocator.lock()),
                "the reserve is left"
            );
            assert_eq!(preallocator.space(), Space::Low);
            assert_eq!(turn(), !is_full);
        }
        assert_eq!(preallocator.space(), Space::ReserveOnly);
        assert_eq!(preallocator.room_bytes(), Some(options.segment_bytes));
        assert!(
            preallocator.take().is_some(),
            "what was on its way takes it"
        );
    }

    #[test]
    fn neither_the_reserve_nor_the_end_of_a_full_disk_waits_for_zeros() {
        let mut options = WalOptions::new("simulated", *b"simulated log id");
        options.segment_bytes = 16 << 10;
        (options.spares_count, options.reserve_count) = (2, 1);
        let disk = Arc::new(SimulatedDisk::new(Method::Fdatasync));
        disk.limit_bytes(options.segment_bytes);
        let preallocator = Preallocator::new(&options, disk.clone(), VecDeque::new(), 0);
        let turn = || preallocator.turn().expect("a full disk is no failure");
        assert!(
            preallocator.is_urgent(&preallocator.lock()),
            "the reserve is missing"
        );
        while turn() {}
        assert!(
            preallocator.is_urgent(&preallocator.lock()),
            "writes are refused"
        );
        disk.limit_bytes(9 * options.segment_bytes);
        assert!(turn());
        assert!(!preallocator.is_urgent(&preallocator.lock()));
        preallocator.start_wiping();
        assert!(
            preallocator.is_urgent(&preallocator.lock()),
            "a scrub waits"
        );
    }

    #[test]
    fn a_machine_stall_does_not_delay_preallocation() {
        assert_eq!(pause_after(Duration::from_micros(1)), None);
        let usual = pause_after(Duration::from_micros(300));
        assert_eq!(usual, Some(Duration::from_millis(45)));
        assert_eq!(pause_after(Duration::from_secs(120)), Some(PAUSE_MAX));
    }
}
