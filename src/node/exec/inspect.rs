//! What a command line may do, judged before it runs. The answers include the script that it
//! calls and the commands that EXEC would run.

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;

use super::assertion::Assertion;
use super::{assertion, once, scripts};
use crate::client::registry::{Found, Registered, Registry, Run};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::payments;
use crate::node::exec::scripts::flags_of_writer;
use crate::raft_group::RaftGroup;

/// Whether a command may change keys, itself or through a script.
pub(crate) fn may_write(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::WRITE) || scripts::may_write(core, command, arguments)
}

/// Whether a command may change keys or publish a message.
pub(crate) fn writes_or_publishes(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    // ASSERT may run PFCOUNT, which logs the count that it caches.
    let assertion = Assertion::of(core.execution.registry(), command, arguments);
    let command = assertion.map_or(command, |it| it.command);
    command.has(Flags::MAY_REPLICATE) || may_write(core, command, arguments)
}

/// Whether a command may make the data grow.
pub(crate) fn may_use_memory(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    command.has(Flags::DENY_OOM)
        || command.writes_ledger
        || scripts::may_write(core, command, arguments)
        || command.has(Flags::RUNS_TRANSACTION) && transaction_writes(core, session)
}

/// Whether a command that the session has queued may write or publish.
pub(crate) fn transaction_writes(core: &Core, session: &Session) -> bool {
    any_queued(core.execution.registry(), session, |command, arguments| {
        writes_or_publishes(core, command, arguments)
    })
}

/// Whether `test` holds for a command that this command line is about to run: the command itself,
/// the one that ONCE wraps, or for EXEC its conditions and the queued commands. A command that will
/// only be queued runs nothing.
pub(crate) fn any_about_to_run(
    registry: &Registry,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
    mut test: impl FnMut(&Registered, &[&[u8]]) -> bool,
) -> bool {
    match &session.transaction {
        None => {
            test(command, arguments)
                || once::wrapped(registry, command, arguments)
                    .is_some_and(|(command, arguments)| test(command, arguments))
        }
        Some(_) => {
            command.has(Flags::RUNS_TRANSACTION)
                && (arguments.len() > 1 && test(command, arguments)
                    || any_queued(registry, session, test))
        }
    }
}

fn any_queued(
    registry: &Registry,
    session: &Session,
    mut test: impl FnMut(&Registered, &[&[u8]]) -> bool,
) -> bool {
    let mut queued = session.transaction.iter().flat_map(|multi| &multi.commands);
    queued.any(|line| {
        let arguments: Vec<&[u8]> = line.iter().map(AsRef::as_ref).collect();
        matches!(registry.find(&arguments), Found::Command(command) if test(command, &arguments))
    })
}

/// The position of the command that a line names among its arguments.
pub(crate) fn inner_command_at(line: &[&[u8]]) -> Option<usize> {
    let at = match line.first()? {
        name if once::is_once(name) => once::PREFIX_LEN,
        name if assertion::is_assert(name) => assertion::COMMAND_AT,
        _ => return None,
    };
    (at < line.len()).then_some(at)
}

/// Whether a command that changed no data on the leader had no other effect either, so that it
/// can run again.
pub(crate) fn is_repeatable(group: &RaftGroup, command: &Registered) -> bool {
    group.is_leading() && (matches!(command.run, Run::Engine(_)) || command.has(Flags::REPEATABLE))
}

/// Whether a command line runs a script that will probably change a ledger.
pub(super) fn may_pay(
    core: &Core,
    database: DatabaseIndex,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    flags_of_writer(core, command, arguments).is_some_and(|flags| {
        flags.mentions_ledger || payments::declares_ledger(core, database, arguments)
    })
}
