//! Files that another process deletes or replaces while the node runs.

use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::{Client, Host, cluster, eventually, expect, files_with, flip};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];

/// Writes `count` keys of 400 kB, of which a segment holds fewer than three.
fn fill(client: &mut Client, prefix: &str, count: usize) {
    // No compression would shrink the log much.
    let noise = (0..6_250_u32).map(|it| format!("{:08x}", crc32fast::hash(&it.to_le_bytes())));
    let noise = String::from_iter(noise);
    for number in 0..count {
        for step in 1..=8 {
            let reply = client.ask(&format!("APPEND {prefix}{number} {noise}"));
            assert_eq!(reply, (step * noise.len()).to_string());
        }
    }
}

fn segments(data: &Path) -> Vec<PathBuf> {
    let mut found = files_with(&data.join("wal"), ".seg");
    found.retain(|it| it.extension().is_some_and(|it| it == "seg"));
    found
}

fn snapshots(data: &Path) -> Vec<PathBuf> {
    files_with(data, "snapshot-0")
}

/// The node may be renaming or removing some of them.
fn remove(paths: &[PathBuf]) {
    for path in paths {
        eventually("it is gone", || {
            drop(fs::remove_file(path).or_else(|_| fs::remove_dir_all(path)));
            !path.exists()
        });
    }
}

/// Puts a file with the same owner in the place of another.
fn replace(host: &Host, path: &Path, bytes: &[u8]) {
    host.put("replacement", "");
    fs::write(host.path("replacement"), bytes).expect("written");
    fs::rename(host.path("replacement"), path).expect("renamed");
}

type Loss = (&'static str, fn(&Host, &Path));

const LOSSES: [Loss; 10] = [
    ("a segment", |_, data| remove(&segments(data)[2..3])),
    ("a spare", |_, data| {
        let all = segments(data);
        remove(&all[all.len() - 2..][..1]);
    }),
    ("all segments", |_, data| remove(&segments(data))),
    ("the log's directory", |_, data| remove(&[data.join("wal")])),
    ("copies of the segments", |host, data| {
        for path in segments(data) {
            replace(host, &path, &fs::read(&path).expect("a segment"));
        }
    }),
    ("the snapshots", |_, data| {
        remove(&files_with(data, ".rdb"));
    }),
    ("another snapshot", |host, data| {
        let other = fs::read(host.path("first.rdb")).expect("a snapshot");
        remove(&[data.join("dump.rdb")]);
        replace(host, &snapshots(data).pop().expect("a snapshot"), &other);
    }),
    ("the identity", |_, data| remove(&[data.join("identity")])),
    ("a damaged identity", |_, data| {
        flip(&data.join("identity"), |bytes| bytes.len() / 2);
    }),
    ("all files", |_, data| remove(&files_with(data, ""))),
];

/// A node with 9 keys, most of them only in its log, after the loss.
fn node_after((_, lose): Loss) -> Host {
    let mut host = Host::new("true");
    let mut client = host.start(&[LOGGED, ["--holdfast-snapshot-generations", "1"]].concat());
    expect(&mut client, &[("SAVE", "OK")]);
    fs::copy(host.path("data/dump.rdb"), host.path("first.rdb")).expect("copied");
    expect(&mut client, &[("SET saved 1", "OK"), ("SAVE", "OK")]);
    fill(&mut client, "early", 8);
    lose(&host, &host.path("data"));
    host
}

fn check_every_second(client: &mut Client) {
    expect(
        client,
        &[("CONFIG SET holdfast-disk-check-seconds 1", "OK")],
    );
}

#[test]
fn a_stop_replaces_lost_files_first() {
    for loss in LOSSES {
        let mut host = node_after(loss);
        host.terminate();
        host.await_exit();
        assert!(host.log().contains("ALARM"), "{}: {}", loss.0, host.log());
        assert_eq!(host.start(&LOGGED).ask("DBSIZE"), "9", "{}", loss.0);
    }
}

#[test]
fn after_a_check_a_crash_loses_neither_earlier_nor_later_writes() {
    for loss in LOSSES {
        let mut host = node_after(loss);
        let mut client = host.client();
        check_every_second(&mut client);
        eventually(loss.0, || client.info("disk_checks") > 0);
        assert_ne!(client.info("disk_check_damaged_files"), 0, "{}", loss.0);
        eventually("the repair has ended", || {
            let log = host.log();
            !log.contains("the log is damaged") || log.contains("has replaced the damaged part")
        });
        fill(&mut client, "late", 12);
        assert_eq!(host.start(&LOGGED).ask("DBSIZE"), "21", "{}", loss.0);
    }
}

#[test]
fn a_lost_segment_that_is_no_longer_open_does_not_block_the_archive() {
    let options = [LOGGED, ["--log-archive-dir", "archive"]].concat();
    let mut host = Host::new("true");
    fill(&mut host.start(&options), "key", 36);
    remove(&segments(&host.path("data"))[1..2]);
    host.terminate();
    host.await_exit();
    expect(&mut host.start(&options), &[("DBSIZE", "36")]);
}

#[test]
fn a_member_writes_the_identity_of_its_cluster_again() {
    let hosts = cluster(&LOGGED);
    let other = fs::read(hosts[2].path("data/identity")).expect("an identity");
    for host in &hosts[..2] {
        let path = host.path("data/identity");
        let own = fs::read(&path).expect("an identity");
        replace(host, &path, &other);
        check_every_second(&mut host.client());
        host.await_log("it was written again");
        assert_eq!(fs::read(&path).expect("an identity"), own);
    }
}

#[test]
fn a_node_writes_nothing_into_another_directory_and_exits_with_an_error() {
    for name in ["data", "data/wal"] {
        let mut host = Host::new("true");
        expect(&mut host.start(&LOGGED), &[("SET a 1", "OK")]);
        fs::rename(host.path(name), host.path("moved")).expect("moved");
        let foreign = format!("{name}/0000000000000001.seg");
        host.put(&foreign, "of another node");
        host.terminate();
        let status = host.process.take().expect("it runs").wait();
        assert_eq!(status.expect("it has exited").code(), Some(1), "{name}");
        let found = fs::read_to_string(host.path(&foreign)).expect("it is kept");
        assert_eq!(found, "of another node");
        assert!(!host.path(name).join("identity").exists());
    }
}
