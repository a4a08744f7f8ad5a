//! Tests of the time series encoding: round trips, corruption, and files from real servers.

use std::collections::BTreeMap;
use std::path::Path;

use proptest::prelude::*;

use super::*;
use crate::rdb::{Part, RdbReader, Record, module_version};

fn sample(ms: u64, value: f64) -> SeriesSample {
    SeriesSample { ms, value }
}

fn write(head: &SeriesHead, chunks: &[Vec<SeriesSample>]) -> (u64, Vec<u8>) {
    let totals = SeriesTotals {
        samples_count: chunks.iter().map(|chunk| chunk.len() as u64).sum(),
        last: chunks.iter().flatten().last().copied(),
        chunks_count: chunks.len() as u64,
    };
    let mut writer = SeriesWriter::new(b"key", head, totals);
    for chunk in chunks {
        writer.chunk(chunk.iter().copied());
    }
    writer.finish()
}

fn read(id: u64, payload: &[u8]) -> Result<(SeriesHead, Vec<SeriesSample>), Refused> {
    let version = module_version(id, *b"TSDB-TYPE").expect("a series");
    let (head, reader) = SeriesReader::open(version, payload)?;
    let mut samples = Vec::new();
    reader.for_each(|sample| {
        samples.push(sample);
        Ok(())
    })?;
    Ok((head, samples))
}

fn rule(aggregator: &'static str, memory: SeriesMemory) -> SeriesRule {
    SeriesRule {
        destination: aggregator.into(),
        aggregator,
        duration_ms: 1000,
        align_ms: 7,
        bucket_ms: Some(2007),
        memory,
    }
}

/// Metadata with every field set, and rules that have seen a sample at timestamp 2010.
fn full_head() -> SeriesHead {
    let nothing = SeriesMemory {
        count: None,
        ..SeriesMemory::default()
    };
    let counted = SeriesMemory {
        count: Some(1),
        ..nothing
    };
    let last = sample(2010, 2.0);
    let line = SeriesLine {
        area: 6.0,
        from_ms: 2007,
        bucket_end_ms: 3007,
        has_before: true,
    };
    SeriesHead {
        retention_ms: 60_000,
        chunk_bytes: 128,
        is_compressed: true,
        duplicates: Some("sum"),
        ignored_ms: 5,
        ignored_difference: 0.5,
        source: Some(b"source".to_vec()),
        labels: vec![(b"name".to_vec(), b"value".to_vec())],
        rules: vec![
            rule(
                "avg",
                SeriesMemory {
                    sum: 2.0,
                    ..counted
                },
            ),
            rule(
                "range",
                SeriesMemory {
                    min: 2.0,
                    max: 3.0,
                    ..nothing
                },
            ),
            rule(
                "var.s",
                SeriesMemory {
                    sum: 2.0,
                    squares: 4.0,
                    ..counted
                },
            ),
            rule(
                "first",
                SeriesMemory {
                    first: 2.0,
                    ..nothing
                },
            ),
            rule("count", counted),
            rule(
                "twa",
                SeriesMemory {
                    last,
                    line,
                    ..nothing
                },
            ),
        ],
    }
}

proptest! {
    #[test]
    fn series_round_trip(
        chunks in prop::collection::vec(
            prop::collection::vec((1_u64..1 << 40, any::<u64>(), any::<bool>()), 1..60), 0..5),
        is_compressed: bool,
    ) {
        let (mut ms, mut value) = (0, 0.0);
        let chunks: Vec<Vec<SeriesSample>> = chunks.into_iter().map(|chunk| {
            let samples = chunk.into_iter().map(|(distance, bits, is_near)| {
                ms += if is_near { distance % 100 + 1 } else { distance };
                if is_near { value += 0.25 } else { value = f64::from_bits(bits) }
                sample(ms, value)
            });
            samples.collect()
        }).collect();
        let head = SeriesHead { is_compressed, ..full_head() };
        let (id, payload) = write(&head, &chunks);
        let (found_head, found) = read(id, &payload).expect("its own record");
        prop_assert_eq!(found_head, head);
        let bits = |samples: Vec<SeriesSample>| -> Vec<(u64, u64)> {
            samples.iter().map(|it| (it.ms, it.value.to_bits())).collect()
        };
        prop_assert_eq!(bits(found), bits(chunks.concat()));
    }
}

#[test]
fn the_oldest_sufficient_version_is_written() {
    let limits = full_head();
    let without = SeriesHead {
        ignored_ms: 0,
        ignored_difference: 0.0,
        ..full_head()
    };
    for (head, want) in [(limits, 8), (without, 7)] {
        let (id, payload) = write(&head, &[]);
        assert_eq!(module_version(id, *b"TSDB-TYPE"), Some(want));
        assert_eq!(read(id, &payload), Ok((head, Vec::new())));
    }
}

#[test]
fn damaged_series_are_refused() {
    let samples: Vec<SeriesSample> = (1..50).map(|ms| sample(ms * ms, 1.5)).collect();
    for is_compressed in [false, true] {
        let head = SeriesHead {
            is_compressed,
            ..full_head()
        };
        let (id, payload) = write(&head, &[samples[..20].to_vec(), samples[20..].to_vec()]);
        for cut in 0..payload.len() {
            assert!(read(id, &payload[..cut]).is_err(), "{cut}");
        }
        for at in 0..payload.len() {
            let mut changed = payload.clone();
            changed[at] ^= 0x41;
            // If the damage goes undetected, the samples must still be ordered and bounded in
            // number.
            if let Ok((_, samples)) = read(id, &changed) {
                assert!(samples.is_sorted_by(|one, next| one.ms < next.ms));
                assert!(samples.len() <= payload.len() * 4);
            }
        }
        let (_, payload) = write(&head, &[samples[20..].to_vec(), samples[..20].to_vec()]);
        let order = Refused("a time series with samples out of order");
        assert_eq!(read(id, &payload), Err(order));
        let later = SeriesReader::open(VERSION_MAX + 1, &payload).map(|(head, _)| head);
        assert!(later.is_err());
    }
}

/// Series that servers saved, by their keys: `fuzz/seeds/series-N.rdb` was written by Redis 7.0 with a release of
/// the module that writes version N. Each got the same samples and rules by TS.ADD and TS.CREATERULE.
fn saved_by_server(name: &str) -> BTreeMap<String, (u16, SeriesHead, Vec<SeriesSample>)> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/seeds");
    let file = std::fs::read(folder.join(name)).expect("a file of the corpus");
    let mut reader = RdbReader::new(&file[..], None).expect("an RDB file");
    let mut found = BTreeMap::new();
    while let Some(record) = reader.next_record().expect("a whole file") {
        let Record::Key(key) = record else { continue };
        let mut series = None;
        let mut sink = |part: Part<'_>| {
            let Part::Module { id, payload } = part else {
                panic!("{part:?}");
            };
            let version = module_version(id, *b"TSDB-TYPE").expect("a series");
            let (head, samples) = read(id, payload)?;
            series = Some((version, head, samples));
            Ok(())
        };
        reader.read_value(&mut sink).expect("a series");
        let key = String::from_utf8(key.key).expect("a name");
        found.insert(key, series.expect("a series"));
    }
    found
}

/// The timestamp deltas of the key `packed`, covering each encoded width.
const STEPS: [u64; 11] = [5, 5, 20, 20, 300, 5000, 100_000, 10_000_000_000, 1, 1, 1];

#[test]
fn each_version_that_a_server_wrote_is_read() {
    for version in 0..=9_u16 {
        let series = saved_by_server(&format!("series-{version}.rdb"));
        let (found_version, packed, samples) = &series["packed"];
        assert_eq!(*found_version, version);
        let mut ms = 0;
        let want = STEPS.into_iter().zip(0_u8..).map(|(step, number)| {
            ms += step;
            sample(ms, f64::from(number).powi(2) / 4.0)
        });
        assert_eq!(*samples, want.collect::<Vec<_>>(), "{version}");
        assert_eq!(packed.is_compressed, version > 0);
        assert_eq!(
            (packed.retention_ms, packed.chunk_bytes),
            (1_000_000_000_000, 128)
        );
        let labels = [("unit", "mm"), ("place", "roof")];
        let labels = labels.map(|(name, value)| (name.into(), value.into()));
        assert_eq!(packed.labels, labels);
        assert_eq!(series["empty"].2, []);
        if version > 0 {
            let (_, plain, samples) = &series["plain"];
            assert!(!plain.is_compressed);
            let want = [(100, -0.5), (101, 0.5), (102, 1.5)];
            assert_eq!(*samples, want.map(|(ms, value)| sample(ms, value)));
        }
        if version >= 8 {
            let ignoring = &series["ignoring"].1;
            assert_eq!(
                (ignoring.ignored_ms, ignoring.duplicates),
                (10, Some("last"))
            );
        }
    }
    // Release 1.4.4 wrote version 2 without the source.
    let early = saved_by_server("series-2-early.rdb");
    assert_eq!(early["packed"], saved_by_server("series-2.rdb")["packed"]);
    assert_eq!(early["empty"].2, []);
}

#[test]
fn rules_of_each_version_are_read() {
    for version in 0..=9_u16 {
        let series = saved_by_server(&format!("series-{version}.rdb"));
        let mut rules = series["source"].1.rules.clone();
        rules.sort_by_key(|rule| rule.aggregator);
        let names: Vec<&str> = rules.iter().map(|rule| rule.aggregator).collect();
        let want = ["avg", "count", "first", "max", "twa", "var.s"];
        let want = want
            .into_iter()
            .filter(|name| version >= 6 || *name != "twa");
        assert_eq!(names, want.collect::<Vec<_>>(), "{version}");
        for rule in &rules {
            assert_eq!(rule.destination, rule.aggregator.as_bytes());
            let align_ms = if version >= 6 { 7 } else { 0 };
            assert_eq!((rule.duration_ms, rule.align_ms), (1000, align_ms));
            // The source key was added in version 2.
            let source = &series[rule.aggregator].1.source;
            assert_eq!(source.as_deref(), (version >= 2).then_some(&b"source"[..]));
            let bucket_ms = if version == 0 { 0 } else { 2000 + align_ms };
            assert_eq!(rule.bucket_ms, Some(bucket_ms), "{version} {rule:?}");
            let is_counted = ["avg", "count", "var.s"].contains(&rule.aggregator);
            assert_eq!(
                rule.memory.count,
                is_counted.then_some(3),
                "{version} {rule:?}"
            );
        }
    }
}
