//! Which commands wait for the end of a reload. The others run or are forwarded as on any follower.

use holdfast_engine::command::{Flags, Needs, Routing};

use super::route::must_forward_exec;
use crate::client::registry::Found;
use crate::client::session::Session;
use crate::node::core::Core;

/// Whether a command needs this node's keys, or its users or slots while those are out of date.
/// Dispatch asks before admission, which would use them.
#[cold]
pub(crate) fn holds(core: &Core, session: &Session, arguments: &[&[u8]]) -> bool {
    let found = core.execution.registry().find(arguments);
    let (Some(reload), Found::Command(command)) = (core.group.replication().reload(), found) else {
        return false;
    };
    // Other nodes are told at once to look for the leader.
    if session.is_forwarded() || session.origin.is_shard() {
        return false;
    }
    match command.needs() {
        _ if command.has(Flags::RUNS_TRANSACTION)
            && !must_forward_exec(core, session, arguments) =>
        {
            true
        }
        _ if command.rules.routing == Routing::FeedsReplicaOrFunctions
            && session.syncs_functions_only =>
        {
            true
        }
        Needs::Nothing => false,
        Needs::UsersAndSlots => reload.is_admission_stale,
        _ => true,
    }
}
