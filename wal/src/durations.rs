//! A histogram of durations with fixed buckets, for fsyncs and commits.

use std::time::Duration;

/// The inclusive upper bounds of the buckets: from a fast SSD to a disk that hangs.
const BOUNDS_MICROS: [u64; 17] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// How many durations fell into each bucket, and their total.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// The last bucket has no upper bound.
    counts: [u64; BOUNDS_MICROS.len() + 1],
    total: Duration,
}

impl Durations {
    /// Adds one duration.
    pub fn record(&mut self, took: Duration) {
        let nanos = took.as_nanos();
        let at = BOUNDS_MICROS.partition_point(|bound| u128::from(*bound) * 1000 < nanos);
        if let Some(count) = self.counts.get_mut(at) {
            *count = count.saturating_add(1);
        }
        self.total = self.total.saturating_add(took);
    }

    /// Each bucket's upper bound in seconds, and its own count. The last bound is infinite.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        let bounds = BOUNDS_MICROS
            .map(|micros| Duration::from_micros(micros).div_duration_f64(Duration::from_secs(1)));
        bounds.into_iter().chain([f64::INFINITY]).zip(self.counts)
    }

    /// The sum of all durations.
    pub const fn total(&self) -> Duration {
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_counts_in_the_first_bucket_that_holds_it() {
        let mut durations = Durations::default();
        for nanos in [0, 50_000, 50_001, 10_000_000_000, 10_000_000_001] {
            durations.record(Duration::from_nanos(nanos));
        }
        let used: Vec<_> = durations.buckets().filter(|it| it.1 > 0).collect();
        assert_eq!(
            used,
            [(0.00005, 2), (0.0001, 1), (10.0, 1), (f64::INFINITY, 1)]
        );
        assert_eq!(durations.total(), Duration::from_nanos(20_000_100_002));
    }
}
