//! LEDGER.REVERSE.

use super::{uuid, wallet};

#[test]
fn the_reversals_of_a_leg_never_exceed_it() {
    let mut harness = wallet();
    harness.book("LEDGER.TRANSFER w sale ann bob 50 AND bob cash 5");
    let first = harness.book("LEDGER.REVERSE w a sale AMOUNTS 2 20 0");
    harness.expect_starts(&[
        ("LEDGER.REVERSE w a sale AMOUNTS 2 20.00 0", &first, false),
        ("LEDGER.REVERSE w a sale", "-CONFLICT", false),
        (
            "LEDGER.REVERSE w b sale AMOUNTS 2 30.01 0",
            "-REFUSED exceeds",
            true,
        ),
        (
            "LEDGER.REVERSE w c sale AMOUNTS 2 0.001 0",
            "-REFUSED decimals",
            true,
        ),
        (
            "LEDGER.REVERSE w d sale AMOUNTS 1 1",
            "-ERR AMOUNTS needs",
            false,
        ),
        (
            "LEDGER.REVERSE w d sale AMOUNTS 2 0 0",
            "-ERR an amount",
            false,
        ),
        (
            "LEDGER.REVERSE w d sale AMOUNTS 10",
            "-ERR AMOUNTS takes",
            false,
        ),
        ("LEDGER.REVERSE w d a", "-ERR a reversal cannot", false),
        ("LEDGER.REVERSE w d b", "-NOPAYMENT", false),
        ("LEDGER.REVERSE w d unknown", "-NOPAYMENT", false),
    ]);
    harness.book("LEDGER.REVERSE w d sale");
    harness.expect_starts(&[
        ("LEDGER.REVERSE w e sale", "-REFUSED exceeds", true),
        ("LEDGER.BALANCE w ann", "100.00", false),
        ("LEDGER.BALANCE w bob", "0.00", false),
    ]);
    let shown = harness.texts("LEDGER.GET w d");
    assert!(
        shown.contains(
            "legs from cash to bob amount 5.00 reversed 0.00 from bob to ann amount 30.00"
        ),
        "{shown}"
    );
    assert!(shown.ends_with("original sale"), "{shown}");
}

#[test]
fn all_spellings_of_an_original_share_what_is_left() {
    let (mut harness, id) = (wallet(), uuid(0, 0xabc));
    harness.book(&format!("LEDGER.HOLD w urn:uuid:{id} ann bob 50"));
    harness.book(&format!("LEDGER.CAPTURE w {id} 10"));
    let first = harness.book(&format!(
        "LEDGER.REVERSE w a {} AMOUNTS 1 6",
        id.to_uppercase()
    ));
    harness.expect_starts(&[
        (
            &format!("LEDGER.REVERSE w a {id} AMOUNTS 1 6"),
            &first,
            false,
        ),
        (
            &format!("LEDGER.REVERSE w b {} AMOUNTS 1 6", id.replace('-', "")),
            "-REFUSED exceeds",
            true,
        ),
    ]);
}

#[test]
fn a_chargeback_needs_force_once_the_money_is_gone() {
    let mut harness = wallet();
    harness.book("LEDGER.TRANSFER w sale ann bob 50");
    harness.book("LEDGER.TRANSFER w payout bob cash 50");
    harness.expect_starts(&[("LEDGER.REVERSE w a sale", "-REFUSED nofunds", true)]);
    harness.book("LEDGER.SET w bob FROZEN YES");
    harness.book("LEDGER.REVERSE w b sale FORCE");
    assert_eq!(harness.funds("bob"), "-50.00 held 0.00 available -50.00");
}
