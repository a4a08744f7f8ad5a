//! What the clients of a source see of a move. From the freeze on, writes to the slots wait; from
//! GIVE on, all commands do. They are redirected only once the target serves the slots, or they
//! would bounce between the two shards.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Instant;

use holdfast_engine::command::{Flags, Reach};
use holdfast_engine::error::{ClusterError, MoveError};
use holdfast_engine::hashing::hash_slot;
use holdfast_engine::slots::moves::OpenMove;

use super::slot_map;
use crate::client::calls::Call;
use crate::client::keys;
use crate::client::pubsub::ChannelKind;
use crate::client::registry::Registered;
use crate::client::session::{Session, SessionId};
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::exec::{blocking, inspect};
use crate::node::push;
use crate::platform::clock;
use crate::shards;
use crate::shards::strangers::Objection;

/// The slots whose commands wait.
#[derive(Debug)]
pub(super) struct Pause {
    pub(super) slots: RangeInclusive<u16>,
    since: Instant,
    /// Since when each session's next command has waited.
    waiting: BTreeMap<SessionId, Instant>,
}

/// Starts the pause, unless it has started.
pub(super) fn pause(core: &mut Core, open: OpenMove) {
    core.features
        .shards
        .moves
        .pause
        .get_or_insert_with(|| Pause {
            slots: open.slots(),
            since: clock::now(),
            waiting: BTreeMap::new(),
        });
}

/// Ends the pause. The commands that waited are checked again.
pub(super) fn resume(core: &mut Core) {
    let moves = &mut core.features.shards.moves;
    if let Some(pause) = moves.pause.take() {
        moves.counts.last_pause = clock::elapsed(pause.since);
        moves.counts.longest_pause = moves.counts.longest_pause.max(moves.counts.last_pause);
        core.clients.wake_parked();
    }
}

/// Whether a command must wait for the move. `checked` is the verdict of strict mode. It is
/// replaced by an error when the command has waited too long.
#[cold]
pub(crate) fn parks(
    core: &mut Core,
    session: &Session,
    call: &Call<'_>,
    checked: &mut Result<(), ClusterError>,
) -> bool {
    let Some(slots) = core
        .features
        .shards
        .moves
        .pause
        .as_ref()
        .map(|it| it.slots.clone())
    else {
        return false;
    };
    // With change streams, a read may log an expiry, and a write to any slot may fill a moving stream.
    let stream_slots = core.group.keyspace().change_rules.slots();
    let moves_stream = stream_slots.iter().any(|slot| slots.contains(slot));
    let writes = |command: &Registered, arguments: &[&[u8]]| {
        let positions = keys::accesses(command, arguments).into_iter();
        let keys = positions.filter_map(|(at, _)| arguments.get(at));
        let whole_slot = keys::whole_slot(command, arguments);
        let mut used = keys.map(|key| hash_slot(key)).chain(whole_slot);
        used.any(|slot| moves_stream || slots.contains(&slot))
            && (changes::freeze_stops_expiry(core)
                || inspect::writes_or_publishes(core, command, arguments))
    };
    let given = match *checked {
        Err(ClusterError::Moved { slot, .. }) if slots.contains(&slot) => Some(slot),
        // The freeze has a time limit of its own.
        Ok(()) if inspect::any_about_to_run(session, call, writes) => None,
        _ => return false,
    };
    if let Some(pause) = &mut core.features.shards.moves.pause {
        let arrived = pause.since.max(session.active);
        let since = *pause.waiting.entry(session.id).or_insert(arrived);
        if let Some(slot) = given
            && clock::elapsed(since) >= core.config.sharding.moves.freeze_max
        {
            pause.waiting.remove(&session.id);
            *checked = Err(ClusterError::MoveStalled(slot));
            return false;
        }
    }
    true
}

/// Keeps a command that is blocked on a given slot from timing out, because the target may serve it already.
/// [`on_done`] redirects it, unless that takes too long.
pub(crate) fn timeout_objection(core: &Core, key: &[u8]) -> Option<Objection> {
    let pause = core.features.shards.moves.pause.as_ref()?;
    let slot = foreign_slot(core, key)?;
    let is_stalled = clock::elapsed(pause.since) >= core.config.sharding.moves.freeze_max;
    Some(match is_stalled {
        true => Objection::Refuse(ClusterError::MoveStalled(slot)),
        false => Objection::Wait,
    })
}

/// Whether a flush must wait on a target until the move has ended. The source may have given the
/// staged keys away before its own flush, so they would survive both. `checked` is as for [`parks`].
#[cold]
pub(crate) fn parks_flush(
    core: &mut Core,
    session: &Session,
    call: &Call<'_>,
    checked: &mut Result<(), ClusterError>,
) -> bool {
    let flushes = |command: &Registered, _: &[&[u8]]| {
        command.rules.reach == Reach::Database && command.has(Flags::WRITE)
    };
    if checked.is_err()
        || !core.group.is_leading()
        || !inspect::any_about_to_run(session, call, flushes)
    {
        return false;
    }
    if let Some(map) = slot_map(core)
        && clock::elapsed(session.active) >= core.config.sharding.moves.freeze_max
    {
        *checked = Err(ClusterError::Move(MoveError::Busy(map.shard)));
        return false;
    }
    true
}

/// Fails the watches on slots that leave, and invalidates their cached keys. That includes absent
/// keys: this shard will not hear of their creation.
pub(crate) fn on_give(core: &mut Core, slots: RangeInclusive<u16>) {
    let is_leaving = |key: &[u8]| slots.contains(&hash_slot(key));
    core.group.watches_mut().fail_where(is_leaving);
    core.clients.tracking_mut().invalidate_where(is_leaving);
    if let Some(stats) = &mut core.stats.slots {
        stats.reset(slots);
    }
}

/// Redirects the blocked clients of slots that have left, and ends their shard subscriptions.
pub(crate) fn on_done(core: &mut Core) {
    let has_channels = core.clients.pubsub().channels(ChannelKind::Shard).count() > 0;
    if !has_channels && core.group.blocked().sessions_count() == 0 {
        return;
    }
    let mut ids = core.clients.sessions().ids();
    ids.sort_unstable();
    for id in ids {
        let Some(mut session) = core.clients.sessions_mut().take(id) else {
            continue;
        };
        end_foreign_subscriptions(core, &mut session);
        let key = session.blocked.as_ref().and_then(|it| it.keys.first());
        let slot = key.and_then(|key| foreign_slot(core, key));
        let moved = slot.map(|slot| shards::redirect(core, &session.stream, slot));
        core.clients.sessions_mut().put_back(session);
        if let Some(moved) = moved {
            blocking::unblock_with_error(core, id, &moved.to_string());
        }
    }
    core.clients.wake_pending();
}

/// On the leader, ends a session's subscriptions to the shard channels of other shards.
pub(crate) fn end_foreign_subscriptions(core: &mut Core, session: &mut Session) {
    let channels = session.subscriptions.shard_channels.iter();
    let foreign = channels.filter(|channel| foreign_slot(core, channel).is_some());
    for channel in foreign.cloned().collect::<Vec<_>>() {
        push::end_shard_subscription(core, session, &channel);
    }
}

/// The slot of a key or a shard channel, if it belongs to another shard.
pub(crate) fn foreign_slot(core: &Core, name: &[u8]) -> Option<u16> {
    let slot = hash_slot(name);
    (!slot_map(core)?.owns(slot)).then_some(slot)
}
