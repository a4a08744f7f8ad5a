//! Turns off openraft's internal histograms by replacing their crate (`[patch]` in the workspace
//! manifest).
//!
//! Only openraft's `runtime-stats` feature reads them, and it is disabled. openraft creates them
//! anyway, and the first one builds 26 MB of tables. That costs 0.1 s at every start, and three
//! quarters of an empty node's memory. This crate provides the items that the pinned openraft uses.
//! Remove it once openraft stops creating histograms without that feature.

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
