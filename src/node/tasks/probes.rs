//! The task that probes the other members, and acts on their answers. `cluster::probes` keeps the results.

use std::time::Duration;

use crate::node::access::users::loan;
use crate::node::cluster::description::{Description, MemberOptions};
use crate::node::cluster::priority::Reluctance;
use crate::node::cluster::probes::{announced_ports, check_quorum, probe_members, report};
use crate::node::cluster::{predecessors, priority, topology};
use crate::node::core::{Core, Shared};
use crate::node::features;
use crate::node::settings::members::limit_databases;
use crate::platform::clock;

/// How often results are collected, and how often a member that is down is probed.
const TICK: Duration = Duration::from_millis(200);

/// The task that probes the members, and announces changes to Sentinel clients.
pub(crate) async fn run(shared: Shared) {
    let ports = announced_ports(&shared.borrow().config);
    shared.borrow().group.raft().announce_sentinel_ports(ports);
    let mut reluctance = Reluctance::default();
    loop {
        describe(&shared.borrow());
        clock::tick(TICK).await;
        let mut core = shared.borrow_mut();
        if let Some(leader) = topology::leader_id(&core) {
            core.cluster.last_leader = Some(leader);
        }
        probe_members(&mut core);
        limit_databases(&mut core);
        loan::follow_probes(&mut core);
        let status = core.group.raft().status();
        check_quorum(&mut core, &status);
        report(&mut core, &status);
        reluctance.update(&mut core, &status);
        features::announce_members(&mut core, &status);
        features::finish_promotion_if_due(&mut core);
    }
}

/// Updates what this node answers to probes.
fn describe(core: &Core) {
    // Until it is a member, a node does not know the address that the cluster has for it.
    let raft = core.group.raft();
    if raft.is_member() {
        let peers = raft.status().peers;
        let mut description = Description::own(core);
        description.lags = peers.iter().map(|it| (it.id, it.lag_entries)).collect();
        description.options = Some(MemberOptions::own(core));
        description.backup = features::backup_finding(core);
        description.is_restoring = features::is_restoring(core);
        description.priority =
            Some(core.config.copy.priority).filter(|it| *it != priority::DEFAULT);
        description.is_stopping = core.process.shutdown().is_some();
        description.predecessors = predecessors::of_node(core);
        core.process.run_id().clone_into(&mut description.run_id);
        let json = serde_json::to_vec(&description);
        let json = json.expect("texts and integers always serialize");
        raft.describe(json.into());
    }
}
