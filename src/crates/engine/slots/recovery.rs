//! The last recovery of a shard from a backup. It shows whether shards that were lost together have
//! come back at the same moment.

use std::fmt;

use super::SlotMap;

/// The field with the moment of a shard's state that the doctor has rebuilt, in Unix milliseconds.
pub const MOMENT_FIELD: &[u8] = b"hf-moment";

/// The tag of its line in the state's text.
pub(super) const TAG: &str = "recovery";

/// The shard has lost its writes between two times. `Display` is its text in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The moment of the imported state, in Unix milliseconds.
    pub moment_ms: i64,
    /// The time of the import.
    pub imported_ms: i64,
    /// The digest of the [cut](super::backup::FIELD) that the state was a part of, or 0.
    pub cut: u64,
}

impl Recovery {
    /// Parses `moment imported cut`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.splitn(3, ' ');
        Some(Self {
            moment_ms: words.next()?.parse().ok()?,
            imported_ms: words.next()?.parse().ok()?,
            cut: words.next()?.parse().ok()?,
        })
    }

    /// Whether both shards were lost together, and have gone back to different moments.
    pub fn conflicts_with(self, other: Self) -> bool {
        let is_same = self.moment_ms == other.moment_ms || self.cut != 0 && self.cut == other.cut;
        !is_same && self.moment_ms < other.imported_ms && other.moment_ms < self.imported_ms
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {} {}",
            self.moment_ms, self.imported_ms, self.cut
        )
    }
}

impl SlotMap {
    /// This shard's last recovery.
    pub const fn recovery(&self) -> Option<Recovery> {
        self.recovery
    }

    /// The same state with another recovery.
    #[must_use]
    pub fn with_recovery(self, recovery: Option<Recovery>) -> Self {
        Self { recovery, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_overlapping_losses_with_different_moments_conflict() {
        for (one, other, want) in [
            ("10 50 0", "11 51 0", true),
            ("10 50 7", "11 51 8", true),
            ("10 50 7", "10 51 0", false),
            ("10 50 7", "11 51 7", false),
            ("10 50 0", "60 70 0", false),
        ] {
            let [one, other] = [one, other].map(|it| Recovery::parse(it).expect(it));
            assert_eq!(
                [one.conflicts_with(other), other.conflicts_with(one)],
                [want; 2],
                "{other}"
            );
        }
    }
}
