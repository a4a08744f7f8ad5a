//! `KeyGroups`: a union-find of the keys that must stay in one partition because a command uses
//! them together. All keys of a ledger count as its name.
//!
//! To bound memory it joins hash buckets rather than keys. Unrelated keys may therefore share a
//! group; another seed separates them.

use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use holdfast_engine::ledger::owner_of;

/// More buckets than any realistic file has joined keys. Each takes four bytes.
const BUCKETS_MAX: u64 = 1 << 28;
const BUCKETS_MIN: u64 = 1 << 10;

#[derive(Debug)]
pub(super) struct KeyGroups {
    hashing: FixedState,
    buckets_count: usize,
    /// Each bucket's parent index plus one, or 0 for a root. Allocated at the first join.
    next: Vec<u32>,
}

impl KeyGroups {
    /// Starts with no keys joined. The table takes an eighth to a quarter of `bytes_max`.
    pub(super) fn new(bytes_max: u64, seed: u64) -> Self {
        let buckets = (bytes_max / 16).clamp(BUCKETS_MIN, BUCKETS_MAX);
        let buckets = (buckets / 2).saturating_add(1).next_power_of_two();
        Self {
            hashing: FixedState::with_seed(seed),
            buckets_count: usize::try_from(buckets).unwrap_or(1 << 28),
            next: Vec::new(),
        }
    }

    /// Notes that a command acts on all of these keys.
    pub(super) fn join(&mut self, keys: &[&[u8]]) {
        let Some((first, others)) = keys.split_first() else {
            return;
        };
        for other in others {
            if self.next.is_empty() {
                self.next = vec![0; self.buckets_count];
            }
            let (one, other) = (self.root_of(first), self.root_of(other));
            if one != other {
                // Either root can be the parent: every lookup halves the path.
                self.next[other] = u32::try_from(one + 1).expect("there are fewer buckets");
            }
        }
    }

    /// Which of `count` partitions a key belongs to.
    pub(super) fn part_of(&mut self, key: &[u8], count: usize) -> usize {
        let root = self.root_of(key);
        let hash = self.hashing.hash_one(root as u64);
        usize::try_from(hash >> 32).unwrap_or(0) % count
    }

    fn root_of(&mut self, key: &[u8]) -> usize {
        let hash = self.hashing.hash_one(owner_of(key).unwrap_or(key));
        let mut at = usize::try_from(hash).unwrap_or(0) & (self.buckets_count - 1);
        let next = &mut self.next;
        while let Some(after) = step(next, at) {
            match step(next, after) {
                None => return after,
                Some(later) => {
                    next[at] = next[after];
                    at = later;
                }
            }
        }
        at
    }
}

fn step(next: &[u32], at: usize) -> Option<usize> {
    let next = next.get(at).copied().unwrap_or(0);
    usize::try_from(next).ok()?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn joined_keys_share_a_partition_and_others_are_spread() {
        let mut groups = KeyGroups::new(1 << 24, 1);
        let name = |number: u32| format!("key:{number}");
        for number in 0..100 {
            let (one, other) = (name(number), name(number + 1));
            groups.join(&[one.as_bytes(), other.as_bytes()]);
        }
        let parts: Vec<usize> = (0..2000)
            .map(|number| groups.part_of(name(number).as_bytes(), 16))
            .collect();
        let (met, others) = parts.split_at(101);
        assert!(met.iter().all(|part| *part == met[0]), "{met:?}");
        for part in 0..16 {
            let count = others.iter().filter(|one| **one == part).count();
            assert!((60..180).contains(&count), "{count} in part {part}");
        }
    }
}
