//! Active expiry: removes expired keys and hash fields that no command touches, and does the upkeep
//! of ledgers.
//!
//! Each cron tick removes expired keys for one [`SLICE`]. If more remain, a task continues slice by
//! slice, and the sockets are served in between. Many writers could outrun that one task, so during
//! a backlog each writer removes more keys than it has written. If a command names a hash with many
//! expired fields, they are removed in slices before the command runs.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use holdfast_engine::{Engine, Keyspace, ledger};
use tokio::sync::Notify;

use crate::client::calls::Call;
use crate::client::keys;
use crate::client::replicas::Grouping;
use crate::client::requests::Wait;
use crate::client::session::Session;
use crate::node::core::{Core, Shared};
use crate::node::effects::changes;
use crate::node::effects::completion;
use crate::node::exec::{blocking, inspect};
use crate::node::push;
use crate::node::timed;
use crate::node::{features, log_space};
use crate::platform::clock;
use crate::platform::latency::Event;
use crate::raft_group::role::Space;

const NAME: &str = Event::ExpireCycle.name();

/// How long expiry runs before clients are served again.
const SLICE: Duration = Duration::from_micros(600);
/// The pause between two slices. Without it, a backlog that nobody waits for would occupy a CPU and
/// all of the disk's syncs.
const SLICE_PAUSE: Duration = Duration::from_millis(1);
/// How many keys and fields are removed between two clock reads.
const STEP_COUNT: usize = 32;
/// During a backlog, how many expired keys a writer removes for each key that it has changed.
const REMOVED_PER_CHANGE: usize = 2;
/// The most time that this may add to a writer's time slice.
const WRITER_SLICE: Duration = Duration::from_millis(5);
/// How many expired fields of a hash are removed per time slice for a command that names it. That
/// takes a few tenths of a millisecond.
const FIELDS_PER_SLICE: usize = 512;

/// The state of active expiry.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// Whether expired keys remain that the task removes without waiting for the next tick.
    has_backlog: bool,
    /// `DEBUG SET-ACTIVE-EXPIRE 0`: keys expire only when a command meets them.
    pub(crate) is_disabled: bool,
    backlog_begins: Rc<Notify>,
}

/// The task that removes a backlog of expired keys.
pub(crate) async fn run(shared: Shared) {
    let backlog_begins = Rc::clone(&shared.borrow().expiry.backlog_begins);
    loop {
        backlog_begins.notified().await;
        while shared.borrow().expiry.has_backlog {
            tokio::time::sleep(SLICE_PAUSE).await;
            expire_in_steps(&mut shared.borrow_mut(), usize::MAX, SLICE);
        }
    }
}

/// Runs one slice of expiry, and leaves any backlog to the task. Called on each cron tick.
pub(crate) fn expire_due(core: &mut Core) {
    expire_in_steps(core, usize::MAX, SLICE);
    if core.expiry.has_backlog {
        core.expiry.backlog_begins.notify_one();
    }
}

/// During a backlog, removes expired keys in proportion to the changes of a connection's time
/// slice.
pub(crate) fn expire_for_writer(core: &mut Core, changes_count: u64) {
    if core.expiry.has_backlog && changes_count > 0 {
        let count = usize::try_from(changes_count).unwrap_or(usize::MAX);
        expire_in_steps(core, count.saturating_mul(REMOVED_PER_CHANGE), WRITER_SLICE);
    }
}

/// Whether a command must wait because a hash that it names has too many expired fields to remove
/// at once. If so, one slice of them is removed, and the command waits until that commits.
#[inline]
pub(crate) fn holds(core: &mut Core, session: &mut Session, call: &Call<'_>) -> bool {
    // If background writes are not allowed, the command handles expired fields itself.
    if !core.group.keyspace().may_have_due_fields(session.database)
        || !core.may_log_in_background(Space::Reserve)
    {
        return false;
    }
    let mut names = match session.requests.wait() {
        // Search only before the first slice, because a transaction may be long.
        Some(Wait::Expiry) => std::mem::take(&mut session.requests.current_mut().expiring),
        _ => hashes_with_many_due(core, session, call),
    };
    while let Some(name) = names.pop_first() {
        if has_many_due(core.group.keyspace(), session, &name) {
            timed::part(core, NAME, |core| expire_for_waiter(core, session, &name));
            names.insert(name);
            session.requests.current_mut().expiring = names;
            return true;
        }
    }
    false
}

fn hashes_with_many_due(core: &Core, session: &Session, call: &Call<'_>) -> BTreeSet<Box<[u8]>> {
    let mut found = BTreeSet::new();
    inspect::for_each_about_to_run(session, call, |command, arguments| {
        let positions = keys::accesses(command, arguments).into_iter();
        for &name in positions.filter_map(|(at, _)| arguments.get(at)) {
            if !found.contains(name) && has_many_due(core.group.keyspace(), session, name) {
                found.insert(Box::from(name));
            }
        }
    });
    found
}

fn has_many_due(keyspace: &Keyspace, session: &Session, name: &[u8]) -> bool {
    keyspace.has_more_due_fields_than(session.database, keyspace.key(name), FIELDS_PER_SLICE)
}

/// Removes one slice of a hash's expired fields for a command that waits.
#[cold]
fn expire_for_waiter(core: &mut Core, session: &mut Session, name: &[u8]) {
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    let Engine { keyspace, effects } = core.group.engine();
    let key = keyspace.key(name);
    keyspace.expire_fields(effects, session.database, key, FIELDS_PER_SLICE);
    completion::propagate(core);
    blocking::serve_touched_keys(core);
    push::deliver_pending(core, session);
}

/// Removes up to `count_max` expired keys and fields, until none remain or `time` has passed. It
/// always takes one step.
fn expire_in_steps(core: &mut Core, mut count_max: usize, time: Duration) {
    if core.expiry.is_disabled
        || core.debug.cron_is_paused
        || changes::hold_expiry(core)
        || !core.may_log_in_background(Space::Reserve)
    {
        core.expiry.has_backlog = false;
        return;
    }
    let began = clock::now();
    core.tick();
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    let before = core.group.keyspace().stats;
    // Each key may log its value, so the room is checked after each.
    let is_careful = changes::are_captured(core) && log_space::is_tight(core);
    let step_count = if is_careful { 1 } else { STEP_COUNT };
    let is_done = timed::part(core, NAME, |core| {
        loop {
            let Engine { keyspace, effects } = core.group.engine();
            let removed = keyspace.expire_step(effects, step_count.min(count_max));
            completion::propagate(core);
            let has_stepped = take_ledger_step(core);
            let is_done = removed.is_none() && !has_stepped;
            count_max = count_max.saturating_sub(removed.unwrap_or(0) + usize::from(has_stepped));
            if is_done
                || count_max == 0
                || clock::elapsed(began) >= time
                || changes::hold_expiry(core)
            {
                break is_done;
            }
        }
    });
    let after = core.group.keyspace().stats;
    let activity = &mut core.stats.activity;
    activity.expired_keys += after.expired - before.expired;
    activity.expired_fields += after.expired_fields - before.expired_fields;
    // On a full disk the DELs use up the log's reserve, so run only one slice per tick.
    core.expiry.has_backlog = !is_done && !core.group.replication().is_log_full();
    blocking::serve_touched_keys(core);
    core.stats.expiry_took += clock::elapsed(began);
}

/// Releases an expired hold or forgets old ids, and returns whether a ledger was due.
fn take_ledger_step(core: &mut Core) -> bool {
    ledger::is_upkeep_due(core.group.keyspace())
        && log_ledger_step(core, |engine, is_writable| {
            ledger::take_upkeep_step(engine, is_writable)
        })
}

/// Runs a step of a ledger's upkeep, if this node may now. That adds to the data as a client's write does, so it neither
/// uses the log's reserve nor enters a frozen slot.
pub(crate) fn log_ledger_step(
    core: &mut Core,
    step: impl FnOnce(&mut Engine<'_>, &dyn Fn(u16) -> bool) -> bool,
) -> bool {
    if !core.may_log_in_background(Space::Ordinary) {
        return false;
    }
    let frozen = features::frozen_slots(core);
    let is_writable = |slot| frozen.as_ref().is_none_or(|it| !it.contains(&slot));
    core.clients.replicas_mut().set_grouping(Grouping::Atomic);
    let was_due = step(&mut core.group.engine(), &is_writable);
    completion::propagate(core);
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    was_due
}
