//! The ledger in transactions, in scripts and under ONCE.

use super::{JOURNAL_LENGTH, book, expect_parts, open_wallet, transact, wallet};
use crate::harness::{Client, Host, expect, expect_silence};

const PAY: &str = "LEDGER.TRANSFER wallet order-1 ann bob 30";
const OVERDRAW: &str = "LEDGER.TRANSFER wallet order-2 ann bob 500";
const OVERDRAW_IN_LUA: &str = "redis.call('LEDGER.TRANSFER','wallet','order-2','ann','bob','500')";

const PAY_IN_LUA: &str = "redis.call('LEDGER.TRANSFER','wallet','order-1','ann','bob','30')";
const MARK_IN_LUA: &str = "redis.call('SET','order','paid')";
const RELOADED: &str = "reloading the data to roll it back";

fn eval(body: &str) -> String {
    format!("EVAL \"{body}\" 0")
}

/// Checks that the order is open, that nothing was paid, and that [`OVERDRAW`] never will.
fn expect_final_refusal(client: &mut Client) {
    let state = [("EXISTS order", "0"), ("LEDGER.BALANCE wallet bob", "0.00")];
    expect(client, &state);
    book(client, "LEDGER.TRANSFER wallet more bank ann 400");
    expect_parts(client, &[(OVERDRAW, "REFUSED nofunds")]);
}

/// Gives the ledger of [`open_wallet`] a new start.
fn reset(client: &mut Client) {
    expect(client, &[("LEDGER.DROP wallet", "1")]);
    open_wallet(client);
}

#[test]
fn a_payment_and_its_order_commit_together_or_not_at_all() {
    let (_node, mut client) = wallet();
    let digest = client.ask("DEBUG DIGEST");
    let failed = transact(
        &mut client,
        &["ATOMIC", PAY, "SET order paid", "INCR order"],
    );
    assert!(failed.starts_with("ROLLEDBACK 4 ERR"), "{failed}");
    expect(&mut client, &[("DEBUG DIGEST", &digest)]);

    let reply = transact(&mut client, &["ATOMIC", PAY, "SET order paid"]);
    assert_eq!(reply, format!("[OK {} OK]", book(&mut client, PAY)));
    let state = [
        ("LEDGER.BALANCE wallet bob", "30.00"),
        (JOURNAL_LENGTH, "5"),
    ];
    expect(&mut client, &state);
}

#[test]
fn a_transaction_with_a_refused_payment_keeps_only_the_refusal() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--logfile", "server.log"]);
    open_wallet(&mut client);
    let (mark, script) = ("SET order paid", eval(OVERDRAW_IN_LUA));
    let caught = eval(&format!("pcall(function() {OVERDRAW_IN_LUA} end)"));
    let marking = eval(MARK_IN_LUA);
    for (lines, position) in [
        (&[OVERDRAW, mark][..], 1),
        (&[mark, OVERDRAW], 2),
        (&["ATOMIC", OVERDRAW], 2),
        (&[PAY, OVERDRAW, "PUBLISH orders paid"], 2),
        (&["ONCE record 600000", mark, OVERDRAW], 3),
        (&[mark, &script], 2),
        (&[&caught, mark], 1),
        (&[OVERDRAW, &marking], 1),
        (&[&caught, &marking], 1),
        (&[&marking, PAY, &script], 3),
    ] {
        let reply = transact(&mut client, lines);
        let start = format!("ROLLEDBACK {position} REFUSED nofunds");
        assert!(reply.starts_with(&start), "{lines:?}: {reply}");
        expect_final_refusal(&mut client);
        reset(&mut client);
    }
    assert!(!host.log().contains(RELOADED));
    transact(&mut client, &[mark, OVERDRAW]);
    expect_final_refusal(&mut host.start(&[]));
}

#[test]
fn a_payment_is_taken_back_if_a_write_beside_it_fails() {
    let (_node, mut client) = wallet();
    expect(&mut client, &[("SET text paid", "OK")]);
    let digest = client.ask("DEBUG DIGEST");
    let script = eval(PAY_IN_LUA);
    for (lines, position) in [
        ([PAY, "INCR text"], 2),
        (["INCR text", PAY], 1),
        ([&script, "INCR text"], 2),
        (["INCR text", &script], 1),
    ] {
        let reply = transact(&mut client, &lines);
        let start = format!("ROLLEDBACK {position} ERR value");
        assert!(reply.starts_with(&start), "{lines:?}: {reply}");
    }
    let reply = transact(&mut client, &[PAY, "SET order paid", "SCRIPT FLUSH"]);
    assert!(reply.contains("changes a ledger and other keys"), "{reply}");
    for failure in ["error('late')", "return redis.error_reply('NO late')"] {
        let script = eval(&format!("{PAY_IN_LUA} {failure}"));
        expect_parts(&mut client, &[(&script, "late")]);
    }
    let early = format!("EVAL \"{MARK_IN_LUA} error('early')\" 1 wallet");
    expect_parts(&mut client, &[(&early, "early")]);
    expect(&mut client, &[("DEBUG DIGEST", &digest)]);
    book(&mut client, PAY);
}

#[test]
fn ledger_calls_alone_keep_their_own_outcomes() {
    let (_node, mut client) = wallet();
    let (pay, overdraw) = (eval(&format!("return {PAY_IN_LUA}")), eval(OVERDRAW_IN_LUA));
    for lines in [
        ["GET order", PAY, OVERDRAW],
        ["ONCE record 600000", PAY, OVERDRAW],
        ["PING", &pay, &overdraw],
    ] {
        let reply = transact(&mut client, &lines);
        let entry = book(&mut client, PAY);
        assert!(reply.contains(&format!(" {entry} REFUSED")), "{reply}");
        expect_parts(&mut client, &[("LEDGER.GET wallet order-2", "refused")]);
        reset(&mut client);
    }
    let caught = OVERDRAW_IN_LUA.replace("call", "pcall");
    let passed_on = eval(&format!("return {caught}"));
    expect_parts(&mut client, &[(&passed_on, "REFUSED nofunds")]);
    expect_final_refusal(&mut client);
    let both = eval(&format!("{PAY_IN_LUA} {caught} return 1"));
    let paid = [(&*both, "1"), ("LEDGER.BALANCE wallet bob", "30.00")];
    expect(&mut client, &paid);
}

#[test]
fn a_script_cannot_keep_other_writes_beside_a_refused_payment() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--logfile", "server.log"]);
    open_wallet(&mut client);
    let mut subscriber = host.client();
    subscriber.ask("SUBSCRIBE orders");
    let caught = OVERDRAW_IN_LUA.replace("call", "pcall");
    let by_arguments = "redis.call(ARGV[1],KEYS[1],'order-2','ann','bob','500')";
    for line in [
        eval(&format!("{MARK_IN_LUA} {OVERDRAW_IN_LUA}")),
        eval(&format!("{MARK_IN_LUA} {caught} return 'paid'")),
        eval(&format!("{caught} {MARK_IN_LUA}")),
        eval(&format!("redis.call('ATOMIC') {caught} {MARK_IN_LUA}")),
        eval(&format!("redis.call('PUBLISH','orders','paid') {caught}")),
        format!(
            "ONCE record 600000 {}",
            eval(&format!("{MARK_IN_LUA} {caught}"))
        ),
        format!("EVAL \"{MARK_IN_LUA} {by_arguments}\" 1 wallet LEDGER.TRANSFER"),
    ] {
        let reply = client.ask(&line);
        assert!(reply.starts_with("REFUSED nofunds"), "{line}: {reply}");
        expect(&mut client, &[("EVAL \"return 7\" 0", "7")]);
        expect_final_refusal(&mut client);
        reset(&mut client);
    }
    expect_silence(&mut subscriber);
    assert!(!host.log().contains(RELOADED));
}

#[test]
fn a_script_that_hides_its_ledger_is_rolled_back_by_one_reload() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--logfile", "server.log"]);
    open_wallet(&mut client);
    let script = eval(&format!("{MARK_IN_LUA} redis.call(unpack(ARGV))"));
    for _ in 0..2 {
        let line = format!("{script} {OVERDRAW}");
        expect_parts(&mut client, &[(&line, "REFUSED nofunds")]);
        expect_final_refusal(&mut client);
        reset(&mut client);
    }
    let line = format!("{} {OVERDRAW}", eval("redis.call(unpack(ARGV))"));
    let reply = transact(&mut client, &["SET order paid", &line]);
    assert!(reply.starts_with("ROLLEDBACK 2 REFUSED nofunds"), "{reply}");
    expect_final_refusal(&mut client);
    host.await_log(RELOADED);
    assert_eq!(host.log().matches(RELOADED).count(), 2);
}

#[test]
fn a_refusal_outlives_a_rollback_at_a_limit() {
    let (_node, mut client) = wallet();
    let limit = "CONFIG SET holdfast-script-effects-max 1mb";
    expect(&mut client, &[(limit, "OK")]);
    let large = "redis.call('SET','order',string.rep('x',2^21))";
    let script = eval(&format!("pcall(function() {OVERDRAW_IN_LUA} end) {large}"));
    expect_parts(&mut client, &[(&script, "holdfast-script-effects-max")]);
    expect_final_refusal(&mut client);
}

#[test]
fn a_rollback_leaves_a_hold_open_and_its_capture_unrefused() {
    let (_node, mut client) = wallet();
    book(&mut client, "LEDGER.HOLD wallet card ann bob 40");
    let digest = client.ask("DEBUG DIGEST");
    let parcel = "LEDGER.TRANSFER wallet parcel ann bob 40 AGAINST card";
    let (capture, mark) = ("LEDGER.CAPTURE wallet card", "SET order paid");
    let [pay, call] =
        [parcel, capture].map(|it| format!("redis.call('{}')", it.replace(' ', "','")));
    let caught = call.replace("call", "pcall");
    let hidden = format!("{} {capture}", eval("redis.call(unpack(ARGV))"));
    for (lines, position) in [
        (&[parcel, capture, mark][..], 2),
        (&["ATOMIC", parcel, &eval(&call)], 3),
        (&[parcel, &eval(&caught), &eval(MARK_IN_LUA)], 2),
        (&[&eval(MARK_IN_LUA), parcel, &hidden], 3),
    ] {
        let reply = transact(&mut client, lines);
        let start = format!("ROLLEDBACK {position} ERR spent");
        assert!(reply.starts_with(&start), "{lines:?}: {reply}");
        expect(&mut client, &[("DEBUG DIGEST", &digest)]);
    }
    for (end, start) in [
        (call, "ERR spent"),
        (format!("error('not paid: ' .. {caught}.err)"), "ERR spent"),
        (
            format!("{caught} return redis.error_reply('REFUSED by us')"),
            "REFUSED by us",
        ),
    ] {
        let reply = client.ask(&eval(&format!("{pay} {end}")));
        assert!(reply.starts_with(start), "{end}: {reply}");
        expect(&mut client, &[("DEBUG DIGEST", &digest)]);
    }
    let reply = transact(&mut client, &[parcel, "LEDGER.CAPTURE wallet card 0", mark]);
    let entry = book(&mut client, parcel);
    assert_eq!(reply, format!("[{entry} {entry} OK]"));
}

#[test]
fn a_refusal_whose_ledger_is_taken_back_is_not_called_refused() {
    let (_node, mut client) = wallet();
    let calls = ["LEDGER.OPEN new a EUR", "LEDGER.TRANSFER new t a b 1"];
    let reply = transact(&mut client, &["ATOMIC", calls[0], calls[1]]);
    assert!(reply.starts_with("ROLLEDBACK 3 ERR noaccount"), "{reply}");
    let [open, pay] = calls.map(|it| format!("redis.call('{}')", it.replace(' ', "','")));
    let reply = client.ask(&eval(&format!("{open} {pay}")));
    assert!(reply.starts_with("ERR noaccount"), "{reply}");
    expect(&mut client, &[("EXISTS new", "0")]);
}

#[test]
fn a_refusal_outside_an_atomic_block_is_logged() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    open_wallet(&mut client);
    let reply = transact(&mut client, &["LEDGER.TRANSFER wallet queued ann bob 500"]);
    assert!(reply.starts_with("[REFUSED nofunds"), "{reply}");
    let once = "ONCE record 600000 LEDGER.TRANSFER wallet wrapped ann bob 500";
    let script = format!("EVAL \"{OVERDRAW_IN_LUA}\" 0");
    let refusals = [once, once, script.as_str()].map(|line| (line, "REFUSED nofunds"));
    expect_parts(&mut client, &refusals);

    let mut client = host.start(&[]);
    book(&mut client, "LEDGER.TRANSFER wallet more bank ann 2000");
    for id in ["queued", "wrapped", "order-2"] {
        let repeat = format!("LEDGER.TRANSFER wallet {id} ann bob 500");
        expect_parts(&mut client, &[(&repeat, "REFUSED nofunds")]);
    }
    expect(&mut client, &[("LEDGER.BALANCE wallet bob", "0.00")]);
}

#[test]
fn a_hold_that_a_rollback_has_reopened_still_expires() {
    let (_node, mut client) = wallet();
    // In one write, so that the hold is still open at its VOID.
    client.tell(
        "LEDGER.HOLD wallet card ann bob 10 PX 300\r\n\
         MULTI\r\nATOMIC\r\nLEDGER.VOID wallet card\r\nINCR wallet\r\nEXEC",
    );
    let replies = [(); 6].map(|()| client.next());
    assert!(replies[5].starts_with("ROLLEDBACK"), "{replies:?}");
    super::await_entries(&mut client, 6);
    expect_parts(&mut client, &[("LEDGER.GET wallet card", "state expired")]);
}

#[test]
fn watch_sees_a_refusal_and_assert_reads_a_balance() {
    let (node, mut client) = wallet();
    expect(&mut client, &[("WATCH wallet", "OK")]);
    expect_parts(&mut node.client(), &[(OVERDRAW, "REFUSED nofunds")]);
    assert_eq!(transact(&mut client, &[PAY]), "nil");

    let lines = [PAY, "ASSERT wallet LEDGER.BALANCE ann GE 80"];
    let reply = transact(&mut client, &lines);
    assert!(reply.contains("ASSERT failed"), "{reply}");
    expect(&mut client, &[("LEDGER.BALANCE wallet ann", "100.00")]);
}
