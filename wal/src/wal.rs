//! `Wal`, the handle of an open log.
//!
//! Each call updates the shared state under its lock and queues an operation for the writer thread.
//!
//! Invariant: every later call sees that update, even before it is durable.

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Instant;

use bytes::Bytes;

use crate::archive::{self, Archiver};
use crate::preallocator::Preallocator;
use crate::record::PAYLOAD_BYTES_MAX;
use crate::recovery;
use crate::replay::Group;
use crate::skipped::{Covered, Skipped};
use crate::state::{Op, Phase, Shared};
use crate::storage::{FileStorage, Storage};
use crate::writer::Writer;
use crate::{
    Bounds, Damage, Entry, Failure, GroupId, LogPosition, Lsn, Method, Recovery, Rotation, Scrub,
    Shortage, Space, Synced, WalError, WalOptions, WalStats, reader, reread, writer,
};

/// The maximum size of a state or hint. Every segment repeats them.
const STATE_BYTES_MAX: usize = 64 << 10;

const WRITER_THREAD: &str = "wal-writer";

/// An open log. Cloning shares it; all methods may be called from any thread. When the last clone is
/// dropped, what is queued is still written; `close` also says whether that worked.
#[derive(Clone)]
pub struct Wal {
    inner: Arc<Inner>,
}

struct Inner {
    log_id: [u8; 16],
    shared: Arc<Shared>,
    preallocator: Arc<Preallocator>,
    archiver: Option<Arc<Archiver>>,
    storage: Arc<dyn Storage>,
    skipped: Skipped,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Wal {
    /// Opens or creates the log, runs recovery and starts the log's threads.
    ///
    /// # Errors
    /// `Locked`, `Missing`, `WrongLog`, `Corrupt`, `BadOption` or `Io`. Nothing that was ever reported
    /// durable was changed on disk then.
    pub fn open(options: WalOptions) -> Result<(Wal, Recovery), WalError> {
        let first_segment_bytes = options.segment_bytes;
        Self::open_skipping(options, first_segment_bytes, None, None)
    }

    /// Like `open`. Segments start at `first_segment_bytes`, and grow to `options.segment_bytes` with the write rate.
    ///
    /// An `optional_archive` takes the place of `options.archive`. It never stops the log from opening or shrinking, and
    /// gives way on a full disk. It starts paused: see [`archive::Control`].
    ///
    /// The segments that hold only `covered` entries are left to [`Wal::check_skipped`]. The group must have Raft's log
    /// matching property: an index and a term identify an entry and all before it. If damage hides the terms of skipped
    /// entries, they count as purged while this log is open.
    ///
    /// # Errors
    /// As `open`.
    pub fn open_skipping(
        options: WalOptions,
        first_segment_bytes: u64,
        optional_archive: Option<&Path>,
        covered: Option<Covered>,
    ) -> Result<(Wal, Recovery), WalError> {
        let first = WalOptions {
            segment_bytes: first_segment_bytes,
            ..options.clone()
        };
        let storage = open_files(&options)?;
        first.check()?;
        let archive = match (optional_archive, &options.archive) {
            (Some(archive), _) => Archiving::Optional(archive),
            (None, Some(archive)) => {
                let directory = archive::directory_of(&archive.directory, &options.log_id);
                let opened = FileStorage::open(&directory, Method::Fdatasync);
                let name = directory.display().to_string();
                let storage = opened.map_err(|source| WalError::io("open", name, source))?;
                Archiving::Required(Arc::new(storage))
            }
            (None, None) => Archiving::Off,
        };
        let failure = options.failure.clone();
        let (wal, writer, recovery) = Self::recover(options, storage, archive, covered)?;
        wal.inner.preallocator.start_small(first_segment_bytes);
        wal.start_threads(writer, failure)?;
        Ok((wal, recovery))
    }

    /// Like `open`, on the caller's storage, for tests. It ignores `options.method` and archives nothing.
    ///
    /// # Errors
    /// As `open`.
    pub fn open_on(
        options: WalOptions,
        storage: impl Storage,
    ) -> Result<(Wal, Recovery), WalError> {
        Self::start(options, storage, Archiving::Off)
    }

    /// Like `open_on`, with an archive on a second storage.
    ///
    /// # Errors
    /// As `open`.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub fn open_archiving_on(
        options: WalOptions,
        storage: impl Storage,
        archive: impl Storage,
    ) -> Result<(Wal, Recovery), WalError> {
        Self::start(options, storage, Archiving::Required(Arc::new(archive)))
    }

    /// Like `open_on`, with an optional archive in a real directory.
    #[cfg(test)]
    pub(crate) fn open_with_optional_archive_on(
        options: WalOptions,
        storage: impl Storage,
        archive: &Path,
    ) -> Result<(Wal, Recovery), WalError> {
        Self::start(options, storage, Archiving::Optional(archive))
    }

    fn start(
        options: WalOptions,
        storage: impl Storage,
        archive: Archiving<'_>,
    ) -> Result<(Wal, Recovery), WalError> {
        let failure = options.failure.clone();
        let (wal, writer, recovery) = Self::recover(options, storage, archive, None)?;
        wal.start_threads(writer, failure)?;
        Ok((wal, recovery))
    }

    fn start_threads(&self, writer: Writer, failure: Failure) -> Result<(), WalError> {
        let inner = &self.inner;
        let writer = Arc::new(Mutex::new(Some(writer)));
        let writers_count = if inner.can_overlap() {
            writer::FRAMES_MAX
        } else {
            1
        };
        for writer in std::iter::repeat_n(writer, writers_count.into()) {
            inner.start(WRITER_THREAD, move || writer::run(&writer))?;
        }
        let (preallocator, shared) = (Arc::clone(&inner.preallocator), Arc::clone(&inner.shared));
        inner.start("wal-prealloc", move || {
            if let Err(error) = preallocator.run() {
                // The writer may be waiting for a segment that never comes.
                preallocator.close();
                writer::fail(&failure, &shared, error);
            }
        })?;
        if let Some(archiver) = inner.archiver.clone() {
            let preallocator = Arc::clone(&inner.preallocator);
            preallocator.share_disk_with(Arc::clone(&archiver));
            inner.start("wal-archiver", move || {
                archiver.run(|segment| preallocator.retire([segment]));
            })?;
        }
        Ok(())
    }

    /// Like `open_on`, without threads. The [`Stepper`](crate::Stepper) does their work.
    ///
    /// # Errors
    /// As `open`.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub fn open_stepped(
        options: WalOptions,
        storage: impl Storage,
    ) -> Result<(Wal, Recovery, crate::Stepper), WalError> {
        Self::open_stepped_skipping(options, storage, None)
    }

    /// Like `open_stepped`, and skips segments as `open_skipping` does.
    ///
    /// # Errors
    /// As `open`.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub fn open_stepped_skipping(
        options: WalOptions,
        storage: impl Storage,
        covered: Option<Covered>,
    ) -> Result<(Wal, Recovery, crate::Stepper), WalError> {
        let (wal, writer, recovery) = Self::recover(options, storage, Archiving::Off, covered)?;
        let (preallocator, shared) = (
            Arc::clone(&wal.inner.preallocator),
            Arc::clone(&wal.inner.shared),
        );
        let stepper = crate::Stepper::new(writer, preallocator, shared);
        Ok((wal, recovery, stepper))
    }

    /// Runs recovery. Returns the log, which is readable, and its writer, which is not started.
    fn recover(
        options: WalOptions,
        storage: impl Storage,
        archive: Archiving<'_>,
        covered: Option<Covered>,
    ) -> Result<(Wal, Writer, Recovery), WalError> {
        let started = Instant::now();
        options.check()?;
        let storage: Arc<dyn Storage> = Arc::new(storage);
        let directory = options.directory.display().to_string();
        match storage.try_lock() {
            Ok(true) => {}
            Ok(false) => return Err(WalError::Locked { directory }),
            Err(source) => return Err(WalError::io("lock", directory, source)),
        }
        let archiver = archive.open(&options)?;
        let recovered = recovery::recover(&options, &*storage, covered)?;
        let groups = recovered
            .groups
            .iter()
            .map(|(id, group)| (*id, group.log.bounds()))
            .collect();
        let recovery = Recovery {
            groups,
            frames_count: recovered.frames_count,
            records_count: recovered.records_count,
            segments_count: recovered.segments.list.len(),
            cut: recovered.cut,
            took: started.elapsed(),
        };
        let last_sequence = recovered
            .segments
            .list
            .last()
            .map_or(0, |segment| segment.header.sequence);
        let preallocator = Arc::new(Preallocator::new(
            &options,
            Arc::clone(&storage),
            recovered.spares,
            last_sequence,
        ));
        let shared = Arc::new(Shared::new(recovered.groups, recovered.segments.clone()));
        shared.lock().counters.durable_through = recovered.chain.lsn;
        let log_id = options.log_id;
        let writer = Writer::new(
            options,
            Arc::clone(&shared),
            Arc::clone(&preallocator),
            archiver.clone(),
            recovered.segments,
            recovered.chain,
        );
        let inner = Inner {
            log_id,
            shared,
            preallocator,
            archiver,
            storage,
            skipped: recovered.skipped,
            threads: Mutex::new(Vec::new()),
        };
        Ok((
            Wal {
                inner: Arc::new(inner),
            },
            writer,
            recovery,
        ))
    }

    /// Opens a log for reading and starts no thread, for tests that check thousands of disks.
    #[cfg(test)]
    pub(crate) fn open_to_read(
        options: WalOptions,
        storage: impl Storage,
    ) -> Result<(Wal, Recovery), WalError> {
        let (wal, _, recovery) = Self::recover(options, storage, Archiving::Off, None)?;
        Ok((wal, recovery))
    }

    /// Appends entries to a group. They are readable on return, and the writer thread calls `on_synced` once they are
    /// durable. Within one group commit only each group's newest callback is called. It covers the earlier ones, which
    /// are dropped.
    ///
    /// # Errors
    /// `OutOfOrder` or `TooLarge`, and nothing was appended; `Failed` or `Closed`.
    pub fn append(
        &self,
        group: GroupId,
        entries: Vec<Entry>,
        on_synced: Synced,
    ) -> Result<(), WalError> {
        for entry in &entries {
            check_size(&entry.payload, PAYLOAD_BYTES_MAX)?;
        }
        let mut state = self.inner.shared.lock();
        state.check_open()?;
        let ticket = state.next_ticket;
        let log = &mut state.groups.entry(group).or_default().log;
        log.check_append(group, &entries)?;
        log.append(&entries, ticket);
        self.inner.shared.push(
            state,
            Op::Append {
                group,
                entries,
                on_synced,
            },
        );
        Ok(())
    }

    /// Saves the group's state (its vote), in order with its entries. Every `on_synced` of a state is
    /// called, once it is durable.
    ///
    /// # Errors
    /// `TooLarge`, `Failed` or `Closed`.
    pub fn save_state(
        &self,
        group: GroupId,
        state: Bytes,
        on_synced: Synced,
    ) -> Result<(), WalError> {
        check_size(&state, STATE_BYTES_MAX)?;
        self.change(group, |found| {
            found.log.set_state(state.clone());
            Op::State {
                group,
                state,
                on_synced,
            }
        })
    }

    /// Drops the entries after `index`, all of them if `None`. Durable with what is appended next: if a
    /// crash loses the truncation, it loses all later appends too.
    ///
    /// # Errors
    /// `Failed` or `Closed`.
    pub fn truncate_after(&self, group: GroupId, index: Option<u64>) -> Result<(), WalError> {
        self.change(group, |found| {
            found.log.truncate_after(index);
            Op::Truncate { group, index }
        })
    }

    /// Drops the entries up to and including `upto`. If that lies past the end, the log continues after it. Segments
    /// that no group needs any more are recycled once the purge is durable.
    ///
    /// # Errors
    /// `Failed` or `Closed`.
    pub fn purge(&self, group: GroupId, upto: LogPosition) -> Result<(), WalError> {
        self.change(group, |found| {
            found.log.purge(upto);
            Op::Purge { group, upto }
        })
    }

    fn change(
        &self,
        group: GroupId,
        change: impl FnOnce(&mut Group) -> Op,
    ) -> Result<(), WalError> {
        let mut state = self.inner.shared.lock();
        state.check_open()?;
        let op = change(state.groups.entry(group).or_default());
        self.inner.shared.push(state, op);
        Ok(())
    }

    /// Records the committed position. It is written with the next frame, and causes one only if the log stays idle for
    /// a quarter of a second. An oversized hint is ignored.
    pub fn hint_committed(&self, group: GroupId, hint: Bytes) {
        if check_size(&hint, STATE_BYTES_MAX).is_err() {
            return;
        }
        let mut state = self.inner.shared.lock();
        state.groups.entry(group).or_default().log.set_hint(hint);
        self.inner.shared.push_hint(state, group);
    }

    /// Reads a contiguous prefix of `range`: at least one entry if the first is there, further ones while
    /// their payloads fit in `max_bytes`. Empty if the range starts after the last entry. A read of a
    /// [skipped](Wal::is_skipped) entry first finishes the check of all skipped segments.
    ///
    /// # Errors
    /// `Purged` if the range starts at a purged entry; `Corrupt` or `Io` when the disk fails.
    pub fn read(
        &self,
        group: GroupId,
        range: Range<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, WalError> {
        while self.is_skipped(group, range.start) && self.check_skipped()? {}
        reader::read(
            &self.inner.shared,
            &self.inner.log_id,
            group,
            range,
            max_bytes,
        )
    }

    /// The term of an entry, if the log has it. Never reads the disk.
    pub fn term_at(&self, group: GroupId, index: u64) -> Option<u64> {
        let state = self.inner.shared.lock();
        state.groups.get(&group)?.log.term_at(index)
    }

    /// Whether this entry is in the segments that recovery has skipped, and those have not passed their check.
    pub fn is_skipped(&self, group: GroupId, index: u64) -> bool {
        let state = self.inner.shared.lock();
        state.groups.get(&group).is_some_and(|found| {
            Some(index) <= found.disk.missing_until() && found.log.term_at(index).is_some()
        })
    }

    /// Checks about a megabyte of the segments that recovery has skipped. Returns whether more is left.
    ///
    /// # Errors
    /// `Corrupt`, `Newer` or `Io`. This call and reads of skipped entries then fail until those are purged. The rest of
    /// the log keeps working.
    pub fn check_skipped(&self) -> Result<bool, WalError> {
        self.inner.skipped.step(&self.inner.shared)
    }

    /// Verifies the durable frames on the disk, and returns the last damage. `pace` gets the bytes read, and may sleep.
    pub fn reread(&self, group: GroupId, pace: &mut dyn FnMut(u64)) -> Option<Damage> {
        reread::live(&self.inner.shared, &self.inner.log_id, group, pace)
    }

    /// The last segment in use that another process has deleted or replaced.
    pub fn find_lost_segment(&self, group: GroupId) -> Option<Damage> {
        reread::lost(&self.inner.shared, &self.inner.log_id, group)
    }

    /// Replaces the directory and the spares if another process has deleted them. Returns the first lost spare.
    ///
    /// # Errors
    /// The directory cannot be created, or another one has its name.
    pub fn replace_lost_spares(&self) -> std::io::Result<Option<String>> {
        self.inner.storage.restore_directory()?;
        let lost = self.inner.preallocator.replace_lost_spares();
        Ok(lost.map(crate::segment::file_name))
    }

    /// Whether this segment and all earlier ones are purged, and their files are gone. Lists the directory.
    pub fn is_rid_of(&self, sequence: u64) -> bool {
        reread::is_rid_of(&self.inner.shared, &*self.inner.storage, sequence)
    }

    /// Makes the log continue in a segment after this one, unless it does already. Only one rotation may run at a time.
    pub fn leave_segment(&self, sequence: u64) -> Rotation {
        Rotation::start(Arc::clone(&self.inner.shared), sequence)
    }

    /// Keeps the entries from `index` on in memory, beyond [`WalOptions::tail_bytes_max`], and releases the earlier ones.
    /// The index only moves forward. The caller must bound how much it pins.
    pub fn pin_from(&self, group: GroupId, index: u64) {
        if let Some(found) = self.inner.shared.lock().groups.get_mut(&group) {
            found.log.pin_from(index);
        }
    }

    /// Lets the entries before `index` leave memory with the next sync, even if the tail has room for them.
    pub fn uncache_before(&self, group: GroupId, index: u64) {
        if let Some(found) = self.inner.shared.lock().groups.get_mut(&group) {
            found.log.uncache_before(index);
        }
    }

    /// Whether a read that begins at this entry goes to the disk.
    pub fn has_left_memory(&self, group: GroupId, index: u64) -> bool {
        let state = self.inner.shared.lock();
        let group = state.groups.get(&group);
        group.is_some_and(|found| found.log.has_left_memory(index))
    }

    /// What the group's log holds now.
    pub fn bounds(&self, group: GroupId) -> Bounds {
        let state = self.inner.shared.lock();
        state
            .groups
            .get(&group)
            .map(|found| found.log.bounds())
            .unwrap_or_default()
    }

    /// How much preallocated space is ready.
    pub fn space(&self) -> Space {
        self.inner.preallocator.space()
    }

    /// Whether `space` is [`Space::ReserveOnly`]. Takes no lock, so it can be called before each write.
    pub fn is_exhausted(&self) -> bool {
        self.inner.preallocator.is_exhausted()
    }

    /// Why the log [is exhausted](Wal::is_exhausted), if it is. Takes no lock otherwise.
    pub fn shortage(&self) -> Option<Shortage> {
        self.inner.preallocator.shortage()
    }

    /// How much can be appended behind the current segment before the disk is full, if that is known. Asks the file system.
    pub fn room_bytes(&self) -> Option<u64> {
        self.inner.preallocator.room_bytes()
    }

    /// Whether the log [is exhausted](Wal::is_exhausted) and has started to use its reserve. Takes no lock.
    pub fn has_drawn_on_reserve(&self) -> bool {
        self.inner.preallocator.is_drawn_on()
    }

    /// Frees disk space for other files: removes surplus recycled segments, and keeps no more of them until the log is
    /// reopened.
    pub fn give_space_back(&self) {
        self.inner.preallocator.give_space_back();
    }

    /// From now on the log grows only if that leaves `bytes` of the disk free. The snapshot that allows the next purge
    /// needs that space. Only appends that have used up the reserve take from it, as the purge would wait behind them.
    pub fn leave_free(&self, bytes: u64) {
        self.inner.preallocator.leave_free(bytes);
    }

    /// Whether the writer may poll for the next append before it sleeps. That lowers the latency of
    /// a single busy caller, and costs CPU time. It is off at first.
    pub fn allow_busy_poll(&self, is_allowed: bool) {
        self.inner.shared.lock().may_busy_poll = is_allowed;
    }

    /// Lets up to four frames be in flight on a slow disk, while the log stays within `iops` writes a second. It is off
    /// at first, with 0, and with [`Method::Fdatasync`].
    pub fn allow_overlap(&self, iops: u32) {
        if self.inner.can_overlap() {
            self.inner
                .shared
                .overlap_iops
                .store(iops, Ordering::Relaxed);
        }
    }

    /// Whether an append may currently start its write before earlier ones are durable. Takes no lock.
    pub fn is_overlapping(&self) -> bool {
        self.inner.shared.is_overlapping()
    }

    /// The memory of the frames that overlap now. Takes no lock.
    pub fn overlapping_bytes(&self) -> usize {
        self.inner.shared.copied_bytes.load(Ordering::Relaxed)
    }

    /// How many group commits began while another was in flight.
    pub fn overlapped_count(&self) -> u64 {
        self.inner.shared.lock().counters.overlapped_count
    }

    /// Calls `listener` from a thread of the log whenever `space` changes; replaces an earlier listener.
    pub fn on_space_change(&self, listener: Box<dyn Fn(Space) + Send + Sync>) {
        self.inner.preallocator.listen(listener);
    }

    /// The handle through which the log's owner manages its archive, if it has one.
    pub fn archive(&self) -> Option<archive::Control> {
        let inner = &self.inner;
        Some(archive::Control {
            log_id: inner.log_id,
            shared: Arc::clone(&inner.shared),
            preallocator: Arc::clone(&inner.preallocator),
            archiver: inner.archiver.clone()?,
            first_index: None,
        })
    }

    /// Starts to erase everything written so far from the log's files. Only one scrub may run at a time.
    pub fn scrub(&self) -> Scrub {
        let inner = &self.inner;
        let (shared, preallocator) = (Arc::clone(&inner.shared), Arc::clone(&inner.preallocator));
        Scrub::start(shared, preallocator, inner.archiver.clone())
    }

    /// The position at which the log's oldest segment begins.
    pub fn first_lsn(&self) -> Lsn {
        let state = self.inner.shared.lock();
        state
            .segments
            .list
            .first()
            .map_or(Lsn(0), |it| it.header.base)
    }

    /// The total size of the log's segments, without the spares.
    pub fn live_bytes(&self) -> u64 {
        let segments = Arc::clone(&self.inner.shared.lock().segments);
        let live = segments.list.iter();
        live.map(|segment| segment.header.segment_bytes).sum()
    }

    /// How long the group commits have taken since the log was opened.
    pub fn sync_durations(&self) -> crate::Durations {
        self.inner.shared.lock().counters.sync_durations.clone()
    }

    /// Counters since the log was opened.
    pub fn stats(&self) -> WalStats {
        let (counters, segments_count) = {
            let state = self.inner.shared.lock();
            (state.counters.clone(), state.segments.list.len())
        };
        let (spares_count, spare_bytes) = self.inner.preallocator.counts();
        let archiver = self.inner.archiver.as_ref();
        WalStats {
            written_bytes: counters.written_bytes,
            syncs_count: counters.syncs_count,
            records_count: counters.records_count,
            sync_last: counters.sync_last,
            sync_running: counters
                .sync_began
                .map_or(counters.simulated_sync_running, |at| at.elapsed()),
            sync_max: counters.sync_max,
            sync_average: counters.sync_average,
            segments_count,
            spares_count,
            disk_bytes: self.live_bytes()
                + spare_bytes
                + archiver.map_or(0, |archiver| archiver.waiting_bytes()),
            tail_bytes: counters.tail_bytes,
            durable_through: counters.durable_through,
            method: self.inner.storage.method(),
            archive: archiver.filter(|it| !it.is_optional()).map(|it| it.stats()),
        }
    }

    /// Writes what is queued, seals the log and stops its threads. Other clones then return `Closed`.
    ///
    /// # Errors
    /// `Failed` if the log failed earlier or while closing.
    pub fn close(self) -> Result<(), WalError> {
        self.inner.stop();
        match &self.inner.shared.lock().phase {
            Phase::Failed(error) => Err(WalError::Failed {
                reason: error.to_string(),
            }),
            Phase::Open | Phase::Closing => Ok(()),
        }
    }
}

impl Inner {
    /// An `fdatasync` covers the whole file, and only one of several concurrent calls would see an error.
    fn can_overlap(&self) -> bool {
        self.storage.method() == Method::Direct
    }

    fn start(&self, name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), WalError> {
        let started = std::thread::Builder::new()
            .name(name.to_string())
            .spawn(run);
        let handle = started.map_err(|source| WalError::io("start thread", name, source))?;
        self.threads
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .push(handle);
        Ok(())
    }

    /// Stops the threads. The writers stop first, because they may still need a segment from the preallocator.
    fn stop(&self) {
        self.shared.close();
        self.preallocator.drain();
        if let Some(archiver) = &self.archiver {
            archiver.close();
        }
        let threads =
            std::mem::take(&mut *self.threads.lock().unwrap_or_else(PoisonError::into_inner));
        let (writers, others): (Vec<_>, Vec<_>) = threads
            .into_iter()
            .partition(|it| it.thread().name() == Some(WRITER_THREAD));
        // A callback may hold the last clone. Its thread cannot wait for itself, nor for the writers that wait for it.
        let is_current = |it: &JoinHandle<()>| it.thread().id() == std::thread::current().id();
        // The panic hook has already reported a panic of that thread.
        let join = |thread: JoinHandle<()>| drop(thread.join());
        if !writers.iter().any(is_current) {
            writers.into_iter().for_each(join);
        }
        if !others.is_empty() {
            self.preallocator.close();
        }
        others
            .into_iter()
            .filter(|it| !is_current(it))
            .for_each(join);
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The archive that a log is opened with.
enum Archiving<'a> {
    Off,
    Required(Arc<dyn Storage>),
    Optional(&'a Path),
}

impl Archiving<'_> {
    fn open(self, options: &WalOptions) -> Result<Option<Arc<Archiver>>, WalError> {
        Ok(match self {
            Archiving::Off => None,
            Archiving::Required(storage) => Some(open_archive(storage, options)?),
            Archiving::Optional(archive) => {
                let directory = archive::directory_of(archive, &options.log_id);
                Some(Arc::new(Archiver::optional(directory, options.log_id)))
            }
        })
    }
}

fn open_files(options: &WalOptions) -> Result<FileStorage, WalError> {
    let failed = |source| WalError::io("open", options.directory.display().to_string(), source);
    FileStorage::open(&options.directory, options.method).map_err(failed)
}

/// Locks the archive and lists its content.
fn open_archive(
    storage: Arc<dyn Storage>,
    options: &WalOptions,
) -> Result<Arc<Archiver>, WalError> {
    let archive = options.archive.as_ref();
    let directory = archive.map_or_else(String::new, |archive| {
        archive.directory.display().to_string()
    });
    match storage.try_lock() {
        Ok(true) => {}
        Ok(false) => return Err(WalError::Locked { directory }),
        Err(source) => return Err(WalError::io("lock", directory, source)),
    }
    let bytes_max = archive.and_then(|archive| archive.bytes_max);
    Ok(Arc::new(Archiver::open(
        storage,
        options.log_id,
        bytes_max,
    )?))
}

fn check_size(bytes: &Bytes, limit: usize) -> Result<(), WalError> {
    if bytes.len() > limit {
        return Err(WalError::TooLarge {
            found: bytes.len(),
            limit,
        });
    }
    Ok(())
}
