//! Decides whether reads only hide expired keys, or also remove them. Whoever changes one of the
//! reasons calls [`update`], so that the end of one never cancels another.

use crate::node::core::Core;
use crate::node::features;

/// Sets `Keyspace::hides_only` from its reasons.
pub(crate) fn update(core: &mut Core) {
    // A removal is a write.
    let cannot_write = !core.group.is_leading()
        || core.clients.pause().is_active()
        || core.execution.lacks_room_for_expiry();
    // A later command may extend the TTL of a key that looks overdue.
    let replays_commands = core.has_primary() || features::transfers(core).replays_commands;
    core.group.keyspace_mut().hides_only = cannot_write || replays_commands;
}
