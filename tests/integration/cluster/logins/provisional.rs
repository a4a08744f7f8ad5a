//! What a login changes on a node that cannot check it stays only if it turns out to be valid.

use std::fs;

use rustix::process::Signal;

use super::{NOAUTH, OPTIONS, accepts, isolate, logged_in};
use crate::cluster::self_repair::repairing_cluster;
use crate::harness::{Client, Host, cluster, eventually, expect, signal};

const UNDO_LOG: &str = "node.conf.provisional";

fn resume(hosts: [&Host; 2]) {
    for host in hosts {
        signal(host, Signal::CONT);
    }
}

fn expect_ok(client: &mut Client, lines: &[&str]) {
    for line in lines {
        expect(client, &[(line, "OK")]);
    }
}

fn expect_values(client: &mut Client, values: &[(&str, &str)]) {
    for (name, value) in values {
        let found = client.ask(&format!("CONFIG GET {name}"));
        assert_eq!(found, format!("[{name} {value}]"));
    }
}

fn add_config_file(host: &mut Host) {
    host.put("node.conf", "timeout 500\n");
    host.options.insert(0, "node.conf".to_owned());
}

/// The configuration file, once it has no provisional value.
fn judged_file(host: &Host) -> String {
    eventually("the check", || !host.path(UNDO_LOG).exists());
    fs::read_to_string(host.path("node.conf")).expect("the file")
}

/// A cluster with the shared password `word`, and a client without it at the second node. That has
/// lost its disk, and the others are stopped.
fn with_empty_node() -> ([Host; 3], Client) {
    let [leader, mut empty, other] = repairing_cluster(&OPTIONS[..2]);
    expect_ok(&mut leader.client(), &["CONFIG SET requirepass word"]);
    assert!(accepts(&other, "word"));
    empty.kill();
    fs::remove_dir_all(empty.path("data")).expect("the directory");
    add_config_file(&mut empty);
    isolate(&mut empty, [&leader, &other], "default any");
    let client = empty.client();
    ([leader, empty, other], client)
}

fn await_repair(host: &Host) -> Client {
    eventually("the node serves with the cluster's password", || {
        let mut client = host.client();
        client.ask("AUTH word") == "OK" && client.ask("GET balance") == "one-hundred"
    });
    logged_in(host, "word")
}

#[test]
fn a_password_that_a_stranger_gives_an_empty_node_ends_with_all_that_it_allowed() {
    let ([leader, empty, other], mut stranger) = with_empty_node();
    expect_ok(&mut stranger, &["CONFIG SET requirepass mine"]);
    let mut second = logged_in(&empty, "mine");
    expect_ok(
        &mut second,
        &["CONFIG SET-LOCAL timeout 900 maxmemory-samples 9"],
    );
    resume([&leader, &other]);
    let mut operator = await_repair(&empty);
    assert!(!accepts(&empty, "mine"));
    for client in [&mut stranger, &mut second] {
        expect(client, &[("GET balance", NOAUTH)]);
    }
    expect_values(
        &mut operator,
        &[("timeout", "500"), ("maxmemory-samples", "5")],
    );
}

#[test]
fn a_rewrite_and_a_restart_do_not_keep_a_strangers_password() {
    let ([leader, mut empty, other], mut stranger) = with_empty_node();
    let changes = [
        "CONFIG SET-LOCAL maxmemory-policy allkeys-lru",
        "CONFIG SET requirepass strangers",
        "CONFIG REWRITE",
    ];
    expect_ok(&mut stranger, &changes);
    empty.spawn(&[]);
    expect(&mut empty.client(), &[("ECHO open", NOAUTH)]);
    resume([&leader, &other]);
    let file = judged_file(&empty);
    assert!(
        !file.contains("strangers") && !file.contains("allkeys"),
        "{file}"
    );
    expect_values(
        &mut await_repair(&empty),
        &[("maxmemory-policy", "noeviction")],
    );
    assert!(!accepts(&empty, "strangers"));
}

#[test]
fn an_empty_node_keeps_the_clusters_own_password_and_the_changes_made_with_it() {
    let ([leader, empty, other], mut operator) = with_empty_node();
    let set = [
        "CONFIG SET requirepass word",
        "AUTH word",
        "CONFIG SET timeout 900",
        "CONFIG REWRITE",
    ];
    expect_ok(&mut operator, &set);
    resume([&leader, &other]);
    assert!(judged_file(&empty).contains("timeout 900"));
    expect_values(
        &mut await_repair(&empty),
        &[("requirepass", "word"), ("timeout", "900")],
    );
}

#[test]
fn the_changes_of_revoked_logins_are_undone_and_an_operators_stay() {
    let [leader, mut alone, other] = cluster(&OPTIONS);
    let mut admin = leader.client();
    for user in ["leaver", "demoted", "operator"] {
        expect_ok(
            &mut admin,
            &[&format!("ACL SETUSER {user} on >word ~* +@all")],
        );
    }
    expect_ok(&mut logged_in(&alone, "operator word"), &["SAVE"]);
    alone.kill();
    expect_ok(
        &mut admin,
        &[
            "ACL SETUSER leaver resetpass >new",
            "ACL SETUSER demoted -config",
        ],
    );
    add_config_file(&mut alone);
    let mut operator = isolate(&mut alone, [&leader, &other], "operator word");
    expect_ok(
        &mut operator,
        &["CONFIG SET-LOCAL maxmemory-samples 7 lfu-log-factor 7"],
    );
    let changes = [
        "CONFIG SET-LOCAL maxmemory-policy allkeys-random maxmemory-samples 8 timeout 800",
        "CONFIG SET-LOCAL lfu-log-factor 10",
        "CONFIG REWRITE",
    ];
    let mut leaver = logged_in(&alone, "leaver word");
    expect_ok(&mut leaver, &changes);
    expect_ok(
        &mut logged_in(&alone, "demoted word"),
        &["CONFIG SET tcp-keepalive 8"],
    );
    expect_ok(&mut operator, &["CONFIG SET timeout 700"]);
    expect_ok(&mut leaver, &["CLIENT PAUSE 9000000 WRITE"]);

    resume([&leader, &other]);
    let file = judged_file(&alone);
    assert!(
        file.contains("timeout 500") && !file.contains("allkeys"),
        "{file}"
    );
    let values = [
        ("maxmemory-policy", "noeviction"),
        ("maxmemory-samples", "7"),
        ("lfu-log-factor", "7"),
        ("tcp-keepalive", "300"),
        ("timeout", "700"),
    ];
    expect_values(&mut operator, &values);
    assert!(operator.ask("INFO").contains("paused_actions:none"));
}
