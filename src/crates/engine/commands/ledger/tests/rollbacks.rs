//! What a rollback leaves of its calls.

use super::{Harness, wallet};
use crate::ledger::refusals;

impl Harness {
    /// Runs calls and takes them back. Returns the error that reports the last one's refusal.
    fn roll_back(&mut self, calls: &str) -> String {
        let mark = self.effects.mark();
        self.keyspace.open_undo_log();
        refusals::begin(&mut self.keyspace);
        for call in calls.split("; ") {
            let line = format!("LEDGER.{call}");
            self.execute_unreplicated(&Vec::from_iter(line.split(' ').map(str::as_bytes)));
        }
        let error = self.outcome.error.clone().expect("the last call fails");
        assert!(error.to_string().starts_with("REFUSED"), "{calls}: {error}");
        self.effects.truncate(mark);
        drop(self.keyspace.undo());
        let withdrawn = refusals::settle(&mut self.engine(), 0);
        refusals::end(&mut self.keyspace);
        self.follow();
        let instead = withdrawn.in_place_of(&error.to_string());
        instead.unwrap_or(error).to_string()
    }

    fn digest(&self) -> String {
        crate::digest::of_keyspace(&self.keyspace).to_string()
    }
}

fn wallet_with_hold() -> Harness {
    let mut harness = wallet();
    harness.book("LEDGER.HOLD w h ann bob 40 EX 9");
    harness
}

#[test]
fn a_refusal_that_cannot_be_recorded_is_an_error_and_changes_nothing() {
    for (calls, reason) in [
        ("TRANSFER w p ann bob 40 AGAINST h; CAPTURE w h", "spent"),
        ("VOID w h; CAPTURE w h 5", "voided"),
        ("VOID w new; CAPTURE w new 0", "voided"),
        ("HOLD w new ann bob 1; VOID w new; CAPTURE w new", "voided"),
        ("OPEN new a EUR; TRANSFER new t a b 1", "noaccount"),
        ("DROP w; OPEN w a EUR; TRANSFER w h a b 1", "noaccount"),
        ("DROP w; OPEN w a EUR; TRANSFER w in a b 1", "noaccount"),
    ] {
        let mut harness = wallet_with_hold();
        let (digest, error) = (harness.digest(), harness.roll_back(calls));
        assert!(
            error.starts_with(&format!("ERR {reason} ")),
            "{calls}: {error}"
        );
        assert!(!error.contains("REFUSED"), "{error}");
        assert_eq!(harness.digest(), digest, "{calls}");
    }
}

#[test]
fn an_unused_id_keeps_the_refusal_of_its_own_call() {
    for (calls, reason) in [
        (
            "TRANSFER w a ann bob 50; TRANSFER w x ann bob 50",
            "nofunds",
        ),
        ("VOID w x; HOLD w x ann bob 1", "voided"),
        ("VOID w h; TRANSFER w x ann bob 1 AGAINST h", "voided"),
        (
            "REVERSE w a in AMOUNTS 1 50; REVERSE w x in AMOUNTS 1 51",
            "exceeds",
        ),
        ("VOID w h; CAPTURE w h; HOLD w x ann bob 500", "nofunds"),
        ("HOLD w x ann bob 500; CAPTURE w x", "nofunds"),
    ] {
        let mut harness = wallet_with_hold();
        let journal = harness.texts("XRANGE hf-ledger:{w}:journal - +");
        let (error, last) = (harness.roll_back(calls), calls.rsplit("; ").next().unwrap());
        assert!(
            error.starts_with(&format!("REFUSED {reason} ")),
            "{calls}: {error}"
        );
        assert_eq!(harness.texts("XRANGE hf-ledger:{w}:journal - +"), journal);
        harness.expect_starts(&[
            (&format!("LEDGER.{last}"), &format!("-{error}"), false),
            (
                "LEDGER.GET w x",
                &format!("state refused entry $-1 reason {reason}"),
                false,
            ),
            ("LEDGER.GET w a", "$-1", false),
            ("LEDGER.CAPTURE w h", "1", true),
        ]);
    }
}

#[test]
fn a_capture_stays_refused_if_its_hold_had_ended_or_was_due() {
    let mut harness = wallet_with_hold();
    harness.book("LEDGER.HOLD w gone ann bob 1");
    harness.book("LEDGER.VOID w gone");
    let digest = harness.digest();
    let error = harness.roll_back("CAPTURE w h; CAPTURE w gone");
    assert!(error.starts_with("REFUSED voided"), "{error}");
    assert_eq!(harness.digest(), digest);

    harness.wait_ms(9000);
    let error = harness.roll_back("VOID w h; CAPTURE w h");
    assert!(error.starts_with("REFUSED expired"), "{error}");
    harness.expect_starts(&[("LEDGER.GET w h", "state expired", false)]);
}
