//! Decides whether ONCE is in a valid place and can cover its commands. The wrapped command also
//! passes the ordinary admission checks.

use holdfast_config::Config;
use holdfast_engine::command::{Flags, Group};
use holdfast_engine::keyspace::EvictionPolicy;
use holdfast_engine::{CommandError, number};

use crate::client::calls::{Queued, WRAPPED_AT};
use crate::client::keys;
use crate::client::registry::{Registered, Run};
use crate::client::session::{Session, Transaction};

/// The longest TTL. Adding the current time to it cannot overflow.
const TTL_MS_MAX: i64 = i64::MAX / 2;

/// Checks a ONCE line's own arguments and its place.
///
/// # Errors
/// The TTL is invalid, the line has the wrong form for its place, or the node evicts keys.
pub(crate) fn check_line(
    config: &Config,
    session: &Session,
    line: &[&[u8]],
) -> Result<(), CommandError> {
    let ttl_ms = line.get(2).copied().and_then(number::parse_i64);
    if !(1..=TTL_MS_MAX).contains(&ttl_ms.ok_or(CommandError::NotAnInteger)?) {
        return Err(CommandError::InvalidExpireTime("once"));
    }
    let has_command = line.len() > WRAPPED_AT;
    let is_in_place = match &session.transaction {
        None => has_command,
        Some(transaction) => !has_command && transaction.commands.is_empty(),
    };
    if !is_in_place {
        return Err(CommandError::OnceMisplaced);
    }
    check_eviction(config)
}

/// Refuses ONCE while keys can be evicted. Eviction spares records, so new ones could crowd out all
/// other keys.
pub(super) fn check_eviction(config: &Config) -> Result<(), CommandError> {
    if config.maxmemory > 0 && config.maxmemory_policy != EvictionPolicy::NoEviction {
        return Err(CommandError::OnceEvictable);
    }
    Ok(())
}

/// Checks that a record under `key` can stand for a command.
///
/// # Errors
/// The command acts on something other than the data, or it uses `key` itself.
pub(crate) fn check_wrapped(
    key: &[u8],
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    if !is_about_data(command) {
        return Err(CommandError::OnceUnsupported(command.full_name));
    }
    let mut accesses = keys::accesses(command, arguments).into_iter();
    if accesses.any(|(at, _)| arguments.get(at) == Some(&key)) {
        return Err(CommandError::OnceKeyInUse);
    }
    Ok(())
}

/// Checks a command that is sent inside a transaction, if the transaction begins with ONCE.
///
/// # Errors
/// As [`check_wrapped`].
pub(crate) fn check_queued(
    transaction: &Transaction,
    command: &Registered,
    arguments: &[&[u8]],
) -> Result<(), CommandError> {
    let Some(key) = once_of(&transaction.commands).map(|once| once.arguments()[1]) else {
        return Ok(());
    };
    if command.has(Flags::CHANGES_NOTHING)
        || command.has(Flags::NEVER_QUEUED)
        || command.has(Flags::WRAPS_COMMAND)
    {
        return Ok(());
    }
    check_wrapped(key, command, arguments)
}

/// The ONCE line that covers these queued commands, if any.
pub(super) fn once_of(commands: &[Queued]) -> Option<&Queued> {
    (commands.first()).filter(|it| it.command().has(Flags::WRAPS_COMMAND))
}

/// Whether all that a command does is in its batch and its messages. A record cannot stand for a
/// change to a connection, a node or another server.
pub(crate) fn is_about_data(command: &Registered) -> bool {
    const EXCLUDED: [Flags; 5] = [
        Flags::LOCAL,
        Flags::ADMIN,
        Flags::ALLOW_BUSY,
        Flags::CHANGES_SUBSCRIPTIONS,
        Flags::WRAPS_COMMAND,
    ];
    if EXCLUDED.into_iter().any(|flag| command.has(flag)) {
        return false;
    }
    matches!(command.run, Run::Engine(_))
        || matches!(command.spec.group, Group::Scripting | Group::PubSub)
}
