//! Expired hash fields stay hidden while the node must not remove them, and are announced when it does.

use crate::harness::{Node, eventually, expect};

#[test]
fn expired_fields_are_hidden_during_a_write_pause() {
    let node = Node::start();
    let mut client = node.client();
    // The pause begins in the same transaction, so nothing is removed before it.
    for line in [
        "MULTI",
        "HSET h kept 1",
        "HSETEX h PX 50 FIELDS 1 token secret",
        "HSETEX only PX 50 FIELDS 1 token secret",
        "SET clock 1 PX 50",
        "CLIENT PAUSE 600000 WRITE",
    ] {
        client.ask(line);
    }
    expect(&mut client, &[("EXEC", "[1 1 1 OK OK]")]);
    eventually("the TTLs pass", || client.ask("GET clock") == "nil");
    expect(
        &mut client,
        &[
            ("HGET h token", "nil"),
            ("HGETALL h", "[kept 1]"),
            ("HLEN h", "1"),
            ("EXISTS only", "0"),
            ("EVAL_RO \"return redis.call('hvals', 'h')\" 0", "[1]"),
        ],
    );
    assert_eq!(client.info("expired_subkeys"), 0);
}

#[test]
fn expired_fields_are_announced_in_the_order_of_the_command() {
    let node = Node::start_with(&[
        "--notify-keyspace-events",
        "Sh",
        "--enable-debug-command",
        "yes",
    ]);
    let (mut client, mut subscriber) = (node.client(), node.client());
    expect(
        &mut client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("HSET h kept 1", "1"),
            ("HSETEX h PX 5 FIELDS 5 a 1 b 1 c 1 d 1 e 1", "1"),
            ("SET clock 1 PX 5", "OK"),
        ],
    );
    subscriber.ask("SUBSCRIBE __subkeyspace@0__:h");
    eventually("the TTLs pass", || client.ask("GET clock") == "nil");
    client.ask("HMGET h c a e b d");
    assert_eq!(
        subscriber.next(),
        "[message __subkeyspace@0__:h hexpired|1:c,1:a,1:e,1:b,1:d]"
    );
}
