//! Runs engine commands on a tight disk. Admission knows only the size of a command's arguments, so
//! one that may log far more runs under a savepoint, and is rolled back if its effects do not fit.

use holdfast_engine::Outcome;
use holdfast_engine::command::Flags;
use holdfast_engine::commands::search;

use super::atomic::{self, Scope};
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::effects::hiding;
use crate::node::log_space;
use crate::node::log_space::NO_ROOM;
use crate::node::push::publish;
use crate::raft_group::role::Space;

/// Lets `execute` run the command. Inside an open block, the error makes that block roll back.
#[cold]
pub(super) fn run(
    core: &mut Core,
    session: &mut Session,
    (command, arguments): (&Registered, &[&[u8]]),
    execute: impl FnOnce(&mut Core, &mut Session) -> Outcome,
) -> Outcome {
    if !command.has(Flags::WRITE) {
        return read(core, |core| execute(core, session));
    }
    // FT.DROPINDEX cannot be rolled back, but the size of its effects is known.
    let deletion_bytes = search::deletion_bytes(core.group.keyspace(), arguments);
    if let Err(text) = log_space::check_size(core, deletion_bytes) {
        session.out.reply.error(text);
        let error = Some(log_space::error(text));
        return Outcome {
            error,
            ..Outcome::default()
        };
    }
    // The entries of a change stream hold whole values.
    let may_log_more = changes::are_captured(core) || !command.has(Flags::LOGS_ARGUMENTS);
    if !may_log_more || command.has(Flags::IRREVERSIBLE) {
        return execute(core, session);
    }
    let reply_start = session.out.reply.len();
    let bytes_before = core.group.replication().effects.bytes();
    atomic::begin(core, Scope::TentativeCommand);
    let mut outcome = execute(core, session);
    let has_effects = core.group.replication().effects.bytes() > bytes_before;
    if !has_effects || log_space::unchecked_bytes(core) > 0 || log_space::may_log_more(core, 0) {
        atomic::commit(core, Scope::TentativeCommand);
        return outcome;
    }
    // The block takes the notifications, and drops them.
    publish::notifications(core);
    atomic::roll_back(core, Scope::TentativeCommand);
    session.out.reply.truncate(reply_start);
    session.out.reply.error(NO_ROOM);
    // XREADGROUP may create its consumer and then ask to block, but the error is its reply.
    outcome.block = None;
    outcome.error = Some(log_space::error(NO_ROOM));
    outcome
}

/// Runs a read without the effects that the log has no space for, since its reply would wait for them.
pub(super) fn read(core: &mut Core, execute: impl FnOnce(&mut Core) -> Outcome) -> Outcome {
    let is_log_full = log_space::check_can_grow(core).is_err();
    let holds_expiry =
        !core.group.has_space(Space::Reserve) || is_log_full && changes::are_captured(core);
    core.group.keyspace_mut().options.is_log_full = is_log_full;
    *core.execution.lacks_room_for_expiry_mut() = holds_expiry;
    hiding::update(core);
    let outcome = changes::bounding_expiry(core, execute);
    core.group.keyspace_mut().options.is_log_full = false;
    *core.execution.lacks_room_for_expiry_mut() = false;
    hiding::update(core);
    outcome
}
