//! The expiry times (deadlines) of the fields of a table, indexed by field and by time.
//!
//! `by_time` holds exactly the deadlines of `by_field`, each with the hash of its field name. A
//! field costs its name, a 12-byte header, a table slot and 16 bytes in `by_time`.

use std::collections::BTreeSet;

use crate::hashing::HashSeed;
use crate::packed::Packed;
use crate::relocate::{Block, Mover};
use crate::table::SharedTable;

/// A deadline followed by the field name.
type Deadline = Packed<i64>;

/// The items that fit in one node of a `BTreeSet`.
const NODE_COUNT_MAX: usize = 11;

/// The deadlines of a hash's fields.
#[derive(Clone, Debug)]
pub(super) struct Deadlines {
    by_field: SharedTable<Deadline>,
    by_time: BTreeSet<(i64, u64)>,
    seed: HashSeed,
    /// Bytes of the names' own allocations.
    bytes: usize,
}

impl Deadlines {
    pub(super) fn new(seed: HashSeed) -> Self {
        Self {
            by_field: SharedTable::new(),
            by_time: BTreeSet::new(),
            seed,
            bytes: 0,
        }
    }

    pub(super) const fn seed(&self) -> HashSeed {
        self.seed
    }

    pub(super) fn len(&self) -> usize {
        self.by_field.len()
    }

    pub(super) fn get(&self, name: &[u8]) -> Option<i64> {
        let hash = self.seed.hash(name);
        let found = self.by_field.get(hash, |field| field.bytes() == name)?;
        Some(*found.header())
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], i64)> {
        self.by_field
            .iter()
            .map(|field| (field.bytes(), *field.header()))
    }

    /// The earliest deadline.
    pub(super) fn first(&self) -> Option<i64> {
        self.by_time.first().map(|&(at_ms, _)| at_ms)
    }

    /// Whether more than `count` fields have expired. Takes time linear in `count`.
    pub(super) fn are_more_due_than(&self, count: usize, now_ms: i64) -> bool {
        let mut due = self.by_time.range(..=(now_ms, u64::MAX));
        self.len() > count && due.nth(count).is_some()
    }

    /// The number of fields that are due. Takes time linear in that number.
    pub(super) fn due_count(&self, now_ms: i64) -> usize {
        if self.by_time.len() == self.len() {
            return self.by_time.range(..=(now_ms, u64::MAX)).count();
        }
        // Two fields share a `by_time` entry, or this is a copy without `by_time`.
        self.iter().filter(|&(_, at_ms)| at_ms <= now_ms).count()
    }

    /// Visits at least the names that `count_max` calls of [`Self::take_due`] would return.
    pub(super) fn for_each_due(&self, now_ms: i64, count_max: usize, visit: &mut dyn FnMut(&[u8])) {
        for &(at_ms, hash) in self.by_time.range(..=(now_ms, u64::MAX)).take(count_max) {
            // Accepting none makes the lookup offer all fields with this hash.
            self.by_field.get(hash, |field| {
                if *field.header() == at_ms {
                    visit(field.bytes());
                }
                false
            });
        }
    }

    /// The latest deadline.
    pub(super) fn last(&self) -> Option<i64> {
        self.by_time.last().map(|&(at_ms, _)| at_ms)
    }

    pub(super) fn insert(&mut self, name: &[u8], at_ms: i64) {
        self.remove(name);
        let (seed, hash) = (self.seed, self.seed.hash(name));
        let field = Packed::new(at_ms, &[name]);
        self.bytes += field.allocated_bytes();
        self.by_field
            .insert_unique(hash, field, |field| seed.hash(field.bytes()));
        self.by_time.insert((at_ms, hash));
    }

    pub(super) fn remove(&mut self, name: &[u8]) {
        let hash = self.seed.hash(name);
        self.take(hash, |field| field.bytes() == name);
    }

    /// Removes the earliest deadline if it has passed, and returns the field name.
    pub(super) fn take_due(&mut self, now_ms: i64) -> Option<Box<[u8]>> {
        let &(at_ms, hash) = self.by_time.first()?;
        if at_ms > now_ms {
            return None;
        }
        let seed = self.seed;
        let field = self.take(hash, |field| {
            *field.header() == at_ms && seed.hash(field.bytes()) == hash
        });
        let field = field.expect("each deadline in the order is that of a field");
        Some(field.bytes().into())
    }

    fn take(&mut self, hash: u64, is_it: impl FnMut(&Deadline) -> bool) -> Option<Deadline> {
        let seed = self.seed;
        let field = self
            .by_field
            .remove(hash, is_it, |field| seed.hash(field.bytes()))?;
        self.bytes -= field.allocated_bytes();
        // Fields with the same hash and deadline share one `by_time` entry.
        let at_ms = *field.header();
        let is_shared = self
            .by_field
            .get(hash, |other| {
                *other.header() == at_ms && seed.hash(other.bytes()) == hash
            })
            .is_some();
        if !is_shared {
            self.by_time.remove(&(at_ms, hash));
        }
        Some(field)
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        let order = self.by_time.len() * size_of::<(i64, u64)>();
        self.by_field.allocated_bytes() + self.bytes + order
    }

    /// A copy that shares `by_field` and omits `by_time`.
    pub(super) fn to_captured(&self) -> Self {
        Self {
            by_field: self.by_field.clone(),
            by_time: BTreeSet::new(),
            seed: self.seed,
            bytes: self.bytes,
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        self.by_field.unshare();
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.by_field.relocate_start(mover);
        if self.by_time.len() <= NODE_COUNT_MAX {
            mover.offer(
                &mut self.by_time,
                |it| Block::of(it.first()?),
                |it| *it = it.clone(),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_come_out_in_the_order_of_their_deadlines() {
        let mut deadlines = Deadlines::new(HashSeed(3));
        for number in 0..500_i64 {
            deadlines.insert(number.to_string().as_bytes(), (number * 7919) % 500);
        }
        deadlines.insert(b"0", 1000);
        deadlines.remove(b"1");
        assert_eq!((deadlines.len(), deadlines.get(b"0")), (499, Some(1000)));
        let mut before = i64::MIN;
        let due: Vec<_> = std::iter::from_fn(|| {
            let first = deadlines.first();
            let name = deadlines.take_due(999)?;
            assert!(first >= Some(before));
            before = first.unwrap_or(0);
            Some(name)
        })
        .collect();
        assert_eq!((due.len(), deadlines.first()), (498, Some(1000)));
        deadlines.remove(b"0");
        assert_eq!((deadlines.bytes, deadlines.by_time.len()), (0, 0));
    }
}
