//! `DatabaseTally`: detects that damage destroyed a SELECTDB record, for `walk`.
//!
//! The keys after such damage parse correctly but belong to another database.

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
    /// The profile of the keys before that damage.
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

    /// The offset from which keys may belong to another database, because their count exceeds the
    /// size hint or none resembles the keys before the damage.
    pub(super) fn doubtful_from(&self) -> Option<u64> {
        let has_surplus = self
            .announced
            .is_some_and(|announced| self.found > announced);
        let is_other = !self.before.is_young()
            && self.before.recognizes_keys()
            && !self.is_continued
            && self.behind >= UNFAMILIAR_KEYS_MIN;
        self.damaged_at.filter(|_| has_surplus || is_other)
    }
}
