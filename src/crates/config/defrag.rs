//! When defragmentation runs, and how fast.

use std::time::Duration;

/// The values of `activedefrag` and `active-defrag-*`.
#[derive(Clone, Copy, Debug, Default)]
pub struct DefragOptions {
    /// `activedefrag`.
    pub is_enabled: bool,
    /// `active-defrag-ignore-bytes`.
    pub ignored_bytes: usize,
    /// `active-defrag-threshold-lower`.
    pub lower_percent: usize,
    /// `active-defrag-threshold-upper`.
    pub upper_percent: usize,
    /// `active-defrag-cycle-min`.
    pub cpu_percent_min: usize,
    /// `active-defrag-cycle-max`.
    pub cpu_percent_max: usize,
    /// `active-defrag-cycle-us`.
    pub slice: Duration,
}
