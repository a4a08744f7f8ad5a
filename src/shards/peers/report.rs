//! The answer to a poll. Any node gives it, outside of any session: it is only a hint, so it waits
//! for no commit, and no pause or script holds it up.
//!
//! A poll is the integer 1 if it asks for the nodes too, or else 0. The answer is JSON in a bulk
//! string.

use std::io;

use serde::{Deserialize, Serialize};

use crate::node::cluster::description::Description;
use crate::node::cluster::topology;
use crate::node::core::{Core, Shared};
use crate::raft_group::peer_options;
use crate::shards::accept;
use crate::shards::link::Answer;
use crate::shards::link::wire::{Destination, Wire};
use crate::shards::{ownerless, watermark};

/// What a node says about its shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Report {
    /// The node that answers.
    pub(crate) node: u64,
    pub(crate) leader: Option<u64>,
    pub(crate) term: u64,
    /// The digest of its owners and members, which serves as their version.
    pub(crate) map: u64,
    /// The digest of its users and libraries.
    pub(crate) definitions: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) nodes: Vec<NodeReport>,
    /// The slots that it knows to have no owner, each range in its text form.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ownerless: Vec<String>,
    /// The time of its last write.
    pub(crate) written_ms: i64,
}

/// One member of the shard.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct NodeReport {
    pub(crate) id: u64,
    pub(crate) dir_id: u128,
    pub(crate) peer_address: String,
    pub(crate) description: Description,
    pub(crate) is_down: bool,
    /// How many entries it lacks, if the leader has answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) lag_entries: Option<u64>,
}

/// Answers polls until the connection ends, or this node belongs to another shard.
pub(crate) async fn serve(shared: &Shared, mut wire: Wire, to: Destination) -> io::Result<()> {
    loop {
        let wants_nodes = wire.receive().await? == Answer::Integer(1);
        let json = {
            let core = shared.borrow();
            if !accept::is_here(&core, to) {
                return Ok(());
            }
            let mut report = summary(&core);
            if wants_nodes {
                report.nodes = nodes(&core);
            }
            serde_json::to_vec(&report)?
        };
        wire.send_answer(&Answer::Bulk(json)).await?;
    }
}

fn summary(core: &Core) -> Report {
    let digests = &core.features.shards.peers.digests;
    Report {
        node: core.group.raft().id(),
        leader: topology::leader_id(core),
        term: core.group.replication().term(),
        map: super::map_digest(core),
        definitions: digests.definitions,
        nodes: Vec::new(),
        written_ms: watermark::written_ms(core),
        ownerless: ownerless::known(core)
            .iter()
            .map(ToString::to_string)
            .collect(),
    }
}

fn nodes(core: &Core) -> Vec<NodeReport> {
    let (raft, probes) = (core.group.raft(), &core.cluster.probes);
    let status = raft.status();
    let nodes = peer_options::addressed_members(&core.config, raft).into_iter();
    nodes
        .map(|(id, node)| NodeReport {
            id,
            dir_id: u128::from_be_bytes(node.dir_id),
            description: Description::of_member(core, id, &node),
            is_down: id != raft.id() && probes.is_down(core, &status, id),
            lag_entries: status
                .peers
                .iter()
                .find(|it| it.id == id)
                .map(|it| it.lag_entries),
            peer_address: node.address,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_keeps_its_wire_format() {
        let json = r#"{"node":1,"leader":2,"term":3,"map":4,"definitions":5,"written_ms":6}"#;
        let parsed: Report = serde_json::from_str(json).expect(json);
        assert_eq!(serde_json::to_string(&parsed).expect("encoded"), json);
    }
}
