//! Keeps a tight disk from refusing only a part of a transaction without ATOMIC. If it may log more
//! than admission has seen, it runs under a savepoint for as long as its commands allow.

use std::collections::HashMap;

use holdfast_engine::command::Flags;
use holdfast_engine::commands::search;

use crate::client::calls::Queued;
use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::changes;
use crate::node::exec::atomic::{self, Scope};
use crate::node::exec::inspect;
use crate::node::log_space;
use crate::node::log_space::NO_ROOM;

/// Nobody knows beforehand what a script or a SORT will log. Without a savepoint, they need this much
/// room. The most that they may log would refuse them on any small disk.
const UNKNOWN_BYTES: usize = 16 << 20;

/// Takes the savepoint, if the transaction needs one. Returns the room that it needs if one of its
/// scripts gives that up.
#[cold]
pub(super) fn begin(core: &mut Core, session: &Session, lines: &[Queued]) -> usize {
    let (mut has_script, mut may_log_more) = (false, false);
    for command in lines.iter().map(Queued::command) {
        has_script |= command.has(Flags::RUNS_SCRIPT);
        may_log_more |= command.has(Flags::WRITE)
            && (changes::are_captured(core) || !command.has(Flags::LOGS_ARGUMENTS));
    }
    if has_script || may_log_more && log_space::is_tight(core) {
        atomic::begin(core, Scope::TentativeTransaction);
    }
    if has_script {
        foreseen_bytes(core, session, lines)
    } else {
        0
    }
}

/// Whether the transaction can still be refused as a whole after this command.
pub(super) fn keeps_savepoint(session: &Session, command: &Registered) -> bool {
    atomic::check_reversible(session, command).is_ok() || command.selects_database()
}

/// Gives the savepoint up, unless the rest of the transaction may not fit.
pub(super) fn release(
    core: &mut Core,
    session: &Session,
    rest: &[Queued],
) -> Result<(), &'static str> {
    let bytes = foreseen_bytes(core, session, rest);
    if !log_space::may_release_savepoint(core, bytes) {
        return Err(NO_ROOM);
    }
    atomic::commit(core, Scope::TentativeTransaction);
    Ok(())
}

/// About what commands will log besides their arguments.
fn foreseen_bytes(core: &Core, session: &Session, lines: &[Queued]) -> usize {
    let keyspace = core.group.keyspace();
    let (mut deletion_bytes, mut added_bytes) = (0, HashMap::<&[u8], usize>::new());
    let mut unknown_bytes = 0;
    for (command, arguments) in lines.iter().map(|it| (it.command(), it.arguments())) {
        let is_known = command.has(Flags::LOGS_ARGUMENTS) || command.has(Flags::WRAPS_COMMAND);
        if !is_known && inspect::may_write(core, command, &arguments) {
            unknown_bytes = UNKNOWN_BYTES;
        }
        deletion_bytes += search::deletion_bytes(keyspace, &arguments);
        let mut written = keys::accesses(command, &arguments);
        written.retain(|(_, access)| access.change.is_some());
        let share = log_space::logged_bytes(&arguments) / written.len().max(1);
        for key in written.iter().filter_map(|(at, _)| arguments.get(*at)) {
            *added_bytes.entry(key).or_default() += share;
        }
    }
    let entries = added_bytes
        .into_iter()
        .map(|(key, bytes)| keyspace.write_entries_bytes(session.database, key, bytes));
    deletion_bytes + entries.sum::<usize>() + unknown_bytes
}
