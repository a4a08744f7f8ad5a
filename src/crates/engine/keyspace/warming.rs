//! Prefetches the keys of upcoming commands into the CPU caches, for pipelines and replay.
//!
//! A single lookup waits for four or five dependent memory accesses. Here each of these steps is a
//! separate loop over all keys. The loops are short and branch-free, so that their accesses
//! overlap.

use std::hint::black_box;

use smallvec::SmallVec;

use super::{DatabaseIndex, Entry, Key, KeyHash, Keyspace};
use crate::packed::prefetch;

/// A database with fewer keys fits in the CPU caches, so it is not prefetched.
const KEYS_WARMED_MIN: usize = 4096;

/// The maximum number of keys that one call of [`Keyspace::warm`] prefetches.
pub const KEYS_WARMED_AT_ONCE: usize = 16;

impl Keyspace {
    /// Prefetches these keys. Has no visible side effects.
    pub fn warm<'k>(&self, index: DatabaseIndex, keys: impl Iterator<Item = &'k [u8]>) {
        self.warm_places(index, keys.map(|key| self.key(key).place));
    }

    /// Hashes keys that a command is about to use, and prefetches them.
    pub(crate) fn warm_keys<'k>(
        &self,
        index: DatabaseIndex,
        names: impl Iterator<Item = &'k [u8]>,
    ) -> SmallVec<Key<'k>, KEYS_WARMED_AT_ONCE> {
        let keys: SmallVec<_, _> = names.map(|name| self.key(name)).collect();
        self.warm_places(index, keys.iter().map(|key: &Key<'_>| key.place));
        keys
    }

    fn warm_places(&self, index: DatabaseIndex, keys: impl Iterator<Item = KeyHash>) {
        let database = self.database(index);
        if database.len() < KEYS_WARMED_MIN {
            return;
        }
        let mut places: SmallVec<_, KEYS_WARMED_AT_ONCE> = SmallVec::new();
        for KeyHash { slot, hash } in keys.take(KEYS_WARMED_AT_ONCE) {
            if let Some(table) = database.table(slot) {
                places.push((table, hash));
            }
        }
        // Keep this separate from the hashing loop. A prefetch stalls on a TLB miss, and those
        // stalls overlap only if the prefetches are close together.
        for &(table, hash) in &places {
            self.dirty.warm(index, hash);
            prefetch(table);
        }
        for &(table, hash) in &places {
            table.warm(hash);
        }
        let mut entries: SmallVec<&Entry, KEYS_WARMED_AT_ONCE> = SmallVec::new();
        for &(table, hash) in &places {
            // Skip the key comparison: the first hash match is most likely the right entry.
            if let Some(entry) = table.get(hash, |_| true) {
                prefetch(entry);
                entries.push(entry);
            }
        }
        for entry in &entries {
            entry.warm();
        }
        black_box(
            entries
                .iter()
                .fold(0, |seen, entry| seen | entry.first_byte()),
        );
    }
}
