//! The parts of a ledger beside its head. The engine keeps each in a key of its own.

use std::fmt;

/// How many generations of ids a ledger may have at a time.
pub(crate) const GENERATIONS_MAX: u8 = 16;

/// The journal, or one of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A stream.
    Journal,
    /// A hash of the accounts by name.
    Accounts,
    /// A hash of the assets' decimals.
    Assets,
    /// A hash of the open holds by id.
    Holds,
    /// A sorted set of the open holds that expire.
    Deadlines,
    /// A hash of the records that are kept for good.
    Ids,
    /// A hash of the records of UUIDv7 ids that were made during one period.
    Generation(u8),
    /// A sorted set of the volumes. Release 0.7.0 does not have it.
    Volumes,
    /// A hash of the routes. Its empty field stays when the last one goes.
    Routes,
    /// A sorted set of the entries of seals, by their days.
    Seals,
    /// A sorted set of the open holds by each of their accounts, once there are many.
    Parties,
}

impl Part {
    /// The hashes and the sorted set that every ledger has.
    pub(crate) const TABLES: [Self; 5] = [
        Self::Accounts,
        Self::Assets,
        Self::Holds,
        Self::Deadlines,
        Self::Ids,
    ];

    /// The tables that need format level 10.
    pub const NEWER: [Self; 3] = [Self::Routes, Self::Seals, Self::Parties];

    /// How many there may be.
    pub const COUNT: usize = Self::TABLES.len() + Self::NEWER.len() + GENERATIONS_MAX as usize + 2;

    /// A number below [`Self::COUNT`].
    #[inline]
    #[must_use]
    pub const fn index(self) -> usize {
        match self {
            Self::Journal => 0,
            Self::Accounts => 1,
            Self::Assets => 2,
            Self::Holds => 3,
            Self::Deadlines => 4,
            Self::Ids => 5,
            Self::Volumes => 6,
            Self::Routes => 7,
            Self::Seals => 8,
            Self::Parties => 9,
            Self::Generation(number) => 10 + number as usize,
        }
    }

    /// Whether it is a table whose fields have scores instead of values.
    #[inline]
    #[must_use]
    pub const fn is_sorted_set(self) -> bool {
        matches!(
            self,
            Self::Deadlines | Self::Volumes | Self::Seals | Self::Parties
        )
    }

    /// Whether it is a table of the records of ids.
    #[inline]
    #[must_use]
    pub const fn has_records(self) -> bool {
        matches!(self, Self::Holds | Self::Ids | Self::Generation(_))
    }

    /// All that a ledger may have.
    pub fn all() -> impl Iterator<Item = Self> {
        let generations = (0..GENERATIONS_MAX).map(Self::Generation);
        [Self::Journal]
            .into_iter()
            .chain(Self::TABLES)
            .chain(generations)
            .chain([Self::Volumes])
            .chain(Self::NEWER)
    }
}

impl fmt::Display for Part {
    /// The word with which its key ends.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Journal => "journal",
            Self::Accounts => "accounts",
            Self::Assets => "assets",
            Self::Holds => "holds",
            Self::Deadlines => "deadlines",
            Self::Ids => "ids",
            Self::Generation(number) => return write!(formatter, "ids-{number}"),
            Self::Volumes => "volumes",
            Self::Routes => "routes",
            Self::Seals => "seals",
            Self::Parties => "parties",
        })
    }
}
