//! Publishes messages and keyspace notifications: to subscribers, other shards and Redis replicas.
//! A transaction or script that may still roll back keeps them until it has succeeded.

use holdfast_engine::notify::{self, Notice};

use crate::client::pubsub::{ChannelKind, Message};
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::features;
use crate::node::push::{self, receipts};

/// Something for subscribers, before its receivers are looked up.
#[derive(Debug)]
pub(crate) enum Publication {
    Notifications(Vec<Notice>),
    Message {
        kind: ChannelKind,
        channel: Box<[u8]>,
        payload: Box<[u8]>,
    },
}

/// Publishes the keyspace notifications that the engine has collected.
pub(crate) fn notifications(core: &mut Core) {
    let notices = std::mem::take(&mut core.group.keyspace_mut().notices);
    if notices.is_empty() {
        return;
    }
    let Some(block) = core.execution.held_mut() else {
        return send(core, Publication::Notifications(notices));
    };
    let (classes, mut delivery_bytes) = (core.group.keyspace().notify, 0);
    notify::publish(&notices, classes, |channel, payload| {
        let count = core.clients.pubsub().deliveries(channel, payload).len();
        delivery_bytes += count * (channel.len() + payload.len());
    });
    block.hold(Publication::Notifications(notices), delivery_bytes);
}

/// Publishes at once.
pub(crate) fn send(core: &mut Core, publication: Publication) {
    match publication {
        Publication::Notifications(notices) => {
            let classes = core.group.keyspace().notify;
            notify::publish(&notices, classes, |channel, payload| {
                let deliveries = core.clients.pubsub().deliveries(channel, payload);
                deliver(core, ChannelKind::Plain, (channel, payload), deliveries);
            });
        }
        Publication::Message {
            kind,
            channel,
            payload,
        } => {
            let deliveries = receivers(core, kind, &channel, &payload);
            send_message(core, kind, (&channel, &payload), deliveries);
        }
    }
}

/// Runs PUBLISH or SPUBLISH. Returns the number of receivers in this shard.
pub(crate) fn message(
    core: &mut Core,
    session: &mut Session,
    kind: ChannelKind,
    (channel, payload): (&[u8], &[u8]),
) -> usize {
    let deliveries = receivers(core, kind, channel, payload);
    let count = deliveries.len();
    // A subscriber that is still on its way here gets the message later.
    if count > 0 || is_relayed(core, kind) || core.clients.backlog().is_open() {
        receipts::before_publishing(core, session);
    }
    core.execution.count_message();
    match core.execution.held_mut() {
        Some(block) => {
            let message = Publication::Message {
                kind,
                channel: channel.into(),
                payload: payload.into(),
            };
            block.hold(message, count * (channel.len() + payload.len()));
        }
        None => send_message(core, kind, (channel, payload), deliveries),
    }
    count
}

fn receivers(
    core: &Core,
    kind: ChannelKind,
    channel: &[u8],
    payload: &[u8],
) -> Vec<(SessionId, Message)> {
    match kind {
        ChannelKind::Plain => core.clients.pubsub().deliveries(channel, payload),
        ChannelKind::Shard => core.clients.pubsub().shard_deliveries(channel, payload),
    }
}

fn is_relayed(core: &Core, kind: ChannelKind) -> bool {
    kind == ChannelKind::Plain && features::relays_messages(core)
}

/// The backlog holds no more than one subscriber may be behind. It fills even without subscribers, so
/// it needs a limit when they have none.
pub(super) fn backlog_bytes_max(core: &Core) -> usize {
    match core.config.output_limits.pubsub.hard_bytes {
        0 => core.config.replication.uncommitted_bytes_max,
        bytes => bytes,
    }
}

/// Passes a message to its receivers, the other shards and the Redis replicas.
fn send_message(
    core: &mut Core,
    kind: ChannelKind,
    (channel, payload): (&[u8], &[u8]),
    deliveries: Vec<(SessionId, Message)>,
) {
    if is_relayed(core, kind) {
        features::relay_message(core, channel, payload);
    }
    send_in_shard(core, kind, (channel, payload), deliveries);
}

/// Passes on a message that a client of another shard has published.
pub(crate) fn relayed_message(core: &mut Core, (channel, payload): (&[u8], &[u8])) {
    let deliveries = receivers(core, ChannelKind::Plain, channel, payload);
    send_in_shard(core, ChannelKind::Plain, (channel, payload), deliveries);
}

fn send_in_shard(
    core: &mut Core,
    kind: ChannelKind,
    (channel, payload): (&[u8], &[u8]),
    deliveries: Vec<(SessionId, Message)>,
) {
    deliver(core, kind, (channel, payload), deliveries);
    if kind == ChannelKind::Plain {
        let replicas = core.clients.replicas_mut();
        replicas.publish(&[b"PUBLISH", channel, payload]);
    }
}

/// Gives a message to the subscribers that are here, and keeps it for those on their way.
fn deliver(
    core: &mut Core,
    kind: ChannelKind,
    message: (&[u8], &[u8]),
    deliveries: Vec<(SessionId, Message)>,
) {
    let bytes_max = backlog_bytes_max(core);
    core.clients.backlog_mut().add(kind, message, bytes_max);
    for (id, message) in deliveries {
        if !core.clients.pubsub().is_expected(id) {
            push::deliver(core, id, message);
        }
    }
}
