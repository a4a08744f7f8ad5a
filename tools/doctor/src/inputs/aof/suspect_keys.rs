//! Tracks, across the files of a data set, the keys whose values damage may have changed.
//!
//! A value derived from a suspect key is suspect too. A key that is completely overwritten is
//! trusted again.

use std::collections::BTreeSet;

use crate::base::report::KeyName;
use crate::inputs::rdb::{Hashes, hash_of};

/// What is known of the keys at some place of the files.
#[derive(Clone, Debug, Default)]
pub struct SuspectKeys {
    /// Keys whose value may be another than it was.
    pub suspects: BTreeSet<KeyName>,
    /// Set where keys were lost that nobody can name: which are whole all the same.
    whole: Option<IntactKeys>,
}

/// Keys that are whole in files that have lost others.
#[derive(Clone, Debug, Default)]
struct IntactKeys {
    keys: Hashes,
    /// Databases that were emptied since: all that is in them now is whole.
    databases: BTreeSet<u64>,
}

impl SuspectKeys {
    /// Keys were lost, and nobody can say which: only those with these hashes are there for certain.
    pub(super) fn lose_unnamed(&mut self, known: Hashes) {
        self.whole = Some(IntactKeys {
            keys: known,
            databases: BTreeSet::new(),
        });
    }

    /// These keys were given a new value or none, whatever they had.
    pub(super) fn set_anew(&mut self, keys: &[KeyName]) {
        for key in keys {
            self.suspects.remove(key);
            if let Some(whole) = &mut self.whole {
                whole.keys.insert(hash_of(&(key.database, &key.key)));
            }
        }
    }

    /// A command made something of `keys`, and wrote it to some of them.
    pub(super) fn build_on(&mut self, keys: &[KeyName], written: Vec<KeyName>) {
        if keys.iter().any(|key| self.is_doubtful(key)) {
            self.suspects.extend(written);
        }
    }

    /// One database was emptied, or all of them.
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

    /// Two databases changed places.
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
            // Which database they were for cannot be told of hashes: all are doubted again.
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
