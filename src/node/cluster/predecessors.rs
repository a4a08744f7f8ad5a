//! The ids of the databases that this Raft group continues. INFO shows them, so that a journal
//! archive can tell a recovery from a copy.
//!
//! Only the node on which a recovery was done knows of it, so members exchange these ids in probes.

use std::collections::BTreeSet;
use std::time::Duration;

use holdfast_files::Takeover;

use crate::node::core::{Core, Shared};
use crate::node::files;
use crate::platform::clock;
use crate::storage::identity::parse_hex;

/// How often the doctor's report of a takeover is read.
const READ_INTERVAL: Duration = Duration::from_millis(500);

/// What this node and the other members know.
pub(crate) fn of_group(core: &Core) -> BTreeSet<String> {
    let probes = &core.cluster.probes;
    let members = core.group.raft().membership().nodes.into_keys();
    let told = members.filter_map(|id| probes.description(id));
    let told = told.flat_map(|it| &it.predecessors);
    let told = told.filter_map(|id| parse_hex(id)).map(hex::encode);
    told.chain(of_node(core)).collect()
}

/// The earlier owners of the backup, and the earlier ids of this node's log.
pub(crate) fn of_node(core: &Core) -> Vec<String> {
    let owner = core.group.replication().owner();
    // The file may be left from before the directory was emptied.
    let is_own = |it: &&Takeover| parse_hex(&it.id).is_some_and(|id| owner.has_name(id));
    let takeover = core.cluster.takeover.iter().filter(is_own);
    let of_backup = takeover.flat_map(|it| it.continues.iter().take(Takeover::IDS_MAX));
    let ids = of_backup.filter_map(|id| parse_hex(id));
    let earlier = ids.filter(|id| *id != owner.name());
    earlier.map(hex::encode).chain(of_log(core)).collect()
}

/// The cluster before `--force-new-cluster`, and the id of this node's log, which names a single
/// node until that grows into a cluster.
pub(crate) fn of_log(core: &Core) -> Vec<String> {
    let owner = core.group.replication().owner();
    let ids = owner.former_cluster_id.into_iter().chain([owner.log_id]);
    let earlier = ids.filter(|id| *id != owner.name());
    earlier.map(hex::encode).collect()
}

/// Reads the report of a takeover until the process exits.
pub(crate) async fn run(shared: Shared) {
    loop {
        let dir = shared.borrow().config.dir.clone();
        if let Ok(takeover) = files::run(&shared, move || Takeover::read(&dir)).await {
            shared.borrow_mut().cluster.takeover = takeover;
        }
        clock::tick(READ_INTERVAL).await;
    }
}
