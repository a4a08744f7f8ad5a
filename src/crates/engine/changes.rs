//! Change streams: the leader appends each change under a prefix to an ordinary stream, in the batch
//! of that change. Followers replay plain XADD and XTRIM. See "Change streams" in
//! `docs/internals/invariants.md`.
//!
//! - here: creating and dropping rules, which are replicated state
//! - `rule`: a rule, its arguments and its stored form
//! - `pending`, `state`: the keys that the running command has changed, and copies of their values
//! - `entries`: turns these into stream entries
//! - `streams`: chooses, trims and measures a rule's stream
//! - `groups`: the consumer groups that a rule waits for, and tells of a recovery
//! - `guard`: the writes that such a stream refuses

mod entries;
mod groups;
mod guard;
mod pending;
mod rule;
mod state;
mod streams;
#[cfg(test)]
pub(crate) mod tests;

pub use entries::append_entries;
pub(crate) use groups::GroupEvent;
pub use groups::{inherit_groups, mark_recovery};
pub(crate) use pending::Pending;
pub(crate) use rule::Op;
pub use rule::{Rule, Rules};
pub(crate) use streams::follow_slots;
pub use streams::{Backlog, trim_step};

use crate::control;
use crate::error::{ChangesError, CommandError};
use crate::execute::Engine;
use crate::keyspace::DatabaseIndex;
use crate::ledger;

/// The snapshot field that holds the rules.
pub const FIELD: &[u8] = b"hf-changes";

/// The `holdfast-changes-*` options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// A larger value is omitted from its entry.
    pub value_bytes_max: usize,
    /// The number of rules in all databases.
    pub rules_max: usize,
    /// The number of prefixes in one rule.
    pub prefixes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            value_bytes_max: 64 << 10,
            rules_max: 16,
            prefixes_max: 16,
        }
    }
}

/// On the leader, adds a rule and creates its stream. Repeating a rule changes nothing.
///
/// # Errors
/// A limit is reached, or another rule or value has the name.
pub fn create(engine: &mut Engine<'_>, rule: Rule) -> Result<(), CommandError> {
    let keyspace = &*engine.keyspace;
    keyspace.check_writable(rule.database)?;
    ledger::guard::check_key(keyspace, rule.database, &rule.name)?;
    let (rules, limits) = (&keyspace.change_rules, keyspace.options.changes);
    match rules.named(rule.database, &rule.name) {
        Some(known) if known.unplaced() == rule => return Ok(()),
        Some(_) => return Err(ChangesError::OtherRule.into()),
        None => {}
    }
    if rules.iter().len() >= limits.rules_max {
        return Err(ChangesError::TooManyRules.into());
    }
    if rule.prefixes.len() > limits.prefixes_max {
        return Err(ChangesError::TooManyPrefixes.into());
    }
    let found = streams::check_usable(keyspace, rule.database, &rule.name)?;
    if found.is_some_and(streams::has_foreign_entry) {
        return Err(ChangesError::ForeignEntries.into());
    }
    let rules = rules.iter().cloned().chain([rule]).collect();
    replace(engine, &rules);
    Ok(())
}

/// On the leader, ends a rule. Its stream stays. Returns whether the rule existed.
pub fn remove(engine: &mut Engine<'_>, database: DatabaseIndex, name: &[u8]) -> bool {
    let rules = &engine.keyspace.change_rules;
    let Some(ended) = rules.named(database, name) else {
        return false;
    };
    let rest = rules.iter().filter(|it| *it != ended).cloned().collect();
    replace(engine, &rest);
    true
}

/// On the leader, gives each of these rules a stream on this shard, and logs them unless they are
/// the current ones.
pub fn replace(engine: &mut Engine<'_>, rules: &Rules) {
    let rules = streams::place(engine.keyspace, rules);
    if rules == engine.keyspace.change_rules {
        return;
    }
    for (database, name) in rules.streams() {
        // An expired key that a stream replaces may be captured by another rule.
        let key = engine.keyspace.key(name);
        engine.keyspace.expire_if_due(engine.effects, database, key);
    }
    log(engine, rules.clone());
    for (database, name) in rules.streams() {
        streams::create_if_missing(engine, database, engine.keyspace.key(name));
    }
}

fn log(engine: &mut Engine<'_>, rules: Rules) {
    let effect = [control::CHANGES, &rules.encode()];
    engine.effects.push(DatabaseIndex(0), &effect);
    engine.keyspace.dirty.mark_batch();
    engine.keyspace.change_rules = rules;
}
