//! Takes a point-in-time snapshot of the keyspace while commands keep changing it.
//!
//! The server starts a capture at a batch boundary and advances it a few keys at a time. The
//! traversal follows SCAN positions, which do not change when a table grows. A key that the
//! traversal has not reached is copied before its first change, and marked to be skipped. New keys
//! are marked too. When hash slots change their database, the capture follows them. When they are
//! flushed or given to another shard, it takes over their tables.
//!
//! A large hash, set or sorted set is only registered at that point. It is captured in pieces after
//! the traversal, so that no other key comes between its pieces.
//!
//! Invariants: exactly the keys that existed at the start are captured, each once and with its
//! value at that time. A source's `keys_left` is the number of keys still to capture.

mod by_slot;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::budget::Budget;
use super::database::{Database, place_of, position, scan_position, slot_at};
use super::{DatabaseIndex, Discarded, Entry, Key, Keyspace, Part};
use crate::captured::{CapturedKeys, LargeKey, Piece};
use crate::hashing::HashSeed;
use crate::slots::LAST_SLOT;
use crate::table::Table;
use by_slot::BySlot;

/// A step ends early if its keys have more than this size on average.
const BYTES_PER_KEY: usize = 16 << 10;

/// A snapshot that is being taken.
#[derive(Debug)]
pub(super) struct Capture {
    /// The databases as they were numbered at the beginning.
    sources: Vec<Source>,
    /// For each database of the keyspace, the source whose keys a slot holds now; none after a flush.
    held: Vec<BySlot<Option<usize>>>,
    /// The source that is being walked.
    at: usize,
    captured: CapturedKeys,
    captured_count: usize,
    seed: HashSeed,
    /// From this length on, a collection is captured in pieces.
    large_len_min: usize,
    /// The memory that the sources' large keys hold.
    large_bytes: usize,
}

/// One database as it was at the beginning.
#[derive(Debug)]
struct Source {
    /// The database of the keyspace that a slot is in now; none if it is in `own`.
    places: BySlot<Option<DatabaseIndex>>,
    /// The tables that have left the keyspace, without their indexes.
    own: Option<Box<Database>>,
    /// The first SCAN position not yet visited; `None` once the traversal has finished.
    next: Option<u64>,
    keys_left: usize,
    /// Keys ahead of the cursor that must be skipped because they are new or already captured.
    passed: Table<Mark>,
    /// The registered keys whose last piece is still to come.
    large: BTreeMap<Box<[u8]>, LargeKey>,
}

/// A 128-bit key fingerprint: the key's hash and an independent checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Mark {
    hash: u64,
    checksum: u64,
}

impl Mark {
    fn new(hash: u64, key: &[u8]) -> Self {
        let checksum = holdfast_formats::crc64(0, key);
        Self { hash, checksum }
    }
}

impl Source {
    fn needs_database(&self) -> bool {
        self.next.is_some() || !self.large.is_empty()
    }

    fn has_reached(&self, key: Key<'_>) -> bool {
        self.next.is_none_or(|next| scan_position(key.place) < next)
    }

    fn is_passed(&self, mark: Mark) -> bool {
        self.passed.get(mark.hash, |known| *known == mark).is_some()
    }

    fn pass(&mut self, mark: Mark) {
        self.passed.insert_unique(mark.hash, mark, |mark| mark.hash);
    }

    /// Removes a mark and returns whether it existed.
    fn take_mark(&mut self, mark: Mark) -> bool {
        let found = self
            .passed
            .remove(mark.hash, |known| *known == mark, |mark| mark.hash);
        found.is_some()
    }
}

/// The result of a capture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaptureEnd {
    /// How many keys were captured.
    pub keys_count: usize,
    /// The number of initial keys that were not captured. After a full traversal, a nonzero count
    /// is a bug, and the snapshot must not be used.
    pub missed_count: usize,
}

/// The result of one traversal step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Walk {
    /// There are keys left.
    Underway,
    /// Every key has been captured.
    Done,
}

impl Keyspace {
    /// Starts a capture, and aborts any that is in progress. Returns, for each database, the number
    /// of keys and the number of keys with a TTL. Hashes, sets and sorted sets of at least
    /// `large_len_min` elements are left to [`Self::capture_piece`].
    pub fn begin_capture(&mut self, large_len_min: usize) -> Vec<(usize, usize)> {
        self.end_capture();
        let numbers = (0..self.allocated_databases_count()).map(DatabaseIndex);
        let sources = numbers.map(|index| Source {
            places: BySlot::all(Some(index)),
            own: None,
            next: Some(0),
            keys_left: self.len(index),
            passed: Table::new(),
            large: BTreeMap::new(),
        });
        self.capture = Some(Box::new(Capture {
            sources: sources.collect(),
            held: (0..self.databases.len())
                .map(Some)
                .map(BySlot::all)
                .collect(),
            at: 0,
            captured: CapturedKeys::default(),
            captured_count: 0,
            seed: self.seed,
            large_len_min,
            large_bytes: 0,
        }));
        let counts = |index| (self.len(index), self.volatile_len(index));
        let stored = (0..self.stored_databases_count()).map(DatabaseIndex);
        stored.map(counts).collect()
    }

    /// Visits about `count` more keys, or one table segment of up to about a thousand small keys. A
    /// step takes a fraction of a millisecond regardless of the size of the keyspace.
    pub fn walk_capture(&mut self, count: usize) -> Walk {
        let Some(mut capture) = self.capture.take() else {
            return Walk::Done;
        };
        let walked = capture.walk(self, count);
        self.capture = Some(capture);
        walked
    }

    /// Once the walk is done, captures the next piece of a large key. `None` if all are complete.
    pub fn capture_piece(&mut self) -> Option<Piece> {
        let mut capture = self.capture.take()?;
        let piece = capture.next_piece(self);
        self.capture = Some(capture);
        piece
    }

    /// The memory that is held for the pieces that are still to come.
    pub fn uncaptured_pieces_bytes(&self) -> usize {
        self.capture
            .as_ref()
            .map_or(0, |capture| capture.large_bytes)
    }

    /// Returns the keys captured since the last call. `empty` becomes the next buffer.
    pub fn take_captured(&mut self, empty: CapturedKeys) -> CapturedKeys {
        self.capture
            .as_mut()
            .map(|capture| std::mem::replace(&mut capture.captured, empty))
            .unwrap_or_default()
    }

    /// The size of the captured keys that have not been collected yet.
    pub fn captured_bytes(&self) -> usize {
        self.capture
            .as_ref()
            .map_or(0, |capture| capture.captured.bytes())
    }

    /// How many keys have been captured so far, and how many are still to come.
    #[cfg(test)]
    pub(crate) fn capture_progress(&self) -> Option<(usize, usize)> {
        let capture = self.capture.as_ref()?;
        let left = capture.sources.iter().map(|source| source.keys_left).sum();
        Some((capture.captured_count, left))
    }

    /// Finishes or aborts a capture.
    pub fn end_capture(&mut self) -> Option<CaptureEnd> {
        let capture = self.capture.take()?;
        let end = CaptureEnd {
            keys_count: capture.captured_count,
            missed_count: capture.sources.iter().map(|source| source.keys_left).sum(),
        };
        let mut large = Vec::new();
        for source in capture.sources {
            large.extend(source.large.into_values());
            self.discarded.extend(source.own.map(Discarded::database));
        }
        if !capture.captured.is_empty() || !large.is_empty() {
            self.discarded
                .push(Discarded::captured(capture.captured, large));
        }
        Some(end)
    }

    /// Call before changing, removing or creating a key. Captures its old state if the traversal
    /// has not reached it. Only `part` is about to change.
    pub(super) fn capture_part(
        &mut self,
        index: DatabaseIndex,
        key: Key<'_>,
        part: &mut Part<'_, '_>,
    ) {
        let Some(mut capture) = self.capture.take() else {
            return;
        };
        if let Some(number) = capture.held[index.0 as usize].get(key.place.slot) {
            let found = self.database(index).find(key);
            capture.before_part_changes(self, number, key, found, part);
        }
        self.capture = Some(capture);
    }

    /// Discards a flushed database, except what the capture still needs of it.
    pub(super) fn let_go(&mut self, index: DatabaseIndex, database: Database) {
        self.let_slots_go(index, 0..=LAST_SLOT, database);
    }

    /// Like [`Self::let_go`], for the keys that were `removed` from some slots.
    pub(super) fn let_slots_go(
        &mut self,
        index: DatabaseIndex,
        slots: RangeInclusive<u16>,
        mut removed: Database,
    ) {
        if let Some(capture) = &mut self.capture {
            capture.take_over(index, slots, &mut removed);
        }
        self.discarded.push(Discarded::database(Box::new(removed)));
    }

    /// Updates the capture after databases were added. It needs none of their keys.
    pub(super) fn capture_added_databases(&mut self) {
        if let Some(capture) = &mut self.capture {
            let count = self.databases.len();
            capture.held.resize_with(count, || BySlot::all(None));
        }
    }

    /// Updates the capture after two databases have exchanged the keys of `slots`.
    pub(super) fn capture_swapped(
        &mut self,
        one: DatabaseIndex,
        other: DatabaseIndex,
        slots: RangeInclusive<u16>,
    ) {
        let Some(capture) = &mut self.capture else {
            return;
        };
        let held = [one, other].map(|it| capture.release(it, slots.clone()));
        for (index, ranges) in [other, one].into_iter().zip(held) {
            for (slots, number) in ranges {
                capture.held[index.0 as usize].replace(slots.clone(), Some(number));
                capture.sources[number].places.replace(slots, Some(index));
            }
        }
    }
}

impl Capture {
    /// Notes that `slots` of a database hold no source's keys any more. Returns whose they held.
    fn release(
        &mut self,
        index: DatabaseIndex,
        slots: RangeInclusive<u16>,
    ) -> Vec<(RangeInclusive<u16>, usize)> {
        let held = self.held[index.0 as usize].replace(slots, None).into_iter();
        held.filter_map(|(slots, number)| Some((slots, number?)))
            .collect()
    }

    fn take_over(
        &mut self,
        index: DatabaseIndex,
        slots: RangeInclusive<u16>,
        removed: &mut Database,
    ) {
        for (slots, number) in self.release(index, slots) {
            let source = &mut self.sources[number];
            source.places.replace(slots.clone(), None);
            let needed_from = match (source.large.is_empty(), source.next) {
                (false, _) => 0,
                (true, Some(next)) => slot_at(next),
                (true, None) => continue,
            };
            let slots = needed_from.max(*slots.start())..=*slots.end();
            if removed.has_keys_in(slots.clone()) {
                let empty = || Box::new(Database::new(self.seed));
                let own = source.own.get_or_insert_with(empty);
                slots.for_each(|slot| own.put_table(slot, removed.take_table(slot)));
            }
        }
    }

    fn before_part_changes(
        &mut self,
        keyspace: &Keyspace,
        number: usize,
        key: Key<'_>,
        found: Option<&Entry>,
        part: &mut Part<'_, '_>,
    ) {
        // A value that is about to go should not have to wait for the end of the traversal.
        let len_min = if matches!(part, Part::All) {
            usize::MAX
        } else {
            self.large_len_min
        };
        self.before_change(keyspace, number, key, found, len_min);
        if let Some(large) = self.sources[number].large.get_mut(key.bytes) {
            self.large_bytes -= large.bytes();
            large.before_change(found, part);
            self.large_bytes += large.bytes();
        }
    }

    fn before_change(
        &mut self,
        keyspace: &Keyspace,
        number: usize,
        key: Key<'_>,
        found: Option<&Entry>,
        large_len_min: usize,
    ) {
        let source = &mut self.sources[number];
        if source.has_reached(key) {
            return;
        }
        let mark = Mark::new(key.place.hash, key.bytes);
        if source.is_passed(mark) {
            return;
        }
        source.pass(mark);
        if let Some(entry) = found {
            self.take(keyspace, number, entry, large_len_min);
        }
    }

    fn take(&mut self, keyspace: &Keyspace, number: usize, entry: &Entry, large_len_min: usize) {
        let database = DatabaseIndex(u32::try_from(number).expect("numbered by a u32"));
        match LargeKey::of(keyspace, database, entry, large_len_min) {
            Some(large) => drop(self.sources[number].large.insert(entry.key().into(), large)),
            None => {
                let (usage, loan) = (keyspace.access.usage(entry), keyspace.lend(database, entry));
                self.captured.take_with(database, entry, usage, loan);
            }
        }
        self.captured_count += 1;
        let left = &mut self.sources[number].keys_left;
        *left = left
            .checked_sub(1)
            .expect("no more keys are captured than there were");
    }

    fn next_piece(&mut self, keyspace: &Keyspace) -> Option<Piece> {
        let source = self.sources.iter_mut().find(|it| !it.large.is_empty())?;
        let (name, mut large) = source.large.pop_first()?;
        let key = Key {
            bytes: &name,
            place: place_of(self.seed, &name),
        };
        let place = source.places.get(key.place.slot);
        let database = place
            .map(|it| keyspace.database(it))
            .or(source.own.as_deref());
        self.large_bytes -= large.bytes();
        let piece = large.next_piece(database.and_then(|it| it.find(key)));
        if !large.is_complete() {
            self.large_bytes += large.bytes();
            source.large.insert(name, large);
        }
        Some(piece)
    }

    fn walk(&mut self, keyspace: &mut Keyspace, count: usize) -> Walk {
        let count = count.max(1);
        let budget = &mut Budget {
            count,
            bytes: count.saturating_mul(BYTES_PER_KEY),
        };
        while let Some(source) = self.sources.get_mut(self.at) {
            let Some(from) = source.next else {
                self.at += 1;
                continue;
            };
            let (last_slot, place) = source.places.range_of(slot_at(from));
            let end = position(last_slot + 1, 0);
            // Move it out temporarily so that `self` can be borrowed mutably.
            let own = source.own.take();
            let database = place.map(|it| keyspace.database(it)).or(own.as_deref());
            let next = database
                .filter(|it| it.has_keys_in(slot_at(from)..=last_slot))
                .and_then(|it| self.walk_database(keyspace, it, from, budget))
                .filter(|&next| next < end)
                .or((last_slot < LAST_SLOT).then_some(end));
            let source = &mut self.sources[self.at];
            source.next = next;
            match source.needs_database() {
                true => source.own = own,
                false => keyspace.discarded.extend(own.map(Discarded::database)),
            }
            if next.is_none() {
                source.passed = Table::new();
            }
            if budget.is_spent() {
                break;
            }
        }
        let is_done = self.sources.iter().all(|source| source.next.is_none());
        if is_done { Walk::Done } else { Walk::Underway }
    }

    fn walk_database(
        &mut self,
        keyspace: &Keyspace,
        database: &Database,
        from: u64,
        budget: &mut Budget,
    ) -> Option<u64> {
        let number = self.at;
        let seed = self.seed;
        database.walk(from, budget, &mut |entry| {
            let source = &mut self.sources[number];
            // Skip hashing the key in the common case that there are no marks.
            let is_passed = !source.passed.is_empty()
                && source.take_mark(Mark::new(seed.hash(entry.key()), entry.key()));
            if !is_passed {
                self.take(keyspace, number, entry, self.large_len_min);
            }
        })
    }
}

#[cfg(test)]
mod tests;
