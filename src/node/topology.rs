//! The nodes of the cluster as clients are told of them, in Redis's terms: a master and its replicas. Read by ROLE, INFO and
//! SENTINEL, so that all of them say the same.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_net::{Address, Port};

use crate::client::refusal::READ_ONLY;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::transfers::primary::LinkState;
use crate::shard::replication::{Phase, write_refusal};

/// A follower that has answered within this time is online.
const ONLINE_WITHIN: Duration = Duration::from_secs(2);

/// How long the number of good replicas is taken to stay what it is.
const COUNTED_EVERY: Duration = Duration::from_millis(100);

/// What `min-replicas-to-write` answers.
const TOO_FEW_REPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";

/// What a leader answers that has room itself.
const OTHER_DISKS_FULL: &str = "MISCONF Other nodes cannot extend their logs (out of disk space or file descriptors): writes are refused until a quorum can. See their server logs.";

/// A node that follows, or another server that replicates from this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub(crate) address: Address,
    pub(crate) state: &'static str,
    pub(crate) offset: u64,
    /// Seconds since it was last heard.
    pub(crate) lag_seconds: u64,
}

/// What this node remembers of the topology between two commands.
#[derive(Debug, Default)]
pub(crate) struct TopologyCache {
    /// The last count of good replicas, and when it was made.
    good_replicas: Option<(Instant, Option<usize>)>,
    /// The leader's address as it was last announced to Sentinel clients, for each kind of port.
    pub(crate) announced_leader: BTreeMap<Port, Address>,
}

/// Which port of a node a client is told: the one for TLS if it asks over TLS, as Redis Cluster does, and always with
/// `tls-replication`, as replicas and Sentinels of Redis do.
pub(crate) fn port_kind(config: &Config, session: &Session) -> Port {
    if session.stream.is_tls() || config.tls.secures_replication {
        Port::Tls
    } else {
        Port::Plain
    }
}

/// How far this node's state is, for the replication offset of Redis. In a cluster it counts entries of the log, so that it
/// means the same on each node and never goes back; a lone node counts the bytes that Redis replicas are fed.
pub(crate) fn replication_offset(core: &Core) -> u64 {
    if core.has_primary() {
        core.transfers.primary().offset
    } else if core.shard.has_other_members() {
        offset_of(core.shard.replication().applied_index())
    } else {
        core.clients.replicas().offset()
    }
}

/// Whether this node is shown as a replica.
pub(crate) fn is_shown_as_replica(core: &Core) -> bool {
    match core.shard.phase() {
        _ if core.has_primary() => true,
        Phase::Leading => false,
        Phase::Following => true,
        // Whoever looks for the master must not find two.
        Phase::Loading | Phase::Frozen => !core.config.cluster.is_empty(),
    }
}

/// Whom a node follows that is shown as a replica, how the link stands, and for how long it has been silent.
pub(crate) fn shown_primary(core: &Core, told: Port) -> (Address, LinkState, Duration) {
    if let Some(address) = &core.config.redis_replication.primary {
        let heard_at = core
            .transfers
            .primary()
            .heard_at
            .unwrap_or(core.process.stats().since);
        return (
            address.clone(),
            core.transfers.primary().link,
            heard_at.elapsed(),
        );
    }
    let silence = core.shard.raft().leader_silence();
    match leader_address(core, told) {
        Some(address) => (address, LinkState::Up, silence),
        None => (Address::default(), LinkState::Down, silence),
    }
}

/// Where clients find the leader, this node or another.
pub(crate) fn leader_address(core: &Core, told: Port) -> Option<Address> {
    if core.shard.phase() == Phase::Leading {
        return Some(own_address(core, told));
    }
    let (_, node) = core.shard.replication().live_leader()?;
    Some(Address::parse(&node.client_address, told))
}

/// Where clients find this node.
pub(crate) fn own_address(core: &Core, told: Port) -> Address {
    let raft = core.shard.raft();
    let membership = raft.membership();
    match membership.nodes.get(&raft.id()) {
        Some(node) if !node.client_address.is_empty() => Address::parse(&node.client_address, told),
        _ => configured_address(core, told),
    }
}

fn configured_address(core: &Core, told: Port) -> Address {
    let config = &core.config;
    let bound = config
        .bind
        .iter()
        .find(|bind| !bind.starts_with(['-', '*', ':']));
    Address {
        host: match (config.announced.host.is_empty(), bind_of(bound)) {
            (false, _) => config.announced.host.clone(),
            (true, bound) => bound.to_owned(),
        },
        port: match told {
            Port::Tls if config.tls.port != 0 => config.advertised_port(told, config.tls.port),
            _ => config.advertised_port(told, config.client_port()),
        },
    }
}

/// The other members, and where clients find them.
pub(crate) fn other_members(core: &Core, told: Port) -> Vec<(u64, Address)> {
    let raft = core.shard.raft();
    let nodes = raft.membership().nodes;
    nodes
        .iter()
        .filter(|(id, _)| **id != raft.id())
        .map(|(id, node)| (*id, Address::parse(&node.client_address, told)))
        .collect()
}

/// Who replicates from this node: its followers, while it leads, and Redis replicas.
pub(crate) fn shown_replicas(core: &Core, told: Port) -> Vec<Replica> {
    let mut shown = followers(core, told);
    let is_in_bytes = shown.is_empty();
    for &id in core.clients.replicas().sessions() {
        let Some(session) = core.clients.sessions().get(id) else {
            continue;
        };
        let (Some(peer), Some(replica)) = (session.stream.peer(), session.replica.as_deref())
        else {
            continue;
        };
        let lag_bytes = core
            .clients
            .replicas()
            .offset()
            .saturating_sub(replica.acknowledged);
        shown.push(Replica {
            address: Address {
                host: peer.ip().to_string(),
                port: peer.port(),
            },
            state: replica.state(),
            offset: if is_in_bytes {
                replica.acknowledged
            } else {
                replication_offset(core).saturating_sub(lag_bytes)
            },
            lag_seconds: 0,
        });
    }
    shown.extend(replicas_fed_elsewhere(core));
    shown
}

/// Redis replicas that are connected here, and get the leader's stream.
fn replicas_fed_elsewhere(core: &Core) -> impl Iterator<Item = Replica> {
    core.clients.sessions().iter().filter_map(|session| {
        let peer = session.stream.peer()?;
        Some(Replica {
            address: Address {
                host: peer.ip().to_string(),
                port: peer.port(),
            },
            state: session.upstream.as_ref()?.replica()?,
            offset: replication_offset(core),
            lag_seconds: 0,
        })
    })
}

/// How many replicas are there and were heard lately, if `min-replicas-to-write` asks for any.
pub(crate) fn good_replicas(core: &Core) -> Option<usize> {
    let wanted = core.config.min_replicas;
    let is_good =
        |replica: &Replica| replica.state == "online" && replica.lag_seconds <= wanted.lag_seconds;
    (wanted.count > 0 && wanted.lag_seconds > 0).then(|| {
        shown_replicas(core, Port::Plain)
            .iter()
            .filter(|it| is_good(it))
            .count()
    })
}

/// Whether clients may write now; if not, the error that says why.
pub(crate) fn check_writable(core: &mut Core) -> Result<(), &'static str> {
    if core.has_primary() {
        Err(READ_ONLY)
    } else if lacks_replicas(core) {
        Err(TOO_FEW_REPLICAS)
    } else if let Some(shortage) = core.shard.replication().log_shortage() {
        Err(write_refusal(shortage))
    } else if core.shard.replication().is_quorum_out_of_space() {
        Err(OTHER_DISKS_FULL)
    } else {
        Ok(())
    }
}

/// Whether a leader has fewer good replicas than it must have to write.
fn lacks_replicas(core: &mut Core) -> bool {
    if core.config.min_replicas.count == 0 || core.shard.phase() != Phase::Leading {
        return false;
    }
    let now = core.execution.command_began();
    let fresh = core
        .process
        .topology()
        .good_replicas
        .filter(|(at, _)| now.saturating_duration_since(*at) < COUNTED_EVERY);
    let (at, known) = fresh.unwrap_or_else(|| (now, good_replicas(core)));
    core.process.topology_mut().good_replicas = Some((at, known));
    known.is_some_and(|known| known < core.config.min_replicas.count)
}

fn followers(core: &Core, told: Port) -> Vec<Replica> {
    if core.shard.phase() != Phase::Leading {
        return Vec::new();
    }
    let addresses = other_members(core, told);
    let status = core.shard.raft().status();
    let followers = addresses.into_iter().filter_map(|(id, address)| {
        let peer = status.peers.iter().find(|peer| peer.id == id)?;
        let silence = peer.silence.filter(|silence| *silence < ONLINE_WITHIN)?;
        Some(Replica {
            address,
            state: "online",
            // It may know more of the log than the core has executed here; nobody is ahead of the master.
            offset: offset_of(peer.matched_index).min(replication_offset(core)),
            lag_seconds: silence.as_secs(),
        })
    });
    followers.collect()
}

fn bind_of(bound: Option<&String>) -> &str {
    bound.map_or("127.0.0.1", String::as_str)
}

/// One more than an index, so that an empty log is at 0.
fn offset_of(index: Option<u64>) -> u64 {
    index.map_or(0, |index| index.saturating_add(1))
}
