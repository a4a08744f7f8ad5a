//! Key counts per hash slot and per group of slots, used by RANDOMKEY, eviction and SCAN. Finding
//! the slot of the n-th key takes a few dozen steps. Counting a new key takes three, without a
//! branch.

/// Number of hash slots.
pub const SLOTS: usize = 16_384;

/// The base-2 logarithm of the slots per counter at each level, coarsest first.
const LEVEL_BITS: [u32; 3] = [9, 4, 0];

/// Counts by slot and by group of slots.
#[derive(Debug)]
pub(super) struct SlotCounts {
    levels: [Box<[u32]>; LEVEL_BITS.len()],
    total: usize,
}

impl Default for SlotCounts {
    fn default() -> Self {
        Self {
            levels: LEVEL_BITS.map(|bits| vec![0; SLOTS >> bits].into_boxed_slice()),
            total: 0,
        }
    }
}

impl SlotCounts {
    pub(super) const fn total(&self) -> usize {
        self.total
    }

    pub(super) fn increase(&mut self, slot: u16) {
        self.total += 1;
        self.change(slot, 1);
    }

    pub(super) fn decrease(&mut self, slot: u16) {
        assert!(
            self.total > 0,
            "slot {slot} lost a key that was not counted"
        );
        self.total -= 1;
        self.change(slot, u32::MAX); // wraps: minus one
    }

    pub(super) fn resize(&mut self, slot: u16, old_len: usize, new_len: usize) {
        self.total = self.total - old_len + new_len;
        self.change(slot, new_len.wrapping_sub(old_len) as u32);
    }

    /// Adds the counts of other keys.
    pub(super) fn add(&mut self, other: &Self) {
        self.total += other.total;
        for (own, theirs) in self.levels.iter_mut().zip(&other.levels) {
            for (count, more) in own.iter_mut().zip(theirs) {
                *count += more;
            }
        }
    }

    fn change(&mut self, slot: u16, by: u32) {
        for (counts, bits) in self.levels.iter_mut().zip(LEVEL_BITS) {
            let count = &mut counts[usize::from(slot) >> bits];
            *count = count.wrapping_add(by);
        }
    }

    /// The slot that holds the key number `nth`, counted through the slots from 0.
    pub(super) fn slot_of_nth(&self, nth: usize) -> Option<u16> {
        let mut left = nth;
        let mut slot = 0;
        for (counts, bits) in self.levels.iter().zip(LEVEL_BITS) {
            while let Some(behind) = left.checked_sub(*counts.get(slot >> bits)? as usize) {
                left = behind;
                slot += 1 << bits;
            }
        }
        u16::try_from(slot).ok()
    }

    pub(super) fn of(&self, slot: u16) -> u32 {
        self.levels[LEVEL_BITS.len() - 1][usize::from(slot)]
    }

    /// The first slot from `slot` on that holds more keys than in all `parts`. Each counts others of its keys.
    pub(super) fn next_with_more_than(&self, parts: &[&Self], slot: u16) -> Option<u16> {
        // Each step passes the largest group without such a slot that the slot is in.
        let mut at = usize::from(slot);
        while at < SLOTS {
            let has_none = |&(level, bits): &(usize, u32)| {
                let count = |it: &&Self| it.levels[level][at >> bits];
                count(&self) <= parts.iter().map(count).sum::<u32>()
            };
            match LEVEL_BITS.into_iter().enumerate().find(has_none) {
                Some((_, bits)) => at = ((at >> bits) + 1) << bits,
                None => return u16::try_from(at).ok(),
            }
        }
        None
    }

    /// The first slot from `slot` on that holds a key.
    pub(super) fn next_occupied(&self, slot: u16) -> Option<u16> {
        self.next_with_more_than(&[], slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::random_tests::Random;

    #[test]
    fn the_next_occupied_slot_is_that_of_the_next_key() {
        let (mut random, mut counts) = (Random(0x5eed), SlotCounts::default());
        for added_count in [0, 1, 10, 300, 20_000] {
            for _ in 0..added_count {
                counts.increase(random.index(SLOTS) as u16);
            }
            let mut before_count = 0;
            for slot in 0..SLOTS as u16 {
                let want = counts.slot_of_nth(before_count);
                assert_eq!(counts.next_occupied(slot), want, "{added_count} {slot}");
                before_count += counts.of(slot) as usize;
            }
            assert_eq!(counts.next_occupied(SLOTS as u16), None);
        }
    }

    #[test]
    fn the_nth_key_is_found_in_its_slot() {
        let mut counts = SlotCounts::default();
        for slot in [0, 0, 5, 16_383, 5, 7] {
            counts.increase(slot);
        }
        let slots: Vec<_> = (0..7).map(|nth| counts.slot_of_nth(nth)).collect();
        let want = [0, 0, 5, 5, 7, 16_383].map(Some);
        assert_eq!(slots, [&want[..], &[None]].concat());
        assert_eq!(counts.next_occupied(6), Some(7));
        counts.decrease(7);
        assert_eq!(counts.next_occupied(6), Some(16_383));
    }
}
