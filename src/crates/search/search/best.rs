//! Selects a range of ranks in linear time, and sorts only that range.

use std::cmp::Ordering;
use std::ops::Range;

use crate::error::SearchError;
use crate::limits::Budget;

/// What it costs to keep an item that precedes the range, and to sort one within it.
const SKIP_STEPS: usize = 20;
const SORT_STEPS: usize = 50;

/// The items that have certain ranks among those offered. No two may compare as equal.
pub(crate) struct Best<T, C> {
    compare: C,
    ranks: Range<usize>,
    kept: Vec<T>,
    /// The best item that was dropped. Only better ones are kept.
    bound: Option<T>,
}

impl<T, C: Fn(&T, &T) -> Ordering> Best<T, C> {
    pub(crate) fn new(
        ranks: Range<usize>,
        budget: &mut Budget,
        compare: C,
    ) -> Result<Self, SearchError> {
        budget.spend(ranks.start * SKIP_STEPS + ranks.len() * SORT_STEPS)?;
        Ok(Self {
            compare,
            ranks,
            kept: Vec::new(),
            bound: None,
        })
    }

    /// About how often an item is compared.
    pub(crate) fn comparisons_count(&self) -> usize {
        2 + self.ranks.end.max(1).ilog2() as usize
    }

    pub(crate) fn offer(&mut self, item: T) {
        if self
            .bound
            .as_ref()
            .is_none_or(|it| (self.compare)(&item, it).is_lt())
        {
            self.kept.push(item);
            if self.kept.len() > 2 * self.ranks.end + 64 {
                let dropped = self.drain_from(self.ranks.end).next();
                self.bound = dropped;
            }
        }
    }

    pub(crate) fn into_sorted(mut self) -> Vec<T> {
        self.drain_from(self.ranks.end).for_each(drop);
        let mut items: Vec<T> = self.drain_from(self.ranks.start).collect();
        items.sort_unstable_by(self.compare);
        items
    }

    /// Removes the item with this rank, which comes first, and all worse ones.
    fn drain_from(&mut self, rank: usize) -> impl Iterator<Item = T> {
        if rank < self.kept.len() {
            self.kept.select_nth_unstable_by(rank, &self.compare);
        }
        self.kept.drain(rank.min(self.kept.len())..)
    }
}
