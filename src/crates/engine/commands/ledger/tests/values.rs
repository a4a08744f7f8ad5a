//! One value is one id or reference from format level 10 on, and a hash may be an id.

use super::spellings::{RANDOM, assert_all_answer, spellings, transfer};
use super::{Harness, old_wallet, uuid, wallet, with_wallet};
use crate::commands::testing::START_MS;
use crate::keyspace::Keyspace;
use crate::level::FormatLevel;
use crate::{control, ledger};

const DAY_MS: i64 = 86_400_000;
/// Other spellings of [`RANDOM`].
const ULID: &str = "1Z5E61X7AA9SXT3HJV1NZ9YAHM";
pub(super) const MIXED: &str = "3F2b8c1e-9d4a-4e7b-a1c6-5b0d7e9f2A34";

/// The ledger of [`wallet`] at the format level of release 0.8.0.
pub(super) fn old_level_wallet() -> Harness {
    let mut harness = Harness::new();
    for keyspace in [&mut harness.keyspace, &mut harness.replica] {
        *keyspace = Keyspace::new(16, keyspace.encodings, keyspace.random());
        keyspace.raise_format_level(FormatLevel(9));
    }
    harness.keyspace.set_now_ms(START_MS);
    with_wallet(harness)
}

impl Harness {
    pub(super) fn upgrade(&mut self) {
        control::log_level(&mut self.keyspace, &mut self.effects, FormatLevel(10));
        self.follow();
    }
}

/// Those of [`RANDOM`]. The last is [`MIXED`].
pub(super) fn all_spellings() -> Vec<String> {
    let others = [ULID.to_owned(), ULID.to_lowercase(), MIXED.to_owned()];
    spellings(RANDOM).into_iter().chain(others).collect()
}

#[test]
fn a_ulid_and_its_uuid_are_one_id_whichever_came_first() {
    let ids = all_spellings();
    for first in &ids {
        for mut harness in [wallet(), old_level_wallet()] {
            let entry = harness.book(&transfer(first));
            harness.upgrade();
            assert_all_answer(&mut harness, &ids, &entry);
        }
        let mut harness = wallet();
        harness.book(&format!("LEDGER.VOID w {first}"));
        assert_all_answer(&mut harness, &ids, "-REFUSED voided");
    }
}

#[test]
fn any_spelling_draws_on_a_hold_and_reverses_it() {
    for (own, other) in [(ULID, RANDOM), (RANDOM, ULID)] {
        for mut harness in [wallet(), old_level_wallet()] {
            harness.book(&format!("LEDGER.HOLD w {own} ann bob 10"));
            let parcel = |id, hold| format!("LEDGER.TRANSFER w {id} ann bob 1 AGAINST {hold}");
            let first = harness.book(&parcel("a", own));
            harness.upgrade();
            let second = harness.book(&parcel("b", other));
            harness.book(&format!("LEDGER.CAPTURE w {other} 3"));
            let back = harness.book(&format!("LEDGER.REVERSE w r {other}"));
            harness.expect_starts(&[
                (&parcel("a", other), &first, false),
                (&parcel("b", own), &second, false),
                (&format!("LEDGER.REVERSE w r {own}"), &back, false),
                (
                    &format!("LEDGER.REVERSE w s {own}"),
                    "-REFUSED exceeds",
                    true,
                ),
                (&format!("LEDGER.GET w {other}"), "state captured", false),
            ]);
            assert_eq!(harness.funds("ann"), "98.00 held 0.00 available 98.00");
            let journal = harness.texts("XRANGE hf-ledger:{w}:journal - +");
            assert!(!journal.contains(other), "{journal}");
        }
    }
}

#[test]
fn a_value_that_has_paid_twice_keeps_both_answers() {
    let (mut harness, ulid) = (old_level_wallet(), "01HF7YAT00FAY8VVR000000001");
    let ids = [ULID, RANDOM, ulid, &uuid(0, 1)].map(str::to_owned);
    let entries = ids.each_ref().map(|it| harness.book(&transfer(it)));
    harness.upgrade();
    assert_eq!(harness.pass_ms(8 * DAY_MS), 1);
    for (id, entry) in ids.iter().zip(&entries) {
        harness.expect_starts(&[(&transfer(id), entry, false)]);
    }
}

#[test]
fn a_resend_may_spell_its_reference_in_another_way() {
    let (references, line) = (all_spellings(), |it: &str| transfer("a") + " REF " + it);
    for first in &references {
        let old = (first != MIXED).then(old_level_wallet);
        for mut harness in old.into_iter().chain([wallet()]) {
            let entry = harness.book(&line(first));
            harness.upgrade();
            for reference in &references {
                harness.expect_starts(&[(&line(reference), &entry, false)]);
            }
            harness.expect_starts(&[(&line(&uuid(0, 1)), "-CONFLICT", false)]);
        }
    }
}

#[test]
fn a_hash_that_looks_like_a_uuid_of_the_future_is_kept_for_good() {
    let (paid, refused) = (spellings(&uuid(DAY_MS + 1, 1)), uuid(99 * DAY_MS, 2));
    let mut harness = old_level_wallet();
    let error = harness.texts(&transfer(&paid[0]));
    assert!(
        error.starts_with("-ERR") && error.contains("hash"),
        "{error}"
    );
    harness.upgrade();
    let entry = harness.book(&transfer(&paid[0]));
    let overdraw = format!("LEDGER.TRANSFER w {refused} ann bob 500");
    harness.expect_starts(&[(&overdraw, "-REFUSED nofunds", true)]);
    assert_eq!(harness.pass_ms(200 * DAY_MS), 0);
    harness.book(&transfer(&uuid(200 * DAY_MS, 3)));
    assert_eq!(harness.pass_ms(8 * DAY_MS), 1);
    assert_all_answer(&mut harness, &paid, &entry);
    harness.expect_starts(&[(&overdraw, "-REFUSED nofunds", false)]);
    let error = harness.texts(&transfer(&uuid(99 * DAY_MS, 4)));
    assert!(
        error.starts_with("-TOOOLD") && error.contains("hash"),
        "{error}"
    );
}

#[test]
fn a_padded_value_is_an_error() {
    for mut harness in [wallet(), old_level_wallet(), old_wallet()] {
        for value in [RANDOM, ULID, &spellings(RANDOM)[2], &spellings(RANDOM)[7]] {
            for padding in ["#\\n", "#\\r\\n", " #", "\\t# ", "\u{feff}#", "#\u{a0}"] {
                let padded = format!("\"{}\"", padding.replace('#', value));
                for (call, what) in [
                    ("TRANSFER w # ann bob 1", "id"),
                    ("HOLD w # ann bob 1", "id"),
                    ("CAPTURE w #", "id"),
                    ("VOID w #", "id"),
                    ("GET w #", "id"),
                    ("REVERSE w a #", "id"),
                    ("TRANSFER w a ann bob 1 AGAINST #", "id"),
                    ("TRANSFER w a ann bob 1 REF #", "reference"),
                    ("FIND w #", "reference"),
                ] {
                    let line = format!("LEDGER.{}", call.replace('#', &padded));
                    harness.expect_starts(&[(
                        &line,
                        &format!("-ERR the {what} has a space"),
                        false,
                    )]);
                }
            }
        }
        for id in ["'order-1 '", "' sixteen-letters'", "'sixteen-letters! '"] {
            harness.book(&transfer(id));
        }
    }
}

#[test]
fn a_padded_value_that_is_stored_keeps_its_answers() {
    let (mut harness, padded) = (wallet(), format!("{RANDOM} "));
    // The fact of release 0.8.0 for `TRANSFER w <padded> ann bob 1e-18 REF <padded>`, in an asset of 18 decimals.
    let text = [&[padded.len() as u8], padded.as_bytes()].concat();
    let terms = [b"\x03\x00\x05\x00\x01", &text[..], b"\x01a\x01b\x02"].concat();
    let fact = [b"\x02\x00\x02\x00b", &text[..], &terms[..]].concat();
    harness.book("LEDGER.OPEN w a WEI DECIMALS 18 OVERDRAFT UNLIMITED");
    harness.book("LEDGER.OPEN w b WEI");
    assert!(
        !harness
            .run_words(&[ledger::EFFECT, b"w", &fact])
            .starts_with('-')
    );
    harness.expect_starts(&[
        (
            &format!("LEDGER.TRANSFER w '{padded}' a b 1e-18 REF '{padded}'"),
            "1",
            false,
        ),
        (&format!("LEDGER.GET w '{padded}'"), "state booked", false),
        (
            &format!("LEDGER.FIND w '{padded}'"),
            &format!("0 {padded}"),
            false,
        ),
        (&format!("LEDGER.REVERSE w back '{padded}'"), "1", true),
    ]);
}
