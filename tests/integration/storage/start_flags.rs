//! A flag for one start does no harm if it is left in place.

use std::fs;
use std::net::TcpListener;

use super::skipped_log::damage;
use crate::harness::{Client, Host, eventually, expect, names_in};

const IMPORT: [&str; 2] = ["--import", "saved.rdb"];
const ACCEPT: [&str; 1] = ["--accept-data-loss"];

/// Starts the node, and waits until any import has ended.
fn serving(host: &mut Host, flags: &[&str]) -> Client {
    let mut client = host.start(flags);
    eventually("it serves", || client.ask("EXISTS nothing") == "0");
    client
}

/// Writes `key`, stops the node, and damages that write in its log.
fn write_and_damage(host: &mut Host, key: &str) {
    let mut client = host.client();
    assert_eq!(client.ask(&format!("SET {key} to-be-damaged")), "OK");
    assert_eq!(client.ask("SET later 1"), "OK");
    host.kill();
    damage(host, "data/wal", ".seg", b"to-be-damaged");
}

#[test]
fn a_leftover_import_neither_refills_a_single_node_nor_stops_it() {
    let mut host = Host::new("true");
    let lines = ["SET session 1", "ACL SETUSER fired on", "SAVE"];
    expect(&mut host.start(&[]), &lines.map(|it| (it, "OK")));
    host.kill();
    fs::rename(host.path("data/dump.rdb"), host.path("saved.rdb")).expect("moved");
    fs::remove_dir_all(host.path("data")).expect("removed");
    expect(&mut serving(&mut host, &IMPORT), &[("INCR session", "2")]);

    let changes = [
        ("GET session", "2"),
        ("FLUSHALL", "OK"),
        ("ACL DELUSER fired", "1"),
    ];
    expect(&mut serving(&mut host, &IMPORT), &changes);
    host.kill();
    let exported = host.command(&["--export", "out.rdb"]).output();
    assert!(exported.expect("it runs").status.success());
    let unchanged = [("DBSIZE", "0"), ("ACL USERS", "[default]")];
    expect(&mut serving(&mut host, &IMPORT), &unchanged);

    fs::rename(host.path("saved.rdb"), host.path("other.rdb")).expect("moved");
    let respelled = ["--import", "./saved.rdb"];
    expect(&mut serving(&mut host, &respelled), &[("SET a 1", "OK")]);
    let log = host.refusal(&["--import", "other.rdb"]);
    assert!(log.contains("holds data already"), "{log}");
}

#[test]
fn a_leftover_acceptance_of_data_loss_does_not_cover_the_next_damage() {
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[("SET kept 1", "OK")]);
    write_and_damage(&mut host, "first");
    expect(&mut serving(&mut host, &ACCEPT), &[("KEYS *", "[kept]")]);
    serving(&mut host, &ACCEPT);
    write_and_damage(&mut host, "second");
    for _ in 0..2 {
        let log = host.refusal(&ACCEPT);
        assert!(log.contains("start once without it, then with it"), "{log}");
    }
    host.refusal(&[]);
    expect(&mut serving(&mut host, &ACCEPT), &[("KEYS *", "[kept]")]);
}

#[test]
fn a_leftover_force_reports_no_second_recovery_of_a_single_node() {
    let mut host = Host::new("true");
    expect(
        &mut host.start(&[]),
        &[("CHANGES CREATE feed PREFIX a", "OK")],
    );
    let times = [(); 2].map(|()| {
        let mut client = serving(&mut host, &["--force-new-cluster"]);
        assert_eq!(client.ask("SET a 1"), "OK");
        eventually("it is logged", || !host.path("data/rewound").exists());
        client.info("changes_recovered_at_ms")
    });
    assert_ne!(times[0], 0);
    assert_eq!(times[0], times[1]);
}

#[test]
fn a_refused_start_does_not_arm_a_leftover_rejoin() {
    let [_leader, _follower, mut host] = Host::cluster("true", &[]);
    eventually("it is a member", || host.client().ask("SET k v") == "OK");
    let log = host.refusal(&["--rejoin", "--force-new-cluster"]);
    assert!(log.contains("start with only one of them"), "{log}");
    host.put("data/rejoined", "");
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port().to_string();
    let log = host.refusal(&["--sentinel-port", &port]);
    assert!(log.contains("cannot listen"), "{log}");
    host.spawn(&["--rejoin"]);
    eventually("it has its data", || host.client().ask("GET k") == "v");
    let names = names_in(&host.path("data"));
    assert!(!names.iter().any(|it| it.starts_with("set-aside")));
}

#[test]
fn a_refused_start_creates_no_directory() {
    let mut host = Host::new("true");
    host.put("backup/holdfast-backup", "");
    for (flags, reason) in [
        (
            &["--holdfast-backup-location", "backup"][..],
            "has a backup",
        ),
        (&IMPORT, "cannot read saved.rdb"),
        (&["--force-new-cluster"], "the log is empty"),
    ] {
        let log = host.refusal(flags);
        assert!(log.contains(reason), "{log}");
        assert!(!host.path("data").exists(), "{flags:?}");
    }
}

#[test]
fn a_damaged_identity_names_the_remedies_of_the_runbook() {
    let mut host = Host::new("true");
    expect(&mut host.start(&[]), &[("SET k v", "OK"), ("SAVE", "OK")]);
    host.kill();
    let path = host.path("data/identity");
    let copy = fs::read(&path).expect("read");
    let mut expect_remedies = |problem: &str| {
        let log = host.refusal(&[]);
        for part in [problem, "a copy of that file alone", "--rejoin"] {
            assert!(log.contains(part), "{log}");
        }
    };
    fs::write(&path, [0xff; 100]).expect("written");
    expect_remedies("identity is damaged");
    fs::remove_file(&path).expect("removed");
    expect_remedies("no identity file");
    fs::write(&path, copy).expect("written");
    expect(&mut host.start(&[]), &[("GET k", "v")]);
}
