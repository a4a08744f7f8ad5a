//! A new stream waits for the groups of the old one, and a recovery tells each group once.

use super::{CREATE, transact};
use crate::harness::{Client, Group, Host, eventually, expect};

const GROUPS: [(&str, &str); 3] = [
    CREATE,
    ("XGROUP CREATE log g 0", "OK"),
    ("XGROUP CREATE log h 0", "OK"),
];

fn read(client: &mut Client, group: &str) -> String {
    client.ask(&format!("XREADGROUP GROUP {group} c NOACK STREAMS log >"))
}

fn awaited(client: &mut Client) -> String {
    let listed = client.ask("CHANGES LIST");
    let rest = listed.split_once("awaited-groups [").unwrap_or_default().1;
    rest.split(']').next().unwrap_or_default().to_owned()
}

/// Returns once the leader has trimmed the streams again.
fn await_trim(client: &mut Client) {
    expect(
        client,
        &[
            ("CHANGES CREATE probe PREFIX tick", "OK"),
            ("SET tick 1", "OK"),
            ("XGROUP CREATE probe g $", "OK"),
        ],
    );
    eventually("a trim", || client.ask("XLEN probe") == "0");
    expect(client, &[("CHANGES DROP probe", "1"), ("DEL probe", "1")]);
}

#[test]
fn a_flushed_stream_keeps_its_entries_until_its_groups_return_or_are_destroyed() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    expect(&mut client, &GROUPS);
    transact(&mut client, &["XGROUP CREATE log i 0", "FLUSHALL"]);
    expect(
        &mut host.start(&[]),
        &[CREATE, ("FLUSHDB", "OK"), ("SAVE", "OK")],
    );
    let mut client = host.start(&[]);
    transact(
        &mut client,
        &[
            "XGROUP DESTROY log h",
            "XGROUP CREATE log j 0",
            "ASSERT a EXISTS EQ 1",
        ],
    );
    assert_eq!(awaited(&mut client), "g h i");
    expect(&mut client, &[("INCR a", "1"), GROUPS[1]]);
    let entries = read(&mut client, "g");
    let id = entries
        .split(['[', ' '])
        .find(|it| it.contains('-'))
        .expect("an id");
    expect(
        &mut client,
        &[
            ("XTRIM log MAXLEN 0 ACKED", "0"),
            (&format!("XDELEX log ACKED IDS 1 {id}"), "[2]"),
        ],
    );
    await_trim(&mut client);
    expect(
        &mut client,
        &[
            ("XLEN log", "2"),
            ("CONFIG SET maxmemory 1", "OK"),
            GROUPS[2],
        ],
    );
    assert!(client.ask("XGROUP CREATE log other 0").starts_with("OOM"));
    assert_eq!(read(&mut client, "h"), entries);
    assert_eq!(awaited(&mut client), "i");
    expect(
        &mut client,
        &[("XGROUP DESTROY log i", "1"), ("XGROUP DESTROY log i", "0")],
    );
    eventually("it is trimmed", || client.ask("XLEN log") == "0");
}

#[test]
fn the_stream_of_a_new_or_refilled_shard_waits_for_the_groups() {
    let shards = [1, 2].map(|number| Group::start(number, 1, &[]));
    let mut admin = shards[0].client();
    expect(&mut admin, &GROUPS);
    let add = format!("SHARD ADD {} NOREBALANCE", shards[1].addresses[0]);
    expect(
        &mut admin,
        &[
            ("SHARD INIT", "OK"),
            ("SHARD MODE STRICT", "OK"),
            (&add, "[2]"),
            ("SHARD MOVE 0 9 2", "OK"),
        ],
    );
    shards[0].await_reply("SHARD STATUS", "move state done");
    shards[1].await_reply("CHANGES LIST", "awaited-groups [g h]");
    assert_eq!(awaited(&mut admin), "");
    expect(&mut admin, &[("SHARD MOVE 10 16383 2", "OK")]);
    shards[0].await_reply("SHARD STATUS", "move state done");
    eventually("a move back", || {
        shards[1].client().ask("SHARD MOVE 5 9 1") == "OK"
    });
    shards[0].await_reply("CHANGES LIST", "awaited-groups [g h]");
}

#[test]
fn each_group_gets_one_error_after_a_forced_cluster() {
    let mut group = Group::start(1, 1, &[]);
    expect(&mut group.client(), &GROUPS);
    expect(&mut group.client(), &[("INCR a", "1")]);
    assert_eq!(group.client().info("changes_recovered_at_ms"), 0);
    group.hosts[0].start(&["--force-new-cluster"]);
    eventually("it serves", || group.client().ask("GET a") == "1");
    let mut client = group.client();
    let recovered_at_ms = client.info("changes_recovered_at_ms");
    assert_ne!(recovered_at_ms, 0);
    let reply = transact(
        &mut client,
        &["ATOMIC", "XREADGROUP GROUP g c STREAMS log 0"],
    );
    assert!(reply.starts_with("ROLLEDBACK 2 REWOUND"), "{reply}");

    group.hosts[0].start(&[]);
    eventually("it serves", || group.client().ask("GET a") == "1");
    let mut client = group.client();
    assert_eq!(client.info("changes_recovered_at_ms"), recovered_at_ms);
    assert!(read(&mut client, "h").starts_with("REWOUND"));
    for name in ["g", "h"] {
        assert!(read(&mut client, name).contains("new 1"), "{name}");
    }
}
