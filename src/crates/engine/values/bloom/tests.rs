//! Tests of Bloom filter error rates, growth and serialization.

use holdfast_formats::rdb::{Part, RdbReader, Record, module_version};

use super::*;
use crate::digest;

fn item(number: u32, kind: u8) -> [u8; 5] {
    let [a, b, c, d] = number.to_be_bytes();
    [a, b, c, d, kind]
}

fn filled(capacity: u64, rate: f64, growth: Growth, items: u32) -> BloomFilter {
    let mut filter = BloomFilter::new(capacity, rate, growth).expect("not too large");
    for number in 0..items {
        assert_ne!(filter.add(&item(number, b'+')), Added::Full);
    }
    filter
}

#[test]
fn no_false_negatives_and_false_positives_within_the_error_rate() {
    const ABSENT: u32 = 1_000_000;
    for (rate, capacity, growth, items) in [
        (0.01, 100, Growth::Times(2), 20_000),
        (0.001, 20_000, Growth::Never, 20_000),
        (0.05, 1000, Growth::Times(4), 10_000),
    ] {
        let filter = filled(capacity, rate, growth, items);
        assert!((0..items).all(|number| filter.contains(&item(number, b'+'))));
        let found = (0..ABSENT)
            .filter(|&number| filter.contains(&item(number, b'-')))
            .count();
        let bound = f64::from(ABSENT) * rate * 1.1;
        assert!((found as f64) < bound, "{found} of {ABSENT} at {rate}");
    }
}

#[test]
fn a_filter_grows_or_is_full() {
    let filter = filled(10, 0.01, Growth::Times(2), 100);
    assert_eq!((filter.filters_count(), filter.capacity()), (4, 150));
    let mut fixed = filled(10, 0.01, Growth::Never, 10);
    assert!((10..50).any(|number| fixed.add(&item(number, b'+')) == Added::Full));
    assert_eq!(fixed.filters_count(), 1);
    assert!(BloomFilter::new(1 << 40, 0.01, Growth::Never).is_none());
}

#[test]
fn dumps_and_records_round_trip() {
    for filter in [
        filled(10, 0.01, Growth::Times(3), 500),
        filled(500, 0.2, Growth::Never, 300),
    ] {
        let copy = BloomFilter::from_record(4, &filter.to_record()).expect("its own record");
        let digest = |filter: &BloomFilter| digest::of_value(ValueRef::Bloom(filter));
        assert_eq!(digest(&copy), digest(&filter));
        let mut copy = BloomFilter::from_dump_head(&filter.dump_head()).expect("its own head");
        let mut at = 0;
        while let Some(piece) = filter.dump_bits(at, 100) {
            assert!(copy.load_bits(at, &piece));
            at += piece.len() as u64;
        }
        assert!(!copy.load_bits(at, b"x"));
        assert_eq!(digest(&copy), digest(&filter));
    }
}

#[test]
fn truncated_or_oversized_filters_are_rejected() {
    let filter = filled(10, 0.01, Growth::Times(2), 30);
    let (head, record) = (filter.dump_head(), filter.to_record());
    for cut in 0..head.len() {
        assert!(BloomFilter::from_dump_head(&head[..cut]).is_none(), "{cut}");
    }
    for cut in 0..record.len() {
        assert!(
            BloomFilter::from_record(4, &record[..cut]).is_none(),
            "{cut}"
        );
    }
    // A header that claims a 1 PiB filter.
    let mut large = head.clone();
    large[20..28].copy_from_slice(&(1_u64 << 50).to_le_bytes());
    large[28..36].copy_from_slice(&(1_u64 << 53).to_le_bytes());
    assert!(BloomFilter::from_dump_head(&large).is_none());
}

/// Loads the key `filter` from an RDB file written by Redis 7.0 with `RedisBloom`. The filter was
/// created with capacity 20, and holds the numbers 0 to 99.
fn saved_by_server(file: &[u8]) -> (u16, BloomFilter) {
    let mut reader = RdbReader::new(file, None).expect("an RDB file");
    let mut found = None;
    while let Some(record) = reader.next_record().expect("a whole file") {
        let Record::Key(key) = record else { continue };
        let mut sink = |part: Part<'_>| {
            let Part::Module { id, payload } = part else {
                panic!("{part:?}");
            };
            let version = module_version(id, *b"MBbloom--").expect("a filter");
            let filter = BloomFilter::from_record(version, payload).expect("a sound filter");
            if key.key == b"filter" {
                found = Some((version, filter));
            }
            Ok(())
        };
        reader.read_value(&mut sink).expect("a filter");
    }
    found.expect("the key is there")
}

/// The expected false positives are those servers' BF.EXISTS replies for 100 to 2999.
#[test]
fn loaded_filters_match_redisbloom_for_each_record_version() {
    const FILES: [&[u8]; 3] = [
        include_bytes!("../../../formats/fuzz/seeds/bloom-1.rdb"),
        include_bytes!("../../../formats/fuzz/seeds/bloom-3.rdb"),
        include_bytes!("../../../formats/fuzz/seeds/bloom-4.rdb"),
    ];
    let answers = [
        (1, Hashing::Bits32, 43, [127, 143, 207]),
        (3, Hashing::Bits64, 42, [129, 154, 331]),
        (4, Hashing::Bits64, 41, [129, 154, 256]),
    ];
    for (file, (version, hashing, count, first)) in FILES.into_iter().zip(answers) {
        let (found_version, filter) = saved_by_server(file);
        assert_eq!((found_version, filter.hashing()), (version, hashing));
        let copy = BloomFilter::from_record(4, &filter.to_record()).expect("its own record");
        let copy_of_dump = {
            let mut copy = BloomFilter::from_dump_head(&filter.dump_head()).expect("its own head");
            let mut at = 0;
            while let Some(piece) = filter.dump_bits(at, 1000) {
                assert!(copy.load_bits(at, &piece));
                at += piece.len() as u64;
            }
            copy
        };
        for filter in [filter, copy, copy_of_dump] {
            let has = |number: &u32| filter.contains(number.to_string().as_bytes());
            assert!((0..100).all(|number| has(&number)));
            let found: Vec<u32> = (100..3000).filter(has).collect();
            assert_eq!((found.len(), &found[..3]), (count, &first[..]), "{version}");
        }
    }
}

#[test]
fn the_dump_of_a_filter_that_cannot_grow_any_more_loads() {
    let mut filter = BloomFilter::new(1, 0.25, Growth::Times(1)).expect("small");
    assert!((0..10_000).any(|number| filter.add(&item(number, b'+')) == Added::TooLarge));
    let loaded = BloomFilter::from_dump_head(&filter.dump_head()).expect("its own dump");
    assert_eq!(loaded.filters_count(), 1072);
}
