//! The `entries-read` counter and the lag of consumer groups.

use holdfast_formats::rdb::StreamId;

use crate::commands::CommandTable;
use crate::commands::random_tests::Random;
use crate::commands::testing::{Harness, START_MS};
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::replay::replay;
use crate::value::{Collection, ValueRef};
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use crate::values::stream::StreamValue;

const READ_ONE: &str = "XREADGROUP GROUP g c COUNT 1 STREAMS s >";
const READ_ALL: &str = "XREADGROUP GROUP g c STREAMS s >";

fn stream(keyspace: &Keyspace) -> &StreamValue {
    let entry = keyspace.stored(DatabaseIndex(0), keyspace.key(b"s"));
    let value: ValueRef<'_> = entry.expect("the key exists").value();
    StreamValue::of(value).expect("it is a stream")
}

/// The counter and the lag of the group `g`.
fn progress(keyspace: &Keyspace) -> (Option<u64>, Option<i64>) {
    let group = stream(keyspace).group(b"g").expect("the group exists");
    (group.entries_read, stream(keyspace).lag(group))
}

/// The entries 1 to 5, and a group that has read nothing.
fn five_entries() -> Harness {
    let mut harness = Harness::new();
    harness.run("XGROUP CREATE s g $ MKSTREAM");
    for id in 1..=5 {
        harness.run(&format!("XADD s {id} f v"));
    }
    harness
}

#[test]
fn counter_and_lag_are_those_of_redis_8_8() {
    for (lines, want) in [
        (&[READ_ONE, "XTRIM s MAXLEN 1"][..], (Some(1), Some(1))),
        (
            &[READ_ONE, "XTRIM s MAXLEN 1", READ_ALL],
            (Some(5), Some(0)),
        ),
        (&[READ_ONE, "XTRIM s MINID 4", READ_ONE], (Some(4), Some(1))),
        (&[READ_ONE, "XTRIM s MAXLEN 0"], (Some(1), Some(0))),
        (&[READ_ONE, "XADD s MAXLEN 2 6 f v"], (Some(1), Some(2))),
        (&[READ_ONE, "XDEL s 2"], (Some(1), None)),
        (&[READ_ONE, "XDEL s 2", READ_ONE], (None, None)),
        (&[READ_ONE, "XDEL s 2", READ_ALL], (Some(5), Some(0))),
        (&[READ_ONE, "XDEL s 1 2 3"], (Some(1), Some(2))),
        (&[READ_ONE, "XDEL s 1 2 3", READ_ONE], (Some(4), Some(1))),
        (&["XGROUP SETID s g $ ENTRIESREAD 99"], (Some(5), Some(0))),
        (&["XGROUP SETID s g 0 ENTRIESREAD 99"], (Some(5), Some(5))),
        (
            &["XGROUP SETID s g 0 ENTRIESREAD 99", READ_ONE],
            (Some(1), Some(4)),
        ),
    ] {
        let mut harness = five_entries();
        for line in lines {
            assert!(harness.changes(line), "{line}");
        }
        assert_eq!(progress(&harness.keyspace), want, "{lines:?}");
    }
}

#[test]
fn a_known_lag_is_the_number_of_unread_entries() {
    let mut random = Random(0x5eed_0004);
    for _ in 0..200 {
        let (mut harness, mut last, mut lines) = (five_entries(), 5, Vec::new());
        for _ in 0..25 {
            let line = match random.below(6) {
                0 => format!("XDEL s {}", random.below(last + 1)),
                1 => format!("XTRIM s MAXLEN {}", random.below(5)),
                2 | 3 => READ_ONE.to_owned(),
                _ => {
                    last += 1;
                    format!("XADD s {last} f v")
                }
            };
            harness.run(&line);
            lines.push(line);
            let stream = stream(&harness.keyspace);
            let group = stream.group(b"g").expect("the group exists");
            let all = stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward);
            let unread = all.filter(|entry| entry.id > group.last_id).count();
            let lag = stream.lag(group);
            assert!(
                lag.is_none_or(|lag| usize::try_from(lag) == Ok(unread)),
                "{lag:?} {lines:?}"
            );
        }
    }
}

#[test]
fn the_lag_is_never_negative() {
    let mut harness = five_entries();
    harness.run("XGROUP SETID s g 2 ENTRIESREAD 5");
    harness.run(READ_ONE);
    assert_eq!(progress(&harness.keyspace), (Some(6), Some(0)));
}

/// The harness compares the follower's digest after each command.
#[test]
fn counters_stop_at_the_largest_value_that_an_effect_can_carry() {
    let (mut harness, max) = (five_entries(), i64::MAX);
    for line in [
        &format!("XSETID s 5 ENTRIESADDED {max}"),
        "XADD s 6 f v",
        READ_ALL,
        &format!("XCLAIM s g c 0 1 RETRYCOUNT {max}"),
        "XCLAIM s g c 0 1",
        "XAUTOCLAIM s g c 0 0",
        "XREADGROUP GROUP g c STREAMS s 0",
    ] {
        assert!(harness.changes(line), "{line}");
    }
    assert_eq!(progress(&harness.keyspace).0, Some(max.unsigned_abs()));
}

#[test]
fn a_capped_counter_is_logged_as_it_was_stored() {
    let mut harness = five_entries();
    for (line, logged) in [
        (
            "XGROUP SETID s g $ ENTRIESREAD 99",
            "XGROUP SETID s g $ ENTRIESREAD 5",
        ),
        (
            "XGROUP CREATE s h 2 ENTRIESREAD 6",
            "XGROUP CREATE s h 2 ENTRIESREAD 5",
        ),
        (
            "XGROUP CREATE s i 2 ENTRIESREAD 2",
            "XGROUP CREATE s i 2 ENTRIESREAD 2",
        ),
        (
            "XGROUP CREATE t g 0 ENTRIESREAD 1 ENTRIESREAD 7 MKSTREAM",
            "XGROUP CREATE t g 0 MKSTREAM ENTRIESREAD 0",
        ),
    ] {
        harness.expect(&[(line, "+OK")]);
        assert_eq!(harness.logged, logged);
    }
}

/// Version 0.1.0 logged uncapped and miscounted values, and the digests in its logs cover them.
#[test]
fn effects_of_version_0_1_0_replay_to_the_counter_that_they_name() {
    let mut keyspace = Keyspace::new(1, Encodings::default(), 1);
    for (logged, want) in [
        (
            "XGROUP CREATE s g $ MKSTREAM ENTRIESREAD 99",
            (Some(99), Some(0)),
        ),
        (
            "XADD s 1-0 f v; XADD s 2-0 f v; XADD s 3-0 f v",
            (Some(99), Some(3)),
        ),
        ("XGROUP SETID s g $ ENTRIESREAD 50", (Some(50), Some(0))),
        (
            "XGROUP SETID s g 1-0 ENTRIESREAD 1; XTRIM s MAXLEN = 1",
            (Some(1), Some(1)),
        ),
        (
            "XCLAIM s g c 0 3-0 TIME 1700000000000 RETRYCOUNT 1 FORCE JUSTID LASTID 3-0; \
             XGROUP SETID s g 3-0 ENTRIESREAD 2",
            (Some(2), Some(1)),
        ),
    ] {
        let mut effects = Effects::default();
        for line in logged.split("; ") {
            let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            effects.push(DatabaseIndex(0), &words);
        }
        replay(
            &mut keyspace,
            &CommandTable::default(),
            &effects.take(),
            START_MS,
        )
        .expect(logged);
        assert_eq!(progress(&keyspace), want, "{logged}");
    }
}
