//! Checks the invariants of the Raft logs and the nodes' data as the nodes report events.
//!
//! - `log`: the log of one database
//! - `data`: what the keys must contain
//! - `options`: replicated settings, and writes to any database
//! - `ownership`: which shard owns each slot
//!
//! The entries of all groups are put in the order in which they are first seen committed. A reply
//! follows its commit, so the history of all shards together must be linearizable in that order.

mod data;
mod log;
pub(crate) mod options;
mod ownership;

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::hashing::hash_slot;
use holdfast_engine::keyspace::DatabaseIndex;
use holdfast_engine::{Keyspace, digest};

use crate::hosts::Group;
use crate::machine::Seen;
use crate::rules::{Rule, Violation};
use crate::workloads::logins::{self, UserHistory};
use crate::workloads::{canaries, sessions};
use data::Data;
pub(crate) use data::{Position, TakenJob, Version};
use log::Effect;
pub(crate) use log::Log;
pub(crate) use ownership::Ownership;

/// The keys whose values `data` does not follow begin with these, after any hash tag.
const UNMODELLED: [&str; 4] = [
    sessions::PREFIX,
    logins::PREFIX,
    canaries::PREFIX,
    options::FAR,
];

/// The number of a database. A group gets a new one when it is forced, or gives up a part of its log.
pub(crate) type Database = usize;

/// The model of the committed logs and data against which nodes are checked.
#[derive(Debug, Default)]
pub(crate) struct Oracle {
    /// The time of the events that it sees.
    pub(crate) now_ms: u64,
    logs: Vec<Log>,
    /// The newest database of each group.
    newest: BTreeMap<Group, Database>,
    entries_count: usize,
    data: Data,
    /// The format level of each group.
    levels: BTreeMap<Group, u32>,
    pub(crate) ownership: Ownership,
    pub(crate) user_history: UserHistory,
    pub(crate) options: options::OptionLog,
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

    /// Begins to follow a database, which takes the place of the group's last one.
    pub(crate) fn add_database(&mut self, group: Group) -> Database {
        self.logs.push(Log::new(group, self.log_of(group)));
        self.newest.insert(group, self.logs.len() - 1);
        self.logs.len() - 1
    }

    pub(crate) fn newest(&self, group: Group) -> Option<Database> {
        self.newest.get(&group).copied()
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

    /// The lowest format level that a group has logged.
    pub(crate) fn level(&self) -> u32 {
        self.levels.values().copied().min().unwrap_or(1)
    }

    /// Records that a node has restarted.
    pub(crate) fn restarted(&mut self, node: u64) {
        self.logs.iter_mut().for_each(|log| log.restarted(node));
    }

    /// A key's versions, oldest first. The key does not exist before the first.
    pub(crate) fn versions(&self, key: &[u8]) -> &[Version] {
        self.data.versions(key)
    }

    /// A key's versions according to the change stream.
    pub(crate) fn captured(&self, key: &[u8]) -> &[Version] {
        self.data.captured(key)
    }

    /// Every string key that was ever written.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.data.keys()
    }

    /// The jobs that have left their queues, in log order.
    pub(crate) fn taken_jobs(&self) -> &[TakenJob] {
        &self.data.taken_jobs
    }

    /// The log positions at which a unique value was written.
    pub(crate) fn made(&self, value: &[u8]) -> &[Position] {
        self.data.made(value)
    }

    /// Records and checks what Raft tells a node, which is given by its host and its id.
    pub(crate) fn sees(&mut self, database: Database, node: (u64, u64), seen: &Seen) {
        self.logs[database].sees(node, seen, self.now_ms);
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
        let map = keyspace.slots.as_ref().map(ToString::to_string);
        let digest = format!("{} with {map:?}", digest::of_keyspace(keyspace));
        self.logs[database].digest(node, index, digest);
        self.take_news(database);
        if self.logs[database].last_index() == Some(index) {
            let wrong = self.misplaced_keys(self.logs[database].group, keyspace);
            self.judge(
                Rule::Slots.forbid(wrong.map(|it| format!("S3: at entry {index} n{node} {it}"))),
            );
        }
    }

    /// Checks rule S3 of `ownership`: an up-to-date node holds exactly the keys of its slots in
    /// database 0, and the staged keys in database 1.
    fn misplaced_keys(&self, group: Group, keyspace: &Keyspace) -> Option<String> {
        let wanted = self.ownership.key_counts(group, &self.data)?;
        let keys = [0, 1].map(|it| {
            Vec::from_iter(
                keyspace
                    .iter(DatabaseIndex(it))
                    .map(|entry| entry.key().to_vec()),
            )
        });
        if let Some(key) = keys[0]
            .iter()
            .find(|it| self.ownership.owner_of(hash_slot(it)) != Some(group))
        {
            return Some(format!(
                "has {}, whose slot it does not own",
                key.escape_ascii()
            ));
        }
        let counts = keys.map(|keys| keys.iter().filter(|it| is_modelled(&[it])).count());
        (counts != wanted)
            .then(|| format!("has {counts:?} keys in its databases, and not {wanted:?}"))
    }

    /// Collects what a log has found.
    fn take_news(&mut self, database: Database) {
        let news = std::mem::take(&mut self.logs[database].news);
        news.violations
            .into_iter()
            .for_each(|it| self.judge(Err(it)));
        for (number, effect) in (1..).zip(news.effects) {
            let at = (self.entries_count as u64, number);
            let applied = self.apply(self.logs[database].group, at, &effect);
            self.judge(applied);
        }
        self.entries_count += usize::from(news.has_entry);
    }

    fn apply(&mut self, group: Group, at: Position, effect: &Effect) -> Result<(), Violation> {
        let words: Vec<&[u8]> = effect.words.iter().map(Vec::as_slice).collect();
        let of_slots = |checked: Result<(), String>| Rule::Slots.forbid(checked.err());
        self.options.note(effect);
        canaries::check_effect(&words)?;
        match words[..] {
            [b"HOLDFAST.SLOTS", text] => of_slots(self.ownership.claim(group, text))?,
            [b"HOLDFAST.MOVE", step, text] => {
                of_slots(self.ownership.step(group, step, text, &self.data))?;
            }
            [b"HOLDFAST.LEVEL", level] => {
                self.levels
                    .extend(String::from_utf8_lossy(level).parse().map(|it| (group, it)));
            }
            [b"ACL", ..] if group == 0 => self.user_history.apply(&words),
            // An import begins with a flush, and other databases than 0 are not modelled.
            [
                b"ACL" | b"SCRIPT" | b"FUNCTION" | b"SWAPDB" | b"FLUSHALL",
                ..,
            ] => {}
            [name, ..] if name.starts_with(b"HOLDFAST") || name.starts_with(b"%") => {}
            _ if effect.database == 0 => {
                of_slots(self.ownership.check_write(group, &words))?;
                if is_modelled(&words) {
                    Rule::History.forbid(self.data.apply(at, self.now_ms, &words).err())?;
                }
            }
            [b"FLUSHDB", ..] => {}
            _ if self.ownership.shard_of(group).is_none() && !is_modelled(&words) => {}
            _ => of_slots(self.ownership.stage(group, at, &words))?,
        }
        Ok(())
    }
}

/// Whether `data` follows the key of an effect, which is among its first words.
fn is_modelled(words: &[&[u8]]) -> bool {
    let names = words
        .iter()
        .take(3)
        .filter_map(|it| it.splitn(2, |byte| *byte == b'}').last());
    !names
        .into_iter()
        .any(|name| UNMODELLED.iter().any(|it| name.starts_with(it.as_bytes())))
}
