//! `DatabaseTally`: notices that damage took a database selector with it, for `walk`.
//!
//! The keys behind such damage read well, but belong to another database.

use holdfast_formats::rdb::KeyRecord;

use super::key_profile::{PLAUSIBLE_MIN, Profile};

/// Fewer keys than this may all be unfamiliar by chance.
const UNFAMILIAR_KEYS_MIN: u64 = 4;

/// What is known of the database that is being read.
#[derive(Debug, Default)]
pub(super) struct DatabaseTally {
    pub(super) announced: Option<u64>,
    pub(super) found: u64,
    /// The end of its first damage of unknown extent.
    pub(super) damaged_at: Option<u64>,
    /// What its keys before that damage look like.
    before: Profile,
    /// How many keys follow the damage, and whether any is like those before.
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

    /// From where on its keys may be another database's: there are more than it announced, or none
    /// is like those before the damage.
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
