//! Client-side caching: which sessions are to hear that a key, as they read it, is out of date.
//!
//! - `cacher` what one session asked for · `table` keys, prefixes and who is to hear of them
//!
//! What always holds: a message that a key is out of date stands in its receiver's one queue, behind
//! what the session was told before, and waits for the commit of the change (RULES.md 5). When a
//! leadership ends all is out of date: changes that were told of may be undone, and others come.

use std::rc::Rc;

use bytes::Bytes;
use holdfast_engine::command::Flags;

use super::push;
use crate::client::keys;
use crate::client::pubsub::Message;
use crate::client::registry::{Found, Registered};
use crate::client::session::{Closing, Session, SessionId};
use crate::client::tracking::options::TrackingOptions;
use crate::node::core::Core;

/// Lets a session hear, from now on, of changes as it asked for.
pub(crate) fn begin_tracking(core: &mut Core, session: &mut Session, options: TrackingOptions) {
    let options = Rc::new(options);
    core.clients
        .tracking_mut()
        .add(session.id, Rc::clone(&options));
    session.tracking = Some(options);
    core.shard.keyspace_mut().changed.follow(true);
}

/// Ends that.
pub(crate) fn end_tracking(core: &mut Core, session: &mut Session) {
    if session.tracking.take().is_some() {
        forget_tracking(core, session.id);
    }
}

/// Forgets a session that is gone.
pub(crate) fn forget_tracking(core: &mut Core, id: SessionId) {
    core.clients.tracking_mut().remove(id);
    if core.clients.tracking().is_empty() {
        core.shard.keyspace_mut().changed.follow(false);
    }
}

/// Remembers the keys that a session has read by a command.
pub(crate) fn remember_read(
    core: &mut Core,
    session: &Session,
    options: &TrackingOptions,
    command: &Registered,
    arguments: &[&[u8]],
) {
    if !command.has(Flags::READONLY) || command.has(Flags::RUNS_SCRIPT) || !options.remembers() {
        return;
    }
    for (at, _) in keys::accesses(command, arguments) {
        if let Some(key) = arguments.get(at) {
            core.clients.track_key(session.id, key);
        }
    }
    if session.is_script {
        for key in options.declared.borrow().iter() {
            core.clients.track_key(session.id, key);
        }
    }
    limit_tracking(core);
}

/// A session that caches begins a script: as soon as that reads anything, all keys that the command declares
/// count as read.
pub(crate) fn declare_keys(core: &Core, options: &TrackingOptions, words: &[&[u8]]) {
    let Found::Command(command) = core.execution.registry().find(words) else {
        return;
    };
    let places = keys::accesses(command, words).into_iter();
    let declared = places.filter_map(|(at, _)| Some(Box::from(*words.get(at)?)));
    options.declared.replace(declared.collect());
}

/// Forgets keys beyond `tracking-table-max-keys`: whoever has cached them is told so.
pub(crate) fn limit_tracking(core: &mut Core) {
    core.clients
        .tracking_mut()
        .forget_beyond(core.config.tracking_keys_count_max);
}

/// Takes in which keys have changed; `writer` is the session whose command changed them.
pub(crate) fn note_changed_keys(core: &mut Core, writer: Option<SessionId>) {
    let changes = core.shard.keyspace_mut().changed.take();
    if changes.all {
        core.clients.tracking_mut().invalidate_all();
    }
    for key in changes.names {
        core.clients.tracking_mut().invalidate(&key, writer);
    }
}

/// Tells those who have read changed keys.
pub(crate) fn send_invalidations(core: &mut Core) {
    for (id, keys) in core.clients.tracking_mut().take_due() {
        send_invalidation(core, id, keys);
    }
}

/// Tells those who listen to prefixes of the keys that changed in this turn.
pub(crate) fn send_broadcasts(core: &mut Core) {
    if !core.clients.tracking().has_broadcast() {
        return;
    }
    for (id, keys) in core.clients.tracking_mut().take_broadcast() {
        send_invalidation(core, id, keys);
    }
    core.clients.wake_pending();
}

fn send_invalidation(core: &mut Core, id: SessionId, keys: Option<Vec<Bytes>>) {
    let Some(options) = core.clients.tracking().options_of(id) else {
        return;
    };
    let redirect = options.redirect;
    let receiver = redirect.unwrap_or(id);
    let message = if core.clients.sessions().contains(receiver) {
        Message::Invalidate {
            keys,
            is_redirected: redirect.is_some(),
        }
    } else {
        options.is_broken.set(true);
        Message::RedirectionBroken(receiver)
    };
    let to = match message {
        Message::RedirectionBroken(_) => id,
        _ => receiver,
    };
    push::deliver(core, to, message);
}

/// The leadership has ended: everything that was cached is out of date, from now on. The next leader will not know who
/// caches, so those clients are closed, and begin anew; other nodes do that to theirs.
pub(crate) fn invalidate_and_close_all(core: &mut Core) {
    core.clients.tracking_mut().invalidate_all();
    core.clients.tracking_mut().drop_broadcast();
    for (id, keys) in core.clients.tracking_mut().take_due() {
        let redirect = core
            .clients
            .tracking()
            .options_of(id)
            .and_then(|options| options.redirect);
        let receiver = redirect.unwrap_or(id);
        let Some(session) = core.clients.sessions_mut().get_mut(receiver) else {
            continue;
        };
        // Those who held replies, and subscribers, are being closed: that tells them enough.
        if session.closing == Closing::No && !session.out.is_holding() {
            let message = Message::Invalidate {
                keys,
                is_redirected: redirect.is_some(),
            };
            message.write_to(session);
            session.out.release_all();
            session.wake();
        }
    }
    for session in core.clients.sessions_mut().iter_mut() {
        if session.tracking.is_some() && !session.is_forwarded() && session.closing == Closing::No {
            session.closing = Closing::AfterReplies;
            session.wake();
        }
    }
}
