//! `DatabaseTally`: compares a database's keys with its size hint, for `walk`.
//!
//! Keys after damage may parse correctly, but belong to another database or to an older dump.

use holdfast_formats::rdb::KeyRecord;

use super::key_profile::{PLAUSIBLE_MIN, Profile};

/// Fewer keys than this may all be unfamiliar by chance.
const UNFAMILIAR_KEYS_MIN: u64 = 4;

/// Key statistics for the database being read.
#[derive(Debug, Default)]
pub(super) struct DatabaseTally {
    pub(super) announced: Option<u64>,
    pub(super) found: u64,
    /// The end of its first damage of unknown extent.
    pub(super) damaged_at: Option<u64>,
    /// The start of its first large key that goes on after damage.
    pub(super) rejoined_at: Option<u64>,
    /// The profile of the keys before the damage of unknown extent.
    before: Profile,
    /// The number of keys after the damage, until one matches `before` and sets `is_continued`.
    behind: u64,
    is_continued: bool,
}

impl DatabaseTally {
    pub(super) fn note(&mut self, key: &KeyRecord) {
        if self.damaged_at.is_none() {
            self.before.learn(key);
        } else if !self.is_continued {
            self.behind += 1;
            self.is_continued = self.before.plausibility(key) >= PLAUSIBLE_MIN;
        }
    }

    /// The offset from which the file is another one, because the damage cannot explain the number of
    /// keys. `database` is this one, and `next` the one that follows.
    pub(super) fn foreign_from(&self, database: u64, next: Option<u64>) -> Option<u64> {
        match self.damaged_at {
            // Damage inside a value hides neither keys nor a selector.
            None => self
                .rejoined_at
                .filter(|_| self.announced.is_some_and(|it| it != self.found)),
            // No selector is missing between adjacent numbers.
            Some(_) if next == database.checked_add(1) && self.has_surplus() => self.first_damage(),
            Some(_) => None,
        }
    }

    fn has_surplus(&self) -> bool {
        self.announced.is_some_and(|it| self.found > it)
    }

    fn first_damage(&self) -> Option<u64> {
        self.damaged_at.into_iter().chain(self.rejoined_at).min()
    }

    /// The offset from which keys may belong to another database, because their count exceeds the
    /// size hint or none resembles the keys before the damage.
    pub(super) fn doubtful_from(&self) -> Option<u64> {
        if self.has_surplus() {
            return self.first_damage();
        }
        let is_other = !self.before.is_young()
            && self.before.recognizes_keys()
            && !self.is_continued
            && self.behind >= UNFAMILIAR_KEYS_MIN;
        self.damaged_at.filter(|_| is_other)
    }
}
