//! The ledger without free memory, and with a log that has little or no room.

use super::{JOURNAL_LENGTH, await_entries, book, expect_parts, open_wallet, transact};
use crate::harness::{Node, eventually, expect};
use crate::process::file_descriptors::start_with_adjustable_limit;

const OOM: &str = "OOM command not allowed when used memory > 'maxmemory'.";
const PAY: &str = "LEDGER.TRANSFER wallet rent ann bob 30";
const PAY_IN_LUA: &str = "redis.pcall('LEDGER.TRANSFER','wallet','rent','ann','bob','30')";
const OVERDRAW: &str = "LEDGER.TRANSFER wallet order ann bob 500";

#[test]
fn above_maxmemory_only_new_accounts_transfers_and_holds_are_refused() {
    let node = Node::start();
    let mut client = node.client();
    open_wallet(&mut client);
    let refusal = client.ask(OVERDRAW);
    let hold = "LEDGER.HOLD wallet taken ann bob 10";
    let entry = book(&mut client, hold);
    book(&mut client, "LEDGER.HOLD wallet returned ann bob 10");
    let lines = [
        "LEDGER.HOLD wallet card ann bob 10 PX 1",
        "CONFIG SET maxmemory 1",
    ];
    transact(&mut client, &lines);
    await_entries(&mut client, 8);
    expect(
        &mut client,
        &[
            (PAY, OOM),
            ("LEDGER.TRANSFER wallet large ann bob 500", OOM),
            ("LEDGER.HOLD wallet new ann bob 1", OOM),
            ("LEDGER.OPEN wallet eve EUR", OOM),
            ("LEDGER.GET wallet large", "nil"),
            ("LEDGER.OPEN wallet ann EUR", "0"),
            (hold, &entry),
            (OVERDRAW, &refusal),
            ("LEDGER.VOID wallet returned", "OK"),
        ],
    );
    book(&mut client, "LEDGER.CAPTURE wallet taken 4");
    let account = "balance 96.00 held 0.00";
    expect_parts(&mut client, &[("LEDGER.ACCOUNT wallet ann", account)]);
    assert_eq!(
        transact(&mut client, &[hold, PAY]),
        format!("[{entry} {OOM}]")
    );
    expect(&mut client, &[("CONFIG SET maxmemory 0", "OK")]);
    book(&mut client, PAY);
}

#[test]
fn a_script_pays_above_maxmemory_only_if_it_could_write_there() {
    let node = Node::start();
    let mut client = node.client();
    open_wallet(&mut client);
    expect(&mut client, &[("CONFIG SET maxmemory 1", "OK")]);
    let once = format!("EVAL \"return {PAY_IN_LUA}\" 0");
    let twice = format!("EVAL \"{PAY_IN_LUA} return {PAY_IN_LUA}\" 0");
    let then_set = format!("EVAL \"{PAY_IN_LUA} return redis.pcall('SET','order','paid')\" 0");
    let scripts = [&once, &twice, &then_set].map(|line| (line.as_str(), OOM));
    expect_parts(&mut client, &scripts);
    expect(&mut client, &[(JOURNAL_LENGTH, "4")]);
    let allowed = format!("EVAL \"#!lua flags=allow-oom\\nreturn {PAY_IN_LUA}\" 0");
    book(&mut client, &allowed);
}

#[test]
fn journals_make_room_for_payments_under_either_limit() {
    for limit in ["maxmemory ", "holdfast-maxmemory-users \"default "] {
        let node = Node::start();
        let (mut client, memo) = (node.client(), "m".repeat(1000));
        for ledger in 0..4 {
            client.ask(&format!("LEDGER.OPEN {ledger} a EUR OVERDRAFT UNLIMITED"));
            client.ask(&format!("LEDGER.OPEN {ledger} b EUR"));
        }
        let bytes = client.info("used_memory") + (3 << 20);
        let end = if limit.contains('"') { "\"" } else { "" };
        expect(
            &mut client,
            &[(&format!("CONFIG SET {limit}{bytes}{end}"), "OK")],
        );
        for round in 0..80 {
            let pay = |it| format!("LEDGER.TRANSFER {} {round}-{it} a b 1 MEMO {memo}", it % 4);
            client.tell(&Vec::from_iter((0..100).map(pay)).join("\r\n"));
            for reply in (0..100).map(|_| client.next()) {
                assert!(!reply.contains("OOM"), "{limit} {round}: {reply}");
            }
        }
        expect(&mut client, &[("LEDGER.BALANCE 3 b", "2000.00")]);
    }
}

#[test]
fn a_user_above_its_own_limit_can_only_repeat_a_payment() {
    let node = Node::start();
    let (mut admin, mut shop) = (node.client(), node.client());
    open_wallet(&mut admin);
    let setup = [
        ("ACL SETUSER shop on nopass ~* +@all", "OK"),
        ("CONFIG SET holdfast-maxmemory-users \"shop 1kb\"", "OK"),
    ];
    expect(&mut admin, &setup);
    expect(&mut shop, &[("AUTH shop x", "OK")]);
    let script = format!("EVAL \"return {PAY_IN_LUA}\" 0");
    let option = "'holdfast-maxmemory-users'";
    // No volume could help this user, so the journal stays whole.
    super::history::pay_many(&mut admin, "earlier");
    expect_parts(&mut shop, &[(PAY, option), (&script, option)]);
    expect(&mut admin, &[(JOURNAL_LENGTH, "304")]);
    let entry = book(&mut admin, PAY);
    expect(&mut shop, &[(PAY, &entry)]);
}

#[test]
fn no_key_of_a_ledger_is_evicted_after_the_policy_has_changed() {
    let node = Node::start();
    let mut client = node.client();
    open_wallet(&mut client);
    book(&mut client, "LEDGER.HOLD wallet card ann bob 10 EX 9000");
    let digest = client.ask("DEBUG DIGEST");
    for policy in ["allkeys-lru", "allkeys-lfu", "allkeys-random"] {
        let evict = format!("CONFIG SET maxmemory-policy {policy} maxmemory 1");
        let lines = ["CONFIG SET maxmemory 0", "SET cached 1", evict.as_str()];
        expect(&mut client, &lines.map(|line| (line, "OK")));
        expect(
            &mut client,
            &[("SET more 1", OOM), ("DEBUG DIGEST", &digest)],
        );
    }
    expect(&mut client, &[("CONFIG SET maxmemory 1gb", "OK")]);
    expect_parts(
        &mut client,
        &[("LEDGER.OPEN other ann EUR", "maxmemory-policy")],
    );
    book(&mut client, "LEDGER.CAPTURE wallet card");
}

#[test]
fn on_a_tight_disk_a_refusal_is_kept() {
    // Any disk is tight if one command may log this much.
    let node = Node::start_with(&["--holdfast-command-output-max", "1000000gb"]);
    let mut client = node.client();
    open_wallet(&mut client);
    expect_parts(&mut client, &[(OVERDRAW, "REFUSED nofunds")]);
    let reply = transact(&mut client, &["LEDGER.TRANSFER wallet queued ann bob 500"]);
    assert!(reply.starts_with("[REFUSED nofunds"), "{reply}");
    let script = "EVAL \"redis.call('LEDGER.TRANSFER','wallet','called','ann','bob','500')\" 0";
    expect_parts(&mut client, &[(script, "REFUSED nofunds")]);
    let lines = ["SET a 1", "LEDGER.TRANSFER wallet mixed ann bob 500"];
    let reply = transact(&mut client, &lines);
    assert!(reply.starts_with("ROLLEDBACK 2 REFUSED nofunds"), "{reply}");
    for id in ["order", "queued", "called", "mixed"] {
        let state = format!("LEDGER.GET wallet {id}");
        expect_parts(&mut client, &[(&state, "state refused")]);
    }
}

/// Without file descriptors, the log cannot get another segment, as on a full disk.
#[test]
fn a_call_that_cannot_be_logged_is_not_refused_for_good() {
    let (_host, mut client, set_limit) = start_with_adjustable_limit();
    open_wallet(&mut client);
    set_limit(3);
    let filler = format!("SET filler {}", "x".repeat(50_000));
    let mut replies = std::iter::repeat_with(|| client.ask(&filler)).take(1000);
    assert!(replies.any(|reply| reply.starts_with("MISCONF")));
    expect_parts(&mut client, &[(PAY, "MISCONF"), (OVERDRAW, "MISCONF")]);
    let state = [
        ("LEDGER.BALANCE wallet ann", "100.00"),
        ("LEDGER.GET wallet order", "nil"),
    ];
    expect(&mut client, &state);

    set_limit(200);
    eventually("writes go on", || client.ask("DEL filler") == "1");
    book(&mut client, "LEDGER.TRANSFER wallet more bank ann 400");
    book(&mut client, OVERDRAW);
}
