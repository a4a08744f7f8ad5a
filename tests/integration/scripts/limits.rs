//! A script or transaction that reaches a limit which Redis lacks leaves nothing behind.

use super::eval;
use crate::atomic::transact;
use crate::harness::{Client, Host, cluster, expect};

const LIMITS: [&str; 14] = [
    "--holdfast-script-memory-max",
    "8mb",
    "--holdfast-script-effects-max",
    "2mb",
    "--holdfast-script-steps-max",
    "1000000",
    "--holdfast-command-output-max",
    "1mb",
    "--logfile",
    "server.log",
    "--enable-debug-command",
    "yes",
    "--notify-keyspace-events",
    "KA",
];
const FILL_HEAP: &str = "local t = {} for i = 1, 30 do t[i] = string.rep(i, 1e6) end";
const DRAW: &str = "SRANDMEMBER set -10000000";

fn fill(client: &mut Client) -> String {
    let steps = [
        ("MSET a 100 b 0", "OK"),
        ("SAVE", "OK"),
        ("SADD set member", "1"),
    ];
    expect(client, &steps);
    client.ask("DEBUG DIGEST")
}

fn transfer(between: &str) -> String {
    format!("redis.call('DECRBY', 'a', 30) {between} return redis.call('INCRBY', 'b', 30)")
}

#[test]
fn a_script_rolls_back_at_each_limit_even_if_it_catches_the_error() {
    let mut host = Host::new("true");
    let mut client = host.start(&LIMITS);
    let before = fill(&mut client);
    for between in [
        FILL_HEAP,
        &format!("pcall(function() {FILL_HEAP} end)"),
        &format!("xpcall(function() {FILL_HEAP} end, function() end)"),
        &format!("coroutine.resume(coroutine.create(function() {FILL_HEAP} end))"),
        &format!("redis.call('FLUSHALL') {FILL_HEAP}"),
        "pcall(string.rep, 'x', 1e9)",
        "while true do end",
        "for i = 1, 30 do redis.pcall('SET', i, string.rep('x', 1e5)) end",
        "redis.pcall('SRANDMEMBER', 'set', -1e7)",
        "local s = string.rep('x', 1e6) redis.pcall('MGET', s, s, s, s, s, s, s, s, s)",
    ] {
        // The second run has a savepoint.
        for _ in 0..2 {
            let reply = eval(&mut client, &transfer(between));
            assert!(reply.starts_with("ERR"), "{between}: {reply}");
            assert_eq!(client.ask("DEBUG DIGEST"), before, "{between}");
        }
    }
    assert_eq!(eval(&mut client, &transfer("")), "30");
    expect(&mut host.start(&LIMITS), &[("MGET a b", "[70 30]")]);
}

#[test]
fn other_errors_keep_the_earlier_writes_as_in_redis() {
    let mut host = Host::new("true");
    let mut client = host.start(&LIMITS);
    fill(&mut client);
    assert!(eval(&mut client, &transfer("error('own')")).starts_with("ERR"));
    expect(&mut client, &[("MGET a b", "[70 0]")]);
}

#[test]
fn a_transaction_rolls_back_whole_and_publishes_nothing() {
    let script = format!("EVAL {FILL_HEAP:?} 0");
    for failing in [DRAW, &script] {
        let mut host = Host::new("true");
        let mut client = host.start(&LIMITS);
        let before = fill(&mut client);
        let mut subscriber = host.client();
        assert_eq!(subscriber.ask("PSUBSCRIBE *"), "[psubscribe * 1]");
        for _ in 0..2 {
            let lines = ["DECRBY a 30", "PUBLISH c early", failing, "INCRBY b 30"];
            let reply = transact(&mut client, &lines);
            assert!(reply.starts_with("EXECABORT"), "{reply}");
            assert_eq!(client.ask("DEBUG DIGEST"), before);
        }
        expect(&mut client, &[("PUBLISH c late", "1")]);
        assert_eq!(subscriber.next(), "[pmessage * c late]");
    }
}

#[test]
fn the_uncommitted_writes_around_a_rollback_stay_on_all_nodes() {
    let hosts = cluster(&LIMITS);
    fill(&mut hosts[0].client());
    for (round, host) in hosts.iter().enumerate() {
        let mut client = host.client();
        let script = transfer(&format!("{FILL_HEAP} local round = {round}"));
        let writes = "INCR count\r\n".repeat(100);
        client.tell(&format!("{writes}EVAL {script:?} 0\r\n{writes}"));
        let replies = Vec::from_iter((0..201).map(|_| client.next()));
        assert!(replies[100].starts_with("ERR"), "{}", replies[100]);
        assert_eq!(replies[200], (200 * (round + 1)).to_string());
    }
    for host in &hosts {
        let steps = [
            ("READONLY LINEARIZABLE", "OK"),
            ("MGET a b count", "[100 0 600]"),
        ];
        expect(&mut host.client(), &steps);
    }
}
