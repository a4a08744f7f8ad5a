//! The deadlines of the elements of a table, indexed by name and by time.
//!
//! `by_time` has one mark for each element of `by_name`. An element costs its name, a 12-byte
//! header, a table slot and its mark.

use super::by_time::{ByTime, Mark};
use crate::hashing::HashSeed;
use crate::packed::Packed;
use crate::relocate::Mover;
use crate::table::{SharedTable, hash_at};

/// A deadline followed by the element's name.
type Deadline = Packed<i64>;

/// The deadlines of a hash's fields or a set's members.
#[derive(Clone, Debug)]
pub(in crate::values) struct Deadlines {
    by_name: SharedTable<Deadline>,
    by_time: ByTime,
    seed: HashSeed,
    /// Bytes of the names' own allocations.
    bytes: usize,
    /// See [`super::Ttls::noted_ms`].
    pub(in crate::values) noted_ms: Option<i64>,
}

impl Deadlines {
    pub(in crate::values) fn new(seed: HashSeed) -> Self {
        Self {
            by_name: SharedTable::new(),
            by_time: ByTime::default(),
            seed,
            bytes: 0,
            noted_ms: None,
        }
    }

    pub(in crate::values) const fn table(&self) -> &SharedTable<Deadline> {
        &self.by_name
    }

    pub(in crate::values) fn len(&self) -> usize {
        self.by_name.len()
    }

    pub(in crate::values) fn get(&self, name: &[u8]) -> Option<i64> {
        let hash = self.seed.hash(name);
        let found = self.by_name.get(hash, |element| element.bytes() == name)?;
        Some(*found.header())
    }

    pub(in crate::values) fn iter(&self) -> impl Iterator<Item = (&[u8], i64)> {
        self.by_name.iter().map(|it| (it.bytes(), *it.header()))
    }

    /// The earliest deadline. A captured copy has to search for it.
    pub(super) fn first(&self) -> Option<i64> {
        match self.by_time.iter().next() {
            None if self.len() > 0 => self.iter().map(|(_, at_ms)| at_ms).min(),
            mark => mark.map(Mark::at_ms),
        }
    }

    /// The latest deadline.
    pub(super) fn last(&self) -> Option<i64> {
        self.by_time.iter().next_back().map(Mark::at_ms)
    }

    /// Takes time linear in its result.
    pub(super) fn due_count(&self, now_ms: i64, count_max: usize) -> usize {
        self.due(now_ms).take(count_max).count()
    }

    fn due(&self, now_ms: i64) -> impl Iterator<Item = Mark> {
        let marks = self.by_time.iter();
        marks.take_while(move |mark| mark.at_ms() <= now_ms)
    }

    /// Visits at least the names that [`Self::take_due`] would return.
    pub(in crate::values) fn for_each_due(
        &self,
        now_ms: i64,
        count_max: usize,
        visit: &mut dyn FnMut(&[u8]),
    ) {
        for mark in self.due(now_ms).take(count_max) {
            // Accepting none makes the lookup offer all elements at this position.
            self.by_name.get(hash_at(mark.position()), |element| {
                if mark_of(element, self.seed) == mark {
                    visit(element.bytes());
                }
                false
            });
        }
    }

    pub(in crate::values) fn insert(&mut self, name: &[u8], at_ms: i64) {
        let (seed, hash) = (self.seed, self.seed.hash(name));
        match self.by_name.get_mut(hash, |known| known.bytes() == name) {
            Some(known) => {
                let old_ms = std::mem::replace(known.header_mut(), at_ms);
                self.by_time.remove(Mark::new(old_ms, hash));
            }
            None => {
                let element = Packed::new(at_ms, &[name]);
                self.bytes += element.allocated_bytes();
                self.by_name
                    .insert_unique(hash, element, |it| seed.hash(it.bytes()));
            }
        }
        self.by_time.insert(Mark::new(at_ms, hash));
    }

    /// Returns whether the element had a deadline.
    pub(in crate::values) fn remove(&mut self, name: &[u8]) -> bool {
        let hash = self.seed.hash(name);
        self.take(hash, |element| element.bytes() == name).is_some()
    }

    /// Removes up to `count_max` deadlines that have passed, the earliest first, and returns their names.
    pub(in crate::values) fn take_due(&mut self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>> {
        let seed = self.seed;
        let take_first = || {
            let mark = self.due(now_ms).next()?;
            let element = self.take(hash_at(mark.position()), |it| mark_of(it, seed) == mark);
            Some(element.expect("each mark has an element").bytes().into())
        };
        std::iter::from_fn(take_first).take(count_max).collect()
    }

    fn take(&mut self, hash: u64, is_it: impl FnMut(&Deadline) -> bool) -> Option<Deadline> {
        let seed = self.seed;
        let element = self
            .by_name
            .remove(hash, is_it, |element| seed.hash(element.bytes()))?;
        self.bytes -= element.allocated_bytes();
        self.by_time.remove(Mark::new(*element.header(), hash));
        Some(element)
    }

    pub(in crate::values) fn allocated_bytes(&self) -> usize {
        self.by_name.allocated_bytes() + self.bytes + self.len() * size_of::<Mark>()
    }

    /// A copy that shares `by_name` and omits `by_time`.
    pub(in crate::values) fn to_captured(&self) -> Self {
        Self {
            by_name: self.by_name.clone(),
            bytes: self.bytes,
            ..Self::new(self.seed)
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(in crate::values) fn unshare(&mut self) {
        self.by_name.unshare();
    }

    pub(in crate::values) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.by_name.relocate_start(mover);
        self.by_time.relocate(mover);
    }
}

fn mark_of(element: &Deadline, seed: HashSeed) -> Mark {
    Mark::new(*element.header(), seed.hash(element.bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_come_out_in_the_order_of_their_deadlines() {
        let mut deadlines = Deadlines::new(HashSeed(3));
        let time_of = |number: i64| number * 7919 % 500;
        for number in 0..5_000 {
            deadlines.insert(number.to_string().as_bytes(), time_of(number));
        }
        deadlines.insert(b"0", i64::MAX);
        assert!(deadlines.remove(b"1") && !deadlines.remove(b"1"));
        assert_eq!(
            (deadlines.len(), deadlines.get(b"0")),
            (4_999, Some(i64::MAX))
        );
        assert_eq!(deadlines.due_count(1, usize::MAX), 19);
        assert_eq!(deadlines.to_captured().first(), Some(0));
        let mut announced = Vec::<Box<[u8]>>::new();
        deadlines.for_each_due(999, usize::MAX, &mut |name| announced.push(name.into()));
        let due = deadlines.take_due(999, usize::MAX);
        assert_eq!((due.len(), &due), (4_998, &announced));
        let numbers = due
            .iter()
            .map(|name| crate::number::parse_i64(name).unwrap());
        assert!(numbers.map(time_of).is_sorted());
        deadlines.remove(b"0");
        assert_eq!((deadlines.bytes, deadlines.first()), (0, None));
    }
}
