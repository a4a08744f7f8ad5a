//! The state that callers share with the writer: the groups and the operation queue.
//!
//! One lock protects it, and is never held during I/O or callbacks. The callers bound the queue: Raft limits the
//! entries in flight, and every queued payload is shared with the in-memory tail.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::replay::Groups;
use crate::segments::{LiveSegment, Segments};
use crate::{Entry, GroupId, LogPosition, Lsn, Synced, WalError};

/// An operation to be logged.
pub(crate) enum Op {
    Append {
        group: GroupId,
        entries: Vec<Entry>,
        on_synced: Synced,
    },
    State {
        group: GroupId,
        state: Bytes,
        on_synced: Synced,
    },
    Truncate {
        group: GroupId,
        index: Option<u64>,
    },
    Purge {
        group: GroupId,
        upto: LogPosition,
    },
}

/// An operation and its ticket. Tickets increase in queue order.
pub(crate) struct Queued {
    pub(crate) ticket: u64,
    pub(crate) op: Op,
}

/// Whether the log accepts operations.
#[derive(Debug, Clone)]
pub(crate) enum Phase {
    Open,
    Closing,
    Failed(WalError),
}

/// Counters that the writer keeps.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counters {
    pub(crate) written_bytes: u64,
    pub(crate) syncs_count: u64,
    pub(crate) overlapped_count: u64,
    pub(crate) records_count: u64,
    pub(crate) sync_last: Duration,
    /// Of the oldest frame in flight.
    pub(crate) sync_began: Option<Instant>,
    /// What a simulation, whose syncs take no real time, says of the oldest one.
    pub(crate) simulated_sync_running: Duration,
    pub(crate) sync_max: Duration,
    pub(crate) sync_average: Duration,
    pub(crate) sync_durations: crate::Durations,
    pub(crate) durable_through: Lsn,
    pub(crate) tail_bytes: usize,
}

/// What the lock protects.
pub(crate) struct State {
    pub(crate) groups: Groups,
    pub(crate) queue: Vec<Queued>,
    pub(crate) next_ticket: u64,
    pub(crate) hints: BTreeSet<GroupId>,
    /// A scrub or a rotation wants the log to begin with this segment or a later one; 0 if there is none.
    pub(crate) scrub_before: u64,
    /// What the scrub and the rotation each want. The later segment counts.
    wanted_before: (u64, u64),
    pub(crate) phase: Phase,
    pub(crate) writer_waits: bool,
    /// See [`crate::Wal::allow_busy_poll`].
    pub(crate) may_busy_poll: bool,
    /// The writer waits without a time limit.
    writer_is_idle: bool,
    pub(crate) counters: Counters,
    pub(crate) segments: Arc<Segments>,
}

/// The state, its lock, and how the writer is woken.
pub(crate) struct Shared {
    state: Mutex<State>,
    work: Condvar,
    /// See [`crate::Wal::allow_overlap`].
    pub(crate) overlap_iops: AtomicU32,
    is_overlapping: AtomicBool,
    /// See [`crate::Wal::overlapping_bytes`].
    pub(crate) copied_bytes: AtomicUsize,
}

impl Shared {
    pub(crate) fn new(groups: Groups, segments: Segments) -> Self {
        let state = State {
            groups,
            queue: Vec::new(),
            next_ticket: 1,
            hints: BTreeSet::new(),
            scrub_before: 0,
            wanted_before: (0, 0),
            phase: Phase::Open,
            writer_waits: false,
            may_busy_poll: false,
            writer_is_idle: false,
            counters: Counters::default(),
            segments: Arc::new(segments),
        };
        Shared {
            state: Mutex::new(state),
            work: Condvar::new(),
            overlap_iops: AtomicU32::new(0),
            is_overlapping: AtomicBool::new(false),
            copied_bytes: AtomicUsize::new(0),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        // A poisoned lock means a bug that the panicking thread reports. The state itself is never left half updated.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a frame may currently start before the previous one is complete.
    pub(crate) fn is_overlapping(&self) -> bool {
        self.is_overlapping.load(Ordering::Relaxed)
    }

    pub(crate) fn set_overlapping(&self, is_overlapping: bool) {
        self.is_overlapping.store(is_overlapping, Ordering::Relaxed);
    }

    /// Queues `op` and wakes the writer if it sleeps.
    pub(crate) fn push(&self, mut state: MutexGuard<'_, State>, op: Op) {
        let ticket = state.next_ticket;
        state.next_ticket += 1;
        state.queue.push(Queued { ticket, op });
        self.wake(state);
    }

    /// Marks the group's hint as unwritten. A busy writer finds it by itself, so only an idle one is woken.
    pub(crate) fn push_hint(&self, mut state: MutexGuard<'_, State>, group: GroupId) {
        state.hints.insert(group);
        if state.writer_is_idle {
            self.wake(state);
        }
    }

    /// Sets the scrub's part of `scrub_before`, and wakes the writer.
    pub(crate) fn set_scrub_before(&self, sequence: u64) {
        let mut state = self.lock();
        state.wanted_before.0 = sequence;
        state.scrub_before = sequence.max(state.wanted_before.1);
        self.wake(state);
    }

    /// The same for a rotation.
    pub(crate) fn set_rotate_before(&self, sequence: u64) {
        let mut state = self.lock();
        state.wanted_before.1 = sequence;
        state.scrub_before = sequence.max(state.wanted_before.0);
        self.wake(state);
    }

    /// Stops accepting operations.
    pub(crate) fn close(&self) {
        let mut state = self.lock();
        if matches!(state.phase, Phase::Open) {
            state.phase = Phase::Closing;
        }
        self.wake(state);
    }

    /// Marks the log as failed. The first error wins.
    pub(crate) fn fail(&self, error: WalError) {
        let mut state = self.lock();
        if !matches!(state.phase, Phase::Failed(_)) {
            state.phase = Phase::Failed(error);
        }
        self.wake(state);
    }

    fn wake(&self, mut state: MutexGuard<'_, State>) {
        // The flag is cleared here, so that a burst of appends costs one wake-up and not one each.
        let waits = std::mem::take(&mut state.writer_waits);
        drop(state);
        if waits {
            self.work.notify_one();
        }
    }

    /// Sleeps until there is something to write or `limit` has passed. Only the writer calls this.
    pub(crate) fn wait<'a>(
        &self,
        mut state: MutexGuard<'a, State>,
        limit: Option<Duration>,
    ) -> MutexGuard<'a, State> {
        state.writer_waits = true;
        state.writer_is_idle = limit.is_none();
        let mut state = match limit {
            None => self
                .work
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner),
            Some(limit) => {
                self.work
                    .wait_timeout(state, limit)
                    .unwrap_or_else(PoisonError::into_inner)
                    .0
            }
        };
        state.writer_waits = false;
        state
    }
}

impl State {
    /// Whether a scrub still waits for the first frame of its segment to be durable.
    pub(crate) fn is_rotating(&self) -> bool {
        let is_begun = |segment: &Arc<LiveSegment>| {
            let header = &segment.header;
            let is_durable = |first| first < self.counters.durable_through;
            header.sequence >= self.scrub_before && header.first_frame.is_some_and(is_durable)
        };
        self.scrub_before > 0 && !self.segments.list.iter().rev().any(is_begun)
    }

    /// Fails if the log is closing or has failed.
    pub(crate) fn check_open(&self) -> Result<(), WalError> {
        match &self.phase {
            Phase::Open => Ok(()),
            Phase::Closing => Err(WalError::Closed),
            Phase::Failed(error) => Err(WalError::Failed {
                reason: error.to_string(),
            }),
        }
    }
}
