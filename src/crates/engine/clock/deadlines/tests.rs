//! Tests of commands while the wall clock differs from the log's time.

use super::*;
use crate::commands::testing::{Harness, START_MS};

const DISTANCES_MS: [i64; 4] = [-28_800_000, -900_001, 900_001, 28_800_000];

const fn record(distance_ms: i64) -> ClockRecord {
    ClockRecord {
        log_ms: START_MS,
        wall_ms: START_MS + distance_ms,
        step_ms: 0,
    }
}

/// A leader whose wall clock is this far from the log's time, and a time half an hour ahead on it.
fn leader(distance_ms: i64) -> (Harness, i64) {
    let mut harness = Harness::new();
    harness.keyspace.wall_clock = record(distance_ms);
    (harness, (START_MS + distance_ms) / 1000 + 1800)
}

fn number(harness: &mut Harness, line: &str) -> i64 {
    let reply = harness.run(line);
    reply.rsplit(':').next().unwrap().parse().expect(&reply)
}

#[test]
fn a_wall_time_reads_back_within_a_millisecond_before_during_and_after_the_slew() {
    for distance_ms in [-1000, -21, 0, 21, 1000] {
        let clock = record(distance_ms);
        for wall_ms in START_MS - 3000..START_MS + 25_000 {
            let stored_ms = clock.stored_deadline(wall_ms);
            let lost_ms = wall_ms - clock.shown_deadline(stored_ms);
            assert!(
                lost_ms == 0 || lost_ms == 1 && distance_ms < 0,
                "{distance_ms} at {wall_ms}"
            );
            assert!(
                clock.shown_deadline(stored_ms + 1) > wall_ms,
                "{distance_ms} at {wall_ms}"
            );
        }
    }
}

#[test]
fn extreme_times_keep_their_sign_and_do_not_overflow() {
    for clock in DISTANCES_MS.map(record) {
        for ms in [i64::MIN, -1, 0, i64::MAX] {
            assert_eq!(
                (clock.stored_deadline(ms), clock.shown_deadline(ms)),
                (ms, ms)
            );
        }
        assert!(clock.stored_deadline(1) > 0 && clock.shown_deadline(1) > 0);
        assert_eq!(clock.log_ms_after(START_MS, i64::MAX), None);
        assert_eq!(clock.log_ms_after(START_MS, 0), Some(START_MS));
        assert!(clock.log_ms_after(START_MS, 1) > Some(START_MS));
    }
}

#[test]
fn every_way_to_set_a_ttl_means_the_wall_clock() {
    let of_keys = [
        "SET k 1 EXAT {s}",
        "SET k 1 PXAT {s}000",
        "SET k 1 EX 1800",
        "SETEX k 1800 1",
        "MSETEX 1 k 1 EXAT {s}",
        "INCREX k EXAT {s}",
        "GETEX k EXAT {s}",
        "EXPIREAT k {s}",
        "PEXPIREAT k {s}000",
        "PEXPIRE k 1800000",
    ];
    let of_fields = [
        "HSETEX h EXAT {s} FIELDS 1 f 1",
        "HGETEX h PXAT {s}000 FIELDS 1 f",
        "HEXPIREAT h {s} FIELDS 1 f",
        "HEXPIRE h 1800 FIELDS 1 f",
    ];
    let lines = of_keys.map(|it| (it, "", "k")).into_iter();
    for (line, prefix, what) in lines.chain(of_fields.map(|it| (it, "H", "h FIELDS 1 f"))) {
        for distance_ms in DISTANCES_MS.map(|it| it / 1000 * 1000) {
            let (mut harness, at) = leader(distance_ms);
            harness.expect(&[("SET k 0", "+OK"), ("HSET h f 0", ":1")]);
            harness.run(&line.replace("{s}", &at.to_string()));
            let found = ["TTL", "EXPIRETIME", "PTTL", "PEXPIRETIME"]
                .map(|name| number(&mut harness, &format!("{prefix}{name} {what}")));
            assert_eq!(
                found,
                [1800, at, 1_800_000, at * 1000],
                "{line} at {distance_ms}"
            );
            // The log's time runs 5 % fast or slow until then.
            harness.wait_ms(1_800_000 + distance_ms.signum() * 90_000 - 2);
            assert!(
                number(&mut harness, &format!("{prefix}PTTL {what}")) > 0,
                "{line}"
            );
            harness.wait_ms(4);
            assert_eq!(
                number(&mut harness, &format!("{prefix}PTTL {what}")),
                -2,
                "{line}"
            );
        }
    }
}

#[test]
fn a_time_that_has_passed_on_the_wall_clock_deletes_the_key() {
    for distance_ms in DISTANCES_MS {
        let (mut harness, at) = leader(distance_ms);
        harness.run("SET k 1");
        harness.run(&format!("EXPIREAT k {}", at - 1801));
        harness.expect(&[("EXISTS k", ":0")]);
    }
}

#[test]
fn a_payload_carries_its_field_ttls_in_wall_time() {
    for distance_ms in DISTANCES_MS.map(|it| it / 1000 * 1000) {
        let (mut source, at) = leader(distance_ms);
        source.run(&format!("HSETEX h EXAT {at} FIELDS 1 f 1"));
        source.run(&format!("HSETEX more EXAT {at} FIELDS 1 g 1"));
        let (payload, more) = (source.dumped("h"), source.dumped("more"));
        // Its wall clock shows the same time, and its log another.
        let mut target = Harness::new();
        target
            .keyspace
            .replace_now_ms(START_MS + distance_ms - 60_000);
        target.keyspace.wall_clock = ClockRecord {
            log_ms: target.keyspace.now_ms(),
            ..record(distance_ms)
        };
        let ttl = format!("{at}000");
        let commands: [&[&[u8]]; 4] = [
            &[b"RESTORE", b"whole", ttl.as_bytes(), &payload, b"ABSTTL"],
            &[
                b"RESTORE", b"pieces", b"0", &payload, b"PIECES", b"BEGIN", b"1",
            ],
            &[b"RESTORE", b"pieces", b"0", &more, b"PIECES", b"ADD", b"1"],
            &[
                b"RESTORE", b"pieces", b"1800000", b"2", b"PIECES", b"END", b"1",
            ],
        ];
        for command in commands {
            assert_eq!(target.run_words(command), "+OK");
        }
        for read in [
            "EXPIRETIME whole",
            "EXPIRETIME pieces",
            "HEXPIRETIME whole FIELDS 1 f",
            "HEXPIRETIME pieces FIELDS 1 f",
            "HEXPIRETIME pieces FIELDS 1 g",
        ] {
            assert_eq!(number(&mut target, read), at, "{read} at {distance_ms}");
        }
    }
}

/// Steps the wall clock of a leader whose clocks have agreed so far, and returns the new time.
fn step(harness: &mut Harness, distance_ms: i64) -> i64 {
    harness.keyspace.wall_clock = record(distance_ms);
    crate::clock::log_if_new(&mut harness.keyspace, &mut harness.effects);
    START_MS + distance_ms
}

#[test]
fn generated_ids_and_sample_times_follow_the_wall_clock_and_never_fall() {
    for distance_ms in DISTANCES_MS {
        let (mut harness, _) = leader(0);
        harness.run("XADD old * f v");
        harness.run("TS.INCRBY counter 1");
        let wall_ms = step(&mut harness, distance_ms);
        let (latest_ms, sequence) = (wall_ms.max(START_MS), u8::from(distance_ms < 0));
        harness.expect(&[
            ("XADD new * f v", &format!("$15|{wall_ms}-0")),
            ("XADD old * f v", &format!("$15|{latest_ms}-{sequence}")),
            ("TS.ADD a * 1 DUPLICATE_POLICY LAST", &format!(":{wall_ms}")),
            ("TS.MADD a * 2", &format!("*1|:{wall_ms}")),
            ("TS.DECRBY b 1", &format!(":{wall_ms}")),
            ("TS.INCRBY counter 1", &format!(":{latest_ms}")),
        ]);
        harness.run(&format!("TS.ADD counter {} 1", latest_ms + 1));
        assert!(harness.run("TS.INCRBY counter 1").starts_with('-'));
    }
}

#[test]
fn delivery_times_mean_the_wall_clock_and_a_step_makes_no_entry_idle() {
    for distance_ms in DISTANCES_MS {
        let (mut harness, _) = leader(0);
        harness.run("XADD s 1 f v");
        harness.run("XGROUP CREATE s g 0");
        harness.run("XREADGROUP GROUP g a STREAMS s >");
        let wall_ms = step(&mut harness, distance_ms);
        let then_ms = wall_ms - 5000;
        harness.expect(&[
            ("XCLAIM s g b 1 1 JUSTID", "*0"),
            (
                &format!("XCLAIM s g b 0 1 TIME {then_ms} JUSTID"),
                "*1|$3|1-0",
            ),
            ("XPENDING s g - + 1", "*1|*4|$3|1-0|$1|b|:5000|:1"),
        ]);
    }
}

#[test]
fn a_step_ends_no_idempotence_window_early() {
    for distance_ms in DISTANCES_MS {
        let (mut harness, _) = leader(0);
        let add = |harness: &mut Harness, key| harness.run(&format!("XADD {key} IDMP p i * f v"));
        let old = add(&mut harness, "old");
        let wall_ms = step(&mut harness, distance_ms);
        let new = add(&mut harness, "new");
        let after = |real_ms| record(distance_ms).log_ms_at(wall_ms + real_ms);
        harness.keyspace.set_now_ms(after(99_990));
        assert_eq!(add(&mut harness, "old"), old);
        assert_eq!(add(&mut harness, "new"), new);
        harness.keyspace.set_now_ms(after(100_010));
        assert_ne!(add(&mut harness, "new"), new);
    }
}
