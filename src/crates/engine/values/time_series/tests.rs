//! Tests of time series: memory use, edits against a model, and serialization.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::digest;

fn series(packing: Packing, chunk_bytes: u32) -> TimeSeries {
    let settings = Settings {
        packing,
        chunk_bytes,
        ..Settings::default()
    };
    TimeSeries::new(settings, vec![(b"name"[..].into(), b"value"[..].into())])
}

fn all(series: &TimeSeries) -> Vec<(u64, f64)> {
    let samples = series.range(0, u64::MAX);
    samples.map(|sample| (sample.ms, sample.value)).collect()
}

#[test]
fn a_regular_sample_takes_at_most_two_bytes_with_all_overhead() {
    const SAMPLES: u64 = 1_000_000;
    let mut walk = series(Packing::Compressed, Settings::CHUNK_BYTES);
    let (mut state, mut value) = (0x2545_f491_4f6c_dd1d_u64, 1000_i32);
    for number in 0..SAMPLES {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        value += i32::try_from(state % 21).unwrap_or(0) - 10;
        let sample = Sample {
            ms: 1_700_000_000_000 + number * 10_000,
            value: value.into(),
        };
        assert_eq!(
            walk.upsert(sample, DuplicatePolicy::Block),
            Upserted::Appended
        );
    }
    let bytes = walk.allocated_bytes() as f64 / SAMPLES as f64;
    assert!(bytes <= 2.0, "{bytes} bytes a sample");
    assert_eq!(walk.range(0, u64::MAX).count() as u64, SAMPLES);
    assert_eq!(walk.last().map(|last| last.value), Some(value.into()));
}

proptest! {
    #[test]
    fn a_series_behaves_like_a_map(
        steps in prop::collection::vec((0_u64..300, any::<f64>(), 0_u8..12), 1..300),
        is_plain in any::<bool>(),
    ) {
        let packing = if is_plain { Packing::Plain } else { Packing::Compressed };
        let mut series = series(packing, 64);
        let mut model = BTreeMap::new();
        for (ms, value, what) in steps {
            let ms = ms * ms * 37;
            if what == 0 {
                let before = model.len();
                model.retain(|&known, _| !(ms..=ms + 90_000).contains(&known));
                prop_assert_eq!(series.remove(ms, ms + 90_000), (before - model.len()) as u64);
            } else {
                let is_there = model.contains_key(&ms);
                let policy = if what < 6 { DuplicatePolicy::Last } else { DuplicatePolicy::Block };
                let upserted = series.upsert(Sample { ms, value }, policy);
                prop_assert_eq!(upserted == Upserted::Refused, is_there && what >= 6);
                if upserted != Upserted::Refused {
                    model.insert(ms, value);
                }
            }
            let last = model.last_key_value().map(|(&ms, _)| ms);
            prop_assert_eq!(series.last().map(|last| last.ms), last);
        }
        let bits = |pairs: Vec<(u64, f64)>| -> Vec<(u64, u64)> {
            pairs.into_iter().map(|(ms, value)| (ms, value.to_bits())).collect()
        };
        prop_assert_eq!(bits(all(&series)), bits(model.clone().into_iter().collect()));
        prop_assert_eq!(series.samples_count(), model.len() as u64);
        let backwards: Vec<u64> = series.range_backwards(500, 200_000).map(|it| it.ms).collect();
        let want: Vec<u64> = model.range(500..=200_000).rev().map(|(&ms, _)| ms).collect();
        prop_assert_eq!(backwards, want);
        let copy = TimeSeries::from_record(&series.to_record()).expect("its own record");
        prop_assert_eq!(
            digest::of_value(ValueRef::TimeSeries(&copy)),
            digest::of_value(ValueRef::TimeSeries(&series))
        );
        prop_assert_eq!(copy.chunks_count(), series.chunks_count());
    }
}

#[test]
fn retention_drops_whole_chunks() {
    let mut series = series(Packing::Plain, 160);
    series.settings.retention_ms = 100;
    for ms in 0..1000 {
        series.upsert(Sample { ms, value: 1.0 }, DuplicatePolicy::Block);
    }
    assert_eq!(
        (series.first_ms(), series.samples_count()),
        (Some(899), 101)
    );
    assert!(series.len < 120, "{} samples", series.len);
}

#[test]
fn truncated_records_are_rejected_and_corrupt_ones_do_not_panic() {
    for packing in [Packing::Plain, Packing::Compressed] {
        let mut series = series(packing, 64);
        for ms in 1..30 {
            series.upsert(Sample { ms, value: 1.5 }, DuplicatePolicy::Block);
        }
        series.add_rule(Rule::new(
            b"to"[..].into(),
            Aggregator::Avg,
            Buckets {
                duration_ms: 5,
                align_ms: 0,
            },
        ));
        let record = series.to_record();
        assert!(TimeSeries::from_record(&record).is_some());
        for cut in 0..record.len() {
            assert!(TimeSeries::from_record(&record[..cut]).is_none(), "{cut}");
        }
        for at in 0..record.len() {
            let mut changed = record.clone();
            changed[at] ^= 0x41;
            // A corrupt record that still parses must be safe to read.
            if let Some(series) = TimeSeries::from_record(&changed) {
                assert!(series.range(0, u64::MAX).count() < 1000);
            }
        }
    }
}

#[test]
fn buckets_align_and_time_weighted_averages_interpolate() {
    let buckets = Buckets {
        duration_ms: 10,
        align_ms: 3,
    };
    assert_eq!(buckets.of(13), Bucket { start: 13, end: 23 });
    assert_eq!(buckets.of(12), Bucket { start: 3, end: 13 });
    assert_eq!(buckets.of(1), Bucket { start: 0, end: 3 });
    let sample = |ms, value| Sample { ms, value };
    let bucket = Bucket { start: 10, end: 20 };
    let (before, after) = (sample(5, 0.0), sample(25, 20.0));
    let mean = |samples: &[Sample], before, after| time_weighted(bucket, samples, before, after);
    assert_eq!(mean(&[], Some(before), Some(after)), 10.0);
    assert_eq!(mean(&[sample(12, 4.0)], None, None), 4.0);
    assert_eq!(mean(&[sample(10, 4.0), sample(20, 6.0)], None, None), 5.0);
    assert!(mean(&[], Some(before), None).is_nan());
}

/// Such a removal is not logged. Retention drops whole chunks, so different boundaries would leave
/// followers with different samples.
#[test]
fn an_empty_removal_keeps_the_chunk_boundaries() {
    let mut made = series(Packing::Compressed, 48);
    for number in 0..200_u64 {
        let sample = Sample {
            ms: 1000 + number * 137 + number * number % 61,
            value: (number as f64).sin() * 1000.0,
        };
        assert_eq!(
            made.upsert(sample, DuplicatePolicy::Block),
            Upserted::Appended
        );
    }
    let chunks: Vec<_> = made.chunks().collect();
    let is_large = |chunk: &(u64, u64, u64, usize)| chunk.3 > 48 / 5 * 6;
    assert!(
        chunks.iter().any(is_large),
        "one is larger than what is cut in two"
    );
    let samples = all(&made);
    for pair in samples.windows(2) {
        assert_eq!(made.remove(pair[0].0 + 1, pair[1].0 - 1), 0);
        assert_eq!(made.remove(pair[1].0, pair[0].0), 0);
    }
    assert_eq!(made.chunks().collect::<Vec<_>>(), chunks);
}
