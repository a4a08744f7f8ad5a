//! Conditional writes and the other data commands of Redis 8 and Valkey 9, in a running server.

use std::thread;

use crate::harness::{Host, Node, eventually, expect};

#[test]
fn compare_and_set_loses_no_update_among_concurrent_clients() {
    const ROUNDS: usize = 10;
    let node = Node::start();
    expect(&mut node.client(), &[("SET n 0", "OK")]);
    thread::scope(|scope| {
        for mut client in [node.client(), node.client(), node.client()] {
            scope.spawn(move || {
                let mut done = 0;
                while done < ROUNDS {
                    let old: usize = client.ask("GET n").parse().expect("a number");
                    let reply = client.ask(&format!("SET n {} IFEQ {old}", old + 1));
                    done += usize::from(reply == "OK");
                }
            });
        }
    });
    assert_eq!(node.client().ask("GET n"), (3 * ROUNDS).to_string());
}

#[test]
fn only_a_condition_that_holds_fails_a_watch() {
    let node = Node::start();
    let (mut watcher, mut other) = (node.client(), node.client());
    for (line, reply, exec) in [
        ("SET k 2 IFEQ 0", "nil", "[]"),
        ("INCREX k UBOUND 1", "[1 0]", "[]"),
        ("DELIFEQ k 0", "0", "[]"),
        ("MSETEX 1 k 2 XX", "1", "nil"),
        ("INCREX k", "[2 1]", "nil"),
        ("DELEX k IFEQ 1", "1", "nil"),
    ] {
        expect(&mut watcher, &[("SET k 1", "OK"), ("WATCH k", "OK")]);
        expect(&mut other, &[(line, reply)]);
        expect(&mut watcher, &[("MULTI", "OK"), ("EXEC", exec)]);
    }
}

#[test]
fn conditional_writes_survive_a_crash() {
    let mut host = Host::new("true");
    expect(
        &mut host.start(&[]),
        &[
            ("MSETEX 2 a 7 b 5 PXAT 4000000000000", "1"),
            ("BITOP DIFF1 c a b", "1"),
            ("BITOP DIFF c a b", "1"),
            ("SET a 8 IFEQ 7 KEEPTTL", "OK"),
            (
                "EVAL \"return redis.call('INCREX', 'a', 'BYINT', 2)\" 0",
                "[10 2]",
            ),
            ("DELIFEQ b 5", "1"),
            ("SADD s m", "1"),
            ("ZUNIONSTORE z 2 s s AGGREGATE COUNT", "1"),
        ],
    );
    host.kill();
    let mut client = host.start(&[]);
    eventually("it serves", || client.ask("GET a") == "10");
    expect(
        &mut client,
        &[
            ("PEXPIRETIME a", "4000000000000"),
            ("MGET b c", "[nil \x02]"),
            ("ZSCORE z m", "2"),
        ],
    );
}

#[test]
fn subscribers_hear_of_overwrites_and_of_hash_fields() {
    let node = Node::start_with(&["--notify-keyspace-events", "EShc"]);
    let mut listener = node.client();
    listener.ask("SUBSCRIBE __subkeyspace@0__:h");
    listener.ask("SUBSCRIBE __keyevent@0__:type_changed");
    expect(
        &mut node.client(),
        &[("HSET h a 1 bc 2", "2"), ("SET h 1", "OK")],
    );
    assert_eq!(
        listener.next(),
        "[message __subkeyspace@0__:h hset|1:a,2:bc]"
    );
    assert_eq!(listener.next(), "[message __keyevent@0__:type_changed h]");
}
