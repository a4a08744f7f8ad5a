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
use serde::{Deserialize, Serialize};

use super::peers::{self, report::NodeReport};
use super::{ownerless, strangers};
use crate::migration::state::source::finding::Finding;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::node::settings::members::MemberOptions;
use crate::raft_group::loading;
use crate::raft_group::replication::Phase;

/// What a node says about itself, in JSON. An empty text or a port of 0 is not set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Description {
    /// An IP address, or the host name in `cluster`.
    pub(crate) ip: String,
    pub(crate) hostname: String,
    pub(crate) port: u16,
    pub(crate) tls_port: u16,
    pub(crate) bus_port: u16,
    client_ipv4: String,
    client_ipv6: String,
    /// Its replication offset.
    pub(crate) offset: u64,
    /// From the leader: how many entries each other member lacks.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) lags: BTreeMap<u64, u64>,
    /// It has led, and has stopped serving. Raft may still name it as the leader.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stepping_down: bool,
    /// It has more to load before it could lead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_loading: bool,
    /// It leads, and knows no other shard.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) leads_alone: bool,
    /// Whether its clients must log in. It does not say while it loads its users.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) needs_login: Option<bool>,
    /// Only in the answer to a probe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) options: Option<MemberOptions>,
    /// Only in the answer to a probe, while the cluster waits for its import.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) backup: Option<Finding>,
    /// Only in the answer to a probe: it runs HOLDFAST RESTORE, and so wants to lead.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_restoring: bool,
    /// Only in the answer to a probe: its `replica-priority`, unless that is the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) priority: Option<u64>,
    /// Only in the answer to a probe: it is shutting down.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_stopping: bool,
    /// Only in the answer to a probe: the ids of the databases that its group continues.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) predecessors: Vec<String>,
    /// Only in the answer to a probe: the id of its process.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) run_id: String,
}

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

impl Description {
    /// This node's description.
    pub(crate) fn own(core: &Core) -> Self {
        let (config, options) = (&core.config, &core.config.sharding);
        let [plain, tls] = [Port::Plain, Port::Tls].map(|kind| topology::own_address(core, kind));
        let (port, tls_port) = match (config.port, config.tls.port) {
            (_, 0) => (plain.port, 0),
            (0, _) => (0, tls.port),
            // `cluster` lists only one of the two ports.
            (_, own) if tls.port == plain.port => {
                (plain.port, config.advertised_port(Port::Tls, own))
            }
            _ => (plain.port, tls.port),
        };
        let first_set = |ports: &[u16]| ports.iter().copied().find(|port| *port != 0).unwrap_or(0);
        // As in Redis, a node that serves only TLS may announce its port with either option.
        let announced = first_set(&[options.client_port, options.port]);
        let (port, tls_port) = match port {
            0 if tls_port != 0 => (0, first_set(&[announced, tls_port])),
            _ => (first_set(&[announced, port]), tls_port),
        };
        let users = core.clients.users();
        Self {
            ip: if options.ip.is_empty() {
                plain.host
            } else {
                options.ip.clone()
            },
            hostname: options.hostname.clone(),
            port,
            tls_port: first_set(&[options.client_tls_port, options.tls_port, tls_port]),
            bus_port: options.bus_port,
            client_ipv4: options.client_ipv4.clone(),
            client_ipv6: options.client_ipv6.clone(),
            offset: topology::replication_offset(core),
            lags: BTreeMap::new(),
            is_stepping_down: core.group.is_stepping_down(),
            is_loading: loading::is_incomplete(&core.group),
            leads_alone: strangers::leads_alone(core),
            needs_login: (!users.is_loading).then(|| !users.default_user().is_passwordless()),
            options: None,
            backup: None,
            is_restoring: false,
            priority: None,
            is_stopping: false,
            predecessors: Vec::new(),
            run_id: String::new(),
        }
    }

    /// The description of a member of this group.
    pub(crate) fn of_member(core: &Core, id: u64, node: &Node) -> Self {
        let (raft, probes) = (core.group.raft(), &core.process.topology().probes);
        match probes.description(id) {
            _ if id == raft.id() => Self::own(core),
            _ if probes.has_failed(id) && probes.is_refused(id) => Self::default(),
            Some(description) => description.clone(),
            None => (raft.client_address_of(id, node))
                .map_or_else(Self::default, |it| Self::listed(&it)),
        }
    }

    /// What a membership says about a node.
    fn listed(client_address: &str) -> Self {
        let [plain, tls] =
            [Port::Plain, Port::Tls].map(|kind| Address::parse(client_address, kind));
        Self {
            ip: plain.host,
            port: plain.port,
            tls_port: if tls.port == plain.port { 0 } else { tls.port },
            ..Self::default()
        }
    }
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

/// A member's address, if it is another one for a client that has reached this node at `local`.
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
        let (raft, topology) = (core.group.raft(), core.process.topology());
        let (status, mut nodes) = (raft.status(), raft.membership().nodes);
        // A node that has not joined yet, or was removed, still has a line for itself.
        nodes.entry(raft.id()).or_insert_with(|| Node {
            address: String::new(),
            client_address: String::new(),
            dir_id: core.group.replication().owner().log_id,
        });
        let candidates = [
            leader_id(core),
            topology.last_leader,
            status.voters.first().copied(),
        ];
        let mut candidates = candidates.into_iter().flatten();
        let master_id = candidates
            .find(|id| nodes.contains_key(id))
            .unwrap_or(raft.id());
        let member = |id: u64, node: &Node| Member {
            is_down: topology.probes.is_down(core, &status, id) && id != raft.id(),
            ..Member::new(core, stream, id, node)
        };
        let master = nodes.remove(&master_id).expect("it was chosen among these");
        let mut master = member(master_id, &master);
        let replicas: Vec<_> = nodes.iter().map(|(id, node)| member(*id, node)).collect();
        // The offsets were sampled at different times, and the master has had every replica's.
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

/// The leader, which may be this node.
pub(crate) fn leader_id(core: &Core) -> Option<u64> {
    match core.group.phase() {
        Phase::Leading => Some(core.group.raft().id()),
        _ => core.group.live_leader().map(|(id, _)| *id),
    }
}
