//! Delivers push messages: pub/sub, keyspace notifications, MONITOR lines and invalidations.
//!
//! A message is held until every earlier effect has committed, and with them all effects of its
//! own transaction or script. A session that cannot be given a message is closed. One command may
//! cause any number of messages, so output limits are checked for each.
//!
//! The modules below produce what is pushed: `publish`, `monitor` and `tracking` for clients, and
//! `replicas` for Redis replicas. `receipts` keeps a failover from repeating a message.

pub(crate) mod monitor;
pub(crate) mod publish;
pub(crate) mod receipts;
pub(crate) mod replicas;
pub(crate) mod tracking;

use holdfast_wal::mutants::{Mutant, has};

use crate::client::forwarding::frame::FrameKind;
use crate::client::output_limits::{close_for_output, output_limit};
use crate::client::pending_pushes::Pending;
use crate::client::pubsub::{self, Message};
use crate::client::session::{Closing, Session, SessionId};
use crate::node::core::Core;
use crate::raft_group::replication::Phase;

/// Delivers a message to a session, or queues it if the session is running a command.
pub(crate) fn deliver(core: &mut Core, id: SessionId, message: Message) {
    if let Some(mut session) = core.clients.sessions_mut().take(id) {
        deliver_pending(core, &mut session);
        enqueue(core, &mut session, &message);
        core.clients.sessions_mut().put_back(session);
        core.clients.wake_later(id);
    } else if core.clients.sessions().contains(id) {
        let bytes_max = core.config.output_limits.pubsub.bytes_max();
        core.clients
            .pending_pushes_mut()
            .add(id, message, bytes_max);
    }
}

/// Delivers the messages that arrived for a session while it was running a command.
#[inline]
pub(crate) fn deliver_pending(core: &mut Core, session: &mut Session) {
    if let Some(pending) = core.clients.pending_pushes_mut().take(session.id) {
        enqueue_all(core, session, &pending);
    }
}

#[inline(never)]
fn enqueue_all(core: &mut Core, session: &mut Session, pending: &Pending) {
    let Some(messages) = pending.messages() else {
        return close_for_output(session);
    };
    for message in messages {
        enqueue(core, session, message);
    }
}

/// Ends a transaction or a script, unless it is still running. Its messages wait for the open
/// batch. If it wrote nothing, that batch may never be sealed, so they are made to depend on the
/// earlier effects instead. `running` is the session that is taken out of the table.
pub(crate) fn end_atomic_block(core: &mut Core, mut running: Option<&mut Session>) {
    let replication = core.group.replication();
    if core.execution.is_inside_command() || replication.is_held_open() {
        return;
    }
    core.execution.close_atomic_block();
    // A node that has stepped down may have dropped the effects: its held messages must fail.
    if !replication.effects.is_empty() || !core.group.is_leading() {
        return;
    }
    let dirty = &core.group.keyspace().dirty;
    let (open_seq, committed) = (dirty.filling(), replication.committed());
    let mut required_seq = dirty.need_of_all();
    if has(Mutant::MessagePrecedesCommit) {
        required_seq = committed;
    }
    for id in core.clients.take_newest_waiters(open_seq) {
        let running = running.as_deref_mut().filter(|session| session.id == id);
        let exists = core.clients.sessions().contains(id);
        match running.or_else(|| core.clients.sessions_mut().get_mut(id)) {
            Some(session) => {
                session.out.cap_required_seq(required_seq, committed);
                session.wake();
                if required_seq > committed {
                    core.clients.await_commit(required_seq, id);
                }
            }
            // It is running further up the stack, and returns here when its command ends.
            None if exists => {
                core.execution.open_atomic_block();
                core.clients.await_commit(open_seq, id);
            }
            None => {}
        }
    }
}

/// Ends a subscription to a shard channel whose slot has moved, and tells the subscriber.
pub(crate) fn end_shard_subscription(core: &mut Core, session: &mut Session, channel: &[u8]) {
    let pubsub = core.clients.pubsub_mut();
    pubsub.unsubscribe(pubsub::ChannelKind::Shard, channel, session.id);
    let channels = &mut session.subscriptions.shard_channels;
    channels.swap_remove(channel);
    let left = i64::try_from(channels.len()).unwrap_or(i64::MAX);
    enqueue_with(core, session, |session| {
        let reply = &mut session.out.reply;
        reply.push(3);
        reply.bulk(b"sunsubscribe");
        reply.bulk(channel);
        reply.integer(left);
    });
    session.wake();
}

/// Writes a message to the session's reply queue, held behind the effects that it may reveal.
fn enqueue(core: &mut Core, session: &mut Session, message: &Message) {
    enqueue_with(core, session, |session| message.write_to(session));
}

fn enqueue_with(core: &mut Core, session: &mut Session, write: impl FnOnce(&mut Session)) {
    if session.closing == Closing::Now {
        return;
    }
    if session.out.len() >= output_limit(&core.config.output_limits, session).bytes_max() {
        return close_for_output(session);
    }
    let dirty = &core.group.keyspace().dirty;
    let required_seq = match core.group.phase() {
        _ if core.group.replication().only_replays() => 0,
        // The transaction or script may still write.
        Phase::Leading if core.execution.is_atomic_block_open() => dirty.filling(),
        _ => dirty.need_of_all(),
    };
    let committed = core.group.committed();
    write(session);
    let starts_waiting = session
        .out
        .finish_as(FrameKind::Push, required_seq, committed);
    if starts_waiting {
        core.clients.await_commit(required_seq, session.id);
    }
}
