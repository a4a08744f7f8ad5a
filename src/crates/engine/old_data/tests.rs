//! Replays what earlier releases logged, at their levels.

use std::assert_matches;

use holdfast_formats::crc64;

use super::*;
use crate::commands::CommandTable;
use crate::commands::testing::{Harness, START_MS};
use crate::comparison;
use crate::effects::Effects;
use crate::replay::{ReplayError, replay};
use crate::value::ValueRef;
use crate::values::encodings::Encodings;
use crate::values::stream::StreamValue;

const DATABASE: DatabaseIndex = DatabaseIndex(0);

fn at_level(level: u32) -> Keyspace {
    let mut keyspace = Keyspace::new(1, Encodings::default(), 1);
    keyspace.raise_format_level(FormatLevel(level));
    keyspace
}

fn replay_words(keyspace: &mut Keyspace, words: &[&[u8]]) -> Result<usize, ReplayError> {
    let mut effects = Effects::default();
    effects.push(DATABASE, words);
    replay(
        keyspace,
        &CommandTable::default(),
        &effects.take(),
        START_MS,
    )
}

fn replay_line(keyspace: &mut Keyspace, line: &str) -> Result<usize, ReplayError> {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    replay_words(keyspace, &words)
}

fn stream(keyspace: &Keyspace) -> &StreamValue {
    let entry = keyspace.stored(DATABASE, keyspace.key(b"s"));
    match entry.expect("the key exists").value() {
        ValueRef::Stream(stream) => stream,
        _ => panic!("not a stream"),
    }
}

#[test]
fn a_claim_records_an_active_time_from_level_3_on() {
    for (level, is_recorded) in [(1, false), (2, false), (3, true), (8, true)] {
        let mut keyspace = at_level(level);
        for line in [
            "XADD s 1-0 f v",
            "XGROUP CREATE s g 0",
            "XCLAIM s g c 0 1-0 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 1-0",
        ] {
            replay_line(&mut keyspace, line).expect("valid");
        }
        assert_eq!(stream(&keyspace).has_active_times(), is_recorded, "{level}");
    }
}

#[test]
fn a_payload_keeps_its_stream_state_from_level_3_on() {
    let mut source = Harness::new();
    for line in [
        "XADD s 1 f v",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c STREAMS s >",
        "XNACK s g FAIL IDS 1 1",
        "XIDMPRECORD s p i 1",
    ] {
        assert!(source.changes(line), "{line}");
    }
    let payload = source.dumped("s");
    for (level, is_kept) in [(2, false), (3, true)] {
        let mut keyspace = at_level(level);
        replay_words(&mut keyspace, &[b"RESTORE", b"s", b"0", &payload]).expect("valid");
        let stream = stream(&keyspace);
        assert_eq!(stream.has_active_times(), is_kept, "{level}");
        assert_eq!(stream.has_newest_state(), is_kept, "{level}");
        let group = stream.group(b"g").expect("restored");
        assert_eq!(group.find_consumer(b"").is_none(), is_kept, "{level}");
    }
}

#[test]
fn a_logged_payload_of_redis_8_6_loses_its_producers_at_every_level() {
    let value = b"\x1a\0\0\0\0\0\0\0\0\0\0\x05\x06\0\x07\x08\x0d\0";
    let payload = [&value[..], &crc64(0, value).to_le_bytes()].concat();
    for level in 1..=FormatLevel::NEWEST.0 {
        let mut keyspace = at_level(level);
        replay_words(&mut keyspace, &[b"RESTORE", b"s", b"0", &payload]).expect("valid");
        assert!(!stream(&keyspace).has_newest_state(), "{level}");
    }
}

#[test]
fn script_flushes_are_counted_from_level_5_on() {
    for (level, count) in [(4, 0), (5, 1)] {
        let mut keyspace = at_level(level);
        for line in ["SCRIPT LOAD return", "SCRIPT FLUSH"] {
            replay_line(&mut keyspace, line).expect("valid");
        }
        assert_eq!(keyspace.scripts.flushes_count(), count, "{level}");
        assert_eq!(keyspace.scripts.scripts().len(), 0, "{level}");
    }
}

#[test]
fn a_digest_of_slots_covers_their_small_values() {
    let mut keyspace = at_level(4);
    replay_line(&mut keyspace, "SET k1 v").expect("valid");
    let (digest, nothing) = (digest::of_keys(&keyspace), Digest::default());
    // `k1` is in slot 12706, and `k2` in a lower one.
    for line in [
        "SET k2 v".to_owned(),
        format!("SET {{k1}}large {}", "v".repeat(70_000)),
        format!("HOLDFAST.DIGEST 12706 16383 {digest}"),
        format!("HOLDFAST.DIGEST 1 0 {nothing}"),
        "APPEND k1 x".to_owned(),
    ] {
        replay_line(&mut keyspace, &line).expect("an equal node");
    }
    let found = replay_line(
        &mut keyspace,
        &format!("HOLDFAST.DIGEST 12706 16383 {digest}"),
    );
    assert_matches!(found, Err(ReplayError::Differs(_)));
}

#[test]
fn a_malformed_digest_of_slots_is_refused() {
    for line in ["x 0", "x 0 16384 d", "x a 1 d"] {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let found = comparison::check(&at_level(4), DATABASE, &words);
        assert_eq!(found, Err(ComparisonError::Malformed), "{line}");
    }
}
