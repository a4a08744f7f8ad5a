//! The options that handlers read. They decide what a command does on the leader, and never how an
//! effect is replayed: a follower, or a later start, may have other values.

/// Whose behaviour applies where Redis 7.0 and Redis 8 disagree (`holdfast-compatibility`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Compatibility {
    /// The error texts, encoding names and script rules of Redis 7.0.
    #[default]
    Seven,
    /// Those of Redis 8.8.
    Eight,
}

impl Compatibility {
    /// Whether the behaviour of Redis 8.8 applies.
    #[must_use]
    pub const fn is_eight(self) -> bool {
        matches!(self, Self::Eight)
    }
}

/// The current values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// `holdfast-compatibility`.
    pub compatibility: Compatibility,
}
