//! The log segments that a start skips, because its snapshot covers them.

use std::fs;

use crate::harness::{Host, cluster, eventually, expect, names_in};

const LOGGED: [&str; 2] = ["--logfile", "server.log"];
const ALARM: &str = "ALARM: the log before the newest snapshot is damaged";
/// Each takes one block of the log, so these fill several segments.
const WRITES_COUNT: usize = 900;
/// Texts to damage: one write, which a start seldom reads, and so many that its bisection meets one.
const DAMAGES: [&[u8]; 2] = [b"item-350-end", b"item-1"];

fn fill_and_save(host: &Host) {
    let mut client = host.client();
    for number in 1..=WRITES_COUNT {
        assert_eq!(
            client.ask(&format!("RPUSH list item-{number}-end")),
            number.to_string()
        );
    }
    expect(&mut client, &[("SAVE", "OK")]);
}

/// Changes a byte of each `text` in the files of `folder` with this extension.
pub(super) fn damage(host: &Host, folder: &str, extension: &str, text: &[u8]) {
    let names = names_in(&host.path(folder)).into_iter();
    let mut count = 0;
    for name in names.filter(|name| name.ends_with(extension)) {
        let path = host.path(folder).join(name);
        let mut bytes = fs::read(&path).expect("a file");
        for at in 0..bytes.len() {
            if bytes[at..].starts_with(text) {
                bytes[at] ^= 1;
                count += 1;
            }
        }
        fs::write(path, bytes).expect("written");
    }
    assert_ne!(count, 0);
}

fn await_all_items(host: &Host) {
    let mut client = host.client();
    eventually("it has all items", || {
        client.ask("READONLY");
        client.ask("LLEN list") == WRITES_COUNT.to_string()
    });
}

#[test]
fn damage_before_the_snapshot_is_reported_after_the_start_and_replaced() {
    DAMAGES.into_iter().for_each(check_damage_is_replaced);
}

fn check_damage_is_replaced(text: &[u8]) {
    let mut host = Host::new("true");
    host.start(&LOGGED);
    fill_and_save(&host);
    host.kill();
    damage(&host, "data/wal", ".seg", text);
    let mut client = host.start(&LOGGED);
    await_all_items(&host);
    host.await_log(ALARM);
    eventually("there is a fallback again", || {
        client.info("rdb_saves") == 1
    });
    eventually("the history has a gap", || {
        client.info("history_gapless_from_index") > WRITES_COUNT
    });
    expect(&mut client, &[("SET other 1", "OK")]);
    host.kill();
    let snapshots = crate::harness::files_with(&host.path("data"), "snapshot-");
    fs::write(
        snapshots.iter().max().expect("a snapshot"),
        "not a snapshot",
    )
    .expect("written");
    host.spawn(&LOGGED);
    host.await_log("falling back to older data");
    await_all_items(&host);
}

#[test]
fn the_fallback_reads_the_segments_that_a_damaged_snapshot_covers() {
    let mut host = Host::new("true");
    host.start(&LOGGED);
    fill_and_save(&host);
    host.kill();
    damage(&host, "data", ".rdb", b"list");
    host.spawn(&LOGGED);
    host.await_log("falling back to older data");
    await_all_items(&host);
    let log = host.log();
    assert!(!log.contains("import a backup"), "{log}");
}

#[test]
fn a_follower_catches_up_from_skipped_segments_or_else_from_the_snapshot() {
    // Only two nodes take the writes, so a stall of either would end the leadership.
    let options = [LOGGED, ["--holdfast-election-timeout-ms", "2000"]].concat();
    for text in DAMAGES.map(Some).into_iter().chain([None]) {
        let is_damaged = text.is_some();
        let [mut leader, mut second, mut lagging] = cluster(&options);
        lagging.kill();
        fill_and_save(&leader);
        second.kill();
        leader.kill();
        if let Some(text) = text {
            damage(&leader, "data/wal", ".seg", text);
        }
        leader.spawn(&[]);
        lagging.spawn(&[]);
        await_all_items(&lagging);
        if is_damaged {
            leader.await_log(ALARM);
            lagging.await_log("receiving a snapshot");
        }
        assert_eq!(leader.log().contains(ALARM), is_damaged);
        assert_eq!(lagging.log().contains("receiving a snapshot"), is_damaged);
    }
}

#[test]
fn padding_counts_towards_the_next_snapshot_across_restarts() {
    let mut host = Host::new("true");
    let options = [&LOGGED[..], &["--holdfast-snapshot-log-bytes", "800kb"]].concat();
    for _ in 0..3 {
        let mut client = host.start(&options);
        for _ in 0..67 {
            expect(&mut client, &[("SET k v", "OK")]);
        }
    }
    host.await_log("the log has reached holdfast-snapshot-log-bytes");
}
