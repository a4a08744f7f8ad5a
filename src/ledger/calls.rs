//! What the server does around single commands for ledgers: it keeps other writes away from them, names the
//! sender of a call, and lets BALANCE AT wait for its moment. `rollbacks` has the rules for several commands.

use std::time::Duration;

use holdfast_engine::command::{Flags, Reach};
use holdfast_engine::commands::ledger::{WAIT_MS_MAX, awaited_ms};
use holdfast_engine::error::ClusterError;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::ledger::guard;
use holdfast_engine::{CommandError, Keyspace};
use holdfast_ledger::LedgerError;

use crate::client::acl::check::Denied;
use crate::client::calls::Call;
use crate::client::registry::Registered;
use crate::client::requests::Wait;
use crate::client::session::{Origin, Session};
use crate::node::access::users;
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::node::features;

const IMPORT_RUNNING: &str =
    "LOADING an import is running, and may have brought only a part of this ledger";

/// Checks that a command may use its keys.
///
/// # Errors
/// It would change a ledger without being one of its commands, or one that is being imported.
pub(crate) fn check(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let keyspace = core.group.keyspace();
    if command.writes_ledger {
        let is_imported = features::transfers(core).may_import(session.database, arguments[1]);
        return match is_imported {
            true => Err(ClusterError::Refused(IMPORT_RUNNING.into()).into()),
            false => Ok(()),
        };
    }
    // A copy gets the changes of its primary's ledgers as ordinary commands.
    if matches!(session.origin, Origin::Server) || features::is_import_interrupted(core) {
        return Ok(());
    }
    guard::check(keyspace, session.database, command.spec, arguments)
}

/// Checks that all data may be replaced.
///
/// # Errors
/// It has a ledger, and is more than the remains of an interrupted import.
pub(crate) fn check_flush(core: &Core) -> Result<(), CommandError> {
    let ledger = first_to_keep(core);
    ledger.map_or(Ok(()), |it| Err(guard::refusal(core.group.keyspace(), it)))
}

/// The ledger for which [`check_flush`] fails.
pub(crate) fn first_to_keep(core: &Core) -> Option<&[u8]> {
    let (_, name) = guarded(core.group.keyspace()).next()?;
    (!features::is_import_interrupted(core)).then_some(name)
}

/// The ledgers of all databases that only their own commands may change.
pub(crate) fn guarded(keyspace: &Keyspace) -> impl Iterator<Item = (DatabaseIndex, &[u8])> {
    let databases = (0..keyspace.served_databases_count()).map(DatabaseIndex);
    databases.flat_map(move |it| guard::ledgers(keyspace, it).map(move |name| (it, name)))
}

/// Names the user for the journal entries of the next call, and says whether routes bind it.
pub(crate) fn name_sender(core: &mut Core, session: &Session, line: &[&[u8]]) {
    let (registry, keyspace) = (core.execution.registry(), core.group.keyspace());
    let may_set = session
        .user
        .may_set_terms(registry, line, keyspace, session.database);
    let sender = &mut core.group.keyspace_mut().ledger_sender;
    sender.needs_routes = !may_set;
    sender.user.clear();
    sender.user.extend_from_slice(&session.user.name);
}

/// Adds a payment that has lacked a route to ACL LOG and the audit trail, as a denial of its ledger's key.
pub(crate) fn log_missing_route(
    core: &mut Core,
    session: &Session,
    call: &Call<'_>,
    error: &CommandError,
) {
    if call.command.writes_ledger && *error == LedgerError::NoRoute.into() {
        users::log_denial(core, session, call.command, call.arguments, Denied::Key(1));
    }
}

/// Whether a call may have to wait for a moment or for old entries. A payment hardly ever needs
/// those, so it first runs without them: see `recall::holds_after`.
#[inline]
pub(crate) fn may_hold(session: &Session, call: &Call<'_>) -> bool {
    match &session.transaction {
        None if call.command.writes_ledger && call.command.has(Flags::FAST) => {
            session.requests.current().is_some()
        }
        None => call.unwrapped().command.rules.reach == Reach::Ledger,
        Some(transaction) => transaction.has_ledger && call.command.has(Flags::RUNS_TRANSACTION),
    }
}

/// Whether a call writes a ledger, by itself, in its transaction or in a script.
pub(super) fn writes(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    let mut writes = false;
    inspect::for_each_about_to_run(session, call, |command, line| {
        writes |= command.writes_ledger || inspect::may_pay(core, session.database, command, line);
    });
    writes
}

/// Drops the old entries that were read for a command, unless it goes on after a suspended script.
#[cold]
pub(crate) fn end_recall(core: &Core) {
    if !core.execution.scripts().is_busy() {
        core.group.keyspace().ledger_recall.take();
    }
}

/// The moment that a line asks about.
#[inline]
fn moment_of(command: &Registered, line: &[&[u8]]) -> Option<i64> {
    (command.rules.reach == Reach::Ledger && !command.writes_ledger).then(|| awaited_ms(line))?
}

/// The wait of a command, or of EXEC for its commands, until a moment has passed. One that is further ahead gets
/// its error at once.
#[inline]
pub(crate) fn wait_for_moment(core: &Core, session: &Session, call: &Call<'_>) -> Option<Wait> {
    let mut last_ms = None;
    inspect::for_each_about_to_run(session, call, |command, line| {
        last_ms = last_ms.max(moment_of(command, line));
    });
    let moment_ms = last_ms?;
    let keyspace = core.group.keyspace();
    let ahead_ms = moment_ms.saturating_sub(keyspace.wall_clock.wall_ms_at(keyspace.now_ms()));
    let time = || Wait::Moment(Duration::from_millis(ahead_ms.unsigned_abs() + 1));
    (0..=WAIT_MS_MAX).contains(&ahead_ms).then(time)
}

/// Whether a read asks about a moment for which this follower may still lack entries.
pub(crate) fn is_ahead_of_log(core: &Core, command: &Registered, line: &[&[u8]]) -> bool {
    moment_of(command, line).is_some_and(|moment_ms| {
        let log_ms = core.group.replication().log_time_ms();
        // The leader logs only larger changes of its wall clock.
        let sure_ms = core.group.keyspace().wall_clock.wall_ms_at(log_ms) - WAIT_MS_MAX;
        moment_ms >= sure_ms
    })
}
