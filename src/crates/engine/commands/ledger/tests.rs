//! The rules of the ledger. The harness also replays each call's effects on a replica.

mod clocks;
mod controls;
mod damage;
mod guard;
mod history;
mod holds;
mod indexes;
mod old_data;
mod parcels;
mod reversals;
mod rollbacks;
mod spellings;
mod time;
mod values;
mod volumes;
mod whole;

use self::old_data::old_wallet;
use crate::commands::testing::{Harness, START_MS};
use crate::keyspace::EvictionPolicy;
use crate::ledger;

/// A ledger `w` in which `ann` has 100 and `bob` nothing.
fn wallet() -> Harness {
    with_wallet(Harness::new())
}

fn with_wallet(mut harness: Harness) -> Harness {
    harness.expect(&[
        ("LEDGER.OPEN w cash EUR OVERDRAFT UNLIMITED", ":1"),
        ("LEDGER.OPEN w ann EUR", ":1"),
        ("LEDGER.OPEN w bob EUR", ":1"),
    ]);
    harness.book("LEDGER.TRANSFER w in cash ann 100");
    harness
}

/// A UUIDv7 of so many milliseconds after the start.
fn uuid(after_ms: i64, number: u32) -> String {
    let time = format!("{:012x}", START_MS + after_ms);
    format!("{}-{}-7abc-8def-{number:012x}", &time[..8], &time[8..])
}

impl Harness {
    /// The texts and numbers of a reply, separated by spaces.
    fn texts(&mut self, line: &str) -> String {
        let reply = self.run(line);
        let words = reply
            .split('|')
            .filter(|it| *it == "$-1" || !it.starts_with(['*', '$']));
        words.collect::<Vec<_>>().join(" ")
    }

    /// Runs a call that writes an entry, and returns the entry's id.
    fn book(&mut self, line: &str) -> String {
        let entry = self.texts(line);
        assert!(
            self.outcome.changed && self.outcome.error.is_none(),
            "{line}: {entry}"
        );
        entry
    }

    /// Runs each line, and compares the start of its reply and whether it has changed anything.
    fn expect_starts(&mut self, cases: &[(&str, &str, bool)]) {
        for (line, start, changes) in cases {
            let reply = self.texts(line);
            assert!(reply.starts_with(start), "{line}: {reply}");
            assert_eq!(self.outcome.changed, *changes, "{line}");
        }
    }

    fn funds(&mut self, account: &str) -> String {
        let reply = self.texts(&format!("LEDGER.ACCOUNT w {account}"));
        let words: Vec<&str> = reply.split(' ').collect();
        format!("{} held {} available {}", words[3], words[5], words[7])
    }

    /// Lets time pass, and does all upkeep. Returns its number of steps.
    fn pass_ms(&mut self, ms: i64) -> usize {
        self.wait_ms(ms);
        let steps = (0..).take_while(|_| ledger::take_upkeep_step(&mut self.engine(), |_| true));
        let count = steps.count();
        self.follow();
        count
    }
}

#[test]
fn opening_is_repeatable_with_the_first_terms() {
    wallet().expect_starts(&[
        (
            "LEDGER.OPEN w ann EUR DECIMALS 2 OVERDRAFT 0.0",
            ":0",
            false,
        ),
        ("LEDGER.SET w ann OVERDRAFT 5", "+OK", true),
        ("LEDGER.SET w ann OVERDRAFT 5.00 FROZEN NO", "+OK", false),
        ("LEDGER.OPEN w ann EUR", ":0", false),
        ("LEDGER.OPEN w ann EUR OVERDRAFT 5", "-CONFLICT", false),
        ("LEDGER.OPEN w ann USD", "-CONFLICT", false),
        ("LEDGER.OPEN w new EUR DECIMALS 3", "-CONFLICT", false),
        (
            "LEDGER.OPEN w new EUR OVERDRAFT 0.001",
            "-ERR the amount has more decimals",
            false,
        ),
        ("LEDGER.OPEN w new BTC DECIMALS 19", "-ERR DECIMALS", false),
        (
            "LEDGER.OPEN w '' EUR",
            "-ERR the account's name is empty",
            false,
        ),
        ("LEDGER.OPEN other a ''", "-ERR the asset is empty", false),
        ("LEDGER.OPEN a} a EUR", "-ERR a ledger's name", false),
        ("LEDGER.SET w nobody FROZEN YES", "-NOACCOUNT", false),
        ("LEDGER.SET w ann FROZEN MAYBE", "-ERR syntax", false),
        ("LEDGER.BALANCE w ''", "-NOACCOUNT", false),
        ("LEDGER.BALANCE other ann", "-NOLEDGER", false),
        ("LEDGER.VOID other x", "-NOLEDGER", false),
        ("SET text 1", "+OK", true),
        ("LEDGER.OPEN text ann EUR", "-WRONGTYPE", false),
        ("LEDGER.OPEN {w} ann JPY DECIMALS 0", ":1", true),
        (
            "LEDGER.ACCOUNT {w} ann",
            "asset JPY balance 0 held 0 available 0 overdraft 0 frozen :0",
            false,
        ),
        ("LEDGER.SCAN w 0 ACCOUNTS", "0 cash ann bob", false),
    ]);
}

#[test]
fn a_transfer_is_booked_once() {
    let mut harness = wallet();
    let entry = harness.book("LEDGER.TRANSFER w t ann bob 10 MEMO rent");
    harness.expect_starts(&[
        (
            "LEDGER.TRANSFER w t ann bob 10.000 MEMO rent",
            &entry,
            false,
        ),
        ("LEDGER.TRANSFER w t ann bob 10", "-CONFLICT", false),
        (
            "LEDGER.TRANSFER w t ann bob 11 MEMO rent",
            "-CONFLICT",
            false,
        ),
        ("LEDGER.HOLD w t ann bob 10 MEMO rent", "-CONFLICT", false),
        ("LEDGER.VOID w t", "-CONFLICT", false),
        ("LEDGER.CAPTURE w t", "-NOHOLD", false),
        (
            "LEDGER.GET w t",
            &format!("state booked entry {entry}"),
            false,
        ),
        ("LEDGER.GET w other", "$-1", false),
        ("LEDGER.BALANCE w bob", "10.00", false),
    ]);
}

#[test]
fn a_change_logs_one_small_effect_and_replicas_get_ordinary_commands() {
    let (mut harness, mut copy) = (wallet(), wallet());
    harness.keyspace.ledger_sender.user = b"payments".into();
    for line in [
        "TRANSFER w ID ann bob 12.50",
        "HOLD w h ann bob 1 EX 5",
        "CAPTURE w h",
        "TRANSFER w no bob ann 99",
    ] {
        let line = format!("LEDGER.{}", line.replace("ID", &uuid(0, 1)));
        harness.execute_unreplicated(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
        assert_eq!(harness.effects.count(), 1);
        assert!(harness.effects.bytes() < 120, "{line}");
        let commands = harness.effects.take_unit().1.to_vec();
        assert!(
            !commands
                .windows(ledger::EFFECT.len())
                .any(|it| it == ledger::EFFECT)
        );
        let table = crate::commands::CommandTable::default();
        crate::replay::replay(&mut copy.keyspace, &table, &commands, START_MS).unwrap();
        harness.follow();
    }
    let digest = crate::digest::of_keyspace;
    assert_eq!(digest(&copy.keyspace), digest(&harness.keyspace));
}

#[test]
fn an_asset_has_one_letter_case_and_an_amount_may_have_an_exponent() {
    wallet().expect_starts(&[
        ("LEDGER.OPEN w eve eur", "-CONFLICT", false),
        (
            "LEDGER.OPEN w eve \"EUR\\r\"",
            "-ERR the asset has a space",
            false,
        ),
        (
            "LEDGER.OPEN w eve ' USD'",
            "-ERR the asset has a space",
            false,
        ),
        (
            "LEDGER.OPEN w eve \u{feff}EUR",
            "-ERR the asset has a space",
            false,
        ),
        ("LEDGER.OPEN w joe 'air miles'", ":1", true),
        ("LEDGER.OPEN w eve EUR OVERDRAFT 1E+1", ":1", true),
        ("LEDGER.OPEN w mia öre", ":1", true),
        ("LEDGER.OPEN w tom ÖRE", "-CONFLICT", false),
        ("LEDGER.TRANSFER w a eve bob 4.3E-1", "1", true),
        ("LEDGER.TRANSFER w a eve bob 0.43", "1", false),
        (
            "LEDGER.TRANSFER w b eve bob 1E-3",
            "-REFUSED decimals",
            true,
        ),
        ("LEDGER.BALANCE w bob", "0.43", false),
    ]);
}

#[test]
fn a_consumer_may_come_before_the_ledger() {
    let mut harness = Harness::new();
    harness.run("XGROUP CREATE hf-ledger:{w}:journal mail 0 MKSTREAM");
    harness.expect_starts(&[("LEDGER.BALANCE w ann", "-NOLEDGER", false)]);
    let read = with_wallet(harness)
        .texts("XREADGROUP GROUP mail c COUNT 1 STREAMS hf-ledger:{w}:journal >");
    assert!(read.contains("kind open account cash"), "{read}");
}

#[test]
fn all_legs_run_or_none() {
    let mut harness = wallet();
    let refusal = harness.texts("LEDGER.TRANSFER w a ann bob 50 AND bob cash 50.01");
    assert!(refusal.starts_with("-REFUSED nofunds") && refusal.ends_with("(leg 2)"));
    assert_eq!(harness.funds("ann"), "100.00 held 0.00 available 100.00");
    harness.expect_starts(&[(
        "LEDGER.TRANSFER w b bob cash 51 AND ann bob 50",
        "-REFUSED nofunds",
        true,
    )]);
    harness.book("LEDGER.TRANSFER w c ann bob 50 AND bob cash 1");
    assert_eq!(harness.funds("bob"), "49.00 held 0.00 available 49.00");
    assert_eq!(harness.texts("LEDGER.BALANCE w cash"), "-99.00");
}

#[test]
fn a_refusal_is_a_write_and_outlasts_its_cause() {
    let mut harness = wallet();
    harness.run("LEDGER.OPEN w yen JPY");
    harness.run("LEDGER.OPEN w cold EUR");
    harness.run("LEDGER.SET w cold FROZEN YES");
    let cases = [
        ("nofunds", "bob ann 1"),
        ("noaccount", "ann late 1"),
        ("frozen", "ann cold 1"),
        ("assets", "ann yen 1"),
        ("decimals", "ann bob 0.001"),
    ];
    let replies = cases.map(|(reason, leg)| {
        let reply = harness.texts(&format!("LEDGER.TRANSFER w {reason} {leg}"));
        assert!(reply.starts_with(&format!("-REFUSED {reason} ")), "{reply}");
        assert_eq!(harness.outcome.need, harness.keyspace.dirty.filling());
        assert_eq!(harness.texts("XLEN hf-ledger:{w}:journal"), ":7");
        reply
    });
    harness.book("LEDGER.TRANSFER w more cash bob 5");
    harness.run("LEDGER.OPEN w late EUR");
    harness.run("LEDGER.SET w cold FROZEN NO");
    for ((reason, leg), reply) in cases.into_iter().zip(replies) {
        harness.expect_starts(&[
            (&format!("LEDGER.TRANSFER w {reason} {leg}"), &reply, false),
            (
                &format!("LEDGER.GET w {reason}"),
                &format!("state refused entry $-1 reason {reason}"),
                false,
            ),
            (&format!("LEDGER.VOID w {reason}"), "+OK", false),
        ]);
    }
}

#[test]
fn void_uses_up_an_unknown_id() {
    wallet().expect_starts(&[
        ("LEDGER.CAPTURE w x", "-NOHOLD", false),
        ("LEDGER.VOID w x", "+OK", true),
        ("LEDGER.VOID w x", "+OK", false),
        ("LEDGER.TRANSFER w x ann bob 1", "-REFUSED voided", false),
        ("LEDGER.HOLD w x ann bob 2", "-REFUSED voided", false),
        ("LEDGER.CAPTURE w x", "-REFUSED voided", false),
        ("LEDGER.GET w x", "state voided", false),
    ]);
}

#[test]
fn an_open_hold_can_always_be_captured_and_only_once() {
    let mut harness = wallet();
    let held = harness.book("LEDGER.HOLD w h ann bob 80 MEMO hotel");
    assert_eq!(harness.funds("ann"), "100.00 held 80.00 available 20.00");
    harness.expect_starts(&[
        (
            "LEDGER.GET w h",
            &format!("state held entry {held} from ann to bob amount 80.00 deadline $-1"),
            false,
        ),
        ("LEDGER.SCAN w 0 HOLDS COUNT 5", "0 h", false),
        (
            "LEDGER.TRANSFER w t ann bob 20.01",
            "-REFUSED nofunds",
            true,
        ),
        ("LEDGER.CAPTURE w h 80.01", "-ERR the amount is more", false),
        (
            "LEDGER.CAPTURE w h 1.001",
            "-ERR the amount has more decimals",
            false,
        ),
        ("LEDGER.SET w ann FROZEN YES", "+OK", true),
    ]);
    let captured = harness.book("LEDGER.CAPTURE w h 30");
    assert_eq!(harness.funds("ann"), "70.00 held 0.00 available 70.00");
    harness.expect_starts(&[
        ("LEDGER.CAPTURE w h 30.0", &captured, false),
        ("LEDGER.CAPTURE w h", "-CONFLICT", false),
        ("LEDGER.VOID w h", "-CONFLICT", false),
        ("LEDGER.HOLD w h ann bob 80 MEMO hotel", &held, false),
        (
            "LEDGER.GET w h",
            &format!("state captured entry {captured}"),
            false,
        ),
        (
            "LEDGER.STATEMENT w bob",
            &format!("0 entry {captured} id h other ann amount 30.00 balance 30.00 memo hotel"),
            false,
        ),
    ]);
}

#[test]
fn a_balance_has_38_digits_and_a_hold_reserves_its_room() {
    let mut harness = wallet();
    for account in ["mint1", "mint2", "rich"] {
        harness.run(&format!(
            "LEDGER.OPEN w {account} WEI DECIMALS 18 OVERDRAFT UNLIMITED"
        ));
    }
    let largest = format!("{}.{}", "9".repeat(19), "9".repeat(18));
    for number in 0..9 {
        harness.book(&format!("LEDGER.TRANSFER w {number} mint1 rich {largest}"));
    }
    harness.book(&format!("LEDGER.HOLD w h mint1 rich {largest}"));
    harness.expect_starts(&[
        (
            "LEDGER.TRANSFER w up mint2 rich 1",
            "-REFUSED overflow",
            true,
        ),
        (
            "LEDGER.HOLD w down mint1 mint2 1",
            "-REFUSED overflow",
            true,
        ),
    ]);
    harness.book("LEDGER.CAPTURE w h");
    let balance = format!("{}.{}0", "9".repeat(20), "9".repeat(17));
    assert_eq!(harness.texts("LEDGER.BALANCE w rich"), balance);
}

#[test]
fn limits_and_a_lack_of_memory_stop_only_what_is_new() {
    let mut harness = wallet();
    let line = "LEDGER.TRANSFER w first ann bob 1 AND ann bob 1 MEMO text";
    let entry = harness.book(line);
    harness.book("LEDGER.HOLD w held1 ann bob 1");
    harness.book("LEDGER.HOLD w held2 ann bob 1");
    let limits = &mut harness.keyspace.options.ledger;
    (
        limits.legs_max,
        limits.name_bytes_max,
        limits.memo_bytes_max,
    ) = (1, 3, 3);
    harness.keyspace.ledger_sender.is_out_of_memory = true;
    harness.expect_starts(&[
        (line, &entry, false),
        (
            "LEDGER.TRANSFER w a ann bob 1 AND ann bob 1",
            "-ERR the transfer exceeds holdfast-ledger-legs-max",
            false,
        ),
        (
            "LEDGER.TRANSFER w long ann bob 1",
            "-ERR the id exceeds holdfast-ledger-name-bytes-max",
            false,
        ),
        (
            "LEDGER.HOLD w a ann bob 1 MEMO text",
            "-ERR the memo exceeds holdfast-ledger-memo-bytes-max",
            false,
        ),
        ("LEDGER.TRANSFER w a ann bob 1", "-OOM", false),
        ("LEDGER.TRANSFER w a ann bob 1000", "-OOM", false),
        ("LEDGER.OPEN w new EUR", "-OOM", false),
        ("LEDGER.OPEN w ann EUR", ":0", false),
        ("LEDGER.CAPTURE w held1", "1", true),
        ("LEDGER.VOID w held2", "+OK", true),
        ("LEDGER.VOID w new", "-OOM", false),
        ("LEDGER.SET w ann OVERDRAFT 1", "-OOM", false),
        ("LEDGER.SET w ann FROZEN YES", "+OK", true),
        ("LEDGER.SET w ann FROZEN YES", "+OK", false),
        ("LEDGER.SET w ann FROZEN NO", "-OOM", false),
    ]);
}

#[test]
fn bad_arguments_record_nothing() {
    let mut harness = wallet();
    for rest in [
        "ann ann 1",
        "ann bob 0",
        "ann bob -1",
        "ann bob 1e",
        "ann bob 1 AND ann",
        "ann bob 1 MEMO",
        "ann bob 1 EX 5",
    ] {
        harness.expect_starts(&[(&format!("LEDGER.TRANSFER w x {rest}"), "-ERR", false)]);
    }
    for rest in [
        "EX 0",
        "PX -1",
        "EX 9223372036854775807",
        "PX 9007199254740992",
        "EX 1 PX 1",
        "AND ann bob 1",
    ] {
        harness.expect_starts(&[(&format!("LEDGER.HOLD w x ann bob 1 {rest}"), "-ERR", false)]);
    }
}

#[test]
fn no_policy_evicts_a_ledger() {
    let mut harness = wallet();
    harness.book(&format!("LEDGER.HOLD w {} ann bob 1", uuid(0, 1)));
    harness.book(&format!("LEDGER.TRANSFER w {} ann bob 1", uuid(0, 2)));
    for policy in [EvictionPolicy::AllKeysLru, EvictionPolicy::AllKeysRandom] {
        harness.keyspace.access.policy = policy;
        harness.expect_starts(&[("LEDGER.OPEN w new EUR", "-ERR a ledger needs", false)]);
        harness.run("SET session 1");
        let evicted =
            std::iter::from_fn(|| harness.keyspace.evict_one(&mut harness.effects, policy, 5));
        assert_eq!(
            evicted.map(|it| it.1).collect::<Vec<_>>(),
            [Box::from(&b"session"[..])]
        );
        assert_eq!(harness.texts("LEDGER.BALANCE w bob"), "1.00");
    }
}

#[test]
fn only_an_overdraft_needs_the_right_to_set_one() {
    let grants = |line: &str| {
        super::needs_set_right(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())
    };
    assert!(grants("LEDGER.OPEN w a EUR decimals 2 overdraft 0.01"));
    assert!(grants("LEDGER.OPEN w a EUR OVERDRAFT unlimited"));
    assert!(!grants("LEDGER.OPEN w a EUR OVERDRAFT 0.00"));
    assert!(!grants("LEDGER.OPEN w OVERDRAFT 5"));
}
