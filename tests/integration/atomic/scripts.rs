//! Scripts and functions that roll back, also while they are suspended.

use super::{FAIL, WRONG_TYPE, queue, transact};
use crate::harness::{Client, Node, eventually, expect, expect_silence};

/// Writes and publishes.
const ACT: &str = "redis.call('INCR', 'n') redis.call('PUBLISH', 'news', 'x')";
/// Runs long enough to be suspended.
const SLOW: &str = "for i = 1, 3e6 do end";
const ENDLESS: &str = "while true do end";

fn atomic(body: &str) -> String {
    format!("EVAL \"redis.call('ATOMIC') {body}\" 0")
}

fn plain(body: &str) -> String {
    format!("EVAL \"{body}\" 0")
}

/// A node that suspends scripts early, a client, and a subscriber to everything.
fn start() -> (Node, Client, Client) {
    let options = ["--busy-reply-threshold", "1"];
    let node = Node::start_with(&[options, ["--notify-keyspace-events", "K$"]].concat());
    let [client, mut subscriber] = [node.client(), node.client()];
    subscriber.ask("PSUBSCRIBE *");
    (node, client, subscriber)
}

fn expect_one_act(subscriber: &mut Client) {
    assert_eq!(subscriber.next(), "[pmessage * __keyspace@0__:n incrby]");
    assert_eq!(subscriber.next(), "[pmessage * news x]");
    expect_silence(subscriber);
}

fn kill(node: &Node, kind: &str) {
    let mut admin = node.client();
    eventually("it is killed", || {
        admin.ask(&format!("{kind} KILL")) == "OK"
    });
}

#[test]
fn a_script_that_fails_keeps_its_error_and_changes_nothing() {
    let (_node, mut client, mut subscriber) = start();
    for delay in ["", SLOW] {
        for (end, error) in [
            ("redis.call('LPUSH', 'n', 'x')", WRONG_TYPE),
            ("error('raised')", "ERR user_script:1: raised"),
            ("return redis.error_reply('OWN text')", "OWN text"),
            ("return redis.pcall('LPUSH', 'n', 'x')", WRONG_TYPE),
            (
                "redis.call('SELECT', 1) redis.call('INCR', 'n') redis.call('ATOMIC') error('x')",
                "ERR user_script:1: x",
            ),
        ] {
            let reply = client.ask(&atomic(&format!("{ACT} {delay} {end}")));
            assert!(reply.starts_with(error), "{end}: {reply}");
        }
    }
    assert!(!client.ask("INFO keyspace").contains("keys="));
    expect_silence(&mut subscriber);

    for (delay, count) in [("", "1"), (SLOW, "2")] {
        let caught = "redis.pcall('LPUSH', 'n', 'x') return redis.call('GET', 'n')";
        expect(
            &mut client,
            &[(&atomic(&format!("{ACT} {delay} {caught}")), count)],
        );
        expect_one_act(&mut subscriber);
    }
}

#[test]
fn atomic_comes_too_late_after_a_write_or_a_message() {
    let (_node, mut client, _subscriber) = start();
    for first in ["redis.call('INCR', 'n')", "redis.call('PUBLISH', 'a', 'x')"] {
        let late = plain(&format!("{first} redis.call('ATOMIC')"));
        let reply = client.ask(&late);
        assert!(reply.starts_with("ERR ATOMIC must come before"), "{reply}");
        assert_eq!(transact(&mut client, &["ATOMIC", &late]), "[OK nil]");
    }
    let after_read = "redis.call('GET', 'n') redis.call('ATOMIC') redis.call('DEL', 'n') error()";
    assert!(client.ask(&plain(after_read)).starts_with("ERR"));
    expect(&mut client, &[("GET n", "2")]);
}

#[test]
fn the_outermost_block_decides_what_is_rolled_back() {
    let (_node, mut client, mut subscriber) = start();
    for delay in ["", SLOW] {
        let (good, bad) = (
            format!("{ACT} {delay}"),
            format!("{ACT} {delay} return {{err = 'OWN text'}}"),
        );
        for script in [plain, atomic] {
            let lines = ["INCR n", &script(&good), &script(&bad), "ATOMIC"];
            assert_eq!(transact(&mut client, &lines), "ROLLEDBACK 3 OWN text");
            let lines = ["INCR n", &script(&good), FAIL];
            assert_eq!(transact(&mut client, &lines), "ROLLEDBACK 3 ASSERT failed");
        }
        expect_silence(&mut subscriber);

        let lines = ["RPUSH l x", &atomic(&bad), &atomic(&good), "RPUSH l y"];
        assert_eq!(transact(&mut client, &lines), "[1 OWN text nil 2]");
        expect_one_act(&mut subscriber);
        expect(&mut client, &[("GET n", "1"), ("DEL n l", "2")]);
    }
}

#[test]
fn a_script_or_function_is_killed_after_its_writes() {
    let (node, mut client, mut subscriber) = start();
    let body = format!("{ACT} {ENDLESS}");
    let library = format!(
        "FUNCTION LOAD \"#!lua name=l\\nredis.register_function('f', function() redis.call('ATOMIC') {body} end)\""
    );
    expect(&mut client, &[(&library, "l")]);
    let once = format!("ONCE r 600000 {}", atomic(&body));
    for (line, kind) in [("FCALL f 0", "FUNCTION"), (&once, "SCRIPT")] {
        client.tell(line);
        kill(&node, kind);
        assert!(client.next().starts_with("ERR Script killed"), "{line}");
    }
    assert!(client.ask(&once).starts_with("ERR Script killed"));

    queue(&mut client, &["ATOMIC", "INCR n", &plain(&body), "INCR n"]);
    client.tell("EXEC");
    kill(&node, "SCRIPT");
    assert!(client.next().starts_with("ROLLEDBACK 3 ERR Script killed"));
    expect(&mut client, &[("KEYS *", "[r]")]);
    assert_eq!(subscriber.next(), "[pmessage * __keyspace@0__:r set]");
    expect_silence(&mut subscriber);
}

#[test]
fn a_suspended_transaction_is_rolled_back_after_its_client_has_left() {
    let (node, mut client, mut subscriber) = start();
    let mut leaving = node.client();
    // Unread replies make the close a reset, which ends the session at once.
    let script = plain(&format!("{ACT} {ENDLESS}"));
    leaving.tell(&format!("MULTI\r\nATOMIC\r\nINCR n\r\n{script}\r\nEXEC"));
    eventually("it runs", || client.ask("GET n").starts_with("BUSY"));
    drop(leaving);
    kill(&node, "SCRIPT");
    eventually("it has ended", || client.ask("GET n") == "nil");
    expect_silence(&mut subscriber);
}

#[test]
fn a_script_that_reaches_a_limit_is_rolled_back_despite_pcall() {
    let (_node, mut client, mut subscriber) = start();
    let fill = "for i = 1, 40 do pcall(redis.pcall, 'SET', i, string.rep('x', 1e5)) end";
    for (option, limit, body) in [
        ("holdfast-script-effects-max", "1mb", fill),
        ("holdfast-script-growth-max", "2mb", fill),
        ("holdfast-script-steps-max", "100000", ENDLESS),
    ] {
        let set = |value| format!("CONFIG SET {option} {value}");
        expect(&mut client, &[(&set(limit), "OK")]);
        let reply = client.ask(&atomic(&format!("{ACT} {body}")));
        assert!(
            reply.starts_with("ERR") && reply.contains(option),
            "{reply}"
        );
        expect(&mut client, &[("DBSIZE", "0"), (&set("1000000000"), "OK")]);
    }
    expect_silence(&mut subscriber);
}

#[test]
fn the_copies_of_held_messages_count_as_growth() {
    let (node, mut client, mut subscriber) = start();
    let mut others: Vec<Client> = (0..50).map(|_| node.client()).collect();
    for other in &mut others {
        other.ask("PSUBSCRIBE *");
    }
    expect(
        &mut client,
        &[("CONFIG SET holdfast-script-growth-max 1mb", "OK")],
    );
    for call in ["'PUBLISH', 'news', text", "'INCR', text"] {
        let body =
            format!("local text = string.rep('x', 1000) for i = 1, 100 do redis.call({call}) end");
        let reply = client.ask(&atomic(&body));
        assert!(
            reply.contains("holdfast-script-growth-max"),
            "{call}: {reply}"
        );
    }
    expect_silence(&mut subscriber);
}
