//! The members of each shard, as cluster clients see them.
//!
//! Each node knows its own `cluster-announce-*` options, and the others learn them by probing it.
//! Until a member has answered, its address is the one in the membership. The members of other
//! shards come from polls, and from the log once those fail. A member has no address unless it is
//! known to be in this deployment, and none while something else answers in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use holdfast_config::EndpointType;
use holdfast_engine::error::ClusterError;
use holdfast_engine::slots::SlotMap;
use holdfast_engine::slots::members::ShardNode;
use holdfast_net::{Address, Port, Stream};
use holdfast_raft::Node;

use super::peers::{self, report::NodeReport};
use super::{ownerless, strangers};
use crate::node::cluster::description::Description;
use crate::node::cluster::topology::leader_id;
use crate::node::core::Core;
use crate::shards::peers::view;

/// One member, for one client.
#[derive(Debug)]
pub(crate) struct Member {
    /// Its id in CLUSTER replies: 40 hex digits.
    pub(crate) name: String,
    pub(crate) description: Description,
    /// The port that the client would connect to.
    pub(crate) port: u16,
    pub(crate) is_myself: bool,
    pub(crate) is_down: bool,
}

/// All members, for one client.
#[derive(Debug)]
pub(crate) struct Members {
    /// The Raft term of their group.
    pub(crate) term: u64,
    /// The leader. While there is none it is the last one, because clients need an owner for
    /// every slot.
    pub(crate) master: Member,
    pub(crate) replicas: Vec<Member>,
}

impl Member {
    /// Member `id`, for the client on `stream`. It counts as up.
    pub(crate) fn new(core: &Core, stream: &Stream, id: u64, node: &Node) -> Self {
        let report = NodeReport {
            lag_entries: None,
            id,
            dir_id: u128::from_be_bytes(node.dir_id),
            peer_address: node.address.clone(),
            description: Description::of_member(core, id, node),
            is_down: false,
        };
        Self {
            is_myself: id == core.group.raft().id(),
            ..Self::reported(core, stream, &report)
        }
    }

    /// A member of any shard, for the client on `stream`.
    fn reported(core: &Core, stream: &Stream, node: &NodeReport) -> Self {
        let mut description = node.description.clone();
        if description.bus_port == 0 && !description.ip.is_empty() {
            description.bus_port = Address::parse(&node.peer_address, Port::Plain).port;
        }
        let local = stream.local().map(|address| address.ip().to_canonical());
        if let Some(ip) = ip_for_client(core, &description, local) {
            description.ip = ip;
        }
        let port = match (description.port, description.tls_port) {
            (port, 0) | (0, port) => port,
            (_, port) if stream.is_tls() => port,
            (port, _) => port,
        };
        Self {
            name: format!("{:032x}{:08x}", node.dir_id, node.id & 0xffff_ffff),
            description,
            port,
            is_myself: false,
            is_down: node.is_down,
        }
    }

    /// The error that sends a client here, or `None` if its address is unknown. That holds for a
    /// leader that this node's membership does not list.
    pub(crate) fn moved(&self, core: &Core, slot: u16) -> Option<ClusterError> {
        let host = self.endpoint(core.config.sharding.endpoint_type);
        let address = format!("{}:{}", host.unwrap_or_default(), self.port).into();
        (self.port != 0).then_some(ClusterError::Moved { slot, address })
    }

    /// The host that clients should connect to; `None` for the one that they already use.
    pub(crate) fn endpoint(&self, kind: EndpointType) -> Option<&str> {
        let Description { ip, hostname, .. } = &self.description;
        match kind {
            EndpointType::Hostname if !hostname.is_empty() => Some(hostname),
            EndpointType::Hostname | EndpointType::Ip => Some(ip),
            EndpointType::Unknown => None,
        }
    }
}

/// A member's address for a client that has reached this node at `local`, if it differs from the usual
/// one.
fn ip_for_client(core: &Core, description: &Description, local: Option<IpAddr>) -> Option<String> {
    let config = &core.config;
    let of_family = match local {
        Some(IpAddr::V6(_)) => &description.client_ipv6,
        _ => &description.client_ipv4,
    };
    if !of_family.is_empty() {
        return Some(of_family.clone());
    }
    // A single node may listen on many addresses, and this one is known to work.
    let has_no_address = config.cluster.is_empty()
        && config.announced.host.is_empty()
        && config.sharding.ip.is_empty();
    local.filter(|_| has_no_address).map(|ip| ip.to_string())
}

impl Members {
    /// The members, for the client on `stream`.
    pub(crate) fn new(core: &Core, stream: &Stream) -> Self {
        let (raft, cluster) = (core.group.raft(), &core.cluster);
        let (status, mut nodes) = (raft.status(), raft.membership().nodes);
        // A node that has not joined yet, or was removed, still has a line for itself.
        nodes.entry(raft.id()).or_insert_with(|| Node {
            address: String::new(),
            client_address: String::new(),
            dir_id: core.group.replication().owner().log_id,
        });
        let candidates = [
            leader_id(core),
            cluster.last_leader,
            status.voters.first().copied(),
        ];
        let mut candidates = candidates.into_iter().flatten();
        let master_id = candidates
            .find(|id| nodes.contains_key(id))
            .unwrap_or(raft.id());
        let member = |id: u64, node: &Node| Member {
            is_down: cluster.probes.is_down(core, &status, id) && id != raft.id(),
            ..Member::new(core, stream, id, node)
        };
        let master = nodes.remove(&master_id).expect("it was chosen among these");
        let mut master = member(master_id, &master);
        let replicas: Vec<_> = nodes.iter().map(|(id, node)| member(*id, node)).collect();
        // The offsets were sampled at different times, and no replica may appear ahead of its master.
        let offsets = replicas.iter().map(|replica| replica.description.offset);
        master.description.offset = offsets.fold(master.description.offset, u64::max);
        Self {
            term: status.term,
            master,
            replicas,
        }
    }

    /// The members of another shard, if any is known.
    fn of_other(core: &Core, stream: &Stream, map: &SlotMap, shard: u32) -> Option<Self> {
        let view = peers::view(core, shard);
        let logged: Vec<_>;
        let nodes = match view {
            Some(view) if !view.nodes.is_empty() && !view.is_down => &view.nodes,
            // The log may have newer members than a shard that no longer answers has reported.
            _ => {
                let nodes = map.shards.get(shard)?.nodes.iter();
                logged = nodes.map(|node| last_known(view, node)).collect();
                &logged
            }
        };
        let leader = view.and_then(|view| view.leader);
        let at = nodes.iter().position(|node| Some(node.id) == leader);
        let member = |node: &NodeReport| {
            let mut node = node.clone();
            let is_foreign = view.is_some_and(|it| it.foreign.contains(&node.peer_address));
            if is_foreign || !peers::has_answered(core, shard) {
                (node.description, node.is_down) = (Description::default(), true);
            }
            Member::reported(core, stream, &node)
        };
        let mut replicas: Vec<_> = nodes.iter().map(member).collect();
        let mut master = (!replicas.is_empty()).then(|| replicas.remove(at.unwrap_or(0)))?;
        master.is_down = master.port == 0 || view.is_some_and(|view| view.is_down);
        Some(Self {
            term: view.map_or(0, |view| view.term),
            master,
            replicas,
        })
    }

    /// The members of every shard that is live or owns a slot, and of this one, by shard.
    pub(crate) fn of_all(core: &Core, stream: &Stream, map: &SlotMap) -> BTreeMap<u32, Self> {
        let owners = map.ranges().iter().map(|range| range.owner);
        let others: BTreeSet<_> = owners.chain(super::other_shards(map)).collect();
        let others = others.into_iter().filter(|shard| *shard != map.shard);
        others
            .filter_map(|shard| Some((shard, Self::of_other(core, stream, map, shard)?)))
            .chain([(map.shard, Self::new(core, stream))])
            .collect()
    }

    /// All of them, the master first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        std::iter::once(&self.master).chain(&self.replicas)
    }
}

/// A logged node of another shard, with what it has last announced.
fn last_known(view: Option<&peers::View>, node: &ShardNode) -> NodeReport {
    let mut reported = view.iter().flat_map(|view| &view.nodes);
    let same = reported.find(|it| it.dir_id == node.dir_id && it.peer_address == node.peer_address);
    same.cloned().unwrap_or_else(|| NodeReport {
        lag_entries: None,
        id: node.id,
        dir_id: node.dir_id,
        peer_address: node.peer_address.clone(),
        description: Description::listed(&node.client_address),
        is_down: false,
    })
}

/// The error that sends the client on `stream` to the shard that owns a slot.
pub(crate) fn redirect(core: &Core, stream: &Stream, slot: u16) -> ClusterError {
    let map = core.group.keyspace().slots.as_ref();
    if let Some(reason) = map.and_then(|map| why_unserved(core, map, slot)) {
        return ClusterError::Refused(format!("CLUSTERDOWN {reason}").into());
    }
    let owner = map.and_then(|map| Members::of_other(core, stream, map, map.owner_of(slot)));
    let moved = owner.and_then(|it| it.master.moved(core, slot));
    moved.unwrap_or(ClusterError::NotServed)
}

/// Why a redirect would send a client to a stranger, or in a circle.
fn why_unserved(core: &Core, map: &SlotMap, slot: u16) -> Option<String> {
    let owner = map.owner_of(slot);
    if let Some(address) = peers::view(core, owner).and_then(|view| view.stranger.as_ref()) {
        return Some(strangers::describe(owner, address));
    }
    let mut runs = ownerless::runs(&ownerless::known(core)).into_iter();
    let run = runs.find(|&(first, last)| (first..=last).contains(&slot));
    run.map(ownerless::describe)
}

/// The peer addresses of a shard, the likeliest leader first. Some may occur twice.
pub(crate) fn addresses(core: &Core, shard: u32) -> Vec<String> {
    let view = view(core, shard);
    let map = core.group.keyspace().slots.as_ref();
    let record = map.and_then(|map| map.shards.get(shard));
    let reported = view.iter().flat_map(|view| &view.nodes);
    let logged = record.iter().flat_map(|record| &record.nodes);
    let mut nodes: Vec<_> = reported
        .map(|node| (node.id, &node.peer_address))
        .chain(logged.map(|node| (node.id, &node.peer_address)))
        .collect();
    let leader = view.and_then(|view| view.leader);
    nodes.sort_by_key(|(id, _)| Some(*id) != leader);
    nodes.into_iter().map(|(_, it)| it.clone()).collect()
}
