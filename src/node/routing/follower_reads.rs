//! Reads after READONLY LINEARIZABLE. The follower gets the leader's read index and time, and runs
//! the read once it has applied that far. See "Follower reads" in `docs/internals/invariants.md`.
//!
//! Invariant: a follower never reports an expiry that is not in its log. It forwards the read of
//! an overdue key, because the leader may have extended the TTL, and must otherwise log the expiry.

use holdfast_engine::Keyspace;
use holdfast_engine::command::{Flags, Reach, UnnamedKeys};
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_wal::mutants::{Mutant, has};

use super::barrier;
use super::send::forward;
use crate::client::calls::Call;
use crate::client::forwarding::questions::ReadGrant;
use crate::client::registry::Registered;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::admission::waiting;
use crate::node::cluster::questions;
use crate::node::cluster::questions::{Progress, Subject};
use crate::node::core::Core;
use crate::node::effects::hiding;
use crate::node::exec::flow::Flow;
use crate::node::features;
use crate::node::routing::dispatch;
use crate::raft_group::read_index;

/// Whether this node leads, and may let followers answer reads. It may not whenever it might hold
/// or refuse a read of its own clients, so that the forwarded reads get the same treatment.
pub(crate) fn may_grant(core: &Core) -> bool {
    core.group.is_leading()
        && !core.is_quiesced()
        && !core.hides_stale_data()
        && !features::is_loading_import(core)
        && !features::may_withhold_keys(core)
}

/// The leader's answer to a round of reads.
pub(crate) fn grant(core: &mut Core) -> ReadGrant {
    if !may_grant(core) {
        return ReadGrant::Declined;
    }
    core.tick();
    let time_ms = core.group.keyspace().now_ms();
    let end = core.group.replication().acknowledged_end();
    // The lease is checked last, so that it covers both values.
    match core.group.may_serve() {
        true => ReadGrant::Granted { end, time_ms },
        false => ReadGrant::Declined,
    }
}

/// Runs, parks or forwards a read. Returns `None` if dispatch should run it.
pub(super) fn route(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let (command, arguments) = (call.command, call.arguments);
    let (keyspace, database) = (core.group.keyspace(), session.database);
    let first_expiry_ms = || first_expiry_ms(keyspace, database, command, arguments);
    // Behind pending replies a round would stall the pipeline, which forwarding does not.
    let trunk = questions::trunk(core).filter(|_| !session.requests.awaits_replies());
    // A retry has no place in the input by which a round could cover it.
    if session.requests.is_retrying()
        || read_index::is_stalled(&core.group)
        || command.has(Flags::REPORTS_IDLE_TIME)
        || reads_unnamed_keys(command, arguments) && keyspace.has_deadlines()
        || (trunk.is_none() || evicts_unread_keys(core)) && first_expiry_ms().is_some()
    {
        return Some(forward(core, session, call));
    }
    let Some(trunk) = trunk else {
        return barrier::require(core, session);
    };
    let ticket = questions::join_round(&trunk, session);
    let log_ms = core.group.replication().log_time_ms();
    let mut progress = questions::progress(core, Some(&ticket), Subject::Keys);
    if has(Mutant::FollowerReadsAtLogTime) && matches!(progress, Progress::Current(_)) {
        progress = Progress::Current(Some(log_ms));
    }
    let time_ms = match progress {
        Progress::Asked => return Some(waiting::park(core, session, Wait::Replies)),
        Progress::Behind(end) => return Some(waiting::park(core, session, Wait::Applied(end))),
        Progress::Current(Some(leader_ms)) => log_ms.max(leader_ms),
        _ => return Some(forward(core, session, call)),
    };
    let mut is_overdue = first_expiry_ms().is_some_and(|at_ms| at_ms <= time_ms);
    if has(Mutant::FollowerHidesOverdue) {
        is_overdue = false;
    }
    Some(match is_overdue {
        true => forward(core, session, call),
        false => run_at(core, session, call, time_ms),
    })
}

/// Runs a read on this follower, at a time that the leader has given out.
pub(super) fn run_at(
    core: &mut Core,
    session: &mut Session,
    call: &Call<'_>,
    time_ms: i64,
) -> Flow {
    hiding::update(core);
    // The time is not in the log, so neither stale reads nor a later term may see it.
    let own_ms = core.group.keyspace_mut().replace_now_ms(time_ms);
    let flow = dispatch::run_here(core, session, call);
    core.group.keyspace_mut().replace_now_ms(own_ms);
    flow
}

pub(super) fn reads_unnamed_keys(command: &Registered, arguments: &[&[u8]]) -> bool {
    match command.spec.unnamed_keys {
        UnnamedKeys::None => {
            // Every change of a ledger rewrites the key that its commands name.
            command.spec.keys.is_empty()
                || !matches!(command.rules.reach, Reach::Named | Reach::Ledger)
        }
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
