//! A node with data warns when it starts in another compatibility mode than it last ran in.
//! `tests/release` has the directories of releases that did not record their mode.

use std::fs;

use crate::harness::{Client, Host, cluster, eventually, expect};

const ADD_PRICE: &str = "EVAL \"return redis.call('sadd', KEYS[1], 19.99)\" 1 prices";
const SEVEN: &[&str] = &[];
const EIGHT: &[&str] = &["--holdfast-compatibility", "8"];

/// Restarts a node, and returns what it logs about its mode until it serves.
fn restart(host: &mut Host, options: &[&str]) -> Vec<String> {
    host.kill();
    host.put("server.log", "");
    host.spawn(&[options, &["--logfile", "server.log"]].concat());
    let mut client = host.client();
    eventually("it serves", || client.ask("DEL absent") == "0");
    eventually("it has applied the log", || {
        client.info("raft_applied_index") == client.info("raft_last_log_index")
    });
    assert_eq!(client.ask("SAVE"), "OK");
    await_markers(&mut client);
    // Another thread writes the log. Once this warning is there, so is everything before it.
    assert_eq!(client.ask("CONFIG SET appendfsync no"), "OK");
    host.await_log("appendfsync");
    let log = host.log();
    let lines = log.lines().filter(|line| line.contains("member 19.99"));
    lines.map(str::to_owned).collect()
}

/// The file thread records the mode. This command waits for that thread, to load no certificate.
fn await_markers(client: &mut Client) {
    assert_eq!(client.ask("CONFIG SET tls-auth-clients yes"), "OK");
}

fn assert_silent(lines: &[String]) {
    assert!(lines.is_empty(), "{lines:?}");
}

fn assert_warns(lines: &[String], before: u8, now: u8) {
    let change = format!("last ran with holdfast-compatibility {before}, and now has {now}");
    assert!(
        matches!(lines, [line] if line.contains("WARN") && line.contains(&change)),
        "{lines:?}"
    );
}

#[test]
fn a_start_in_another_mode_warns_once_and_the_risk_is_real() {
    let mut host = Host::new("true");
    assert_silent(&restart(&mut host, SEVEN));
    assert_eq!(host.client().ask(ADD_PRICE), "1");
    assert_silent(&restart(&mut host, SEVEN));
    assert_eq!(host.client().ask(ADD_PRICE), "0");
    assert_warns(&restart(&mut host, EIGHT), 7, 8);
    assert_eq!(host.client().ask(ADD_PRICE), "1");
    assert_silent(&restart(&mut host, EIGHT));
    assert_warns(&restart(&mut host, SEVEN), 8, 7);
}

#[test]
fn a_node_without_keys_changes_its_mode_silently() {
    let mut host = Host::new("true");
    assert_silent(&restart(&mut host, SEVEN));
    assert_silent(&restart(&mut host, EIGHT));
    assert_eq!(host.client().ask(ADD_PRICE), "1");
    assert_silent(&restart(&mut host, EIGHT));
}

#[test]
fn a_restart_that_undoes_config_set_warns() {
    let mut host = Host::new("true");
    let mut client = host.start(SEVEN);
    assert_eq!(client.ask(ADD_PRICE), "1");
    assert_eq!(client.ask("CONFIG SET holdfast-compatibility 8"), "OK");
    await_markers(&mut client);
    assert_warns(&restart(&mut host, SEVEN), 8, 7);
}

#[test]
fn an_export_does_not_count_as_a_run() {
    let mut host = Host::new("true");
    assert_eq!(host.start(EIGHT).ask(ADD_PRICE), "1");
    await_markers(&mut host.client());
    host.kill();
    let export = host.command(&["--export", "out.rdb"]).output();
    assert!(export.expect("it runs").status.success());
    assert_silent(&restart(&mut host, EIGHT));
}

#[test]
fn a_mode_that_cannot_be_recorded_does_not_stop_the_node() {
    let mut host = Host::new("true");
    assert_eq!(host.start(SEVEN).ask(ADD_PRICE), "1");
    await_markers(&mut host.client());
    let marker = host.path("data/compatibility-7");
    fs::remove_file(&marker).expect("it exists");
    fs::create_dir(&marker).expect("created");
    assert_warns(&restart(&mut host, EIGHT), 7, 8);
    host.await_log("cannot record the compatibility mode");
}

#[test]
fn a_member_compares_the_mode_that_it_has_after_replay() {
    let [_first, mut second, mut member] = cluster(&[]);
    // The other two are a quorum, and the member warns only if its own log has a key.
    expect(&mut member.client(), &[(ADD_PRICE, "1"), ("WAIT 2 0", "2")]);
    assert_silent(&restart(&mut member, SEVEN));
    assert_warns(&restart(&mut member, EIGHT), 7, 8);
    // The quorum now needs the member, so the setting is in its log when it is killed.
    second.kill();
    let mut client = member.client();
    eventually("it serves", || client.ask("DEL absent") == "0");
    assert_eq!(client.ask("CONFIG SET holdfast-compatibility 8"), "OK");
    await_markers(&mut client);
    // The replicated value overrides the options: first from the log, and then from a snapshot.
    for _ in 0..2 {
        assert_silent(&restart(&mut member, SEVEN));
    }
    let mut client = member.client();
    let local = client.ask("CONFIG SET-LOCAL holdfast-compatibility 7");
    assert_eq!(local, "OK");
    await_markers(&mut client);
    assert_warns(&restart(&mut member, SEVEN), 7, 8);
}
