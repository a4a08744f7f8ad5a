//! `SortedSetBuilder`: builds a sorted set in bulk, from elements in any order. They go straight to
//! their final place, and only their ids are sorted, once. A large set therefore needs little
//! memory beyond its own.

use holdfast_formats::DecimalBuffer;

use super::elements::Elements;
use super::indexed::Indexed;
use super::{Form, Inserted, Iter, SortedSet};
use crate::hashing::HashSeed;
use crate::table::Table;
use crate::values::encodings::Encodings;

/// The elements and the hash index of a sorted set, which has no order yet.
pub(crate) struct SortedSetBuilder {
    elements: Elements,
    index: Table<u32>,
    seed: HashSeed,
    is_valid: bool,
}

impl SortedSetBuilder {
    /// The hint may be untrusted: it reserves a few kilobytes at most.
    pub(crate) fn new(count_hint: usize, seed: HashSeed) -> Self {
        Self {
            elements: Elements::with_capacity(count_hint),
            index: Table::with_capacity(count_hint),
            seed,
            is_valid: true,
        }
    }

    /// Adds a member that must be new.
    pub(crate) fn add(&mut self, member: &[u8], score: f64) {
        self.is_valid &= self.insert(member, score) == Inserted::Added;
    }

    /// Adds elements of another set.
    pub(super) fn add_all(&mut self, elements: Iter<'_>) {
        for (member, score) in elements {
            self.add(member.to_bytes(&mut DecimalBuffer::new()), score);
        }
    }

    /// See [`SortedSet::insert`].
    pub(super) fn insert(&mut self, member: &[u8], score: f64) -> Inserted {
        self.is_valid &= !score.is_nan();
        // The sum turns -0.0 into 0.0.
        let score = score + 0.0;
        let hash = self.seed.hash(member);
        match self.find(hash, member) {
            Some(id) if self.elements.score(id) == score => Inserted::Same,
            Some(id) => {
                self.elements.set_score(id, score);
                Inserted::Updated
            }
            None => {
                let id = self.elements.insert(score, member);
                let rehash = |&other: &u32| self.seed.hash(self.elements.member(other));
                let warm = |&other: &u32| self.elements.get(other).1.warm();
                self.index.insert_paced(hash, id, 0, warm, rehash);
                Inserted::Added
            }
        }
    }

    pub(super) fn score(&self, member: &[u8]) -> Option<f64> {
        let id = self.find(self.seed.hash(member), member)?;
        Some(self.elements.score(id))
    }

    /// `None` if a member was added twice or a score is NaN.
    pub(crate) fn finish(self, encodings: &Encodings) -> Option<SortedSet> {
        let is_short =
            |(member, _): (&[u8], f64)| member.len() <= encodings.zset_max_listpack_value;
        let is_small = self.index.len() <= encodings.zset_max_listpack_entries
            && self.elements.iter().all(is_short);
        if self.is_valid && is_small {
            return SortedSet::from_elements(self.elements.iter().collect(), encodings);
        }
        Some(SortedSet {
            form: Form::Indexed(Box::new(self.finish_indexed()?)),
        })
    }

    /// Like [`Self::finish`], but always in the large encoding.
    pub(super) fn finish_indexed(self) -> Option<Indexed> {
        self.is_valid
            .then(|| Indexed::from_unordered(self.elements, self.index, self.seed))
    }

    fn find(&self, hash: u64, member: &[u8]) -> Option<u32> {
        let is_member = |&id: &u32| self.elements.member(id) == member;
        self.index.get(hash, is_member).copied()
    }
}

impl std::fmt::Debug for SortedSetBuilder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SortedSetBuilder({} elements)", self.index.len())
    }
}
