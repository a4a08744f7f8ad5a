//! LEDGER.HOLDS, with and without its index.

use std::collections::BTreeSet;

use super::{Harness, with_wallet};

const INDEX_LENGTH: &str = "ZCARD hf-ledger:{w}:parties";

/// The ids on all pages.
fn holds_of(harness: &mut Harness, account: &str) -> BTreeSet<String> {
    let (mut ids, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let page = harness.texts(&format!(
            "LEDGER.HOLDS w {account} COUNT 40 CURSOR {cursor}"
        ));
        let mut words = page.split(' ').map(str::to_owned);
        cursor = words.next().unwrap();
        assert!(words.all(|it| ids.insert(it)), "an id comes twice: {page}");
        if cursor == "0" {
            return ids;
        }
    }
}

#[test]
fn an_account_has_the_open_holds_that_it_pays_or_gets() {
    for (empty, count, index_len) in [
        (Harness::new(), 9, 0),
        (Harness::new(), 300, 592),
        (Harness::at_level_nine(), 300, 0),
    ] {
        let mut harness = with_wallet(empty);
        let upper = "C0FFEE00-0000-4ABC-8DEF-000000000001";
        harness.book(&format!("LEDGER.HOLD w {upper} cash bob 1"));
        harness.book("LEDGER.HOLD w brief cash bob 1 PX 5");
        for number in 0..count {
            let payee = ["ann", "bob"][number % 2];
            harness.book(&format!("LEDGER.HOLD w {number} cash {payee} 1"));
        }
        for line in [
            "CAPTURE w 1",
            "VOID w 2",
            "CAPTURE w 3 0",
            "TRANSFER w all cash ann 1 AGAINST 4",
            "CAPTURE w 5 0.5",
            "TRANSFER w part cash ann 0.5 AGAINST 6",
        ] {
            harness.book(&format!("LEDGER.{line}"));
        }
        harness.pass_ms(10);
        let open = |rest| {
            (0..count)
                .filter(move |it| !(1..=5).contains(it) && it % 2 == rest)
                .map(|it| it.to_string())
        };
        let (ann, bob) = (
            BTreeSet::from_iter(open(0)),
            BTreeSet::from_iter(open(1).chain([upper.to_owned()])),
        );
        assert_eq!(holds_of(&mut harness, "cash"), &ann | &bob);
        assert_eq!(
            (holds_of(&mut harness, "ann"), holds_of(&mut harness, "bob")),
            (ann.clone(), bob.clone())
        );
        assert_eq!(harness.texts(INDEX_LENGTH), format!(":{index_len}"));
        for id in &ann | &bob {
            harness.book(&format!("LEDGER.CAPTURE w {id} 0"));
        }
        harness.expect_starts(&[
            (INDEX_LENGTH, ":0", false),
            ("LEDGER.HOLDS w nobody", "-NOACCOUNT", false),
            ("LEDGER.HOLDS w ann CURSOR x", "-ERR invalid cursor", false),
        ]);
        assert_eq!(harness.texts("LEDGER.HOLDS w cash"), "0");
    }
}
