//! Search indexes, together with the server's other features.

mod memory;
mod recovery;

use crate::harness::{Client, Group, Node, deployment, eventually, expect};

const CREATE: (&str, &str) = ("FT.CREATE i PREFIX 1 s: SCHEMA user TAG", "OK");
const FIND: &str = "FT.SEARCH i @user:{ann} NOCONTENT";
const COUNT: &str = "FT.SEARCH i * LIMIT 0 0";

/// Runs a command for the keys `s:1` to `s:3000`, which are too many for one time slice.
fn for_many(client: &mut Client, command: &str, arguments: &str) {
    let script = "for n = 1, 3000 do redis.call(ARGV[1], 's:' .. n, unpack(ARGV, 2)) end";
    assert_eq!(
        client.ask(&format!("EVAL \"{script}\" 0 {command} {arguments}")),
        "nil"
    );
}

fn transaction(client: &mut Client, lines: &[&str]) -> String {
    client.ask("MULTI");
    for line in lines {
        client.ask(line);
    }
    client.ask("EXEC")
}

#[test]
fn a_search_sees_earlier_writes_of_its_block_but_none_that_were_rolled_back() {
    let node = Node::start();
    let mut client = node.client();
    assert_eq!(
        transaction(&mut client, &[CREATE.0, "HSET s:1 user ann", FIND]),
        "[OK 1 [1 s:1]]"
    );
    let failing = ["ATOMIC", "DEL s:1", "HSET s:2 user ann", FIND, "INCR s:2"];
    assert!(transaction(&mut client, &failing).contains("WRONGTYPE"));
    assert!(
        transaction(&mut client, &["ATOMIC", "FT.DROPINDEX i"]).contains("cannot be rolled back")
    );
    let script = "redis.call('RENAME', 's:1', 's:3') return redis.call('FT.SEARCH', 'i', '*')";
    expect(
        &mut client,
        &[
            (FIND, "[1 s:1]"),
            (&format!("EVAL \"{script}\" 0"), "[1 s:3 [user ann]]"),
        ],
    );
}

#[test]
fn a_search_waits_for_the_build_except_in_a_transaction() {
    let node = Node::start_with(&["--holdfast-leader-wait-ms", "60000"]);
    let mut client = node.client();
    for_many(&mut client, "HSET", "user ann");
    assert_eq!(
        transaction(&mut client, &[CREATE.0, COUNT]),
        "[OK LOADING the index is being built]"
    );
    expect(
        &mut client,
        &[
            (COUNT, "[3000]"),
            ("FT.DROPINDEX i", "OK"),
            CREATE,
            ("FT.DROPINDEX i DD", "OK"),
            ("DBSIZE", "0"),
        ],
    );
}

#[test]
fn many_expired_keys_are_hidden_during_a_pause_and_removed_after_it() {
    // This budget alone would not cover their removal.
    let node = Node::start_with(&["--holdfast-search-steps-max", "200000"]);
    let mut client = node.client();
    expect(&mut client, &[CREATE, ("DEBUG SET-ACTIVE-EXPIRE 0", "OK")]);
    for_many(&mut client, "HSET", "user ann");
    for_many(&mut client, "PEXPIRE", "1");
    expect(
        &mut client,
        &[
            ("HSET s:kept user ann", "1"),
            ("CLIENT PAUSE 60000 WRITE", "OK"),
        ],
    );
    eventually("they expire", || client.ask("EXISTS s:3000") == "0");
    expect(
        &mut client,
        &[
            (FIND, "[1 s:kept]"),
            ("DBSIZE", "3001"),
            ("CLIENT UNPAUSE", "OK"),
            (FIND, "[1 s:kept]"),
            ("DBSIZE", "1"),
        ],
    );
}

#[test]
fn an_index_counts_against_maxmemory_and_loses_evicted_keys() {
    let node = Node::start_with(&["--holdfast-leader-wait-ms", "60000"]);
    let mut client = node.client();
    // The values take 12 MB, and so do their copies in the index.
    let limit = client.info("used_memory") + (20 << 20);
    for_many(&mut client, "HSET", &format!("user {}", "x".repeat(4000)));
    eventually("the keys alone fit", || client.info("used_memory") < limit);
    expect(
        &mut client,
        &[
            CREATE,
            (COUNT, "[3000]"),
            (&format!("CONFIG SET maxmemory {limit}"), "OK"),
        ],
    );
    assert!(client.ask("FT.CREATE j SCHEMA a TAG").starts_with("OOM"));
    expect(
        &mut client,
        &[
            ("CONFIG SET maxmemory-policy allkeys-lru", "OK"),
            ("HSET s:new user ann", "1"),
            ("CONFIG SET maxmemory 0", "OK"),
        ],
    );
    let left: usize = client.ask("DBSIZE").parse().expect("a number");
    assert!((1..3000).contains(&left), "{left}");
    expect(&mut client, &[(COUNT, &format!("[{left}]"))]);
}

#[test]
fn the_memory_of_an_index_follows_its_documents_down() {
    let node = Node::start_with(&["--save", ""]);
    let mut client = node.client();
    let fields: Vec<_> = (0..40)
        .map(|it| format!("n AS f{it} {}", ["TAG", "TEXT", "NUMERIC"][it % 3]))
        .collect();
    expect(
        &mut client,
        &[(&format!("FT.CREATE i SCHEMA {}", fields.join(" ")), "OK")],
    );
    let empty = client.info("used_memory");
    let each = |body| format!("EVAL \"for n = 1, 10000 do {body} end\" 0");
    expect(
        &mut client,
        &[(&each("redis.call('HSET', n, 'n', n)"), "nil")],
    );
    let limit = empty + (client.info("used_memory") - empty) / 6;
    expect(
        &mut client,
        &[
            (&each("if n % 50 > 0 then redis.call('DEL', n) end"), "nil"),
            (COUNT, "[200]"),
        ],
    );
    eventually("it has shrunk", || client.info("used_memory") < limit);
}

#[test]
fn a_user_needs_permission_for_every_key_with_the_prefixes() {
    let node = Node::start();
    let (mut admin, mut client) = (node.client(), node.client());
    expect(&mut admin, &[CREATE, ("HSET s:1 user ann", "1")]);
    for (rules, line, reply) in [
        ("~* +@all -@search", FIND, "NOPERM"),
        ("~s: ~s:? ~s:1* +@search", FIND, "NOPERM"),
        ("%W~s:* +@search", "FT.INFO i", "NOPERM"),
        ("~t:* +@search", "FT.AGGREGATE i * LOAD *", "NOPERM"),
        ("~t:* +@search", "FT.TAGVALS i user", "NOPERM"),
        ("~t:* +@search", "FT.ALTER i SCHEMA ADD n TAG", "NOPERM"),
        (
            "%R~s:* +ft.aggregate",
            "FT.AGGREGATE i * LOAD *",
            "[1 [user ann]]",
        ),
        ("+@search (~s:* +get)", FIND, "NOPERM"),
        (
            "~t:* +@all",
            "EVAL \"return redis.call('FT.SEARCH', 'i', '*')\" 0",
            "NOPERM",
        ),
        ("~s:* +@search", "FT.CREATE j SCHEMA a TAG", "NOPERM"),
        ("%R~s* +@search", FIND, "[1 s:1]"),
        (
            "~s:* +@all -@dangerous",
            "FT.ALTER i SCHEMA ADD n TAG",
            "NOPERM",
        ),
        ("~s:* +@search", "FT.ALTER i SCHEMA ADD n TAG", "OK"),
        ("%R~s:* +@search", "FT.DROPINDEX i DD", "NOPERM"),
        ("~s:* +@search", "FT.DROPINDEX i DD", "OK"),
    ] {
        expect(
            &mut admin,
            &[(&format!("ACL SETUSER app reset on nopass {rules}"), "OK")],
        );
        expect(&mut client, &[("AUTH app x", "OK")]);
        assert!(client.ask(line).starts_with(reply), "{rules}: {line}");
    }
}

#[test]
fn indexes_and_further_shards_exclude_each_other() {
    let refusal = "search indexes need a deployment with one shard";
    let shards = deployment::<2>(&[]);
    let indexed = Group::start(3, 1, &[]);
    expect(&mut indexed.client(), &[CREATE]);
    for (group, line) in [
        (&shards[0], CREATE.0.to_owned()),
        (&shards[1], CREATE.0.to_owned()),
        (&shards[0], format!("SHARD ADD {}", indexed.addresses[0])),
        (&indexed, format!("SHARD ADD {}", shards[1].addresses[0])),
    ] {
        let reply = group.client().ask(&line);
        assert!(reply.contains(refusal), "{line}: {reply}");
    }
}

#[test]
fn a_user_without_admin_commands_searches_but_cannot_list_indexes() {
    let node = Node::start();
    let mut client = node.client();
    let user = ("ACL SETUSER app on nopass ~* +@all -@admin", "OK");
    expect(
        &mut client,
        &[CREATE, user, ("AUTH app x", "OK"), (FIND, "[0]")],
    );
    assert!(client.ask("FT._LIST").contains("NOPERM"));
}

#[test]
fn a_search_for_an_empty_tag_names_the_option_as_redis_does() {
    let node = Node::start();
    let mut client = node.client();
    expect(&mut client, &[CREATE]);
    let reply = client.ask("FT.SEARCH i \"@user:{''}\" DIALECT 2");
    assert!(reply.contains("Use `INDEXEMPTY` in field"), "{reply}");
}
