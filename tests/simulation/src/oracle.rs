//! Checks the invariants of the Raft logs and the nodes' data as the nodes report events.
//!
//! - `log`: the log of one group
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

use std::collections::BTreeMap;

use holdfast_raft::Event;

use crate::hosts::{Group, group_of};
use crate::logins::{self, UserHistory};
use data::Data;
pub use data::{Position, TakenJob, Version};
use log::{Effect, Log};
pub use ownership::MoveCounts;
pub(crate) use ownership::Ownership;

/// The model of the committed logs and data against which nodes are checked.
#[derive(Debug, Default)]
pub struct Oracle {
    /// The time of the events that it sees.
    pub now_ms: u64,
    logs: BTreeMap<Group, Log>,
    entries_count: usize,
    /// Per group: the last entry at which a node's keys were counted.
    counted: BTreeMap<Group, u64>,
    data: Data,
    pub(crate) ownership: Ownership,
    pub(crate) user_history: UserHistory,
    pub(crate) options: options::OptionLog,
    /// How many digests were compared with one that another node had made.
    pub compared_count: u64,
    /// The number of stale batches.
    pub void_count: u64,
    /// How many broken trunks were resolved from the log.
    pub end_marks_count: u64,
    violations: Vec<String>,
}

impl Oracle {
    /// Records a violation.
    pub fn violated(&mut self, what: String) {
        self.violations.push(what);
    }

    /// The violations found so far.
    #[must_use]
    pub fn violations(&self) -> &[String] {
        &self.violations
    }

    /// How many entries are known to be committed, in all groups.
    #[must_use]
    pub const fn entries_count(&self) -> usize {
        self.entries_count
    }

    /// The index of a group's last committed entry.
    pub(crate) fn last_index(&self, group: Group) -> Option<u64> {
        (self.logs.get(&group)?.entries_count() as u64).checked_sub(1)
    }

    /// Records that a node has restarted.
    pub fn restarted(&mut self, node: u64) {
        self.log_of(node).restarted(node);
    }

    /// A key's versions, oldest first. The key does not exist before the first.
    #[must_use]
    pub fn versions(&self, key: &[u8]) -> &[Version] {
        self.data.versions(key)
    }

    /// A key's versions according to the change stream.
    pub(crate) fn captured(&self, key: &[u8]) -> &[Version] {
        self.data.captured(key)
    }

    /// Every string key that was ever written.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.data.keys()
    }

    /// The jobs that have left their queues, in log order.
    #[must_use]
    pub fn taken_jobs(&self) -> &[TakenJob] {
        &self.data.taken_jobs
    }

    /// The log positions at which a unique value was written.
    #[must_use]
    pub fn made(&self, value: &[u8]) -> &[Position] {
        self.data.made(value)
    }

    /// Records and checks a node's Raft event.
    pub fn sees(&mut self, node: u64, event: &Event) {
        let entry = self.entries_count as u64;
        let log = self.log_of(node);
        let count_before = log.entries_count();
        log.sees(node, event);
        let added_count = log.entries_count() - count_before;
        self.entries_count += added_count;
        for (number, effect) in (1..).zip(self.take_news(node)) {
            if let Err(what) = self.apply(group_of(node), (entry, number), &effect) {
                self.violated(what);
            }
        }
    }

    /// Checks that nodes at the same log index have the same data. See "Deterministic effects" and
    /// "Logical digest" in `docs/internals/invariants.md`.
    pub fn digest(&mut self, node: u64, index: u64, digest: String) {
        self.log_of(node).digest(node, index, digest);
        self.take_news(node);
    }

    /// Checks rule S3 of `ownership`: an up-to-date node holds exactly the keys of its slots in
    /// database 0, and the staged keys in database 1.
    pub(crate) fn key_counts(&mut self, node: u64, index: u64, counts: [usize; 2]) {
        let group = group_of(node);
        // The digests compare the other nodes with the first.
        if self.last_index(group) == Some(index)
            && self.counted.insert(group, index) != Some(index)
            && let Some(wanted) = self.ownership.key_counts(group, &self.data)
            && wanted != counts
        {
            self.violated(format!(
                "S3: at entry {index} node {node} has {counts:?} keys in its databases, and not {wanted:?}"
            ));
        }
    }

    fn log_of(&mut self, node: u64) -> &mut Log {
        self.logs.entry(group_of(node)).or_default()
    }

    /// Collects what the log of a node's group has found. Returns the new effects.
    fn take_news(&mut self, node: u64) -> Vec<Effect> {
        let news = std::mem::take(&mut self.log_of(node).news);
        self.void_count += news.void_count;
        self.compared_count += news.compared_count;
        self.violations.extend(news.violations);
        news.effects
    }

    fn apply(&mut self, group: Group, at: Position, effect: &Effect) -> Result<(), String> {
        let words: Vec<&[u8]> = effect.words.iter().map(Vec::as_slice).collect();
        match words[..] {
            _ if self.options.takes(effect) => Ok(()),
            [b"HOLDFAST.SLOTS", text] => self.ownership.claim(group, text),
            [b"HOLDFAST.MOVE", step, text] => self.ownership.step(group, step, text, &self.data),
            [b"ACL", ..] => {
                self.user_history.apply(&words);
                Ok(())
            }
            // Logins are judged by their replies.
            [b"SET", key, _] if key == logins::PREFIX.as_bytes() => Ok(()),
            [b"SCRIPT", b"LOAD", _] => Ok(()),
            [b"HOLDFAST.RESOLVED", ..] => {
                self.end_marks_count += 1;
                Ok(())
            }
            [name, ..] if name.starts_with(b"HOLDFAST") || name.starts_with(b"%") => Ok(()),
            _ if effect.database != 0 => self.ownership.stage(group, at, &words),
            _ => {
                self.ownership.check_write(group, &words)?;
                self.data.apply(at, self.now_ms, &words)
            }
        }
    }
}
