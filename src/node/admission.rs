//! The checks that a command must pass before it runs or is queued. They are made in Redis's
//! order, so that a command with several faults gets the same error as there.
//!
//! [`check`] lists them, and `checks` has each one. An admitted command may still have to wait:
//!
//! - `backpressure` lists the reasons.
//! - `fetch` waits for what the command needs from files, and `recall` for a ledger's old entries.
//! - `waiting` parks the command, and drops it if its client has gone.

pub(crate) mod backpressure;
pub(crate) mod checks;
pub(crate) mod fetch;
mod recall;
pub(crate) mod waiting;

use holdfast_engine::command::Flags;

use super::exec::{conditions, once};
use crate::client::refusal::Refusal;
use crate::client::registry::{Found, Registered, Registry};
use crate::client::session::{NO_COMMAND, Session};
use crate::node::admission::checks::Request;
use crate::node::core::Core;
use crate::node::logins;

/// Looks a command up and checks it.
///
/// # Errors
/// The reason why the command cannot run.
#[inline]
pub(crate) fn admit<'r>(
    core: &mut Core,
    session: &mut Session,
    registry: &'r Registry,
    arguments: &[&[u8]],
) -> Result<&'r Registered, Refusal> {
    let command = find(registry, arguments).inspect_err(|_| session.last_command = NO_COMMAND)?;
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
        check_once(core, session, registry, arguments)
            .inspect_err(|_| session.count_rejected(command))?;
    }
    Ok(command)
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

#[inline]
fn find<'r>(registry: &'r Registry, arguments: &[&[u8]]) -> Result<&'r Registered, Refusal> {
    match registry.find(arguments) {
        Found::Command(command) => Ok(command),
        Found::UnknownCommand => Err(Refusal::unknown_command(arguments)),
        Found::UnknownSubcommand(container) => {
            Err(Refusal::unknown_subcommand(container.spec.name, arguments))
        }
    }
}

/// Checks a ONCE line, and the command that it wraps as if it had been sent alone.
#[inline(never)]
fn check_once(
    core: &mut Core,
    session: &Session,
    registry: &Registry,
    line: &[&[u8]],
) -> Result<(), Refusal> {
    once::admission::check_line(&core.config, session, line).map_err(Refusal::Once)?;
    let [_, key, _, arguments @ ..] = line else {
        return Ok(());
    };
    if arguments.is_empty() {
        return Ok(());
    }
    let command = find(registry, arguments)?;
    once::admission::check_wrapped(key, command, arguments).map_err(Refusal::Once)?;
    check(core, session, command, arguments).inspect_err(|_| session.count_rejected(command))
}
