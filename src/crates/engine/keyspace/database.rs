//! One numbered database: its keys grouped by hash slot, and the indexes of their expiry times.
//! Only [`super::Keyspace`] uses it.
//!
//! Invariants: a key with an expiry time is in either `deadlines` or `record_deadlines`, and no
//! other key is in them. A hash or set is in `field_deadlines` under exactly the time that it has
//! recorded. The counts match the tables.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::blessed::Blessed;
use super::budget::Budget;
use super::counts::{SLOTS, SlotCounts};
use super::entry::{Contents, Entry};
use super::ledger_index::LedgerIndex;
use super::series_index::SeriesIndex;
use super::{Key, KeyHash};
use crate::hashing::{HashSeed, hash_slot};
use crate::ledger::{due_of, is_volume_list, owner_of};
use crate::table::Table;
use crate::value::ValueRef;

/// The low bits of a SCAN position, which give the position within a hash slot.
const SCAN_PLACE_BITS: u32 = 39;
const _: () = assert!(
    SCAN_PLACE_BITS + super::counts::SLOTS.ilog2() <= f64::MANTISSA_DIGITS,
    "a SCAN cursor must fit into a double"
);

/// The maximum size of the entries of a segment that is visited in one step. Copying this much
/// takes a few tenths of a millisecond.
const WHOLE_BYTES_MAX: usize = 2 << 20;
/// How many keys of a larger segment are put in order at a time.
const ORDERED_COUNT: usize = 512;

/// The keys of one database.
#[derive(Debug)]
pub(super) struct Database {
    /// One table for each hash slot; empty until the first key arrives.
    slots: Vec<Table<Entry>>,
    counts: SlotCounts,
    volatile: SlotCounts,
    deadlines: BTreeSet<Deadline>,
    /// The keys that held a ONCE record when they got their expiry time or their value, and blessed keys.
    /// They are apart from `deadlines` so that eviction never has to search among them.
    record_deadlines: BTreeSet<Deadline>,
    /// The sum of the times in both sets.
    deadlines_sum_ms: i128,
    /// The table position at which [`Self::next_persistent`] last found a key.
    persistent_cursor: Cell<u64>,
    /// The hashes and sets whose elements have TTLs. Each is indexed by its `noted_ms`, a lower bound
    /// on their expiry times.
    field_deadlines: BTreeSet<Deadline>,
    /// The label index of the time series.
    series: SeriesIndex,
    pub(super) ledgers: LedgerIndex,
    pub(super) blessed: Blessed,
    seed: HashSeed,
}

/// A 16-byte expiry index item that sorts by time: 48 bits of expiry time in milliseconds, 16 of
/// hash slot and 64 of key hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deadline(u128);

impl Deadline {
    fn new(expires_at_ms: i64, place: KeyHash) -> Self {
        let ms = u128::from(expires_at_ms.clamp(0, (1 << 48) - 1).unsigned_abs());
        Self(ms << 80 | u128::from(place.slot) << 64 | u128::from(place.hash))
    }

    const fn ms(self) -> i64 {
        (self.0 >> 80) as i64
    }

    const fn place(self) -> KeyHash {
        KeyHash {
            slot: (self.0 >> 64) as u16,
            hash: self.0 as u64,
        }
    }
}

/// The expiry index that a key belongs in.
#[derive(Clone, Copy, Debug)]
enum Index {
    Ordinary,
    Records,
}

impl Index {
    fn of(entry: &Entry) -> Self {
        match entry.is_once_record() || entry.is_blessed() {
            true => Self::Records,
            false => Self::Ordinary,
        }
    }
}

impl Database {
    pub(super) fn new(seed: HashSeed) -> Self {
        Self {
            slots: Vec::new(),
            counts: SlotCounts::default(),
            volatile: SlotCounts::default(),
            deadlines: BTreeSet::new(),
            record_deadlines: BTreeSet::new(),
            deadlines_sum_ms: 0,
            persistent_cursor: Cell::new(0),
            field_deadlines: BTreeSet::new(),
            series: SeriesIndex::default(),
            ledgers: LedgerIndex::default(),
            blessed: Blessed::default(),
            seed,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.counts.total()
    }

    pub(super) const fn volatile_len(&self) -> usize {
        self.volatile.total()
    }

    /// The number of keys with a TTL that are never evicted: ONCE records and blessed keys.
    pub(super) fn records_len(&self) -> usize {
        self.record_deadlines.len()
    }

    pub(super) fn slot_len(&self, slot: u16) -> usize {
        self.slots.get(usize::from(slot)).map_or(0, Table::len)
    }

    pub(super) fn has_keys_in(&self, slots: RangeInclusive<u16>) -> bool {
        let first = self.counts.next_occupied(*slots.start());
        first.is_some_and(|slot| slots.contains(&slot))
    }

    pub(super) fn find(&self, key: Key<'_>) -> Option<&Entry> {
        self.slots
            .get(usize::from(key.place.slot))?
            .get(key.place.hash, |entry| entry.key() == key.bytes)
    }

    /// The keys of one hash slot.
    #[inline]
    pub(super) fn table(&self, slot: u16) -> Option<&Table<Entry>> {
        self.slots.get(usize::from(slot))
    }

    /// The tables of all slots and the expiry indexes. Their contents must not change.
    pub(super) fn allocations_mut(
        &mut self,
    ) -> (&mut [Table<Entry>], [&mut BTreeSet<Deadline>; 3]) {
        let indexes = [
            &mut self.deadlines,
            &mut self.record_deadlines,
            &mut self.field_deadlines,
        ];
        (&mut self.slots, indexes)
    }

    pub(super) fn find_mut(&mut self, key: Key<'_>) -> Option<&mut Entry> {
        self.slots
            .get_mut(usize::from(key.place.slot))?
            .get_mut(key.place.hash, |entry| entry.key() == key.bytes)
    }

    /// Inserts a key, which must not exist yet.
    pub(super) fn insert(
        &mut self,
        key: Key<'_>,
        contents: Contents<'_>,
        expires_at_ms: Option<i64>,
        access: u32,
    ) -> &mut Entry {
        let entry = Entry::new(key.bytes, contents, expires_at_ms, access);
        self.insert_entry(key.place, entry)
    }

    /// Inserts an entry whose key must not exist yet. `place` is that key's slot and hash.
    pub(super) fn insert_entry(&mut self, place: KeyHash, mut entry: Entry) -> &mut Entry {
        if self.slots.is_empty() {
            self.slots.resize_with(SLOTS, Table::new);
        }
        self.counts.increase(place.slot);
        if let Some(deadline) = entry.expires_at_ms() {
            self.add_deadline(deadline, place, Index::of(&entry));
        }
        self.note_contents(&entry);
        self.blessed.add(place.slot, &entry);
        if let Some(at_ms) = note_first_deadline(&mut entry) {
            self.field_deadlines.insert(Deadline::new(at_ms, place));
        }
        let seed = self.seed;
        let rehash = |entry: &Entry| seed.hash(entry.key());
        let slot = &mut self.slots[usize::from(place.slot)];
        // Sequential keys fill thousands of slots at the same rate. Without staggered growth, their
        // tables would resize together, and one event-loop iteration for 50 clients would take 8
        // ms.
        slot.insert_paced(place.hash, entry, place.slot, Entry::warm_key, rehash)
    }

    /// Adds a new key to the label index, or to the index of ledgers.
    #[inline]
    fn note_contents(&mut self, entry: &Entry) {
        self.ledgers.note_key(entry.key());
        match entry.value() {
            ValueRef::TimeSeries(series) => self.series.note(entry.key(), &series.labels),
            value if let Some(due) = due_of(value) => self.ledgers.note(entry.key(), due),
            _ => {}
        }
    }

    /// Removes a key and returns its entry.
    pub(super) fn remove(&mut self, key: Key<'_>) -> Option<Entry> {
        let seed = self.seed;
        let entry = self.slots.get_mut(usize::from(key.place.slot))?.remove(
            key.place.hash,
            |entry| entry.key() == key.bytes,
            |entry| seed.hash(entry.key()),
        )?;
        self.counts.decrease(key.place.slot);
        if let Some(deadline) = entry.expires_at_ms() {
            self.remove_deadline(deadline, key.place);
        }
        self.forget(key, &entry);
        Some(entry)
    }

    /// Removes and returns all keys of a hash slot.
    pub(super) fn take_slot(&mut self, slot: u16) -> Table<Entry> {
        let (table, has_ledger) = (self.take_table(slot), self.ledgers.has_keys_in(slot));
        for entry in table.iter().filter(|it| has_ledger || is_indexed(it)) {
            let key = self.key_of(slot, entry);
            if let Some(deadline) = entry.expires_at_ms() {
                self.remove_deadline(deadline, key.place);
            }
            self.forget(key, entry);
        }
        table
    }

    /// Fills an empty hash slot with what [`Self::take_slot`] has returned in another database.
    pub(super) fn put_slot(&mut self, slot: u16, table: Table<Entry>) {
        for entry in table.iter().filter(|it| is_indexed(it)) {
            let place = self.key_of(slot, entry).place;
            if let Some(deadline) = entry.expires_at_ms() {
                self.add_deadline(deadline, place, Index::of(entry));
            }
            self.note_contents(entry);
            self.blessed.add(slot, entry);
            if let Some(at_ms) = noted_ms(entry) {
                self.field_deadlines.insert(Deadline::new(at_ms, place));
            }
        }
        self.put_table(slot, table);
    }

    /// Like [`Self::take_slot`] in constant time, for a database whose indexes are no longer used.
    pub(super) fn take_table(&mut self, slot: u16) -> Table<Entry> {
        let table = self.slots.get_mut(usize::from(slot));
        let table = table.map(std::mem::take).unwrap_or_default();
        self.counts.resize(slot, table.len(), 0);
        table
    }

    /// Like [`Self::put_slot`], for such a database.
    pub(super) fn put_table(&mut self, slot: u16, table: Table<Entry>) {
        assert_eq!(self.slot_len(slot), 0, "slot {slot} must be empty");
        if !table.is_empty() {
            self.counts.resize(slot, 0, table.len());
            self.slots.resize_with(SLOTS, Table::new);
            self.slots[usize::from(slot)] = table;
        }
    }

    /// Merges in a database with the same seed. Returns `None` on a duplicate key, which leaves
    /// `self` unusable.
    pub(super) fn merge(&mut self, mut other: Self) -> Option<()> {
        if self.slots.is_empty() {
            *self = other;
            return Some(());
        }
        let seed = self.seed;
        let rehash = |entry: &Entry| seed.hash(entry.key());
        for (table, mut smaller) in self.slots.iter_mut().zip(other.slots) {
            if smaller.len() > table.len() {
                std::mem::swap(table, &mut smaller);
            }
            for entry in smaller {
                let hash = rehash(&entry);
                if table.get(hash, |own| own.key() == entry.key()).is_some() {
                    return None;
                }
                table.insert_unique(hash, entry, rehash);
            }
        }
        self.counts.add(&other.counts);
        self.volatile.add(&other.volatile);
        self.deadlines.append(&mut other.deadlines);
        self.record_deadlines.append(&mut other.record_deadlines);
        self.deadlines_sum_ms += other.deadlines_sum_ms;
        self.field_deadlines.append(&mut other.field_deadlines);
        self.series.merge(other.series);
        self.ledgers.merge(other.ledgers);
        self.blessed.merge(other.blessed);
        Some(())
    }

    fn key_of<'e>(&self, slot: u16, entry: &'e Entry) -> Key<'e> {
        let hash = self.seed.hash(entry.key());
        Key {
            bytes: entry.key(),
            place: KeyHash { slot, hash },
        }
    }

    /// Whether any hash or set may have an expired element.
    #[inline]
    pub(super) fn may_have_due_fields(&self, now_ms: i64) -> bool {
        let first = self.field_deadlines.first();
        first.is_some_and(|first| first.ms() <= now_ms)
    }

    pub(super) fn overdue_count(&self, now_ms: i64) -> usize {
        let count = |index: &BTreeSet<Deadline>| {
            let overdue = index.iter().take_while(|it| it.ms() <= now_ms);
            overdue.count()
        };
        count(&self.deadlines) + count(&self.record_deadlines)
    }

    /// How many hashes and sets have elements that expire.
    pub(super) fn expiring_hashes_len(&self) -> usize {
        self.field_deadlines.len()
    }

    /// The first key in the field expiry index, if its indexed time has been reached.
    pub(super) fn first_with_due_fields(&self, now_ms: i64) -> Option<&Entry> {
        let first = self.field_deadlines.first()?;
        if first.ms() > now_ms {
            return None;
        }
        let (place, seed) = (first.place(), self.seed);
        let table = self.slots.get(usize::from(place.slot))?;
        table.get(place.hash, |entry| {
            noted_ms(entry).is_some_and(|at| Deadline::new(at, place).ms() == first.ms())
                && seed.hash(entry.key()) == place.hash
        })
    }

    /// Removes a key from the index of field expiry times, of labels, of ledgers or of blessed keys.
    fn forget(&mut self, key: Key<'_>, entry: &Entry) {
        self.blessed.subtract(key.place.slot, entry);
        if self.ledgers.has_keys_in(key.place.slot) || is_volume_list(key.bytes) {
            self.ledgers.forget_key(key.bytes);
        }
        let value = entry.value();
        if let ValueRef::TimeSeries(_) = value {
            self.series.forget(key.bytes);
        } else if !self.field_deadlines.is_empty()
            && let Some(at_ms) = value.ttls().noted_ms()
        {
            self.field_deadlines
                .remove(&Deadline::new(at_ms, key.place));
        }
    }

    /// Removes a key's old value from the field expiry index or the label index.
    pub(super) fn before_replacing(&mut self, key: Key<'_>) {
        if self.field_deadlines.is_empty() && self.series.is_empty() {
            return;
        }
        match self.find(key).map(Entry::value) {
            Some(ValueRef::Hash(_) | ValueRef::Set(_)) => self.forget_field_deadlines(key),
            Some(ValueRef::TimeSeries(_)) => {
                self.series.forget(key.bytes);
            }
            _ => {}
        }
    }

    /// Adds a key's new value to the index of field expiry times, of labels or of ledgers.
    pub(super) fn after_replacing(&mut self, key: Key<'_>) {
        match self.find(key).map(Entry::value) {
            Some(ValueRef::Hash(_) | ValueRef::Set(_)) => self.note_field_deadlines(key),
            Some(ValueRef::TimeSeries(_)) => self.note_labels(key),
            Some(value) if let Some(due) = due_of(value) => self.ledgers.note(key.bytes, due),
            _ => {}
        }
    }

    /// The time series by their labels.
    pub(super) const fn series(&self) -> &SeriesIndex {
        &self.series
    }

    /// Updates the label index with the current labels of a time series.
    pub(super) fn note_labels(&mut self, key: Key<'_>) {
        let entry = self
            .slots
            .get(usize::from(key.place.slot))
            .and_then(|slot| slot.get(key.place.hash, |entry| entry.key() == key.bytes));
        if let Some(ValueRef::TimeSeries(series)) = entry.map(Entry::value) {
            self.series.note(key.bytes, &series.labels);
        }
    }

    /// Removes a key from the field expiry index.
    fn forget_field_deadlines(&mut self, key: Key<'_>) {
        if let Some(at_ms) = self.find(key).and_then(noted_ms) {
            self.field_deadlines
                .remove(&Deadline::new(at_ms, key.place));
        }
    }

    /// Reindexes a key under the earliest expiry time of its elements.
    pub(super) fn note_field_deadlines(&mut self, key: Key<'_>) {
        self.forget_field_deadlines(key);
        if let Some(at_ms) = self.find_mut(key).and_then(note_first_deadline) {
            self.field_deadlines.insert(Deadline::new(at_ms, key.place));
        }
    }

    /// Sets or removes a key's expiry time. Returns whether the key exists.
    pub(super) fn set_deadline(&mut self, key: Key<'_>, expires_at_ms: Option<i64>) -> bool {
        let Some(entry) = self.find_mut(key) else {
            return false;
        };
        let before = entry.expires_at_ms();
        if before == expires_at_ms {
            return true;
        }
        entry.set_expires_at_ms(expires_at_ms);
        let index = Index::of(entry);
        if entry.is_blessed() && before.is_some() != expires_at_ms.is_some() {
            self.blessed.note_ttl(key.place.slot, expires_at_ms);
        }
        match (before, expires_at_ms) {
            (Some(old), Some(new)) => {
                // The counts stay as they are, and reaching them may miss the cache.
                self.unindex(old, key.place);
                self.index(new, key.place, index);
            }
            (Some(old), None) => self.remove_deadline(old, key.place),
            (None, Some(new)) => self.add_deadline(new, key.place, index),
            (None, None) => {}
        }
        true
    }

    /// Blesses a key, or ends that.
    pub(super) fn toggle_blessing(&mut self, key: Key<'_>) {
        let (table, hash) = (&self.slots[usize::from(key.place.slot)], key.place.hash);
        let entry = table.get(hash, |entry| entry.key() == key.bytes);
        let entry = entry.expect("the caller has found the key");
        self.blessed.subtract(key.place.slot, entry);
        entry.toggle_blessing();
        self.blessed.add(key.place.slot, entry);
        if let (Some(at_ms), index) = (entry.expires_at_ms(), Index::of(entry)) {
            self.unindex(at_ms, key.place);
            self.index(at_ms, key.place, index);
        }
    }

    /// Notes that a key has become a ONCE record without a change of its expiry time.
    pub(super) fn note_record(&mut self, place: KeyHash, expires_at_ms: i64) {
        self.remove_deadline(expires_at_ms, place);
        self.add_deadline(expires_at_ms, place, Index::Records);
    }

    fn add_deadline(&mut self, expires_at_ms: i64, place: KeyHash, index: Index) {
        self.index(expires_at_ms, place, index);
        self.volatile.increase(place.slot);
    }

    fn remove_deadline(&mut self, expires_at_ms: i64, place: KeyHash) {
        self.unindex(expires_at_ms, place);
        self.volatile.decrease(place.slot);
    }

    fn index(&mut self, expires_at_ms: i64, place: KeyHash, index: Index) {
        let deadline = Deadline::new(expires_at_ms, place);
        match index {
            Index::Ordinary => self.deadlines.insert(deadline),
            Index::Records => self.record_deadlines.insert(deadline),
        };
        self.deadlines_sum_ms += i128::from(deadline.ms());
    }

    fn unindex(&mut self, expires_at_ms: i64, place: KeyHash) {
        let deadline = Deadline::new(expires_at_ms, place);
        if !self.deadlines.remove(&deadline) {
            self.record_deadlines.remove(&deadline);
        }
        self.deadlines_sum_ms -= i128::from(deadline.ms());
    }

    /// The key that expires first.
    pub(super) fn first_to_expire(&self) -> Option<&Entry> {
        let firsts = [self.deadlines.first(), self.record_deadlines.first()];
        self.entry_of(*firsts.into_iter().flatten().min()?)
    }

    /// The key that expires first, apart from ONCE records and blessed keys.
    pub(super) fn first_ordinary_to_expire(&self) -> Option<&Entry> {
        self.entry_of(*self.deadlines.first()?)
    }

    /// A key without a TTL, or else the key that expires last.
    pub(super) fn last_to_expire(&self) -> Option<&Entry> {
        if self.len() == self.volatile_len() {
            return self.entry_of(*self.deadlines.last().max(self.record_deadlines.last())?);
        }
        self.next_persistent([None; 2], |_| true)
    }

    /// A key without an expiry time. The search continues where the last one ended, so removing
    /// all such keys of a slot takes one pass over it. It skips slots that have only `unwanted` ones.
    pub(super) fn next_persistent(
        &self,
        unwanted: [Option<&SlotCounts>; 2],
        is_wanted: impl Fn(&Entry) -> bool,
    ) -> Option<&Entry> {
        let skipped = Vec::from_iter(unwanted.into_iter().flatten().chain([&self.volatile]));
        let next = |slot| self.counts.next_with_more_than(&skipped, slot);
        std::iter::successors(next(0), |slot| next(slot + 1))
            .find_map(|slot| self.next_persistent_in(slot, &is_wanted))
    }

    fn next_persistent_in(&self, slot: u16, is_wanted: impl Fn(&Entry) -> bool) -> Option<&Entry> {
        let table = self.table(slot)?;
        [self.persistent_cursor.get(), 0]
            .into_iter()
            .find_map(|mut position| {
                loop {
                    let (entries, next) = table.segment_at(position)?;
                    if let Some(entry) = entries
                        .iter()
                        .find(|it| it.expires_at_ms().is_none() && is_wanted(it))
                    {
                        self.persistent_cursor.set(position);
                        return Some(entry);
                    }
                    position = next?;
                }
            })
    }

    fn entry_of(&self, deadline: Deadline) -> Option<&Entry> {
        let place = deadline.place();
        let seed = self.seed;
        self.slots
            .get(usize::from(place.slot))?
            .get(place.hash, |entry| {
                entry
                    .expires_at_ms()
                    .is_some_and(|at| Deadline::new(at, place) == deadline)
                    && seed.hash(entry.key()) == place.hash
            })
    }

    /// The mean remaining TTL, for `avg_ttl`.
    pub(super) fn mean_ttl_ms(&self, now_ms: i64) -> i64 {
        let mean_ms = self
            .deadlines_sum_ms
            .checked_div(self.volatile_len() as i128);
        mean_ms.map_or(0, |mean_ms| (mean_ms as i64 - now_ms).max(0))
    }

    /// A random key, chosen about uniformly.
    pub(super) fn random(&self, random: &mut dyn FnMut() -> u64) -> Option<&Entry> {
        let nth = below(random, self.counts.total())?;
        let slot = self.counts.slot_of_nth(nth)?;
        self.slots.get(usize::from(slot))?.random(random)
    }

    /// A random key with a TTL. Sampling can fail in a slot with few such keys, and then falls back
    /// to the key that expires first.
    pub(super) fn random_volatile(&self, random: &mut dyn FnMut() -> u64) -> Option<&Entry> {
        const TRIES: usize = 32;
        let nth = below(random, self.volatile.total())?;
        let table = self
            .slots
            .get(usize::from(self.volatile.slot_of_nth(nth)?))?;
        let drawn = (0..TRIES).find_map(|_| {
            let entry = table.random(random)?;
            entry.expires_at_ms().is_some().then_some(entry)
        });
        drawn.or_else(|| self.first_to_expire())
    }

    /// Every key, slot by slot, in no particular order inside one.
    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.occupied_slots().flat_map(|slot| self.iter_slot(slot))
    }

    pub(super) fn occupied_slots(&self) -> impl Iterator<Item = u16> {
        let first = self.counts.next_occupied(0);
        std::iter::successors(first, |slot| self.counts.next_occupied(slot + 1))
    }

    /// The keys of one hash slot, in no particular order.
    pub(super) fn iter_slot(&self, slot: u16) -> impl Iterator<Item = &Entry> {
        self.slots
            .get(usize::from(slot))
            .into_iter()
            .flat_map(Table::iter)
    }

    /// Visits about `count` keys and returns the next position, or `None` at the end. A position is
    /// a slot and a position within it, and is valid on any node with the same seed. In the slots that
    /// it passes whole, it skips the keys that `is_wanted` refuses.
    pub(super) fn scan(
        &self,
        (from, count): (u64, usize),
        is_wanted: impl Fn(&Entry) -> bool,
        visit: &mut dyn FnMut(&Entry),
    ) -> Option<u64> {
        let mut slot = u16::try_from(from >> SCAN_PLACE_BITS).ok()?;
        let mut place = from & ((1 << SCAN_PLACE_BITS) - 1);
        let mut visited = 0;
        let seed = self.seed;
        while let Some(occupied) = self.counts.next_occupied(slot) {
            if occupied != slot {
                place = 0;
            }
            let table = &self.slots[usize::from(occupied)];
            let left = count.saturating_sub(visited).max(1);
            let rehash = |entry: &Entry| seed.hash(entry.key());
            if place == 0 && table.len() <= left {
                visited += table.len();
                let hash_of = |entry: &Entry| is_wanted(entry).then(|| rehash(entry));
                table
                    .in_order(Entry::warm_key, hash_of)
                    .for_each(&mut *visit);
            } else if let Some(place) = table.scan(place, left, rehash, &mut |entry| {
                visited += 1;
                visit(entry);
            }) {
                return Some(position(occupied, place));
            }
            (slot, place) = (occupied + 1, 0);
            if visited >= count {
                let next = self.counts.next_occupied(slot)?;
                return Some(position(next, 0));
            }
        }
        None
    }

    /// Like [`Self::scan`], but stops once `budget` is spent. `visit` returns the bytes to charge.
    pub(super) fn scan_within(
        &self,
        from: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&Entry) -> usize,
    ) -> Option<u64> {
        let position_of = |entry: &Entry| scan_position(place_of(self.seed, entry.key()));
        let (mut last, mut skipped) = (None, None);
        let next = self.scan((from, budget.count), |_| true, &mut |entry| {
            if last.is_some_and(|last| skipped.is_some() || position_of(entry) != last) {
                skipped.get_or_insert_with(|| position_of(entry));
            } else {
                budget.spend(1, visit(entry));
                last = budget.is_spent().then(|| position_of(entry));
            }
        });
        skipped.or(next)
    }

    /// One step of a full traversal in any order. It visits a whole segment (up to about a thousand
    /// keys) if its entries fit in [`WHOLE_BYTES_MAX`].
    pub(super) fn walk(
        &self,
        from: u64,
        budget: &mut Budget,
        visit: &mut dyn FnMut(&Entry),
    ) -> Option<u64> {
        let slot = self
            .counts
            .next_occupied(u16::try_from(from >> SCAN_PLACE_BITS).ok()?)?;
        let place = from.saturating_sub(position(slot, 0));
        let next_slot = || Some(position(self.counts.next_occupied(slot + 1)?, 0));
        if let Some((entries, next)) = self.slots[usize::from(slot)].segment_at(place)
            // This pass also loads the entries into the cache, with overlapping misses.
            && let bytes @ ..=WHOLE_BYTES_MAX = entries.iter().map(Entry::budget_bytes).sum::<usize>()
        {
            entries.iter().for_each(visit);
            budget.spend(entries.len(), bytes);
            return next.map(|place| position(slot, place)).or_else(next_slot);
        }
        let mut ordered = Budget {
            count: ORDERED_COUNT,
            ..*budget
        };
        let next = self.scan_within(from, &mut ordered, &mut |entry| {
            // A later slot starts with a segment that may be visited whole.
            if hash_slot(entry.key()) != slot {
                return usize::MAX;
            }
            visit(entry);
            budget.spend(1, entry.budget_bytes());
            entry.budget_bytes()
        });
        next.into_iter().chain(next_slot()).min()
    }
}

/// Records the earliest expiry time of a key's elements in its value, and returns it for indexing.
fn note_first_deadline(entry: &mut Entry) -> Option<i64> {
    let ttls = entry.value().ttls();
    let first = ttls.first();
    if first != ttls.noted_ms() {
        entry.edit_expiring(|it| it.set_noted_ms(first));
    }
    first
}

/// The time under which a key is listed in the field expiry index.
fn noted_ms(entry: &Entry) -> Option<i64> {
    entry.value().ttls().noted_ms()
}

/// Whether a key is in an index of expiry times, of labels, of ledgers or of blessed keys.
fn is_indexed(entry: &Entry) -> bool {
    entry.expires_at_ms().or_else(|| noted_ms(entry)).is_some()
        || matches!(entry.value(), ValueRef::TimeSeries(_))
        || entry.is_blessed()
        || due_of(entry.value()).is_some()
        || owner_of(entry.key()).is_some()
        || is_volume_list(entry.key())
}

/// A key's SCAN position. A scan that reaches it has visited all lower positions.
pub(crate) fn scan_position(place: KeyHash) -> u64 {
    position(place.slot, crate::table::position_of(place.hash))
}

pub(super) fn position(slot: u16, place: u64) -> u64 {
    u64::from(slot) << SCAN_PLACE_BITS | place
}

/// The hash slot of a valid SCAN position.
pub(super) const fn slot_at(position: u64) -> u16 {
    (position >> SCAN_PLACE_BITS) as u16
}

fn below(random: &mut dyn FnMut() -> u64, bound: usize) -> Option<usize> {
    let bound = u64::try_from(bound).ok().filter(|&bound| bound > 0)?;
    usize::try_from(random() % bound).ok()
}

/// Computes a key's hash slot and hash.
pub(super) fn place_of(seed: HashSeed, key: &[u8]) -> KeyHash {
    KeyHash {
        slot: hash_slot(key),
        hash: seed.hash(key),
    }
}

#[cfg(test)]
mod tests;
