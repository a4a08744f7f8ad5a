//! Tracks, across the files of a data set, the keys whose values damage may have changed.
//!
//! A value derived from a suspect key is suspect too. A key that is completely overwritten is
//! trusted again.

use std::collections::BTreeSet;

use crate::base::report::KeyName;
use crate::inputs::rdb::{Hashes, hash_of};

/// The keys that cannot be trusted at a given position in the files.
#[derive(Clone, Debug, Default)]
pub struct SuspectKeys {
    /// Keys whose values may be wrong.
    pub suspects: BTreeSet<KeyName>,
    /// Set once keys with unknown names were lost. Only the keys recorded here are then trusted.
    whole: Option<IntactKeys>,
}

/// Keys known to be intact although others were lost.
#[derive(Clone, Debug, Default)]
struct IntactKeys {
    keys: Hashes,
    /// Databases flushed since the loss, which no longer affects them.
    databases: BTreeSet<u64>,
}

impl SuspectKeys {
    /// Records the loss of keys with unknown names. Only keys with hashes in `known` stay trusted.
    pub(super) fn lose_unnamed(&mut self, known: Hashes) {
        self.whole = Some(IntactKeys {
            keys: known,
            databases: BTreeSet::new(),
        });
    }

    /// Marks keys as trusted because they were overwritten or deleted.
    pub(super) fn set_anew(&mut self, keys: &[KeyName]) {
        for key in keys {
            self.suspects.remove(key);
            if let Some(whole) = &mut self.whole {
                whole.keys.insert(hash_of(&(key.database, &key.key)));
            }
        }
    }

    /// Marks `written` as suspect if any of the command's `keys` is suspect or possibly lost.
    pub(super) fn build_on(&mut self, keys: &[KeyName], written: Vec<KeyName>) {
        if keys.iter().any(|key| self.is_doubtful(key)) {
            self.suspects.extend(written);
        }
    }

    /// Applies FLUSHDB, or FLUSHALL for `None`.
    pub(super) fn empty(&mut self, database: Option<u64>) {
        let Some(database) = database else {
            *self = Self::default();
            return;
        };
        self.suspects.retain(|key| key.database != database);
        if let Some(whole) = &mut self.whole {
            whole.databases.insert(database);
        }
    }

    /// Applies SWAPDB.
    pub(super) fn swap(&mut self, one: u64, other: u64) {
        let swapped = |database: u64| match database {
            database if database == one => other,
            database if database == other => one,
            database => database,
        };
        let suspects = std::mem::take(&mut self.suspects);
        self.suspects = suspects
            .into_iter()
            .map(|key| KeyName {
                database: swapped(key.database),
                ..key
            })
            .collect();
        if let Some(whole) = &mut self.whole {
            whole.databases = whole.databases.iter().copied().map(swapped).collect();
            // The hashes include the database number and cannot be remapped, so stop trusting them.
            whole.keys.clear();
        }
    }

    fn is_doubtful(&self, key: &KeyName) -> bool {
        let is_lost = |whole: &IntactKeys| {
            let hash = hash_of(&(key.database, &key.key));
            !whole.databases.contains(&key.database) && !whole.keys.contains(&hash)
        };
        self.suspects.contains(key) || self.whole.as_ref().is_some_and(is_lost)
    }
}
