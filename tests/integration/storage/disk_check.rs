//! The background check of the snapshots, the log and the history.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use crate::harness::{
    Client, Host, cluster, eventually, expect, files_with, flip, host_with_shim, position_in,
};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
const ARCHIVED: [&str; 4] = ["--logfile", "server.log", "--log-archive-dir", "kept"];
const WAITING: &str = "waiting for the snapshot that replaces";
const SKIPPED: &str = "the damaged file, because the wait was skipped";
const REPLACED: &str = "the damaged snapshot was replaced";

/// Once the file `bad` exists, one sector of the log's first segment cannot be read. With `ONLY_IN_COPY`, that is so only
/// while the archive has an unfinished copy, which is after the segment's frames were read.
const BAD_SECTOR: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <glob.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
static int is_copying(void) {
    glob_t found;
    if (glob("data/archive/*/0*.tmp", 0, 0, &found)) return 0;
    return globfree(&found), 1;
}
ssize_t pread64(int fd, void *bytes, size_t count, off_t at) {
    struct stat file, first;
    if (at <= 50000 && 50000 < at + count && !access("bad", F_OK) && !fstat(fd, &file)
        && !stat("data/wal/0000000000000001.seg", &first) && file.st_ino == first.st_ino
        && (!ONLY_IN_COPY || is_copying()))
        return errno = EIO, -1;
    return syscall(SYS_pread64, fd, bytes, count, at);
}"#;

/// Logs more than a segment, and saves. Returns the snapshot's index.
fn fill_and_save(host: &Host) -> usize {
    let client = &mut host.client();
    for _ in 0..300 {
        assert_ne!(client.ask("INCR count"), "0");
    }
    expect(client, &[("SAVE", "OK")]);
    newest_index(host)
}

fn newest_index(host: &Host) -> usize {
    let path = newest_snapshot(host);
    let stem = path.file_stem().and_then(|it| it.to_str());
    let digits = stem.and_then(|it| it.strip_prefix("snapshot-"));
    digits
        .expect("a snapshot's name")
        .parse()
        .expect("a number")
}

fn await_text(client: &mut Client, text: &str) {
    eventually(text, || client.ask("INFO persistence").contains(text));
}

/// Waits for a check that has begun after this call, and for its repairs.
fn check(client: &mut Client) {
    let before = client.info("disk_checks");
    expect(
        client,
        &[("CONFIG SET holdfast-disk-check-seconds 1", "OK")],
    );
    eventually("it has checked", || client.info("disk_checks") > before + 1);
}

fn gapless_from(client: &mut Client) -> i64 {
    let info = client.ask("INFO persistence");
    let mut lines = info.lines();
    let index = lines.find_map(|it| it.strip_prefix("history_gapless_from_index:"));
    index.expect("the field").parse().expect("a number")
}

fn await_gapless_from(client: &mut Client, index: usize) {
    await_text(client, &format!("history_gapless_from_index:{index}\r"));
}

/// Changes several bytes, because a compressed file with one changed byte often still has the same contents.
fn flip_middle(path: &Path) {
    for offset in 0..16 {
        flip(path, |bytes| bytes.len() / 2 + offset);
    }
}

fn newest_snapshot(host: &Host) -> PathBuf {
    let newest = files_with(&host.path("data"), "snapshot-0").pop();
    newest.expect("a snapshot")
}

/// The files of the default history with `part` in their names, once there is one.
fn history_files(host: &Host, part: &str) -> Vec<PathBuf> {
    let list = || files_with(&files_with(&host.path("data/history"), "")[0], part);
    eventually(part, || !list().is_empty());
    list()
}

#[test]
fn files_that_come_and_go_are_not_taken_for_damage() {
    let mut host = Host::new("true");
    let mut client = host.start(&[LOGGED, ["--holdfast-disk-check-seconds", "1"]].concat());
    eventually("it has checked", || {
        fill_and_save(&host);
        client.info("disk_checks") > 1
    });
    assert_eq!(client.info("disk_check_damaged_files"), 0);
    assert!(!host.log().contains("ALARM"), "{}", host.log());
}

#[test]
fn a_damaged_snapshot_is_written_again_on_an_idle_node() {
    let mut host = Host::new("true");
    let mut client = host.start(&LOGGED);
    fill_and_save(&host);
    history_files(&host, "base-");
    flip_middle(&newest_snapshot(&host));
    check(&mut client);
    assert_eq!(client.info("disk_check_damaged_files"), 1);
    assert_eq!(gapless_from(&mut client), 1);
    let intact = fs::read(newest_snapshot(&host)).expect("a snapshot");
    assert!(fs::read(&history_files(&host, "base-")[0]).expect("a base") == intact);
    expect(&mut host.start(&LOGGED), &[("GET count", "300")]);
    assert!(!host.log().contains("falling back"), "{}", host.log());
}

#[test]
fn a_damaged_or_missing_snapshot_does_not_displace_the_intact_one() {
    let remove: fn(&Path) = |path| fs::remove_file(path).expect("removed");
    let change: fn(&Path) = flip_middle;
    for (damage, restarts) in [(change, false), (remove, false), (change, true)] {
        let mut host = Host::new("true");
        let mut client = host.start(&LOGGED);
        fill_and_save(&host);
        let intact = newest_snapshot(&host);
        fill_and_save(&host);
        let damaged = newest_snapshot(&host);
        if restarts {
            client = host.start(&LOGGED);
        }
        damage(&damaged);
        expect(&mut client, &[("INCR count", "601")]);
        expect(
            &mut client,
            &[("CONFIG SET holdfast-disk-check-seconds 1", "OK")],
        );
        host.await_log(REPLACED);
        let newest = newest_snapshot(&host);
        assert_ne!(newest, damaged);
        assert_eq!(
            files_with(&host.path("data"), "snapshot-0"),
            [intact, newest]
        );
    }
}

#[test]
fn a_damaged_snapshot_makes_room_if_no_other_can_be_saved_and_a_start_can_do_without_it() {
    for generations in ["1", "2"] {
        let mut host = Host::new("true");
        let options = [LOGGED, ["--holdfast-snapshot-generations", generations]].concat();
        let mut client = host.start(&options);
        let indexes = [(); 2].map(|()| fill_and_save(&host));
        let purged = indexes[usize::from(generations == "1")];
        await_text(&mut client, &format!("log_purged_index:{purged}\r"));
        let damaged = newest_snapshot(&host);
        flip_middle(&damaged);
        let obstacle = host.path("data/snapshot.tmp");
        fs::create_dir(&obstacle).expect("created");
        expect(
            &mut client,
            &[("CONFIG SET holdfast-disk-check-seconds 1", "OK")],
        );
        if generations == "1" {
            eventually("it has tried again", || {
                client.info("snapshot_failures") > 1
            });
            assert!(damaged.exists());
            continue;
        }
        eventually("it is gone", || !damaged.exists());
        assert!(host.path("data/dump.rdb").exists(), "the copy is intact");
        host.kill();
        fs::remove_dir(obstacle).expect("removed");
        expect(&mut host.start(&options), &[("GET count", "600")]);
    }
}

#[test]
fn a_start_does_not_need_the_damaged_segment_that_was_being_written() {
    let mut host = Host::new("true");
    let mut client = host.start(&LOGGED);
    expect(
        &mut client,
        &[("SET a to-be-damaged", "OK"), ("SET b 1", "OK")],
    );
    let first = host.path("data/wal/0000000000000001.seg");
    flip(&first, |bytes| {
        position_in(bytes, "to-be-damaged").expect("logged")
    });
    check(&mut client);
    assert_eq!(client.info("disk_check_damaged_files"), 1);
    let index = newest_index(&host);
    await_gapless_from(&mut client, index);
    eventually("the segment is gone", || !first.exists());
    expect(
        &mut host.start(&LOGGED),
        &[("MGET a b", "[to-be-damaged 1]")],
    );
}

/// Returns once the node has found damage, and writes a snapshot that would take hours.
fn begin_slow_repair(host: &mut Host, damage: fn(&Host)) {
    let mut client = host.start(&[LOGGED, ["--holdfast-snapshot-generations", "1"]].concat());
    for number in 0..20 {
        let line = format!("SET filler{number} {}", "x".repeat(10_000));
        assert_eq!(client.ask(&line), "OK");
    }
    expect(
        &mut client,
        &[
            ("SAVE", "OK"),
            ("SET a to-be-damaged", "OK"),
            ("SET b 1", "OK"),
        ],
    );
    damage(host);
    let line = "CONFIG SET holdfast-snapshot-rate-limit 1 holdfast-disk-check-seconds 1";
    expect(&mut client, &[(line, "OK")]);
    host.await_log("ALARM");
}

fn damage_log(host: &Host) {
    flip(&host.path("data/wal/0000000000000001.seg"), |bytes| {
        position_in(bytes, "to-be-damaged").expect("logged")
    });
}

#[test]
fn a_shutdown_waits_until_the_damaged_file_is_replaced() {
    for damage in [damage_log, |host: &Host| {
        flip_middle(&newest_snapshot(host));
    }] {
        let mut host = Host::new("true");
        begin_slow_repair(&mut host, damage);
        host.terminate();
        host.await_exit();
        assert!(!host.log().contains("exiting before"), "{}", host.log());
        expect(
            &mut host.start(&LOGGED),
            &[("MGET a b", "[to-be-damaged 1]")],
        );
    }
}

/// Returns once the node has found damage in a segment that it must keep, because its archive fails.
fn begin_endless_repair(host: &Host) {
    let client = &mut host.client();
    fs::rename(host.path("data/kept"), host.path("data/moved")).expect("moved");
    host.put("data/kept", "no directory");
    expect(client, &[("SET a to-be-damaged", "OK"), ("SET b 1", "OK")]);
    damage_log(host);
    expect(
        client,
        &[("CONFIG SET holdfast-disk-check-seconds 1", "OK")],
    );
    host.await_log("the log is damaged");
}

#[test]
fn an_urgent_shutdown_does_not_wait_for_a_repair() {
    for flag in ["NOW", "FORCE", "NOSAVE"] {
        let mut host = Host::new("true");
        let mut client = host.start(&ARCHIVED);
        begin_endless_repair(&host);
        client.tell(&format!("SHUTDOWN {flag}"));
        host.await_exit();
        assert!(host.log().contains(SKIPPED), "{}", host.log());
    }
}

#[test]
fn a_leader_hands_over_before_it_waits_for_a_repair_until_a_second_signal() {
    let mut hosts = Host::cluster("true", &ARCHIVED);
    let leader = &mut hosts[0];
    begin_endless_repair(leader);
    leader.terminate();
    leader.await_log(WAITING);
    assert!(leader.log().contains("leadership was transferred"));
    leader.await_log("snapshot saved and verified");
    leader.terminate();
    leader.await_exit();
    assert!(leader.log().contains(SKIPPED), "{}", leader.log());
}

#[test]
fn damage_in_the_history_is_a_gap_that_outlasts_a_restart() {
    for part in [".seg.zst", "base-"] {
        let mut host = Host::new("true");
        let mut client = host.start(&LOGGED);
        let indexes = [(); 3].map(|()| fill_and_save(&host));
        await_gapless_from(&mut client, 1);
        let oldest = format!("data/snapshot-{:020}.rdb", indexes[0]);
        eventually("it is only a base", || !host.path(&oldest).exists());
        let damaged = history_files(&host, part).remove(0);
        flip_middle(&damaged);
        check(&mut client);
        assert_eq!(client.info("disk_check_damaged_files"), 1);
        let from = indexes[usize::from(part == "base-")];
        await_gapless_from(&mut client, from);
        await_text(&mut client, "history_last_error:the history has a gap");
        assert!(damaged.exists());
        await_gapless_from(&mut host.start(&LOGGED), from);
    }
}

#[test]
fn a_bad_sector_does_not_keep_the_log_from_shrinking() {
    check_bad_sector("#define ONLY_IN_COPY 0");
}

#[test]
fn a_bad_sector_that_only_the_copy_meets_is_reported_too() {
    check_bad_sector("#define ONLY_IN_COPY 1");
}

fn check_bad_sector(definition: &str) {
    let mut host = host_with_shim(&format!("{definition}{BAD_SECTOR}"));
    let mut client = host.start(&[LOGGED, ["--log-archive-dir", "archive"]].concat());
    let first = fill_and_save(&host);
    let segment = host.path("data/wal/0000000000000001.seg");
    let file = fs::File::open(&segment).expect("a segment");
    host.put("bad", "");
    fill_and_save(&host);
    eventually("the segment is gone", || !segment.exists());
    assert_eq!(file.metadata().expect("open").nlink(), 0, "not recycled");
    await_gapless_from(&mut client, first);
    await_text(&mut client, "log_archive_last_error:\r");
    host.await_log("ALARM: archiving a damaged log segment");
}

#[test]
fn a_leader_replaces_the_snapshot_that_a_follower_rejects() {
    let options = "--logfile server.log --holdfast-election-timeout-ms 2000 \
                   --holdfast-snapshot-generations 1 --holdfast-lagging-log-bytes-max 1mb";
    let options: Vec<&str> = options.split(' ').collect();
    let [leader, _second, mut lagging] = cluster(&options);
    lagging.kill();
    let mut client = leader.client();
    let index = fill_and_save(&leader);
    await_text(&mut client, &format!("log_purged_index:{index}\r"));
    flip(&newest_snapshot(&leader), |bytes| {
        position_in(bytes, "count").expect("saved")
    });
    lagging.spawn(&[]);
    lagging.await_log("is damaged and was rejected");
    leader.await_log(REPLACED);
    let mut reader = lagging.client();
    eventually("it has the data", || {
        reader.ask("READONLY");
        reader.ask("GET count") == "300"
    });
}
