//! The AGGREGATION option of range queries: reduces the selected samples to one per bucket.
//!
//! Buckets are in time order. Without EMPTY, buckets with no samples are omitted.

use super::range_options::Aggregation;
use crate::error::TimeSeriesError;
use crate::values::direction::Direction;
use crate::values::time_series::{Aggregator, Bucket, Buckets, Sample, time_weighted};

/// The limit on returned buckets.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wanted {
    /// The maximum number of buckets.
    pub(super) count: usize,
    /// Whether to count from the first bucket or from the last.
    pub(super) direction: Direction,
}

/// The maximum number of buckets in a reply with EMPTY.
const BUCKETS_MAX: u64 = 10_000_000;

/// The samples that a query selected.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span<'s> {
    /// The inclusive start of the query range.
    pub(super) from: u64,
    /// The inclusive end of the query range.
    pub(super) to: u64,
    pub(super) samples: &'s [Sample],
    /// `before` and `after` are the nearest samples outside the range, if any. Only time-weighted
    /// averages need them.
    pub(super) before: Option<Sample>,
    pub(super) after: Option<Sample>,
}

impl Wanted {
    /// Narrows a time range to `count` buckets, assuming that empty buckets are reported too.
    fn of_all(self, buckets: Buckets, first_ms: u64, last_ms: u64) -> (u64, u64) {
        let others = u64::try_from(self.count.saturating_sub(1)).unwrap_or(u64::MAX);
        let others_ms = others.saturating_mul(buckets.duration_ms);
        match self.direction {
            Direction::Forward => (first_ms, last_ms.min(first_ms.saturating_add(others_ms))),
            Direction::Backward => (first_ms.max(last_ms.saturating_sub(others_ms)), last_ms),
        }
    }
}

impl Span<'_> {
    /// Returns one sample per bucket, in time order. The result may exceed `wanted.count`.
    pub(super) fn aggregate(
        &self,
        aggregation: &Aggregation,
        wanted: Wanted,
    ) -> Result<Vec<Sample>, TimeSeriesError> {
        let buckets = aggregation.buckets;
        let Some((first_ms, last_ms)) = self.extent(aggregation.shows_empty) else {
            return Ok(Vec::new());
        };
        let (first_ms, last_ms) = if aggregation.shows_empty {
            wanted.of_all(buckets, first_ms, last_ms)
        } else {
            (first_ms, last_ms)
        };
        let span_ms = last_ms.saturating_sub(first_ms);
        if aggregation.shows_empty && span_ms / buckets.duration_ms > BUCKETS_MAX {
            return Err(TimeSeriesError::TooManyBuckets);
        }
        let mut shown = Vec::new();
        let start = buckets.of(first_ms).start;
        let earlier = self.samples.partition_point(|sample| sample.ms < start);
        let (earlier, mut rest) = self.samples.split_at(earlier);
        let mut before = earlier.last().copied().or(self.before);
        let mut next_ms = Some(first_ms);
        while let Some(bucket) = next_ms.map(|ms| buckets.of(ms)) {
            // Search linearly, because a bucket is usually small compared with the remaining
            // samples.
            let inside = rest.iter().take_while(|sample| sample.ms < bucket.end);
            let (inside, later) = rest.split_at(inside.count());
            let after = later.first().copied().or(self.after);
            shown.push(Sample {
                ms: aggregation.time_of(bucket),
                value: self.value(aggregation.aggregator, bucket, inside, before, after),
            });
            before = inside.last().copied().or(before);
            rest = later;
            next_ms = if aggregation.shows_empty {
                Some(bucket.end).filter(|&end| end <= last_ms)
            } else {
                later.first().map(|sample| sample.ms)
            };
        }
        Ok(shown)
    }

    /// The first and last timestamps to report. With EMPTY, a neighbouring sample extends them to
    /// the query's bound, because a time-weighted average is defined between samples.
    fn extent(&self, shows_empty: bool) -> Option<(u64, u64)> {
        let before = self.before.filter(|_| shows_empty).map(|_| self.from);
        let after = self.after.filter(|_| shows_empty).map(|_| self.to);
        let first = before.or_else(|| self.samples.first().map(|sample| sample.ms))?;
        let last = after.or_else(|| self.samples.last().map(|sample| sample.ms))?;
        Some((first, last))
    }

    /// Aggregates one bucket. `inside` holds its samples and may be empty.
    fn value(
        &self,
        aggregator: Aggregator,
        bucket: Bucket,
        inside: &[Sample],
        before: Option<Sample>,
        after: Option<Sample>,
    ) -> f64 {
        if aggregator == Aggregator::Twa {
            // Clip the bucket to the query range. Samples outside it serve only for interpolation.
            let asked = Bucket {
                start: bucket.start.max(self.from),
                end: bucket.end.min(self.to),
            };
            return time_weighted(asked, inside, before, after);
        }
        let values = inside.iter().map(|sample| sample.value);
        aggregator.of(values).unwrap_or_else(|| match aggregator {
            Aggregator::Count | Aggregator::Sum => 0.0,
            Aggregator::Last => before.map_or(f64::NAN, |sample| sample.value),
            _ => f64::NAN,
        })
    }
}
