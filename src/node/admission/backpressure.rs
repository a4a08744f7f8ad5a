//! The reasons why an admitted command has to wait. It stays in its connection's input, and is
//! dispatched again when the session is woken. Other sessions are served meanwhile.

use holdfast_engine::command::Flags;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::calls::Call;
use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::exec::inspect;
use crate::node::exec::memory::eviction::Headroom;
use crate::node::exec::memory::process_memory;
use crate::node::exec::pause;
use crate::node::maintenance::expiry;
use crate::node::maintenance::indexing;
use crate::node::settings::change;
use crate::node::{features, log_space};

/// What the command must wait for before it is forwarded, queued or executed.
#[inline]
pub(crate) fn before_routing(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
) -> Option<Wait> {
    if pause::holds(core, session, call) {
        return Some(Wait::Pause);
    }
    if let Some(wait) = features::sentinel_wait(core, session, call) {
        return Some(wait);
    }
    if migration_holds(core, session, call) {
        return Some(Wait::Migration);
    }
    if transfer_holds(core, session, call) {
        return Some(Wait::Transfer);
    }
    lacks_capacity(core, session, call).then_some(Wait::Capacity)
}

/// What the command must wait for before it is executed on this node.
#[inline]
pub(crate) fn before_execution(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
) -> Option<Wait> {
    // Without the lease, another node may lead. The outcome of a write would then be unknown,
    // whereas one that has waited can be forwarded. Even a read may write an expiry.
    let may_log_in = call
        .command
        .has(Flags::NO_AUTH.with(Flags::CHANGES_CONNECTION));
    let mut needs_lease = may_log_in || needs_leader(core, session, call);
    if has(Mutant::WriteWithoutLease) && inspect::is_repeatable(&core.group, call.command) {
        needs_lease = false;
    }
    if needs_lease && core.group.replication().awaits_lease() {
        return Some(Wait::Lease);
    }
    let lacks_memory = session.usage.reached_memory_limit.get().is_some();
    if lacks_memory && features::waits_for_journals(core, session, call) {
        return Some(Wait::Capacity);
    }
    let is_for_ledger = features::may_wait_for_ledger(session, call);
    if is_for_ledger && let Some(wait) = features::wait_for_moment(core, session, call) {
        return Some(wait);
    }
    if expiry::holds(core, session, call) {
        return Some(Wait::Expiry);
    }
    let has_indexes = core.group.keyspace().has_indexes();
    if has_indexes && indexing::holds(core, session, call) {
        return Some(Wait::Index);
    }
    // Last, because the command must run while its findings are in place.
    (is_for_ledger && features::waits_for_entries(core, session, call)).then_some(Wait::Volumes)
}

#[inline]
fn needs_leader(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    !call.command.has(Flags::LOCAL)
        || change::needs_leader(core, session, call.command, call.arguments)
}

/// Whether the command may change a key that MIGRATE is sending.
fn migration_holds(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    let migrations = features::migrating_keys(core);
    let may_change = |command: &Registered, arguments: &[&[u8]]| {
        inspect::writes_or_publishes(core, command, arguments)
            && keys::accesses(command, arguments)
                .into_iter()
                .filter_map(|(at, _)| arguments.get(at))
                .any(|key| migrations.has(key))
    };
    !migrations.is_idle() && inspect::any_about_to_run(session, call, may_change)
}

/// Whether a leadership transfer holds the command.
#[inline]
fn transfer_holds(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    let leadership = core.group.leadership();
    // As in Redis, writes wait during the whole of a FAILOVER.
    leadership.holds_commands() && needs_leader(core, session, call)
        || leadership.is_transferring() && starts_write(core, session, call)
}

/// Whether a lack of memory, a tight disk or the limit on uncommitted effects holds the command.
#[inline]
fn lacks_capacity(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    if (core.eviction.headroom() == Headroom::Coming || process_memory::holds_writes(core))
        && inspect::may_use_memory(core, session, call)
    {
        return true;
    }
    let may_log = |command: &Registered, arguments: &[&[u8]]| {
        command.has(Flags::LOGGED) || inspect::may_write(core, command, arguments)
    };
    if log_space::holds_writes(core) && inspect::any_about_to_run(session, call, may_log) {
        return true;
    }
    (core.group.replication().is_full() || process_memory::holds_changes(core))
        && starts_write(core, session, call)
}

fn starts_write(core: &Core, session: &Session, call: &Call<'_>) -> bool {
    call.command.has(Flags::RUNS_TRANSACTION)
        || session.transaction.is_none() && inspect::may_write(core, call.command, call.arguments)
}
