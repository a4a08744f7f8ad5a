//! Active expiry: when keys and fields are removed that nobody looks at.
//!
//! Each tick of the core removes what is due, for one [`SLICE`]. If more is left, a task goes on slice by slice, and the
//! sockets are served between two. That task is one among all connections, so many writers could outrun it: while there is a
//! backlog each of them removes more than it has written. A command that names a hash with many due fields has them removed in
//! slices too, before it runs.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::client::keys;
use crate::client::registry::Registered;
use crate::client::session::Session;
use crate::commands::transactions;
use crate::node::core::{Core, Shared};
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
    backlog_begins: Rc<Notify>,
}

/// Works backlogs off.
pub(crate) async fn attend(shared: Shared) {
    let backlog_begins = Rc::clone(&shared.borrow().expiry.backlog_begins);
    loop {
        backlog_begins.notified().await;
        while shared.borrow().expiry.has_backlog {
            tokio::time::sleep(REST).await;
            shared.borrow_mut().expire_in_steps(STEP_COUNT, SLICE);
        }
    }
}

impl Core {
    /// Removes what is due, or begins to. Called by each tick.
    pub(crate) fn expire_due(&mut self) {
        self.expire_in_steps(STEP_COUNT, SLICE);
        if self.expiry.has_backlog {
            self.expiry.backlog_begins.notify_one();
        }
    }

    /// A connection has changed so many keys in its share of a turn: it does its part of a backlog.
    pub(crate) fn expire_for_writer(&mut self, changes_count: u64) {
        if self.expiry.has_backlog && changes_count > 0 {
            let count = usize::try_from(changes_count).unwrap_or(usize::MAX);
            self.expire_in_steps(count.saturating_mul(REMOVED_PER_CHANGE), Duration::ZERO);
        }
    }

    /// Whether a command would first have to remove more fields of a hash than others should wait for. Then some of them are removed, and
    /// its session waits until that is committed.
    #[inline]
    pub(crate) fn must_wait_for_expiry(
        &mut self,
        session: &mut Session,
        command: &Registered,
        words: &[&[u8]],
    ) -> bool {
        // Where this node may not write unasked, the command itself does what is right there.
        if !self.keyspace.may_have_due_fields(session.database) || !self.may_write_unasked() {
            if !session.expiring.is_empty() {
                session.expiring.clear();
            }
            return false;
        }
        if session.expiring.is_empty() {
            // Once for all slices: a transaction may be long.
            session.expiring = self.hashes_with_many_due(session, command, words);
        }
        while let Some(name) = session.expiring.pop_first() {
            if self.has_many_due(session, &name) {
                self.expire_for_waiter(session, &name);
                session.expiring.insert(name);
                return true;
            }
        }
        false
    }

    fn hashes_with_many_due(
        &self,
        session: &Session,
        command: &Registered,
        words: &[&[u8]],
    ) -> BTreeSet<Box<[u8]>> {
        let mut found = BTreeSet::new();
        transactions::any_about_to_run(self, session, command, words, |command, words| {
            let places = keys::accesses(command, words).into_iter();
            for &name in places.filter_map(|(at, _)| words.get(at)) {
                if !found.contains(name) && self.has_many_due(session, name) {
                    found.insert(Box::from(name));
                }
            }
            false
        });
        found
    }

    fn has_many_due(&self, session: &Session, name: &[u8]) -> bool {
        let key = self.keyspace.key(name);
        self.keyspace
            .has_more_due_fields_than(session.database, key, FIELDS_PER_SHARE)
    }

    /// Removes a share of a hash's due fields, and parks the session.
    #[cold]
    fn expire_for_waiter(&mut self, session: &mut Session, name: &[u8]) {
        let began = Instant::now();
        self.replicas.unit_only_reads = true;
        let (key, effects) = (self.keyspace.key(name), &mut self.replication.effects);
        self.keyspace
            .expire_fields(effects, session.database, key, FIELDS_PER_SHARE);
        self.settle_effects();
        self.after_touch();
        self.deliver_late(session);
        self.park(session.id);
        self.stats.record_task_time(began.elapsed());
    }

    /// Removes `step_count` keys and fields, and as many again until none is due or `time` is over.
    fn expire_in_steps(&mut self, step_count: usize, time: Duration) {
        if !self.active_expiry || self.debug.cron_is_paused || !self.may_write_unasked() {
            self.expiry.has_backlog = false;
            return;
        }
        let began = Instant::now();
        self.tick();
        self.replicas.unit_only_reads = true;
        let is_done = loop {
            let effects = &mut self.replication.effects;
            let is_done = self.keyspace.expire_due(effects, step_count) < step_count;
            self.settle_effects();
            if is_done || began.elapsed() >= time {
                break is_done;
            }
        };
        // On a full disk the DELs take from the log's reserve: a slice a tick is enough of that.
        self.expiry.has_backlog = !is_done && !self.replication.lacks_room();
        self.after_touch();
        let took = began.elapsed();
        self.stats.expiry_took += took;
        self.stats.record_task_time(took);
        self.note_latency(Event::ExpireCycle, took);
    }
}
