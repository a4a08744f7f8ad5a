//! Writes a series as version 7 (RedisTimeSeries 1.8 and later), or as version 8 (1.12 and later)
//! if it has IGNORE thresholds. These are the oldest versions that lose nothing.

use super::super::module_values::{ModuleWriter, module_id};
use super::chunk;
use super::{AGGREGATORS, DUPLICATES, SeriesHead, SeriesRule, SeriesSample, number_of};

/// The option flags for uncompressed and compressed samples.
const PLAIN: u64 = 1;
const COMPRESSED: u64 = 2;

/// The totals that are written before the samples.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct SeriesTotals {
    /// How many samples there are.
    pub samples_count: u64,
    /// The latest sample.
    pub last: Option<SeriesSample>,
    /// The number of chunks.
    pub chunks_count: u64,
}

/// Writes one series.
#[derive(Debug)]
pub struct SeriesWriter {
    values: ModuleWriter,
    id: u64,
    is_compressed: bool,
    chunks_left: u64,
}

impl SeriesWriter {
    /// Writes the metadata of the series at `key`. Then call `chunk` `totals.chunks_count` times.
    #[must_use]
    pub fn new(key: &[u8], head: &SeriesHead, totals: SeriesTotals) -> Self {
        let ignores = head.ignored_ms > 0 || head.ignored_difference > 0.0;
        let id = if ignores {
            module_id(*b"TSDB-TYPE", 8)
        } else {
            module_id(*b"TSDB-TYPE", 7)
        };
        let mut values = ModuleWriter::default();
        let last = totals.last.unwrap_or_default();
        values.string(key);
        values.unsigned(head.retention_ms);
        values.unsigned(head.chunk_bytes);
        values.unsigned(if head.is_compressed {
            COMPRESSED
        } else {
            PLAIN
        });
        values.unsigned(last.ms);
        values.double(last.value);
        values.unsigned(totals.samples_count);
        values.unsigned(number_of(&DUPLICATES, head.duplicates.unwrap_or_default()));
        values.unsigned(u64::from(head.source.is_some()));
        if let Some(source) = &head.source {
            values.string(source);
        }
        if ignores {
            values.unsigned(head.ignored_ms);
            values.double(head.ignored_difference);
        }
        values.unsigned(count(&head.labels));
        for (name, value) in &head.labels {
            values.string(name);
            values.string(value);
        }
        values.unsigned(count(&head.rules));
        head.rules
            .iter()
            .for_each(|rule| write_rule(rule, &mut values));
        // An empty series needs one empty chunk for the module to append to.
        let chunks_count = totals.chunks_count.max(1);
        values.unsigned(chunks_count);
        Self {
            values,
            id,
            is_compressed: head.is_compressed,
            chunks_left: chunks_count,
        }
    }

    /// Writes a chunk. Timestamps must strictly increase.
    pub fn chunk(&mut self, samples: impl Iterator<Item = SeriesSample>) {
        self.chunks_left = self.chunks_left.saturating_sub(1);
        if self.is_compressed {
            chunk::write_packed(samples, &mut self.values);
        } else {
            chunk::write_plain(samples, &mut self.values);
        }
    }

    /// Returns the module id and payload for `ValueWriter::module`.
    #[must_use]
    pub fn finish(mut self) -> (u64, Vec<u8>) {
        if self.chunks_left > 0 {
            self.chunk(std::iter::empty());
        }
        (self.id, self.values.finish())
    }
}

fn write_rule(rule: &SeriesRule, values: &mut ModuleWriter) {
    values.string(&rule.destination);
    values.unsigned(rule.duration_ms);
    values.unsigned(rule.align_ms);
    values.unsigned(number_of(&AGGREGATORS, rule.aggregator));
    let bucket_ms = rule.bucket_ms.unwrap_or(u64::MAX);
    values.unsigned(bucket_ms);
    rule.memory.write(rule.aggregator, bucket_ms, values);
}

fn count<T>(items: &[T]) -> u64 {
    u64::try_from(items.len()).unwrap_or(u64::MAX)
}
