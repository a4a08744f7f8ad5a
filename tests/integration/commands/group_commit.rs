//! What goes into one batch, and how much may be uncommitted.

use crate::harness::{Node, eventually, expect, number_in};

/// A short command whose effects have the given size.
fn large_write(key: &str, bytes: usize) -> String {
    format!("EVAL \"return redis.call('SET', KEYS[1], string.rep('x', {bytes}))\" 1 {key}")
}

#[test]
fn a_large_transaction_is_one_batch_whatever_it_calls() {
    let node = Node::start_with(&["--maxmemory-policy", "volatile-lru"]);
    let [mut client, mut waiter] = [node.client(), node.client()];
    let unblock = format!("CLIENT UNBLOCK {}", waiter.ask("CLIENT ID"));
    waiter.tell("BLPOP nothing 0");
    eventually("it waits", || client.info("blocked_clients") == 1);
    expect(&mut client, &[("SET victim 1 EX 1000", "OK")]);
    let evicting = [
        "CONFIG SET maxmemory 1",
        "EVAL return 0",
        "CONFIG SET maxmemory 0",
    ];
    for between in [&["MEMORY PURGE"][..], &[&unblock], &evicting] {
        let before = client.info("raft_batches_committed");
        expect(
            &mut client,
            &[("MULTI", "OK"), (&large_write("a", 300_000), "QUEUED")],
        );
        for line in between.iter().chain(&["SET b 1"]) {
            assert_eq!(client.ask(line), "QUEUED");
        }
        client.ask("EXEC");
        assert_eq!(
            client.info("raft_batches_committed"),
            before + 1,
            "{between:?}"
        );
    }
}

#[test]
fn a_transaction_rolls_back_at_a_write_beyond_its_limit() {
    let node = Node::start_with(&["--holdfast-transaction-effects-max", "1mb"]);
    let mut client = node.client();
    expect(&mut client, &[("MULTI", "OK")]);
    let [a, b, c] = ["a", "b", "c"].map(|key| large_write(key, 600_000));
    for line in [&a, &b, &c, "SET d 1", "EXISTS a b c d"] {
        assert_eq!(client.ask(line), "QUEUED");
    }
    let refused = "ERR the writes of this transaction are larger than holdfast-transaction-effects-max allows";
    let reply = client.ask("EXEC");
    assert!(
        reply.starts_with("EXECABORT") && reply.ends_with(&refused[4..]),
        "{reply}"
    );
    expect(&mut client, &[("EXISTS a b c d", "0"), ("SET d 1", "OK")]);
}

#[test]
fn no_write_begins_while_too_much_is_uncommitted() {
    const ROUNDS: usize = 10;
    let node = Node::start_with(&["--holdfast-uncommitted-bytes-max", "1mb"]);
    let mut client = node.client();
    let write = large_write("a", 2 << 20);
    client.tell(&format!("MULTI\r\nINFO everything\r\n{write}\r\nEXEC\r\n").repeat(ROUNDS));
    for _ in 0..ROUNDS {
        for reply in ["OK", "QUEUED", "QUEUED"] {
            assert_eq!(client.next(), reply);
        }
        let bytes = number_in(&client.next(), "raft_uncommitted_bytes");
        assert!(bytes < 1 << 20, "{bytes} bytes were uncommitted");
    }
}

#[test]
fn watch_notices_a_key_created_and_deleted_within_one_batch() {
    let node = Node::start();
    let [mut watcher, mut writer] = [node.client(), node.client()];
    let ways = [
        ["SET k 1", "DEL k"],
        ["SET k 1", "RENAME k other"],
        ["INCR k", "GETDEL k"],
        ["RPUSH k 1", "LPOP k"],
        ["HSET k a 1", "HDEL k a"],
        ["SADD k 1", "SPOP k"],
        ["ZADD k 1 a", "ZPOPMIN k"],
        ["XADD k * a 1", "UNLINK k"],
        ["SET k 1", "FLUSHDB"],
        ["SWAPDB 0 1", "SWAPDB 0 1"],
    ];
    expect(&mut writer, &[("SET k 1", "OK"), ("MOVE k 1", "1")]);
    for way in ways {
        expect(&mut watcher, &[("WATCH k", "OK"), ("MULTI", "OK")]);
        expect(
            &mut writer,
            &[("MULTI", "OK"), (way[0], "QUEUED"), (way[1], "QUEUED")],
        );
        writer.ask("EXEC");
        assert_eq!(watcher.ask("EXEC"), "nil", "{way:?}");
    }
}

#[test]
fn a_message_of_a_transaction_waits_for_the_writes_behind_it() {
    let node = Node::start_with(&["--busy-reply-threshold", "1"]);
    let [mut client, mut listener, mut other] = std::array::from_fn(|_| node.client());
    listener.ask("SUBSCRIBE orders");
    client.tell("MULTI\r\nPUBLISH orders paid\r\nEVAL \"redis.call('SET', 'order', 1) while true do end\" 0\r\nEXEC");
    eventually("the script runs", || {
        other.ask("DBSIZE").starts_with("BUSY")
    });
    // Nothing of the transaction will be in the log.
    other.tell("SHUTDOWN NOSAVE");
    assert_eq!(String::from_utf8_lossy(&listener.rest()), "");
}

#[test]
fn messages_of_a_transaction_or_a_script_without_writes_are_delivered() {
    let node = Node::start_with(&["--busy-reply-threshold", "1"]);
    let [mut client, mut listener] = [node.client(), node.client()];
    listener.ask("SUBSCRIBE news");
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("PUBLISH news one", "QUEUED"),
            ("EXEC", "[1]"),
        ],
    );
    assert_eq!(listener.next(), "[message news one]");
    // Behind a write that is not committed yet.
    client.tell("SET a 1\r\nEVAL \"redis.call('PUBLISH', 'news', 'two')\" 0");
    assert_eq!(listener.next(), "[message news two]");
    // A suspended script whose caller is also a subscriber.
    let mut monitor = node.client();
    expect(&mut monitor, &[("MONITOR", "OK")]);
    let long =
        "for n = 1, 3 do redis.call('PUBLISH', 'news', n) for _ = 1, 2e6 do end end return 7";
    let mut caller = node.client();
    caller.tell(&format!(
        "HELLO 3\r\nSUBSCRIBE news\r\nEVAL \"{long}\" 0\r\nQUIT"
    ));
    assert!(String::from_utf8_lossy(&caller.rest()).contains(":7\r\n"));
    for number in 1..=3 {
        assert_eq!(listener.next(), format!("[message news {number}]"));
    }
    while !monitor.next().contains("\"3\"") {}
}

#[test]
fn notifications_and_messages_of_a_transaction_come_in_the_order_of_its_commands() {
    let node = Node::start_with(&["--notify-keyspace-events", "EA"]);
    let [mut client, mut listener] = [node.client(), node.client()];
    listener.ask("PSUBSCRIBE *");
    client.tell("MULTI\r\nSET a 1\r\nPUBLISH news x\r\nDEL a\r\nCONFIG SET notify-keyspace-events \"\"\r\nEXEC");
    for end in [":set a]", "news x]", ":del a]"] {
        assert!(listener.next().ends_with(end), "{end}");
    }
}

#[test]
fn a_client_is_read_again_once_its_held_replies_have_left() {
    let node = Node::start();
    let mut client = node.client();
    let value = "v".repeat(50_000);
    assert_eq!(client.ask(&format!("SET key {value}")), "OK");
    // Twenty of these writes fill the 1 MiB of held replies.
    client.flood("GETEX key EX 9000", 400, &value);
    client.flood(&format!("GETSET key {value}"), 400, &value);
}
