//! How many databases there are, when the members of a cluster differ in `databases`.
//!
//! Clients can use only those that every member has. That check needs news of the others, which may
//! be late, so a member also adds the databases that its log or a snapshot turns out to use.

use super::database::Database;
use super::{DatabaseIndex, Keyspace, Mode};
use crate::error::CommandError;
use crate::number;

/// A member adds databases up to this many, since even an empty one takes memory. A higher
/// `databases` lifts the limit.
const GROWN_COUNT_MAX: u32 = 1 << 16;

impl Keyspace {
    /// How many databases it has.
    pub const fn databases_count(&self) -> u32 {
        self.databases_count
    }

    /// How many databases clients can name and write to.
    pub fn usable_databases_count(&self) -> u32 {
        self.databases_count.min(self.databases_limit)
    }

    /// Parses a database number from a client's argument.
    ///
    /// # Errors
    /// The argument is not an integer or is out of range.
    pub fn database_named(&self, text: &[u8]) -> Result<DatabaseIndex, CommandError> {
        let database = DatabaseIndex::parse(text)?;
        let is_usable = database.0 < self.usable_databases_count();
        is_usable
            .then_some(database)
            .ok_or(CommandError::DatabaseOutOfRange)
    }

    /// Checks a database that a write names beside the selected one.
    pub(crate) fn destination(
        &mut self,
        database: DatabaseIndex,
    ) -> Result<DatabaseIndex, CommandError> {
        let exists = match self.mode {
            Mode::Execute => database.0 < self.usable_databases_count(),
            Mode::Replay => self.provide_database(database),
        };
        exists
            .then_some(database)
            .ok_or(CommandError::DatabaseOutOfRange)
    }

    /// Checks a write to a database that a client may have selected before the limit was known.
    #[inline]
    pub(crate) fn check_writable(&self, database: DatabaseIndex) -> Result<(), CommandError> {
        if database.0 >= self.databases_limit && self.mode == Mode::Execute && !self.is_staging() {
            return Err(CommandError::DatabaseOutOfRange);
        }
        Ok(())
    }

    /// Limits clients to the databases of the member that has the fewest. Those with keys stay
    /// usable: every member must hold them anyway.
    pub fn limit_databases(&mut self, fewest_count: Option<u32>) {
        self.databases_limit = fewest_count.map_or(u32::MAX, |fewest_count| {
            let mut beyond = fewest_count..self.served_databases_count();
            let last_used = beyond.rfind(|number| self.len(DatabaseIndex(*number)) > 0);
            last_used.map_or(fewest_count, |number| number + 1).max(1)
        });
    }

    /// Lets [`Self::provide_database`] add databases, as a member of a cluster must.
    pub const fn allow_more_databases(&mut self) {
        self.may_add_databases = true;
    }

    /// Whether a database that another member has used exists here, or could be added.
    pub fn provide_database(&mut self, database: DatabaseIndex) -> bool {
        if database.0 < self.stored_databases_count() {
            return true;
        }
        let may_add = self.may_add_databases && database.0 < GROWN_COUNT_MAX;
        if may_add {
            self.grow_to(database.0 + 1);
        }
        may_add
    }

    pub(super) fn grow_to(&mut self, count: u32) {
        self.databases_count = self.databases_count.max(count);
        let (allocated, seed) = (self.allocated_databases_count() as usize, self.seed);
        self.databases
            .resize_with(allocated, || Database::new(seed));
        self.capture_added_databases();
    }
}

impl DatabaseIndex {
    /// Parses a database number, whether or not that database exists.
    ///
    /// # Errors
    /// The argument is not an integer, or no server could have that database.
    pub fn parse(text: &[u8]) -> Result<Self, CommandError> {
        let number = number::parse_i64(text).ok_or(CommandError::NotAnInteger)?;
        let number = i32::try_from(number).map_err(|_| CommandError::BeyondSmallRange)?;
        let number = u32::try_from(number).map_err(|_| CommandError::DatabaseOutOfRange)?;
        Ok(Self(number))
    }
}
