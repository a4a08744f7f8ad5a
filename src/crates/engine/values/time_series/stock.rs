//! Conversion to and from the `RedisTimeSeries` record, for import and export. The `formats` crate
//! encodes it.
//!
//! Samples, labels, settings and compaction links are preserved. Chunk boundaries and the state of
//! open buckets are recomputed from the samples.

use holdfast_formats::rdb::{
    Refused, SeriesHead, SeriesLine, SeriesMemory, SeriesReader, SeriesRule, SeriesSample,
    SeriesTotals, SeriesWriter,
};

use super::{
    Aggregator, Bucket, Buckets, DuplicatePolicy, Packing, Rule, Sample, Settings, TimeSeries,
};

/// Chunk sizes are multiples of this.
const CHUNK_STEP_BYTES: u32 = 8;

impl TimeSeries {
    /// Decodes a `RedisTimeSeries` record.
    ///
    /// # Errors
    /// See [`SeriesReader`].
    pub fn from_stock(version: u16, record: &[u8]) -> Result<Self, Refused> {
        let (head, samples) = SeriesReader::open(version, record)?;
        let retention_ms = head.retention_ms;
        let mut series = Self::new(settings_of(&head), Vec::new());
        samples.for_each(|SeriesSample { ms, value }| {
            series.upsert(Sample { ms, value }, DuplicatePolicy::Block);
            Ok(())
        })?;
        let labels = head.labels.into_iter();
        series.labels = labels
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        series.source = head.source.map(Into::into);
        series.rules = head.rules.iter().map(|rule| series.rule_of(rule)).collect();
        // Apply the retention last, because rules may need older samples.
        series.settings.retention_ms = retention_ms;
        series.let_go();
        Ok(series)
    }

    fn rule_of(&self, rule: &SeriesRule) -> Rule {
        let aggregator = Aggregator::parse(rule.aggregator.as_bytes());
        let aggregator = aggregator.expect("the module's aggregators have the same names here");
        let buckets = Buckets {
            duration_ms: rule.duration_ms,
            align_ms: rule.align_ms,
        };
        let mut made = Rule::new(rule.destination.as_slice().into(), aggregator, buckets);
        made.seen = rule.bucket_ms.map(|bucket_ms| {
            let latest = self.last.map_or(0, |last| last.ms).max(bucket_ms);
            let bucket = buckets.of(latest);
            (self.first_seen(bucket, rule.memory.count), latest)
        });
        made
    }

    /// The earliest timestamp to aggregate for a rule that has seen the last `count` samples of a
    /// bucket. 0 if it has seen all of them, or `count` is unknown.
    fn first_seen(&self, bucket: Bucket, count: Option<u64>) -> u64 {
        let Some(count) = count.and_then(|count| usize::try_from(count).ok()) else {
            return 0;
        };
        let mut unseen = self.range_backwards(bucket.start, bucket.end).skip(count);
        unseen
            .next()
            .map_or(0, |sample| sample.ms.saturating_add(1))
    }

    /// Encodes the series for `RedisTimeSeries`. Returns the module type id and the record.
    pub fn to_stock(&self, key: &[u8]) -> (u64, Vec<u8>) {
        let totals = SeriesTotals {
            samples_count: self.len,
            last: self.last.map(stock_sample),
            chunks_count: self.chunks.len() as u64,
        };
        let mut writer = SeriesWriter::new(key, &self.stock_head(), totals);
        for chunk in &self.chunks {
            writer.chunk(chunk.iter().map(stock_sample));
        }
        writer.finish()
    }

    fn stock_head(&self) -> SeriesHead {
        let settings = &self.settings;
        let labels = self.labels.iter();
        SeriesHead {
            retention_ms: settings.retention_ms,
            chunk_bytes: settings.chunk_bytes.into(),
            is_compressed: settings.packing == Packing::Compressed,
            duplicates: Some(settings.duplicates.name()),
            ignored_ms: settings.ignored_ms,
            ignored_difference: settings.ignored_difference,
            source: self.source.as_deref().map(<[u8]>::to_vec),
            labels: labels
                .map(|(name, value)| (name.to_vec(), value.to_vec()))
                .collect(),
            rules: self
                .rules
                .iter()
                .map(|rule| self.stock_rule(rule))
                .collect(),
        }
    }

    fn stock_rule(&self, rule: &Rule) -> SeriesRule {
        let remembered = rule.seen.map(|(first, latest)| {
            let bucket = rule.buckets.of(latest);
            (bucket.start, self.memory_of(bucket, first))
        });
        let (bucket_ms, memory) = remembered.unzip();
        SeriesRule {
            destination: rule.destination.to_vec(),
            aggregator: rule.aggregator.name(),
            duration_ms: rule.buckets.duration_ms,
            align_ms: rule.buckets.align_ms,
            bucket_ms,
            memory: memory.unwrap_or_default(),
        }
    }

    /// The module's aggregation state for a bucket's samples, starting at `from`.
    fn memory_of(&self, bucket: Bucket, from: u64) -> SeriesMemory {
        let samples: Vec<Sample> = self.range(bucket.start.max(from), bucket.end - 1).collect();
        let (Some(first), Some(last)) = (samples.first(), samples.last()) else {
            return SeriesMemory::default();
        };
        let values = || samples.iter().map(|sample| sample.value);
        let before = self.before(first.ms).filter(|before| before.ms >= from);
        let from_ms = before.map_or(first.ms, |_| bucket.start);
        let mean = super::time_weighted(bucket, &samples, before, None);
        SeriesMemory {
            count: Some(samples.len() as u64),
            sum: values().sum(),
            squares: values().map(|value| value * value).sum(),
            min: values().fold(f64::MAX, f64::min),
            max: values().fold(f64::MIN, f64::max),
            first: first.value,
            last: stock_sample(*last),
            line: SeriesLine {
                area: mean * (last.ms - from_ms) as f64,
                from_ms,
                bucket_end_ms: bucket.end,
                has_before: before.is_some(),
            },
        }
    }
}

const fn stock_sample(Sample { ms, value }: Sample) -> SeriesSample {
    SeriesSample { ms, value }
}

/// Converts all settings except the retention. Early releases allowed any chunk size.
fn settings_of(head: &SeriesHead) -> Settings {
    let (min, max) = Settings::CHUNK_BYTES_RANGE.into_inner();
    let bytes = i64::try_from(head.chunk_bytes)
        .unwrap_or(max)
        .clamp(min, max);
    let bytes = u32::try_from(bytes).unwrap_or(Settings::CHUNK_BYTES);
    let duplicates = head.duplicates.map(str::as_bytes);
    Settings {
        retention_ms: 0,
        chunk_bytes: bytes.next_multiple_of(CHUNK_STEP_BYTES),
        packing: if head.is_compressed {
            Packing::Compressed
        } else {
            Packing::Plain
        },
        duplicates: duplicates
            .and_then(DuplicatePolicy::parse)
            .unwrap_or(DuplicatePolicy::Block),
        ignored_ms: head.ignored_ms,
        ignored_difference: head.ignored_difference,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::digest;
    use crate::value::ValueRef;

    const AGGREGATORS: [Aggregator; 13] = [
        Aggregator::Avg,
        Aggregator::Sum,
        Aggregator::Min,
        Aggregator::Max,
        Aggregator::Range,
        Aggregator::Count,
        Aggregator::First,
        Aggregator::Last,
        Aggregator::StdP,
        Aggregator::StdS,
        Aggregator::VarP,
        Aggregator::VarS,
        Aggregator::Twa,
    ];

    fn series(packing: Packing, retention_ms: u64) -> TimeSeries {
        let settings = Settings {
            retention_ms,
            chunk_bytes: 64,
            packing,
            ignored_ms: 3,
            duplicates: DuplicatePolicy::Sum,
            ..Settings::default()
        };
        let mut series = TimeSeries::new(settings, vec![(b"a"[..].into(), b"b"[..].into())]);
        series.source = Some(b"source"[..].into());
        for aggregator in AGGREGATORS {
            let buckets = Buckets {
                duration_ms: 1000,
                align_ms: 7,
            };
            let destination = aggregator.name().as_bytes().into();
            series.add_rule(Rule::new(destination, aggregator, buckets));
        }
        series
    }

    fn copy(series: &TimeSeries) -> TimeSeries {
        let (id, record) = series.to_stock(b"key");
        let copy = TimeSeries::of_module(id, &record).expect("its own record");
        copy.expect("a time series")
    }

    fn digest_of(series: &TimeSeries) -> digest::Digest {
        digest::of_value(ValueRef::TimeSeries(series))
    }

    proptest! {
        /// A rule that has seen all samples compacts the copy exactly like the original.
        #[test]
        fn a_series_and_its_rules_round_trip_through_the_module_format(
            steps in prop::collection::vec((1_u64..700, -1000_i32..1000), 0..200),
            is_plain: bool,
        ) {
            let packing = if is_plain { Packing::Plain } else { Packing::Compressed };
            let mut made = series(packing, 0);
            let mut other = copy(&made);
            let (mut ms, half) = (5000, steps.len() / 2);
            for (number, (step, value)) in steps.into_iter().enumerate() {
                if number == half {
                    other = copy(&made);
                }
                ms += step;
                let sample = Sample { ms, value: f64::from(value) / 8.0 };
                let compacted = [&mut made, &mut other].map(|series| {
                    series.upsert(sample, DuplicatePolicy::Block);
                    series.compact_appended(sample)
                });
                prop_assert_eq!(&compacted[0], &compacted[1]);
            }
            prop_assert_eq!(digest_of(&other), digest_of(&made));
        }
    }

    #[test]
    fn a_rule_keeps_samples_that_are_older_than_the_retention() {
        let mut made = series(Packing::Plain, 100);
        for ms in 2100..2500 {
            let sample = Sample { ms, value: 1.0 };
            made.upsert(sample, DuplicatePolicy::Block);
            made.compact_appended(sample);
        }
        assert_eq!(made.unfinished(b"count").map(|it| it.value), Some(400.0));
        let copy = copy(&made);
        assert_eq!(copy.unfinished(b"count"), made.unfinished(b"count"));
        assert_eq!(copy.samples_count(), made.samples_count());
    }

    /// As in Redis, only samples added after the rule count.
    #[test]
    fn a_rule_created_mid_bucket_keeps_its_start_after_a_round_trip() {
        let mut made = series(Packing::Compressed, 0);
        let rules = std::mem::take(&mut made.rules);
        for ms in 2100..2110 {
            made.upsert(Sample { ms, value: 1.0 }, DuplicatePolicy::Block);
        }
        made.rules = rules;
        for ms in 2110..2115 {
            let sample = Sample { ms, value: 3.0 };
            made.upsert(sample, DuplicatePolicy::Block);
            made.compact_appended(sample);
        }
        for aggregator in ["avg", "count", "std.p", "var.s", "twa"] {
            let name = aggregator.as_bytes();
            assert_eq!(
                copy(&made).unfinished(name),
                made.unfinished(name),
                "{aggregator}"
            );
        }
    }
}
