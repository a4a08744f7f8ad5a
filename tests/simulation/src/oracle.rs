//! Checks the invariants of the Raft logs and the nodes' data as the nodes report events.
//!
//! - `log`, `replica`: the log of one database, and the data that it gives
//! - `cells`, `data`, `options`, `versions`: what the workloads need to know of the effects
//! - `captures`: whether the change stream agrees with them
//! - `ownership`: which shard owns each slot
//! - `time`: how the log's time may pass
//! - `excuses`: what the plan allows for a time
//!
//! The entries of all groups are put in the order in which they are first seen committed. A reply
//! follows its commit, so the history of all shards together must be linearizable in that order.

mod captures;
mod cells;
mod data;
mod excuses;
mod log;
pub(crate) mod options;
mod ownership;
mod replica;
mod time;
mod versions;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::Keyspace;
use holdfast_engine::state::Kind;

use crate::hosts::Group;
use crate::machine::Seen;
use crate::rules::{Rule, Violation};
use crate::workloads::canaries;
use crate::workloads::logins::UserHistory;
use captures::Captures;
pub(crate) use captures::{capture_command, is_capture};
use cells::Cells;
pub(crate) use cells::{Batch, Change, cell_of};
use data::Data;
pub(crate) use data::{JOURNAL, LEDGER, Position};
pub(crate) use excuses::{Excuse, Excuses};
pub(crate) use log::{Committed, Effect, Log, Origin, effects_in};
pub(crate) use ownership::Ownership;
pub(crate) use replica::{DATABASES_COUNT, INSPECTION_INTERVAL, Replica};
pub(crate) use versions::{Place, Touch, Version, Versions};

/// The number of a database. A group gets a new one when it is forced, or gives up a part of its log.
pub(crate) type Database = usize;

/// The model of the committed logs and data against which nodes are checked.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    /// The time of the events that it sees.
    pub(crate) now_ms: u64,
    /// By their database.
    logs: Vec<Log>,
    replicas: Vec<Replica>,
    /// The newest database of each group. All that follows is about those.
    newest: BTreeMap<Group, Database>,
    entries_count: usize,
    data: Data,
    cells: Cells,
    versions: Versions,
    captures: Captures,
    time_limit: time::TimeLimit,
    pub(crate) ownership: Ownership,
    pub(crate) user_history: UserHistory,
    pub(crate) options: options::OptionLog,
    /// The canaries that any database has logged.
    pub(crate) canaries: BTreeSet<String>,
    pub(crate) excuses: Excuses,
    pub(crate) waived: BTreeSet<Rule>,
    /// The first violation, which ends the run.
    pub(crate) violation: Option<Violation>,
}

impl Oracle {
    pub(crate) fn violated(&mut self, rule: Rule, what: impl Into<String>) {
        self.judge(Err(rule.broken(what)));
    }

    /// Records the result of a check, unless its rule is waived.
    pub(crate) fn judge(&mut self, result: Result<(), Violation>) {
        if self.violation.is_none() {
            self.violation = result.err().filter(|it| !self.waived.contains(&it.rule));
        }
    }

    /// Begins to follow a group's first database.
    pub(crate) fn add_database(&mut self, group: Group) -> Database {
        self.add_log(Log::new(group))
    }

    /// Begins to follow a database that takes the place of its group's last one. It has the entries of its
    /// origin up to `first`, the index of the first that its node reports.
    pub(crate) fn fork(&mut self, origin: Origin, first: u64) -> Database {
        let log = self.logs[origin.database].fork(origin, first);
        if self.ownership.shard_of(log.group).is_none() {
            (self.data, self.cells, self.user_history, self.options) = Default::default();
            (self.versions, self.captures) = Default::default();
        }
        let database = self.add_log(log);
        self.take_news(database);
        database
    }

    fn add_log(&mut self, mut log: Log) -> Database {
        log.began_ms = self.now_ms;
        self.newest.insert(log.group, self.logs.len());
        self.logs.push(log);
        self.replicas.push(Replica::new());
        self.logs.len() - 1
    }

    pub(crate) fn newest(&self, group: Group) -> Option<Database> {
        self.newest.get(&group).copied()
    }

    pub(crate) fn forks_count(&self) -> usize {
        self.logs.len() - self.newest.len()
    }

    pub(crate) fn log(&self, database: Database) -> &Log {
        &self.logs[database]
    }

    /// The log of a group's newest database.
    pub(crate) fn log_of(&self, group: Group) -> Option<&Log> {
        self.newest(group).map(|it| self.log(it))
    }

    /// How many entries are known to be committed, in all groups.
    pub(crate) const fn entries_count(&self) -> usize {
        self.entries_count
    }

    /// How many terms have had a leader, in all groups.
    pub(crate) fn leaders_count(&self) -> usize {
        self.logs.iter().map(Log::leaders_count).sum()
    }

    /// The time of the last batch of a slot's owner. Whoever serves it later has at least that time.
    pub(crate) fn time_of_slot(&self, slot: u16) -> i64 {
        let owner = self.ownership.owner_of(slot).and_then(|it| self.newest(it));
        owner.map_or(0, |it| self.replicas[it].time_ms)
    }

    /// The next expiry in a group: its key, its time, and the time of the last batch. Keys that a slot move
    /// has only staged do not count.
    pub(crate) fn next_expiry(&self, group: Group) -> Option<(&[u8], i64, i64)> {
        let replica = &self.replicas[self.newest(group)?];
        let is_shard = self.ownership.shard_of(group).is_some();
        let (at_ms, key) = replica.first_expiry(if is_shard { 1 } else { DATABASES_COUNT })?;
        Some((key, at_ms, replica.time_ms))
    }

    /// How much of each kind of state beside keys the first group has now.
    pub(crate) fn state_counts(&self) -> impl Iterator<Item = (String, u64)> {
        let replica = self.newest(0).map(|it| &self.replicas[it]);
        let count = move |kind: Kind| replica.map_or(0, |it| kind.fields(&it.keyspace).count());
        Kind::all().map(move |it| (counter_of(it), count(it) as u64))
    }

    /// Records that a node has restarted.
    pub(crate) fn restarted(&mut self, node: u64) {
        self.logs.iter_mut().for_each(|log| log.restarted(node));
    }

    /// The effects on the cells, oldest first.
    pub(crate) fn batches(&self) -> &[Batch] {
        &self.cells.batches
    }

    pub(crate) const fn versions(&self) -> &Versions {
        &self.versions
    }

    /// Where a unique value was written.
    pub(crate) fn made(&self, value: &[u8]) -> &[Position] {
        self.data.made.get(value).map_or(&[], Vec::as_slice)
    }

    /// The id and the fields of each committed entry of the ledger's journal.
    pub(crate) fn journal(&self) -> &[Vec<String>] {
        &self.data.journal
    }

    /// Whether the rules of format level 10 hold for the ledger.
    pub(crate) const fn is_ledger_current(&self) -> bool {
        self.data.is_ledger_current
    }

    pub(crate) fn has_written(&self, key: &str) -> bool {
        self.data.written.contains(key.as_bytes())
    }

    /// Records and checks what Raft tells a node, which is given by its host and its id.
    pub(crate) fn sees(&mut self, database: Database, node: (u64, u64), seen: &Seen) {
        self.logs[database].sees(node, seen);
        self.take_news(database);
    }

    /// Checks the data of a node that has applied the entries up to `index`, and nothing else.
    pub(crate) fn inspect(
        &mut self,
        database: Database,
        node: u64,
        index: u64,
        keyspace: &Keyspace,
    ) {
        let (log, replica) = (&self.logs[database], &mut self.replicas[database]);
        let is_newest = log.last_index() == Some(index);
        if is_newest {
            replica.note_digest(index);
        }
        let misplaced = is_newest.then(|| self.ownership.misplaced_key(log.group, replica));
        let difference = replica.differs_at(index, keyspace).then(|| {
            let difference = Replica::after(log.committed(..=index)).difference(keyspace);
            format!("at entry {index} on n{node}, {difference}")
        });
        self.judge(Rule::Digest.forbid(difference));
        let misplaced = misplaced
            .flatten()
            .map(|it| format!("S3: at entry {index} n{node} {it}"));
        self.judge(Rule::Slots.forbid(misplaced));
    }

    /// Collects what a log has found.
    fn take_news(&mut self, database: Database) {
        let news = std::mem::take(&mut self.logs[database].news);
        for violation in news.violations {
            self.judge(Err(violation));
        }
        for entry in news.entries {
            let time = self.replicas[database].time_ms..=entry.time_ms;
            if !entry.effects.is_empty() {
                let period = (self.logs[database].began_ms, self.now_ms);
                let passed = self.time_limit.check(&time, period, &self.excuses);
                self.judge(Rule::Expiry.forbid(passed.err()));
            }
            for (number, effect) in (1..).zip(&entry.effects) {
                let at = (self.entries_count as u64, number);
                let applied = self.apply(database, at, effect, entry.time_ms);
                self.judge(applied);
            }
            self.cells.end_batch(entry.index, &time, self.now_ms);
            let missed = self.captures.end_batch(&self.replicas[database]).err();
            self.judge(
                Rule::Changes.forbid(missed.map(|it| format!("at entry {}, {it}", entry.index))),
            );
            if entry.index.is_multiple_of(INSPECTION_INTERVAL) {
                self.replicas[database].note_digest(entry.index);
            }
            self.entries_count += 1;
        }
    }

    fn apply(
        &mut self,
        database: Database,
        at: Position,
        effect: &Effect,
        time_ms: i64,
    ) -> Result<(), Violation> {
        let (group, words) = (self.logs[database].group, effect.words());
        // A GIVE removes the keys that it must be checked against.
        let is_newest = self.newest(group) == Some(database);
        let checked = is_newest.then(|| self.check_slots(group, effect, &words, time_ms));
        let replayed = self.replicas[database].apply(effect, time_ms);
        Rule::Digest.forbid(
            replayed
                .err()
                .map(|it| format!("the log cannot be replayed: {it}")),
        )?;
        self.canaries.extend(canaries::added_by(&words)?);
        let Some(checked) = checked else {
            return Ok(());
        };
        let replica = &self.replicas[database];
        self.options.note(&words);
        match words[..] {
            [b"HOLDFAST.MOVE", step, text] if let Some(slots) = ownership::slots_in(text) => {
                self.versions
                    .note_move((at, group), (step, &slots), replica);
                if step == b"TAKE" {
                    self.cells.note_take(&slots, replica);
                }
            }
            [b"ACL", ..] if group == 0 => self.user_history.apply(&words),
            _ if is_capture(&words) => {
                Rule::Changes.forbid(self.captures.note_entry(&words).err())?;
            }
            // Database 1 has the keys of a slot that arrives.
            _ if effect.database != 1 && changes_keys(&words) => {
                self.data.apply(at, &words, replica);
                let places = self
                    .versions
                    .note((at, group), (effect.database, &words), replica);
                self.captures.note_keys(places, replica);
                if effect.database == 0 {
                    self.cells.note(&words, replica);
                }
            }
            _ => {}
        }
        Rule::Slots.forbid(checked.err())
    }

    fn check_slots(
        &mut self,
        group: Group,
        effect: &Effect,
        words: &[&[u8]],
        time_ms: i64,
    ) -> Result<(), String> {
        match *words {
            [b"HOLDFAST.SLOTS", text] => self.ownership.claim(group, text),
            [b"HOLDFAST.MOVE", step, text] => {
                let replica_of = |group: Group| &self.replicas[self.newest[&group]];
                self.ownership
                    .step(group, step, text, (time_ms, &replica_of))
            }
            _ if !names_keys(words) => Ok(()),
            _ if effect.database == 0 => self.ownership.check_write(group, words),
            _ if self.ownership.shard_of(group).is_none() => Ok(()),
            _ => self.ownership.check_staging(group, words),
        }
    }
}

/// The name under which a report counts a kind of state.
pub(crate) fn counter_of(kind: Kind) -> String {
    format!("stored-{}", kind.field().trim_start_matches("hf-"))
}

fn changes_keys(words: &[&[u8]]) -> bool {
    let is_control = |name: &[u8]| name.starts_with(b"HOLDFAST") || name.starts_with(b"%");
    !matches!(words[0], b"ACL" | b"SCRIPT" | b"FUNCTION") && !is_control(words[0])
}

fn names_keys(words: &[&[u8]]) -> bool {
    changes_keys(words) && !matches!(words[0], b"SWAPDB" | b"FLUSHALL" | b"FLUSHDB")
}
