//! The format level of a keyspace.

use super::{Keyspace, Mode};
use crate::error::{CommandError, DataError};
use crate::level::FormatLevel;
use crate::values::encodings::Encodings;

impl Keyspace {
    /// Like [`Self::new`], for a keyspace that no log will give a level. It has the newest.
    pub fn without_log(databases_count: u32, encodings: Encodings, random: u64) -> Self {
        Self::new(databases_count, encodings, random).at_level(FormatLevel::NEWEST)
    }

    /// Gives a new keyspace the level of another, whose commands it is to try out.
    #[must_use]
    pub fn at_level(mut self, level: FormatLevel) -> Self {
        self.raise_format_level(level);
        self
    }

    /// The format level at this point in the log. On the leader, that includes the open batch.
    pub const fn format_level(&self) -> FormatLevel {
        self.format_level
    }

    /// Refuses to create `what`, a plural, while nodes of release 0.8.0 may be members.
    ///
    /// # Errors
    /// The level is below 10.
    pub fn require_level_ten(&self, what: &'static str) -> Result<(), CommandError> {
        let is_allowed = self.format_level >= FormatLevel::TEN || self.mode == Mode::Replay;
        is_allowed.ok_or_else(|| DataError::NeedsUpgrade(what).into())
    }

    pub(crate) fn raise_format_level(&mut self, level: FormatLevel) {
        self.format_level = self.format_level.max(level);
    }
}
