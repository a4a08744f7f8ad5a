//! The files of a ledger's volumes on a node's disk, in its history and in its Raft group.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::expect_parts;
use super::history::{OldSale, SMALL_JOURNAL, await_short_journal, pay_many, volumes_in};
use crate::harness::{
    Client, Host, cluster, eventually, expect, files_with, flip, hand_over, host_with_shim,
    names_in, set_leader_wait, signal, write_megabytes,
};

const SHORT_LOG: &str = "--holdfast-snapshot-generations 1 --holdfast-lagging-log-bytes-max 0";
const NO_HISTORY: &str = "--holdfast-history-seconds 0";
const ALARM: &str = "is missing or damaged";
const REPLACED: &str = "the damaged volume was replaced";
const CHECK_OFTEN: (&str, &str) = ("CONFIG SET holdfast-disk-check-seconds 1", "OK");

/// While the file `full` exists, no volume can be written.
const FULL_DISK: &str = r#"
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t write(int fd, const void *bytes, size_t count) {
    char link[32], path[4096] = "";
    sprintf(link, "/proc/self/fd/%d", fd);
    if (!access("full", F_OK) && readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/data/volumes/"))
        return errno = ENOSPC, -1;
    return syscall(SYS_write, fd, bytes, count);
}"#;

fn options(more: &[&'static str]) -> Vec<&'static str> {
    let more = more.iter().flat_map(|it| it.split(' '));
    let own = SMALL_JOURNAL.into_iter().chain(["--logfile", "server.log"]);
    own.chain(more).collect()
}

/// A running node that keeps its options across restarts.
fn node_with_old_sale(mut host: Host, more: &[&'static str]) -> (Host, Client, OldSale) {
    host.options
        .extend(options(more).into_iter().map(String::from));
    let mut client = host.start(&[]);
    let sale = book_sale(&mut client);
    (host, client, sale)
}

/// Returns when no further volume is due.
fn book_sale(client: &mut Client) -> OldSale {
    let sale = OldSale::book(client);
    await_short_journal(client);
    sale
}

/// Takes a snapshot that differs from the last one.
fn save(client: &mut Client) {
    client.ask("INCR saves");
    expect(client, &[("SAVE", "OK")]);
}

fn middle(bytes: &[u8]) -> usize {
    bytes.len() / 2
}

fn has_same_file(one: &Path, folder: &Path) -> bool {
    let other = folder.join(one.file_name().expect("a name"));
    fs::read(one).is_ok_and(|bytes| fs::read(other).is_ok_and(|it| it == bytes))
}

fn await_volumes_of(source: &Host, host: &Host) {
    eventually("it has the same volumes", || {
        let files = volumes_in(source, "data");
        files
            .iter()
            .all(|it| has_same_file(it, &host.path("data/volumes")))
    });
}

/// The folder `volumes` of the only history in an archive.
fn volumes_of_history(host: &Host, archive: &str) -> PathBuf {
    let mut logs = files_with(&host.path(archive), "");
    logs.retain(|it| it.is_dir());
    logs.pop().expect("a history").join("volumes")
}

/// Makes the next snapshot the first base, and returns the history's volumes.
fn begin_history(host: &Host, client: &mut Client, archive: &str) -> PathBuf {
    expect(client, &[("HOLDFAST HISTORY PURGE", "OK")]);
    eventually("it has a base", || client.info("history_bases") == 1);
    volumes_of_history(host, archive)
}

/// Purges the leader's log.
fn leave_behind(leader: &Host) {
    let mut client = leader.client();
    let needed = client.info("raft_applied_index");
    write_megabytes(&mut client, 2);
    save(&mut client);
    eventually("the log is purged", || {
        let info = client.ask("INFO persistence");
        !info.contains("log_purged_index:-1") && client.info("log_purged_index") > needed
    });
}

#[test]
fn a_restart_makes_the_volumes_of_the_log_again_and_finds_those_of_a_snapshot() {
    let (mut host, _, sale) = node_with_old_sale(Host::new("true"), &[SHORT_LOG]);
    host.kill();
    let files = volumes_in(&host, "data");
    flip(&files[0], middle);
    files[1..]
        .iter()
        .for_each(|it| fs::remove_file(it).expect("removed"));
    host.put("data/volumes/incoming.tmp", "left by a crash");
    let mut client = host.start(&[]);
    sale.expect_known(&mut client);
    save(&mut client);
    assert!(files.iter().all(|it| it.exists()));
    sale.expect_known(&mut host.start(&[]));
    assert!(!host.path("data/volumes/incoming.tmp").exists());
    assert!(!host.log().contains("ALARM"));
}

#[test]
fn a_running_node_makes_a_lost_volume_again_from_its_log() {
    let (host, mut client, sale) = node_with_old_sale(Host::new("true"), &[NO_HISTORY]);
    let mut known = Vec::new();
    // First from the log alone, and then from the older of two snapshots.
    for prefix in ["first", "second"] {
        pay_many(&mut client, prefix);
        await_short_journal(&mut client);
        save(&mut client);
        let mut new = volumes_in(&host, "data");
        new.retain(|it| !known.contains(it));
        let intact = [&new[0], &new[1]].map(|it| fs::read(it).expect("a volume"));
        fs::remove_file(&new[0]).expect("removed");
        flip(&new[1], middle);
        expect(&mut client, &[CHECK_OFTEN]);
        for (file, bytes) in new.iter().zip(intact) {
            eventually("it is made again", || {
                fs::read(file).is_ok_and(|it| it == bytes)
            });
        }
        known.extend(new);
    }
    sale.expect_known(&mut client);
}

#[test]
fn a_follower_far_behind_and_a_new_member_get_the_volumes_with_the_snapshot() {
    let repairs = "--holdfast-self-repair yes";
    let [leader, _other, mut lagging] = cluster(&options(&[SHORT_LOG, repairs]));
    lagging.kill();
    let sale = book_sale(&mut leader.client());
    leave_behind(&leader);
    for is_new in [false, true] {
        if is_new {
            lagging.kill();
            fs::remove_dir_all(lagging.path("data")).expect("removed");
        }
        lagging.spawn(&[]);
        await_volumes_of(&leader, &lagging);
        hand_over(&lagging);
        sale.expect_known(&mut lagging.client());
        assert!(!lagging.log().contains(ALARM));
        hand_over(&leader);
    }
}

#[test]
fn an_install_goes_on_without_a_volume_that_its_sender_lacks() {
    let [leader, mut other, mut lagging] = cluster(&options(&[SHORT_LOG, NO_HISTORY]));
    lagging.kill();
    let sale = book_sale(&mut leader.client());
    leave_behind(&leader);
    await_volumes_of(&leader, &other);
    save(&mut other.client());
    let lost = [&leader, &other].map(|it| volumes_in(it, "data").remove(0));
    lost.iter().for_each(|it| flip(it, middle));
    lagging.spawn(&[]);
    lagging.await_log("the sender of the snapshot lacks its volume");
    lagging.await_log(ALARM);
    leader.await_log(ALARM);

    flip(&lost[1], middle);
    for host in [&leader, &lagging] {
        host.await_log(REPLACED);
        await_volumes_of(&other, host);
    }
    other.kill();
    sale.expect_known(&mut lagging.client());
}

#[test]
fn a_repaired_node_takes_the_last_copy_of_a_volume_from_its_old_files() {
    let more = [SHORT_LOG, NO_HISTORY, "--holdfast-self-repair yes"];
    let [leader, other, mut repaired] = cluster(&options(&more));
    book_sale(&mut leader.client());
    leave_behind(&leader);
    for host in [&other, &repaired] {
        await_volumes_of(&leader, host);
        save(&mut host.client());
    }
    repaired.kill();
    let lost = [&leader, &other].map(|it| volumes_in(it, "data").remove(0));
    let intact = fs::read(&lost[0]).expect("a volume");
    lost.iter().for_each(|it| flip(it, middle));
    repaired.put("data/outdated", "");
    repaired.spawn(&[]);
    repaired.await_log("the sender of the snapshot lacks its volume");
    leader.await_log(REPLACED);
    assert!(fs::read(&lost[0]).expect("a volume") == intact);
    repaired.await_log("has deleted the files that it had set aside");
}

#[test]
fn a_rollback_of_a_drop_keeps_the_volumes() {
    let [deposed, mut leader, mut third] = cluster(&options(&[SHORT_LOG, NO_HISTORY]));
    let mut client = deposed.client();
    let sale = book_sale(&mut client);
    save(&mut client);
    pay_many(&mut client, "logged");
    await_short_journal(&mut client);
    await_volumes_of(&deposed, &leader);
    set_leader_wait(&deposed, 100);
    for host in [&leader, &third] {
        signal(host, Signal::KILL);
    }
    expect_parts(&mut client, &[("LEDGER.DROP wallet", "UNKNOWN")]);
    set_leader_wait(&deposed, 50_000);
    signal(&deposed, Signal::STOP);
    leader.spawn(&[]);
    third.spawn(&[]);
    hand_over(&leader);
    signal(&deposed, Signal::CONT);
    deposed.await_log("data reloaded");
    hand_over(&deposed);
    let mut client = deposed.client();
    save(&mut client);
    sale.expect_known(&mut client);
    await_volumes_of(&leader, &deposed);
    assert!(!deposed.log().contains(ALARM));
}

#[test]
fn without_room_for_a_volume_its_entries_stay_in_memory_and_in_the_log() {
    let host = host_with_shim(FULL_DISK);
    let (mut host, mut client, sale) = node_with_old_sale(host, &[SHORT_LOG]);
    host.put("full", "");
    pay_many(&mut client, "waiting");
    host.await_log("ALARM: cannot write a volume");
    let waiting = [
        ("SAVE", "could not be saved"),
        ("LEDGER.GET wallet waiting1", "from bank to bob"),
    ];
    expect_parts(&mut client, &waiting);
    let mut client = host.start(&[]);
    expect_parts(&mut client, &waiting);
    sale.expect_known(&mut client);

    fs::remove_file(host.path("full")).expect("removed");
    host.await_log("volumes are written again");
    save(&mut client);
    expect_parts(&mut host.start(&[]), &waiting[1..]);
}

#[test]
fn the_volumes_of_a_dropped_ledger_go_with_the_last_snapshot_and_base_that_name_them() {
    let (host, mut client, _) = node_with_old_sale(Host::new("true"), &[]);
    let kept = begin_history(&host, &mut client, "data/history");
    let names = names_in(&kept);
    assert_ne!(names.len(), 0);
    host.put("data/volumes/notes.txt", "");
    expect(&mut client, &[("LEDGER.DROP wallet", "1")]);
    save(&mut client);
    let own = host.path("data/volumes");
    assert!(names.iter().all(|it| own.join(it).exists()));
    save(&mut client);
    eventually("they are deleted", || names_in(&own) == ["notes.txt"]);
    assert_eq!(names_in(&kept), names);
    expect(&mut client, &[("HOLDFAST HISTORY PURGE", "OK")]);
    assert!(!kept.exists());
}

#[test]
fn a_peer_replaces_a_volume_that_the_start_a_read_or_the_daily_check_finds_lost() {
    let [leader, mut follower, other] = cluster(&options(&[]));
    let sale = book_sale(&mut leader.client());
    for host in [&follower, &other] {
        await_volumes_of(&leader, host);
    }
    save(&mut follower.client());
    follower.kill();
    fs::remove_dir_all(follower.path("data/volumes")).expect("removed");
    fs::remove_dir_all(follower.path("data/history")).expect("removed");
    follower.spawn(&[]);
    follower.await_log(ALARM);
    await_volumes_of(&leader, &follower);

    let (line, reply) = &sale.reads[0];
    let mut client = leader.client();
    volumes_in(&leader, "data")
        .iter()
        .for_each(|it| flip(it, |_| 0));
    expect_parts(&mut client, &[(line, "IOERR")]);
    eventually("it is read", || client.ask(line) == *reply);

    let mut client = other.client();
    let kept = begin_history(&other, &mut client, "data/history");
    let damaged = &volumes_in(&other, "data")[0];
    flip(damaged, middle);
    expect(&mut client, &[CHECK_OFTEN]);
    other.await_log(REPLACED);
    await_volumes_of(&follower, &other);
    assert!(has_same_file(damaged, &kept));
}

#[test]
fn a_single_node_takes_a_lost_volume_from_its_history_or_from_whoever_puts_it_back() {
    let (mut host, mut client, sale) = node_with_old_sale(Host::new("true"), &[]);
    let kept = begin_history(&host, &mut client, "data/history");
    host.kill();
    let file = &host.path("data/volumes").join(&names_in(&kept)[0]);
    fs::remove_file(file).expect("removed");
    let mut client = host.start(&[]);
    host.await_log(REPLACED);
    sale.expect_known(&mut client);

    let backup = fs::read(file).expect("a file");
    let in_history = kept.join(file.file_name().expect("a name"));
    for path in [file, &in_history] {
        fs::write(path, "damaged").expect("written");
    }
    expect(&mut client, &[CHECK_OFTEN]);
    eventually("it is counted", || {
        client.info("ledger_damaged_volumes") == 1
    });
    save(&mut client);
    fs::write(file, &backup).expect("written");
    eventually("the alarm ends", || {
        client.info("ledger_damaged_volumes") == 0
    });
    sale.expect_known(&mut client);
    assert_eq!(fs::read(in_history).expect("a file"), backup);
}

#[test]
fn the_daily_check_reads_the_historys_own_copies() {
    let archived = ["--log-archive-dir kept"];
    let (host, mut client, _) = node_with_old_sale(Host::new("true"), &archived);
    let kept = begin_history(&host, &mut client, "data/kept");
    let names = names_in(&kept);
    let [missing, damaged] = [0, 1].map(|at| kept.join(&names[at]));
    for path in [&missing, &damaged] {
        fs::remove_file(path).expect("removed");
    }
    fs::write(&damaged, "damaged").expect("written");
    expect(&mut client, &[CHECK_OFTEN]);
    host.await_log("it was replaced");
    for path in [&missing, &damaged] {
        assert!(has_same_file(path, &host.path("data/volumes")));
    }
}
