//! LEDGER.DROP and LEDGER.RESTORE.

use holdfast_resp::{Protocol, Reply};

use super::volumes::Folder;
use super::{Harness, old_wallet, uuid, wallet};
use crate::commands::ledger::{pay, prepare};
use crate::context::Caller;
use crate::ledger;

/// Stages the ledger as it is now.
pub(super) fn stage(harness: &mut Harness) {
    for key in ledger::keys_of(b"w").unwrap() {
        let staged = ledger::staged_key(b"w", b"then:", &key).unwrap();
        harness.run_words(&[b"COPY", &key, &staged]);
    }
}

#[test]
fn drop_deletes_all_of_a_ledger_and_nothing_else() {
    let mut new = wallet();
    new.book(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(0, 1)));
    for mut harness in [new, old_wallet().with_old("all keys 1")] {
        harness.expect_starts(&[
            ("SET text 1", "+OK", true),
            ("LEDGER.DROP text", "-WRONGTYPE", false),
            ("LEDGER.DROP w", ":1", true),
            ("LEDGER.DROP w", ":0", false),
            ("DBSIZE", ":1", false),
            ("LEDGER.OPEN w ann EUR", ":1", true),
            ("SET w other", "+OK", true),
            ("LEDGER.DROP w", ":1", true),
            ("DBSIZE", ":2", false),
        ]);
    }
}

#[test]
fn a_restore_voids_every_id_whose_outcome_it_loses() {
    let (later, mut new) = (uuid(0, 1), wallet());
    new.book("LEDGER.HOLD w open ann bob 1");
    new.book("LEDGER.HOLD w ended ann bob 2");
    let old = || old_wallet().with_old("two holds");
    for (mut harness, stays_old) in [(new, false), (old(), false), (old(), true)] {
        stage(&mut harness);
        if stays_old {
            harness.replay_old("after two holds");
        } else {
            harness.book(&format!("LEDGER.TRANSFER w {later} ann bob 30"));
            harness.book("LEDGER.CAPTURE w ended");
            harness.book("LEDGER.HOLD w new ann bob 4");
            harness.run("LEDGER.TRANSFER w refused ann bob 90");
        }
        // A broken ledger still shows its ids.
        harness.run("DEL hf-ledger:{w}:accounts");
        let voided = harness.texts("LEDGER.RESTORE w then:");
        assert_eq!(voided, format!(":4 {later} ended new refused"));
        assert_eq!(harness.funds("ann"), "100.00 held 1.00 available 99.00");
        harness.expect_starts(&[
            (
                &format!("LEDGER.TRANSFER w {later} ann bob 30"),
                "-REFUSED voided",
                false,
            ),
            (
                "LEDGER.TRANSFER w refused ann bob 90",
                "-REFUSED voided",
                false,
            ),
            ("LEDGER.CAPTURE w ended", "-REFUSED voided", false),
            ("LEDGER.CAPTURE w open", "1", true),
            ("LEDGER.RESTORE w then:", "-ERR no ledger is staged", false),
        ]);
        assert_eq!(harness.texts("KEYS then:*"), "");
    }
}

#[test]
fn ids_that_were_forgotten_since_stay_too_old() {
    let mut harness = wallet();
    stage(&mut harness);
    let line = format!("LEDGER.TRANSFER w {} ann bob 30", uuid(0, 1));
    harness.book(&line);
    harness.pass_ms(8 * 86_400_000);
    harness.expect_starts(&[
        ("LEDGER.RESTORE w then:", ":0", true),
        (&line, "-TOOOLD", false),
    ]);
}

#[test]
fn an_id_that_was_kept_for_good_stays_void_for_good() {
    let id = uuid(0, 1).replace('-', "");
    for call in ["TRANSFER", "HOLD"] {
        let mut harness = wallet();
        stage(&mut harness);
        let line = format!("LEDGER.{call} w {id} ann bob 30");
        harness.book(&line);
        assert_eq!(harness.texts("LEDGER.RESTORE w then:"), format!(":1 {id}"));
        harness.pass_ms(8 * 86_400_000);
        harness.expect_starts(&[(&line, "-REFUSED voided", false)]);
    }
}

#[test]
fn only_a_whole_ledger_is_restored() {
    for part in ["head", "journal", "accounts", "assets", "ids"] {
        let mut harness = wallet();
        stage(&mut harness);
        assert_eq!(
            harness.texts(&format!("DEL then:hf-ledger:{{w}}:{part}")),
            ":1"
        );
        harness.expect_starts(&[
            ("LEDGER.RESTORE w then:", "-BROKEN", false),
            ("LEDGER.RESTORE w ''", "-ERR the prefix", false),
            ("LEDGER.BALANCE w ann", "100.00", false),
        ]);
    }
}

#[test]
fn a_large_restore_also_voids_the_ids_that_came_during_its_comparison() {
    for is_staged_again in [false, true] {
        let mut harness = wallet();
        for id in (0..10_000).map(|number| uuid(0, number)) {
            let (words, database) = ([b"w", id.as_bytes()], harness.database);
            let reply = &mut Reply::new(Protocol::Resp2);
            harness
                .engine()
                .execute(pay::VOID.run, &words, 0, database, Caller::default(), reply);
        }
        harness.follow();
        harness.book("LEDGER.HOLD w ended ann bob 2");
        stage(&mut harness);
        harness.book(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(1, 1)));
        prepare(
            &harness.keyspace,
            harness.database,
            &[b"LEDGER.RESTORE", b"w", b"then:"],
        );
        let mut recall = harness.keyspace.ledger_recall.take();
        assert!(recall.has_questions());
        recall.read(&Folder::default());
        assert!(!recall.has_questions());
        harness.book("LEDGER.CAPTURE w ended");
        harness.run(&format!("LEDGER.TRANSFER w {} ann bob 900", uuid(1, 2)));
        let mut wanted = format!(":3 {} {} ended", uuid(1, 1), uuid(1, 2));
        if is_staged_again {
            // The comparison has found this record in both ledgers.
            let key = b"then:hf-ledger:{w}:ids-0";
            let field = |number| hex::decode(uuid(0, number).replace('-', "")).unwrap();
            harness.run_words(&[b"HDEL", key, &field(7)]);
            harness.run_words(&[b"HSET", key, &field(20_000), b"v"]);
            wanted = wanted.replace(":3", &format!(":4 {}", uuid(0, 7)));
        }
        harness.keyspace.ledger_recall.replace(recall);
        assert_eq!(harness.texts("LEDGER.RESTORE w then:"), wanted);
    }
}
