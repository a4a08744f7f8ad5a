//! The INFO fields that Redis added after 7.0, and those of Valkey.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::harness::{Client, Node, eventually, expect, number_in};

fn field(client: &mut Client, name: &str) -> String {
    let info = client.ask("INFO everything");
    let mut fields = info.lines().filter_map(|line| line.split_once(':'));
    let (_, value) = fields.find(|field| field.0 == name).expect("INFO has it");
    value.to_owned()
}

#[test]
fn subscribers_watchers_and_awaited_keys_are_counted() {
    let node = Node::start();
    let [mut admin, mut one, mut two, mut subscriber] = [(); 4].map(|()| node.client());
    let counts = |client: &mut Client| {
        let info = client.ask("INFO clients");
        [
            "pubsub_clients",
            "watching_clients",
            "total_watched_keys",
            "total_blocking_keys",
            "total_blocking_keys_on_nokey",
        ]
        .map(|name| number_in(&info, name))
    };
    assert_eq!(counts(&mut admin), [0; 5]);
    expect(&mut admin, &[("XGROUP CREATE s g $ MKSTREAM", "OK")]);
    expect(&mut subscriber, &[("SSUBSCRIBE c", "[ssubscribe c 1]")]);
    expect(&mut one, &[("WATCH a b", "OK")]);
    expect(&mut two, &[("WATCH b c", "OK")]);
    one.tell("BLPOP x y z 0");
    two.tell("XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    eventually("both block", || counts(&mut admin) == [1, 2, 3, 4, 1]);
    drop((one, two, subscriber));
    eventually("all are gone", || counts(&mut admin) == [0; 5]);
    eventually("it is the only active client", || {
        admin.info("active_clients") == 1
    });
}

#[test]
fn a_pause_is_shown_until_it_ends() {
    let node = Node::start();
    let mut client = node.client();
    let pause =
        |client: &mut Client| ["paused_reason", "paused_actions"].map(|it| field(client, it));
    expect(&mut client, &[("CLIENT PAUSE 86400000 WRITE", "OK")]);
    assert_eq!(pause(&mut client), ["client_pause", "write"]);
    assert!((1..=86_400_000).contains(&client.info("paused_timeout_milliseconds")));
    expect(&mut client, &[("CLIENT UNPAUSE", "OK")]);
    assert_eq!(pause(&mut client), ["none", "none"]);
    assert_eq!(client.info("paused_timeout_milliseconds"), 0);
}

#[test]
fn active_expiry_is_counted_apart_from_lazy_expiry() {
    let node = Node::start_with(&["--enable-debug-command", "yes"]);
    let mut client = node.client();
    expect(
        &mut client,
        &[
            ("DEBUG SET-ACTIVE-EXPIRE 0", "OK"),
            ("SET lazy 1 PX 1", "OK"),
        ],
    );
    eventually("the key expires", || client.ask("GET lazy") == "nil");
    expect(
        &mut client,
        &[
            ("SET active 1 PX 1", "OK"),
            ("HSETEX h PX 1 FIELDS 2 a 1 b 2", "1"),
            ("DEBUG SET-ACTIVE-EXPIRE 1", "OK"),
        ],
    );
    let names = [
        "expired_keys",
        "expired_keys_active",
        "expired_fields",
        "expired_subkeys_active",
    ];
    eventually("all expire", || {
        names.map(|it| client.info(it)) == [2, 1, 2, 2]
    });
    expect(&mut client, &[("CONFIG RESETSTAT", "OK")]);
    assert_eq!(names.map(|name| client.info(name)), [0; 4]);
}

#[test]
fn hashes_with_field_ttls_are_counted() {
    let node = Node::start();
    let mut client = node.client();
    for (line, reply, hashes) in [
        ("HSET a f 1 g 2 h 3", "3", 0),
        ("HEXPIRE a 86400 FIELDS 2 f g", "[1 1]", 1),
        ("HPERSIST a FIELDS 1 f", "[1]", 1),
        ("HDEL a g", "1", 0),
        ("HEXPIRE a 86400 FIELDS 1 f", "[1]", 1),
        ("HSET a f 2", "0", 0),
        ("HEXPIRE a 86400 FIELDS 1 f", "[1]", 1),
        ("HGETDEL a FIELDS 1 f", "[2]", 0),
    ] {
        assert_eq!(client.ask(line), reply, "{line}");
        let wanted = format!("keys=1,expires=0,avg_ttl=0,subexpiry={hashes}");
        assert_eq!(field(&mut client, "db0"), wanted, "{line}");
    }
}

#[test]
fn connections_closed_by_a_buffer_limit_are_counted() {
    let node = Node::start_with(&["--client-query-buffer-limit", "1mb"]);
    let [mut admin, mut reader, mut writer] = [(); 3].map(|()| node.client());
    let counts = |client: &mut Client| {
        ["query", "output"]
            .map(|it| client.info(&format!("client_{it}_buffer_limit_disconnections")))
    };
    writer.tell_if_open(&format!("*1\r\n$4000000\r\n{}", "x".repeat(2 << 20)));
    eventually("the writer is closed", || counts(&mut admin) == [1, 0]);
    expect(
        &mut admin,
        &[
            ("SETRANGE big 7999999 x", "8000000"),
            (
                "CONFIG SET client-output-buffer-limit \"normal 1mb 0 0\"",
                "OK",
            ),
        ],
    );
    reader.tell("GET big");
    eventually("the reader is closed", || counts(&mut admin) == [1, 1]);
}

#[test]
fn scripts_dropped_from_the_cache_are_counted() {
    let node = Node::start();
    let mut client = node.client();
    for number in 0..503 {
        let line = format!("EVAL \"return {number}\" 0");
        assert_eq!(client.ask(&line), number.to_string());
    }
    assert_eq!(client.info("evicted_scripts"), 3);
    assert!(client.info("engines_total_used_memory") > 0);
    assert!(client.ask("MEMORY STATS").contains(" script.VMs "));
}

#[test]
fn the_socket_the_peak_and_pipelines_are_described() {
    let started = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a time");
    let node = Node::start();
    let mut client = node.client();
    assert!(field(&mut client, "listener1").starts_with("name=unix,bind="));
    assert!(!client.ask("INFO server").contains("listener0"));
    assert!(client.info("used_memory_peak_time") as u64 >= started.as_secs());
    expect(&mut client, &[("CONFIG RESETSTAT", "OK"), ("PING", "PONG")]);
    let info = client.ask("INFO stats");
    let names = ["avg_pipeline_length_sum", "avg_pipeline_length_cnt"];
    assert_eq!(names.map(|name| number_in(&info, name)), [2, 2]);
    assert_eq!(field(&mut client, "tls_server_cert_serial"), "none");
}

#[test]
fn the_built_in_modules_are_listed_in_mode_8() {
    let node = Node::start();
    let mut client = node.client();
    assert_eq!(client.ask("INFO modules"), "# Modules\r\n");
    expect(
        &mut client,
        &[("CONFIG SET holdfast-compatibility 8", "OK")],
    );
    assert!(field(&mut client, "module").starts_with("name=ReJSON,ver=8"));
}
