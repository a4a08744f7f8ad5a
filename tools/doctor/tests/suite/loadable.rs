//! What the doctor calls intact, and what it writes, is what a server loads in full.

use std::fs;
use std::ops::Range;

use serde_json::json;

use crate::inputs::{commands, folder_of, image, keys_of, run};

const TTL: &[u8] = b"\xfc\x00\x40\x94\x52\xa3\x03\x00\x00";

fn sessions(numbers: Range<u32>) -> Vec<u8> {
    let record = |number| {
        [
            TTL,
            format!("\0\x0bsession:{number:03}\x05alice").as_bytes(),
        ]
        .concat()
    };
    numbers.flat_map(record).collect()
}

/// A file with a wrong checksum.
fn damaged(header: &str, parts: &[&[u8]]) -> Vec<u8> {
    [header.as_bytes(), &parts.concat(), b"\xffchecksum"].concat()
}

#[test]
fn stray_records_beside_damage_do_not_reach_the_output() {
    for stray in [
        &b"\xf6\x01a\x01b\x00\x01c"[..],
        b"\xf5\x04#!\x01\x02",
        b"\xf5\x10#!lua name=a\n(((",
        b"\xf4\x01\x01\x01",
        b"\xf7\x01\x02\x01\x00",
        b"\xf3\x00",
        b"\xfe\x21",
        b"\x07\x0bsession:999\x01\x00",
    ] {
        let parts = [
            b"\xfe\x00\xfb\x28\x28",
            &sessions(0..20)[..],
            stray,
            &[0; 64],
            stray,
            &sessions(20..40),
        ];
        let folder = folder_of(&[("in", &damaged("REDIS0010", &parts))]);
        run(folder.path(), "repair in --output out --keep-suspects");
        let written = fs::read(folder.path().join("out")).expect("an output");
        let expected = image("REDIS0010", &[b"\xfe\x00", &sessions(0..40)[..]].concat());
        assert!(written == expected, "{}", stray.escape_ascii());
    }
}

/// Type codes and values for which Redis 8.8 refuses the whole file.
const REFUSED_ARRAYS: [&[u8]; 5] = [
    // No elements, without and with an insert position.
    b"\x1c\x00\x00",
    b"\x1c\x00\x01\x05",
    // A short string of eight bytes.
    b"\x1c\x01\x00\x00\x03\x08abcdefgh",
    // The reserved index, as that of an element and as the insert position.
    b"\x1c\x01\x00\x81\xff\xff\xff\xff\xff\xff\xff\xff\x03\x01a",
    b"\x1c\x01\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x00\x03\x01a",
];

/// A record that looks like a session, but for its type code and value.
fn session_of(value: &[u8]) -> Vec<u8> {
    [TTL, &value[..1], b"\x0bsession:999", &value[1..]].concat()
}

/// Repairs a damaged file that has this value far from the damage. Returns the output.
fn repaired_with(header: &str, value: &[u8]) -> Vec<u8> {
    let parts = [
        b"\xfe\x00",
        &sessions(0..20)[..],
        &session_of(value),
        &sessions(20..40),
        &[0; 64],
        &sessions(40..60),
    ];
    let folder = folder_of(&[("in", &damaged(header, &parts))]);
    let (status, said) = run(folder.path(), "repair in --output out --keep-suspects");
    assert_eq!(status, 1, "{said}");
    fs::read(folder.path().join("out")).expect("an output")
}

fn empty_stream(settings: &[u8]) -> Vec<u8> {
    [b"\x1b", &[0; 10][..], settings, &[0; 3]].concat()
}

fn hash_that_expires_at(ms: u64) -> Vec<u8> {
    [b"\x18", &ms.to_le_bytes()[..], b"\x01\x01\x01f\x01v"].concat()
}

/// Idempotent ids for 0 and 86,401 seconds, and 0 and 10,001 of them.
fn refused_streams() -> [Vec<u8>; 4] {
    [
        &b"\x00\x01"[..],
        b"\x80\x00\x01\x51\x81\x01",
        b"\x01\x00",
        b"\x01\x67\x11",
    ]
    .map(empty_stream)
}

fn refused_values() -> impl Iterator<Item = Vec<u8>> {
    let arrays = REFUSED_ARRAYS.into_iter().map(<[u8]>::to_vec);
    let hash = hash_that_expires_at(1 << 49);
    arrays.chain(refused_streams()).chain([hash])
}

#[test]
fn a_value_that_redis_refuses_does_not_reach_the_output() {
    // A list, a zipmap and an intset.
    let empty = [
        &b"\x12\x00"[..],
        b"\x09\x02\x00\xff",
        b"\x0b\x08\x02\x00\x00\x00\x00\x00\x00\x00",
    ];
    let expected = image("REDIS0014", &[b"\xfe\x00", &sessions(0..60)[..]].concat());
    for value in refused_values().chain(empty.map(<[u8]>::to_vec)) {
        let written = repaired_with("REDIS0014", &value);
        assert!(written == expected, "{}", value.escape_ascii());
    }
}

#[test]
fn a_value_at_the_limits_of_its_server_reaches_the_output() {
    let late_in_valkey = [b"\x16\x01\x01f\x01v", &(1_u64 << 49).to_le_bytes()[..]].concat();
    for (header, value) in [
        ("REDIS0014", &b"\x1c\x01\x00\x00\x03\x07abcdefg"[..]),
        ("REDIS0014", &empty_stream(b"\x80\x00\x01\x51\x80\x67\x10")),
        ("REDIS0014", &hash_that_expires_at((1 << 48) - 1)),
        ("VALKEY080", &late_in_valkey),
    ] {
        let parts = [
            b"\xfe\x00",
            &sessions(0..20)[..],
            &session_of(value),
            &sessions(20..60),
        ];
        let written = repaired_with(header, value);
        assert!(
            written == image(header, &parts.concat()),
            "{}",
            value.escape_ascii()
        );
    }
}

#[test]
fn a_value_that_redis_refuses_is_damage_whatever_the_checksum() {
    for value in refused_values() {
        let records = [sessions(0..9), session_of(&value), sessions(9..18)].concat();
        let right = image("REDIS0014", &records);
        let end = right.len() - 8;
        let disabled = [&right[..end], &[0; 8]].concat();
        for file in [&right[..], &disabled, &right[..end + 4]] {
            let folder = folder_of(&[("in", file)]);
            for line in ["check in", "repair in --output out --keep-suspects"] {
                let (status, said) = run(folder.path(), line);
                assert_eq!(status, 1, "{}: {said}", value.escape_ascii());
            }
            assert_eq!(keys_of(folder.path(), "out").len(), 18);
            assert_eq!(run(folder.path(), "check out").0, 0);
        }
    }
}

#[test]
fn a_stream_that_redis_refuses_is_not_converted() {
    for value in refused_streams() {
        let folder = folder_of(&[("in", &image("REDIS0014", &session_of(&value)))]);
        let (status, said) = run(folder.path(), "convert in --for redis-8.8 --output out");
        assert!(status != 0 && said.contains("IDMP settings"), "{said}");
    }
}

#[test]
fn a_library_that_no_server_loads_is_damage_under_a_right_checksum() {
    for library in [
        &b"\xf6\x01\x01\x01\x02\x00\x01c"[..],
        b"\xf5\x10#!lua name=a\n(((",
    ] {
        let folder = folder_of(&[(
            "in",
            &image("REDIS0010", &[library, &sessions(0..9)].concat()),
        )]);
        assert_eq!(run(folder.path(), "check in").0, 1);
        run(folder.path(), "repair in --output out");
        assert_eq!(keys_of(folder.path(), "out").len(), 9);
    }
}

#[test]
fn without_a_checksum_a_library_is_intact_only_if_it_loads() {
    for (api, status) in [("redis", 0), ("server", 0), ("redix", 1)] {
        let source = format!("#!lua name=a\n{api}.register_function('f', function() end)");
        let length = [u8::try_from(source.len()).expect("short")];
        let parts: [&[u8]; 6] = [
            b"REDIS0010\xf5",
            &length,
            source.as_bytes(),
            &sessions(0..9),
            b"\xff",
            &[0; 8],
        ];
        let folder = folder_of(&[("in", &parts.concat())]);
        for line in ["check in", "repair in"] {
            assert_eq!(run(folder.path(), line).0, status, "{api}: {line}");
        }
    }
}

#[test]
fn a_session_whose_ttl_is_damaged_is_not_good() {
    for filler in [0, 0xff, b'x'] {
        for hit in 1..=TTL.len() {
            let parts = [
                &sessions(0..20)[..],
                &[filler; 64],
                &sessions(20..40)[hit..],
            ];
            let folder = folder_of(&[("in", &damaged("REDIS0010", &parts))]);
            run(folder.path(), "repair in --output out");
            let keys = keys_of(folder.path(), "out");
            assert_eq!(keys.len(), 38, "{hit} bytes of {filler}");
            assert!(!keys.contains_key("session:020"), "{hit} bytes of {filler}");
        }
    }
}

#[test]
fn a_second_dump_is_reported_with_the_commands_that_keep_it() {
    let [first, second] = [0..9, 9..20].map(|numbers| image("REDIS0010", &sessions(numbers)));
    let hit = damaged("REDIS0010", &[&sessions(0..9), &[0; 64], &sessions(30..39)]);
    for first in [first, hit] {
        let folder = folder_of(&[("in", &[&first[..], &second].concat())]);
        for line in ["check in", "repair in --output out"] {
            let (status, said) = run(folder.path(), line);
            assert_eq!(status, 1, "{said}");
            assert!(
                said.contains(&format!("tail -c +{} in", first.len() + 1)),
                "{said}"
            );
        }
    }
}

#[test]
fn writes_behind_a_torn_transaction_are_kept_and_its_half_is_not() {
    let torn = commands(&[
        "SELECT 0",
        "SET a 9",
        "MULTI",
        "DECR a",
        "SELECT 0",
        "SET later 1",
    ]);
    for end in [&[][..], &["MULTI", "INCR b", "EXEC"]] {
        let folder = folder_of(&[("in", &[torn.clone(), commands(end)].concat())]);
        let (status, said) = run(folder.path(), "check in");
        assert_eq!(status, 1, "{said}");
        assert!(
            said.lines()
                .last()
                .is_some_and(|it| it.starts_with("run: ")),
            "{said}"
        );
        assert!(!said.contains(": loads"), "{said}");
        assert_eq!(run(folder.path(), "convert in --output out").0, 4);
        assert_eq!(run(folder.path(), "repair in --output out").0, 1);
        let keys = keys_of(folder.path(), "out");
        assert_eq!([&keys["a"]["value"], &keys["later"]["value"]], ["9", "1"]);
    }
}

#[test]
fn a_newer_version_with_known_records_is_read_with_a_note() {
    for header in ["REDIS0018", "VALKEY082"] {
        let folder = folder_of(&[("in", &image(header, &sessions(0..3)))]);
        for line in ["check in", "convert in --output out"] {
            let (status, said) = run(folder.path(), line);
            assert!(status == 0 && said.contains("newer RDB version"), "{said}");
        }
        assert_eq!(keys_of(folder.path(), "out").len(), 3);
    }
}

#[test]
fn an_unknown_record_behind_damage_is_named_and_not_repaired() {
    let parts = [
        &sessions(0..9)[..],
        &[0; 64],
        &sessions(9..20),
        b"\x24\x03set\x01v",
    ];
    let folder = folder_of(&[("in", &damaged("REDIS0018", &parts))]);
    let (status, said) = run(folder.path(), "repair in --output out");
    assert!(status == 3 && said.contains("type 36"), "{said}");
    assert!(!folder.path().join("out").exists());
}

#[test]
fn both_outputs_of_a_repair_get_the_hash_templates() {
    let hashes = |numbers: Range<u32>| -> Vec<u8> {
        numbers
            .flat_map(|number| format!("\x20\x07user:{number}\x07\x03ann").into_bytes())
            .collect()
    };
    let parts = [
        b"\xf2\x07\x01\x04name",
        &hashes(10..20)[..],
        &[0; 64],
        &hashes(20..30),
    ];
    let folder = folder_of(&[("in", &damaged("REDIS0015", &parts))]);
    run(folder.path(), "repair in --output good --suspects suspect");
    assert_eq!(keys_of(folder.path(), "good").len(), 19);
    assert_eq!(
        keys_of(folder.path(), "suspect")["user:19"]["value"],
        json!({"name": "ann"})
    );
}

#[test]
fn the_last_line_of_check_writes_the_keys_for_either_appendonly_setting() {
    for (version, aof) in [("6.2.9", "appendonly.aof"), ("8.8.0", "appendonlydir")] {
        let records = [
            b"\xfa\x09redis-ver\x05",
            version.as_bytes(),
            &sessions(0..3),
        ]
        .concat();
        let folder = folder_of(&[("in", &image("REDIS0009", &records))]);
        let (_, said) = run(folder.path(), "check in");
        let (_, next) = said
            .trim()
            .rsplit_once("holdfast-doctor ")
            .expect("a command");
        assert_eq!(run(folder.path(), next).0, 0, "{said}");
        for file in ["dump.rdb", aof] {
            assert_eq!(
                keys_of(folder.path(), &format!("in.server/{file}")),
                keys_of(folder.path(), "in")
            );
        }
    }
}

#[test]
fn ttls_of_keys_and_fields_are_dropped_or_shifted() {
    let line = br#"{"db":0,"key":"h","type":"hash","value":{"f":"1","g":"2"},"expires_at_ms":7,"field_expires_at_ms":{"f":5}}"#;
    for (option, expected) in [
        ("--drop-ttls", json!([null, null])),
        ("--shift-ttls 1m", json!([60_007, {"f": 60_005}])),
    ] {
        let folder = folder_of(&[("in", line)]);
        assert_eq!(
            run(
                folder.path(),
                &format!("convert in --to rdb12 --output out {option}")
            )
            .0,
            0
        );
        let key = &keys_of(folder.path(), "out")["h"];
        assert_eq!(
            json!([key["expires_at_ms"], key["field_expires_at_ms"]]),
            expected
        );
    }
}

#[test]
fn a_number_that_the_target_would_refuse_gets_the_nearest_value_and_is_reported() {
    let hash = r#""type":"hash","value":{"f":"v"},"field_expires_at_ms":{"f":900000000000000}"#;
    let stream = |rest| format!(r#""type":"stream","value":[["1-0",["f","v"]]],{rest}"#);
    let expiry = "/field_expires_at_ms/f";
    for (members, form, path, want) in [
        (hash.to_owned(), "aof", expiry, json!((1_u64 << 46) - 1)),
        (hash.to_owned(), "rdb12", expiry, json!((1_u64 << 48) - 1)),
        (
            stream(r#""entries_added":0"#),
            "aof",
            "/entries_added",
            json!(1),
        ),
        (
            stream(r#""entries_added":9223372036854775808"#),
            "aof",
            "/entries_added",
            json!(i64::MAX),
        ),
        (
            stream(r#""entries_added":2,"max_deleted_id":"2-0""#),
            "aof",
            "/max_deleted_id",
            json!("1-0"),
        ),
    ] {
        let line = format!(r#"{{"db":0,"key":"k",{members}}}"#);
        let folder = folder_of(&[("in", line.as_bytes())]);
        let (status, said) = run(
            folder.path(),
            &format!("convert in --to {form} --output out"),
        );
        assert!(status == 1 && said.contains("of key k"), "{line}: {said}");
        let keys = keys_of(folder.path(), "out");
        assert_eq!(keys["k"].pointer(path), Some(&want), "{line}");
    }
}

#[test]
fn an_idle_time_never_becomes_the_length_that_redis_takes_for_an_error() {
    let line =
        r#"{"db":0,"key":"k","type":"string","value":"v","idle_seconds":18446744073709551615}"#;
    let folder = folder_of(&[("in", line.as_bytes())]);
    let (status, said) = run(folder.path(), "convert in --output out");
    assert_eq!(status, 0, "{said}");
    assert_eq!(keys_of(folder.path(), "out")["k"]["idle_seconds"], i64::MAX);
}
