//! Routes, seals, and the date of a capture.

use super::whole::stage;
use super::{Harness, wallet};

impl Harness {
    /// Like [`Self::expect_starts`], for a user who may not run LEDGER.SET.
    fn expect_of(&mut self, user: &str, cases: &[(&str, &str, bool)]) {
        let sender = &mut self.keyspace.ledger_sender;
        (sender.user, sender.needs_routes) = (user.into(), true);
        self.expect_starts(cases);
        self.keyspace.ledger_sender.needs_routes = false;
    }
}

#[test]
fn from_the_first_route_on_each_leg_needs_one() {
    let mut harness = wallet();
    harness.expect_of(
        "app",
        &[
            ("LEDGER.TRANSFER w early cash bob 5", "1", true),
            ("LEDGER.TRANSFER w forced ann bob 1 FORCE", "-NOPERM", false),
            ("LEDGER.REVERSE w forced early FORCE", "-NOPERM", false),
            (
                "LEDGER.TRANSFER w poor bob ann 99",
                "-REFUSED nofunds",
                true,
            ),
        ],
    );
    harness.expect_starts(&[
        ("LEDGER.ALLOW w app a* b?b", "+OK", true),
        ("LEDGER.ALLOW w app a* b?b", "+OK", false),
        ("LEDGER.ALLOW w * bob cash FORCE", "+OK", true),
    ]);
    let routes = harness.run("LEDGER.ROUTES w");
    assert!(
        routes.starts_with("*2|*8|$4|user|$1|*|$4|from|$3|bob|$2|to|$4|cash|$5|force|:1|"),
        "{routes}"
    );
    assert!(
        routes.ends_with("user|$3|app|$4|from|$2|a*|$2|to|$3|b?b|$5|force|:0"),
        "{routes}"
    );
    harness.expect_of(
        "app",
        &[
            ("LEDGER.TRANSFER w early cash bob 5", "1", false),
            (
                "LEDGER.TRANSFER w poor bob ann 99",
                "-REFUSED nofunds",
                false,
            ),
            ("LEDGER.TRANSFER w a cash ann 1", "-NOPERM", false),
            (
                "LEDGER.TRANSFER w a ann bob 1 AND bob ann 1",
                "-NOPERM",
                false,
            ),
            ("LEDGER.TRANSFER w a ann bob 1 FORCE", "-NOPERM", false),
            ("LEDGER.TRANSFER w a ann nobody 1", "-NOPERM", false),
            ("LEDGER.HOLD w a cash ann 1", "-NOPERM", false),
            ("LEDGER.TRANSFER w a ann bob 1 AND bob cash 1", "1", true),
            ("LEDGER.TRANSFER w b bob cash 50 FORCE", "1", true),
            ("LEDGER.VOID w unused", "+OK", true),
        ],
    );
    harness.expect_of(
        "other",
        &[("LEDGER.TRANSFER w c ann bob 1", "-NOPERM", false)],
    );
    harness.expect_starts(&[
        ("LEDGER.REVOKE w * bob cash", ":1", true),
        ("LEDGER.REVOKE w * bob cash", ":0", false),
        ("LEDGER.REVOKE w app a* b?b", ":1", true),
        ("LEDGER.TRANSFER w c cash bob 1", "1", true),
    ]);
    assert_eq!(harness.run("LEDGER.ROUTES w"), "*0");
    harness.expect_of(
        "app",
        &[("LEDGER.TRANSFER w d ann bob 1", "-NOPERM", false)],
    );
}

#[test]
fn a_route_needs_a_ledger_and_two_patterns() {
    wallet().expect_starts(&[
        ("LEDGER.ALLOW w app '' b", "-ERR the pattern is", false),
        ("LEDGER.ALLOW w app a b NOW", "-ERR syntax", false),
        ("LEDGER.ALLOW none app a b", "-NOLEDGER", false),
    ]);
}

#[test]
fn a_pattern_counts_beyond_the_bytes_that_are_compared_first() {
    let mut harness = wallet();
    for name in [
        "customers-of-the-north:1",
        "customers-of-the-south:1",
        "a*b",
    ] {
        harness.run(&format!("LEDGER.OPEN w {name} EUR"));
    }
    harness.run("LEDGER.ALLOW w app ann customers-of-the-north:*");
    harness.run_words(&[b"LEDGER.ALLOW", b"w", b"app", b"[a-c]nn", br"a\*b"]);
    harness.expect_of(
        "app",
        &[
            (
                "LEDGER.TRANSFER w a ann customers-of-the-south:1 1",
                "-NOPERM",
                false,
            ),
            (
                "LEDGER.TRANSFER w a ann customers-of-the-north:1 1",
                "1",
                true,
            ),
            ("LEDGER.TRANSFER w b ann aab 1", "-NOPERM", false),
            ("LEDGER.TRANSFER w b ann a*b 1", "1", true),
        ],
    );
}

#[test]
fn reversals_and_the_ends_of_holds_need_the_routes_of_their_money() {
    let mut harness = wallet();
    harness.book("LEDGER.TRANSFER w sale ann bob 10 AND bob cash 1");
    harness.book("LEDGER.HOLD w own bob ann 2");
    harness.book("LEDGER.HOLD w foreign ann bob 2");
    harness.book("LEDGER.HOLD w brief ann bob 2 PX 5");
    harness.run("LEDGER.ALLOW w app bob ann");
    harness.wait_ms(10);
    harness.expect_of(
        "app",
        &[
            ("LEDGER.REVERSE w r sale", "-NOPERM", false),
            ("LEDGER.REVERSE w r sale AMOUNTS 2 0 99", "-NOPERM", false),
            ("LEDGER.REVERSE w r sale AMOUNTS 2 3 0", "1", true),
            ("LEDGER.REVERSE w again r", "-ERR a reversal cannot", false),
            ("LEDGER.CAPTURE w foreign", "-NOPERM", false),
            ("LEDGER.CAPTURE w foreign 0", "-NOPERM", false),
            ("LEDGER.VOID w foreign", "-NOPERM", false),
            (
                "LEDGER.TRANSFER w p ann bob 1 AGAINST foreign",
                "-NOPERM",
                false,
            ),
            ("LEDGER.VOID w brief", "+OK", true),
            ("LEDGER.CAPTURE w own", "1", true),
        ],
    );
    harness.book("LEDGER.REVERSE w fee sale AMOUNTS 2 0 1");
    harness.book("LEDGER.TRANSFER w funds cash bob 10");
    harness.expect_of("app", &[("LEDGER.REVERSE w rest sale", "1", true)]);
}

/// The harness begins on 2023-11-14 at 22:13:20 UTC, when that day has ended in the east.
#[test]
fn a_seal_closes_days_that_have_ended_and_never_moves_back() {
    let mut harness = wallet();
    harness.book("LEDGER.TRANSFER w early ann bob 1 DATE 2023-10-05");
    harness.book("LEDGER.HOLD w h ann bob 1");
    let october = harness.book("LEDGER.SEAL w 2023-10-31");
    let today = harness.book("LEDGER.SEAL w 2023-11-14");
    let sealed = "-SEALED the books are closed through 2023-11-14";
    harness.expect_starts(&[
        (
            "LEDGER.SEAL w 2023-11-15",
            "-ERR this day has not yet ended",
            false,
        ),
        ("LEDGER.SEAL w 2023-11-31", "-ERR DATE", false),
        ("LEDGER.SEAL w 1999-01-01", &october, false),
        ("LEDGER.SEAL w 2023-10-31", &october, false),
        ("LEDGER.SEAL w 2023-11-01", &today, false),
        (
            "LEDGER.TRANSFER w early ann bob 1 DATE 2023-10-05",
            "1",
            false,
        ),
        (
            "LEDGER.TRANSFER w late ann bob 1 DATE 2023-11-14",
            sealed,
            false,
        ),
        ("LEDGER.REVERSE w late early DATE 2023-10-05", sealed, false),
        ("LEDGER.CAPTURE w h DATE 2023-11-01", sealed, false),
        (
            "LEDGER.TRANSFER w late ann bob 1 DATE 2023-11-15",
            "1",
            true,
        ),
        ("LEDGER.TRANSFER w undated ann bob 1", "1", true),
    ]);
    let entry = harness.texts(&format!("XRANGE hf-ledger:{{w}}:journal {today} {today}"));
    assert!(
        entry.contains(" kind seal date 2023-11-14 user "),
        "{entry}"
    );
}

#[test]
fn the_date_of_a_capture_is_one_of_its_terms() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 5 REF order");
    let entry = harness.book("LEDGER.CAPTURE w h 4 DATE 2023-11-01");
    harness.expect_starts(&[
        ("LEDGER.CAPTURE w h 4 DATE 2023-11-01", &entry, false),
        ("LEDGER.CAPTURE w h 4 DATE 2023-11-02", "-CONFLICT", false),
        ("LEDGER.CAPTURE w h 4", "-CONFLICT", false),
        ("LEDGER.CAPTURE w h 4 2023-11-01", "-ERR syntax", false),
    ]);
    assert!(
        harness
            .texts("LEDGER.GET w h")
            .ends_with("ref order date 2023-11-01")
    );
    let time = entry.split('-').next().unwrap();
    let line = harness.texts("LEDGER.STATEMENT w bob");
    assert!(
        line.ends_with(&format!("time :{time} date 2023-11-01 ref order")),
        "{line}"
    );
}

#[test]
fn a_restore_keeps_the_present_routes_and_names_the_seals_that_it_undoes() {
    for (before, after, routes) in [
        (
            &["ALLOW w app * *"][..],
            &["REVOKE w app * *", "ALLOW w app ann bob"][..],
            "user app from ann to bob force :0",
        ),
        (
            &["ALLOW w app ann bob FORCE"],
            &["ALLOW w app ann bob"],
            "user app from ann to bob force :0",
        ),
        (&[], &["ALLOW w app * *", "REVOKE w app * *"], ""),
    ] {
        let mut harness = wallet();
        harness.book("LEDGER.SEAL w 2023-08-31");
        before
            .iter()
            .for_each(|it| drop(harness.book(&format!("LEDGER.{it}"))));
        stage(&mut harness);
        after
            .iter()
            .for_each(|it| drop(harness.book(&format!("LEDGER.{it}"))));
        harness.book("LEDGER.SEAL w 2023-09-30");
        harness.book("LEDGER.SEAL w 2023-10-31");
        assert_eq!(
            harness.texts("LEDGER.RESTORE w then:"),
            ":0 2023-09-30 2023-10-31"
        );
        assert_eq!(harness.texts("LEDGER.ROUTES w"), routes);
        harness.expect_of(
            "app",
            &[("LEDGER.TRANSFER w a cash ann 1", "-NOPERM", false)],
        );
        harness.book("LEDGER.TRANSFER w a cash ann 1 DATE 2023-09-01");
    }
}

#[test]
fn controls_wait_for_format_level_10() {
    let mut harness = super::with_wallet(Harness::at_level_nine());
    harness.book("LEDGER.HOLD w h ann bob 5");
    stage(&mut harness);
    harness.run("HSET then:hf-ledger:{w}:routes '' ''");
    harness.expect_starts(&[
        ("LEDGER.RESTORE w then:", "-ERR ledgers with routes", false),
        (
            "LEDGER.ALLOW w app * *",
            "-ERR routes need format level 10",
            false,
        ),
        (
            "LEDGER.SEAL w 2023-10-31",
            "-ERR seals need format level 10",
            false,
        ),
        (
            "LEDGER.CAPTURE w h DATE 2023-11-01",
            "-ERR dates of captures need",
            false,
        ),
        ("LEDGER.REVOKE w app * *", ":0", false),
    ]);
}
