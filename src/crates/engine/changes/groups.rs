//! The consumer groups that a rule knows. They outlast its stream: a known
//! group that the stream lacks is *awaited*, and keeps all entries. After a recovery, each known group
//! is owed one error.

use super::rule::{GroupState, Rule, Rules};
use crate::context::WriteContext;
use crate::error::{ChangesError, CommandError};
use crate::execute::Engine;
use crate::keyspace::{DatabaseIndex, Keyspace, Mode};

/// An XGROUP command on a rule's stream. A rollback cannot take back a change of the rules, so this
/// waits with the pending changes.
#[derive(Debug)]
pub(super) struct GroupChange {
    database: DatabaseIndex,
    stream: Box<[u8]>,
    group: Box<[u8]>,
    event: GroupEvent,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum GroupEvent {
    Created,
    Destroyed,
}

impl Rule {
    /// The known groups that its stream does not have.
    pub fn awaited_groups<'a>(&'a self, keyspace: &'a Keyspace) -> impl Iterator<Item = &'a [u8]> {
        let stream = self.stream_in(keyspace);
        let known = self.groups.keys().map(AsRef::as_ref);
        known.filter(move |name: &&[u8]| stream.is_some_and(|it| it.group(name).is_none()))
    }

    /// Adds the groups that its stream had before the rule, or that an earlier release did not record.
    pub(super) fn adopt_groups(&mut self, keyspace: &Keyspace) {
        if let Some(stream) = self.stream_in(keyspace) {
            for (name, _) in stream.groups() {
                self.groups.entry(name.into()).or_default();
            }
        }
    }
}

impl Rules {
    /// Whether any rule knows a group that the rule of its name in `other` does not.
    pub fn know_more_groups_than(&self, other: &Self) -> bool {
        self.iter().any(|rule| {
            let theirs = other.named(rule.database, &rule.name);
            let is_theirs = |name| theirs.is_some_and(|it| it.groups.contains_key(name));
            !rule.groups.keys().all(is_theirs)
        })
    }
}

/// On the leader of a shard without slots, makes its future streams await the groups of the shard
/// that offers it some. Nobody can create a group here before then.
pub fn inherit_groups(engine: &mut Engine<'_>, source: &Rules) {
    update(engine, |rule, _| {
        let theirs = source.named(rule.database, &rule.name);
        if let Some(theirs) = theirs.filter(|_| rule.stream.is_none()) {
            for name in theirs.groups.keys() {
                rule.groups.entry(name.clone()).or_default();
            }
        }
    });
}

/// On the leader, records that the data has gone back to an earlier state, which may lack changes
/// that consumers have seen.
pub fn mark_recovery(engine: &mut Engine<'_>) {
    update(engine, |rule, keyspace| {
        rule.adopt_groups(keyspace);
        // Consumers tell recoveries apart by their times.
        let next_ms = rule.recovered_at_ms.map_or(0, |ms| ms.saturating_add(1));
        rule.recovered_at_ms = Some(keyspace.now_ms().max(next_ms));
        rule.groups
            .values_mut()
            .for_each(|it| *it = GroupState::Rewound);
    });
}

pub(super) fn apply(engine: &mut Engine<'_>, changes: &[GroupChange]) {
    update(engine, |rule, _| {
        for change in changes {
            match change.event {
                _ if !rule.fills(change.database, &change.stream) => {}
                GroupEvent::Created => _ = rule.groups.entry(change.group.clone()).or_default(),
                GroupEvent::Destroyed => _ = rule.groups.remove(&change.group),
            }
        }
    });
}

/// Edits each rule, and logs them if any has changed.
pub(super) fn update(engine: &mut Engine<'_>, edit: impl Fn(&mut Rule, &Keyspace)) {
    let mut rules: Vec<Rule> = engine.keyspace.change_rules.iter().cloned().collect();
    for rule in &mut rules {
        edit(rule, engine.keyspace);
    }
    if !engine.keyspace.change_rules.iter().eq(&rules) {
        super::log(engine, rules.into_iter().collect());
    }
}

impl WriteContext<'_> {
    /// Tells the rule of a stream, if it has one, about an XGROUP command.
    pub(crate) fn note_group(&mut self, stream: &[u8], group: &[u8], event: GroupEvent) {
        if self.rule_of(stream).is_some() {
            self.keyspace.pending_changes.groups.push(GroupChange {
                database: self.database,
                stream: stream.into(),
                group: group.into(),
                event,
            });
        }
    }

    pub(crate) fn awaits_group(&self, stream: &[u8]) -> bool {
        self.awaited_groups(stream).next().is_some()
    }

    pub(crate) fn awaited_groups(&self, stream: &[u8]) -> impl Iterator<Item = &[u8]> {
        self.rule_of(stream)
            .into_iter()
            .flat_map(|rule| rule.awaited_groups(self.keyspace))
    }

    /// Fails for a group's first read after a recovery. That is logged at once, and so outlasts a
    /// rollback: a consumer that reads with ATOMIC would otherwise never get past the error.
    pub(crate) fn check_not_rewound(
        &mut self,
        stream: &[u8],
        group: &[u8],
    ) -> Result<(), CommandError> {
        let state = self.rule_of(stream).and_then(|rule| rule.groups.get(group));
        if state != Some(&GroupState::Rewound) {
            return Ok(());
        }
        let database = self.database;
        let (keyspace, effects) = self.keyspace_and_effects();
        update(&mut Engine { keyspace, effects }, |rule, _| {
            if rule.fills(database, stream) {
                rule.groups.insert(group.into(), GroupState::Current);
            }
        });
        Err(ChangesError::Rewound(String::from_utf8_lossy(stream).into()).into())
    }

    /// Followers get the rules from the log, so replay finds none.
    fn rule_of(&self, stream: &[u8]) -> Option<&Rule> {
        let mut rules = self.keyspace.change_rules.iter();
        let found = rules.find(|rule| rule.fills(self.database, stream));
        found.filter(|_| self.keyspace.mode() == Mode::Execute)
    }
}
