//! Aggregation of samples into time buckets.

use super::Sample;

/// An aggregation function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregator {
    /// The mean.
    Avg,
    /// The sum.
    Sum,
    /// The smallest.
    Min,
    /// The largest.
    Max,
    /// The maximum minus the minimum.
    Range,
    /// How many there are.
    Count,
    /// The earliest.
    First,
    /// The latest.
    Last,
    /// The standard deviation of the population.
    StdP,
    /// The standard deviation of the sample.
    StdS,
    /// The variance of the population.
    VarP,
    /// The variance of the sample.
    VarS,
    /// The time-weighted average, with linear interpolation between samples.
    Twa,
}

impl Aggregator {
    const NAMES: [(Self, &'static str, &'static str); 13] = [
        (Self::Avg, "avg", "AVG"),
        (Self::Sum, "sum", "SUM"),
        (Self::Min, "min", "MIN"),
        (Self::Max, "max", "MAX"),
        (Self::Range, "range", "RANGE"),
        (Self::Count, "count", "COUNT"),
        (Self::First, "first", "FIRST"),
        (Self::Last, "last", "LAST"),
        (Self::StdP, "std.p", "STD.P"),
        (Self::StdS, "std.s", "STD.S"),
        (Self::VarP, "var.p", "VAR.P"),
        (Self::VarS, "var.s", "VAR.S"),
        (Self::Twa, "twa", "TWA"),
    ];

    /// Parses a name, ignoring case.
    pub fn parse(name: &[u8]) -> Option<Self> {
        let mut all = Self::NAMES.into_iter();
        all.find(|(_, known, _)| name.eq_ignore_ascii_case(known.as_bytes()))
            .map(|(aggregator, _, _)| aggregator)
    }

    fn names(self) -> (&'static str, &'static str) {
        let mut all = Self::NAMES.into_iter();
        all.find(|&(known, _, _)| known == self)
            .map_or(("", ""), |(_, lower, upper)| (lower, upper))
    }

    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        self.names().0
    }

    /// Its name in upper case, as TS.INFO has it.
    pub fn upper_name(self) -> &'static str {
        self.names().1
    }

    /// Whether it can combine the values of several series at one timestamp (REDUCE).
    pub fn can_reduce(self) -> bool {
        !matches!(self, Self::First | Self::Last | Self::Twa)
    }

    /// Aggregates values given in time order. `None` if there are none.
    pub fn of(self, values: impl Iterator<Item = f64>) -> Option<f64> {
        let mut sums = Sums::default();
        values.for_each(|value| sums.add(value));
        (sums.count > 0).then(|| sums.result(self))
    }
}

/// Running totals.
#[derive(Clone, Copy, Debug, Default)]
struct Sums {
    count: u64,
    sum: f64,
    squares: f64,
    /// The running mean, used if the sum overflows.
    mean: f64,
    min: f64,
    max: f64,
    first: f64,
    last: f64,
}

impl Sums {
    fn add(&mut self, value: f64) {
        if self.count == 0 {
            (self.min, self.max, self.first) = (value, value, value);
        }
        self.count += 1;
        self.sum += value;
        self.squares += value * value;
        let share = self.count as f64;
        self.mean += value / share - self.mean / share;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        self.last = value;
    }

    fn mean(&self) -> f64 {
        if self.sum.is_finite() {
            self.sum / self.count as f64
        } else {
            self.mean
        }
    }

    fn variance(&self, divisor: u64) -> f64 {
        if divisor == 0 {
            return 0.0;
        }
        let (mean, count) = (self.mean(), self.count as f64);
        let sum = self.squares - 2.0 * self.sum * mean + mean * mean * count;
        sum.max(0.0) / divisor as f64
    }

    fn result(&self, aggregator: Aggregator) -> f64 {
        match aggregator {
            Aggregator::Avg | Aggregator::Twa => self.mean(),
            Aggregator::Sum => self.sum,
            Aggregator::Min => self.min,
            Aggregator::Max => self.max,
            Aggregator::Range => self.max - self.min,
            Aggregator::Count => self.count as f64,
            Aggregator::First => self.first,
            Aggregator::Last => self.last,
            Aggregator::StdP => self.variance(self.count).sqrt(),
            Aggregator::StdS => self.variance(self.count - 1).sqrt(),
            Aggregator::VarP => self.variance(self.count),
            Aggregator::VarS => self.variance(self.count - 1),
        }
    }
}

/// The half-open time interval `start..end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bucket {
    /// The first millisecond, clamped to 0.
    pub start: u64,
    /// The exclusive end, in milliseconds.
    pub end: u64,
}

/// The duration and alignment of buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Buckets {
    /// The bucket duration. Never 0.
    pub duration_ms: u64,
    /// A timestamp at which a bucket starts.
    pub align_ms: u64,
}

impl Buckets {
    /// The bucket of a time.
    pub fn of(self, ms: u64) -> Bucket {
        let duration = i128::from(self.duration_ms);
        let into = (i128::from(ms) - i128::from(self.align_ms)).rem_euclid(duration);
        let start = i128::from(ms) - into;
        Bucket {
            start: u64::try_from(start).unwrap_or(0),
            end: u64::try_from(start + duration).unwrap_or(u64::MAX),
        }
    }
}

/// The time-weighted average of a bucket, by linear interpolation. `before` and `after` are the
/// nearest samples outside it, if any, and extend the interpolation to its edges.
pub fn time_weighted(
    bucket: Bucket,
    samples: &[Sample],
    before: Option<Sample>,
    after: Option<Sample>,
) -> f64 {
    let mut points: Vec<Sample> = Vec::with_capacity(samples.len() + 2);
    let inner_first = samples.first().copied().or(after);
    if let (Some(from), Some(to)) = (before, inner_first) {
        points.push(at(from, to, bucket.start));
    }
    points.extend_from_slice(samples);
    let inner_last = samples.last().copied().or(before);
    if let (Some(from), Some(to)) = (inner_last, after) {
        points.push(at(from, to, bucket.end));
    }
    let (Some(first), Some(last)) = (points.first(), points.last()) else {
        return f64::NAN;
    };
    if samples.is_empty() {
        return f64::midpoint(first.value, last.value);
    }
    let width = last.ms - first.ms;
    if width == 0 {
        return last.value;
    }
    let area: f64 = points
        .windows(2)
        .map(|pair| (pair[0].value + pair[1].value) * (pair[1].ms - pair[0].ms) as f64 / 2.0)
        .sum();
    area / width as f64
}

/// Interpolates linearly between two samples.
fn at(from: Sample, to: Sample, ms: u64) -> Sample {
    let span = (to.ms - from.ms).max(1) as f64;
    let into = ms.saturating_sub(from.ms) as f64;
    Sample {
        ms,
        value: from.value + (to.value - from.value) * into / span,
    }
}
