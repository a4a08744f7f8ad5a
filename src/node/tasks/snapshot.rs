//! The tasks that take snapshots: one steps the capture, the other handles the result. The result
//! answers SAVE, lets SHUTDOWN SAVE exit, and goes to the Redis replicas that wait for it.

use std::rc::Rc;
use std::time::Duration;

use holdfast_config::LastSnapshot;
use tracing::{error, warn};

use crate::client::replicas;
use crate::client::replicas::options::StreamFormat;
use crate::client::session::SessionId;
use crate::node::core::{Core, Shared};
use crate::node::effects::completion;
use crate::node::exec::blocking;
use crate::node::exec::memory::eviction;
use crate::node::push::replicas::{Snapshot, send_snapshot};
use crate::node::{features, log_space};
use crate::raft_group::replication::Phase;
use crate::raft_group::snapshots::capture::{self, Step};
use crate::raft_group::snapshots::disk_space::{self, DataSize};
use crate::raft_group::snapshots::{self, AfterSave, triggers};
use crate::storage::snapshot_writer::{Published, SaveError};

/// How long the capture pauses for the writer thread or for a commit.
const PAUSE: Duration = Duration::from_millis(1);

const SAVE_FAILED: &str = "ERR the snapshot could not be saved, see the server's log";
const SHUTDOWN_FAILED: &str = "ERR Errors trying to SHUTDOWN. Check logs.";

/// Steps each capture until the process exits.
pub(crate) async fn run_capture(shared: Shared) {
    let started = shared.borrow().group.snapshots().started();
    loop {
        started.notified().await;
        loop {
            let rate_bytes_max = rate_limit(&shared.borrow());
            let step = capture::step(&mut shared.borrow_mut().group, rate_bytes_max);
            match step {
                Step::Continue => tokio::task::yield_now().await,
                Step::Pause => tokio::time::sleep(PAUSE).await,
                Step::Complete => break completion::propagate(&mut shared.borrow_mut()),
                Step::Stopped => break,
            }
        }
    }
}

/// The writer's bytes per second. There is no limit while a shutdown waits for the repair of a damaged file.
fn rate_limit(core: &Core) -> u64 {
    match core.process.shutdown().is_some() && core.disk_checks.is_repairing() {
        true => 0,
        false => core.config.snapshot_rate_bytes_max,
    }
}

/// Handles the result of each snapshot until the process exits.
pub(crate) async fn run_results(shared: Shared) {
    let mut results = shared.borrow_mut().group.snapshots_mut().take_results();
    while let Some(result) = results.recv().await {
        let snapshot = result.as_ref().map(|published| Snapshot {
            path: published.generation.path.clone(),
            beyond_stock: published.losses.clone(),
        });
        let snapshot = snapshot.unwrap_or_default();
        let by_format = finish(&mut shared.borrow_mut(), result);
        for (format, receivers) in by_format {
            let sending = send_snapshot(Rc::clone(&shared), snapshot.clone(), format, receivers);
            tokio::task::spawn_local(sending);
        }
    }
}

/// Reserves disk space for the next snapshot, and requests one if it is due. Called by the cron task.
pub(crate) fn plan(core: &mut Core) {
    capture::set_rate(&core.group, rate_limit(core));
    let data = data_size(core);
    disk_space::reserve(&mut core.group, &core.config.dir, data);
    let room_bytes = log_space::measure(core);
    triggers::request_if_due(&mut core.group, &core.config, data, room_bytes);
}

/// Starts a requested snapshot if the keyspace is at a batch boundary.
pub(crate) fn start_if_requested(core: &mut Core) {
    if !capture::can_start(&core.group) {
        return;
    }
    // Backups copy the dump file, and must not get half of an import.
    let dump_file =
        if features::is_loading_import(core) || core.group.keyspace().import.is_partial() {
            String::new()
        } else {
            core.config.dump_file.clone()
        };
    let data = data_size(core);
    match capture::start(&mut core.group, &core.config, dump_file, data) {
        Ok(()) => {
            replicas::delivery::on_snapshot_started(&mut core.clients, core.group.committed());
        }
        Err(source) => {
            let error = SaveError::Io {
                action: "start the thread that writes a snapshot into",
                path: core.config.dir.clone(),
                source,
            };
            finish(core, Err(error));
        }
    }
}

fn data_size(core: &Core) -> DataSize {
    DataSize {
        memory_bytes: eviction::counted_bytes(core) as u64,
        keys_count: core.group.keyspace().keys_count(),
    }
}

/// Ends the snapshot in progress. Returns the replicas to send it to, by format.
fn finish(
    core: &mut Core,
    result: Result<Published, SaveError>,
) -> Vec<(StreamFormat, Vec<SessionId>)> {
    let is_saved = result.is_ok();
    let waiting = snapshots::finish(&mut core.group, &core.config, result);
    let receivers = if is_saved {
        waiting
            .into_iter()
            .for_each(|after| after_success(core, after));
        replicas::delivery::on_snapshot_saved(&mut core.clients)
    } else {
        waiting
            .into_iter()
            .for_each(|after| after_failure(core, after));
        replicas::delivery::on_snapshot_failed(&mut core.clients);
        Vec::new()
    };
    core.clients.wake_pending();
    snapshots::request_scheduled(&mut core.group);
    receivers
}

fn after_success(core: &mut Core, after: AfterSave) {
    match after {
        AfterSave::Answer(id) => answer(core, id, Ok(())),
        // A second signal or a SHUTDOWN NOSAVE came first.
        AfterSave::Shutdown(_) if core.process.shutdown().is_some() => {}
        AfterSave::Shutdown(_) => {
            core.group.snapshots_mut().facts.precedes_shutdown = true;
            core.process
                .request_clean_shutdown(LastSnapshot::Tried, "SHUTDOWN");
        }
    }
}

fn after_failure(core: &mut Core, after: AfterSave) {
    match after {
        AfterSave::Answer(id) => answer(core, id, Err(SAVE_FAILED)),
        AfterSave::Shutdown(Some(id)) => answer(core, id, Err(SHUTDOWN_FAILED)),
        AfterSave::Shutdown(None) => {
            error!("not exiting, because the final snapshot failed; SHUTDOWN exits without one");
        }
    }
}

fn answer(core: &mut Core, id: SessionId, result: Result<(), &str>) {
    // CLIENT UNBLOCK may have ended the wait, and the session may now wait for something else.
    let sessions = core.clients.sessions();
    if sessions.is_blocked_in(id, "save") || sessions.is_blocked_in(id, "shutdown") {
        blocking::unblock_with(core, id, |reply| match result {
            Ok(()) => reply.ok(),
            Err(text) => reply.error(text),
        });
    }
}

/// Whether a shutdown with this setting keeps serving clients until it has a snapshot.
pub(crate) fn must_precede_shutdown(core: &Core, snapshot: LastSnapshot) -> bool {
    snapshot == LastSnapshot::Required
        && core.group.replication().can_save()
        && !features::is_loading_import(core)
}

/// Cancels a shutdown that waits for a snapshot (SHUTDOWN ABORT). The snapshot continues.
pub(crate) fn abort_shutdown(core: &mut Core) {
    warn!("the shutdown was aborted");
    for id in core.group.snapshots_mut().cancel_shutdowns() {
        answer(core, id, Err(SHUTDOWN_FAILED));
    }
}

/// Exits without the snapshot of a SHUTDOWN SAVE if it needs a quorum, which may stay away for
/// long. Called by the cron task.
pub(crate) fn shut_down_if_isolated(core: &mut Core) {
    let (replication, snapshots) = (core.group.replication(), core.group.snapshots());
    let is_isolated = match replication.phase() {
        Phase::Frozen => true,
        Phase::Following => {
            snapshots.is_requested()
                && replication.live_leader().is_none()
                && !replication.is_at_boundary()
        }
        Phase::Leading | Phase::Loading => false,
    };
    if snapshots.delays_shutdown() && is_isolated {
        core.process
            .request_shutdown(0, "SHUTDOWN without a snapshot, because there is no quorum");
    }
}
