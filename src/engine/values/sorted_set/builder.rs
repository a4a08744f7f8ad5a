//! `SortedSetBuilder`: loads a sorted set from elements in any order. They go straight to their
//! final place, and only their ids are sorted, so a large set needs little memory beyond its own.

use super::elements::Elements;
use super::indexed::Indexed;
use super::{Form, SortedSet};
use crate::values::encodings::Encodings;

/// A sorted set that is being read.
pub(crate) struct SortedSetBuilder {
    elements: Elements,
    ids: Vec<u32>,
}

impl SortedSetBuilder {
    pub(crate) fn new(count_hint: usize) -> Self {
        Self {
            elements: Elements::with_capacity(count_hint),
            ids: Vec::with_capacity(count_hint),
        }
    }

    pub(crate) fn add(&mut self, member: &[u8], score: f64) {
        // The sum turns -0.0 into 0.0.
        self.ids.push(self.elements.insert(score + 0.0, member));
    }

    /// `None` if a member came twice or a score is NaN.
    pub(crate) fn finish(self, encodings: &Encodings) -> Option<SortedSet> {
        let Self { elements, mut ids } = self;
        if ids.len() <= encodings.zset_max_listpack_entries {
            return SortedSet::from_elements(elements.iter().collect(), encodings);
        }
        if ids.iter().any(|&id| elements.score(id).is_nan()) {
            return None;
        }
        ids.sort_unstable_by(|&one, &two| {
            let by_score = elements.score(one).total_cmp(&elements.score(two));
            by_score.then_with(|| elements.member(one).cmp(elements.member(two)))
        });
        let indexed = Indexed::from_sorted_ids(elements, ids, encodings.seed)?;
        Some(SortedSet {
            form: Form::Indexed(Box::new(indexed)),
        })
    }
}

impl std::fmt::Debug for SortedSetBuilder {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SortedSetBuilder({} elements)", self.ids.len())
    }
}
