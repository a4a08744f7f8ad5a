//! `BySlot`: a value for each hash slot, stored by ranges.

use std::ops::RangeInclusive;

use crate::slots::LAST_SLOT;

/// Ascending ranges that cover all slots, each as its last slot and its value.
#[derive(Debug)]
pub(super) struct BySlot<T>(Vec<(u16, T)>);

impl<T: Copy> BySlot<T> {
    pub(super) fn all(value: T) -> Self {
        Self(vec![(LAST_SLOT, value)])
    }

    pub(super) fn get(&self, slot: u16) -> T {
        self.range_of(slot).1
    }

    /// The last slot and the value of the range that contains `slot`.
    pub(super) fn range_of(&self, slot: u16) -> (u16, T) {
        self.0[self.0.partition_point(|&(last, _)| last < slot)]
    }

    /// Gives `slots` one value, and returns the values that they had.
    pub(super) fn replace(
        &mut self,
        slots: RangeInclusive<u16>,
        value: T,
    ) -> Vec<(RangeInclusive<u16>, T)> {
        let (mut first, last) = slots.into_inner();
        let start = first.checked_sub(1).map_or(0, |it| self.split_after(it));
        let end = self.split_after(last);
        let old = self.0.splice(start..end, [(last, value)]);
        old.map(|(last, value)| (std::mem::replace(&mut first, last + 1)..=last, value))
            .collect()
    }

    /// Makes a range end at `slot`. Returns the index of the next one.
    fn split_after(&mut self, slot: u16) -> usize {
        let index = self.0.partition_point(|&(last, _)| last < slot);
        let (last, value) = self.0[index];
        if last != slot {
            self.0.insert(index, (slot, value));
        }
        index + 1
    }
}
