//! Which unique values the log has, and where.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_engine::commands::FAMILIES;
use holdfast_engine::level::FormatLevel;
use holdfast_engine::{Command, Handler};

use super::replica::Replica;

/// The ledger of the workload `ledger`, and its journal.
pub(crate) const LEDGER: &str = "{c}wallet";
pub(crate) const JOURNAL: &str = "hf-ledger::{c}wallet:journal";

/// The position of an effect: its entry's number among the committed entries of all groups, and its
/// number within the entry. (0, 0) precedes all effects.
pub(crate) type Position = (u64, u32);

#[derive(Debug, Default)]
pub(super) struct Data {
    /// The positions at which each value was written.
    pub(super) made: BTreeMap<Vec<u8>, Vec<Position>>,
    /// The keys that any effect has named first.
    pub(super) written: BTreeSet<Vec<u8>>,
    /// The entries of [`JOURNAL`].
    pub(super) journal: Vec<Vec<String>>,
    /// Whether [`LEDGER`] has changed at format level 10.
    pub(super) is_ledger_current: bool,
}

impl Data {
    /// Takes an effect that the replica has applied.
    pub(super) fn apply(&mut self, at: Position, words: &[&[u8]], replica: &Replica) {
        if let [b"SET" | b"MSET" | b"SADD", _, value, ..] = *words {
            self.made.entry(value.to_vec()).or_default().push(at);
        }
        if let [b"LEDGER.BOOK", name, _] = *words
            && name == LEDGER.as_bytes()
        {
            self.is_ledger_current = replica.keyspace.format_level() >= FormatLevel(10);
            // A refusal, for example, adds no entry.
            let last = replica.last_ledger_entry(JOURNAL);
            let last = last.map(|it| texts_of(it.iter()));
            let added = last.filter(|it| self.journal.last() != Some(it));
            self.journal.extend(added);
        }
        self.written.extend(words.get(1).map(|it| it.to_vec()));
    }
}

fn texts_of<'a>(words: impl Iterator<Item = &'a [u8]>) -> Vec<String> {
    words.map(|it| it.escape_ascii().to_string()).collect()
}

/// The keys of an effect.
pub(super) fn keys_of<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let is_named = |it: &&Command<Handler>, at: usize| {
        words
            .get(at)
            .is_some_and(|word| word.eq_ignore_ascii_case(it.spec.name.as_bytes()))
    };
    let mut all = FAMILIES.iter().copied().flatten();
    let Some(command) = all.find(|it| is_named(it, 0)) else {
        return Vec::from_iter(words.get(1).copied());
    };
    let command = command
        .subcommands
        .iter()
        .find(|it| is_named(it, 1))
        .unwrap_or(command);
    let positions = command.spec.key_accesses(words).into_iter();
    positions.map(|it| words[it.0]).collect()
}
