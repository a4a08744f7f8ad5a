//! Keeps a tight disk from refusing only a part of a transaction without ATOMIC. If it may log more
//! than admission has seen, it runs under a savepoint for as long as its commands allow.

use std::collections::HashMap;

use holdfast_engine::command::Flags;
use holdfast_engine::commands::search;

use crate::client::keys;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::{OwnedCommand, Session};
use crate::node::changes;
use crate::node::core::Core;
use crate::node::exec::admission;
use crate::node::exec::atomic::{self, Scope};
use crate::node::log_space::{self, NO_ROOM};

/// Takes the savepoint, if the transaction needs one.
#[cold]
pub(super) fn begin(core: &mut Core, lines: &[OwnedCommand]) {
    let may_log_more = commands(core.execution.registry(), lines).any(|(command, _)| {
        command.has(Flags::RUNS_SCRIPT)
            || command.has(Flags::IRREVERSIBLE)
            || command.has(Flags::WRITE)
                && (changes::are_captured(core) || !command.has(Flags::LOGS_ARGUMENTS))
    });
    if may_log_more {
        atomic::begin(core, Scope::TentativeTransaction);
    }
}

/// Whether the transaction can still be refused as a whole after this command.
pub(super) fn keeps_savepoint(session: &Session, command: &Registered) -> bool {
    atomic::check_reversible(session, command).is_ok() || command.selects_database()
}

/// Gives the savepoint up, unless the rest of the transaction is known not to fit.
pub(super) fn release(
    core: &mut Core,
    session: &Session,
    rest: &[OwnedCommand],
) -> Result<(), &'static str> {
    let bytes = foreseen_bytes(core, session, rest);
    if bytes > log_space::unchecked_bytes(core) && !log_space::has_room(core, bytes) {
        return Err(NO_ROOM);
    }
    atomic::commit(core, Scope::TentativeTransaction);
    Ok(())
}

/// About what commands will log besides their arguments, as far as their keys tell.
fn foreseen_bytes(core: &Core, session: &Session, lines: &[OwnedCommand]) -> usize {
    let keyspace = core.group.keyspace();
    let (mut deletion_bytes, mut added_bytes) = (0, HashMap::<&[u8], usize>::new());
    for (command, arguments) in commands(core.execution.registry(), lines) {
        deletion_bytes += search::deletion_bytes(keyspace, &arguments);
        let mut written = keys::accesses(command, &arguments);
        written.retain(|(_, access)| access.change.is_some());
        let share = admission::logged_bytes(&arguments) / written.len().max(1);
        for key in written.iter().filter_map(|(at, _)| arguments.get(*at)) {
            *added_bytes.entry(key).or_default() += share;
        }
    }
    let entries = added_bytes
        .into_iter()
        .map(|(key, bytes)| keyspace.write_entries_bytes(session.database, key, bytes));
    deletion_bytes + entries.sum::<usize>()
}

fn commands<'a>(
    registry: &'a Registry,
    lines: &'a [OwnedCommand],
) -> impl Iterator<Item = (&'a Registered, Vec<&'a [u8]>)> {
    lines.iter().filter_map(|line| {
        let arguments: Vec<&[u8]> = line.iter().map(AsRef::as_ref).collect();
        match registry.find(&arguments) {
            Found::Command(command) => Some((command, arguments)),
            _ => None,
        }
    })
}
