//! Transfers against a hold, closed accounts, FORCE, and the notes of a payment.

use super::wallet;

#[test]
fn a_hold_pays_parcels_with_their_own_fees_until_it_is_spent() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 100 REF order");
    harness.run("LEDGER.SET w ann FROZEN YES");
    let first = harness.book("LEDGER.TRANSFER w a ann bob 60 AND bob cash 6 AGAINST h");
    assert_eq!(harness.funds("ann"), "40.00 held 40.00 available 0.00");
    harness.expect_starts(&[
        (
            "LEDGER.TRANSFER w a ann bob 60 AND bob cash 6 AGAINST h",
            &first,
            false,
        ),
        (
            "LEDGER.TRANSFER w a ann bob 60 AND bob cash 6",
            "-CONFLICT",
            false,
        ),
        (
            "LEDGER.GET w h",
            &format!("state held entry {first} from ann to bob amount 40.00"),
            false,
        ),
        (
            "LEDGER.TRANSFER w b ann cash 1 AGAINST h",
            "-ERR the first leg",
            false,
        ),
        ("LEDGER.TRANSFER w b ann bob 1 AGAINST a", "-NOHOLD", false),
        (
            "LEDGER.TRANSFER w b ann bob 40.01 AGAINST h",
            "-REFUSED exceeds",
            true,
        ),
        ("LEDGER.CAPTURE w h 41", "-ERR the amount is more", false),
        ("LEDGER.VOID w h", "-CONFLICT", false),
    ]);
    harness.book("LEDGER.TRANSFER w c ann bob 40 AGAINST h");
    harness.expect_starts(&[
        ("LEDGER.GET w h", "state spent", false),
        ("LEDGER.CAPTURE w h", "-REFUSED spent", false),
        (
            "LEDGER.TRANSFER w d ann cash 1 AGAINST h",
            "-ERR the first leg",
            false,
        ),
        (
            "LEDGER.TRANSFER w d ann bob 1 AGAINST h",
            "-REFUSED spent",
            true,
        ),
        ("LEDGER.VOID w h", "-CONFLICT", false),
        ("LEDGER.REVERSE w r h", "-NOPAYMENT", false),
        ("LEDGER.SCAN w 0 HOLDS", "0", false),
        ("LEDGER.BALANCE w bob", "94.00", false),
    ]);
}

#[test]
fn a_capture_of_0_releases_the_rest_once() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 100 EX 5");
    harness.book("LEDGER.TRANSFER w a ann bob 30 AGAINST h");
    let release = harness.book("LEDGER.CAPTURE w h 0");
    assert_eq!(harness.funds("ann"), "70.00 held 0.00 available 70.00");
    assert_eq!(harness.pass_ms(10_000), 0);
    harness.expect_starts(&[
        ("LEDGER.CAPTURE w h 0.00", &release, false),
        ("LEDGER.CAPTURE w h", "-CONFLICT", false),
        (
            "LEDGER.GET w h",
            &format!("state spent entry {release}"),
            false,
        ),
    ]);
}

#[test]
fn a_capture_of_0_returns_the_entry_that_has_ended_its_hold() {
    let mut harness = wallet();
    for id in ["used", "voided", "captured", "expired PX 1", "due PX 2"] {
        let (id, lifetime) = id.split_once(' ').unwrap_or((id, "EX 99"));
        harness.book(&format!("LEDGER.HOLD w {id} ann bob 10 {lifetime}"));
    }
    harness.book("LEDGER.TRANSFER w parcel ann bob 10 AGAINST used");
    harness.book("LEDGER.VOID w voided");
    harness.book("LEDGER.CAPTURE w captured");
    assert_eq!(harness.pass_ms(1), 1);
    harness.wait_ms(1);
    harness.book("LEDGER.CAPTURE w due 0");
    for (id, state) in [
        ("used", "spent"),
        ("voided", "voided"),
        ("expired", "expired"),
        ("due", "expired"),
    ] {
        let entry = harness.texts(&format!("LEDGER.CAPTURE w {id} 0"));
        assert!(!harness.outcome.changed, "{id}");
        harness.expect_starts(&[
            (
                &format!("LEDGER.GET w {id}"),
                &format!("state {state} entry {entry} "),
                false,
            ),
            (
                &format!("LEDGER.CAPTURE w {id}"),
                &format!("-REFUSED {state}"),
                false,
            ),
        ]);
    }
    harness.expect_starts(&[
        ("LEDGER.CAPTURE w captured 0", "-CONFLICT", false),
        ("LEDGER.CAPTURE w unused 0", "-NOHOLD", false),
        ("LEDGER.VOID w unused", "+OK", true),
        ("LEDGER.CAPTURE w unused 0", "-REFUSED voided", false),
        ("LEDGER.HOLD w poor ann bob 500", "-REFUSED nofunds", true),
        ("LEDGER.CAPTURE w poor 0", "-REFUSED nofunds", false),
    ]);
}

#[test]
fn an_overdue_hold_pays_no_parcel() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 100 PX 5");
    harness.wait_ms(5);
    harness.expect_starts(&[(
        "LEDGER.TRANSFER w a ann bob 30 AGAINST h",
        "-REFUSED expired",
        true,
    )]);
    assert_eq!(harness.funds("ann"), "100.00 held 0.00 available 100.00");
}

#[test]
fn a_seller_in_debt_can_sell_but_not_spend() {
    let mut harness = wallet();
    harness.book("LEDGER.TRANSFER w chargeback bob cash 50 FORCE");
    harness.book("LEDGER.TRANSFER w sale ann bob 20 AND bob cash 2");
    harness.book("LEDGER.TRANSFER w fee-first bob cash 2 AND ann bob 20");
    harness.expect_starts(&[
        ("LEDGER.BALANCE w bob", "-14.00", false),
        (
            "LEDGER.TRANSFER w loss ann bob 1 AND bob cash 2",
            "-REFUSED nofunds",
            true,
        ),
        ("LEDGER.HOLD w h bob cash 1", "-REFUSED nofunds", true),
        (
            "LEDGER.TRANSFER w chargeback bob cash 50",
            "-CONFLICT",
            false,
        ),
    ]);
}

#[test]
fn a_closed_account_is_empty_and_refuses_everything() {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 1");
    harness.expect_starts(&[
        ("LEDGER.SET w ann CLOSED YES", "-CONFLICT", false),
        ("LEDGER.SET w bob CLOSED YES", "-CONFLICT", false),
        ("LEDGER.VOID w h", "+OK", true),
        ("LEDGER.SET w bob CLOSED YES", "+OK", true),
        ("LEDGER.SET w bob CLOSED YES", "+OK", false),
        (
            "LEDGER.TRANSFER w a ann bob 1 FORCE",
            "-REFUSED closed",
            true,
        ),
        ("LEDGER.HOLD w b ann bob 1", "-REFUSED closed", true),
    ]);
    assert!(harness.texts("LEDGER.ACCOUNT w bob").ends_with("closed :1"));
    harness.book("LEDGER.SET w bob CLOSED NO");
    harness.book("LEDGER.TRANSFER w c ann bob 1");
}

#[test]
fn a_payment_shows_its_notes_and_is_found_by_its_reference() {
    let mut harness = wallet();
    let entry = harness.book("LEDGER.TRANSFER w a ann bob 1 DATE 2024-02-29 REF 7 MEMO FORCE");
    harness.book("LEDGER.HOLD w h ann bob 2 REF 7");
    harness.book("LEDGER.CAPTURE w h");
    harness.book("LEDGER.REVERSE w r a");
    let fields =
        "user  legs from ann to bob amount 1.00 reversed 1.00 memo FORCE ref 7 date 2024-02-29";
    assert_eq!(
        harness.texts("LEDGER.GET w a"),
        format!("state booked entry {entry} time :1700000000000 {fields}")
    );
    harness.expect_starts(&[
        ("LEDGER.FIND w 7", "0 r h a", false),
        ("LEDGER.FIND w 7 COUNT 2", &format!("{entry} r h"), false),
        (&format!("LEDGER.FIND w 7 CURSOR {entry}"), "0 a", false),
        ("LEDGER.FIND w 7 CURSOR 5", "-ERR invalid cursor", false),
        ("LEDGER.FIND w ''", "-ERR the reference is empty", false),
        (
            "LEDGER.TRANSFER w a ann bob 1 DATE 2024-02-29 REF 8 MEMO FORCE",
            "-CONFLICT",
            false,
        ),
        (
            "LEDGER.TRANSFER w a ann bob 1 DATE 2024-02-28 REF 7 MEMO FORCE",
            "-CONFLICT",
            false,
        ),
        (
            "LEDGER.TRANSFER w b ann bob 1 DATE 2023-02-29",
            "-ERR DATE",
            false,
        ),
        (
            "LEDGER.TRANSFER w b ann bob 1 REF 1 REF 2",
            "-ERR syntax",
            false,
        ),
        ("LEDGER.HOLD w b ann bob 1 FORCE", "-ERR syntax", false),
        ("LEDGER.HOLD w b ann bob 1 EX 1 PX 1", "-ERR syntax", false),
        (
            &format!("LEDGER.TRANSFER w b ann bob 1 REF {}", "x".repeat(257)),
            "-ERR the reference exceeds",
            false,
        ),
    ]);
}
