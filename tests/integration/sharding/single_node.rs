//! Cluster mode on a single node: CLUSTER replies, and the rules of strict mode.

use std::net::TcpListener;

use crate::harness::{Client, Node, expect};

const CROSS_SLOT: &str = "CROSSSLOT Keys in request don't hash to the same slot";

/// Command lines that only open mode runs, each with the start of strict mode's error.
const VIOLATIONS: &[(&str, &str)] = &[
    ("MGET a b", CROSS_SLOT),
    ("ZUNIONSTORE a 1 b", CROSS_SLOT),
    ("MSETEX 2 a 1 b 1 XX", CROSS_SLOT),
    ("XREAD STREAMS a b 0 0", CROSS_SLOT),
    ("WATCH a b", CROSS_SLOT),
    ("SORT a STORE b", CROSS_SLOT),
    ("EVAL \"return 1\" 2 a b", CROSS_SLOT),
    ("ONCE id 1000 GET a", CROSS_SLOT),
    ("TS.CREATERULE a b AGGREGATION avg 1", CROSS_SLOT),
    (
        "SORT a BY w*",
        "ERR BY option of SORT denied in Cluster mode",
    ),
    (
        "SORT_RO a GET {b}*",
        "ERR GET option of SORT denied in Cluster mode",
    ),
    (
        "EVAL \"return redis.call('MGET', 'a', 'b')\" 0",
        "ERR Command 'mget' in script attempted",
    ),
    (
        "EVAL \"#!lua\\nreturn redis.call('GET', 'b')\" 1 a",
        "ERR Script attempted to access keys",
    ),
    (
        "EVAL \"#!lua\\nredis.call('GET', 'a') redis.call('GET', 'b')\" 0",
        "ERR Script attempted to access keys",
    ),
    (
        "EVAL \"#!lua flags=no-cluster\\nreturn 1\" 0",
        "ERR Can not run script on cluster",
    ),
    (
        "EVAL \"redis.call('SELECT', 1)\" 0",
        "ERR SELECT is not allowed",
    ),
    ("MOVE a 1", "ERR MOVE is not allowed in cluster mode"),
    ("SWAPDB 0 1", "ERR SWAPDB is not allowed in cluster mode"),
    (
        "COPY a {a}b DB 1",
        "ERR Copying to another database is not allowed",
    ),
    ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
    ("SSUBSCRIBE a b", CROSS_SLOT),
];

fn open_node() -> Node {
    Node::start_with(&["--cluster-enabled", "yes"])
}

fn strict_node() -> Node {
    let node = open_node();
    expect(&mut node.client(), &[("SHARD MODE STRICT", "OK")]);
    node
}

fn violations_count(client: &mut Client) -> usize {
    client.info("strict_would_refuse_cross_slot") + client.info("strict_would_refuse_other")
}

#[test]
fn cluster_mode_is_off_until_it_is_turned_on() {
    let node = Node::start();
    let mut client = node.client();
    let disabled = "ERR This instance has cluster support disabled";
    let off = "ERR cluster mode is off; turn it on with SHARD INIT";
    for line in [
        "ASKING",
        "CLUSTER SLOTS",
        "CLUSTER KEYSLOT a",
        "CLUSTER FAILOVER",
        "CLUSTER MEET a 1",
    ] {
        assert_eq!(client.ask(line), disabled, "{line}");
    }
    expect(
        &mut client,
        &[
            ("INFO cluster", "# Cluster\r\ncluster_enabled:0\r\n"),
            ("SHARD STATUS", off),
            ("SHARD MODE STRICT", off),
            ("SHARD INIT", "OK"),
            ("ASKING", "OK"),
        ],
    );
    assert_eq!(client.info("cluster_enabled"), 1);
    assert!(client.ask("INFO server").contains("redis_mode:cluster\r"));
    assert!(client.ask("HELLO").contains(" mode cluster role master "));
}

#[test]
fn open_mode_counts_what_strict_mode_refuses() {
    let (open, strict) = (open_node(), strict_node());
    for (count, (line, error)) in (1..).zip(VIOLATIONS) {
        let reply = strict.client().ask(line);
        assert!(reply.starts_with(error), "{line}: {reply}");
        let reply = open.client().ask(line);
        assert!(!reply.starts_with(error), "{line}: {reply}");
        assert_eq!(violations_count(&mut open.client()), count, "{line}");
    }
    expect(&mut open.client(), &[("CONFIG RESETSTAT", "OK")]);
    assert_eq!(violations_count(&mut open.client()), 0);
}

#[test]
fn strict_mode_runs_what_stays_in_one_slot() {
    let node = strict_node();
    let script = "redis.call('GET', 'a') return redis.call('GET', 'b')";
    expect(
        &mut node.client(),
        &[
            ("SELECT 0", "OK"),
            ("MSET {a}1 x {a}2 y", "OK"),
            ("RPUSH a 2 1", "2"),
            ("SORT a BY nosort GET # GET {a}*", "[2 y 1 x]"),
            ("SORT a BY {a}* ALPHA STORE {a}sorted", "2"),
            ("COPY a {a}copy DB 0", "1"),
            ("DEL a", "1"),
            ("ONCE {n}id 1000 INCR n", "1"),
            (&format!("EVAL \"{script}\" 0"), "nil"),
            (
                &format!("EVAL \"#!lua flags=allow-cross-slot-keys\\n{script}\" 0"),
                "nil",
            ),
            ("SSUBSCRIBE {a}1 {a}2", "[ssubscribe {a}1 1]"),
        ],
    );
}

#[test]
fn a_transaction_has_one_slot() {
    let node = strict_node();
    let mut client = node.client();
    for first in ["SET b 1", "ONCE id 1000", "SPUBLISH b text"] {
        expect(
            &mut client,
            &[
                ("MULTI", "OK"),
                (first, "QUEUED"),
                ("SET a 1", "QUEUED"),
                ("EXEC", CROSS_SLOT),
                ("DBSIZE", "0"),
            ],
        );
    }
    expect(
        &mut client,
        &[
            ("MULTI", "OK"),
            ("MSET a 1 b 2", CROSS_SLOT),
            (
                "EXEC",
                "EXECABORT Transaction discarded because of previous errors.",
            ),
        ],
    );
}

#[test]
fn strict_mode_waits_for_data_that_fits_and_binds_older_connections() {
    let node = open_node();
    let [mut admin, mut other, mut queueing] = [node.client(), node.client(), node.client()];
    expect(&mut other, &[("SELECT 3", "OK"), ("SET k v", "OK")]);
    expect(
        &mut queueing,
        &[
            ("MULTI", "OK"),
            ("SELECT 3", "QUEUED"),
            ("SET k v", "QUEUED"),
        ],
    );
    assert!(
        admin
            .ask("SHARD MODE STRICT")
            .contains("database 3 holds keys")
    );
    for line in [
        "FLUSHALL",
        "TS.CREATE a",
        "TS.CREATE b",
        "TS.CREATERULE a b AGGREGATION avg 1",
    ] {
        assert_eq!(admin.ask(line), "OK");
    }
    assert!(
        admin
            .ask("SHARD MODE STRICT")
            .contains("from 'a' to 'b' crosses slots")
    );
    let primary = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = primary.local_addr().expect("it is bound").port();
    expect(
        &mut admin,
        &[
            ("RENAME b {a}b", "OK"),
            ("SHARD MODE sometimes", "ERR syntax error"),
            ("SHARD MODE STRICT", "OK"),
            (
                &format!("REPLICAOF 127.0.0.1 {port}"),
                "ERR REPLICAOF is not allowed in cluster mode",
            ),
        ],
    );
    expect(
        &mut queueing,
        &[("EXEC", "ERR SELECT is not allowed in cluster mode")],
    );
    let refusal = "ERR only database 0 can be used in strict mode; send SELECT 0";
    expect(
        &mut other,
        &[
            ("SET k v", refusal),
            ("DBSIZE", refusal),
            ("SELECT 0", "OK"),
            ("DBSIZE", "2"),
        ],
    );
}

#[test]
fn keys_are_counted_and_listed_by_slot() {
    let node = open_node();
    expect(
        &mut node.client(),
        &[
            ("MSET a 1 {a}b 1 b 1", "OK"),
            ("CLUSTER KEYSLOT {a}b", "15495"),
            ("CLUSTER COUNTKEYSINSLOT 15495", "2"),
            ("CLUSTER COUNTKEYSINSLOT 16384", "ERR Invalid slot"),
            ("CLUSTER GETKEYSINSLOT 3300 5", "[b]"),
            ("CLUSTER GETKEYSINSLOT 3300 0", "[]"),
            (
                "CLUSTER GETKEYSINSLOT 3300 -1",
                "ERR Invalid slot or number of keys",
            ),
            (
                "CLUSTER SLOT-STATS SLOTSRANGE 3299 3300",
                "[[3299 [key-count 0]] [3300 [key-count 1]]]",
            ),
            (
                "CLUSTER SLOT-STATS SLOTSRANGE 2 1",
                "ERR Start slot number 2 is greater than end slot number 1",
            ),
            (
                "CLUSTER SLOT-STATS ORDERBY key-count LIMIT 2",
                "[[15495 [key-count 2]] [3300 [key-count 1]]]",
            ),
            (
                "CLUSTER SLOT-STATS ORDERBY key-count ASC LIMIT 1",
                "[[0 [key-count 0]]]",
            ),
            (
                "CLUSTER SLOT-STATS ORDERBY cpu-usec",
                "ERR Unrecognized sort metric for ORDERBY.",
            ),
        ],
    );
}

#[test]
fn a_single_node_describes_itself() {
    let node = open_node();
    let mut client = node.client();
    let id = client.ask("CLUSTER MYID");
    assert!(
        id.len() == 40 && id.bytes().all(|byte| byte.is_ascii_hexdigit()),
        "{id}"
    );
    assert!(
        client
            .ask("CONFIG SET cluster-announce-hostname \"a b\"")
            .contains("Hostnames may only")
    );
    expect(
        &mut client,
        &[
            (
                "CONFIG SET cluster-announce-ip 192.0.2.1 cluster-announce-port 7",
                "OK",
            ),
            (
                "CLUSTER SLOTS",
                &format!("[[0 16383 [192.0.2.1 7 {id} []]]]"),
            ),
            (
                "CONFIG SET cluster-announce-client-ipv4 192.0.2.2 cluster-announce-client-port 8",
                "OK",
            ),
            (
                "CLUSTER SLOTS",
                &format!("[[0 16383 [192.0.2.2 8 {id} []]]]"),
            ),
            (&format!("CLUSTER REPLICAS {id}"), "[]"),
            ("CLUSTER REPLICAS x", "ERR Unknown node x"),
            ("CLUSTER LINKS", "[]"),
            (
                "CLUSTER addslots 1",
                "ERR CLUSTER ADDSLOTS is not supported: every slot has an owner; move slots with SHARD MOVE or SHARD REBALANCE",
            ),
        ],
    );
    assert!(client.ask("CLUSTER MEET a 1").contains("RAFT ADD"));
}

#[test]
fn a_host_name_that_the_first_release_accepted_still_starts_a_node() {
    let node = Node::start_with(&[
        "--cluster-announce-ip",
        "redis_1",
        "--cluster-announce-hostname",
        "my_host",
    ]);
    expect(
        &mut node.client(),
        &[(
            "CONFIG GET cluster-announce-ip",
            "[cluster-announce-ip redis_1]",
        )],
    );
}

#[test]
fn clusterscan_and_flushslot_reply_as_in_valkey() {
    let disabled = "ERR This instance has cluster support disabled";
    let plain = Node::start();
    let lines = [
        ("CLUSTERSCAN 0", disabled),
        ("CLUSTER FLUSHSLOT 0", disabled),
    ];
    expect(&mut plain.client(), &lines);
    let node = open_node();
    expect(
        &mut node.client(),
        &[
            ("SET a 1", "OK"),
            ("RPUSH b 1", "1"),
            ("CLUSTERSCAN 0", "[0-{06S}-0 []]"),
            ("CLUSTERSCAN 0-{06S}-0", "[0 [b a]]"),
            ("CLUSTERSCAN 0-{06S}-0 TYPE list", "[0 [b]]"),
            ("CLUSTERSCAN 0 SLOT 5", "[0-{460}-0 []]"),
            ("CLUSTERSCAN 0-{b}-0 SLOT 3300", "[0 [b]]"),
            ("CLUSTERSCAN 0-{b}-0 MATCH {a}*", "[0-{a}-0 []]"),
            ("CLUSTERSCAN 0 SLOT 15495 MATCH {b}*", "[0 []]"),
            ("CLUSTERSCAN 1", "ERR Invalid cursor"),
            ("CLUSTERSCAN 0 TYPE x", "ERR unknown type name 'x'"),
            (
                "CLUSTERSCAN 0-{a}-0 SLOT 5",
                "ERR Cursor slot mismatch with SLOT argument",
            ),
            (
                "CLUSTER FLUSHSLOT 16384",
                "ERR Invalid or out of range slot",
            ),
            ("CLUSTER FLUSHSLOT 15495 LATER", "ERR syntax error"),
            ("COPY a a DB 1", "1"),
            ("CLUSTER FLUSHSLOT 15495 ASYNC", "OK"),
            ("KEYS *", "[b]"),
            ("SELECT 1", "OK"),
            ("DBSIZE", "0"),
        ],
    );
}
