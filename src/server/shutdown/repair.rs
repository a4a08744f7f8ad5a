//! Checks that the node still has its files, and delays a shutdown while a snapshot replaces a damaged
//! or deleted one. Until then, some writes may be intact only in memory, and the next start could fail.

use std::rc::Rc;
use std::time::Duration;

use tokio::task::JoinHandle;
use tracing::{error, warn};

use crate::node::core::{Core, Shared};
use crate::node::tasks::disk_check::names;
use crate::platform::{clock, simulation};
use crate::raft_group::snapshots::capture;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the whole wait may take.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// How much of it may pass with no snapshot running. The repair may be waiting for a quorum, disk space or the archive.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// A check of the names that takes longer counts as a repair, whose wait has limits and can be skipped.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

/// The last check of the names, with its repairs.
pub(super) struct LastCheck(Option<JoinHandle<()>>);

impl LastCheck {
    /// Returns once the check has ended, or a repair is under way.
    pub(super) async fn begin(shared: &Shared) -> Self {
        if is_fatal(&shared.borrow()) || simulation::is_running() {
            return Self(None);
        }
        let check = Self(Some(tokio::task::spawn_local(names::check(Rc::clone(
            shared,
        )))));
        let began = clock::now();
        while check.is_running() && !is_repairing(shared) && clock::elapsed(began) < CHECK_TIME_MAX
        {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        check
    }

    pub(super) fn is_pending(&self, shared: &Shared) -> bool {
        self.is_running() || is_repairing(shared)
    }

    fn is_running(&self) -> bool {
        self.0.as_ref().is_some_and(|task| !task.is_finished())
    }

    /// Whether the next start may fail, although nobody has asked to skip the repair.
    pub(super) fn has_failed(&self, shared: &Shared) -> bool {
        let core = shared.borrow();
        if let Some(why) = &core.disk_checks.lasting_loss {
            error!("ALARM: exiting without this node's files, because {why}");
            return true;
        }
        self.is_pending(shared) && !core.process.skips_repair()
    }
}

fn is_repairing(shared: &Shared) -> bool {
    let core = shared.borrow();
    core.disk_checks.is_repairing()
}

fn is_fatal(core: &Core) -> bool {
    core.process.shutdown().is_some_and(|it| it.exit_code != 0)
}

/// Returns once the damage is replaced, or cannot be. The node serves meanwhile.
///
/// A leader change may abort the snapshot, and keep the next from starting for a moment. That is no failure: the repair retries.
pub(super) async fn wait(shared: &Shared, check: &LastCheck) {
    warn!(
        "shutting down: waiting for the snapshot that replaces a damaged file; a second signal skips it"
    );
    let failures_before = shared.borrow().group.snapshots().failures_count();
    let (began, mut idle) = (clock::now(), Duration::ZERO);
    while check.is_pending(shared) {
        let is_late = idle >= IDLE_MAX || clock::elapsed(began) >= WAIT_MAX;
        let reason = obstacle(&shared.borrow(), failures_before);
        if let Some(reason) = reason.or(is_late.then_some("the repair takes too long")) {
            error!(
                "ALARM: exiting before a snapshot has replaced the damaged file, because {reason}; if the next start \
                 fails, look at the data directory with `holdfast-doctor check`"
            );
            return;
        }
        let polled_at = clock::now();
        tokio::time::sleep(POLL_INTERVAL).await;
        if !capture::is_running(&shared.borrow().group) {
            idle += clock::elapsed(polled_at);
        }
    }
}

/// Why the shutdown must not wait.
fn obstacle(core: &Core, failures_before: u64) -> Option<&'static str> {
    if is_fatal(core) {
        Some("the keyspace must not be saved after a fatal error")
    } else if core.process.skips_repair() {
        Some("the wait was skipped")
    } else if core.execution.scripts().is_busy() {
        Some("a script is busy")
    } else if core.group.snapshots().failures_count() > failures_before {
        Some("the snapshot failed")
    } else {
        None
    }
}
