//! A log-linear histogram of one command's execution times. Each power of two has 16 buckets, so a
//! percentile is accurate to about 6 %. Recording costs a shift and an increment. The buckets are
//! allocated when the command first runs.

use std::cell::{Cell, OnceCell};

/// Buckets per power of two.
const BUCKETS_PER_POWER: usize = 16;
const BUCKET_BITS: u32 = BUCKETS_PER_POWER.ilog2();
/// Longer durations are clamped to this value, just over a second.
const NANOS_MAX: u64 = (1 << 30) - 1;
const BUCKETS_COUNT: usize = (30 - BUCKET_BITS as usize + 1) * BUCKETS_PER_POWER;
/// The first boundary of LATENCY HISTOGRAM, as a power of two of nanoseconds: about a microsecond.
const FIRST_BOUNDARY_POWER: u32 = 10;
/// Redis's histograms round each boundary up by 1/128 of its value.
const BOUNDARY_WIDTH_BITS: u32 = 7;

/// The execution times of one command.
#[derive(Debug, Default)]
pub(crate) struct Histogram {
    buckets: OnceCell<Box<[Cell<u32>]>>,
    count: Cell<u64>,
}

impl Histogram {
    /// Records one duration.
    #[inline]
    pub(crate) fn note(&self, nanos: u64) {
        let buckets = self
            .buckets
            .get_or_init(|| vec![Cell::new(0); BUCKETS_COUNT].into_boxed_slice());
        if let Some(bucket) = buckets.get(bucket_of(nanos)) {
            bucket.set(bucket.get().saturating_add(1));
        }
        self.count.set(self.count.get() + 1);
    }

    /// The number of recorded durations.
    pub(crate) fn count(&self) -> u64 {
        self.count.get()
    }

    /// Clears the histogram.
    pub(crate) fn reset(&self) {
        if let Some(buckets) = self.buckets.get() {
            buckets.iter().for_each(|bucket| bucket.set(0));
        }
        self.count.set(0);
    }

    /// The `(microseconds, cumulative count)` pairs of LATENCY HISTOGRAM. Boundaries double, and
    /// one at which the count does not grow is omitted.
    pub(crate) fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut pairs = Vec::new();
        let (mut seen, mut shown) = (0, 0);
        let mut power = FIRST_BOUNDARY_POWER;
        let buckets = self.buckets.get().map(AsRef::as_ref).unwrap_or_default();
        for (at, bucket) in buckets.iter().enumerate() {
            while lower_bound(at) >= 1 << power {
                if seen > shown {
                    pairs.push((boundary_micros(power), seen));
                    shown = seen;
                }
                power += 1;
            }
            seen += u64::from(bucket.get());
        }
        if seen > shown {
            pairs.push((boundary_micros(power), seen));
        }
        pairs
    }

    /// The given percentile, in microseconds.
    pub(crate) fn percentile_micros(&self, percent: f64) -> f64 {
        let wanted = (self.count() as f64 * percent / 100.0).ceil().max(1.0);
        let mut seen = 0.0;
        let buckets = self.buckets.get().map(AsRef::as_ref).unwrap_or_default();
        for (at, bucket) in buckets.iter().enumerate() {
            seen += f64::from(bucket.get());
            if seen >= wanted {
                return (lower_bound(at + 1) - 1) as f64 / 1000.0;
            }
        }
        0.0
    }
}

/// The bucket of a duration. Below 16 ns each value has its own bucket.
#[inline]
const fn bucket_of(nanos: u64) -> usize {
    let nanos = if nanos > NANOS_MAX { NANOS_MAX } else { nanos };
    if nanos < BUCKETS_PER_POWER as u64 {
        return nanos as usize;
    }
    let power = nanos.ilog2() - BUCKET_BITS;
    let within = (nanos >> power) as usize - BUCKETS_PER_POWER;
    (power as usize + 1) * BUCKETS_PER_POWER + within
}

/// The lower bound of a bucket, in nanoseconds.
const fn lower_bound(bucket: usize) -> u64 {
    let (row, within) = (
        bucket / BUCKETS_PER_POWER,
        (bucket % BUCKETS_PER_POWER) as u64,
    );
    if row == 0 {
        return within;
    }
    (BUCKETS_PER_POWER as u64 + within) << (row - 1)
}

/// The value in microseconds that Redis reports for the boundary at this power of two.
const fn boundary_micros(power: u32) -> u64 {
    ((1 << power) + (1 << (power - BOUNDARY_WIDTH_BITS)) - 1) / 1000
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_duration_lies_in_its_bucket() {
        for nanos in (0..5000).chain([NANOS_MAX - 1, NANOS_MAX]) {
            let bucket = bucket_of(nanos);
            assert!(lower_bound(bucket) <= nanos, "{nanos} in {bucket}");
            assert!(nanos < lower_bound(bucket + 1), "{nanos} in {bucket}");
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS_COUNT - 1);
    }

    #[test]
    fn boundaries_are_named_as_in_redis() {
        let names: Vec<_> = (10..22).map(boundary_micros).collect();
        assert_eq!(names, [1, 2, 4, 8, 16, 33, 66, 132, 264, 528, 1056, 2113]);
    }

    #[test]
    fn counts_are_cumulative_and_shown_where_they_grow() {
        let histogram = Histogram::default();
        for micros in [3, 3, 20, 500_000] {
            histogram.note(micros * 1000);
        }
        assert_eq!(histogram.cumulative(), [(4, 2), (33, 3), (541_065, 4)]);
        assert_eq!(histogram.count(), 4);
        histogram.reset();
        assert_eq!(histogram.cumulative(), []);
    }

    #[test]
    fn percentiles_are_accurate_to_a_sixteenth() {
        let histogram = Histogram::default();
        (1..=1000).for_each(|micros| histogram.note(micros * 1000));
        for (percent, micros) in [(50.0, 500.0), (99.0, 990.0), (100.0, 1000.0)] {
            let found = histogram.percentile_micros(percent);
            assert!(
                found >= micros && found <= micros * 1.07,
                "{percent}: {found}"
            );
        }
    }
}
