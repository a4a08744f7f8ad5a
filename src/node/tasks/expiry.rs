//! Active expiry: when keys and fields are removed that nobody looks at.
//!
//! Each tick of the core removes what is due, for one [`SLICE`]. If more is left, a task goes on slice by slice, and the
//! sockets are served between two. That task is one among all connections, so many writers could outrun it: while there is a
//! backlog each of them removes more than it has written. A command that names a hash with many due fields has them removed in
//! slices too, before it runs.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_engine::Engine;
use tokio::sync::Notify;

use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::replicas::Grouping;
use crate::client::session::Session;
use crate::node::clients::push;
use crate::node::core::{Core, Shared};
use crate::node::exec::{blocking, completion, inspect};
use crate::platform::latency::Event;

/// For how long keys are removed before others are served.
const SLICE: Duration = Duration::from_micros(600);
/// The pause between two slices. Without it a backlog takes a processor and all syncs of the disk, though nobody waits for it.
const REST: Duration = Duration::from_millis(1);
/// Keys and fields that are removed between two looks at the clock.
const STEP_COUNT: usize = 32;
/// What a writer removes of a backlog for each key that it has changed.
const REMOVED_PER_CHANGE: usize = 2;
/// Due fields of one hash that are removed in one share of a turn, for a command that names it: some tenths of a millisecond.
const FIELDS_PER_SHARE: usize = 512;

/// How far active expiry is.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// More is due, and does not wait for the next tick.
    has_backlog: bool,
    /// `DEBUG SET-ACTIVE-EXPIRE 0`: keys expire only when a command meets them.
    pub(crate) is_disabled: bool,
    backlog_begins: Rc<Notify>,
}

/// Works backlogs off.
pub(crate) async fn run(shared: Shared) {
    let backlog_begins = Rc::clone(&shared.borrow().process.expiry().backlog_begins);
    loop {
        backlog_begins.notified().await;
        while shared.borrow().process.expiry().has_backlog {
            tokio::time::sleep(REST).await;
            expire_in_steps(&mut shared.borrow_mut(), STEP_COUNT, SLICE);
        }
    }
}

/// Removes what is due, or begins to. Called by each tick.
pub(crate) fn expire_due(core: &mut Core) {
    expire_in_steps(core, STEP_COUNT, SLICE);
    if core.process.expiry().has_backlog {
        core.process.expiry().backlog_begins.notify_one();
    }
}

/// A connection has changed so many keys in its share of a turn: it does its part of a backlog.
pub(crate) fn expire_for_writer(core: &mut Core, changes_count: u64) {
    if core.process.expiry().has_backlog && changes_count > 0 {
        let count = usize::try_from(changes_count).unwrap_or(usize::MAX);
        expire_in_steps(
            core,
            count.saturating_mul(REMOVED_PER_CHANGE),
            Duration::ZERO,
        );
    }
}

/// Whether a command would first have to remove more fields of a hash than others should wait for. Then some of them are removed, and
/// its session waits until that is committed.
#[inline]
pub(crate) fn holds(
    core: &mut Core,
    session: &mut Session,
    command: &Registered,
    words: &[&[u8]],
) -> bool {
    // Where this node may not write unasked, the command itself does what is right there.
    if !core.shard.keyspace().may_have_due_fields(session.database)
        || !core.may_write_in_background()
    {
        if !session.expiring.is_empty() {
            session.expiring.clear();
        }
        return false;
    }
    if session.expiring.is_empty() {
        // Once for all slices: a transaction may be long.
        session.expiring = hashes_with_many_due(core, session, command, words);
    }
    while let Some(name) = session.expiring.pop_first() {
        if has_many_due(core, session, &name) {
            expire_for_waiter(core, session, &name);
            session.expiring.insert(name);
            return true;
        }
    }
    false
}

fn hashes_with_many_due(
    core: &Core,
    session: &Session,
    command: &Registered,
    words: &[&[u8]],
) -> BTreeSet<Box<[u8]>> {
    let mut found = BTreeSet::new();
    inspect::any_about_to_run(
        core.execution.registry(),
        session,
        command,
        words,
        |command, words| {
            let places = keys::accesses(command, words).into_iter();
            for &name in places.filter_map(|(at, _)| words.get(at)) {
                if !found.contains(name) && has_many_due(core, session, name) {
                    found.insert(Box::from(name));
                }
            }
            false
        },
    );
    found
}

fn has_many_due(core: &Core, session: &Session, name: &[u8]) -> bool {
    let key = core.shard.keyspace().key(name);
    core.shard
        .keyspace()
        .has_more_due_fields_than(session.database, key, FIELDS_PER_SHARE)
}

/// Removes a share of a hash's due fields, and parks the session.
#[cold]
fn expire_for_waiter(core: &mut Core, session: &mut Session, name: &[u8]) {
    let began = Instant::now();
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    let Engine { keyspace, effects } = core.shard.engine();
    let key = keyspace.key(name);
    keyspace.expire_fields(effects, session.database, key, FIELDS_PER_SHARE);
    completion::propagate(core);
    blocking::serve_touched_keys(core);
    push::deliver_pending(core, session);
    core.clients.park(session.id);
    core.process.stats_mut().record_task_time(began.elapsed());
}

/// Removes `step_count` keys and fields, and as many again until none is due or `time` is over.
fn expire_in_steps(core: &mut Core, step_count: usize, time: Duration) {
    if core.process.expiry().is_disabled
        || core.process.debug().cron_is_paused
        || !core.may_write_in_background()
    {
        core.process.expiry_mut().has_backlog = false;
        return;
    }
    let began = Instant::now();
    core.tick();
    core.clients.replicas_mut().set_grouping(Grouping::Separate);
    let is_done = loop {
        let Engine { keyspace, effects } = core.shard.engine();
        let is_done = keyspace.expire_due(effects, step_count) < step_count;
        completion::propagate(core);
        if is_done || began.elapsed() >= time {
            break is_done;
        }
    };
    // On a full disk the DELs take from the log's reserve: a slice a tick is enough of that.
    core.process.expiry_mut().has_backlog = !is_done && !core.shard.replication().is_log_full();
    blocking::serve_touched_keys(core);
    let took = began.elapsed();
    core.process.stats_mut().expiry_took += took;
    core.process.stats_mut().record_task_time(took);
    core.note_latency(Event::ExpireCycle, took);
}
