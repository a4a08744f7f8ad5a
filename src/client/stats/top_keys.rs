//! [`TopKeys`]: the keys with the greatest sums of a weight, in bounded memory.
//!
//! This is the Space-Saving algorithm (Metwally et al., 2005), with evictions in batches. A new key
//! is assumed to have had as much weight as any evicted one, so a heavy key cannot be crowded out
//! by many light ones. Sums are exact until the first eviction, and never too high.

use std::cmp::Reverse;
use std::collections::HashMap;

/// The most keys that are tracked. Half of them are evicted at a time.
const KEYS_MAX: usize = 2048;
/// Longer keys are tracked and reported by their beginning.
const KEY_BYTES_MAX: usize = 1024;

#[derive(Debug, Default)]
pub(super) struct TopKeys {
    by_key: HashMap<Box<[u8]>, Weight>,
    /// The most weight that a key outside the table can have had.
    evicted_max: u64,
}

#[derive(Clone, Copy, Debug)]
struct Weight {
    /// The sum since the key entered the table.
    seen: u64,
    /// The most that it can have had before.
    unseen_max: u64,
}

impl Weight {
    const fn upper_bound(self) -> u64 {
        self.seen + self.unseen_max
    }
}

impl TopKeys {
    pub(super) fn add(&mut self, key: &[u8], weight: u64) {
        let key = key.get(..KEY_BYTES_MAX).unwrap_or(key);
        if let Some(known) = self.by_key.get_mut(key) {
            known.seen += weight;
            return;
        }
        if self.by_key.len() >= KEYS_MAX {
            self.evict_half();
        }
        let weight = Weight {
            seen: weight,
            unseen_max: self.evicted_max,
        };
        self.by_key.insert(key.into(), weight);
    }

    fn evict_half(&mut self) {
        let mut all: Vec<_> = self.by_key.drain().collect();
        let (_, (_, first_evicted), _) = all
            .select_nth_unstable_by_key(KEYS_MAX / 2, |(_, weight)| Reverse(weight.upper_bound()));
        self.evicted_max = self.evicted_max.max(first_evicted.upper_bound());
        all.truncate(KEYS_MAX / 2);
        self.by_key.extend(all);
    }

    /// The heaviest keys with their sums, heaviest first.
    pub(super) fn top(&self, count: usize) -> Vec<(&[u8], u64)> {
        let all = self
            .by_key
            .iter()
            .map(|(key, weight)| (&**key, weight.seen));
        let mut all: Vec<_> = all.collect();
        all.sort_unstable_by_key(|&(key, sum)| (Reverse(sum), key));
        all.truncate(count);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_turns_hot_late_displaces_the_earlier_ones() {
        let mut keys = TopKeys::default();
        for number in 0..KEYS_MAX {
            keys.add(format!("early{number}").as_bytes(), 10);
        }
        for number in 0..100 * KEYS_MAX {
            keys.add(format!("cold{number}").as_bytes(), 1);
            if number.is_multiple_of(256) {
                keys.add(b"hot", 1);
            }
            assert!(keys.by_key.len() <= KEYS_MAX);
        }
        assert_eq!(keys.top(1), [(&b"hot"[..], 800)]);
    }
}
