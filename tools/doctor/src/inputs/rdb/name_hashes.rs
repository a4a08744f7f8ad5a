//! `NameHashes`: detects duplicate keys by hashes of their names, for `check` and conversions.
//!
//! It takes eight bytes per key, and a quarter more while its tables grow. Two different names
//! collide in one of 37 million files of a million keys.

use super::digest::hash_of;

/// Duplicate detection covers only this many keys.
pub(crate) const TOLD_APART_MAX: usize = 14_000_000;
/// The memory needed for `TOLD_APART_MAX` hashes.
pub(crate) const HASHES_BYTES_MAX: u64 = 10 * TOLD_APART_MAX as u64;
/// Hashes are split into tables by their first byte, so that each table can grow and be sorted
/// within the CPU cache.
const TABLES: usize = 256;

/// The hashes of names so far.
#[derive(Debug)]
pub(crate) struct NameHashes {
    tables: Vec<Vec<u64>>,
    count: usize,
}

impl Default for NameHashes {
    fn default() -> Self {
        Self {
            tables: vec![Vec::new(); TABLES],
            count: 0,
        }
    }
}

impl NameHashes {
    /// Reserves capacity for `keys` more names.
    pub(crate) fn reserve(&mut self, keys: usize) {
        let room = TOLD_APART_MAX.saturating_sub(self.count);
        // Allow four standard deviations above the mean table size.
        let share = keys.min(room) / TABLES;
        let share = share + 4 * share.isqrt();
        for table in &mut self.tables {
            table.reserve_exact(share);
        }
    }

    /// Adds a key name. Returns false, without adding it, once the limit is reached.
    pub(crate) fn add(&mut self, database: u64, name: &[u8]) -> bool {
        if self.count == TOLD_APART_MAX {
            return false;
        }
        self.count += 1;
        let hash = hash_of(&(database, name));
        let [first, ..] = hash.to_be_bytes();
        if let Some(table) = self.tables.get_mut(usize::from(first)) {
            if table.len() == table.capacity() {
                table.reserve_exact(table.len() / 4 + 64);
            }
            table.push(hash);
        }
        true
    }

    /// Whether any hash occurs twice.
    pub(crate) fn any_twice(self) -> bool {
        self.tables.into_iter().any(|mut table| {
            table.sort_unstable();
            table.array_windows().any(|[one, two]| one == two)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_names_are_detected_per_database() {
        let hashes_of = |again: u64| {
            let mut hashes = NameHashes::default();
            hashes.reserve(1000);
            for number in 0..100_000u64 {
                assert!(hashes.add(0, &number.to_le_bytes()));
            }
            assert!(hashes.add(again, &7u64.to_le_bytes()));
            hashes
        };
        assert!(hashes_of(0).any_twice());
        assert!(!hashes_of(1).any_twice());
    }
}
