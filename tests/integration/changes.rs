//! Change streams on one node. The submodules add failures, shards and other servers.

mod groups;
mod imports;
mod recovery;
mod refusals;
mod shards;

use crate::harness::{Client, Node, eventually, expect};

const CREATE: (&str, &str) = ("CHANGES CREATE log PREFIX a VALUES BOTH", "OK");

/// The entries of a stream, each as the values of those of `fields` that it has.
fn entries(client: &mut Client, stream: &str, fields: &str) -> Vec<String> {
    let reply = client.ask(&format!("XRANGE {stream} - +"));
    assert!(reply.starts_with('['), "{reply}");
    let entries = reply.split(['[', ']']).filter(|it| it.starts_with("op "));
    let shown = entries.map(|entry| {
        let words: Vec<_> = entry.split(' ').collect();
        let value = |name| {
            words
                .chunks(2)
                .find(|pair| pair[0] == name)
                .map(|pair| pair[1])
        };
        fields
            .split(' ')
            .filter_map(value)
            .collect::<Vec<_>>()
            .join(" ")
    });
    shown.collect()
}

/// Compares the entries of `log`, and removes them.
#[track_caller]
fn expect_entries(client: &mut Client, wanted: &[&str]) {
    assert_eq!(entries(client, "log", "op key old new left"), wanted);
    client.ask("XTRIM log MAXLEN 0");
}

fn transact(client: &mut Client, lines: &[&str]) -> String {
    expect(client, &[("MULTI", "OK")]);
    for line in lines {
        expect(client, &[(line, "QUEUED")]);
    }
    client.ask("EXEC")
}

fn with_rule(options: &[&str]) -> (Node, Client) {
    let node = Node::start_with(options);
    let mut client = node.client();
    expect(&mut client, &[CREATE]);
    (node, client)
}

#[test]
fn a_rule_covers_its_database_until_it_is_dropped() {
    let (_node, mut client) = with_rule(&[]);
    let listed = "[[name log key log ops put,del,expired,evicted,flush values both prefixes [a] db 0 maxlen 0 length 0 groups 0 oldest-age-ms 0]]";
    expect(
        &mut client,
        &[
            CREATE,
            ("CHANGES LIST", listed),
            ("SELECT 1", "OK"),
            ("SET a 1 PXAT 99999999999999", "OK"),
            ("CHANGES DROP log", "0"),
            ("MOVE a 0", "1"),
            ("SELECT 0", "OK"),
            ("PERSIST a", "1"),
            ("CHANGES DROP log", "1"),
            ("SET a 2", "OK"),
            ("CHANGES LIST", "[]"),
        ],
    );
    let id = entries(&mut client, "log", "tx").concat();
    let entry = format!(
        "[[{id} [op put key a type string expires-at 99999999999999 user default tx {id} left 0 new 1]]]"
    );
    expect(&mut client, &[("XRANGE log - +", &entry), ("DEL log", "1")]);
}

#[test]
fn a_block_has_entries_only_for_what_stays() {
    let (_node, mut client) = with_rule(&[]);
    transact(&mut client, &["SET a1 9", "DECRBY a1 3", "INCRBY a2 3"]);
    expect_entries(&mut client, &["put a1 6 1", "put a2 3 0"]);
    let reply = transact(&mut client, &["DECRBY a1 7", "ASSERT a1 GET GE 0"]);
    assert_eq!(reply, "ROLLEDBACK 2 ASSERT failed");
    expect_entries(&mut client, &[]);
    let failing =
        "EVAL \"redis.call('ATOMIC') redis.call('MSET','a1',0,'a2',0,'a3',0) error('no')\" 0";
    transact(&mut client, &["INCR a1", "LPOP a2", failing]);
    expect_entries(&mut client, &["put a1 6 7 0"]);
    expect(&mut client, &[("ONCE request 100000 INCR a2", "4"); 2]);
    expect_entries(&mut client, &["put a2 3 4 0"]);
}

#[test]
fn a_suspended_script_that_is_killed_has_no_entries() {
    let (node, mut client) = with_rule(&["--busy-reply-threshold", "1"]);
    let mut other = node.client();
    client.tell("MULTI\r\nINCR a1\r\nEVAL \"redis.call('ATOMIC') redis.call('INCR','a2') while true do end\" 0\r\nINCR a1\r\nEXEC");
    eventually("it is busy", || other.ask("GET b").starts_with("BUSY"));
    expect(&mut other, &[("SCRIPT KILL", "OK")]);
    let [.., reply] = [(); 5].map(|()| client.next());
    assert!(reply.ends_with(" 2]"), "{reply}");
    expect_entries(&mut client, &["put a1 2 0"]);
}

#[test]
fn a_blocked_command_has_its_own_entry_and_user() {
    let (node, mut client) = with_rule(&[]);
    let mut worker = node.client();
    expect(
        &mut worker,
        &[
            ("ACL SETUSER worker on nopass ~* +@all", "OK"),
            ("AUTH worker x", "OK"),
        ],
    );
    worker.tell("BLMOVE a1 a2 LEFT LEFT 0");
    eventually("it blocks", || client.info("blocked_clients") == 1);
    expect(&mut client, &[("RPUSH a1 job", "1")]);
    assert_eq!(worker.next(), "job");
    let mut found = entries(&mut client, "log", "user op key omitted");
    found[1..].sort();
    assert_eq!(
        found,
        [
            "default put a1 new",
            "worker del a1 old",
            "worker put a2 new"
        ]
    );
}

#[test]
fn an_expiry_wakes_a_consumer_and_is_trimmed_once_acknowledged() {
    let node = Node::start();
    let (mut client, mut consumer) = (node.client(), node.client());
    expect(
        &mut client,
        &[
            ("CHANGES CREATE log PREFIX s: OPS expired VALUES OLD", "OK"),
            ("XGROUP CREATE log g 0", "OK"),
        ],
    );
    consumer.tell("XREADGROUP GROUP g c BLOCK 0 STREAMS log >");
    eventually("it blocks", || client.info("blocked_clients") == 1);
    expect(
        &mut client,
        &[("HSET s:1 id 42", "1"), ("PEXPIRE s:1 5", "1")],
    );
    assert!(consumer.next().contains("op expired key s:1 type hash"));
    assert_eq!(entries(&mut client, "log", "user old:id"), ["42"]);
    eventually("it ages", || client.info("changes_oldest_age_ms") > 0);
    let id = entries(&mut client, "log", "tx").concat();
    expect(&mut consumer, &[(&format!("XACK log g {id}"), "1")]);
    eventually("it is trimmed", || client.info("changes_entries") == 0);
    assert_eq!(client.info("changes_oldest_age_ms"), 0);
}

#[test]
fn a_flush_restarts_the_stream_and_maxlen_bounds_it() {
    let (node, mut client) = with_rule(&[]);
    expect(
        &mut client,
        &[
            ("CHANGES CREATE last PREFIX \"\" MAXLEN 2", "OK"),
            ("SET a 1", "OK"),
            ("XGROUP CREATE log g $", "OK"),
        ],
    );
    let mut consumer = node.client();
    consumer.tell("XREADGROUP GROUP g c BLOCK 0 STREAMS log >");
    eventually("it blocks", || client.info("blocked_clients") == 1);
    expect(&mut client, &[("FLUSHALL", "OK"), ("MSET a 2 b 3", "OK")]);
    assert!(consumer.next().starts_with("NOGROUP"));
    expect_entries(&mut client, &["flush 0", "put a 2 0"]);
    assert_eq!(entries(&mut client, "last", "key"), ["a", "b"]);
}

#[test]
fn without_memory_the_stream_stays_and_can_be_consumed() {
    let (_node, mut client) = with_rule(&["--maxmemory-policy", "allkeys-lru"]);
    expect(
        &mut client,
        &[
            ("XGROUP CREATE log g 0", "OK"),
            ("SET a 1", "OK"),
            ("CONFIG SET maxmemory 1", "OK"),
        ],
    );
    assert!(client.ask("SET a 2").starts_with("OOM"));
    assert_eq!(
        entries(&mut client, "log", "op user old omitted"),
        ["put default", "evicted old"]
    );
    client.ask("XREADGROUP GROUP g c NOACK STREAMS log >");
    eventually("it is trimmed", || client.ask("XLEN log") == "0");
}

#[test]
fn keys_that_a_search_expires_or_an_index_drops_are_captured() {
    let (_node, mut client) = with_rule(&[]);
    expect(
        &mut client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("FT.CREATE all SCHEMA n NUMERIC", "OK"),
            ("HSET a1 n 1", "1"),
            ("HSET a2 n 2", "1"),
            ("XTRIM log MAXLEN 0", "2"),
            ("PEXPIRE a1 1", "1"),
        ],
    );
    eventually("it expires", || {
        client.ask("FT.SEARCH all * NOCONTENT") == "[1 a2]"
    });
    expect(&mut client, &[("FT.DROPINDEX all DD", "OK")]);
    assert_eq!(
        entries(&mut client, "log", "op key user old:n left"),
        ["expired a1 1 0", "del a2 default 2 0"]
    );
}
