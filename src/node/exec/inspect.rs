//! What a command line may do, judged before it runs. The answers include the script that it
//! calls and the commands that EXEC would run.

use holdfast_engine::command::Flags;
use holdfast_engine::keyspace::DatabaseIndex;

use super::scripts;
use crate::client::calls::Call;
use crate::client::registry::{Registered, Run};
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::scripts::flags_of_writer;
use crate::node::features;
use crate::raft_group::RaftGroup;

/// Whether a command may change keys, itself or through a script.
pub(crate) fn may_write(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::WRITE) || scripts::may_write(core, command, arguments)
}

/// Whether a command may change keys or publish a message.
pub(crate) fn writes_or_publishes(core: &Core, command: &Registered, arguments: &[&[u8]]) -> bool {
    command.has(Flags::MAY_REPLICATE) || may_write(core, command, arguments)
}

/// Whether a command may make the data grow.
pub(crate) fn may_use_memory(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    let command = call.command;
    command.has(Flags::DENY_OOM)
        || command.writes_ledger
        || scripts::may_write(core, command, call.arguments)
        || command.has(Flags::RUNS_TRANSACTION) && is_about_to_write(core, session, call)
}

/// Whether a command that a call is about to run may write or publish.
pub(crate) fn is_about_to_write(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    any_about_to_run(session, call, |command, line| {
        writes_or_publishes(core, command, line)
    })
}

/// The first result of `look` for a command that a call is about to run: its own, the one that ONCE
/// or ASSERT names, or for EXEC its conditions and the queued commands. A call that will only be
/// queued runs nothing.
#[inline]
pub(crate) fn find_about_to_run<T>(
    session: &Session,
    call: &Call<'_>,
    mut look: impl FnMut(&Registered, &[&[u8]]) -> Option<T>,
) -> Option<T> {
    match &session.transaction {
        None => call.find_map(look),
        Some(transaction) if call.command.has(Flags::RUNS_TRANSACTION) => {
            let of_conditions = (call.arguments.len() > 1).then(|| call.find_map(&mut look));
            of_conditions
                .flatten()
                .or_else(|| transaction.find_map(look))
        }
        Some(_) => None,
    }
}

/// Whether `test` holds for one of those commands.
pub(crate) fn any_about_to_run(
    session: &Session,
    call: &Call<'_>,
    mut test: impl FnMut(&Registered, &[&[u8]]) -> bool,
) -> bool {
    find_about_to_run(session, call, |command, line| {
        test(command, line).then_some(())
    })
    .is_some()
}

/// Shows each of those commands to `visit`.
pub(crate) fn for_each_about_to_run(
    session: &Session,
    call: &Call<'_>,
    mut visit: impl FnMut(&Registered, &[&[u8]]),
) {
    any_about_to_run(session, call, |command, line| {
        visit(command, line);
        false
    });
}

/// Whether a command that changed no data on the leader had no other effect either, so that it
/// can run again.
pub(crate) fn is_repeatable(group: &RaftGroup, command: &Registered) -> bool {
    group.is_leading() && (matches!(command.run, Run::Engine(_)) || command.has(Flags::REPEATABLE))
}

/// Whether a command line runs a script that will probably change a ledger.
pub(crate) fn may_pay(
    core: &Core,
    database: DatabaseIndex,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    flags_of_writer(core, command, arguments).is_some_and(|flags| {
        flags.mentions_ledger || features::declares_ledger(core, database, arguments)
    })
}
