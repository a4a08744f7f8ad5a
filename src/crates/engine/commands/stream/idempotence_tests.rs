//! Idempotent producers, and how payloads and snapshots carry the stream state of Redis 8.

use holdfast_formats::crc64;
use holdfast_formats::rdb::{Compression, KeyAttributes, RdbReader, RdbWriter, Record};

use super::content_id;
use super::group_tests::{ask, check};
use crate::commands::testing::{Harness, START_MS};
use crate::comparison;
use crate::digest;
use crate::options::Compatibility;
use crate::saved::{self, KeyPrefix, StreamState, ValueBuilder};
use crate::value::ValueRef;

/// XINFO's six fields about producers, without their names.
fn facts(harness: &mut Harness, key: &str) -> String {
    let info = ask(harness, &format!("XINFO STREAM {key}"));
    let words = info.split(' ').skip_while(|word| *word != "idmp-duration");
    let values: Vec<&str> = words.skip(1).step_by(2).take(6).collect();
    values.join(" ")
}

fn value<'h>(harness: &'h Harness, key: &str) -> ValueRef<'h> {
    let key = harness.keyspace.key(key.as_bytes());
    let entry = harness.keyspace.stored(harness.database, key);
    entry.expect("the key exists").value()
}

fn state(value: ValueRef<'_>) -> (digest::Digest, StreamState) {
    let ValueRef::Stream(stream) = value else {
        panic!("not a stream");
    };
    (digest::of_value(value), StreamState::of(stream))
}

#[test]
fn a_repeated_addition_gets_the_first_id_even_after_a_trim() {
    let mut harness = Harness::new();
    check(
        &mut harness,
        &[
            (
                "XADD s IDMP p i MAXLEN 0 * f v",
                "T-0",
                "XADD s T-0 f v; XIDMPRECORD s p i T-0; XTRIM s MAXLEN = 0",
            ),
            (
                "XADD s IDMP p i * f w",
                "T-0",
                "XCFGSET s IDMP-DUPLICATES 1",
            ),
            (
                "XADD s IDMP q i * f v",
                "T-1",
                "XADD s T-1 f v; XIDMPRECORD s q i T-1",
            ),
        ],
    );
    assert_eq!(ask(&mut harness, "XADD s IDMPAUTO p * a 1 b 2"), "T-2");
    assert_eq!(ask(&mut harness, "XADD s IDMPAUTO p * b 2 a 1"), "T-2");
    assert_eq!(ask(&mut harness, "XADD s IDMPAUTO p * a 2 b 1"), "T-3");
    assert_eq!(facts(&mut harness, "s"), "100 100 2 4 4 2");
}

#[test]
fn idmpauto_ids_match_redis() {
    let of_redis = b"\xd6\xd9\x08\x58\x9f\x09\x6a\x89\x47\x09\x6f\x2d\xdd\x9d\xc0\x9c";
    assert_eq!(&content_id(&[b"a", b"b"]), of_redis);
}

#[test]
fn ids_are_dropped_by_age_by_count_and_on_a_window_change() {
    let mut harness = Harness::new();
    harness.keyspace.options.idempotence.duration_seconds = 2;
    let window = |size| format!("XCFGSET s IDMP-DURATION 2 IDMP-MAXSIZE {size}");
    check(
        &mut harness,
        &[
            (
                "XADD s * f v",
                "T-0",
                &format!("XADD s T-0 f v; {}", window(100)),
            ),
            (
                "XIDMPRECORD s p old 1700000000000",
                "+OK",
                "XIDMPRECORD s p old T-0",
            ),
            ("XCFGSET s IDMP-DURATION 2", "+OK", ""),
            ("XCFGSET s IDMP-MAXSIZE 2", "+OK", &window(2)),
        ],
    );
    assert_eq!(facts(&mut harness, "s"), "2 2 0 0 1 0");
    for (id, entry) in [
        ("a", "T-1"),
        ("b", "T-2"),
        ("c", "T-3"),
        ("b", "T-2"),
        ("a", "T-4"),
    ] {
        assert_eq!(
            ask(&mut harness, &format!("XADD s IDMP p {id} * f v")),
            entry
        );
    }
    harness.wait_ms(1999);
    assert_eq!(ask(&mut harness, "XADD s IDMP p a * f v"), "T-4");
    harness.wait_ms(1);
    assert_eq!(facts(&mut harness, "s"), "2 2 0 0 5 2");
    assert_eq!(
        ask(&mut harness, "XADD s IDMP p a * f v"),
        "1700000002000-0"
    );
    harness.wait_ms(1000);
    harness.changes("XADD s * f v");
    let expiry = format!("XCFGSET s IDMP-EXPIRE {}", START_MS + 1000);
    assert!(harness.logged.ends_with(&expiry), "{}", harness.logged);
    assert_eq!(facts(&mut harness, "s"), "2 2 1 1 6 2");
}

#[test]
fn any_write_that_succeeds_frees_expired_ids() {
    let expiry = format!("XCFGSET s IDMP-EXPIRE {}", START_MS + 1000);
    for line in [
        "XADD s * f v",
        "XTRIM s MAXLEN 9",
        "XDEL s 9",
        "XDELEX s IDS 1 9",
        "XACKDEL s g IDS 1 1",
        "XSETID s 1800000000000",
        "XCFGSET s IDMP-MAXSIZE 100",
        "XIDMPRECORD s q j 1",
        "XREADGROUP GROUP g c STREAMS s >",
        "XREADGROUP GROUP g c STREAMS t s > 0",
        "XGROUP CREATE s other 0",
        "XGROUP SETID s g 0",
        "XGROUP DESTROY s g",
        "XGROUP CREATECONSUMER s g d",
        "XGROUP DELCONSUMER s g c",
        "XACK s g 9",
        "XNACK s g FAIL IDS 1 1",
        "XCLAIM s g c 0 1",
        "XAUTOCLAIM s g c 0 0",
    ] {
        let mut harness = with_consumer();
        harness.changes("XGROUP CREATE t g 0 MKSTREAM");
        harness.changes("XADD s IDMP p i * f v");
        harness.wait_ms(101_000);
        check(
            &mut harness,
            &[("XTRIM s MAXLEN 9 LATER", "-ERR syntax error", "")],
        );
        harness.changes(line);
        assert!(
            harness.logged.contains(&expiry),
            "{line}: {}",
            harness.logged
        );
        let ValueRef::Stream(stream) = value(&harness, "s") else {
            panic!("not a stream");
        };
        assert_eq!(
            stream.idempotence().unwrap().stored(b"p", b"i"),
            None,
            "{line}"
        );
    }
}

#[test]
fn the_consistency_check_skips_a_short_stream_with_many_ids() {
    let mut harness = Harness::new();
    for count in 1..=1025 {
        harness.changes(&format!("XADD s IDMP p{count} i MAXLEN 1 * f v"));
        let key = harness.keyspace.key(b"s");
        let entry = harness.keyspace.stored(harness.database, key).unwrap();
        assert_eq!(comparison::is_small(entry), count <= 1024, "{count}");
    }
}

#[test]
fn bad_arguments_change_nothing() {
    let mut harness = Harness::new();
    harness.changes("XADD s 1 f v");
    harness.changes("XADD s IDMP p i * f v");
    for (line, error) in [
        (
            "XADD s IDMP p j 5-* f v",
            "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs",
        ),
        (
            "XADD s IDMP p '' * f v",
            "syntax error, IDMP requires a non-empty idempotent ID",
        ),
        (
            "XADD s IDMPAUTO '' * f v",
            "syntax error, IDMPAUTO requires a non-empty producer ID",
        ),
        (
            "XADD s IDMPAUTO p IDMP p j * f v",
            "syntax error, IDMP/IDMPAUTO specified multiple times",
        ),
        ("XCFGSET s", "At least one parameter must be specified"),
        ("XCFGSET none LATER", "no such key"),
        ("XCFGSET s IDMP-MAXSIZE", "syntax error"),
        (
            "XCFGSET s IDMP-DURATION 0",
            "IDMP-DURATION must be between 1 and 86400 seconds",
        ),
        (
            "XCFGSET s IDMP-MAXSIZE 1 IDMP-MAXSIZE 1",
            "IDMP-MAXSIZE specified multiple times",
        ),
        ("XIDMPRECORD s '' i 1", "producer ID must be non-empty"),
        ("XIDMPRECORD s p j 2", "No such message in stream"),
        (
            "XIDMPRECORD s p i 1",
            "IID already exists for this producer with a different stream ID",
        ),
    ] {
        check(&mut harness, &[(line, &format!("-ERR {error}"), "")]);
    }
}

/// Consumer `c` has read entries 1 and 2 of `s`.
fn with_consumer() -> Harness {
    let mut harness = Harness::new();
    for line in [
        "XADD s 1 f v",
        "XADD s 2 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
    ] {
        harness.changes(line);
    }
    harness
}

fn with_all_state() -> Harness {
    let mut harness = with_consumer();
    harness.changes("XNACK s g FAIL IDS 2 2 1");
    harness.changes("XIDMPRECORD s p i 2");
    harness
}

#[test]
fn dump_uses_the_oldest_version_that_fits_the_mode_and_state() {
    for (mut harness, mode, type_code, version) in [
        (with_consumer(), Compatibility::Seven, 19, 10),
        (with_consumer(), Compatibility::Eight, 21, 11),
        (with_all_state(), Compatibility::Seven, 27, 14),
    ] {
        harness.keyspace.options.compatibility = mode;
        let payload = harness.dumped("s");
        let found = holdfast_formats::rdb::payload_version(&payload);
        assert_eq!((payload[0], found), (type_code, Some(version)));
        assert_eq!(
            harness.run_words(&[b"RESTORE", b"t", b"0", &payload]),
            "+OK"
        );
        let (given, restored) = (state(value(&harness, "s")), state(value(&harness, "t")));
        assert_eq!(given.0, restored.0);
        assert_eq!(given.1 == restored.1, type_code != 19);
    }
}

#[test]
fn a_payload_of_redis_8_6_keeps_its_producers_on_every_node() {
    let stream = b"\x1a\0\0\0\0\0\0\0\0\0\0\x05\x06\0\x07\x08\x0d\0";
    let payload = [&stream[..], &crc64(0, stream).to_le_bytes()].concat();
    let mut harness = Harness::new();
    assert_eq!(
        harness.run_words(&[b"RESTORE", b"s", b"0", &payload]),
        "+OK"
    );
    assert_eq!(facts(&mut harness, "s"), "5 6 0 0 7 8");
}

#[test]
fn a_snapshot_has_the_layout_of_redis_7_0_and_the_rest_in_a_field_before_the_key() {
    let harness = with_all_state();
    let given = value(&harness, "s");
    let mut writer = RdbWriter::new(Vec::new(), Compression::None).expect("memory");
    saved::write_key_prefix(given, &mut writer).expect("memory");
    let key = writer.key(b"s", KeyAttributes::default()).expect("memory");
    saved::write_stock_value(given, key).expect("memory");
    let file = writer.finish().expect("memory");

    let mut reader = RdbReader::new(&file[..], None).expect("a file");
    let Ok(Some(Record::Aux { name, value: bytes })) = reader.next_record() else {
        panic!("no field");
    };
    let numbers = |all: &[i64]| {
        all.iter()
            .flat_map(|it| it.to_le_bytes())
            .collect::<Vec<_>>()
    };
    let pinned = [
        &numbers(&[14])[..],
        b"\x40\x64\x40\x64\x01\x01p\x01\x01i\x02\0\x01\0",
        &numbers(&[1, 1]),
        b"g",
        &numbers(&[1, 1]),
        b"c",
        &numbers(&[START_MS, 2, 2, 0, 1, 0, 1]),
    ];
    assert_eq!(
        (&name[..], &bytes),
        (&b"hf-stream-state"[..], &pinned.concat())
    );
    for cut in 0..bytes.len() {
        assert_eq!(StreamState::parse(&bytes[..cut]), None, "{cut}");
    }

    let encodings = harness.keyspace.encodings;
    let (mut prefix, mut builder) = (KeyPrefix::default(), ValueBuilder::new(&encodings));
    prefix.take(&name, bytes);
    reader.next_record().expect("the key");
    reader.read_value(&mut builder).expect("a value");
    let mut loaded = builder.finish().expect("a stream");
    assert_eq!(saved::beyond_stock(loaded.as_ref()), None);
    assert_eq!(prefix.give(&mut loaded, encodings.seed), Ok(()));
    assert_eq!(state(loaded.as_ref()), state(given));
}
