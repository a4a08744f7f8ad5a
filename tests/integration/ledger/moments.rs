//! BALANCE AT a moment that has not passed yet.

use std::time::{SystemTime, UNIX_EPOCH};

use super::{book, expect_parts, open_wallet, transact, wallet};
use crate::harness::{expect, leader_and_follower};

fn now_ms() -> u128 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("the clock is set").as_millis()
}

fn balance_in(ms: u128) -> String {
    format!("LEDGER.BALANCE wallet ann AT {}", now_ms() + ms)
}

#[test]
fn a_balance_waits_for_a_moment_up_to_a_second_ahead() {
    let (node, mut client) = wallet();
    let line = balance_in(700);
    client.tell(&line);
    book(&mut node.client(), "LEDGER.TRANSFER wallet rent ann bob 30");
    let first = client.next();
    assert!(["70.00", "100.00"].contains(&&*first), "{first}");
    book(&mut client, "LEDGER.TRANSFER wallet food ann bob 5");
    expect(&mut client, &[(&line, &first)]);

    let once = format!("ONCE record 9000 {}", balance_in(200));
    expect(&mut client, &[(&once, "65.00")]);
    assert_eq!(transact(&mut client, &[&balance_in(200)]), "[65.00]");
    let assertion = format!(
        "ASSERT wallet LEDGER.BALANCE ann AT {} EQ 65.00",
        now_ms() + 200
    );
    assert_eq!(transact(&mut client, &[&assertion]), "[OK]");
    let script = "EVAL \"local t = redis.call('TIME') \
        return redis.call('LEDGER.BALANCE','wallet','ann','AT',t[1] * 1000 + math.floor(t[2] / 1000) + 500)\" 0";
    let errors = [
        (script, "TRYAGAIN"),
        (&balance_in(600_000), "ERR this moment"),
    ];
    expect_parts(&mut client, &errors);
}

#[test]
fn a_follower_leaves_a_recent_moment_to_the_leader() {
    let [leader, follower] = leader_and_follower(&["--holdfast-read-leases", "yes"]);
    open_wallet(&mut leader.client());
    for mode in ["READWRITE", "READONLY", "READONLY LINEARIZABLE"] {
        let mut reader = follower.client();
        expect(&mut reader, &[(mode, "OK")]);
        expect(&mut leader.client(), &[("CONFIG RESETSTAT", "OK")]);
        expect(&mut reader, &[(&balance_in(200), "100.00")]);
        let calls = [("INFO commandstats", "ledger.balance:calls=1,")];
        expect_parts(&mut leader.client(), &calls);
    }
}
