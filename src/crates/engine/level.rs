//! The format level: which effects, snapshot fields and peer messages a cluster may use.
//!
//! It is replicated state, and only rises. See `docs/internals/formats.md`.

mod newer;

use std::fmt;

pub use newer::{IDENTITY_MAGIC, NewerFormat, newer_batch, newer_identity, newer_snapshot};

/// A format level. It may be newer than this version supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FormatLevel(pub u32);

impl FormatLevel {
    /// The level of a keyspace whose log has named none. Release 0.1.0 wrote such logs.
    pub const ONE: Self = Self(1);
    /// The lowest level at which commands execute, that of release 0.8.0. Lower ones are only read.
    pub const OLDEST_WRITTEN: Self = Self(9);
    /// That of release 0.9.0.
    pub const TEN: Self = Self(10);
    /// Open until the next release.
    pub const NEWEST: Self = Self::TEN;

    /// Parses a positive decimal number.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let number = u32::try_from(crate::number::parse_i64(text)?).ok()?;
        (number > 0).then_some(Self(number))
    }

    /// Whether this version can read data of this level.
    #[must_use]
    pub const fn is_supported(self) -> bool {
        self.0 <= Self::NEWEST.0
    }
}

impl Default for FormatLevel {
    fn default() -> Self {
        Self::ONE
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}
