//! The cluster in Redis's terms: the leader is shown as a master, and the followers as its
//! replicas. ROLE, INFO and SENTINEL all read it from here, so that they agree. This module also
//! decides whether the node accepts writes, which depends on its replicas.

use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_engine::source::LinkState;
use holdfast_net::{Address, Port, Stream};

use crate::client::refusal::READ_ONLY;
use crate::client::replicas::replconf::listening_address;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::{features, log_space};
use crate::platform::clock;
use crate::raft_group::peer_options;
use crate::raft_group::replication::Phase;

/// A follower that has answered within this time is online.
const ONLINE_WITHIN: Duration = Duration::from_secs(2);

/// How long the number of good replicas is cached.
const GOOD_REPLICAS_CACHE_TIME: Duration = Duration::from_millis(100);

/// The error when `min-replicas-to-write` is not met.
const TOO_FEW_REPLICAS: &str = "NOREPLICAS Not enough good replicas to write.";

/// A follower or a Redis replica, as it is shown to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Replica {
    pub(crate) address: Address,
    pub(crate) state: &'static str,
    pub(crate) offset: u64,
    /// Seconds since the last contact.
    pub(crate) lag_seconds: u64,
}

/// The last count of good replicas, and when it was made.
pub(super) type GoodReplicas = Option<(Instant, Option<usize>)>;

/// Which port of a node is reported to a client. It is the TLS port if the client uses TLS, as in
/// Redis Cluster, and always with `tls-replication`, as for Redis's replicas and Sentinels.
pub(crate) fn port_kind(config: &Config, session: &Session) -> Port {
    port_kind_of(config, &session.stream)
}

/// Like [`port_kind`], for a client without a session.
pub(crate) fn port_kind_of(config: &Config, stream: &Stream) -> Port {
    if stream.is_tls() || config.tls.secures_replication {
        Port::Tls
    } else {
        Port::Plain
    }
}

/// The replication offset that is reported. In a cluster it counts log entries, so that it is
/// comparable between nodes and never decreases. A single node counts the bytes of the stream to
/// its Redis replicas.
pub(crate) fn replication_offset(core: &Core) -> u64 {
    if core.has_primary() {
        features::primary(core).offset
    } else if core.group.has_other_members() {
        offset_of(core.group.replication().applied_index())
    } else {
        core.clients.replicas().offset()
    }
}

/// Whether ROLE and INFO show this node as a replica. A client behind a load balancer cannot choose
/// its node, and some libraries send no write to a replica, so it is told only whether writes work.
pub(crate) fn is_shown_as_replica(core: &Core, session: &Session) -> bool {
    let port = core.config.balancer_port;
    match port != 0 && session.stream.local().is_some_and(|it| it.port() == port) {
        true => is_read_only(core),
        false => is_replica(core),
    }
}

/// Whether this node's role makes it refuse or redirect writes, instead of forwarding them.
pub(crate) fn is_read_only(core: &Core) -> bool {
    core.has_primary() || features::is_strict(core) && is_replica(core)
}

fn is_replica(core: &Core) -> bool {
    match core.group.phase() {
        _ if core.has_primary() => true,
        Phase::Leading => false,
        Phase::Following => true,
        // A client that looks for the master must not find two.
        Phase::Loading | Phase::Frozen => !core.config.cluster.is_empty(),
    }
}

/// For a node shown as a replica: its master's address, the state of the link, and the time since
/// the last contact.
pub(crate) fn shown_primary(core: &Core, kind: Port) -> (Address, LinkState, Duration) {
    if let Some(address) = &core.config.redis_replication.primary {
        let heard_at = features::primary(core).heard_at.unwrap_or(core.stats.since);
        // A follower shows what its leader has reported.
        let is_known = core.config.cluster.is_empty() || leader_address(core, kind).is_some();
        let link = match is_known {
            true => features::primary(core).link,
            false => LinkState::Down,
        };
        return (address.clone(), link, clock::elapsed(heard_at));
    }
    let silence = core.group.raft().leader_silence();
    match leader_address(core, kind) {
        Some(address) => (address, LinkState::Up, silence),
        // A former leader last heard from another one before its own term.
        None => {
            let leaderless = core.group.replication().leaderless_for();
            (Address::default(), LinkState::Down, leaderless)
        }
    }
}

/// The client address of the leader, which may be this node.
pub(crate) fn leader_address(core: &Core, kind: Port) -> Option<Address> {
    if core.group.is_leading() {
        return Some(own_address(core, kind));
    }
    let (id, node) = core.group.live_leader()?;
    // A leader that this node's membership does not list has no address.
    let address = core.group.raft().client_address_of(*id, node)?;
    Some(Address::parse(&address, kind))
}

/// The client address of this node.
pub(crate) fn own_address(core: &Core, kind: Port) -> Address {
    let raft = core.group.raft();
    let own = peer_options::addressed_members(&core.config, raft).remove(&raft.id());
    match own.and_then(|node| raft.client_address_of(raft.id(), &node)) {
        Some(address) => Address::parse(&address, kind),
        None => configured_address(&core.config, kind),
    }
}

fn configured_address(config: &Config, kind: Port) -> Address {
    let bound = config
        .bind
        .iter()
        .find(|bind| !bind.starts_with(['-', '*', ':']));
    Address {
        host: if config.announced.host.is_empty() {
            bound.map_or("127.0.0.1", String::as_str).to_owned()
        } else {
            config.announced.host.clone()
        },
        port: match kind {
            Port::Tls if config.tls.port != 0 => config.advertised_port(kind, config.tls.port),
            _ => config.advertised_port(kind, config.client_port()),
        },
    }
}

/// The ids and client addresses of the other members that clients may be told of.
pub(crate) fn other_members(core: &Core, kind: Port) -> Vec<(u64, Address)> {
    let raft = core.group.raft();
    let nodes = raft.membership().nodes;
    nodes
        .iter()
        .filter(|(id, _)| **id != raft.id())
        .filter_map(|(id, node)| Some((*id, raft.client_address_of(*id, node)?)))
        .map(|(id, address)| (id, Address::parse(&address, kind)))
        .collect()
}

/// This node's replicas: its followers if it is the leader, and its Redis replicas.
pub(crate) fn shown_replicas(core: &Core, kind: Port) -> Vec<Replica> {
    let mut shown = followers(core, kind);
    let offsets_are_bytes = shown.is_empty();
    for &id in core.clients.replicas().sessions() {
        let Some(session) = core.clients.sessions().get(id) else {
            continue;
        };
        let (Some(address), Some(replica)) =
            (listening_address(session), session.replica.as_deref())
        else {
            continue;
        };
        let lag_bytes = core.clients.replicas().lag_bytes(replica);
        shown.push(Replica {
            address,
            state: replica.state(),
            offset: if offsets_are_bytes {
                core.clients.replicas().offset().saturating_sub(lag_bytes)
            } else {
                replication_offset(core).saturating_sub(lag_bytes)
            },
            lag_seconds: 0,
        });
    }
    shown.extend(relayed_replicas(core));
    shown
}

/// The Redis replicas to which this follower relays the leader's stream.
fn relayed_replicas(core: &Core) -> impl Iterator<Item = Replica> {
    core.clients.sessions().unsettled().filter_map(|session| {
        let state = session.link()?.replica?;
        Some(Replica {
            address: listening_address(session)?,
            state,
            offset: replication_offset(core),
            lag_seconds: 0,
        })
    })
}

/// The number of online replicas within the allowed lag, if `min-replicas-to-write` is in use.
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

/// Checks that clients may write. The error is the text of the reply.
pub(crate) fn check_writable(core: &mut Core) -> Result<(), &'static str> {
    // A follower leaves this to the leader, which may have run REPLICAOF NO ONE already.
    let decides = || core.config.cluster.is_empty() || core.group.is_leading();
    if core.has_primary() && decides() {
        Err(READ_ONLY)
    } else if lacks_replicas(core) {
        Err(TOO_FEW_REPLICAS)
    } else {
        log_space::check_can_grow_soon(core)
    }
}

/// Whether this is a leader with fewer good replicas than `min-replicas-to-write`.
fn lacks_replicas(core: &mut Core) -> bool {
    if core.config.min_replicas.count == 0 || !core.group.is_leading() {
        return false;
    }
    let now = core.execution.command_began();
    let fresh = core
        .cluster
        .good_replicas
        .filter(|(at, _)| now.saturating_duration_since(*at) < GOOD_REPLICAS_CACHE_TIME);
    let (at, known) = fresh.unwrap_or_else(|| (now, good_replicas(core)));
    core.cluster.good_replicas = Some((at, known));
    known.is_some_and(|known| known < core.config.min_replicas.count)
}

fn followers(core: &Core, kind: Port) -> Vec<Replica> {
    if !core.group.is_leading() {
        return Vec::new();
    }
    let addresses = other_members(core, kind);
    let status = core.group.raft().status();
    let followers = addresses.into_iter().filter_map(|(id, address)| {
        let peer = status.peers.iter().find(|peer| peer.id == id)?;
        let online_within = core.group.raft().scale_timeout(ONLINE_WITHIN);
        let silence = peer.silence.filter(|silence| *silence < online_within)?;
        Some(Replica {
            address,
            state: "online",
            // A follower's log may be ahead of what is applied here, but no replica may appear
            // ahead of its master.
            offset: offset_of(peer.matched_index).min(replication_offset(core)),
            lag_seconds: silence.as_secs(),
        })
    });
    followers.collect()
}

/// The offset of a log index: one more, so that an empty log is at 0.
fn offset_of(index: Option<u64>) -> u64 {
    index.map_or(0, |index| index.saturating_add(1))
}

/// The leader, which may be this node.
pub(crate) fn leader_id(core: &Core) -> Option<u64> {
    match core.group.phase() {
        Phase::Leading => Some(core.group.raft().id()),
        _ => core.group.live_leader().map(|(id, _)| *id),
    }
}
