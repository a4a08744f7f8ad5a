//! The group commit policy: when to seal the open batch, and how to spend the wait for its fsync.
//! The task that follows the policy is `node::tasks::commit`.
//!
//! A batch has a fixed cost whatever it holds: three thread wake-ups and one disk write. Clients
//! that waited for the same fsync send their next writes at about the same time, so the batch
//! stays open while each poll of the sockets brings another write. It stays open longer while all
//! its clients are in the middle of a pipeline, whose end they wait for anyway. Many clients that
//! write without a pause do better in two alternating groups: see `double_buffer`.

mod double_buffer;

use std::rc::Rc;
use std::task::Waker;
use std::time::Instant;

use holdfast_wal::BusyPoll;
use tokio::sync::Notify;

use crate::client::session::Session;
use crate::platform::clock;
use crate::raft_group::RaftGroup;
use double_buffer::DoubleBuffer;

/// With at most this many clients waiting for a commit, busy-polling beats sleeping.
const FEW_WAITERS_MAX: usize = 4;

/// The state of the group commit in the current event-loop iteration.
#[derive(Debug, Default)]
pub(crate) struct GroupCommit {
    /// Wakes the task that seals batches.
    sealer: Option<Waker>,
    is_scheduled: bool,
    /// Notified when a sealed batch is worth a busy-poll.
    poll_begins: Rc<Notify>,
    /// `holdfast-busy-poll`.
    may_busy_poll: bool,
    /// Learns whether busy-polling pays off on this disk.
    busy_poll: BusyPoll,
    double_buffer: DoubleBuffer,
}

/// How a busy-poll for a commit ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PollOutcome {
    Committed,
    TimedOut,
}

impl GroupCommit {
    /// Schedules the sealing task to run after all tasks that are ready now.
    pub(crate) fn schedule(&mut self) {
        if !self.is_scheduled
            && let Some(sealer) = &self.sealer
        {
            self.is_scheduled = true;
            sealer.wake_by_ref();
        }
    }

    /// Registers the sealing task. Returns whether it is scheduled already.
    pub(crate) fn register_sealer(&mut self, waker: &Waker) -> bool {
        let is_registered = || {
            let sealer = self.sealer.as_ref();
            sealer.is_some_and(|sealer| sealer.will_wake(waker))
        };
        if !self.is_scheduled && !is_registered() {
            self.sealer = Some(waker.clone());
        }
        self.is_scheduled
    }

    /// The sealing task is running: later effects must schedule it again.
    pub(crate) const fn unschedule(&mut self) {
        self.is_scheduled = false;
    }

    /// Notified when the command thread should busy-poll for a commit.
    pub(crate) fn poll_begins(&self) -> Rc<Notify> {
        Rc::clone(&self.poll_begins)
    }

    pub(crate) fn record_busy_poll(&mut self, outcome: PollOutcome) {
        self.busy_poll.note(outcome == PollOutcome::Committed);
    }

    /// Whether the writers currently alternate in two groups.
    pub(crate) fn is_double_buffering(&self) -> bool {
        self.double_buffer.is_active(clock::now())
    }
}

/// Schedules the seal for new effects. A batch that has reached its target size is sealed at once.
pub(crate) fn on_effects(group: &mut RaftGroup) {
    if group.replication.batch_is_large() {
        group.seal_batch();
    }
    group.group_commit.schedule();
}

/// Counts a connection's time slice. Returns whether the open batch now holds one of the two
/// groups of writers, and should be sealed with [`seal_early`].
pub(crate) fn end_time_slice(
    group: &mut RaftGroup,
    session: &mut Session,
    commands_count: usize,
    now: Instant,
) -> bool {
    group.replication.end_time_slice();
    let group_commit = &mut group.group_commit;
    let batch = group.keyspace.dirty.filling();
    commands_count > 0
        && session.out.is_holding()
        && group_commit
            .double_buffer
            .add(&mut session.writer_mark, commands_count, batch, now)
}

/// Seals the open batch before the event-loop iteration ends.
pub(crate) fn seal_early(group: &mut RaftGroup) {
    group.replication.seal_early(&mut group.keyspace);
}

/// Starts a busy-poll for the batch that was just sealed, if few clients wait for it. A wake-up
/// would add a quarter to their latency.
pub(crate) fn on_sealed(group: &mut RaftGroup, waiters_count: usize) {
    if are_few(waiters_count) && should_busy_poll(group) {
        group.group_commit.poll_begins.notify_waiters();
    }
}

/// Whether some clients wait for a commit, and few enough to busy-poll for them.
pub(crate) fn are_few(waiters_count: usize) -> bool {
    (1..=FEW_WAITERS_MAX).contains(&waiters_count)
}

/// Whether to busy-poll for the next commit. Single nodes only: a replicated commit takes longer, and
/// needs the CPU.
pub(crate) fn should_busy_poll(group: &mut RaftGroup) -> bool {
    group.group_commit.may_busy_poll
        && group.replication.commits_locally()
        && group.group_commit.busy_poll.is_due()
}

/// Applies `holdfast-busy-poll`.
pub(crate) fn allow_busy_poll(group: &mut RaftGroup, is_allowed: bool) {
    group.group_commit.may_busy_poll = is_allowed;
    group.raft().wal().allow_busy_poll(is_allowed);
}

/// Whether the open batch should wait for the rest of its group of writers. Single nodes only:
/// in a cluster, replication needs the CPU meanwhile.
pub(crate) fn awaits_writers(group: &RaftGroup) -> bool {
    let group_commit = &group.group_commit;
    let batch = group.keyspace.dirty.filling();
    group.replication.commits_locally()
        && group_commit.is_double_buffering()
        && !group_commit.double_buffer.is_filled(batch)
}
