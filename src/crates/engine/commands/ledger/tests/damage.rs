//! Other commands change a ledger's keys, as they could in release 0.7.0, or its files are edited.

use proptest::prelude::*;

use super::{Harness, old_wallet, uuid, wallet};
use crate::ledger;

/// A wallet of release 0.7.0 with something in each of its keys, and their names.
fn full_wallet() -> (Harness, Vec<String>) {
    with_keys(old_wallet().with_old("all keys 1"))
}

/// The same in the current format.
fn new_full_wallet() -> (Harness, Vec<String>) {
    let mut harness = wallet();
    use_all_keys(&mut harness, 1);
    with_keys(harness)
}

fn with_keys(mut harness: Harness) -> (Harness, Vec<String>) {
    let keys = harness
        .texts("KEYS *")
        .split(' ')
        .map(str::to_owned)
        .collect::<Vec<_>>();
    assert_eq!(keys.len(), 8);
    (harness, keys)
}

fn use_all_keys(harness: &mut Harness, round: u32) {
    harness.book(&format!("LEDGER.OPEN w new{round} ASSET{round}"));
    harness.book(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(0, round)));
    harness.book(&format!("LEDGER.TRANSFER w t{round} ann bob 1"));
    harness.book(&format!("LEDGER.HOLD w h{round} ann bob 1 EX 1"));
}

fn assert_broken(harness: &mut Harness) {
    harness.expect_starts(&[
        ("LEDGER.TRANSFER w t1 ann bob 1", "-BROKEN", false),
        ("LEDGER.OPEN w ann EUR", "-BROKEN", false),
        ("LEDGER.BALANCE w ann", "-BROKEN", false),
    ]);
}

fn restore(harness: &mut Harness, key: &str, payload: &[u8]) {
    assert_eq!(
        harness.run_words(&[b"RESTORE", key.as_bytes(), b"0", payload, b"REPLACE"]),
        "+OK"
    );
}

#[test]
fn any_key_that_is_deleted_replaced_or_restored_alone_breaks_the_ledger() {
    let (mut harness, keys) = full_wallet();
    let earlier: Vec<Vec<u8>> = keys.iter().map(|key| harness.dumped(key)).collect();
    harness.replay_old("all keys 2");
    for (key, earlier) in keys.iter().zip(&earlier) {
        let current = harness.dumped(key);
        for damage in ["EXPIRE K 100", "DEL K", "SET K text"] {
            harness.run(&damage.replace('K', key));
            assert_broken(&mut harness);
        }
        restore(&mut harness, key, earlier);
        assert_broken(&mut harness);
        restore(&mut harness, key, &current);
        assert_eq!(harness.texts("LEDGER.BALANCE w bob"), "4.00");
    }
    for (key, earlier) in keys.iter().zip(&earlier) {
        restore(&mut harness, key, earlier);
    }
    use_all_keys(&mut harness, 2);
    assert_eq!(harness.pass_ms(1000), 2);
}

#[test]
fn a_removed_record_a_foreign_entry_or_a_new_name_breaks_the_ledger() {
    for damage in [
        "HDEL hf-ledger:{w}:ids t1",
        "HEXPIRE hf-ledger:{w}:ids 100 FIELDS 1 t1",
        "ZREM hf-ledger:{w}:deadlines h1",
        "XADD hf-ledger:{w}:journal * a b",
        "APPEND w x",
        "RENAME w v",
    ] {
        let (mut harness, _) = full_wallet();
        harness.run(damage);
        assert_broken(&mut harness);
    }
    let mut harness = old_wallet();
    harness.run("COPY w v");
    harness.expect_starts(&[("LEDGER.BALANCE v ann", "-BROKEN", false)]);
}

#[test]
fn open_refuses_any_leftover() {
    for kept in full_wallet().1 {
        let (mut harness, keys) = full_wallet();
        for key in keys.iter().filter(|&key| *key != kept) {
            harness.run(&format!("DEL {key}"));
        }
        assert_broken(&mut harness);
        harness.run(&format!("DEL {kept}"));
        harness.expect_starts(&[("LEDGER.OPEN w ann EUR", ":1", true)]);
    }
}

#[test]
fn a_head_from_before_a_refusal_passes_only_with_all_other_keys_of_then() {
    let mut harness = old_wallet();
    let (head, ids) = (harness.dumped("w"), harness.dumped("hf-ledger:{w}:ids"));
    harness.replay_old("refusal");
    restore(&mut harness, "w", &head);
    assert_broken(&mut harness);
    restore(&mut harness, "hf-ledger:{w}:ids", &ids);
    harness.book(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(0, 2)));
    assert_eq!(harness.texts("HLEN hf-ledger:{w}:ids-0"), ":1");
}

#[test]
fn a_broken_ledger_is_reported_and_converted_only_once_it_is_whole() {
    let (mut harness, _) = full_wallet();
    let damage = |harness: &Harness| ledger::damage(&harness.keyspace, harness.database, b"w");
    harness.run("EXPIRE hf-ledger:{w}:assets 100");
    assert_eq!((harness.pass_ms(0), &*harness.logged), (1, ""));
    assert!(damage(&harness).unwrap().contains("`:assets` has a TTL"));
    harness.run("PERSIST hf-ledger:{w}:assets");
    assert_eq!((harness.pass_ms(200), damage(&harness)), (1, None));
    assert!(harness.logged.starts_with("LEDGER.BOOK"));
}

#[test]
fn a_partial_import_of_a_converted_ledger_answers_no_call_that_needs_the_missing_key() {
    for lost in new_full_wallet().1 {
        let (mut harness, _) = new_full_wallet();
        harness.run(&format!("DEL {lost}"));
        assert!(ledger::damage(&harness.keyspace, harness.database, b"w").is_some());
        let resend = format!("TRANSFER w {} ann bob 1", uuid(0, 1));
        for line in [
            &resend,
            "TRANSFER w t1 ann bob 1",
            "HOLD w h1 ann bob 1 EX 1",
        ] {
            harness.run(&format!("LEDGER.{line}"));
            assert!(!harness.outcome.changed, "{line} without {lost}");
        }
    }
}

proptest! {
    /// An error or a wrong balance may result, but no panic.
    #[test]
    fn edited_values_are_survived(is_old: bool, which in 0..4_usize, at in any::<prop::sample::Index>(), bytes in prop::collection::vec(any::<u8>(), 1..20)) {
        let (mut harness, _) = if is_old { full_wallet() } else { new_full_wallet() };
        let (key, field) = [("", ""), ("accounts", "ann"), ("holds", "h1"), ("ids", "t1")][which];
        let key = format!("hf-ledger:{{w}}:{key}");
        let (get, set): (&[&[u8]], &[&[u8]]) = match which {
            0 => (&[b"GET", b"w"], &[b"SET", b"w"]),
            _ => (&[b"HGET", key.as_bytes(), field.as_bytes()], &[b"HSET", key.as_bytes(), field.as_bytes()]),
        };
        let mut reply = harness.execute_unreplicated(get);
        let Ok(holdfast_resp::Token::Bulk(value)) = holdfast_resp::Token::take(&mut reply.joined()) else {
            panic!("no value");
        };
        let mut value = value.to_vec();
        let at = at.index(value.len());
        value.splice(at..=at, bytes);
        harness.run_words(&[set, &[&value]].concat());
        for line in ["ACCOUNT w ann", "STATEMENT w ann", "GET w h1", "TRANSFER w t1 ann bob 1", "HOLD w x ann bob 1 EX 1", "CAPTURE w h1"] {
            harness.run(&format!("LEDGER.{line}"));
        }
        harness.run(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(0, 9)));
        prop_assert!(harness.pass_ms(10 * 86_400_000) < 10);
    }
}
