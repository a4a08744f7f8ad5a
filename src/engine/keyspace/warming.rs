//! Prefetches the keys of upcoming commands into the CPU caches, for pipelines and replay.
//!
//! A single lookup waits for four or five dependent memory accesses. Here each of these steps is a
//! separate loop over all keys. The loops are short and branch-free, so that their accesses
//! overlap.

use std::hint::black_box;

use smallvec::SmallVec;

use super::{DatabaseIndex, Entry, KeyHash, Keyspace};
use crate::packed::prefetch;

/// Below so many keys a database's tables and entries are in the caches anyway.
const KEYS_WARMED_MIN: usize = 4096;

/// Most keys that [`Keyspace::warm`] looks at.
pub const KEYS_WARMED_AT_ONCE: usize = 16;

impl Keyspace {
    /// Fetches the memory of these keys. Changes and notes nothing.
    pub fn warm<'k>(&self, index: DatabaseIndex, keys: impl Iterator<Item = &'k [u8]>) {
        let database = self.database(index);
        if database.len() < KEYS_WARMED_MIN {
            return;
        }
        let mut places: SmallVec<[_; KEYS_WARMED_AT_ONCE]> = SmallVec::new();
        for key in keys.take(KEYS_WARMED_AT_ONCE) {
            let KeyHash { slot, hash } = self.key(key).place;
            if let Some(table) = database.table(slot) {
                places.push((table, hash));
            }
        }
        // Not between two hashes: a prefetch waits for its page's address, and those waits overlap only if they are close.
        for &(table, hash) in &places {
            self.dirty.warm(index, hash);
            prefetch(table);
        }
        for &(table, hash) in &places {
            table.warm(hash);
        }
        let mut entries: SmallVec<[&Entry; KEYS_WARMED_AT_ONCE]> = SmallVec::new();
        for &(table, hash) in &places {
            // Most likely the key's, by its hash alone.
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
