//! The parts of the report that describe other nodes: the members, the shards and recent events.

use std::collections::BTreeSet;

use holdfast_engine::slots::members::ShardNode;
use holdfast_engine::slots::plan::Plan;
use holdfast_engine::slots::{SlotMap, SlotRange};
use holdfast_http::report::{Event, Member, Moves, RaftState, Role, Shard, Sharding};
use holdfast_net::{Address, Port};
use holdfast_raft::{NodeState, Status};

use crate::node::cluster::description::Description;
use crate::node::cluster::journal::Entry;
use crate::node::cluster::topology;
use crate::node::core::Core;
use crate::shards;
use crate::shards::peers;
use crate::shards::peers::report::NodeReport;

pub(super) fn raft(core: &Core, status: &Status) -> RaftState {
    let replication = core.group.replication();
    let role = match status.state {
        _ if core.group.is_leading() => Role::Leader,
        NodeState::Learner => Role::Learner,
        // Raft's leader may have lost its quorum, and must then be elected again.
        NodeState::Candidate | NodeState::Leader => Role::Candidate,
        NodeState::Follower | NodeState::Stopped => Role::Follower,
    };
    let leader = topology::leader_id(core);
    let mut members = other_members(core, status, leader);
    members.push(Member {
        id: status.id,
        address: text(&topology::own_address(core, Port::Plain)),
        role,
        is_up: Some(true),
        lag_entries: lag_entries(core, status, leader, status.id),
    });
    members.sort_unstable_by_key(|member| member.id);
    RaftState {
        node_id: status.id,
        group: hex::encode(replication.owner().name()),
        role,
        term: status.term,
        leader,
        leader_changes_count: replication.leader_changes_count(),
        last_index: status.last_log_index,
        committed_index: status.committed_index,
        applied_index: status.applied_index,
        members,
    }
}

fn other_members(core: &Core, status: &Status, leader: Option<u64>) -> Vec<Member> {
    let probes = &core.cluster.probes;
    let member = |(id, address): (u64, Address)| Member {
        id,
        address: text(&address),
        role: match id {
            _ if leader == Some(id) => Role::Leader,
            _ if status.voters.contains(&id) => Role::Follower,
            _ => Role::Learner,
        },
        // Heartbeats use an open connection, so only a probe finds that a new one would fail.
        is_up: Some(!probes.is_down(core, status, id) && !probes.has_failed(id)),
        lag_entries: lag_entries(core, status, leader, id),
    };
    let nodes = core.group.raft().membership().nodes.into_iter();
    let others = nodes.filter(|(id, _)| *id != status.id);
    let addressed = others.map(|(id, it)| (id, Address::parse(&it.client_address, Port::Plain)));
    addressed.map(member).collect()
}

/// Only the leader knows the lags. The others have them from its last answer to a probe.
fn lag_entries(core: &Core, status: &Status, leader: Option<u64>, id: u64) -> Option<u64> {
    let leader = leader.filter(|leader| *leader != id)?;
    if leader == status.id {
        let peer = status.peers.iter().find(|peer| peer.id == id)?;
        return Some(peer.lag_entries);
    }
    let description = core.cluster.probes.description(leader)?;
    description.lags.get(&id).copied()
}

fn text(address: &Address) -> String {
    match address.host.contains(':') {
        true => format!("[{}]:{}", address.host, address.port),
        false => format!("{}:{}", address.host, address.port),
    }
}

pub(super) fn sharding(core: &Core) -> Option<Sharding> {
    let map = shards::slot_map(core)?;
    let mut ids: BTreeSet<u32> = map.shards.live().map(|(id, _)| id).collect();
    ids.insert(map.shard);
    let ranges = shards::ownerless::owned_ranges(core, &map);
    let counts = core.features.shards.moves.counts;
    let plan = map.plan.as_ref().filter(|plan| plan.is_running());
    let (moved, total) = plan.map(Plan::progress).unwrap_or_default();
    Some(Sharding {
        shard: map.shard,
        mode: map.mode.name(),
        shards: ids
            .into_iter()
            .map(|id| shard(core, &map, &ranges, id))
            .collect(),
        moves: Moves {
            is_running: map.open_move().is_some(),
            finished_count: counts.done,
            aborted_count: counts.aborted,
            keys_count: counts.keys,
            pending_slots_count: total.saturating_sub(moved),
        },
    })
}

fn shard(core: &Core, map: &SlotMap, ranges: &[SlotRange], id: u32) -> Shard {
    let owned = ranges.iter().filter(|range| range.owner == id);
    let (is_up, members) = match id == map.shard {
        true => (Some(true), Vec::new()),
        false => (
            peers::view(core, id).map(|view| !view.is_down),
            foreign_members(core, map, id),
        ),
    };
    Shard {
        id,
        ranges: owned.map(|range| (range.first, range.last)).collect(),
        is_up,
        members,
    }
}

/// The members of another shard: from the last poll, or from the log until one is answered.
fn foreign_members(core: &Core, map: &SlotMap, id: u32) -> Vec<Member> {
    let Some(view) = peers::view(core, id).filter(|view| !view.nodes.is_empty()) else {
        let nodes = map
            .shards
            .get(id)
            .into_iter()
            .flat_map(|record| &record.nodes);
        let logged = |node: &ShardNode| Member {
            id: node.id,
            address: text(&Address::parse(&node.client_address, Port::Plain)),
            ..Member::default()
        };
        return nodes.map(logged).collect();
    };
    let leader = view.leader.filter(|_| !view.is_down);
    let polled = |node: &NodeReport| {
        let Description {
            ip, port, tls_port, ..
        } = &node.description;
        let port = if *port == 0 { *tls_port } else { *port };
        Member {
            id: node.id,
            address: text(&Address {
                host: ip.clone(),
                port,
            }),
            role: if leader == Some(node.id) {
                Role::Leader
            } else {
                Role::Follower
            },
            is_up: (!view.is_down).then_some(!node.is_down),
            lag_entries: node.lag_entries.filter(|_| !view.is_down),
        }
    };
    view.nodes.iter().map(polled).collect()
}

pub(super) fn events(core: &Core) -> Vec<Event> {
    let entries = core.cluster.journal.recent();
    let event = |entry: &Entry| Event {
        at_ms: entry.at_ms,
        is_warning: entry.is_warning,
        text: entry.text.clone(),
    };
    entries.map(event).collect()
}
