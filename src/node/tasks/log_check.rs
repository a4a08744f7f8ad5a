//! Checks the log segments that startup has skipped, once the snapshot has loaded.
//!
//! The newest snapshot covers them, so damage there loses no data. It breaks the fallback to an
//! older snapshot, which this task then restores.

use std::time::Duration;

use holdfast_wal::{Wal, WalError};
use tracing::error;

use crate::node::core::{Core, Shared};
use crate::platform::{allocator, simulation, thread};
use crate::raft_group::snapshots::{self, Purpose};

/// How long the disk is left to the clients and followers that return after a restart.
const START_DELAY: Duration = Duration::from_secs(2);
/// The pause after each megabyte, in which the log's syncs have the disk to themselves.
const STEP_PAUSE: Duration = Duration::from_millis(10);

/// Runs until every skipped segment is checked or purged.
pub(crate) async fn run(shared: Shared) {
    loop {
        tokio::time::sleep(START_DELAY).await;
        if shared
            .borrow()
            .group
            .replication()
            .applied_index()
            .is_some()
        {
            break;
        }
    }
    let wal = shared.borrow().group.raft().wal().clone();
    match thread::run("log-check", move || allocator::exempt(|| check(&wal))).await {
        Ok(Ok(())) => {}
        Ok(Err(damage)) => replace(&mut shared.borrow_mut(), &damage),
        Err(error) => error!(%error, "cannot check the log before the snapshot"),
    }
}

fn check(wal: &Wal) -> Result<(), WalError> {
    while wal.check_skipped()? {
        if !simulation::is_running() {
            std::thread::sleep(STEP_PAUSE);
        }
    }
    Ok(())
}

fn replace(core: &mut Core, damage: &WalError) {
    let text = format!(
        "the log before the newest snapshot is damaged: {damage}; no current data is lost, but \
         this node cannot restore the states in that part; it is purged and another snapshot is \
         taken; check the disk"
    );
    error!("ALARM: {text}");
    core.process.topology_mut().journal.keep_warning(&text);
    snapshots::purge_through_newest(&mut core.group);
    snapshots::request(&mut core.group, Purpose::Save);
}
