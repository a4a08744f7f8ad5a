//! Sentinel's pub/sub channels. Every node answers Sentinel clients as if it were a Sentinel of the
//! cluster, and publishes a change of leader on `+switch-master` to its own subscribers.

use holdfast_config::Config;
use holdfast_net::{Address, Port};

use crate::client::forwarding::frame::FrameKind;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::topology;

/// The channel that announces a new leader.
const SWITCH_MASTER: &[u8] = b"+switch-master";
/// Other channels that Sentinel clients subscribe to. Nothing is published on them.
const SILENT_CHANNELS: [&[u8]; 13] = [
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
    name == SWITCH_MASTER || SILENT_CHANNELS.contains(&name)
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

/// The master name under which Sentinel clients look this cluster up.
pub(crate) fn master_name(config: &Config) -> String {
    let name = config.settings.text("sentinel-master-name");
    String::from_utf8_lossy(name.unwrap_or_default()).into_owned()
}

/// Publishes on `+switch-master` if the leader has changed since the last call.
pub(crate) fn announce_leader(core: &mut Core) {
    for port_kind in [Port::Plain, Port::Tls] {
        announce_leader_at(core, port_kind);
    }
}

fn announce_leader_at(core: &mut Core, port_kind: Port) {
    let Some(address) = topology::leader_address(core, port_kind) else {
        return;
    };
    let Some(previous) = core
        .process
        .topology_mut()
        .announced_leader
        .insert(port_kind, address.clone())
    else {
        return;
    };
    if previous == address {
        return;
    }
    let name = master_name(&core.config);
    let Address { host, port } = address;
    let text = format!("{name} {} {} {host} {port}", previous.host, previous.port);
    // The message depends on no batch, and followers publish it too.
    for (id, message) in core
        .clients
        .pubsub()
        .deliveries(SWITCH_MASTER, text.as_bytes())
    {
        let uses_port = |session: &Session| topology::port_kind(&core.config, session) == port_kind;
        if !core.clients.sessions().get(id).is_some_and(uses_port) {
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
