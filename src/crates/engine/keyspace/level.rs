//! The format level of a keyspace.

use super::Keyspace;
use crate::level::FormatLevel;
use crate::values::encodings::Encodings;

impl Keyspace {
    /// Like [`Self::new`], for a keyspace that no log will give a level. It has the newest.
    pub fn without_log(databases_count: u32, encodings: Encodings, random: u64) -> Self {
        let mut keyspace = Self::new(databases_count, encodings, random);
        keyspace.raise_format_level(FormatLevel::NEWEST);
        keyspace
    }

    /// The format level at this point in the log. On the leader, that includes the open batch.
    pub const fn format_level(&self) -> FormatLevel {
        self.format_level
    }

    pub(crate) fn raise_format_level(&mut self, level: FormatLevel) {
        self.format_level = self.format_level.max(level);
    }
}
