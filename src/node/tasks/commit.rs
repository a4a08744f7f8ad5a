//! The group commit task: seals the effects of one event-loop iteration into one batch, which is
//! one log entry and one fsync. `raft_group::group_commit` holds the policy.

use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use holdfast_raft::Events;

use super::snapshot;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::effects::changes;
use crate::node::push::{replicas, tracking};
use crate::platform::clock;
use crate::raft_group::group_commit::{self, PollOutcome};

/// How long the first write of a batch waits for others: about the time of one fsync.
const LINGER_MAX: Duration = Duration::from_micros(500);
/// The same while only pipelines wait for the batch, and each has more commands to run.
const PIPELINE_LINGER_MAX: Duration = Duration::from_millis(2);
/// An incomplete group of writers is awaited while its writes arrive at most this far apart.
const WRITER_GAP_MAX: Duration = Duration::from_micros(100);
/// How long the command thread busy-polls for a commit before it sleeps.
const BUSY_POLL_MAX: Duration = Duration::from_micros(700);

/// Seals batches until the process exits. The first effect of a batch schedules this task behind
/// all connections that are ready.
pub(crate) async fn run(shared: Shared) {
    loop {
        poll_fn(|context| {
            let mut core = shared.borrow_mut();
            if core
                .group
                .group_commit_mut()
                .register_sealer(context.waker())
            {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        linger(&shared).await;
        seal(&mut shared.borrow_mut());
    }
}

/// Seals the open batch and proposes it to Raft.
pub(crate) fn seal(core: &mut Core) {
    assert!(
        !core.execution.is_inside_command(),
        "a batch is sealed only between commands"
    );
    assert!(
        !core.execution.scripts().is_busy() || core.group.replication().is_held_open(),
        "the batch of a suspended script is not held open"
    );
    core.group.group_commit_mut().unschedule();
    changes::append(core);
    replicas::feed(core);
    tracking::send_broadcasts(core);
    core.group.seal_batch();
    let waiters_count = core.clients.commit_waiters_count();
    group_commit::on_sealed(&mut core.group, waiters_count);
    snapshot::start_if_requested(core);
}

/// Ends a connection's time slice, in which it ran `commands_count` commands.
pub(crate) fn end_time_slice(core: &mut Core, session: &mut Session, commands_count: usize) {
    let now = core.execution.command_began();
    if group_commit::end_time_slice(&mut core.group, session, commands_count, now) {
        changes::append(core);
        replicas::feed(core);
        group_commit::seal_early(&mut core.group);
    }
}

/// Keeps the batch open while none of its clients is done, and then while each poll of the sockets
/// adds to it.
async fn linger(shared: &Shared) {
    let began = clock::now();
    while is_filled_by_pipelines(&shared.borrow()) && clock::elapsed(began) < PIPELINE_LINGER_MAX {
        serve_connections(shared).await;
    }
    let (mut seen_bytes, mut grew) = (0, began);
    while clock::elapsed(began) < LINGER_MAX {
        let open_bytes = growable_batch_bytes(&shared.borrow());
        match open_bytes {
            Some(bytes) if bytes > seen_bytes => (seen_bytes, grew) = (bytes, clock::now()),
            Some(_)
                if clock::elapsed(grew) < WRITER_GAP_MAX
                    && group_commit::awaits_writers(&shared.borrow().group) =>
            {
                std::thread::yield_now();
            }
            _ => return,
        }
        serve_connections(shared).await;
    }
}

async fn serve_connections(shared: &Shared) {
    // The runtime polls its own sockets before it resumes this task.
    shared.borrow().clients.io_threads().receive_wakeups();
    tokio::task::yield_now().await;
}

fn is_filled_by_pipelines(core: &Core) -> bool {
    let batch = core.group.keyspace().dirty.filling();
    core.clients.are_all_pipelining(batch) && core.group.replication().may_seal()
}

/// The size of the open batch, if it could be sealed now and some client could still add to it.
fn growable_batch_bytes(core: &Core) -> Option<usize> {
    let replication = core.group.replication();
    let may_grow = core.clients.commit_waiters_count() < core.clients.sessions().len();
    (may_grow && replication.may_seal()).then(|| replication.effects.bytes())
}

/// Waits until Raft has events.
pub(crate) async fn await_events(shared: &Shared, events: &Events) {
    let poll_begins = shared.borrow().group.group_commit().poll_begins();
    // Busy-poll between the two groups of writers. A wake-up would move this thread to the
    // waker's CPU even when another CPU is idle.
    let is_double_buffering = shared.borrow().group.group_commit().is_double_buffering();
    if is_double_buffering && group_commit::should_busy_poll(&mut shared.borrow_mut().group) {
        busy_poll(shared, events).await;
    }
    loop {
        tokio::select! {
            biased;
            () = events.ready() => return,
            () = poll_begins.notified() => busy_poll(shared, events).await,
        }
    }
}

/// Serves the sockets without sleeping until Raft has events, for [`BUSY_POLL_MAX`] at most.
async fn busy_poll(shared: &Shared, events: &Events) {
    let began = clock::now();
    let outcome = loop {
        if events.is_ready() {
            break PollOutcome::Committed;
        }
        if clock::elapsed(began) >= BUSY_POLL_MAX {
            break PollOutcome::TimedOut;
        }
        if !is_worth_polling(&shared.borrow()) {
            return;
        }
        std::thread::yield_now();
        tokio::task::yield_now().await;
    };
    let mut core = shared.borrow_mut();
    core.group.group_commit_mut().record_busy_poll(outcome);
}

fn is_worth_polling(core: &Core) -> bool {
    group_commit::are_few(core.clients.commit_waiters_count())
        || core.group.group_commit().is_double_buffering()
}
