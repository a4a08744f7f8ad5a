//! `--accept-data-loss` keeps every write that continues an intact snapshot.

use std::fs;

use super::skipped_log::damage;
use crate::harness::{Client, Host, eventually, expect, names_in, write_megabytes};

const ACCEPT: [&str; 1] = ["--accept-data-loss"];

/// A node whose snapshot has a balance of 100, and whose log then raises it to 150.
fn saved_then_raised(fill: impl Fn(&mut Client)) -> Host {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    fill(&mut client);
    let lines = ["SET old covered-write", "SET balance 100", "SAVE"];
    expect(&mut client, &lines.map(|it| (it, "OK")));
    for balance in 101..=150 {
        assert_eq!(client.ask("INCR balance"), balance.to_string());
    }
    host
}

fn expect_whole(host: &mut Host) {
    host.refusal(&[]);
    let wanted = [("INCR balance", "151"), ("GET old", "covered-write")];
    expect(&mut host.start(&ACCEPT), &wanted);
    expect(
        &mut host.start(&[]),
        &[("GET balance", "151"), ("SAVE", "OK")],
    );
    assert!(host.path("data/wal.lost-1").is_dir());
}

fn change_segment(host: &Host, number: u64, change: impl Fn(&mut Vec<u8>)) {
    let path = host.path(&format!("data/wal/{number:016x}.seg"));
    let mut bytes = fs::read(&path).expect("a segment");
    change(&mut bytes);
    fs::write(path, bytes).expect("written");
}

fn damage_newest_snapshot(host: &Host) {
    let snapshots = crate::harness::files_with(&host.path("data"), "snapshot-");
    let path = snapshots.iter().max().expect("a snapshot");
    let mut newest = fs::read(path).expect("a snapshot");
    newest.truncate(newest.len() - 20);
    fs::write(path, newest).expect("written");
}

#[test]
fn damage_that_the_snapshot_covers_costs_no_later_write() {
    let damages: [fn(&Host); 5] = [
        |host| damage(host, "data/wal", ".seg", b"covered-write"),
        |host| change_segment(host, 1, |bytes| bytes[..8192].fill(0)),
        |host| change_segment(host, 2, |bytes| bytes[..4096].fill(0)),
        |host| change_segment(host, 1, |bytes| bytes.truncate(100_000)),
        |host| fs::remove_file(host.path("data/wal/0000000000000002.seg")).expect("removed"),
    ];
    for damage in damages {
        let mut host = saved_then_raised(|client| write_megabytes(client, 2));
        host.kill();
        damage(&host);
        expect_whole(&mut host);
    }
}

#[test]
fn an_older_snapshot_is_continued_past_damage_that_it_covers() {
    let mut host = saved_then_raised(|_| {});
    expect(&mut host.client(), &[("SAVE", "OK")]);
    host.kill();
    damage(&host, "data/wal", ".seg", b"covered-write");
    damage_newest_snapshot(&host);
    expect_whole(&mut host);
}

#[test]
fn a_damaged_log_is_truncated_and_replaces_the_only_snapshot_if_that_is_damaged() {
    let mut host = saved_then_raised(|_| {});
    let lines = ["SET new uncovered", "SET balance 0"];
    expect(&mut host.client(), &lines.map(|it| (it, "OK")));
    host.kill();
    damage(&host, "data/wal", ".seg", b"uncovered");
    damage_newest_snapshot(&host);
    host.refusal(&[]);
    let wanted = [
        ("INCR balance", "151"),
        ("GET old", "covered-write"),
        ("EXISTS new", "0"),
    ];
    expect(&mut host.start(&ACCEPT), &wanted);
    assert!(host.path("data/dump.rdb.lost-1").is_file());
    expect(&mut host.start(&[]), &[("GET balance", "151")]);
}

#[test]
fn a_missing_log_does_not_replace_a_damaged_snapshot() {
    let mut host = saved_then_raised(|_| {});
    host.kill();
    fs::remove_dir_all(host.path("data/wal")).expect("removed");
    damage_newest_snapshot(&host);
    let log = host.refusal(&ACCEPT);
    assert!(log.contains("no intact snapshot or log"), "{log}");
    assert!(host.path("data/dump.rdb").is_file());
}

#[test]
fn later_damage_still_ends_the_log() {
    let mut host = saved_then_raised(|_| {});
    let lines = ["SET new uncovered", "SET balance 0"];
    expect(&mut host.client(), &lines.map(|it| (it, "OK")));
    host.kill();
    damage(&host, "data/wal", ".seg", b"covered");
    expect_whole(&mut host);
    expect(&mut host.client(), &[("EXISTS new", "0")]);
}

#[test]
fn a_replacement_of_the_log_that_was_interrupted_is_finished() {
    let mut host = saved_then_raised(|_| {});
    host.kill();
    damage(&host, "data/wal", ".seg", b"covered-write");
    host.start(&ACCEPT);
    host.kill();
    fs::rename(host.path("data/wal"), host.path("data/wal.salvaged")).expect("renamed");
    expect_whole(&mut host);
}

#[test]
fn a_new_log_of_several_segments_does_not_continue_the_old_history() {
    let mut host = saved_then_raised(|client| {
        write_megabytes(client, 1);
        expect(client, &[("SAVE", "OK")]);
    });
    write_megabytes(&mut host.client(), 3);
    let history = host.path("data/history");
    let folder = history.join(&names_in(&history)[0]);
    let is_archived = || names_in(&folder).iter().any(|it| it.ends_with(".zst"));
    eventually("a segment is archived", is_archived);
    host.kill();
    damage(&host, "data/wal", ".seg", b"covered-write");
    expect_whole(&mut host);
    assert!(history.join("lost-1").is_dir());
}
