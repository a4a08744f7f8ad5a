//! An empty database forms only if every founder has found nothing to restore.

use std::fs;

use crate::harness::{Host, eventually, expect};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
const LOCATION: [&str; 2] = ["--holdfast-backup-location", "store/backup"];
const BACKUP_FILE: &str = "store/backup/holdfast-backup";

fn expect_wait_for_import(hosts: &[Host]) {
    eventually("a leader waits for the import", || {
        let waits = |host: &Host| host.log().contains("serves nothing until its import");
        for host in hosts {
            assert_ne!(host.client().ask("SET k v"), "OK");
        }
        hosts.iter().any(waits)
    });
}

fn start_all(hosts: &mut [Host], flags: &[&str]) {
    hosts.iter_mut().for_each(Host::kill);
    for host in hosts {
        host.spawn(flags);
        host.client();
    }
}

#[test]
fn only_the_bootstrap_waits_for_an_unavailable_backup_location() {
    let mut hosts = Host::members("true", &[LOCATION, LOGGED].concat());
    hosts[2].put("store", "not a directory");
    start_all(&mut hosts, &[]);
    hosts[0].await_log("node 3 cannot tell yet whether a backup exists");
    fs::remove_file(hosts[2].path("store")).expect("removed");
    eventually("it serves", || hosts[2].client().ask("SET k v") == "OK");

    let host = &mut hosts[2];
    host.kill();
    host.put("store", "not a directory");
    host.spawn(&[]);
    eventually("it serves again", || host.client().ask("GET k") == "v");
}

#[test]
fn one_founder_that_finds_a_backup_makes_all_wait() {
    let mut hosts = Host::members("true", &LOGGED);
    hosts[2].put(BACKUP_FILE, "");
    hosts[2].options.extend(LOCATION.map(String::from));
    start_all(&mut hosts, &[]);
    expect_wait_for_import(&hosts);
}

#[test]
fn a_start_with_rejoin_does_not_end_the_search_for_a_backup() {
    let mut hosts = Host::members("true", &[LOCATION, LOGGED].concat());
    hosts.iter().for_each(|host| host.put(BACKUP_FILE, ""));
    start_all(&mut hosts, &["--rejoin"]);
    start_all(&mut hosts, &[]);
    expect_wait_for_import(&hosts);
}

#[test]
fn nodes_that_have_all_set_their_data_aside_form_no_empty_database() {
    let mut hosts = Host::bootstrap(&LOGGED);
    eventually("it serves", || hosts[0].client().ask("SET k v") == "OK");
    start_all(&mut hosts, &["--rejoin"]);
    start_all(&mut hosts, &[]);
    expect_wait_for_import(&hosts);
}

#[test]
fn a_single_node_looks_for_its_backup_until_it_has_served() {
    let mut host = Host::new("true");
    host.put(BACKUP_FILE, "");
    let expect_refusal = |host: &mut Host| {
        let log = host.refusal(&LOCATION);
        assert!(log.contains("has a backup"), "{log}");
    };
    host.refusal(&["--force-new-cluster"]);
    expect_refusal(&mut host);
    let [closed] = crate::harness::free_ports();
    let replica = ["--replicaof", "127.0.0.1", &closed.to_string()];
    host.spawn(&replica);
    eventually("it follows", || host.path("data/replica-of").exists());
    // A crash before that marker is written leaves a node that has not served.
    host.kill();
    fs::remove_file(host.path("data/replica-of")).expect("removed");
    expect_refusal(&mut host);

    host.spawn(&replica);
    eventually("it is promoted", || {
        let mut client = host.client();
        client.ask("REPLICAOF NO ONE") == "OK" && client.ask("SET k v") == "OK"
    });
    expect(&mut host.start(&LOCATION), &[("GET k", "v")]);
}

#[test]
fn a_failed_start_with_force_does_not_make_a_rejoined_directory_new() {
    let mut hosts = Host::cluster("true", &[]);
    eventually("it serves", || hosts[0].client().ask("SET k v") == "OK");
    hosts.iter_mut().for_each(Host::kill);
    let host = &mut hosts[0];
    // What a member has whose last start had `--rejoin`.
    host.put("data/rejoined", "");
    host.put(BACKUP_FILE, "");
    let position = |option: &str| host.options.iter().position(|it| it == option);
    let socket = position("socket").expect("a socket");
    let cluster = position("--cluster").expect("a member");
    host.options.drain(cluster..cluster + 2);
    host.options.extend(LOCATION.map(String::from));

    host.options[socket].insert_str(0, "missing/");
    let log = host.refusal(&["--force-new-cluster"]);
    assert!(log.contains("cannot listen"), "{log}");
    "socket".clone_into(&mut host.options[socket]);
    let mut client = host.start(&["--force-new-cluster"]);
    eventually("it serves alone", || client.ask("SET k w") == "OK");
}
