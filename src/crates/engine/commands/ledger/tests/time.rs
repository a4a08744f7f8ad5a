//! Holds expire and ids are forgotten.

use super::{START_MS, uuid, wallet};
use crate::ledger;

const DAY_MS: i64 = 86_400_000;

#[test]
fn holds_expire_in_order_without_a_call() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w late ann bob 20 EX 2");
    let entry = harness.book("LEDGER.HOLD w soon ann bob 10 PX 1000");
    harness.book("LEDGER.HOLD w gone ann bob 5 PX 500");
    harness.book("LEDGER.HOLD w ever ann bob 1");
    harness.run("LEDGER.VOID w gone");
    assert!(
        harness
            .texts("LEDGER.GET w soon")
            .contains(&format!("deadline :{} ", START_MS + 1000))
    );
    assert_eq!(harness.pass_ms(999), 0);
    assert_eq!(harness.pass_ms(1), 1);
    assert_eq!(harness.funds("ann"), "100.00 held 21.00 available 79.00");
    harness.expect_starts(&[
        ("LEDGER.GET w soon", "state expired", false),
        ("LEDGER.CAPTURE w soon", "-REFUSED expired", false),
        ("LEDGER.HOLD w soon ann bob 10 EX 1", &entry, false),
        ("LEDGER.VOID w soon", "+OK", false),
    ]);
    // The replica has derived its index from the effects.
    harness.replica.set_now_ms(START_MS + 2000);
    assert!(ledger::is_upkeep_due(&harness.replica));
    assert_eq!(harness.pass_ms(DAY_MS), 1);
    assert!(!ledger::is_upkeep_due(&harness.replica));
    assert_eq!(harness.funds("ann"), "100.00 held 1.00 available 99.00");
}

#[test]
fn a_hold_cannot_be_captured_from_its_deadline_on() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 10 PX 5");
    harness.wait_ms(5);
    harness.expect_starts(&[("LEDGER.CAPTURE w h", "-REFUSED expired", true)]);
    assert_eq!(harness.funds("ann"), "100.00 held 0.00 available 100.00");
}

#[test]
fn an_overdue_hold_causes_no_refusal() {
    let mut harness = wallet();
    for number in 0..1500 {
        harness.book(&format!("LEDGER.HOLD w {number} cash bob 1 PX 1"));
    }
    harness.book("LEDGER.HOLD w hotel ann bob 100 PX 2");
    harness.wait_ms(2);
    harness.expect_starts(&[
        ("LEDGER.TRANSFER w t ann cash 5", "-TRYAGAIN", true),
        ("LEDGER.GET w t", "$-1", false),
        ("LEDGER.TRANSFER w t ann cash 5", "1", true),
        ("LEDGER.TRANSFER w u ann cash 96", "-REFUSED nofunds", true),
    ]);
}

#[test]
fn upkeep_returns_to_a_ledger_that_was_frozen_broken_or_rolled_back() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 10 PX 5");
    let mark = harness.effects.mark();
    harness.keyspace.open_undo_log();
    harness.execute_unreplicated(&[b"LEDGER.VOID", b"w", b"h"]);
    harness.effects.truncate(mark);
    drop(harness.keyspace.undo());

    harness.wait_ms(5);
    assert!(ledger::take_upkeep_step(&mut harness.engine(), |_| false));
    assert_eq!(harness.pass_ms(0), 0);
    harness.run("RENAME hf-ledger:{w}:holds away");
    assert_eq!((harness.pass_ms(1000), harness.logged.as_str()), (1, ""));
    harness.run("RENAME away hf-ledger:{w}:holds");
    assert_eq!(harness.pass_ms(1000), 1);
    assert_eq!(harness.funds("ann"), "100.00 held 0.00 available 100.00");
}

#[test]
fn a_forgotten_id_never_pays_again() {
    let mut harness = wallet();
    let (old, older, newer) = (uuid(0, 1), uuid(-5, 1), uuid(1, 1));
    let line = format!("LEDGER.TRANSFER w {old} ann bob 1");
    let entry = harness.book(&line);
    harness.pass_ms(7 * DAY_MS);
    harness.expect_starts(&[(&line.replace("7abc", "7ABC"), &entry, false)]);
    assert_eq!(harness.pass_ms(1), 1);
    harness.expect_starts(&[(&format!("LEDGER.CAPTURE w {older}"), "-TOOOLD", false)]);
    harness.keyspace.options.ledger.id_ms *= 10;
    harness.expect_starts(&[(&format!("LEDGER.VOID w {older}"), "-TOOOLD", false)]);
    // No clock makes it pay again.
    harness.keyspace.go_back_to_ms(START_MS);
    harness.expect_starts(&[
        (&line, &entry, false),
        (&format!("LEDGER.GET w {old}"), "state booked", false),
        (&format!("LEDGER.VOID w {old}"), "-CONFLICT", false),
        (&format!("LEDGER.VOID w {}", uuid(0, 2)), "-TOOOLD", false),
        (&format!("LEDGER.HOLD w {newer} ann bob 1"), "1", true),
        ("LEDGER.GET w in", "state booked", false),
    ]);
}

#[test]
fn a_record_stays_for_a_week_after_its_time_and_its_last_change() {
    let mut harness = wallet();
    let (held, ahead) = (uuid(0, 1), uuid(DAY_MS, 1));
    harness.book(&format!("LEDGER.HOLD w {held} ann bob 1"));
    harness.book(&format!("LEDGER.TRANSFER w {ahead} ann bob 1"));
    assert_eq!(harness.pass_ms(8 * DAY_MS), 0);
    assert_eq!(harness.pass_ms(DAY_MS), 1);
    let capture = format!("LEDGER.CAPTURE w {held}");
    let entry = harness.book(&capture);
    assert_eq!((harness.pass_ms(7 * DAY_MS), harness.pass_ms(1)), (0, 1));
    harness.expect_starts(&[(&capture, &entry, false)]);
}

#[test]
fn the_keys_of_ids_stay_few_even_if_none_can_go() {
    for (ahead_ms, keys_max) in [(0, 5 + 9), (DAY_MS, 5 + 16)] {
        let mut harness = wallet();
        harness.keyspace.options.ledger.id_ms = 700;
        let line = |at_ms| format!("LEDGER.TRANSFER w {} cash bob 1", uuid(at_ms + ahead_ms, 0));
        for at_ms in (0..5000).step_by(20) {
            harness.book(&line(at_ms));
            harness.expect_starts(&[(&line((at_ms - 700).max(0)), "1", false)]);
            harness.pass_ms(20);
            assert!(harness.keyspace.keys_count() <= keys_max);
        }
        harness.pass_ms(2 * DAY_MS);
        assert_eq!(harness.keyspace.keys_count(), 5);
    }
}
