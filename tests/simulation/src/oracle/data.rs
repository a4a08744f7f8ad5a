//! Which unique values the log has, and where.

use std::collections::{BTreeMap, BTreeSet};

use super::replica::Replica;

/// The ledger of the workload `ledger`, and its journal.
pub(crate) const LEDGER: &str = "{c}wallet";
pub(crate) const JOURNAL: &str = "hf-ledger::{c}wallet:journal";

/// The position of an effect: its entry's number among the committed entries of all groups, and its
/// number within the entry. (0, 0) precedes all effects.
pub(crate) type Position = (u64, u32);

#[derive(Debug, Default)]
pub(super) struct Data {
    /// The positions at which each key was set, oldest first.
    pub(super) versions: BTreeMap<Vec<u8>, Vec<Position>>,
    /// The positions at which each value was written.
    pub(super) made: BTreeMap<Vec<u8>, Vec<Position>>,
    /// The keys that any effect has named first.
    pub(super) written: BTreeSet<Vec<u8>>,
    /// The entries of [`JOURNAL`].
    pub(super) journal: Vec<Vec<String>>,
    /// Whether [`LEDGER`] has been created at format level 9, or converted to it.
    pub(super) is_ledger_current: bool,
}

impl Data {
    /// Takes an effect that the replica has applied.
    pub(super) fn apply(&mut self, at: Position, words: &[&[u8]], replica: &Replica) {
        if let [b"SET" | b"MSET" | b"SADD", key, value, ..] = *words {
            self.versions.entry(key.to_vec()).or_default().push(at);
            self.made.entry(value.to_vec()).or_default().push(at);
        }
        match *words {
            [b"XADD", key, ref entry @ ..] if key == JOURNAL.as_bytes() => {
                self.journal.push(texts_of(entry.iter().copied()));
            }
            [b"LEDGER.BOOK", name, _] if name == LEDGER.as_bytes() => {
                self.is_ledger_current = true;
                // A refusal, for example, adds no entry.
                let last = replica.last_ledger_entry(JOURNAL);
                let last = last.map(|it| texts_of(it.iter()));
                let added = last.filter(|it| self.journal.last() != Some(it));
                self.journal.extend(added);
            }
            _ => {}
        }
        self.written.extend(words.get(1).map(|it| it.to_vec()));
    }
}

fn texts_of<'a>(words: impl Iterator<Item = &'a [u8]>) -> Vec<String> {
    words.map(|it| it.escape_ascii().to_string()).collect()
}

/// The keys of an effect.
pub(super) fn keys_of<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let Some((name, arguments)) = words.split_first() else {
        return Vec::new();
    };
    let arguments = arguments.iter().copied();
    match name.to_ascii_uppercase().as_slice() {
        b"MSET" => arguments.step_by(2).collect(),
        b"DEL" | b"UNLINK" => arguments.collect(),
        b"PFDEBUG" | b"XGROUP" => arguments.skip(1).take(1).collect(),
        _ => arguments.take(1).collect(),
    }
}
