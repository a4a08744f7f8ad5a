//! Charges the cost of a client's command to the logs of large requests and replies, to its keys
//! (HOTKEYS) and to their slot (CLUSTER SLOT-STATS).

use holdfast_engine::hashing::hash_slot;
use smallvec::SmallVec;

use crate::client::calls::Call;
use crate::client::keys;
use crate::client::session::Session;
use crate::client::stats::Cost;
use crate::client::stats::command_log::request_bytes;
use crate::node::core::Core;
use crate::node::features;

/// Charges a command that has run on this node. The commands of a script are part of its cost.
#[inline]
pub(super) fn charge(
    core: &mut Core,
    session: &Session,
    call: &Call<'_>,
    nanos: u64,
    reply_bytes: usize,
) {
    if session.is_script {
        return;
    }
    let stats = &mut core.stats;
    stats.record_sizes(call.command, call.arguments, reply_bytes, session);
    if stats.slots.is_some() || stats.hot_keys.as_ref().is_some_and(|it| !it.is_stopped()) {
        let cost = Cost {
            nanos,
            request_bytes: request_bytes(call.arguments),
            reply_bytes: reply_bytes as u64,
        };
        charge_keys(core, &call.unwrapped(), cost);
    }
}

#[inline(never)]
fn charge_keys(core: &mut Core, call: &Call<'_>, cost: Cost) {
    let (command, arguments) = (call.command, call.arguments);
    let keys: SmallVec<&[u8], 4> = if command.has_one_key {
        arguments.get(1).copied().into_iter().collect()
    } else {
        let accesses = keys::accesses(command, arguments).into_iter();
        accesses
            .filter_map(|(at, _)| arguments.get(at).copied())
            .collect()
    };
    // Open mode allows keys in several slots. Such a command counts for the first.
    let slot = keys
        .first()
        .filter(|_| features::is_sharded(core))
        .map(|key| hash_slot(key));
    let stats = &mut core.stats;
    if let (Some(slots), Some(slot)) = (&mut stats.slots, slot) {
        slots.add(slot, cost);
    }
    if let Some(hot_keys) = &mut stats.hot_keys {
        hot_keys.add(&keys, slot, cost);
    }
}
