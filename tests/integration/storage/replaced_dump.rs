//! A `dump.rdb` that is copied from a stopped node, or put back, as one would with Redis.

use std::fs;

use crate::harness::{Host, eventually, expect, files_with};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
const DUMP: &str = "data/dump.rdb";
/// An RDB file without keys, Holdfast's fields or a checksum.
const FOREIGN: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

/// A running node with a balance of 0 and some later snapshots, and its dump with a balance of 100.
fn node_with_saved_dump(later_count: usize) -> (Host, Vec<u8>) {
    let mut host = Host::new("true");
    let mut client = host.start(&LOGGED);
    expect(&mut client, &[("SET balance 100", "OK"), ("SAVE", "OK")]);
    let saved = fs::read(host.path(DUMP)).expect("a dump");
    for _ in 0..later_count {
        expect(&mut client, &[("SET balance 50", "OK"), ("SAVE", "OK")]);
    }
    expect(&mut client, &[("SET balance 0", "OK")]);
    (host, saved)
}

fn move_in(host: &Host, bytes: &[u8]) {
    fs::write(host.path("saved.rdb"), bytes).expect("written");
    fs::rename(host.path("saved.rdb"), host.path(DUMP)).expect("moved");
}

/// Checks that the data is current, and that `bytes` outlast further snapshots under a name that the log gives.
fn expect_kept(host: &Host, bytes: &[u8]) {
    let mut client = host.client();
    expect(&mut client, &[("GET balance", "0")]);
    for _ in 0..3 {
        expect(&mut client, &[("SET other 1", "OK"), ("SAVE", "OK")]);
    }
    let kept = files_with(&host.path("data"), "dump.rdb.");
    assert_eq!(kept.len(), 1, "{kept:?}");
    assert!(fs::read(&kept[0]).expect("readable") == bytes);
    host.await_log("--import");
    host.await_log(&kept[0].file_name().expect("a name").to_string_lossy());
}

/// Checks that `bytes` stop the start and stay, and that the node has all its data without them.
fn expect_refused(host: &mut Host, bytes: &[u8]) {
    for flags in [&[][..], &["--check-config"]] {
        let log = host.refusal(flags);
        assert!(log.contains("dump.rdb is not this node's own"), "{log}");
    }
    assert!(fs::read(host.path(DUMP)).expect("a dump") == bytes);
    fs::remove_file(host.path(DUMP)).expect("removed");
    expect(&mut host.start(&LOGGED), &[("GET balance", "0")]);
    assert!(!host.log().contains("ALARM"), "{}", host.log());
}

fn stop(host: &mut Host) {
    host.terminate();
    host.await_exit();
}

#[test]
fn an_orderly_stop_leaves_a_current_dump_or_none() {
    let (mut host, saved) = node_with_saved_dump(0);
    stop(&mut host);
    assert!(!host.path(DUMP).exists());
    move_in(&host, &saved);
    expect_refused(&mut host, &saved);
    expect(&mut host.client(), &[("SAVE", "OK")]);
    let current = fs::read(host.path(DUMP)).expect("a dump");
    stop(&mut host);
    assert!(fs::read(host.path(DUMP)).expect("a dump") == current);

    let mut client = host.start(&["--shutdown-on-sigterm", "save"]);
    expect(&mut client, &[("SET balance 7", "OK")]);
    stop(&mut host);
    let mut copy = Host::new("true");
    let path = host.path(DUMP);
    expect(
        &mut copy.start(&["--import", &path.to_string_lossy()]),
        &[("GET balance", "7")],
    );
}

#[test]
fn a_file_that_is_moved_in_stops_the_start() {
    for later_count in [1, 3] {
        let (mut host, saved) = node_with_saved_dump(later_count);
        host.kill();
        move_in(&host, &saved);
        expect_refused(&mut host, &saved);
    }
}

#[test]
fn a_file_that_is_copied_over_the_dump_stops_the_start_and_harms_nothing() {
    let (_other, of_other_node) = node_with_saved_dump(0);
    for (later_count, foreign) in [(3, None), (3, Some(FOREIGN)), (0, Some(&of_other_node[..]))] {
        let (mut host, saved) = node_with_saved_dump(later_count);
        host.kill();
        let bytes = foreign.unwrap_or(&saved);
        fs::write(host.path(DUMP), bytes).expect("written");
        expect_refused(&mut host, bytes);
    }
}

#[test]
fn a_running_node_sets_such_a_file_aside() {
    let (host, saved) = node_with_saved_dump(3);
    fs::write(host.path(DUMP), &saved).expect("written");
    expect_kept(&host, &saved);
}

#[test]
fn a_damaged_dump_is_set_aside_and_holds_up_a_purge() {
    for (damaged, byte, is_restarted) in [
        (0..300, 0xff, true),
        (9..300, 0xbf, true),
        (9..300, 0, true),
        (0..300, 0, false),
    ] {
        let (mut host, mut bytes) = node_with_saved_dump(0);
        bytes[damaged].fill(byte);
        fs::write(host.path(DUMP), &bytes).expect("written");
        if is_restarted {
            stop(&mut host);
            host.start(&LOGGED);
        }
        expect_kept(&host, &bytes);
        let reply = host.client().ask("HOLDFAST HISTORY PURGE");
        assert!(
            reply.contains("dump.rdb.damaged-1 was set aside"),
            "{reply}"
        );
    }
}

#[test]
fn a_purge_that_waits_for_a_damaged_dump_erases_nothing_more_after_a_restart() {
    let mut host = Host::new("true");
    expect(&mut host.start(&LOGGED), &[("SET balance 0", "OK")]);
    host.put("data/dump.rdb.damaged-1", "");
    let reply = host.client().ask("HOLDFAST HISTORY PURGE");
    assert!(reply.contains("was set aside"), "{reply}");
    host.await_log("purging the history");
    host.kill();
    let mut client = host.start(&LOGGED);
    fs::remove_file(host.path("data/dump.rdb.damaged-1")).expect("removed");
    eventually("the purge ends", || {
        let info = client.ask("INFO persistence");
        !info.contains("history_last_purge_time_ms:-1")
    });
    assert_eq!(host.log().matches("purging the history").count(), 1);
}

#[test]
fn the_file_that_a_node_has_imported_from_its_directory_stops_no_start() {
    let mut host = Host::new("true");
    host.put(DUMP, "");
    fs::write(host.path(DUMP), FOREIGN).expect("written");
    let mut client = host.start(&[LOGGED, ["--import", DUMP]].concat());
    eventually("the import ends", || client.ask("SET balance 0") == "OK");
    stop(&mut host);
    host.start(&LOGGED);
    expect_kept(&host, FOREIGN);
}

#[test]
fn a_copied_directory_keeps_its_dump() {
    let (mut host, saved) = node_with_saved_dump(0);
    host.kill();
    // A plain copy has neither hard links nor extended attributes.
    host.prelude = "mv data old && cp -r old data";
    expect(&mut host.start(&LOGGED), &[("GET balance", "0")]);
    assert!(fs::read(host.path(DUMP)).expect("a dump") == saved);
    expect(&mut host.client(), &[("SAVE", "OK")]);
    assert!(files_with(&host.path("data"), "dump.rdb.").is_empty());
}
