//! Client-side caching: records which keys tracking clients read, and sends invalidations. The
//! state is in `client::tracking`.
//!
//! An invalidation goes through its receiver's reply queue, so it follows earlier replies and is
//! held until the change commits. A new leader does not know which keys its clients have read, so it
//! invalidates all of them as it takes a session over. A BCAST client is also told by name which keys
//! have changed while it was on its way.

use std::rc::Rc;

use bytes::Bytes;
use holdfast_engine::command::Flags;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::forwarding::handback::Handback;
use crate::client::keys;
use crate::client::pubsub::Message;
use crate::client::registry::{Found, Registered};
use crate::client::session::{Session, SessionId};
use crate::client::tracking::options::{Choice, Mode, TrackingOptions};
use crate::node::core::Core;
use crate::node::push::{self, publish};
use crate::platform::rare::Rare;

/// Turns tracking on for a session, or changes its options.
pub(crate) fn begin_tracking(core: &mut Core, session: &mut Session, options: TrackingOptions) {
    let options = Rc::new(options);
    core.clients
        .tracking_mut()
        .add(session.id, Rc::clone(&options));
    session.tracking = Some(options);
    follow_changes(core);
}

/// Turns tracking off for a session.
pub(crate) fn end_tracking(core: &mut Core, session: &mut Session) {
    if session.tracking.take().is_some() {
        forget_tracking(core, session.id);
    }
}

/// Removes a session from the tracking table.
pub(crate) fn forget_tracking(core: &mut Core, id: SessionId) {
    core.clients.tracking_mut().remove(id);
    follow_changes(core);
}

/// Makes the engine collect changed keys only while a session, here or on its way, needs them.
pub(crate) fn follow_changes(core: &mut Core) {
    let is_needed = !core.clients.tracking().is_empty() || core.clients.backlog().keeps_keys();
    core.group.keyspace_mut().changed.follow(is_needed);
}

/// Tracks the keys that a command has read.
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

/// Records the keys that a tracking client's script declares. In Redis 7.0 they all count as read as
/// soon as the script reads anything.
pub(crate) fn declare_keys(core: &Core, options: &TrackingOptions, arguments: &[&[u8]]) {
    if core.compatibility().is_eight() {
        return options.declared.borrow_mut().clear();
    }
    let Found::Command(command) = core.execution.registry().find(arguments) else {
        return;
    };
    let positions = keys::accesses(command, arguments).into_iter();
    let declared = positions.filter_map(|(at, _)| Some(Box::from(*arguments.get(at)?)));
    options.declared.replace(declared.collect());
}

/// Evicts and invalidates the tracked keys beyond `tracking-table-max-keys`.
pub(crate) fn limit_tracking(core: &mut Core) {
    core.clients
        .tracking_mut()
        .evict_beyond(core.config.tracking_keys_count_max);
}

/// Queues invalidations for the changed keys. `writer` is the session that changed them.
pub(crate) fn note_changed_keys(core: &mut Core, writer: Option<SessionId>) {
    let changes = core.group.keyspace_mut().changed.take();
    if changes.all {
        core.clients.tracking_mut().invalidate_all();
    }
    let bytes_max = publish::backlog_bytes_max(core);
    for key in changes.names {
        core.clients.tracking_mut().invalidate(&key, writer);
        core.clients.backlog_mut().add_key(key, writer, bytes_max);
    }
}

/// Sends the queued invalidations.
pub(crate) fn send_invalidations(core: &mut Core) {
    for (id, keys) in core.clients.tracking_mut().take_due() {
        send_invalidation(core, id, keys);
    }
}

/// Sends BCAST clients the keys that have changed since the last call.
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
        options.awaits_target.set(false);
        Message::Invalidate {
            keys,
            is_redirected: redirect.is_some(),
        }
    } else if options.awaits_target.get() && core.clients.backlog().is_open() {
        // The target catches up when it arrives.
        return;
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

/// Continues the tracking of a session that comes from another leader, and invalidates everything.
pub(crate) fn resume(core: &mut Core, session: &mut Session, handback: Handback) {
    let mut invalidates = true;
    if has(Mutant::CacheSkipsGap) {
        invalidates = false;
    }
    if handback.is_redirect_target && invalidates {
        let message = Message::Invalidate {
            keys: None,
            is_redirected: true,
        };
        push::deliver(core, session.id, message);
        for id in core.clients.tracking().redirected_to(session.id) {
            name_missed_keys(core, id);
        }
    }
    let Some(options) = handback.tracking else {
        return;
    };
    // CLIENT CACHING may have lost its effect on the way. Tracking one read too many is harmless.
    if options.mode != Mode::Keys(Choice::OptIn) {
        options.has_chosen.set(false);
    }
    options.awaits_target.set(true);
    let is_broken = options.is_broken.get();
    begin_tracking(core, session, options);
    if !is_broken && invalidates {
        send_invalidation(core, session.id, None);
        name_missed_keys(core, session.id);
    }
}

/// Sends a BCAST client its keys from the backlog. Some caches ignore an invalidation of all keys.
fn name_missed_keys(core: &mut Core, id: SessionId) {
    let Some(options) = core.clients.tracking().options_of(id).cloned() else {
        return;
    };
    for prefix in options.prefixes() {
        let changed = core.clients.backlog().keys_under(prefix);
        let wanted = changed.filter(|(_, writer)| !(options.no_loop && *writer == Some(id)));
        let keys: Vec<_> = wanted.map(|(key, _)| key.clone()).collect();
        if !keys.is_empty() {
            Rare::KeysFromBacklog.note();
            send_invalidation(core, id, Some(keys));
        }
    }
}
