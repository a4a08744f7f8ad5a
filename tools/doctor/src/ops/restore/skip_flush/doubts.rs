//! `Doubts`: finds the transactions that might not have run without the flush.
//!
//! Their guards are not logged. But a guard against repetition leaves a trace, such as the SADD of
//! a transfer's id. If the old value has that element already, the whole transaction is in doubt.
//! The guard's key need not be selected.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;

use super::rules::Probe;
use crate::base::report::printable;
use crate::inputs::aof::replay::Replay;
use crate::ops::restore::into::Reason;

/// A key's database and name.
pub(super) type KeyId = (u64, Vec<u8>);

/// The keys of a transaction that are wrong if it should not have run.
pub(super) struct Transaction {
    pub(super) index: u64,
    pub(super) time_ms: i64,
    /// How many flushes precede it.
    pub(super) flushes_count: u64,
    /// Taken when it falls into doubt.
    pub(super) keys: Cell<Vec<KeyId>>,
}

#[derive(Default)]
pub(super) struct Doubts {
    /// For each key and element, the first transaction that wrote it after a flush.
    writers: BTreeMap<KeyId, BTreeMap<Probe, Rc<Transaction>>>,
    pub(super) has_unchecked: bool,
    pub(super) found: Vec<(KeyId, Reason)>,
}

impl Doubts {
    /// Notes that a transaction has written an element.
    pub(super) fn add(&mut self, transaction: &Rc<Transaction>, id: &KeyId, probe: Probe) {
        match self.writers.entry(id.clone()).or_default().entry(probe) {
            Entry::Vacant(entry) => {
                entry.insert(Rc::clone(transaction));
                self.has_unchecked = true;
            }
            // A later flush has removed it again.
            Entry::Occupied(first) if first.get().flushes_count < transaction.flushes_count => {
                self.found.extend(transaction.doubts(id));
            }
            Entry::Occupied(_) => {}
        }
    }

    /// Looks for the written elements in a part of the state before the flush.
    pub(super) fn check(&mut self, old: &Replay) {
        let mut scratch = Replay::default();
        for (id @ (database, name), writers) in &self.writers {
            let (Some(key), Ok(database)) = (old.key(*database, name), u32::try_from(*database))
            else {
                continue;
            };
            scratch.put_stored(key);
            // In log order, because a read removes what has expired.
            let mut writers: Vec<_> = writers.iter().collect();
            writers.sort_by_key(|(_, transaction)| transaction.index);
            for (probe, transaction) in writers {
                let reply = scratch.call_at(database, &probe.command(name), transaction.time_ms);
                if !reply.is_some_and(Probe::means_absent) {
                    self.found.extend(transaction.doubts(id));
                }
            }
            scratch.call_at(database, &[b"DEL", name], 0);
        }
    }
}

impl Transaction {
    /// Its keys, each with the reason that it met another value of `cause`.
    pub(super) fn doubts(&self, cause: &KeyId) -> impl Iterator<Item = (KeyId, Reason)> {
        let reason = Reason::InDoubt(format!("{} at index {}", printable(&cause.1), self.index));
        self.keys
            .take()
            .into_iter()
            .map(move |id| (id, reason.clone()))
    }
}
