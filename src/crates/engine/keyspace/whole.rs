//! Changes of whole databases: flushing, swapping and reseeding. They cannot be undone.

use super::database::{self, Database};
use super::{DatabaseIndex, Key, Keyspace, Mode, Touch, indexing};
use crate::hashing::HashSeed;

impl Keyspace {
    /// Marks every key as dirty. Signals a watched or awaited key of these databases if any of them
    /// holds a key of that name.
    fn mark_databases_changed(&mut self, indexes: &[DatabaseIndex]) {
        self.changes_count += 1;
        self.end_slot_copy();
        for index in indexes {
            self.dirty.note_unnamed_changes(*index);
        }
        if self.mode != Mode::Execute {
            return;
        }
        assert!(self.undo_log.is_none(), "whole databases cannot be undone");
        self.dirty.mark_all();
        self.changed.note_all();
        let (databases, seed) = (&self.databases, self.seed);
        let expiry_ms = self.expiry_ms();
        // Expired keys count too: a blocked command then finds the key and removes it.
        let touch_of = |name: &[u8]| {
            let key = Key {
                bytes: name,
                place: database::place_of(seed, name),
            };
            let mut found = indexes
                .iter()
                .filter_map(|index| databases[index.0 as usize].find(key))
                .peekable();
            found
                .peek()
                .is_some()
                .then(|| Touch::of_change(found, expiry_ms))
        };
        for &index in indexes {
            self.interest.touch_database(index, touch_of);
        }
    }

    /// Invalidates all client-side caches. As in Redis, even flushing an empty database does so.
    pub(crate) fn note_flush(&mut self) {
        if self.mode == Mode::Execute {
            self.changed.note_all();
        }
    }

    /// Empties one database; returns how many keys it held.
    pub(crate) fn flush(&mut self, index: DatabaseIndex) -> usize {
        self.mark_databases_changed(&[index]);
        self.capture_flush(index);
        let empty = Database::new(self.seed);
        let old = std::mem::replace(self.database_mut(index), empty);
        let count = old.len();
        if index == crate::search::DATABASE {
            self.replace_indexes(indexing::Indexes::default());
        }
        self.let_go(index, old);
        count
    }

    /// Changes the hash seed. Used when an empty node joins a cluster.
    ///
    /// # Panics
    /// The seed differs and the keyspace holds keys, which lookups would no longer find.
    pub fn reseed(&mut self, seed: HashSeed) {
        if seed == self.seed {
            return;
        }
        for number in 0..self.allocated_databases_count() {
            assert!(
                self.len(DatabaseIndex(number)) == 0,
                "a keyspace with keys keeps its seed"
            );
        }
        self.seed = seed;
        self.encodings.seed = seed;
        self.reset();
    }

    /// Exchanges two databases.
    pub(crate) fn swap(&mut self, one: DatabaseIndex, other: DatabaseIndex) {
        self.databases.swap(one.0 as usize, other.0 as usize);
        self.capture_swapped(one, other, 0..=crate::slots::LAST_SLOT);
        self.mark_databases_changed(&[one, other]);
    }
}
