//! The one rule for a node's configuration and the Raft log: **an edit is a command. It runs once, at
//! the first start that sees it.** See "Edits of the configuration" in `docs/internals/access.md`.
//!
//! Each user and each replicated option is a *subject*, and `requirepass` is one way to define the default
//! user. The log has a `history` of each subject, with what every member last said about it. This file
//! observes the facts for `decision`, and turns its verdicts into changes of the log.

mod decision;
mod history;
mod reading;
mod step;

use std::collections::BTreeMap;

use holdfast_engine::settings::SettingStore;
use holdfast_engine::users::UserStore;
use serde::{Deserialize, Serialize};
use tracing::{error, info};

use self::decision::{Reason, Verdict};
use self::history::{History, Origin};
pub(crate) use self::reading::Reading;
use self::reading::Subject;
use super::users::RulesByUser;
use super::{DEFAULT_USER, notes};
use crate::client::registry::Registry;

/// The history whose statements name each member's data directory. A member without one has no record.
const DIRECTORY: &[u8] = b"directory";
/// A node logs the notes of this many users, so that they fit among those that the log keeps.
const NOTED_COUNT_MAX: usize = 1 << 10;

/// This node's configuration, and how far it has come into the log.
#[derive(Debug, Default)]
pub(crate) struct Edits {
    pub(crate) reading: Reading,
    member: Member,
    /// Whether any leader has logged a batch, as far as this node has replayed.
    pub(crate) has_batches: bool,
    /// The users and settings with which the node has first caught up.
    caught_up: Option<(UserStore, SettingStore)>,
    /// Whether the outcome of this start is committed.
    is_running: bool,
    /// The verdicts of this start, until they are reported. The record that they lead to hides them.
    verdicts: BTreeMap<Subject, Verdict>,
    lacked_record: bool,
}

/// Whose configuration it is.
#[derive(Debug, Default)]
pub(crate) struct Member {
    pub(crate) id: u64,
    /// It also stands for the data directory.
    pub(crate) salt: String,
    pub(crate) is_single: bool,
}

/// The state by which a configuration is judged.
#[derive(Clone, Copy)]
pub(crate) struct Log<'a> {
    pub(crate) users: &'a UserStore,
    pub(crate) settings: &'a SettingStore,
    pub(crate) registry: &'a Registry,
    /// Whether its format level has histories.
    pub(crate) keeps_histories: bool,
    /// Whether this node's `maxmemory` and its policy would evict keys.
    pub(crate) evicts: bool,
}

/// What the leader has to log.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Changes {
    /// Names with their new rules, or with `None` for a removal.
    pub(crate) users: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The notes, without salt.
    pub(crate) digests: Vec<String>,
    #[serde(default)]
    pub(crate) options: BTreeMap<String, Vec<u8>>,
    /// Subjects with their new histories.
    #[serde(default)]
    pub(crate) histories: Vec<(Vec<u8>, String)>,
}

impl Changes {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Edits {
    pub(crate) fn new(member: Member, reading: Reading) -> Self {
        Self {
            reading,
            member,
            ..Self::default()
        }
    }

    /// Notes the cluster's current state, the first time that the node has it.
    pub(crate) fn catch_up(&mut self, users: &UserStore, settings: &SettingStore) {
        if !self.has_caught_up() {
            self.caught_up = Some((users.clone(), settings.clone()));
            self.lacked_record = self.has_same_directory(users).is_none();
        }
    }

    /// Whether the edits may be logged or given up.
    pub(crate) const fn has_caught_up(&self) -> bool {
        self.caught_up.is_some()
    }

    /// Whether the outcome of this start has yet to be committed.
    pub(crate) const fn is_starting(&self) -> bool {
        !self.is_running
    }

    /// Whether a configuration may bring a login of this user back, so that its revocation needs a note.
    pub(crate) fn concerns(&self, name: &[u8], store: &UserStore) -> bool {
        let key = Subject::User(name.into()).key();
        name == DEFAULT_USER || self.reading.users.defines(name) || store.history(&key).is_some()
    }

    /// Overrides the stored rules with the edits that are about to run. Returns whether that changes any.
    pub(super) fn apply(
        &self,
        store: &UserStore,
        registry: &Registry,
        rules: &mut RulesByUser,
    ) -> bool {
        if self.is_running {
            return false;
        }
        let log = Log {
            users: store,
            settings: &SettingStore::default(),
            registry,
            keeps_histories: false,
            evicts: false,
        };
        let mut has_changed = false;
        for step in self
            .steps(&log)
            .iter()
            .filter(|it| it.applies_at_once(store))
        {
            if let Subject::User(name) = &step.subject {
                has_changed = true;
                match &step.outcome {
                    Some(outcome) => rules.insert(name.clone(), outcome.as_slice().into()),
                    None => rules.remove(name),
                };
            }
        }
        has_changed
    }

    /// What the log lacks.
    pub(crate) fn changes(&mut self, log: &Log<'_>) -> Changes {
        let mut changes = Changes::default();
        for (number, mut step) in self.steps(log).into_iter().enumerate() {
            if step.verdict != Verdict::Keep {
                self.verdicts.insert(step.subject.clone(), step.verdict);
            }
            step.add_command(log, &mut changes);
            if number < NOTED_COUNT_MAX {
                changes.digests.extend(step.notes(log));
            }
            if log.keeps_histories && step.record(self.member.id) {
                let history = step.history.encode();
                changes.histories.push((step.subject.key(), history));
            }
        }
        if log.keeps_histories && self.has_same_directory(log.users) != Some(true) {
            let mut history = self.history(log.users, DIRECTORY);
            history.record(self.member.id, self.member.salt.clone(), Origin::Option);
            changes.histories.push((DIRECTORY.into(), history.encode()));
        }
        changes
    }

    /// Ends this start, of which the committed `log` lacks nothing, and reports its outcome.
    pub(crate) fn settle(&mut self, log: &Log<'_>) {
        for step in self.steps(log) {
            let subject = step.subject.to_string();
            match self.verdicts.get(&step.subject) {
                Some(Verdict::Run) => info!(subject, "applied this node's configuration"),
                Some(Verdict::Skip(reason)) if step.applies_when_leading(log) => error!(
                    "ALARM: this node's configuration of {subject} applies only while it leads, because {reason}; correct it, or use CONFIG SET"
                ),
                Some(Verdict::Skip(reason)) if !step.is_in_force => alarm(&step.subject, *reason),
                _ => {}
            }
        }
        // Without a record, a line that is missing looks like one that was never there.
        for (name, rules) in log.users.iter().filter(|_| self.lacked_record) {
            let is_missing = name != DEFAULT_USER && !self.reading.users.defines(name);
            if is_missing && notes::has(log.users, &notes::definition(name, rules)) {
                alarm(&Subject::User(name.into()), Reason::Unrecorded);
            }
        }
        if log.keeps_histories {
            info!("the log has this node's configuration");
        }
        self.verdicts.clear();
        (self.is_running, self.caught_up) = (true, Some(Default::default()));
    }

    fn history(&self, store: &UserStore, subject: &[u8]) -> History {
        History::of(store, subject, &self.member.salt)
    }

    /// `None` if the member has no record.
    fn has_same_directory(&self, store: &UserStore) -> Option<bool> {
        let history = self.history(store, DIRECTORY);
        Some(history.statement(self.member.id)?.digest == self.member.salt)
    }
}

fn alarm(subject: &Subject, reason: Reason) {
    let command = match subject {
        Subject::User(name) if **name == *DEFAULT_USER => "CONFIG SET requirepass or ACL SETUSER",
        Subject::User(_) => "ACL SETUSER or ACL DELUSER",
        Subject::Option(_) => "CONFIG SET",
    };
    error!(
        "ALARM: this node's configuration of {subject} is not applied, because {reason}; correct it, or use {command}"
    );
}

#[cfg(test)]
mod tests;
