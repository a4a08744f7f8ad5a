//! The task that reports the node's state to the service manager.
//!
//! A start has finished when the node serves, or when it waits only for other nodes. Otherwise the
//! first node of a cluster would time out, and an operator who starts them in turn would be stuck.

use std::rc::Rc;
use std::time::{Duration, Instant};

use crate::migration::state::source;
use crate::node::cluster::probes;
use crate::node::core::{Core, Shared};
use crate::platform::clock;
use crate::platform::systemd::{Stage, Systemd};
use crate::raft_group::loading;
use crate::raft_group::replication::Phase;

/// How often the state is checked.
const TICK: Duration = Duration::from_millis(50);
/// How long a starting node waits for a leader. A rolling restart must not proceed during an
/// ordinary election.
const LEADER_WAIT: Duration = Duration::from_secs(3);

/// Reports each change, until the task is aborted.
pub(super) async fn run(shared: Shared, systemd: Rc<Systemd>) {
    let (mut stage, mut status) = (Stage::Loading, String::new());
    let began = Instant::now();
    loop {
        let next = state(&shared.borrow(), stage, began);
        if (stage, &status) != (next.0, &next.1) {
            (stage, status) = next;
            systemd.report(stage, &status);
        }
        clock::tick(TICK).await;
    }
}

/// Reports the shutdown, and extends its timeout while it waits for a snapshot.
pub(super) fn report_stopping(shared: Shared, systemd: Rc<Systemd>) {
    systemd.report(Stage::Stopping, "Stopping");
    tokio::task::spawn_local(async move {
        let mut was_saving = false;
        loop {
            tokio::time::sleep(TICK).await;
            let core = shared.borrow();
            let is_saving = core.process.is_exiting() && core.group.snapshots().is_busy()
                || core.disk_checks.is_repairing();
            match (std::mem::replace(&mut was_saving, is_saving), is_saving) {
                (false, true) => systemd.report(Stage::Saving, "Saving a snapshot"),
                (true, false) => systemd.report(Stage::Stopping, "Stopping"),
                _ => {}
            }
        }
    });
}

/// The stage and the status line. `stage` is the one reported last: a start finishes only once.
fn state(core: &Core, stage: Stage, began: Instant) -> (Stage, String) {
    let group = &core.group;
    let snapshot = group.loading().snapshot_read();
    let is_single_node = core.config.cluster.is_empty();
    let ready = |status: &str| (Stage::Ready, status.to_owned());
    let leader_wait = group.raft().scale_timeout(LEADER_WAIT);
    let is_waiting = !is_single_node
        && !group.replication().is_about_to_lead()
        && group.has_lacked_leader_for(leader_wait);
    match group.phase() {
        Phase::Loading if !snapshot.is_complete() => {
            let percent = snapshot.percent() as u64;
            (stage, format!("Loading the snapshot: {percent}%"))
        }
        Phase::Loading if is_waiting => ready("Waiting for a quorum"),
        Phase::Loading => {
            let percent = loading::log_replayed(group).percent() as u64;
            (stage, format!("Replaying the log: {percent}%"))
        }
        _ if core.features.migration.is_import_interrupted() => {
            ready("Waiting for the import to be repeated")
        }
        _ if core.features.migration.is_loading_import() && !source::is_logged(core) => {
            (stage, "Importing".to_owned())
        }
        // The import may be waiting for another node.
        _ if core.features.migration.is_loading_import() => ready("Waiting for the import"),
        _ if is_single_node => ready("Ready to accept commands"),
        Phase::Leading => ready("Ready to accept commands, as the leader"),
        Phase::Following | Phase::Frozen => match probes::confirmed_leader(core, began) {
            Some(id) if !probes::lacks_quorum(core) => ready(&format!(
                "Ready to accept commands, as a follower of node {id}"
            )),
            _ if is_waiting => ready("Waiting for a quorum"),
            _ => (stage, "Waiting for a quorum".to_owned()),
        },
    }
}
