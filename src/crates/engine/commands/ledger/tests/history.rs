//! The journal, statements and past balances.

use super::{Harness, START_MS, old_wallet, wallet};
use crate::ledger::journal_key;
use crate::value::ValueRef;
use crate::values::direction::Direction;
use holdfast_ledger::journal::{self, Change};

/// `bob` gets 1, 2, 3 and so on in one transfer for every ten milliseconds, with two legs each.
fn with_payments(count: i64) -> Harness {
    let mut harness = wallet();
    for number in 1..=count {
        harness.wait_ms(10);
        harness.book(&format!(
            "LEDGER.TRANSFER w {number} cash bob {} AND bob ann 1",
            number + 1
        ));
    }
    harness
}

/// The amounts on all pages, and how the statement has ended.
fn amounts(harness: &mut Harness, options: &str) -> (String, String) {
    let (mut amounts, mut cursor) = (Vec::new(), "0".to_owned());
    loop {
        let page = harness.texts(&format!("LEDGER.STATEMENT w bob {options} CURSOR {cursor}"));
        let words: Vec<&str> = page.split(' ').collect();
        amounts.extend(
            words
                .windows(2)
                .filter(|it| it[0] == "amount")
                .map(|it| it[1].replace(".00", "")),
        );
        cursor = words[0].to_owned();
        if cursor == "0" || cursor.starts_with('-') {
            return (amounts.join(" "), cursor);
        }
    }
}

#[test]
fn pages_of_any_size_give_the_lines_of_a_period() {
    let mut harness = with_payments(5);
    for count in 1..12 {
        let all = amounts(&mut harness, &format!("COUNT {count}"));
        assert_eq!(all, ("-1 6 -1 5 -1 4 -1 3 -1 2".into(), "0".into()));
        let period = format!("FROM {} TO {} COUNT {count}", START_MS + 20, START_MS + 40);
        assert_eq!(
            amounts(&mut harness, &period),
            ("-1 5 -1 4 -1 3".into(), "0".into())
        );
    }
    harness.expect_starts(&[
        (
            "LEDGER.STATEMENT w bob CURSOR 5",
            "-ERR invalid cursor",
            false,
        ),
        (
            &format!("LEDGER.STATEMENT w bob CURSOR {START_MS}-3:0"),
            "-ERR invalid cursor",
            false,
        ),
        (
            "LEDGER.STATEMENT w bob TO 1700000000",
            "-ERR this time looks like seconds",
            false,
        ),
        (
            "LEDGER.BALANCE w bob AT 1700000000",
            "-ERR this time looks like seconds",
            false,
        ),
        (
            "LEDGER.BALANCE w bob AT 1700000000000000",
            "-ERR this time looks like micro",
            false,
        ),
        (
            "LEDGER.STATEMENT w bob TO 1700000000000000000",
            "-ERR this time looks like micro",
            false,
        ),
        ("LEDGER.BALANCE w bob AT 1700000000049", "10.00", false),
        ("LEDGER.BALANCE w bob AT 1700000000050", "-TRYAGAIN", false),
        ("LEDGER.BALANCE w bob AT 1700000001050", "-TRYAGAIN", false),
        (
            "LEDGER.BALANCE w bob AT 1700000001051",
            "-ERR this moment is more",
            false,
        ),
        ("LEDGER.BALANCE w bob AT 0", "0.00", false),
        ("LEDGER.STATEMENT w bob COUNT 0", "-ERR", false),
        ("LEDGER.STATEMENT w nobody", "-NOACCOUNT", false),
    ]);
}

#[test]
fn a_past_balance_needs_only_the_entries_after_it() {
    let mut harness = with_payments(100);
    harness.wait_ms(10);
    let balance_at = |harness: &mut Harness, ms: i64| {
        harness.texts(&format!("LEDGER.BALANCE w bob AT {}", START_MS + ms))
    };
    for first_ms in [-5, 600] {
        harness.run(&format!(
            "XTRIM hf-ledger:{{w}}:journal MINID {}",
            START_MS + first_ms + 1
        ));
        for ms in first_ms..1010 {
            let count = ms / 10;
            assert_eq!(
                balance_at(&mut harness, ms),
                format!("{}.00", count * (count + 1) / 2)
            );
        }
    }
    assert!(balance_at(&mut harness, 599).starts_with("-ARCHIVED"));
}

#[test]
fn a_part_of_a_statement_never_passes_for_the_whole() {
    let mut harness = with_payments(5);
    harness.run("XTRIM hf-ledger:{w}:journal MAXLEN 3");
    for count in [1, 6, 100] {
        let found = amounts(&mut harness, &format!("COUNT {count}"));
        assert_eq!(found, ("-1 6 -1 5 -1 4".into(), "-ARCHIVED".into()));
    }
    assert_eq!(
        amounts(&mut harness, &format!("FROM {}", START_MS + 21)).1,
        "0"
    );
    harness.run(&format!("XDEL hf-ledger:{{w}}:journal {}-0", START_MS + 40));
    assert_eq!(amounts(&mut harness, "").1, "-BROKEN");
    harness.run("XTRIM hf-ledger:{w}:journal MAXLEN 0");
    assert_eq!(amounts(&mut harness, "").1, "-ARCHIVED");
    harness.book("LEDGER.TRANSFER w next cash bob 7");
    assert_eq!(amounts(&mut harness, ""), ("7".into(), "-ARCHIVED".into()));
}

#[test]
fn a_page_has_a_bounded_size_whatever_its_count() {
    let (mut harness, memo) = (wallet(), "m".repeat(1024));
    let legs = ["cash bob 1"; 64].join(" AND ");
    for number in 0..30 {
        harness.book(&format!("LEDGER.TRANSFER w {number} {legs} MEMO {memo}"));
    }
    assert!(harness.run("LEDGER.STATEMENT w bob COUNT 1000000").len() < 1 << 20);
    let (amounts, end) = amounts(&mut harness, "COUNT 1000000");
    assert_eq!((amounts.split(' ').count(), &*end), (30 * 64, "0"));
}

/// Programs read these fields, and archives keep the checks for years.
#[test]
fn the_journal_has_one_chained_entry_for_each_change() {
    assert_eq!(
        journal_of(&old_wallet().with_old("each kind")),
        (304_394_894_551_207_158, vec![None; 12])
    );
    let users = ["", "", "", ""].into_iter().chain(["carol"; 7]).chain([""]);
    let users = users.map(|it| Some(it.as_bytes().to_vec())).collect();
    assert_eq!(
        journal_of(&with_each_kind()),
        (4_497_423_780_494_429_228, users)
    );
}

/// A wallet after each kind of change.
fn with_each_kind() -> Harness {
    let mut harness = wallet();
    harness.keyspace.ledger_sender.user = b"carol".into();
    for line in [
        "SET w bob OVERDRAFT 5 FROZEN NO",
        "TRANSFER w t ann bob 10 AND bob cash 0.5 MEMO rent",
        "HOLD w h1 ann bob 20 EX 1 MEMO hotel",
        "HOLD w h2 ann bob 1",
        "HOLD w h3 ann bob 2 PX 5",
        "CAPTURE w h1 15",
        "VOID w h2",
    ] {
        harness.wait_ms(1);
        harness.book(&format!("LEDGER.{line}"));
    }
    harness.pass_ms(10);
    harness
}

/// Compares the entries of those changes. Returns the last check, and the users.
fn journal_of(harness: &Harness) -> (u64, Vec<Option<Vec<u8>>>) {
    let key = journal_key(b"w").unwrap();
    let found = harness
        .keyspace
        .stored(harness.database, harness.keyspace.key(&key));
    let ValueRef::Stream(stream) = found.unwrap().value() else {
        panic!("no stream");
    };
    let (mut lines, mut users, mut check) = (Vec::new(), Vec::new(), 0);
    for entry in stream.range(stream.first_id(), stream.last_id(), Direction::Forward) {
        let mut words: Vec<Vec<u8>> = entry
            .pairs()
            .flat_map(|it| [it.0.to_vec(), it.1.to_vec()])
            .collect();
        if let Some(shown) = journal::shown(entry.id, &words[0], &words[1]) {
            words = shown.iter().skip(1).map(<[u8]>::to_vec).collect();
        }
        for at in 0..words.len() {
            let mut edited = words.clone();
            edited[at].insert(0, b'0');
            assert_eq!(journal::verify(check, entry.id, &edited), None);
        }
        assert!(Change::parse(entry.id, &words).is_some());
        assert_eq!(journal::verify(check + 1, entry.id, &words), None);
        check = journal::verify(check, entry.id, &words).unwrap();
        let user = journal::user_of(&words).map(<[u8]>::to_vec);
        words.truncate(words.len() - if user.is_some() { 4 } else { 2 });
        users.push(user);
        lines.push(String::from_utf8(words.join(&b' ')).unwrap());
    }
    let is_old = users.contains(&None);
    let wanted = [
        "kind open account cash asset EUR overdraft unlimited decimals 2",
        "kind open account ann asset EUR overdraft 0.00 decimals 2",
        "kind open account bob asset EUR overdraft 0.00 decimals 2",
        "kind transfer id in memo  asset EUR from cash to ann amount 100.00 from-balance -100.00 to-balance 100.00 \
         from-links  to-links ",
        "kind set account bob asset EUR overdraft 5.00 frozen no",
        "kind transfer id t memo rent asset EUR from ann to bob amount 10.00 from-balance 90.00 to-balance 10.00 \
         from-links 2-3 to-links  asset.2 EUR from.2 bob to.2 cash amount.2 0.50 from-balance.2 9.50 \
         to-balance.2 -99.50 from-links.2  to-links.2 2-3",
        "kind hold id h1 asset EUR from ann to bob amount 20.00 held 20.00 memo hotel deadline 1700000001003 lifetime 1000",
        "kind hold id h2 asset EUR from ann to bob amount 1.00 held 21.00 memo  deadline ",
        "kind hold id h3 asset EUR from ann to bob amount 2.00 held 23.00 memo  deadline 1700000000010 lifetime 5",
        "kind capture id h1 memo hotel asset EUR from ann to bob amount 15.00 from-balance 75.00 to-balance 24.50 \
         from-links 4-0 to-links 4-0 held 3.00",
        "kind void id h2 asset EUR from ann to bob amount 1.00 held 2.00",
        "kind expire id h3 asset EUR from ann to bob amount 2.00 held 0.00",
    ];
    let of_level = |line: &'static str| {
        line.split_once(" lifetime")
            .filter(|_| is_old)
            .map_or(line, |it| it.0)
    };
    assert_eq!(lines, wanted.map(of_level));
    (check, users)
}
