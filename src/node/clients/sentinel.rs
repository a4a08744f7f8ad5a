//! What Sentinel's clients are told: every node answers for the cluster as a Sentinel would, with the nodes themselves as the
//! Sentinels. A change of the leader is published on `+switch-master`, to subscribers of this node only.

use holdfast_config::Config;
use holdfast_net::{Address, Port};

use crate::client::forwarding::frame::FrameKind;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::topology;

/// Channels on which a Sentinel speaks.
const SWITCH: &[u8] = b"+switch-master";
/// What else its clients subscribe to along with that; this one says nothing there.
const OTHERS: [&[u8]; 13] = [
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

fn is_channel(name: &[u8]) -> bool {
    name == SWITCH || OTHERS.contains(&name)
}

/// Whether a SUBSCRIBE or UNSUBSCRIBE is about Sentinel's channels only, and so about this node.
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

/// The name by which Sentinel's clients ask for this cluster.
pub(crate) fn master_name(config: &Config) -> String {
    let name = config.settings.text("sentinel-master-name");
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

/// Tells subscribers of `+switch-master` if another node leads than before.
pub(crate) fn announce_leader(core: &mut Core) {
    for told in [Port::Plain, Port::Tls] {
        announce_leader_at(core, told);
    }
}

fn announce_leader_at(core: &mut Core, told: Port) {
    let Some(address) = topology::leader_address(core, told) else {
        return;
    };
    let Some(earlier) = core
        .process
        .topology_mut()
        .announced_leader
        .insert(told, address.clone())
    else {
        return;
    };
    if earlier == address {
        return;
    }
    let name = master_name(&core.config);
    let Address { host, port } = address;
    let text = format!("{name} {} {} {host} {port}", earlier.host, earlier.port);
    // It rests on nothing that was executed, and is told by nodes that do not lead, too.
    for (id, message) in core.clients.pubsub().deliveries(SWITCH, text.as_bytes()) {
        let hears = |session: &Session| topology::port_kind(&core.config, session) == told;
        if !core.clients.sessions().get(id).is_some_and(hears) {
            continue;
        }
        if let Some(session) = core.clients.sessions_mut().get_mut(id) {
            message.write_to(session);
            session
                .out
                .finish_as(FrameKind::Push, 0, core.shard.committed());
            session.wake();
        }
    }
}
