//! Time series: chunks of samples in timestamp order, and compaction rules.
//!
//! Timestamps are unique, `last` is the latest sample, and `len` counts all stored samples. Chunk
//! boundaries depend only on the commands, so they are the same on every node.

mod aggregation;
mod bits;
mod chunk;
mod compressed;
mod edit;
mod rules;
mod saved;
mod settings;
mod stock;

use std::collections::VecDeque;
use std::sync::Arc;

use crate::value::{Collection, Value, ValueRef, own_allocations};
pub use aggregation::{Aggregator, Bucket, Buckets, time_weighted};
use chunk::Chunk;
pub use edit::Upserted;
pub use rules::{Compacted, Rule};
pub use settings::{DuplicatePolicy, Packing, Settings};

/// A value at a time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Sample {
    /// Milliseconds since 1970.
    pub ms: u64,
    /// The value.
    pub value: f64,
}

/// A label's name and its value.
pub type Label = (Box<[u8]>, Box<[u8]>);

/// A time series.
#[derive(Clone, Debug, Default)]
pub struct TimeSeries {
    /// The options from TS.CREATE and TS.ALTER.
    pub settings: Settings,
    /// The labels that queries filter on.
    pub labels: Vec<Label>,
    /// The key of the series that is compacted into this one.
    pub source: Option<Box<[u8]>>,
    rules: Vec<Rule>,
    chunks: VecDeque<Arc<Chunk>>,
    last: Option<Sample>,
    len: u64,
}

impl TimeSeries {
    /// A series without samples.
    pub fn new(settings: Settings, labels: Vec<Label>) -> Self {
        Self {
            settings,
            labels,
            ..Self::default()
        }
    }

    /// The latest sample.
    pub const fn last(&self) -> Option<Sample> {
        self.last
    }

    /// How many samples there are within the retention.
    pub fn samples_count(&self) -> u64 {
        match self.retained_from() {
            0 => self.len,
            from => {
                let hidden = self.range(0, from - 1).count() as u64;
                self.len.saturating_sub(hidden)
            }
        }
    }

    /// The time of the first sample within the retention.
    pub fn first_ms(&self) -> Option<u64> {
        let first = self.range(self.retained_from(), u64::MAX).next()?;
        Some(first.ms)
    }

    /// The earliest time within the retention.
    pub fn retained_from(&self) -> u64 {
        match (self.settings.retention_ms, self.last) {
            (0, _) | (_, None) => 0,
            (retention, Some(last)) => last.ms.saturating_sub(retention),
        }
    }

    /// How many chunks its samples are in.
    pub fn chunks_count(&self) -> usize {
        self.chunks.len()
    }

    /// First and last time, number of samples and bytes of each chunk.
    pub fn chunks(&self) -> impl Iterator<Item = (u64, u64, u64, usize)> {
        let chunks = self.chunks.iter();
        chunks.map(|it| (it.first().ms, it.last().ms, it.len(), it.bytes()))
    }

    /// The samples from one time to another, both included.
    pub fn range(&self, from: u64, to: u64) -> impl Iterator<Item = Sample> {
        let skipped = self.chunks.partition_point(|chunk| chunk.last().ms < from);
        let chunks = self.chunks.iter().skip(skipped);
        chunks
            .take_while(move |chunk| chunk.first().ms <= to)
            .flat_map(move |chunk| chunk.iter_from(from))
            .take_while(move |sample| sample.ms <= to)
    }

    /// Like `range`, latest first.
    pub fn range_backwards(&self, from: u64, to: u64) -> impl Iterator<Item = Sample> {
        let end = self.chunks.partition_point(|chunk| chunk.first().ms <= to);
        let chunks = self.chunks.iter().take(end).rev();
        chunks
            .take_while(move |chunk| chunk.last().ms >= from)
            .flat_map(move |chunk| chunk.iter_back_from(to))
            .take_while(move |sample| sample.ms >= from)
    }

    /// The last sample before a time.
    pub fn before(&self, ms: u64) -> Option<Sample> {
        self.range_backwards(0, ms.checked_sub(1)?).next()
    }

    /// The first sample at a time or after it.
    pub fn from(&self, ms: u64) -> Option<Sample> {
        self.range(ms, u64::MAX).next()
    }

    /// The value of a label. The name is case-insensitive.
    pub fn label(&self, name: &[u8]) -> Option<&[u8]> {
        let mut labels = self.labels.iter();
        labels
            .find(|(known, _)| known.eq_ignore_ascii_case(name))
            .map(|(_, value)| &value[..])
    }

    /// The heap size in bytes. Chunks that are shared count in full.
    pub fn allocated_bytes(&self) -> usize {
        const ARC_BYTES: usize = 2 * size_of::<usize>();
        let chunks = self.chunks.iter();
        let chunks: usize = chunks.map(|it| ARC_BYTES + it.allocated_bytes()).sum();
        let labels = self.labels.iter();
        let labels: usize = labels
            .map(|(name, value)| size_of::<Label>() + name.len() + value.len())
            .sum();
        let rules: usize = self.rules.iter().map(Rule::allocated_bytes).sum();
        let slots = self.chunks.capacity() * size_of::<Arc<Chunk>>();
        size_of::<Self>() + slots + chunks + labels + rules
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub fn weight(&self) -> usize {
        1 + self.chunks.len() + self.labels.len() * 2
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        for chunk in &mut self.chunks {
            Arc::make_mut(chunk);
        }
    }
}

impl Collection for TimeSeries {
    fn empty() -> Self {
        Self::default()
    }

    own_allocations!(TimeSeries);

    fn into_value(self) -> Value {
        Value::TimeSeries(Box::new(self))
    }

    /// An empty series keeps its key.
    fn has_no_elements(_: &Self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
