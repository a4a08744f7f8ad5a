//! What Redis 7.2 to 8.8 added to consumer groups. The replies are those of Redis 8.8.

use crate::commands::testing::{Harness, START_MS};
use crate::options::Compatibility;

/// A reply without its RESP headers.
pub(super) fn ask(harness: &mut Harness, line: &str) -> String {
    let reply = harness.run(line);
    let words = reply.split('|').filter(|it| !it.starts_with(['*', '$']));
    let words: Vec<&str> = words.map(|word| word.trim_start_matches(':')).collect();
    words.join(" ").replace(&START_MS.to_string(), "T")
}

/// Compares each line's reply and effects.
pub(super) fn check(harness: &mut Harness, cases: &[(&str, &str, &str)]) {
    for &(line, reply, logged) in cases {
        assert_eq!(ask(harness, line), reply, "{line}");
        let found = harness.logged.replace(&START_MS.to_string(), "T");
        assert_eq!(found, logged, "{line}");
    }
}

/// Entries 1 to 5. In group `g`, 1 and 3 are pending with `c`, 2 and 4 acknowledged, and 5 unread.
fn filled(mut harness: Harness) -> Harness {
    for number in 1..=5 {
        harness.changes(&format!("XADD s {number} f v"));
    }
    for line in [
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g c COUNT 4 STREAMS s >",
        "XACK s g 2 4",
    ] {
        harness.changes(line);
    }
    harness
}

#[test]
fn deletions_heed_the_groups_and_log_their_results() {
    for (line, reply, logged) in [
        ("XDELEX s IDS 3 1 1 9", "1 -1 -1", "XDEL s 1-0"),
        (
            "XDELEX s IDS 2 1 2 DELREF",
            "1 1",
            "XACK s g 1-0; XDEL s 1-0 2-0",
        ),
        ("XDELEX s ACKED IDS 4 1 2 5 9", "2 1 2 2", "XDEL s 2-0"),
        ("XDELEX none IDS 1 x", "-1", ""),
        (
            "XACKDEL s g IDS 3 1 2 5",
            "1 -1 -1",
            "XACK s g 1-0; XDEL s 1-0",
        ),
        ("XACKDEL s other IDS 1 1", "-1", ""),
        ("XTRIM s MAXLEN 3 KEEPREF", "2", "XTRIM s MAXLEN = 3"),
        (
            "XTRIM s DELREF MINID 3",
            "2",
            "XTRIM s MAXLEN = 3; XACK s g 1-0",
        ),
        (
            "XTRIM s MAXLEN 0 ACKED",
            "2",
            "XDELEX s TRIMMED IDS 2 2-0 4-0",
        ),
        (
            "XADD s DELREF MAXLEN 5 6 f v",
            "6-0",
            "XADD s MAXLEN = 5 6-0 f v; XACK s g 1-0",
        ),
        (
            "XADD s ACKED MAXLEN 5 6 f v",
            "6-0",
            "XADD s 6-0 f v; XDELEX s TRIMMED IDS 1 2-0",
        ),
    ] {
        check(&mut filled(Harness::new()), &[(line, reply, logged)]);
    }
}

#[test]
fn an_entry_stays_until_every_group_has_acknowledged_it() {
    let mut harness = filled(Harness::new());
    harness.changes("XGROUP CREATE s h 0");
    harness.changes("XREADGROUP GROUP h c COUNT 3 STREAMS s >");
    check(
        &mut harness,
        &[
            ("XACKDEL s g ACKED IDS 1 1", "2", "XACK s g 1-0"),
            ("XACKDEL s h ACKED IDS 1 1", "1", "XACK s h 1-0; XDEL s 1-0"),
            (
                "XACKDEL s g DELREF IDS 1 3",
                "1",
                "XACK s g 3-0; XACK s h 3-0; XDEL s 3-0",
            ),
            ("XDEL s 2", "1", "XDEL s 2"),
            ("XDELEX s DELREF IDS 1 2", "-1", "XACK s h 2-0"),
        ],
    );
}

#[test]
fn a_trim_that_skips_entries_keeps_the_largest_deleted_id() {
    let mut harness = filled(Harness::new());
    harness.changes("XACK s g 1");
    let logged = "XTRIM s MAXLEN = 3; XDELEX s TRIMMED IDS 1 4-0";
    check(&mut harness, &[("XTRIM s MAXLEN 0 ACKED", "3", logged)]);
    let info = ask(&mut harness, "XINFO STREAM s");
    assert!(info.contains("max-deleted-entry-id 0-0 "), "{info}");
}

#[test]
fn released_entries_have_no_consumer_and_are_claimed_first_in_the_order_of_release() {
    let mut harness = filled(Harness::new());
    let released = |ids, count| format!("XNACK s g FAIL IDS {ids} RETRYCOUNT {count} FORCE");
    let max = i64::MAX;
    check(
        &mut harness,
        &[
            ("XNACK s g SILENT IDS 2 3 2", "1", &released("1 3-0", 0)),
            (
                "XNACK s g FATAL IDS 2 2 9 FORCE",
                "1",
                &released("1 2-0", max),
            ),
            ("XPENDING s g", "3 1-0 3-0 c 1", ""),
            (
                "XPENDING s g IDLE 5 - + 9",
                &format!("2-0  -1 {max} 3-0  -1 0"),
                "",
            ),
        ],
    );
    let info = ask(&mut harness, "XINFO STREAM s FULL");
    assert!(
        info.contains("pel-count 3 nacked-count 2 pending"),
        "{info}"
    );
    assert_eq!(
        ask(&mut harness, "XREADGROUP GROUP g d CLAIM 0 STREAMS s >"),
        format!("s 3-0 f v T 0 2-0 f v T {max} 1-0 f v 0 1 5-0 f v 0 0")
    );
    assert_eq!(ask(&mut harness, "XPENDING s g"), "4 1-0 5-0 d 4");
}

#[test]
fn claim_takes_the_longest_idle_entries_that_still_exist() {
    let mut harness = filled(Harness::new());
    harness.changes("XCLAIM s g c 0 3 IDLE 50");
    harness.changes("XCLAIM s g c 0 2 IDLE 90 FORCE");
    harness.changes("XDEL s 2 5");
    harness.wait_ms(10);
    let read = |idle_ms| format!("XREADGROUP GROUP g d CLAIM {idle_ms} COUNT 1 STREAMS s >");
    assert_eq!(ask(&mut harness, &read(61)), "");
    assert_eq!(ask(&mut harness, &read(10)), "s 3-0 f v 60 2");
    assert_eq!(ask(&mut harness, &read(10)), "s 1-0 f v 10 1");
    assert_eq!(ask(&mut harness, &read(10)), "");
}

#[test]
fn a_blocked_claim_is_woken_when_an_entry_is_idle_enough() {
    let mut harness = filled(Harness::new());
    harness.changes("XDEL s 5");
    harness.wait_ms(30);
    harness.caller.may_block = true;
    harness.run("XREADGROUP GROUP g d BLOCK 0 CLAIM 100 STREAMS s >");
    assert!(harness.outcome.block.is_some());
    let interest = &mut harness.keyspace.interest;
    interest.wake_due(START_MS + 99);
    assert!(!interest.any_touched());
    interest.wake_due(START_MS + 100);
    assert!(interest.any_touched());
}

#[test]
fn a_claim_of_nothing_creates_its_consumer_only_in_mode_8() {
    for (line, reply, dropped) in [
        ("XCLAIM s g e 0 9", "", None),
        ("XCLAIM s g e 1000 1", "", None),
        ("XCLAIM s g e 0 3", "", Some("XACK s g 3-0")),
        ("XAUTOCLAIM s g e 0 4", "0-0", None),
        ("XAUTOCLAIM s g e 1000 0", "0-0 3-0", Some("XACK s g 3-0")),
    ] {
        for mode in [Compatibility::Seven, Compatibility::Eight] {
            let mut harness = filled(Harness::new());
            harness.keyspace.options.compatibility = mode;
            harness.changes("XDEL s 3");
            let created = mode.is_eight().then_some("XGROUP CREATECONSUMER s g e");
            let logged: Vec<&str> = created.into_iter().chain(dropped).collect();
            check(&mut harness, &[(line, reply, &logged.join("; "))]);
            let consumers = ask(&mut harness, "XINFO CONSUMERS s g");
            assert_eq!(consumers.contains("name e"), mode.is_eight(), "{line}");
        }
    }
}

#[test]
fn a_consumer_is_made_by_any_read_and_active_only_when_it_gets_an_entry() {
    let mut harness = filled(Harness::new());
    harness.changes("XDEL s 5");
    check(
        &mut harness,
        &[
            (
                "XREADGROUP GROUP g d STREAMS s >",
                "",
                "XGROUP CREATECONSUMER s g d",
            ),
            ("XREADGROUP GROUP g d STREAMS s >", "", ""),
        ],
    );
    harness.wait_ms(10);
    harness.changes("XREADGROUP GROUP g c STREAMS s 0");
    harness.changes("XCLAIM s g e 0 1 IDLE 500");
    harness.wait_ms(5);
    assert_eq!(
        ask(&mut harness, "XINFO CONSUMERS s g"),
        "name c pending 1 idle 5 inactive 15 name d pending 0 idle 15 inactive -1 name e pending 1 idle 5 inactive 5"
    );
}

#[test]
fn bad_arguments_change_nothing() {
    let mut harness = filled(Harness::new());
    harness.changes("XDEL s 5");
    for (line, error) in [
        (
            "XDELEX s IDS 0 1",
            "Number of IDs must be a positive integer",
        ),
        (
            "XDELEX s IDS 2 1",
            "The `numids` parameter must match the number of arguments",
        ),
        ("XDELEX s ACKED ACKED IDS 1 1", "syntax error"),
        (
            "XACKDEL s g IDS 2 1 x",
            "Invalid stream ID specified as stream command argument",
        ),
        ("XTRIM s ACKED DELREF MAXLEN 1", "syntax error"),
        (
            "XNACK s g LATER IDS 1 1",
            "mode must be SILENT, FAIL, or FATAL",
        ),
        (
            "XNACK s g FAIL IDS 0 1",
            "numids must be a positive integer",
        ),
        (
            "XNACK s g FAIL IDS 2 1",
            "number of IDs doesn't match numids",
        ),
        (
            "XNACK s g FAIL FORCE FORCE FORCE",
            "syntax error, expected IDS keyword",
        ),
        (
            "XNACK s g FAIL IDS 1 1 RETRYCOUNT",
            "Unrecognized XNACK option 'RETRYCOUNT'",
        ),
        (
            "XNACK s g FAIL IDS 1 1 RETRYCOUNT -1",
            "Invalid RETRYCOUNT value, must be >= 0",
        ),
        (
            "XREADGROUP GROUP g d CLAIM -1 STREAMS s >",
            "min-idle-time must be a positive integer",
        ),
        (
            "XSETID s 4",
            "The ID specified in XSETID is smaller than current max_deleted_entry_id",
        ),
    ] {
        check(&mut harness, &[(line, &format!("-ERR {error}"), "")]);
    }
}

#[test]
fn xsetid_error_precedence_depends_on_the_compatibility_mode() {
    let mut harness = filled(Harness::new());
    harness.changes("XDEL s 5");
    for (mode, end) in [
        (Compatibility::Seven, "the target stream top item"),
        (Compatibility::Eight, "current max_deleted_entry_id"),
    ] {
        harness.keyspace.options.compatibility = mode;
        let reply = harness.run("XSETID s 1");
        assert!(reply.ends_with(end), "{reply}");
    }
}

#[test]
fn a_woken_read_of_a_deleted_stream_gets_a_mode_specific_error() {
    let mut harness = Harness::new();
    harness.changes("SET text v");
    harness.caller.has_waited = true;
    for (mode, key, code) in [
        (Compatibility::Seven, "none", "-UNBLOCKED "),
        (Compatibility::Seven, "text", "-UNBLOCKED "),
        (Compatibility::Eight, "none", "-NOGROUP No such key 'none'"),
        (Compatibility::Eight, "text", "-WRONGTYPE "),
    ] {
        harness.keyspace.options.compatibility = mode;
        let reply = harness.run(&format!("XREADGROUP GROUP g c STREAMS {key} >"));
        assert!(reply.starts_with(code), "{reply}");
    }
}

#[test]
fn trims_find_the_scattered_pending_entries_of_every_group() {
    let mut harness = Harness::new();
    for ms in 1..=600 {
        harness.run(&format!("XADD s {ms} f v"));
    }
    for step in [2, 3, 250] {
        harness.run(&format!("XGROUP CREATE s g{step} 0"));
        harness.run(&format!("XREADGROUP GROUP g{step} c STREAMS s >"));
        let ids: Vec<_> = (1..=600)
            .filter(|ms| ms % step != 0)
            .map(|ms| ms.to_string())
            .collect();
        harness.run(&format!("XACK s g{step} {}", ids.join(" ")));
    }
    harness.expect(&[
        ("XTRIM s MAXLEN 0 ACKED", ":200"),
        ("XDEL s 6", ":1"),
        ("XTRIM s MINID 500 DELREF", ":331"),
        ("XACK s g2 2 4 8 498", ":0"),
        ("XACK s g3 3 6 9 498 501", ":2"),
        ("XACK s g250 250 500", ":1"),
    ]);
}
