//! Delays a shutdown while a snapshot replaces a damaged file. Until then, some writes may be intact
//! only in memory, and the next start could fail.

use std::time::Duration;

use tracing::{error, warn};

use crate::node::core::{Core, Shared};
use crate::platform::clock;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long the repair may go without a snapshot in progress. It may be waiting for a quorum, disk space or the archive.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Returns once the damage is replaced, or cannot be. The node serves meanwhile.
pub(super) async fn wait(shared: &Shared) {
    let is_needed = || {
        shared
            .borrow()
            .process
            .topology()
            .disk_checks
            .is_repairing()
    };
    if !is_needed() {
        return;
    }
    warn!(
        "shutting down: waiting for the snapshot that replaces a damaged file; a second signal skips it"
    );
    let failures_count = || shared.borrow().group.snapshots().failures_count();
    let (failures_before, mut busy_at) = (failures_count(), clock::now());
    while is_needed() {
        if shared.borrow().group.snapshots().is_busy() {
            busy_at = clock::now();
        }
        if !may_wait(&shared.borrow())
            || failures_count() > failures_before
            || clock::elapsed(busy_at) >= IDLE_MAX
        {
            error!(
                "ALARM: exiting before a snapshot has replaced the damaged file; if the next start fails, look at \
                 the data directory with `holdfast-doctor check`"
            );
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// After a fatal error, the keyspace must not be saved. A busy script keeps a snapshot from starting.
fn may_wait(core: &Core) -> bool {
    core.process.shutdown().is_some_and(|it| it.exit_code == 0)
        && !core.process.skips_grace()
        && core.group.replication().can_save()
        && !core.execution.scripts().is_busy()
}
