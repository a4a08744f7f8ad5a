//! Reads that a follower answers under its read lease, without a message. See "Read leases" in
//! `docs/internals/invariants.md`.
//!
//! Invariant: the follower stops using a lease before it tells the leader so.

use holdfast_engine::command::{Categories, Flags};
use holdfast_engine::notify::NotifyClasses;
use holdfast_wal::mutants::{Mutant, has};

use super::follower_reads::{self, evicts_unread_keys, first_expiry_ms, reads_unnamed_keys};
use super::send::forward;
use crate::client::calls::Call;
use crate::client::forwarding::read_lease::{LeaseGrant, Notice};
use crate::client::forwarding::trunk::{Message, Trunk};
use crate::client::forwarding::upstream::Upstream;
use crate::client::registry::Registered;
use crate::client::session::{Reads, Session};
use crate::node::cluster::questions;
use crate::node::core::Core;
use crate::node::exec::flow::Flow;
use crate::platform::clock;
use crate::platform::rare::Rare;

/// Runs a read under the lease, or else routes it as without leases. Returns `None` if dispatch
/// should run it.
pub(super) fn route(core: &mut Core, session: &mut Session, call: &Call<'_>) -> Option<Flow> {
    let is_eligible = is_eligible(core, session, call.command, call.arguments);
    let leased = is_eligible.then(|| time_under_lease(core, session, call.command, call.arguments));
    let time_ms = leased.flatten();
    let flow = match (time_ms, session.reads) {
        (Some(ms), _) => Some(follower_reads::run_at(core, session, call, ms)),
        (None, Reads::Linearizable) => follower_reads::route(core, session, call),
        (None, _) => Some(forward(core, session, call)),
    };
    // A parked read comes here again.
    if flow != Some(Flow::Park) {
        if time_ms.is_some() {
            Rare::ReadUnderLease.note();
        }
        let activity = &mut core.stats.activity;
        activity.leased_reads += u64::from(time_ms.is_some());
        activity.unleased_reads += u64::from(time_ms.is_none());
    }
    flow
}

/// Whether the named keys alone decide the reply, and the leader need not see the read.
fn is_eligible(core: &Core, session: &Session, command: &Registered, line: &[&[u8]]) -> bool {
    // A reply must not overtake the messages about what it shows.
    let gets_messages = session
        .upstream
        .as_deref()
        .is_some_and(Upstream::gets_messages);
    !(session.requests.is_retrying()
        || session.requests.awaits_replies()
        || gets_messages
        || command.has(Flags::REPORTS_TIME)
        || command.has(Flags::REPORTS_IDLE_TIME)
        || command.spec.categories.has(Categories::SEARCH)
        || reads_unnamed_keys(command, line)
        || evicts_unread_keys(core)
        || core.group.keyspace().notify.has(NotifyClasses::KEY_MISS))
}

/// The time at which the read runs, if the lease covers it.
fn time_under_lease(
    core: &Core,
    session: &Session,
    command: &Registered,
    arguments: &[&[u8]],
) -> Option<i64> {
    let trunk = questions::trunk(core)?;
    let now_us = clock::monotonic_us();
    trunk.read_lease.borrow_mut().note_read(now_us);
    renew_or_return(core, &trunk, now_us);
    let lease = trunk.read_lease.borrow();
    let grant = lease.valid_at(now_us)?;

    let (keyspace, replication) = (core.group.keyspace(), core.group.replication());
    let mut names_count = usize::MAX;
    if has(Mutant::ReadLeaseChecksFirstKey) {
        names_count = 1;
    }
    let names = follower_reads::named_keys(command, arguments).take(names_count);
    let cells = names.map(|name| keyspace.key(name).changed_cell(session.database));
    // In any other phase, the keyspace differs from the applied log.
    let has_applied =
        core.group.is_following() && replication.last_logged_seq() >= lease.required_batch(cells);
    if !has_applied {
        return None;
    }
    let log_ms = replication.log_time_ms();
    let mut may_be_overdue = first_expiry_ms(keyspace, session.database, command, arguments)
        .is_some_and(|at_ms| at_ms <= grant.horizon_ms(log_ms));
    if has(Mutant::ReadLeaseIgnoresExpiry) {
        may_be_overdue = false;
    }
    (!may_be_overdue).then_some(log_ms.max(grant.time_ms))
}

/// Keeps the lease while this node has readers, and returns it otherwise.
fn renew_or_return(core: &Core, trunk: &Trunk, now_us: i64) {
    let is_wanted = core.config.uses_read_leases
        && trunk.is_usable()
        && core.process.shutdown().is_none()
        && trunk.read_lease.borrow().has_readers(now_us);
    if !is_wanted {
        give_back(trunk);
    } else if trunk.read_lease.borrow_mut().begin_request(now_us) {
        Message::AskForLease.send(&trunk.multiplexer);
    }
}

/// Called with each keep-alive, so that a lease lasts from one read to the next.
pub(crate) fn keep_up(core: &Core, trunk: &Trunk) {
    renew_or_return(core, trunk, clock::monotonic_us());
}

/// Takes the leader's answer. A leader that declines may be waiting for the earlier lease to end.
pub(crate) fn on_answer(trunk: &Trunk, grant: Option<LeaseGrant>) {
    let Some(grant) = grant else {
        trunk.read_lease.borrow_mut().on_decline();
        return give_back(trunk);
    };
    let mut lease = trunk.read_lease.borrow_mut();
    lease.on_grant(grant, clock::monotonic_us());
}

pub(crate) fn on_notice(trunk: &Trunk, notice: &Notice) {
    trunk.read_lease.borrow_mut().on_notice(notice);
    Message::Noticed(notice.batch).send(&trunk.multiplexer);
}

/// Returns the trunk's lease, if it has one.
pub(crate) fn give_back(trunk: &Trunk) {
    if trunk.read_lease.borrow_mut().give_up() {
        Message::ReturnLease.send(&trunk.multiplexer);
    }
}

/// Returns all leases, so that this node's exit delays no write.
pub(crate) fn give_all_back(core: &Core) {
    let trunks = core.clients.trunks().opened();
    trunks.iter().for_each(|trunk| give_back(trunk));
}

/// The trunk whose lease this node may use now.
pub(crate) fn leased_trunk(core: &Core) -> Option<std::rc::Rc<Trunk>> {
    let trunk = questions::trunk(core)?;
    let grant = trunk.read_lease.borrow().valid_at(clock::monotonic_us());
    grant.map(|_| trunk)
}
