//! Reads after READONLY LINEARIZABLE. The follower gets the leader's read index and time, and runs
//! the read once it has applied that far. See "Follower reads" in `docs/internals/invariants.md`.
//!
//! Invariant: a follower never reports an expiry that is not in its log. It forwards the read of
//! an overdue key, because the leader may have extended the TTL, and must otherwise log the expiry.

use std::rc::Rc;

use holdfast_engine::Keyspace;
use holdfast_engine::command::{Flags, Reach, UnnamedKeys};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_wal::mutants::{Mutant, has};

use super::read_index::read_at_index;
use super::send::forward;
use crate::client::forwarding::read_rounds::ReadGrant;
use crate::client::forwarding::trunk::Trunk;
use crate::client::forwarding::trunks::Route;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::client::session::wait::Wait;
use crate::node::core::Core;
use crate::node::exec::dispatch::{self, Flow};
use crate::node::exec::hiding;
use crate::node::sharding;
use crate::node::waiting;
use crate::raft_group::read_index;

/// Whether this node leads, and may let followers answer reads. It may not whenever it might hold
/// or refuse a read of its own clients, so that the forwarded reads get the same treatment.
pub(super) fn may_grant(core: &Core) -> bool {
    core.group.leading_term().is_some()
        && !core.is_quiesced()
        && !core.hides_stale_data()
        && !core.jobs.is_loading_import()
        && !sharding::may_withhold_keys(core)
}

/// The leader's answer to a round of reads.
pub(super) fn grant(core: &mut Core) -> ReadGrant {
    if !may_grant(core) {
        return ReadGrant::Declined;
    }
    core.tick();
    let time_ms = core.group.keyspace().now_ms();
    let end = core.group.replication().acknowledged_end();
    // The lease is checked last, so that it covers both values.
    match core.group.replication().may_serve() {
        true => ReadGrant::Granted { end, time_ms },
        false => ReadGrant::Declined,
    }
}

/// What a follower does with a read.
enum Step {
    /// It waits for the leader's answer, or for entries.
    Wait(Wait),
    /// It runs the read at this time.
    RunAt(i64),
    /// It asks for a read index alone, after the session's pending replies.
    AskForIndex,
    Forward,
}

/// Runs, parks or forwards a read. Returns `None` if dispatch should run it.
pub(super) fn route(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    has_pending: bool,
) -> Option<Flow> {
    // Behind pending replies a round would stall the pipeline, which forwarding does not.
    let trunk = granting_trunk(core).filter(|_| !has_pending);
    match next_step(core, session, command, arguments, trunk.as_deref()) {
        Step::Wait(wait) => Some(waiting::park(core, session, wait)),
        Step::AskForIndex => read_at_index(core, session, has_pending),
        Step::Forward => Some(forward(core, session, command, arguments)),
        Step::RunAt(time_ms) => Some(run_at(core, session, command, arguments, time_ms)),
    }
}

/// Runs a read on this follower, at a time that the leader has given out.
pub(super) fn run_at(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    time_ms: i64,
) -> Flow {
    hiding::update(core);
    // The time is not in the log, so neither stale reads nor a later term may see it.
    let own_ms = core.group.keyspace_mut().replace_now_ms(time_ms);
    let flow = dispatch::run_here(core, session, command, arguments);
    core.group.keyspace_mut().replace_now_ms(own_ms);
    flow
}

/// The trunk to the leader, if that answers rounds.
pub(super) fn granting_trunk(core: &Core) -> Option<Rc<Trunk>> {
    let (leader, _) = core.group.replication().live_leader()?;
    match core.clients.trunks().route_to(*leader)? {
        Route::Trunk(trunk) if trunk.read_rounds.is_supported() => Some(trunk),
        Route::Trunk(_) | Route::Dedicated => None,
    }
}

fn next_step(
    core: &Core,
    session: &mut Session,
    command: &Registered,
    arguments: &[&[u8]],
    trunk: Option<&Trunk>,
) -> Step {
    let (keyspace, database) = (core.group.keyspace(), session.database);
    let first_expiry_ms = || first_expiry_ms(keyspace, database, command, arguments);
    // A retried read is forwarded again: a read index would wait for the commands behind it.
    if session.progress.is_retrying()
        || read_index::is_stalled(&core.group)
        || command.has(Flags::REPORTS_IDLE_TIME)
        || reads_unnamed_keys(command, arguments) && keyspace.has_deadlines()
        || (trunk.is_none() || evicts_unread_keys(core)) && first_expiry_ms().is_some()
    {
        return Step::Forward;
    }
    let Some(trunk) = trunk else {
        return Step::AskForIndex;
    };
    let (end, leader_ms) = match await_grant(session, trunk) {
        None => return Step::Wait(Wait::Replies),
        Some(ReadGrant::Declined) => return Step::Forward,
        Some(ReadGrant::Granted { end, time_ms }) => (end, time_ms),
    };
    if core.group.replication().applied_end() < end {
        return Step::Wait(Wait::Applied(end));
    }
    let log_ms = core.group.replication().log_time_ms();
    let time_ms = match has(Mutant::FollowerReadsAtLogTime) {
        true => log_ms,
        false => log_ms.max(leader_ms),
    };
    let is_overdue = first_expiry_ms().is_some_and(|at_ms| at_ms <= time_ms);
    if is_overdue && !has(Mutant::FollowerHidesOverdue) {
        return Step::Forward;
    }
    Step::RunAt(time_ms)
}

/// The leader's answer for the current command. Without one, the session is woken when it arrives.
fn await_grant(session: &mut Session, trunk: &Trunk) -> Option<ReadGrant> {
    let ticket = &mut session.upstream.get_or_insert_default().read_ticket;
    ticket.take_if(|ticket| !ticket.covers(session.usage.command_end()));
    let received_bytes = session.usage.consumed_bytes() + session.input_bytes as u64;
    let join = || trunk.read_rounds.join(session.id, received_bytes);
    ticket.get_or_insert_with(join).grant()
}

pub(super) fn reads_unnamed_keys(command: &Registered, arguments: &[&[u8]]) -> bool {
    match command.spec.unnamed_keys {
        UnnamedKeys::None => command.spec.keys.is_empty() || command.rules.reach != Reach::Named,
        UnnamedKeys::ReadsAny => true,
        // Only this option makes a read follow a link, to the source of a time series.
        UnnamedKeys::Linked(_) => arguments
            .iter()
            .any(|it| it.eq_ignore_ascii_case(b"latest")),
    }
}

/// Whether the leader would take a session that is read only on followers for idle, and evict it.
pub(super) const fn evicts_unread_keys(core: &Core) -> bool {
    core.config.maxmemory > 0 && core.config.maxmemory_policy.counts_reads()
}

/// The earliest expiry time among the keys that a command names, and their fields.
pub(super) fn first_expiry_ms(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<i64> {
    named_keys(command, arguments)
        .filter_map(|name| {
            keyspace
                .stored(database, keyspace.key(name))?
                .first_expiry_ms()
        })
        .min()
}

pub(super) fn named_keys<'a>(
    command: &'a Registered,
    arguments: &'a [&'a [u8]],
) -> impl Iterator<Item = &'a [u8]> {
    let specs = command.spec.keys.iter();
    let positions = specs.flat_map(move |spec| spec.positions(arguments));
    positions.filter_map(move |at| arguments.get(at).copied())
}
