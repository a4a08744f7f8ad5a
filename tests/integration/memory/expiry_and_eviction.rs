//! Active expiry and eviction.

use crate::harness::{Client, Node, eventually, expect, number_in};

/// Calls a command for each `n` up to `count`; its words are given in Lua.
fn repeat(client: &mut Client, count: usize, words: &str) {
    let line = format!("EVAL \"for n = 1, {count} do redis.call({words}) end\" 0");
    assert_eq!(client.ask(&line), "nil");
}

/// What counts against `maxmemory`, by this reply to INFO.
fn counted_bytes(info: &str) -> usize {
    number_in(info, "used_memory").saturating_sub(number_in(info, "mem_not_counted_for_evict"))
}

fn cache() -> Node {
    Node::start_with(&["--maxmemory-policy", "allkeys-random"])
}

#[test]
fn a_backlog_of_expired_keys_does_not_wait_for_ticks() {
    let node = Node::start_with(&["--hz", "1"]);
    let mut client = node.client();
    repeat(&mut client, 50_000, "'SET', n, n, 'PX', 1");
    eventually("all are gone", || client.ask("DBSIZE") == "0");
}

#[test]
fn expired_keys_of_one_database_hold_up_nothing_else() {
    let node = Node::start_with(&["--notify-keyspace-events", "Exh"]);
    let [mut client, mut listener] = [node.client(), node.client()];
    expect(
        &mut client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("SELECT 1", "OK"),
            ("SET other 1 PX 1", "OK"),
            ("SELECT 0", "OK"),
            ("HSETEX hash PX 1 FIELDS 1 a 1", "1"),
        ],
    );
    repeat(&mut client, 2000, "'SET', n, n, 'PX', 1");
    listener.ask("PSUBSCRIBE *expired");
    expect(
        &mut client,
        &[
            ("DEBUG SLEEP 0.01", "OK"),
            ("DEBUG SET-ACTIVE-EXPIRE 1", "OK"),
        ],
    );
    let first: String = (0..500).map(|_| listener.next()).collect();
    assert!(first.contains("expired other"));
    assert!(first.contains("hexpired hash"));
}

/// A node without active expiry, and a client of it that has made the hash `h`: one field stays, and 5,000 are due.
fn with_many_due_fields() -> (Node, Client) {
    let node = Node::start_with(&["--notify-keyspace-events", "Eh"]);
    let mut client = node.client();
    expect(
        &mut client,
        &[("DEBUG SET-ACTIVE-EXPIRE 0", "OK"), ("HSET h stays 1", "1")],
    );
    repeat(
        &mut client,
        5000,
        "'HSETEX', 'h', 'PX', 1, 'FIELDS', 1, n, n",
    );
    expect(&mut client, &[("DEBUG SLEEP 0.01", "OK")]);
    (node, client)
}

#[test]
fn many_expired_fields_are_removed_in_slices_before_the_command_that_names_their_hash() {
    let ways: [&[(&str, &str)]; 4] = [
        &[("HLEN h", "1")],
        &[("HSETNX h 4999 again", "1")],
        &[("EVAL \"return redis.call('HLEN', KEYS[1])\" 1 h", "1")],
        &[("MULTI", "OK"), ("HLEN h", "QUEUED"), ("EXEC", "[1]")],
    ];
    for way in ways {
        let (node, mut client) = with_many_due_fields();
        let mut listener = node.client();
        listener.ask("SUBSCRIBE __keyevent@0__:hexpired end");
        listener.next();
        expect(&mut client, way);
        assert_eq!(client.info("expired_subkeys"), 5000);
        client.ask("PUBLISH end now");
        let slices = std::iter::repeat_with(|| listener.next());
        let slices_count = slices
            .take_while(|message| message.contains("hexpired"))
            .count();
        assert_eq!(slices_count, 10, "{way:?}");
    }
}

#[test]
fn many_expired_fields_are_not_removed_during_a_pause() {
    let (_node, mut client) = with_many_due_fields();
    expect(
        &mut client,
        &[("CLIENT PAUSE 600000 WRITE", "OK"), ("HGET h stays", "1")],
    );
    assert_eq!(client.info("expired_subkeys"), 0);
}

#[test]
fn no_key_is_evicted_for_memory_that_is_being_freed() {
    let node = cache();
    let mut client = node.client();
    for key in 0..40 {
        repeat(
            &mut client,
            2000,
            &format!("'HSET', {key}, n, string.rep('x', 100)"),
        );
    }
    let limit = counted_bytes(&client.ask("INFO")) - (1 << 20);
    expect(
        &mut client,
        &[(&format!("CONFIG SET maxmemory {limit}"), "OK")],
    );
    eventually("there is room", || {
        counted_bytes(&client.ask("INFO")) <= limit
    });
    let evicted = client.info("evicted_keys");
    assert!((1..=15).contains(&evicted), "{evicted} of 40 were evicted");
}

#[test]
fn large_writes_wait_until_enough_small_keys_are_evicted() {
    let node = cache();
    let mut client = node.client();
    let limit = counted_bytes(&client.ask("INFO")) + (12 << 20);
    expect(
        &mut client,
        &[(&format!("CONFIG SET maxmemory {limit}"), "OK")],
    );
    let mut part = 0;
    while client.info("evicted_keys") == 0 {
        part += 1;
        assert_eq!(client.ask(&format!("DEBUG POPULATE 1000 {part} 100")), "OK");
    }
    for number in 0..8 {
        let write = format!("SETRANGE large:{number} 1000000 x");
        expect(
            &mut client,
            &[("MULTI", "OK"), ("INFO", "QUEUED"), (&write, "QUEUED")],
        );
        let bytes = counted_bytes(&client.ask("EXEC"));
        // The log's threads allocate and free buffers meanwhile.
        assert!(bytes < limit + (3 << 20), "{bytes} bytes of {limit}");
    }
}

#[test]
fn a_lower_limit_is_reached_without_commands() {
    let node = cache();
    let [mut client, mut listener] = [node.client(), node.client()];
    listener.ask("SUBSCRIBE __keyevent@0__:evicted");
    expect(
        &mut client,
        &[
            ("DEBUG POPULATE 5000", "OK"),
            ("CONFIG SET notify-keyspace-events Ee maxmemory 1", "OK"),
        ],
    );
    for _ in 0..5000 {
        listener.next();
    }
    assert!(client.ask("SET a 1").starts_with("OOM"));
}

#[test]
fn nothing_is_evicted_during_a_pause() {
    let node = cache();
    expect(
        &mut node.client(),
        &[
            ("SET a 1", "OK"),
            ("CLIENT PAUSE 600000 WRITE", "OK"),
            ("CONFIG SET maxmemory 1", "OK"),
            ("EVAL_RO return 0", "nil"),
            ("DBSIZE", "1"),
        ],
    );
}
