//! Delays a shutdown while a snapshot replaces a damaged file. Until then, some writes may be intact
//! only in memory, and the next start could fail.

use std::time::Duration;

use tracing::{error, warn};

use crate::node::core::{Core, Shared};
use crate::platform::clock;
use crate::raft_group::snapshots::capture;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the whole wait may take.
const WAIT_MAX: Duration = Duration::from_secs(600);
/// How much of it may pass with no snapshot running. The repair may be waiting for a quorum, disk space or the archive.
const IDLE_MAX: Duration = Duration::from_secs(30);

pub(super) fn is_pending(shared: &Shared) -> bool {
    let core = shared.borrow();
    core.process.topology().disk_checks.is_repairing()
}

/// Returns once the damage is replaced, or cannot be. The node serves meanwhile.
///
/// A leader change may abort the snapshot, and keep the next from starting for a moment. That is no failure: the repair retries.
pub(super) async fn wait(shared: &Shared) {
    warn!(
        "shutting down: waiting for the snapshot that replaces a damaged file; a second signal skips it"
    );
    let failures_before = shared.borrow().group.snapshots().failures_count();
    let (began, mut idle) = (clock::now(), Duration::ZERO);
    while is_pending(shared) {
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
    if core.process.shutdown().is_some_and(|it| it.exit_code != 0) {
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
