//! Every node answers Sentinel clients as if it were a Sentinel of the cluster.
//!
//! - here: the state, and the pub/sub channels of Sentinel
//! - `commands`: SENTINEL, and the commands of a Sentinel port
//! - `events`: publishes the changes that this node observes to its own subscribers
//! - `handover`: lets clients act on a planned leader change without doubling a write
//! - `promotion`: corrects the role that they remember

pub(crate) mod commands;
pub(crate) mod events;
pub(crate) mod handover;
pub(crate) mod promotion;

use std::collections::BTreeMap;
use std::time::Instant;

use holdfast_config::Config;
use holdfast_engine::pattern;
use holdfast_net::{Address, Port};
use holdfast_raft::SentinelPorts;

use crate::client::session::Session;
use crate::node::cluster::{probes, topology};
use crate::node::core::Core;
pub(crate) use events::{announce_leader, is_master_down};

/// The channel that announces a new leader.
const SWITCH_MASTER: &str = "+switch-master";
/// The other channels that Sentinel clients subscribe to.
const OTHER_CHANNELS: [&[u8]; 14] = [
    b"+new-epoch",
    b"+slave",
    b"+sentinel",
    b"+convert-to-slave",
    b"+failover-end-for-timeout",
    b"+reboot",
    b"+sdown",
    b"-sdown",
    b"+odown",
    b"-odown",
    b"+failover-end",
    b"+slave-reconf-done",
    b"+replica-reconf-done",
    b"+reset-master",
];

/// What Sentinel clients have been told, and what waits for them.
#[derive(Debug, Default)]
pub(crate) struct Sentinel {
    /// The leader's address as it was last announced, for each kind of port.
    announced_leader: BTreeMap<Port, Address>,
    /// The other events.
    pub(crate) events: events::Events,
    /// Set while writes wait for Sentinel clients to leave.
    hold: Option<handover::Hold>,
    /// When this node started to lead, until its clients have had time to notice.
    promoted_at: Option<Instant>,
}

fn is_channel(name: &[u8]) -> bool {
    name == SWITCH_MASTER.as_bytes() || OTHER_CHANNELS.contains(&name)
}

/// Whether a SUBSCRIBE or UNSUBSCRIBE affects only Sentinel channels, and so is not forwarded.
pub(crate) fn is_for_sentinel(session: &Session, arguments: &[&[u8]]) -> bool {
    match arguments.get(1..) {
        Some(names) if !names.is_empty() => names.iter().all(|name| is_channel(name)),
        _ => !session.subscriptions.is_empty() && !is_subscribed_elsewhere(session),
    }
}

/// Whether a session is subscribed to anything that the leader publishes.
pub(crate) fn is_subscribed_elsewhere(session: &Session) -> bool {
    let subscriptions = &session.subscriptions;
    let others = subscriptions
        .channels
        .iter()
        .any(|channel| !is_channel(channel));
    others || !subscriptions.patterns.is_empty() || !subscriptions.shard_channels.is_empty()
}

/// Whether a session could miss a message between two leaders. A Sentinel client cannot, because
/// its own node publishes the events. It must stay connected to hear of the next leader.
pub(crate) fn needs_leaders_messages(session: &Session) -> bool {
    let is_for_events = |name: &[u8]| {
        let mut channels = OTHER_CHANNELS.into_iter().chain([SWITCH_MASTER.as_bytes()]);
        let has_sign = matches!(name, [b'+' | b'-', ..] | [b'[', b'+' | b'-', ..]);
        // node-redis leaves out the sign of `+switch-master`.
        name == b"switch-master" || has_sign && channels.any(|it| pattern::matches(name, it))
    };
    let subscriptions = &session.subscriptions;
    !subscriptions.channels.iter().all(|it| is_channel(it))
        || !subscriptions.patterns.iter().all(|it| is_for_events(it))
        || !subscriptions.shard_channels.is_empty()
}

/// Whether a client of this node would hear of a new leader.
pub(crate) fn has_listeners(core: &Core) -> bool {
    // node-redis misspells `+switch-master`, and acts on the `+slave` that follows it.
    let listens = |session: &Session| {
        [SWITCH_MASTER, "+slave"].into_iter().any(|channel| {
            session.subscriptions.channels.contains(channel.as_bytes())
                || patterns_for(session, channel).next().is_some()
        })
    };
    core.features.sentinel.events.has_subscribers() || core.clients.sessions().iter().any(listens)
}

/// The session's patterns that ask for a Sentinel channel. On a data port, one that starts with `*`
/// is meant for the application's own channels.
fn patterns_for<'a>(session: &'a Session, channel: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let patterns = session.subscriptions.patterns.iter().map(AsRef::as_ref);
    patterns.filter(|it: &&[u8]| !it.starts_with(b"*") && pattern::matches(it, channel.as_bytes()))
}

/// The master name under which Sentinel clients look this cluster up.
pub(crate) fn master_name(config: &Config) -> String {
    let name = config.settings.text("sentinel-master-name");
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

/// Formats a node id like a Redis run id: 40 hexadecimal digits.
pub(crate) fn run_id(node: u64) -> String {
    format!("{node:040x}")
}

/// The client address of the leader, or of the last known one while there is none.
pub(crate) fn last_leader(core: &Core, port_kind: Port) -> Option<Address> {
    let announced = &core.features.sentinel.announced_leader;
    topology::leader_address(core, port_kind).or_else(|| announced.get(&port_kind).cloned())
}

/// The ids and Sentinel addresses of the other members that have announced one.
pub(crate) fn other_sentinels(core: &Core, port_kind: Port) -> Vec<(u64, Address)> {
    let members = topology::other_members(core, port_kind).into_iter();
    let sentinels = members.filter_map(|(id, Address { host, .. })| {
        let ports = core.cluster.probes.sentinel_ports(id);
        let port = port_of_kind(ports, port_kind);
        (port != 0).then_some((id, Address { host, port }))
    });
    sentinels.collect()
}

/// The likely Sentinel addresses of the members that have not answered since this node started: as
/// far from their client ports as its own. Predis forgets each Sentinel that a reply leaves out.
pub(crate) fn unheard_sentinels(core: &Core, port_kind: Port) -> Vec<(u64, Address)> {
    let own = port_of_kind(probes::announced_ports(&core.config), port_kind);
    let distance = own.wrapping_sub(topology::own_address(core, port_kind).port);
    let mut members = topology::other_members(core, port_kind);
    members.retain(|(id, _)| !core.cluster.probes.has_answered(*id));
    for (_, address) in &mut members {
        address.port = address.port.wrapping_add(distance);
    }
    members
}

const fn port_of_kind(ports: SentinelPorts, port_kind: Port) -> u16 {
    match port_kind {
        Port::Tls if ports.tls != 0 => ports.tls,
        _ => ports.plain,
    }
}
