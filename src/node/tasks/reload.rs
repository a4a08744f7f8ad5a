//! Carries out a reload, after a rollback or a snapshot from the leader: waits until the old keys
//! are freed, and builds the new keyspace on other threads.

use std::sync::Arc;
use std::time::Duration;

use holdfast_raft::{Event, RaftError};
use tokio::sync::{Mutex, MutexGuard};

use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::platform::{allocator, thread};
use crate::raft_group::loading;
use crate::raft_group::replication::ReplicationError;
use crate::raft_group::snapshots::capture;

const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Waits for a reload and completes it. Raft's events are applied under `turn`. Returns that lock,
/// and the event that has waited for the data.
pub(super) async fn next<'t>(
    shared: &Shared,
    turn: &'t Mutex<()>,
) -> Result<(MutexGuard<'t, ()>, Option<Event>), ReplicationError> {
    let begun = shared.borrow().group.replication().reload_begun();
    loop {
        begun.notified().await;
        while !release_memory(&mut shared.borrow_mut()) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let Some(mut rebuild) = loading::begin_rebuild(&mut shared.borrow_mut().group) else {
            continue;
        };
        rebuild = in_background(move || {
            allocator::purge();
            rebuild.load_snapshot()
        })
        .await?;
        rebuild = in_background(move || rebuild.replay_log()).await??;
        // The last few entries are replayed while no more are applied.
        let guard = turn.lock().await;
        rebuild = in_background(move || rebuild.replay_log()).await??;
        if !rebuild.is_superseded() {
            let deferred = loading::finish_rebuild(&mut shared.borrow_mut().group, rebuild);
            return Ok((guard, deferred));
        }
        drop(guard);
        in_background(move || drop(rebuild)).await?;
    }
}

/// Returns whether the old keys are freed. A snapshot in progress holds them, and its end may purge
/// the log that the rebuild needs.
fn release_memory(core: &mut Core) -> bool {
    if core.group.replication().is_about_to_lead() {
        // All writes wait for this node.
        capture::cancel(&mut core.group);
    }
    completion::propagate(core);
    let is_free = !capture::is_running(&core.group) && core.lazy_free.pending_count() == 0;
    // In each round, so that no single call has much to do.
    allocator::collect();
    is_free
}

async fn in_background<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RaftError> {
    let result = thread::run("loader", work).await;
    result.map_err(|error| RaftError::Thread(Arc::new(error)))
}
