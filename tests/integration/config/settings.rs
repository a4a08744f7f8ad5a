//! CONFIG SET in a cluster and on a single node, and configuration files at startup.

use std::fs;

use crate::harness::{
    Client, Host, Node, eventually, expect, leader_and_follower, write_megabytes,
};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
/// For the tests that never wait for a quorum to be given up.
const PATIENT: [&str; 2] = ["--holdfast-leader-wait-ms", "50000"];

fn cluster(options: &[&str]) -> [Host; 3] {
    let hosts = Host::cluster("true", &[&LOGGED, options].concat());
    for host in &hosts {
        eventually("the node serves", || host.client().ask("GET k") == "nil");
    }
    hosts
}

fn value(client: &mut Client, option: &str) -> String {
    let reply = client.ask(&format!("CONFIG GET {option}"));
    let value = reply.strip_prefix(&format!("[{option} "));
    value.unwrap_or(&reply).trim_end_matches(']').to_owned()
}

fn await_value(host: &Host, option: &str, want: &str) {
    let what = format!("{option} is {want}");
    eventually(&what, || value(&mut host.client(), option) == want);
}

fn await_info(host: &Host, line: &str) {
    let has_line = || host.client().ask("INFO raft").lines().any(|it| it == line);
    eventually(line, has_line);
}

fn await_log(host: &Host, text: &str) {
    let log = || fs::read_to_string(host.path("server.log")).unwrap_or_default();
    eventually(text, || log().contains(text));
}

#[test]
fn notifications_set_at_a_follower_are_sent_and_survive_a_failover() {
    let [mut leader, follower, other] = cluster(&PATIENT);
    let mut client = follower.client();
    client.tell("CONFIG SET notify-keyspace-events Eg\r\nCONFIG GET notify-keyspace-events");
    assert_eq!(
        [client.next(), client.next()],
        ["OK", "[notify-keyspace-events gE]"]
    );
    leader.kill();
    eventually("a new leader serves", || {
        other.client().ask("SET k 1") == "OK"
    });
    let mut listener = other.client();
    listener.ask("SUBSCRIBE __keyevent@0__:del");
    expect(&mut follower.client(), &[("DEL k", "1")]);
    assert_eq!(listener.next(), "[message __keyevent@0__:del k]");
}

#[test]
fn node_local_options_stay_on_the_node_of_the_client() {
    let [leader, follower] = leader_and_follower(&[]);
    let mut client = follower.client();
    for line in [
        "CONFIG SET maxmemory 5gb timeout x",
        "CONFIG SET timeout 5000 maxmemory x",
        "CONFIG SET maxmemory 5gb timeout 5000 nosuch 1",
        "CONFIG SET maxmemory 5gb timeout 5000 tls-port 1",
        "CONFIG SET maxmemory 5gb timeout",
    ] {
        assert!(client.ask(line).starts_with("ERR"), "{line}");
        assert_eq!(
            client.ask("CONFIG GET timeout maxmemory"),
            "[timeout 0 maxmemory 0]"
        );
    }
    expect(
        &mut client,
        &[
            ("CONFIG SET timeout 1000 hash-max-ziplist-entries 1", "OK"),
            ("CONFIG GET timeout", "[timeout 1000]"),
            ("HSET h a 1 b 2", "2"),
            ("OBJECT ENCODING h", "hashtable"),
            ("MULTI", "OK"),
            ("CONFIG SET maxmemory-samples 7 hz 11", "QUEUED"),
            ("CONFIG SET lfu-log-factor 3 slowlog-max-len x", "QUEUED"),
            ("CONFIG GET maxmemory-samples", "QUEUED"),
        ],
    );
    let replies = client.ask("EXEC");
    assert!(
        replies.starts_with("[OK ERR CONFIG SET failed"),
        "{replies}"
    );
    assert!(replies.ends_with("[maxmemory-samples 7]]"), "{replies}");
    let options = ["timeout", "hz", "maxmemory-samples", "lfu-log-factor"];
    assert_eq!(
        options.map(|it| value(&mut client, it)),
        ["1000", "11", "7", "10"]
    );
    assert_eq!(
        options.map(|it| value(&mut leader.client(), it)),
        ["0", "10", "7", "10"]
    );
}

#[test]
fn a_transaction_that_does_not_run_changes_no_option_of_its_follower() {
    let [leader, follower] = leader_and_follower(&[]);
    let mut client = follower.client();
    expect(&mut client, &[("WATCH w", "OK")]);
    expect(&mut leader.client(), &[("SET w 1", "OK")]);
    let queue = |client: &mut Client, setting| {
        let lines = [("MULTI", "OK"), (setting, "QUEUED"), ("SET w 2", "QUEUED")];
        expect(client, &lines);
    };
    queue(&mut client, "CONFIG SET timeout 77");
    expect(&mut client, &[("EXEC", "nil")]);
    queue(&mut client, "CONFIG SET-LOCAL timeout 77");
    assert!(client.ask("EXEC").starts_with("EXECABORT"));
    assert_eq!(value(&mut client, "timeout"), "0");
}

#[test]
fn the_log_overrides_the_command_line_until_unset() {
    let mut hosts = cluster(&["--maxmemory-samples", "6"]);
    expect(
        &mut hosts[1].client(),
        &[("CONFIG SET maxmemory-samples 7", "OK")],
    );
    // One node restarts from a snapshot, and the others from the log.
    await_value(&hosts[0], "maxmemory-samples", "7");
    expect(&mut hosts[0].client(), &[("SAVE", "OK")]);
    for host in &mut hosts {
        host.kill();
        fs::remove_file(host.path("server.log")).expect("removed");
    }
    hosts[0].spawn(&[]);
    await_value(&hosts[0], "maxmemory-samples", "7");
    hosts[1..].iter_mut().for_each(|host| host.spawn(&[]));
    for host in &hosts {
        await_info(host, "config_replicated:maxmemory-samples");
        await_log(host, "overrides this node's file or command line");
        await_value(host, "maxmemory-samples", "7");
        eventually("the node serves", || host.client().ask("GET k") == "nil");
    }
    let mut client = hosts[2].client();
    assert!(
        client
            .ask("CONFIG UNSET maxmemory-samples hz")
            .starts_with("ERR")
    );
    expect(&mut client, &[("CONFIG UNSET maxmemory-samples", "OK")]);
    for host in &hosts {
        await_value(host, "maxmemory-samples", "6");
    }
}

#[test]
fn a_snapshot_brings_the_settings_to_a_lagging_follower() {
    let [leader, _follower, mut away] = cluster(&[
        PATIENT[0],
        PATIENT[1],
        "--holdfast-lagging-log-bytes-max",
        "0",
        "--holdfast-snapshot-generations",
        "1",
    ]);
    away.kill();
    let mut client = leader.client();
    let long = "x".repeat(100);
    expect(
        &mut client,
        &[
            ("CONFIG SET hash-max-listpack-value 200", "OK"),
            (&format!("HSET h field {long}"), "1"),
        ],
    );
    let index = client.info("raft_applied_index");
    eventually("the entry is purged", || {
        write_megabytes(&mut client, 1);
        client.ask("SAVE");
        let info = client.ask("INFO raft");
        !info.contains("raft_purged_index:-1") && client.info("raft_purged_index") > index
    });
    away.spawn(&[]);
    await_value(&away, "hash-max-listpack-value", "200");
    let mut client = away.client();
    eventually("the node serves", || client.ask("READONLY") == "OK");
    eventually("the hash is compact", || {
        client.ask("OBJECT ENCODING h") == "listpack"
    });
}

#[test]
fn a_local_value_is_reported_and_does_not_affect_replay() {
    let [leader, follower, other] = cluster(&PATIENT);
    let mut client = follower.client();
    expect(
        &mut client,
        &[
            ("CONFIG SET proto-max-bulk-len 4mb", "OK"),
            ("CONFIG SET-LOCAL proto-max-bulk-len 1mb", "OK"),
            ("SETRANGE k 2000000 x", "2000001"),
        ],
    );
    await_info(&follower, "config_local:proto-max-bulk-len");
    await_info(&follower, "config_differs_from_leader:proto-max-bulk-len");
    await_log(&follower, "settings differ from the leader's");
    expect(
        &mut client,
        &[("READONLY LINEARIZABLE", "OK"), ("STRLEN k", "2000001")],
    );

    expect(
        &mut leader.client(),
        &[("CONFIG SET proto-max-bulk-len 4mb", "OK")],
    );
    await_value(&follower, "proto-max-bulk-len", "4194304");
    await_info(&follower, "config_differs_from_leader:");
    expect(
        &mut leader.client(),
        &[("CONFIG SET-LOCAL lfu-decay-time 9", "OK")],
    );
    await_info(&other, "config_differs_from_leader:lfu-decay-time");
    assert_eq!(value(&mut other.client(), "lfu-decay-time"), "1");
}

#[test]
fn without_a_quorum_a_replicated_option_changes_only_by_set_local() {
    for survivor in [0, 1] {
        let mut hosts = cluster(&[]);
        hosts.swap(0, survivor);
        let [alone, others @ ..] = &mut hosts;
        others.iter_mut().for_each(Host::kill);
        await_info(alone, "raft_quorum:0");
        let mut client = alone.client();
        for line in [
            "CONFIG SET maxmemory-samples 7",
            "CONFIG SET tcp-keepalive 7 maxmemory-samples 7",
            "CONFIG UNSET maxmemory-samples",
        ] {
            let reply = client.ask(line);
            assert!(reply.contains("no quorum; use CONFIG SET-LOCAL"), "{reply}");
        }
        expect(
            &mut client,
            &[
                ("CONFIG GET maxmemory-samples", "[maxmemory-samples 5]"),
                ("CONFIG GET tcp-keepalive", "[tcp-keepalive 300]"),
                ("CONFIG SET tcp-keepalive 7", "OK"),
                ("CONFIG SET-LOCAL maxmemory-samples 7", "OK"),
                ("CONFIG GET maxmemory-samples", "[maxmemory-samples 7]"),
            ],
        );
    }
}

#[test]
fn requirepass_at_a_follower_changes_the_replicated_default_user() {
    let hosts = cluster(&PATIENT);
    expect(
        &mut hosts[1].client(),
        &[
            ("ACL SETUSER default -sync", "OK"),
            ("CONFIG SET requirepass secret", "OK"),
        ],
    );
    for host in &hosts {
        eventually("a password is needed", || {
            host.client().ask("GET k").starts_with("NOAUTH")
        });
        expect(&mut host.client(), &[("AUTH secret", "OK")]);
    }
}

#[test]
fn a_single_node_starts_from_its_command_line() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--maxmemory-samples", "6"]);
    expect(
        &mut client,
        &[
            ("CONFIG SET maxmemory-samples 7", "OK"),
            ("CONFIG UNSET maxmemory-samples", "OK"),
            ("CONFIG GET maxmemory-samples", "[maxmemory-samples 6]"),
            ("CONFIG SET maxmemory-samples 7", "OK"),
            ("SAVE", "OK"),
        ],
    );
    let mut client = host.start(&["--maxmemory-samples", "8"]);
    assert_eq!(value(&mut client, "maxmemory-samples"), "8");
}

#[test]
fn a_user_who_may_not_set_options_has_no_other_way() {
    let node = Node::start();
    let mut client = node.client();
    expect(&mut client, &[("ACL SETUSER default -config|set", "OK")]);
    for line in ["CONFIG SET-LOCAL maxmemory 1", "CONFIG UNSET maxmemory"] {
        assert!(
            client.ask(line).ends_with("may not run CONFIG SET"),
            "{line}"
        );
    }
}

#[test]
fn an_acl_file_from_another_server_or_editor_loads() {
    let mut host = Host::new("true");
    let users = "\u{feff}user default on nopass sanitize-payload ~* &* alldbs +@all\r\n\
                 user\tapp on >secret\t~* +@bloom\r\n";
    host.put("users.acl", users);
    expect(
        &mut host.start(&["--aclfile", "users.acl"]),
        &[("AUTH app secret", "OK"), ("BF.ADD filter a", "1")],
    );
}

#[test]
fn an_acl_file_that_is_open_or_mistyped_is_explained() {
    let mut host = Host::new("true");
    let options = ["--aclfile", "users.acl", "--requirepass", "secret"];
    host.put("users.acl", "user default on nopass +@all");
    host.start(&[&options[..], &LOGGED].concat());
    await_log(&host, "`requirepass` has no effect");
    host.put("users.acl", "user\u{a0}app on\n");
    let log = host.refusal(&options);
    assert!(log.contains("invisible character U+00A0"), "{log}");
}

#[test]
fn errors_in_options_and_users_are_reported_together() {
    let mut host = Host::new("true");
    host.put(
        "a.conf",
        "hz x\nuser a on db=x\nnosuch 1\nuser b +@nosuch\n",
    );
    let log = host.refusal(&["a.conf"]);
    for part in [
        "a.conf:1: hz",
        "a.conf:2: user 'a': 'db=x': Syntax error",
        "a.conf:3: nosuch",
        "a.conf:4: user 'b': '+@nosuch'",
    ] {
        assert!(log.contains(part), "{part}: {log}");
    }
}

#[test]
fn a_mistyped_user_line_does_not_show_its_password() {
    let mut host = Host::new("true");
    let rules = [
        "a s3cret",
        "b > -secret",
        "c (>s3cret",
        "d #s3cret",
        "e <s3cret",
        ">s3cret x",
        "f (~x >s3cret)",
    ];
    let lines = rules.map(|it| format!("user {it}\n")).concat();
    host.put("users", &lines);
    for arguments in [&["users"][..], &["--aclfile", "users"]] {
        let log = host.refusal(arguments);
        assert_eq!(log.matches("(rule ").count(), rules.len(), "{log}");
        assert!(!log.contains("cret"), "{log}");
    }
}
