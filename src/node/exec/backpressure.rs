//! The reasons why an admitted command has to wait. It stays in its connection's input, and is
//! dispatched again when the session is woken. Other sessions are served meanwhile.

use holdfast_engine::command::Flags;

use super::{dispatch, inspect};
use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::pause;
use crate::node::log_space;
use crate::node::push::sentinel::handover;
use crate::node::routing::settings;
use crate::node::tasks::eviction::Headroom;
use crate::node::tasks::{expiry, indexing};

/// Whether the command must wait before it is forwarded, queued or executed.
#[inline]
pub(super) fn holds_before_routing(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    if pause::holds(core, session, command, arguments)
        || handover::holds(core, session, command, arguments)
        || migration_holds(core, session, command, arguments)
    {
        return true;
    }
    let is_held = lacks_capacity(core, session, command, arguments);
    if is_held {
        core.clients.park(session.id);
    }
    is_held
}

/// Whether the command must wait before it is executed on this node.
#[inline]
pub(super) fn holds_before_execution(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    // A command that cannot run twice must not start without the lease. Nor must a login.
    let may_log_in = command.has(Flags::NO_AUTH.with(Flags::CHANGES_CONNECTION));
    if (may_log_in || needs_leader(core, session, command, arguments))
        && !dispatch::is_repeatable(&core.group, command)
        && core.group.replication().awaits_lease()
    {
        core.clients.park(session.id);
        return true;
    }
    expiry::holds(core, session, command, arguments)
        || core.group.keyspace().has_indexes() && indexing::holds(core, session, command, arguments)
}

#[inline]
fn needs_leader(core: &Core, session: &Session, command: &Registered, arguments: &[&[u8]]) -> bool {
    !command.has(Flags::LOCAL) || settings::needs_leader(core, session, command, arguments)
}

/// Whether the command may change a key that MIGRATE is sending.
fn migration_holds(
    core: &mut Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    let migrations = core.jobs.migrations();
    if migrations.is_idle() {
        return false;
    }
    let may_change = |command: &Registered, arguments: &[&[u8]]| {
        inspect::writes_or_publishes(core, command, arguments)
            && keys::accesses(command, arguments)
                .into_iter()
                .filter_map(|(at, _)| arguments.get(at))
                .any(|key| migrations.has(key))
    };
    let is_held = inspect::any_about_to_run(
        core.execution.registry(),
        session,
        command,
        arguments,
        may_change,
    );
    if is_held {
        core.jobs.migrations_mut().add_waiting(session.id);
    }
    is_held
}

/// Whether a leadership transfer, eviction, a tight disk or the limit on uncommitted effects holds
/// the command.
fn lacks_capacity(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> bool {
    let leadership = core.group.leadership();
    if leadership.holds_commands() && needs_leader(core, session, command, arguments) {
        return true;
    }
    if core.process.eviction().headroom() == Headroom::Coming
        && inspect::may_use_memory(core, session, command, arguments)
    {
        return true;
    }
    let may_log = |command: &Registered, arguments: &[&[u8]]| {
        command.has(Flags::LOGGED) || inspect::may_write(core, command, arguments)
    };
    let registry = core.execution.registry();
    if log_space::holds_writes(core)
        && inspect::any_about_to_run(registry, session, command, arguments, may_log)
    {
        return true;
    }
    // As in Redis, writes wait during the whole of a FAILOVER.
    let holds_writes = core.group.replication().is_full() || leadership.is_transferring();
    holds_writes
        && (command.has(Flags::RUNS_TRANSACTION)
            || session.transaction.is_none() && inspect::may_write(core, command, arguments))
}
