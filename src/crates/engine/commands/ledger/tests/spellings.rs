//! One UUID or ULID is one id, also in a ledger of release 0.7.0.

use super::{Harness, old_wallet, uuid, wallet};

const DAY_MS: i64 = 86_400_000;
pub(super) const RANDOM: &str = "3f2b8c1e-9d4a-4e7b-a1c6-5b0d7e9f2a34";

/// As words of a line. The first is the standard one, and the last three have no hyphens.
pub(super) fn spellings(uuid: &str) -> [String; 8] {
    let (capitals, hex) = (uuid.to_uppercase(), uuid.replace('-', ""));
    let bytes = (0..16).map(|at| format!("\\x{}", &hex[2 * at..][..2]));
    [
        uuid.to_owned(),
        capitals.clone(),
        format!("{{{capitals}}}"),
        format!("urn:uuid:{uuid}"),
        format!("URN:UUID:{capitals}"),
        format!("\"{}\"", bytes.collect::<String>()),
        hex.to_uppercase(),
        hex,
    ]
}

pub(super) fn transfer(id: &str) -> String {
    format!("LEDGER.TRANSFER w {id} ann bob 1")
}

pub(super) fn assert_all_answer(harness: &mut Harness, ids: &[String], reply: &str) {
    for id in ids {
        harness.expect_starts(&[(&transfer(id), reply, false)]);
    }
}

#[test]
fn every_spelling_gets_the_reply_of_the_first() {
    let ulid = "01ARZ3NDEKTSV4RRFFQ69G5FAV";
    let ulids = [ulid.to_owned(), ulid.to_lowercase()];
    for ids in [&spellings(RANDOM)[..], &spellings(&uuid(0, 0xabc)), &ulids] {
        for first in ids {
            let mut harness = wallet();
            let entry = harness.book(&transfer(first));
            assert_all_answer(&mut harness, ids, &entry);
        }
    }
    let mut harness = wallet();
    for id in ["order-1", "ORDER-1", "abcdefghijklmnop", "ABCDEFGHIJKLMNOP"] {
        harness.book(&transfer(id));
    }
}

#[test]
fn only_an_id_with_hyphens_is_judged_or_forgotten_by_its_time() {
    let mut harness = wallet();
    let (kept, gone) = (spellings(&uuid(0, 1)), spellings(&uuid(0, 2)));
    let entry = harness.book(&transfer(&kept[7]));
    let forgotten = harness.book(&transfer(&gone[2]));
    harness.pass_ms(8 * DAY_MS);
    assert_all_answer(&mut harness, &kept, &entry);
    assert_all_answer(&mut harness, &gone, &forgotten);
    assert_all_answer(&mut harness, &spellings(&uuid(0, 4))[..5], "-TOOOLD");
    harness.book(&transfer(&spellings(&uuid(0, 4))[7]));
}

#[test]
fn a_hold_keeps_its_spelling_whichever_ends_it() {
    let mut harness = wallet();
    let text = "sixteen-letters!";
    harness.book(&format!("LEDGER.HOLD w {text} ann bob 1 EX 1"));
    harness.book(&format!("LEDGER.HOLD w {RANDOM} ann bob 1"));
    harness.book(&format!("LEDGER.CAPTURE w {}", spellings(RANDOM)[6]));
    assert_eq!(harness.texts("LEDGER.SCAN w 0 HOLDS"), format!("0 {text}"));
    assert_eq!(harness.pass_ms(1000), 1);
    let entries = harness.texts("XREVRANGE hf-ledger:{w}:journal + - COUNT 2");
    assert!(
        entries.contains(&format!("kind expire id {text} ")),
        "{entries}"
    );
    assert!(
        entries.contains(&format!("kind capture id {RANDOM} ")),
        "{entries}"
    );
}

#[test]
fn each_old_record_keeps_its_answer_and_no_new_spelling_pays() {
    for ids in [spellings(RANDOM), spellings(&uuid(0, 0xabc))] {
        for used in [&[0][..], &[7], &[2, 5], &[0, 7], &[0, 3, 6]] {
            // The used spellings take turns at a transfer, a refused one, a hold and VOID.
            for shift in 0..4 {
                let mut harness = old_wallet();
                let lines = harness.replay_old(&format!("{} {used:?} {shift}", ids[0]));
                assert_eq!(lines.len(), used.len());
                let balance = harness.texts("LEDGER.BALANCE w bob");
                // The first change converts the ledger, if upkeep has not.
                if shift % 2 == 0 {
                    assert_eq!(harness.pass_ms(0), 1);
                }
                for passed_ms in [0, 9000, 9 * DAY_MS] {
                    ids.iter().for_each(|id| drop(harness.run(&transfer(id))));
                    assert_eq!(harness.texts("LEDGER.BALANCE w bob"), balance, "{lines:?}");
                    for &(line, reply) in &lines {
                        harness.expect_starts(&[(line, reply, false)]);
                    }
                    harness.pass_ms(passed_ms);
                }
                // A UUIDv7 with hyphens may be forgotten by now, as it would have been.
                for id in if used == [0] { &ids[..5] } else { &ids[..] } {
                    harness.run(&transfer(id));
                }
                assert_eq!(harness.texts("LEDGER.BALANCE w bob"), balance, "{lines:?}");
                assert!(harness.funds("ann").contains("held 0.00"), "{lines:?}");
                harness.compare();
            }
        }
    }
}

#[test]
fn a_statement_reads_across_the_conversion() {
    let mut harness = old_wallet().with_old("hold and transfer");
    harness.book("LEDGER.CAPTURE w h");
    let lines = harness.texts("LEDGER.STATEMENT w bob");
    assert!(lines.contains("id h other ann amount 5.00 balance 6.00") && lines.contains("id old"));
    assert_eq!(harness.texts("LEDGER.SCAN w 0 ACCOUNTS"), "0 cash ann bob");
}
