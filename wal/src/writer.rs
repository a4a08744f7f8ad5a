//! The writer thread, which does group commit: it encodes queued operations as a frame, writes and syncs it, and runs
//! the callbacks.
//!
//! Invariants: a callback runs only after its frame and all earlier frames are durable. A frame certifies only bytes
//! that are durable. Nothing is written after a failed write or sync.

mod encoding;
mod filling;

use std::collections::{BTreeMap, VecDeque};
use std::io::Write as _;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::archive::{Archiver, PurgedSegment};
use crate::busy_poll::BusyPoll;
use crate::fields::{in_memory, on_disk};
use crate::frame::{AlignedBuffer, Chain, FRAME_HEADER_BYTES, FrameHeader, OVERSIZED_BYTES};
use crate::preallocator::Preallocator;
use crate::record::{Compression, RecordWriter};
use crate::replay::evict;
use crate::segment::{HEADER_BYTES, SegmentHeader};
use crate::segments::{LiveSegment, Segments};
use crate::state::{Phase, Queued, Shared, State};
use crate::{Failure, GroupId, Lsn, Synced, WalError, WalOptions};
use encoding::{apply_to_disk_logs, begin_frame, blocks_of, encode_ops, first_bytes};

/// The initial size of the encode buffer. It shrinks back to this when the log is idle.
const BUFFER_BYTES: usize = 256 << 10;
/// An encode buffer that an oversized frame grew beyond this size is freed.
const BUFFER_KEPT_BYTES: usize = 8 << 20;
/// This many zeros follow a small frame into allocated but unwritten space. The first write there also syncs extent
/// metadata, and the zeros spare the next small frames that cost.
const ZEROS_BYTES: u64 = 64 << 10;

/// How long a commit hint waits for a frame to join, before it gets its own. Readers of a live log use only the entries
/// that a hint covers.
const HINT_AFTER: Duration = Duration::from_millis(250);

/// What the writer thread owns.
pub(crate) struct Writer {
    options: WalOptions,
    shared: Arc<Shared>,
    preallocator: Arc<Preallocator>,
    archiver: Option<Arc<Archiver>>,
    segments: Segments,
    chain: Chain,
    durable_through: Lsn,
    /// The last segment has been written to, if only with zeros, up to this position.
    zeroed_through: Lsn,
    durable_ticket: u64,
    /// The last frame announced an oversized frame.
    has_announced: bool,
    /// Frames that carry records were written since the last seal.
    needs_seal: bool,
    /// A scrub was running when the last frame completed.
    is_scrubbing: bool,
    /// How many bytes of records the last frame had.
    last_bytes: usize,
    busy_poll: BusyPoll,
    buffer: AlignedBuffer,
    compression: Compression,
    nonces: Nonces,
    pending: VecDeque<Queued>,
    spent: Vec<Queued>,
}

/// A frame that is written and not synced yet.
pub(crate) struct Written {
    bytes: u64,
    touched: Vec<Arc<LiveSegment>>,
}

impl Written {
    fn sync(&self) -> Result<(), WalError> {
        for segment in &self.touched {
            segment
                .file
                .sync()
                .map_err(|e| WalError::io("sync", segment.name(), e))?;
        }
        Ok(())
    }
}

/// What to do once a frame is durable: the callbacks to run and the counters to advance.
#[derive(Default)]
pub(crate) struct Completions {
    /// The newest append of each group in the frame.
    appends: BTreeMap<GroupId, Synced>,
    states: Vec<Synced>,
    durable_ticket: u64,
    records_count: u32,
    purges: bool,
}

/// Why the loop stops.
enum Stop {
    Closed,
    OutOfSpace,
}

/// How long the writer busy-polls for more work before it sleeps.
const POLL_TIME: Duration = Duration::from_micros(200);
/// It busy-polls only after a frame with at most this many bytes of records. A larger frame means more clients, which
/// need the CPUs.
const SMALL_FRAME_BYTES: usize = 1024;

impl Writer {
    pub(crate) fn new(
        options: WalOptions,
        shared: Arc<Shared>,
        preallocator: Arc<Preallocator>,
        archiver: Option<Arc<Archiver>>,
        segments: Segments,
        chain: Chain,
    ) -> Self {
        let compression = Compression::new(options.compress_from_bytes);
        Writer {
            options,
            shared,
            preallocator,
            archiver,
            segments,
            chain,
            durable_through: chain.lsn,
            zeroed_through: chain.lsn,
            durable_ticket: 0,
            has_announced: false,
            // The recovered frames may lack a seal. A new log needs a first frame, or it would look like a lost one.
            needs_seal: true,
            is_scrubbing: false,
            last_bytes: 0,
            busy_poll: BusyPoll::default(),
            buffer: AlignedBuffer::with_capacity(BUFFER_BYTES),
            compression,
            nonces: Nonces::default(),
            pending: VecDeque::new(),
            spent: Vec::new(),
        }
    }

    /// The thread's main loop.
    pub(crate) fn run(mut self) {
        if let Err(error) = crate::kernel::ask_for_short_slices() {
            tracing::debug!(%error, "cannot request short time slices for the log writer");
        }
        loop {
            match self.turn() {
                Ok(()) => {}
                Err(Stop::Closed) => return,
                Err(Stop::OutOfSpace) => {
                    // An orderly shutdown on a full disk. Nothing is damaged, and the unwritten operations were never
                    // reported durable.
                    let full = std::io::ErrorKind::StorageFull.into();
                    let error = WalError::io("extend", "the log", full);
                    self.shared.fail(error);
                    return;
                }
            }
        }
    }

    fn turn(&mut self) -> Result<(), Stop> {
        if self.pending.is_empty() {
            self.fetch()?;
        }
        let started = Instant::now();
        self.shared.lock().counters.sync_began = Some(started);
        // Dropping a callback wakes its waiter, so the callbacks must live until a failure has been reported.
        let completions = self.encode();
        self.write_and_sync(completions, started)?;
        if self.is_scrubbing && self.encode_filler() {
            self.write_and_sync(Completions::default(), Instant::now())?;
        }
        Ok(())
    }

    /// Writes and syncs what is in `buffer`, and completes it.
    fn write_and_sync(&mut self, completions: Completions, started: Instant) -> Result<(), Stop> {
        let written = match self.write() {
            Ok(Some(written)) => written,
            Ok(None) => return Err(Stop::OutOfSpace),
            Err(error) => return Err(self.give_up(error)),
        };
        if let Err(error) = written.sync() {
            return Err(self.give_up(error));
        }
        self.complete(completions, written.bytes, started.elapsed());
        Ok(())
    }

    fn give_up(&self, error: WalError) -> Stop {
        fail(&self.options.failure, &self.shared, error);
        Stop::Closed
    }

    /// Whether there is a frame to write. `seal` says whether a pending seal counts.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub(crate) fn is_due(&self, seal: bool) -> bool {
        let state = self.shared.lock();
        let is_failed = matches!(state.phase, Phase::Failed(_));
        let has_work = !self.pending.is_empty() || !state.queue.is_empty();
        !is_failed && (has_work || seal && self.needs_seal)
    }

    /// For a log without threads: writes the next frame and does not sync it. `None` if there is no space for it.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub(crate) fn write_queued(&mut self) -> Result<Option<(Completions, Written)>, WalError> {
        std::mem::swap(&mut self.shared.lock().queue, &mut self.spent);
        self.pending.extend(self.spent.drain(..));
        let completions = self.encode();
        Ok(self.write()?.map(|written| (completions, written)))
    }

    /// For a log without threads: syncs the frame from `write_queued` and completes it.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub(crate) fn sync_written(
        &mut self,
        completions: Completions,
        written: &Written,
    ) -> Result<(), WalError> {
        written.sync()?;
        self.complete(completions, written.bytes, Duration::ZERO);
        Ok(())
    }

    /// Busy-polls the queue briefly after a small frame. The client that waited for that frame may be about to write
    /// again, and a wake-up costs about as much as the whole spin. The spin yields to other threads.
    fn poll_queue(&mut self) {
        let was_small = (1..=SMALL_FRAME_BYTES).contains(&self.last_bytes);
        if !was_small || !self.shared.lock().may_busy_poll || !self.busy_poll.is_due() {
            return;
        }
        let began = Instant::now();
        let has_missed = loop {
            if !self.shared.lock().queue.is_empty() {
                break false;
            }
            if began.elapsed() >= POLL_TIME {
                break true;
            }
            std::thread::yield_now();
        };
        self.busy_poll.note(!has_missed);
    }

    /// Takes what is queued. Returns with nothing pending when a seal or a commit hint is due.
    fn fetch(&mut self) -> Result<(), Stop> {
        self.poll_queue();
        let mut state = self.shared.lock();
        let mut deadline = None;
        loop {
            if matches!(state.phase, Phase::Failed(_)) {
                return Err(Stop::Closed);
            }
            if !state.queue.is_empty() {
                std::mem::swap(&mut state.queue, &mut self.spent);
                drop(state);
                self.pending.extend(self.spent.drain(..));
                return Ok(());
            }
            let delay = if self.needs_seal {
                Some(self.options.seal_after)
            } else {
                (!state.hints.is_empty()).then_some(HINT_AFTER)
            };
            if !matches!(state.phase, Phase::Open) {
                return delay.map(drop).ok_or(Stop::Closed);
            }
            if state.is_rotating() {
                return Ok(());
            }
            let limit = delay.map(|delay| {
                let now = Instant::now();
                let due = *deadline.get_or_insert(now + delay);
                due.saturating_duration_since(now)
            });
            if limit == Some(Duration::ZERO) {
                return Ok(());
            }
            state = self.shared.wait(state, limit);
        }
    }

    /// Encodes the next frame from the pending operations into `buffer`, or a seal if there are none.
    fn encode(&mut self) -> Completions {
        let kept_bytes = if self.pending.is_empty() {
            BUFFER_BYTES
        } else {
            BUFFER_KEPT_BYTES
        };
        if self.buffer.capacity() > kept_bytes {
            self.buffer = AlignedBuffer::with_capacity(BUFFER_BYTES);
        }
        self.buffer.clear();
        self.buffer.resize(FRAME_HEADER_BYTES);
        let lsn = self.chain.lsn;
        let payload_bytes = self
            .pending
            .front()
            .map_or(0, |queued| first_bytes(&queued.op));
        // Recovery searches a limited distance after a damaged frame for proof that it was durable. An announcement
        // tells it to search farther, even if the oversized frame's own header is damaged.
        let announces = payload_bytes > in_memory(OVERSIZED_BYTES) && !self.has_announced;
        self.has_announced = announces;
        let begins_segment = lsn >= self.segments.end()
            || self
                .segments
                .list
                .last()
                .is_some_and(|last| last.header.first_frame == Some(lsn));
        let mut records = RecordWriter {
            buffer: &mut self.buffer,
            compression: &mut self.compression,
            checksums: crc32fast::Hasher::new(),
            count: 0,
        };
        begin_frame(&mut self.shared.lock(), &mut records, begins_segment);
        let mut completions = Completions::default();
        let mut applied = Vec::new();
        self.needs_seal = !self.pending.is_empty();
        if !announces {
            let frame_bytes_max = self.options.frame_bytes_max;
            encode_ops(
                &mut self.pending,
                frame_bytes_max,
                &mut records,
                &mut completions,
                &mut applied,
            );
        }
        completions.records_count = records.count;
        let records_checksum = records.checksums.finalize();
        let announced_blocks = if announces {
            blocks_of(payload_bytes)
        } else {
            0
        };
        self.finish_frame(
            completions.records_count,
            records_checksum,
            announced_blocks,
        );
        apply_to_disk_logs(&mut self.shared.lock(), &applied, lsn);
        completions
    }

    /// Puts the header before the records in `buffer`, and chains the next frame to it.
    fn finish_frame(&mut self, records_count: u32, records_checksum: u32, announced_blocks: u32) {
        let lsn = self.chain.lsn;
        let body_bytes = self.buffer.len() - FRAME_HEADER_BYTES;
        self.last_bytes = body_bytes;
        let header = FrameHeader {
            lsn,
            sequence: self.chain.sequence,
            body_bytes: u32::try_from(body_bytes)
                .expect("a frame holds at most its limit and one payload of 1 GiB"),
            records_count,
            records_checksum,
            previous_checksum: self.chain.checksum,
            durable_through: self.durable_through,
            nonce: self.nonce_at(lsn),
            announced_blocks,
        };
        let (bytes, checksum) = header.encode(&self.options.log_id);
        if let Some(place) = self.buffer.as_mut_slice().get_mut(..FRAME_HEADER_BYTES) {
            place.copy_from_slice(&bytes);
        }
        self.buffer.pad_to(in_memory(HEADER_BYTES));
        // The next frame starts where this one's padding ends. Any other length would break the chain.
        assert_eq!(
            on_disk(self.buffer.len()),
            header.extent(),
            "extent of the frame at {lsn}"
        );
        assert!(
            self.durable_through <= lsn,
            "{} durable at {lsn}",
            self.durable_through
        );
        let sequence = header.sequence + 1;
        self.chain = Chain {
            lsn: Lsn(lsn.0 + header.extent()),
            sequence,
            checksum,
        };
    }

    /// The nonce of the segment in which a frame at `lsn` begins: the one in use, or the next to be.
    fn nonce_at(&mut self, lsn: Lsn) -> u64 {
        match self.segments.find(lsn) {
            Some(segment) => segment.header.nonce,
            None => self.nonces.draw_next(),
        }
    }

    /// How many zeros to write after the frame in `buffer`. They never extend past the last segment.
    fn zeros_behind(&self) -> u64 {
        let (frame_end, end) = (self.chain.lsn.0, self.segments.end().0);
        let is_small = on_disk(self.buffer.len()) < ZEROS_BYTES / 4;
        let zeros_bytes = ZEROS_BYTES.min(self.options.segment_bytes / 4) & !(HEADER_BYTES - 1);
        if is_small && frame_end > self.zeroed_through.0 && frame_end + zeros_bytes < end {
            zeros_bytes
        } else {
            0
        }
    }

    /// Writes the frame in `buffer`, taking new segments where it goes past the last. `None` if the log closed while it waited
    /// for one.
    fn write(&mut self) -> Result<Option<Written>, WalError> {
        let mut lsn = Lsn(self.chain.lsn.0 - on_disk(self.buffer.len()));
        let zeros_bytes = self.zeros_behind();
        self.buffer
            .resize(self.buffer.len() + in_memory(zeros_bytes));
        let bytes = self.buffer.as_slice();
        let mut written = on_disk(bytes.len());
        let mut rest = bytes;
        let mut touched: Vec<Arc<LiveSegment>> = Vec::with_capacity(1);
        while !rest.is_empty() {
            if lsn >= self.segments.end() {
                let Some(spare) = self.preallocator.take() else {
                    return Ok(None);
                };
                self.assert_follows(spare.sequence, lsn);
                let is_frame_start = rest.len() == bytes.len();
                let header = SegmentHeader {
                    sequence: spare.sequence,
                    segment_bytes: spare.size_bytes,
                    nonce: self.nonces.take(),
                    log_id: self.options.log_id,
                    base: lsn,
                    first_frame: first_frame(lsn, is_frame_start, self.chain.lsn, spare.size_bytes),
                    first_frame_sequence: self.chain.sequence - u64::from(is_frame_start),
                    previous_checksum: if is_frame_start {
                        previous_checksum(bytes)
                    } else {
                        self.chain.checksum
                    },
                    durable_through: self.durable_through,
                };
                let segment = Arc::new(LiveSegment {
                    header,
                    file: spare.file,
                });
                write(&segment, &segment.header.encode(), 0)?;
                written += HEADER_BYTES;
                self.zeroed_through = Lsn(lsn.0 + spare.zeroed_bytes.saturating_sub(HEADER_BYTES));
                self.segments.list.push(segment);
            }
            let Some(segment) = self.segments.find(lsn) else {
                return Err(WalError::OutsideLog(lsn));
            };
            let room = in_memory(segment.end().0 - lsn.0).min(rest.len());
            // Fill a segment only once the next one exists. Recovery relies on this to detect that the newest files are
            // missing.
            if lsn.0 + on_disk(room) == self.segments.end().0 && !self.preallocator.has_next() {
                return Ok(None);
            }
            let (piece, behind) = rest.split_at(room);
            write(segment, piece, segment.offset_of(lsn))?;
            touched.push(Arc::clone(segment));
            rest = behind;
            lsn = Lsn(lsn.0 + on_disk(room));
        }
        self.zeroed_through = self.zeroed_through.max(lsn);
        Ok(Some(Written {
            bytes: written,
            touched,
        }))
    }

    /// Recovery takes a gap in segment numbers or stream positions for a lost file.
    fn assert_follows(&self, sequence: u64, base: Lsn) {
        if let Some(last) = self.segments.list.last() {
            assert_eq!(
                sequence,
                last.header.sequence + 1,
                "number of a new segment"
            );
            assert_eq!(base, last.end(), "start of segment {sequence}");
        }
    }

    /// Completes a durable frame: runs its callbacks, evicts durable entries from memory, and retires purged segments.
    fn complete(&mut self, completions: Completions, written_bytes: u64, took: Duration) {
        let (durable, end) = (self.chain.lsn, self.segments.end());
        assert!(
            self.durable_through < durable,
            "the frame that ends at {durable} was durable already"
        );
        assert!(
            durable <= end,
            "{durable} is durable, but the segments end at {end}"
        );
        self.durable_through = durable;
        // A seal, or a frame with only a part of an append, completes no operation.
        self.durable_ticket = self.durable_ticket.max(completions.durable_ticket);
        // A seal means that the log was idle, so readers have caught up and the tail can go. Later readers use the
        // files.
        let tail_bytes_max = if self.needs_seal {
            self.options.tail_bytes_max
        } else {
            0
        };
        {
            let mut state = self.shared.lock();
            let state = &mut *state;
            let counters = &mut state.counters;
            counters.written_bytes += written_bytes;
            counters.syncs_count += 1;
            counters.records_count += u64::from(completions.records_count);
            counters.sync_last = took;
            counters.sync_began = None;
            counters.sync_max = counters.sync_max.max(took);
            counters.sync_durations.record(took);
            counters.sync_average = (counters.sync_average * 7 + took) / 8;
            counters.durable_through = self.durable_through;
            counters.tail_bytes = evict(&mut state.groups, tail_bytes_max, self.durable_ticket);
            self.is_scrubbing = state.scrub_before > 0;
            let stream = (completions.purges || self.is_scrubbing).then(|| self.segments.clone());
            let retired = match stream {
                Some(_) => retire(&mut self.segments, self.durable_through, state),
                None => Vec::new(),
            };
            if !retired.is_empty() || state.segments.list.len() != self.segments.list.len() {
                state.segments = Arc::new(self.segments.clone());
            }
            // Under the lock, so that a segment that has left the log is always in some queue.
            if let Some(stream) = stream.filter(|_| !retired.is_empty()) {
                self.hand_over(retired, stream);
            }
        }
        for callback in completions
            .states
            .into_iter()
            .chain(completions.appends.into_values())
        {
            callback();
        }
    }

    /// Passes retired segments on for archiving or recycling. `stream` is the log that still had them.
    fn hand_over(&self, retired: Vec<Arc<LiveSegment>>, stream: Segments) {
        let Some(archiver) = &self.archiver else {
            return self.preallocator.retire(retired);
        };
        let stream = Arc::new(stream);
        archiver.put(retired.into_iter().map(|segment| {
            let stream = Arc::clone(&stream);
            PurgedSegment { segment, stream }
        }));
    }
}

/// Removes the leading segments that no group needs. The new first segment must have a durable first frame, because its
/// checkpoints replace everything before it.
fn retire(segments: &mut Segments, durable: Lsn, state: &State) -> Vec<Arc<LiveSegment>> {
    let needed = state
        .groups
        .values()
        .filter_map(|group| group.disk.first_needed())
        .min();
    let needed = needed.unwrap_or(durable);
    let may_be_first = |segment: &Arc<LiveSegment>| {
        segment
            .header
            .first_frame
            .is_some_and(|first| first <= needed && first < durable)
    };
    let first = segments.list.iter().rposition(may_be_first).unwrap_or(0);
    let retired: Vec<_> = segments.list.drain(..first).collect();
    if let Some(end) = retired.last().map(|last| last.end()) {
        assert!(
            end <= needed,
            "retiring up to {end}, but {needed} is still needed"
        );
    }
    retired
}

/// The first frame start in a new segment at `base`, while a frame that ends at `frame_end` is being written. It is
/// `base` if that frame starts there, otherwise `frame_end`, or `None` if the frame covers the whole segment.
fn first_frame(base: Lsn, is_frame_start: bool, frame_end: Lsn, segment_bytes: u64) -> Option<Lsn> {
    let end = base.0 + segment_bytes - HEADER_BYTES;
    let first = if is_frame_start { base } else { frame_end };
    (first.0 < end).then_some(first)
}

/// The checksum of the frame before the one in these bytes.
fn previous_checksum(frame: &[u8]) -> u32 {
    const AT: usize = 16;
    frame
        .get(AT..AT + 4)
        .and_then(|b| b.try_into().ok())
        .map_or(0, u32::from_le_bytes)
}

fn write(segment: &LiveSegment, bytes: &[u8], offset: u64) -> Result<(), WalError> {
    let (end, size) = (offset + on_disk(bytes.len()), segment.header.segment_bytes);
    assert!(
        end <= size,
        "a write up to byte {end} of a segment of {size} bytes"
    );
    segment
        .file
        .write_at(bytes, offset)
        .map_err(|e| WalError::io("write", segment.name(), e))
}

/// Handles a failed write or sync according to `policy`. The log reports nothing as durable afterwards.
pub(crate) fn fail(policy: &Failure, shared: &Shared, error: WalError) {
    tracing::error!(%error, "the log has failed; no further write can be made durable");
    match policy {
        // Abort without waking the waiters. Their own errors would hide the cause.
        Failure::Abort => {
            // One write, so that it does not interleave with another thread's output.
            let message = format!(
                "holdfast: the write-ahead log has failed: {error}. Aborting, because the state of the \
                 disk is unknown. A restart recovers every acknowledged write.\n"
            );
            drop(std::io::stderr().write_all(message.as_bytes()));
            std::process::abort();
        }
        Failure::Call(observer) => {
            shared.fail(error.clone());
            observer(&error);
        }
    }
}

/// Generates nonces from the random seed of the standard library's hash maps.
#[derive(Default)]
struct Nonces {
    next: Option<u64>,
}

impl Nonces {
    /// The nonce of the next segment, before the segment is taken.
    fn draw_next(&mut self) -> u64 {
        *self.next.get_or_insert_with(|| {
            use std::hash::{BuildHasher, Hasher};
            std::hash::RandomState::new().build_hasher().finish()
        })
    }

    fn take(&mut self) -> u64 {
        let nonce = self.draw_next();
        self.next = None;
        nonce
    }
}
