//! Publishes Sentinel's events when the leader changes, or a member appears, fails or returns.
//! Each node publishes what it observes, to its own subscribers.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use holdfast_net::{Address, Port};
use holdfast_raft::Status;
use tokio::sync::broadcast;

use super::{SWITCH_MASTER, master_name, patterns_for, run_id};
use crate::client::Clients;
use crate::client::forwarding::frame::FrameKind;
use crate::client::pubsub::Message;
use crate::client::session::Session;
use crate::node::cluster::topology;
use crate::node::core::Core;

/// How far a subscriber on the Sentinel port may fall behind before it is disconnected.
const BACKLOG_COUNT_MAX: usize = 256;
const PORT_KINDS: [Port; 2] = [Port::Plain, Port::Tls];

/// A message for the subscribers that are told addresses of this kind.
#[derive(Clone, Debug)]
pub(crate) struct Event {
    pub(crate) port_kind: Port,
    pub(crate) channel: &'static str,
    pub(crate) text: String,
}

/// What has been announced so far, and the channel to the clients of the Sentinel port.
#[derive(Debug)]
pub(crate) struct Events {
    sender: broadcast::Sender<Event>,
    /// Cloned by each connection to the Sentinel port that has a subscription.
    subscriber_token: Rc<()>,
    is_master_down: bool,
    members: BTreeMap<u64, Announced>,
}

/// What subscribers know about another member.
#[derive(Clone, Copy, Debug)]
struct Announced {
    is_down: bool,
    is_sentinel: bool,
}

impl Default for Events {
    fn default() -> Self {
        Self {
            sender: broadcast::Sender::new(BACKLOG_COUNT_MAX),
            subscriber_token: Rc::default(),
            is_master_down: false,
            members: BTreeMap::new(),
        }
    }
}

impl Events {
    /// Every connection to the Sentinel port holds one receiver.
    pub(crate) fn subscribe(&self) -> broadcast::Receiver<Event> {
        self.sender.subscribe()
    }

    /// Its holder counts as a subscriber on the Sentinel port.
    pub(crate) fn subscriber_token(&self) -> Rc<()> {
        Rc::clone(&self.subscriber_token)
    }

    pub(super) fn has_subscribers(&self) -> bool {
        Rc::strong_count(&self.subscriber_token) > 1
    }

    /// The number of connections to the Sentinel port.
    pub(crate) fn clients_count(&self) -> usize {
        self.sender.receiver_count()
    }
}

/// Publishes on `+switch-master` if the leader has changed since the last call.
pub(crate) fn announce_leader(core: &mut Core) {
    for port_kind in PORT_KINDS {
        let Some(address) = topology::leader_address(core, port_kind) else {
            continue;
        };
        let state = &mut core.features.sentinel;
        let previous = state.announced_leader.insert(port_kind, address.clone());
        let Some(previous) = previous.filter(|previous| *previous != address) else {
            continue;
        };
        state.events.is_master_down = false;
        if previous == topology::own_address(core, port_kind) {
            super::handover::on_successor_announced(core);
        }
        let term = core.group.raft().status().term;
        publish(core, port_kind, "+new-epoch", term.to_string());
        let name = master_name(&core.config);
        let Address { host, port } = address;
        let text = format!("{name} {} {} {host} {port}", previous.host, previous.port);
        publish(core, port_kind, SWITCH_MASTER, text);
        let text = describe_replica(core, port_kind, &previous);
        publish(core, port_kind, "+slave", text);
    }
}

/// Publishes everything that has changed since the last call.
pub(crate) fn announce_changes(core: &mut Core, status: &Status) {
    announce_leader(core);
    let is_down = is_master_down(core);
    let state = &mut core.features.sentinel;
    if state.announced_leader.is_empty() {
        return;
    }
    match (
        std::mem::replace(&mut state.events.is_master_down, is_down),
        is_down,
    ) {
        (false, true) => {
            let quorum = status.voters.len() / 2 + 1;
            announce_master(core, "+sdown", "");
            announce_master(core, "+odown", &format!(" #quorum {quorum}/{quorum}"));
        }
        (true, false) => {
            announce_master(core, "-sdown", "");
            announce_master(core, "-odown", "");
        }
        _ => {}
    }
    announce_members(core, status);
}

/// Whether the last known leader counts as failed, or none was ever known. The moment without a leader
/// in a planned transfer is no failure: node-redis would sleep for a second, and outlast the hold.
pub(crate) fn is_master_down(core: &Core) -> bool {
    let (raft, state) = (core.group.raft(), &core.features.sentinel);
    let is_silent = raft.leader_silence() >= raft.leader_timeout()
        && !core.group.leadership().is_transferring();
    topology::leader_address(core, Port::Plain).is_none()
        && (is_silent || state.events.is_master_down || state.announced_leader.is_empty())
}

/// Publishes an event about the last known leader.
pub(crate) fn announce_master(core: &mut Core, channel: &'static str, suffix: &str) {
    for port_kind in PORT_KINDS {
        let text = format!("master {}{suffix}", describe_master(core, port_kind));
        publish(core, port_kind, channel, text);
    }
}

fn announce_members(core: &mut Core, status: &Status) {
    let probes = &core.cluster.probes;
    let ids = status.voters.iter().chain(&status.learners).copied();
    let now: BTreeMap<u64, Announced> = ids
        .filter(|id| *id != status.id)
        .map(|id| {
            let is_down = probes.is_down(core, status, id);
            let is_sentinel = probes.sentinel_ports(id) != Default::default();
            (
                id,
                Announced {
                    is_down,
                    is_sentinel,
                },
            )
        })
        .collect();
    let events = &mut core.features.sentinel.events;
    let before = std::mem::replace(&mut events.members, now.clone());
    for (id, member) in now {
        let known = before.get(&id);
        if known.is_none() {
            announce_replica(core, id, "+slave");
        }
        if member.is_sentinel && !known.is_some_and(|known| known.is_sentinel) {
            announce_sentinel(core, id, "+sentinel");
        }
        if member.is_down != known.is_some_and(|known| known.is_down) {
            let channel = if member.is_down { "+sdown" } else { "-sdown" };
            announce_replica(core, id, channel);
            announce_sentinel(core, id, channel);
        }
    }
}

fn announce_replica(core: &mut Core, id: u64, channel: &'static str) {
    for port_kind in PORT_KINDS {
        let master = core.features.sentinel.announced_leader.get(&port_kind);
        let mut members = topology::other_members(core, port_kind).into_iter();
        let found = members.find(|(other, address)| *other == id && Some(address) != master);
        if let Some((_, address)) = found {
            let text = describe_replica(core, port_kind, &address);
            publish(core, port_kind, channel, text);
        }
    }
}

fn announce_sentinel(core: &mut Core, id: u64, channel: &'static str) {
    for port_kind in PORT_KINDS {
        let mut sentinels = super::other_sentinels(core, port_kind).into_iter();
        if let Some((_, Address { host, port })) = sentinels.find(|(other, _)| *other == id) {
            let master = describe_master(core, port_kind);
            let text = format!("sentinel {} {host} {port} @ {master}", run_id(id));
            send_to_sentinel_port(core, port_kind, channel, text);
        }
    }
}

fn describe_replica(core: &Core, port_kind: Port, Address { host, port }: &Address) -> String {
    let master = describe_master(core, port_kind);
    format!("slave {host}:{port} {host} {port} @ {master}")
}

fn describe_master(core: &Core, port_kind: Port) -> String {
    let Address { host, port } = super::last_leader(core, port_kind).unwrap_or_default();
    format!("{} {host} {port}", master_name(&core.config))
}

/// Publishes an event on all ports. It depends on no batch, and followers publish it too.
fn publish(core: &mut Core, port_kind: Port, channel: &'static str, text: String) {
    for session in own_subscribers(&mut core.clients) {
        if topology::port_kind(&core.config, session) == port_kind {
            for message in messages_for(session, channel, &text) {
                push(session, &message, core.group.committed());
            }
        }
    }
    send_to_sentinel_port(core, port_kind, channel, text);
}

/// The subscribers that are connected to this node. The pub/sub table is not enough: it lacks those
/// that are registered with the leader, or on their way to the next one.
pub(super) fn own_subscribers(clients: &mut Clients) -> impl Iterator<Item = &mut Session> {
    let sessions = clients.sessions_mut().iter_mut();
    sessions.filter(|session| !session.is_forwarded() && !session.subscriptions.is_empty())
}

fn messages_for(session: &Session, channel: &'static str, text: &str) -> Vec<Message> {
    let payload = || Bytes::copy_from_slice(text.as_bytes());
    let is_named = session.subscriptions.channels.contains(channel.as_bytes());
    let by_name = is_named.then(|| Message::Channel {
        channel: channel.into(),
        payload: payload(),
    });
    let by_pattern = patterns_for(session, channel).map(|pattern| Message::Pattern {
        pattern: Bytes::copy_from_slice(pattern),
        channel: channel.into(),
        payload: payload(),
    });
    by_name.into_iter().chain(by_pattern).collect()
}

/// Sends a message that depends on no batch.
pub(super) fn push(session: &mut Session, message: &Message, committed_seq: u64) {
    message.write_to(session);
    session.out.finish_as(FrameKind::Push, 0, committed_seq);
    session.wake();
}

fn send_to_sentinel_port(core: &Core, port_kind: Port, channel: &'static str, text: String) {
    let event = Event {
        port_kind,
        channel,
        text,
    };
    // This fails only if nobody is connected.
    drop(core.features.sentinel.events.sender.send(event));
}
