//! The checks that a command must pass before it runs or is queued. They are made in Redis's
//! order, so that a command with several faults gets the same error as there.
//!
//! [`check`] lists them, and `checks` has each one. An admitted command may still have to wait:
//!
//! - `backpressure` lists the reasons.
//! - `fetch` waits for what the command needs from files.
//! - `waiting` parks the command, and drops it if its client has gone.

pub(crate) mod backpressure;
pub(crate) mod checks;
pub(crate) mod fetch;
pub(crate) mod waiting;

use holdfast_engine::command::Flags;

use super::exec::{conditions, once};
use crate::client::calls::Call;
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::{NO_COMMAND, Session};
use crate::node::admission::checks::Request;
use crate::node::core::Core;
use crate::node::logins;

/// Resolves a line into its call, and checks that.
///
/// # Errors
/// The reason why the command cannot run.
#[inline]
pub(crate) fn admit<'r>(
    core: &mut Core,
    session: &mut Session,
    registry: &'r Registry,
    arguments: &'r [&'r [u8]],
) -> Result<Call<'r>, Refusal> {
    let Some(call @ Call { command, .. }) = Call::resolve(registry, arguments) else {
        session.last_command = NO_COMMAND;
        return Err(unknown(registry, arguments));
    };
    // Set before the checks: ACL LOG and CLIENT LIST also name a command that is refused.
    session.last_command = command.full_name;
    if !session.may_run_commands() {
        logins::log_in_by_config_set(core, session, command, arguments);
    }
    if command.has(Flags::RUNS_TRANSACTION)
        && let Some(first) = arguments.get(1)
    {
        conditions::admit(session, first).inspect_err(|_| session.count_rejected(command))?;
    }
    check(core, session, command, arguments).inspect_err(|_| session.count_rejected(command))?;
    if command.has(Flags::WRAPS_COMMAND) {
        check_once(core, session, &call).inspect_err(|_| session.count_rejected(command))?;
    }
    Ok(call)
}

/// The checks, in Redis's order.
#[inline]
fn check(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), Refusal> {
    let request = Request {
        session,
        command,
        arguments,
    };
    request.check_arity()?;
    request.check_login(core)?;
    request.check_protection(core)?;
    request.check_permissions(core)?;
    if !request.was_admitted_when_queued() {
        request.check_memory_and_availability(core)?;
        request.check_write_size(core)?;
    }
    request.check_queued_replicaof(core)?;
    request.check_log_space(core)?;
    if !core.group.is_leading() {
        request.check_phase(core)?;
        request.check_staleness(core)?;
    }
    request.check_session_mode()
}

/// The refusal of a line that resolves to no command.
#[cold]
fn unknown(registry: &Registry, line: &[&[u8]]) -> Refusal {
    match registry.find(line) {
        Found::UnknownSubcommand(container) => {
            Refusal::unknown_subcommand(container.spec.name, line)
        }
        _ => Refusal::unknown_command(line),
    }
}

/// Checks a ONCE line, and the command that it wraps as if it had been sent alone.
#[inline(never)]
fn check_once(core: &mut Core, session: &Session, once: &Call<'_>) -> Result<(), Refusal> {
    once::admission::check_line(&core.config, session, once.arguments).map_err(Refusal::Once)?;
    let [_, key, _, arguments @ ..] = once.arguments else {
        return Ok(());
    };
    if arguments.is_empty() {
        return Ok(());
    }
    let command = (once.inner).ok_or_else(|| unknown(core.execution.registry(), arguments))?;
    once::admission::check_wrapped(key, command, arguments).map_err(Refusal::Once)?;
    check(core, session, command, arguments).inspect_err(|_| session.count_rejected(command))
}
