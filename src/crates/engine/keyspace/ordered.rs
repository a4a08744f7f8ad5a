//! Lists keys in the order of SCAN, which is the same on every node. For replies.

use super::{DatabaseIndex, Entry, Keyspace};

impl Keyspace {
    /// The entries of a database that `keeps` accepts, expired or not.
    pub(crate) fn in_order(
        &self,
        index: DatabaseIndex,
        keeps: impl Fn(&Entry) -> bool + Copy,
    ) -> impl Iterator<Item = &Entry> {
        let slots = self.database(index).occupied_slots();
        slots.flat_map(move |slot| self.slot_in_order(index, slot, keeps))
    }

    /// Like [`Self::scan`], but it may skip the entries that `is_wanted` refuses. If it ends inside a
    /// slot, it has visited the last entry before that position.
    pub(crate) fn scan_for(
        &self,
        index: DatabaseIndex,
        (from, count): (u64, usize),
        is_wanted: impl Fn(&Entry) -> bool,
        visit: &mut dyn FnMut(&Entry),
    ) -> Option<u64> {
        self.database(index).scan((from, count), is_wanted, visit)
    }

    /// The entries of one hash slot that `keeps` accepts, expired or not.
    pub fn slot_in_order(
        &self,
        index: DatabaseIndex,
        slot: u16,
        keeps: impl Fn(&Entry) -> bool + Copy,
    ) -> impl Iterator<Item = &Entry> {
        let hash_of = move |entry: &Entry| keeps(entry).then(|| self.seed.hash(entry.key()));
        let table = self.database(index).table(slot).into_iter();
        table.flat_map(move |table| table.in_order(Entry::warm_key, hash_of))
    }
}
