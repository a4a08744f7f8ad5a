//! An import of a node's data directory, or of its snapshot, never drops the log silently.

use std::fs;

use crate::harness::{Client, Host, eventually, expect, files_with};

const DIR: [&str; 2] = ["--holdfast-files-dir", ".."];

/// Runs these commands on a node, and kills it. Its directory is then `old`.
fn with_old_directory(lines: &[&str]) -> Host {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    for line in lines {
        assert!(!client.ask(line).starts_with("ERR"), "{line}");
    }
    // A start logs entries that are no writes.
    expect(&mut host.start(&[]), &[("EXISTS balance", "1")]);
    host.kill();
    fs::rename(host.path("data"), host.path("old")).expect("renamed");
    host
}

/// Returns INFO after the import.
fn import(client: &mut Client, path: &str) -> String {
    import_with(client, path, "")
}

fn import_with(client: &mut Client, path: &str, flag: &str) -> String {
    let line = format!("HOLDFAST IMPORT {path} FLUSH{flag}");
    expect(client, &[(&line, "Background import started")]);
    eventually("it ends", || client.info("transfer_in_progress") == 0);
    client.ask("INFO persistence")
}

fn snapshot_names(host: &Host) -> Vec<String> {
    let paths = files_with(&host.path("old"), "snapshot-0");
    let names = paths.iter().filter_map(|it| it.file_name()?.to_str());
    names.map(|name| format!("old/{name}")).collect()
}

#[test]
fn a_directory_or_its_current_snapshot_is_refused_if_the_log_has_later_writes() {
    let lines = [
        "SET balance 50",
        "SAVE",
        "SET balance 100",
        "SAVE",
        "INCRBY balance 100",
    ];
    let mut host = with_old_directory(&lines);
    let [older, newest] = &snapshot_names(&host)[..] else {
        panic!("two generations are kept");
    };
    for path in ["old", "old/dump.rdb", newest] {
        let log = host.refusal(&["--import", path]);
        assert!(log.contains("has later writes"), "{path}: {log}");
    }
    host.put("copy.rdb", "");
    let snapshot = fs::read(host.path("old/dump.rdb")).expect("a snapshot");
    fs::write(host.path("copy.rdb"), snapshot).expect("written");
    let mut client = host.start(&[DIR, ["--import", "copy.rdb"]].concat());
    expect(&mut client, &[("INCR balance", "101")]);
    fs::remove_file(host.path("old/identity")).expect("removed");
    for path in ["old", "old/dump.rdb"] {
        assert!(
            import(&mut client, path).contains("has later writes"),
            "{path}"
        );
        expect(&mut client, &[("GET balance", "101")]);
    }
    assert!(import(&mut client, older).contains("has later writes"));
    import_with(&mut client, older, " ALLOWLOSS");
    expect(&mut client, &[("GET balance", "50")]);
}

#[test]
fn a_directory_without_a_snapshot_or_with_an_unreadable_log_is_refused() {
    let log = with_old_directory(&["SET balance 100"]).refusal(&["--import", "old"]);
    assert!(log.contains("has no current snapshot"), "{log}");
    let mut host = with_old_directory(&["SET balance 100", "SAVE", "INCR balance"]);
    fs::remove_file(host.path("old/wal/0000000000000001.seg")).expect("removed");
    let log = host.refusal(&["--import", "old"]);
    assert!(log.contains("may have later writes"), "{log}");
}

#[test]
fn a_directory_whose_snapshot_has_all_writes_is_imported() {
    for path in ["old", "old/dump.rdb"] {
        let mut host = with_old_directory(&["SET balance 100", "SAVE"]);
        expect(
            &mut host.start(&["--import", path]),
            &[("GET balance", "100")],
        );
    }
}

#[test]
fn a_running_node_can_go_back_to_its_own_snapshot() {
    let mut host = Host::new("true");
    let mut client = host.start(&DIR);
    expect(
        &mut client,
        &[("SET a 1", "OK"), ("SAVE", "OK"), ("INCR a", "2")],
    );
    assert!(import(&mut client, "data").contains("has later writes"));
    import_with(&mut client, "data/dump.rdb", " ALLOWLOSS");
    expect(&mut client, &[("GET a", "1")]);
}
