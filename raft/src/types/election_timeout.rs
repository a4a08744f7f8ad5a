//! The election timeout, from which the other time limits between nodes are derived.

use std::time::Duration;

/// How long a node refuses to vote after it has heard from a leader. The leader's lease relies on
/// that promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ElectionTimeout {
    milliseconds: u32,
}

impl ElectionTimeout {
    /// The default.
    pub(crate) const DEFAULT: Self = Self::from_millis(600);

    pub(crate) const fn from_millis(milliseconds: u32) -> Self {
        Self { milliseconds }
    }

    /// The timeout that openraft enforces.
    pub(crate) fn of(config: &openraft::Config) -> Self {
        Self::from_millis(u32::try_from(config.election_timeout_max).unwrap_or(u32::MAX))
    }

    pub(crate) const fn as_millis(self) -> u32 {
        self.milliseconds
    }

    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.milliseconds.into())
    }

    /// Scales a time limit that suits the default timeout. A longer timeout means a slower network,
    /// so the limit grows in proportion. It never shrinks, because it also allows for disks.
    pub(crate) fn scale(self, limit: Duration) -> Duration {
        limit.saturating_mul(self.max(Self::DEFAULT).milliseconds) / Self::DEFAULT.milliseconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_grow_with_the_timeout_and_never_shrink() {
        let scaled = |timeout| ElectionTimeout::from_millis(timeout).scale(Duration::from_secs(2));
        assert_eq!(
            [200, 600, 3000].map(scaled),
            [2, 2, 10].map(Duration::from_secs)
        );
    }
}
