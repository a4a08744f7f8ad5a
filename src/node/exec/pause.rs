//! Applies CLIENT PAUSE to commands. A paused command stays in its connection's input, and is
//! dispatched again when the pause ends.

use holdfast_engine::command::Flags;
use holdfast_wal::mutants::{Mutant, has};

use crate::client::calls::Call;
use crate::client::forwarding::frame::FrameKind;
use crate::client::pause::PauseScope;
use crate::client::session::Session;
use crate::node::core::Core;
use crate::node::effects::hiding;
use crate::node::exec::{inspect, scripts};
use crate::raft_group::replication::receipts;
use crate::raft_group::role::Space;

/// Whether the pause holds this command. If so, the session is woken when the pause ends.
#[inline]
pub(crate) fn holds(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    // The next leader knows nothing of this node's pause.
    core.clients.pause().is_active()
        && core.group.is_leading()
        && holds_while_active(core, session, call)
}

fn holds_while_active(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    // Without waiting for the cron: no write may run while reads still only hide expired keys.
    end_if_overdue(core);
    // The backup's own requests come over links.
    if session.origin.is_shard() && core.clients.pause().is_only_for_backup() {
        return false;
    }
    if call.command.has(Flags::CALLS_FUNCTION) || call.command.has(Flags::RUNS_TRANSACTION) {
        // A library that cannot be compiled for lack of memory counts as one that writes.
        drop(scripts::sync_libraries(core));
    }
    let writes = call.any(|it, words| inspect::writes_or_publishes(core, it, words))
        || inspect::is_about_to_write(core, session, call);
    let scope = if writes {
        PauseScope::Writes
    } else {
        PauseScope::All
    };
    let is_held = core.clients.pause_mut().holds(scope, session.id);
    if is_held && session.is_forwarded() {
        session
            .out
            .finish_as(FrameKind::Waits, 0, core.group.committed());
    }
    is_held
}

/// Recalls the read leases, and holds the session's reply until they have ended. For that it waits
/// for a batch of which each holder hears after the recall, unless a full disk allows no batch.
pub(crate) fn end_read_leases(core: &mut Core, session: &mut Session) {
    if has(Mutant::PauseKeepsReadLeases) {
        return;
    }
    if core.group.replication_mut().recall_read_leases()
        && core.group.is_leading()
        && core.group.has_space(Space::Reserve)
    {
        receipts::open_batch(core.group.engine());
        let dirty = &mut core.group.keyspace_mut().dirty;
        dirty.forget_changed_cells();
        session.need = dirty.filling();
    }
}

/// Ends the pause if its time is over.
pub(crate) fn end_if_overdue(core: &mut Core) {
    if core.clients.pause().is_overdue() {
        end(core);
    }
}

/// Ends the pause and resumes the commands that it held.
pub(crate) fn end(core: &mut Core) {
    core.clients.pause_mut().end();
    resume(core);
}

/// Holds writes, expiry and eviction for SHARD BACKUP.
pub(crate) fn begin_for_backup(core: &mut Core) {
    core.clients.pause_mut().set_for_backup(true);
    hiding::update(core);
}

/// Ends that pause, but not one that a client has asked for.
pub(crate) fn end_for_backup(core: &mut Core) {
    core.clients.pause_mut().set_for_backup(false);
    resume(core);
    core.clients.wake_pending();
}

/// Holds writes, expiry and eviction for FAILOVER to a Redis replica.
pub(crate) fn begin_for_failover(core: &mut Core) {
    core.clients.pause_mut().begin_for_failover();
    hiding::update(core);
}

/// Ends that pause.
pub(crate) fn end_for_failover(core: &mut Core) {
    core.clients.pause_mut().end_for_failover();
    resume(core);
    core.clients.wake_pending();
}

fn resume(core: &mut Core) {
    hiding::update(core);
    core.clients.wake_paused();
}
