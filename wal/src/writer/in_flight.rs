//! The frames whose writes have begun, and which are not complete yet. All writer threads share them.
//!
//! Invariants: writes return in any order, but frames complete in log order, each with its own end. No two writes in
//! flight cover the same bytes. No frame completes after a write has failed.
//!
//! Callbacks run under this lock, which orders them. It is taken before the state's lock, and only by writer threads.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::pacing::{FRAMES_MAX, Pacing, Start};
use super::{Completions, Stopped, fail};
use crate::mutants::{Mutant, has};
use crate::replay::evict;
use crate::state::Shared;
use crate::{Failure, Lsn, WalError};

/// The frames in flight.
pub(crate) struct InFlight {
    shared: Arc<Shared>,
    failure: Failure,
    queue: Mutex<Queue>,
    changed: Condvar,
}

struct Queue {
    /// In log order.
    frames: VecDeque<Frame>,
    durable_through: Lsn,
    durable_ticket: u64,
    pacing: Pacing,
    is_awaited: bool,
    has_failed: bool,
}

struct Frame {
    place: Place,
    completions: Completions,
    start: Start,
    /// `None` in a simulation, which must not depend on real time.
    began: Option<Instant>,
    /// Set once its write has returned.
    written_bytes: Option<u64>,
}

/// The part of the stream that a write covers.
pub(super) struct Place {
    pub(super) frame: Range<Lsn>,
    /// The zeros behind the frame.
    pub(super) zeros_bytes: u64,
}

impl InFlight {
    pub(super) fn new(shared: Arc<Shared>, failure: Failure, durable_through: Lsn) -> Self {
        let queue = Queue {
            frames: VecDeque::new(),
            durable_through,
            durable_ticket: 0,
            pacing: Pacing::new(Instant::now()),
            is_awaited: false,
            has_failed: false,
        };
        Self {
            shared,
            failure,
            queue: Mutex::new(queue),
            changed: Condvar::new(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The end of the last complete frame.
    pub(super) fn durable_through(&self) -> Lsn {
        self.lock().durable_through
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lock().frames.is_empty()
    }

    /// Whether it is safe to start another frame.
    #[cfg(any(test, feature = "simulated-disk"))]
    pub(crate) fn has_room(&self) -> bool {
        self.lock().has_room()
    }

    pub(super) fn is_writing_zeros(&self) -> bool {
        self.lock().is_writing_zeros()
    }

    /// Waits until another frame may start.
    pub(super) fn wait_for_room(&self) -> Result<(), Stopped> {
        self.wait(|queue| {
            let may_overlap = self.shared.is_overlapping() && queue.has_room();
            may_overlap.then(|| queue.pacing.delay(Instant::now()))
        })
    }

    /// Waits until all frames are complete.
    pub(super) fn drain(&self) -> Result<(), Stopped> {
        self.wait(|_| None)
    }

    /// Waits until no frame is in flight, or until `time_left` is zero.
    fn wait(&self, time_left: impl Fn(&Queue) -> Option<Duration>) -> Result<(), Stopped> {
        let mut queue = self.lock();
        while !queue.frames.is_empty() {
            let limit = time_left(&queue).unwrap_or(Duration::MAX);
            if limit.is_zero() {
                break;
            }
            queue.is_awaited = true;
            let waited = self.changed.wait_timeout(queue, limit);
            queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            queue.is_awaited = false;
        }
        queue.check()
    }

    /// Adds the next frame, just before its write.
    pub(super) fn begin(
        &self,
        place: Place,
        completions: Completions,
        began: Option<Instant>,
    ) -> Result<(), Stopped> {
        let mut queue = self.lock();
        queue.check()?;
        assert!(queue.has_room(), "no room for {:?}", place.frame);
        if let Some(now) = began {
            let bytes = place.frame.end.0 - place.frame.start.0 + place.zeros_bytes;
            let iops = self.shared.overlap_iops.load(Ordering::Relaxed);
            queue.pacing.note_start(bytes, iops, now);
        }
        let start = if queue.frames.is_empty() {
            self.shared.lock().counters.sync_began = began;
            Start::Alone
        } else {
            Start::Overlapped
        };
        queue.frames.push_back(Frame {
            place,
            completions,
            start,
            began,
            written_bytes: None,
        });
        Ok(())
    }

    /// Takes the result of writing the frame at `lsn` durably.
    pub(super) fn report(&self, lsn: Lsn, written: Result<u64, WalError>) {
        match written {
            Ok(written_bytes) => self.finish(lsn, written_bytes),
            Err(error) => _ = self.give_up(error),
        }
    }

    /// Notes that the frame at `lsn` is on disk, and completes the frames that no longer wait for an earlier one.
    pub(super) fn finish(&self, lsn: Lsn, written_bytes: u64) {
        let mut guard = self.lock();
        let queue = &mut *guard;
        let is_it = |frame: &&mut Frame| frame.place.frame.start == lsn;
        let Some(frame) = queue.frames.iter_mut().find(is_it) else {
            return; // Another write has failed.
        };
        frame.written_bytes = Some(written_bytes);
        if let Some(began) = frame.began {
            let (now, pacing) = (Instant::now(), &mut queue.pacing);
            pacing.note_end(frame.start, written_bytes, now - began, now);
            let has_budget = self.shared.overlap_iops.load(Ordering::Relaxed) > 0;
            self.shared
                .set_overlapping(has_budget && pacing.should_overlap(now));
        }
        let is_durable = |frame: &mut Frame| {
            if has(Mutant::FramesCompleteTogether) {
                return true;
            }
            frame.written_bytes.is_some()
        };
        while let Some(frame) = queue.frames.pop_front_if(is_durable) {
            self.complete(queue, frame);
        }
        let is_awaited = queue.is_awaited;
        drop(guard);
        if is_awaited {
            self.changed.notify_one();
        }
    }

    /// Counts a durable frame, evicts durable entries from memory, and runs its callbacks.
    fn complete(&self, queue: &mut Queue, frame: Frame) {
        let (Range { start, end }, completions) = (frame.place.frame, frame.completions);
        assert_eq!(start, queue.durable_through, "start of a durable frame");
        queue.durable_through = end;
        // A seal, or a frame with only a part of an append, completes no operation.
        queue.durable_ticket = queue.durable_ticket.max(completions.durable_ticket);
        let took = frame.began.map(|at| at.elapsed()).unwrap_or_default();
        {
            let state = &mut *self.shared.lock();
            let counters = &mut state.counters;
            counters.written_bytes += frame.written_bytes.unwrap_or(0);
            counters.syncs_count += 1;
            counters.overlapped_count += u64::from(frame.start == Start::Overlapped);
            counters.records_count += u64::from(completions.records_count);
            counters.sync_last = took;
            counters.sync_began = queue.frames.front().and_then(|oldest| oldest.began);
            counters.sync_max = counters.sync_max.max(took);
            counters.sync_durations.record(took);
            counters.sync_average = (counters.sync_average * 7 + took) / 8;
            counters.durable_through = end;
            let kept_bytes = completions.tail_bytes_max;
            counters.tail_bytes = evict(&mut state.groups, kept_bytes, queue.durable_ticket);
        }
        let appends = completions.appends.into_values();
        for callback in completions.states.into_iter().chain(appends) {
            callback();
        }
    }

    /// Ends the log after a failed write or sync.
    pub(crate) fn give_up(&self, error: WalError) -> Stopped {
        self.abandon(|| fail(&self.failure, &self.shared, error))
    }

    /// Drops all frames. That wakes the waiters of their callbacks, so `report` first records the cause.
    pub(super) fn abandon(&self, report: impl FnOnce()) -> Stopped {
        let mut queue = self.lock();
        if !std::mem::replace(&mut queue.has_failed, true) {
            report();
        }
        queue.frames.clear();
        self.changed.notify_one();
        Stopped
    }
}

impl Queue {
    fn has_room(&self) -> bool {
        self.frames.len() < usize::from(FRAMES_MAX) && !self.is_writing_zeros()
    }

    /// The next frame belongs where the zeros go. If they reached the disk after it, they would erase it.
    fn is_writing_zeros(&self) -> bool {
        if has(Mutant::ZerosEraseFrame) {
            return false;
        }
        let writes_zeros =
            |last: &Frame| last.place.zeros_bytes > 0 && last.written_bytes.is_none();
        self.frames.back().is_some_and(writes_zeros)
    }

    const fn check(&self) -> Result<(), Stopped> {
        if self.has_failed {
            Err(Stopped)
        } else {
            Ok(())
        }
    }
}
