//! Turns openraft's internal histograms off, by taking the place of their crate (`[patch]` in the workspace's manifest).
//!
//! Only openraft's feature `runtime-stats` can read them, and that is off. They are made all the same, and the first one builds
//! tables of 26 MB: a tenth of a second of each start, and three quarters of an empty node's memory. This crate has what the pinned
//! openraft names, and can go once openraft makes no histograms without that feature.

use std::fmt;
use std::marker::PhantomData;

/// Keeps nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()>(PhantomData<T>);

#[expect(clippy::new_without_default, reason = "openraft calls `new` only")]
impl<T> Histogram<T> {
    /// Allocates nothing.
    pub const fn new() -> Self {
        Self(PhantomData)
    }

    /// Drops a sample.
    pub const fn record(&mut self, _value: u64) {}

    /// Drops several.
    pub const fn record_n(&mut self, _value: u64, _count: u64) {}

    /// Says that there are no samples.
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats::default()
    }
}

/// All zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields that openraft prints")]
pub struct PercentileStats {
    pub samples: u64,
    pub p50: u64,
    pub p90: u64,
    pub p99: u64,
    pub p99_9: u64,
}

impl fmt::Display for PercentileStats {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not recorded")
    }
}

/// Draws nothing.
#[derive(Debug, Default)]
pub struct AsciiChart;

impl AsciiChart {
    /// An empty chart.
    pub const fn new() -> Self {
        Self
    }

    /// The same chart.
    pub const fn add(self, _name: &str, _histogram: Histogram) -> Self {
        self
    }
}
