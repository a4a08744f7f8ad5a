//! `holdfast-self-repair` with real processes and files. The simulation has the races.

use std::fs;

use crate::harness::{Host, cluster, eventually, files_with, flip, free_ports, position_in};

/// Three nodes that all have the key `balance`, the leader first.
fn repairing_cluster(options: &[&str]) -> [Host; 3] {
    let own = ["--holdfast-self-repair", "yes", "--logfile", "server.log"];
    let hosts = cluster(&[&own, options].concat());
    write(&hosts[0], "SET balance one-hundred");
    hosts.iter().for_each(|it| await_value(it, "one-hundred"));
    hosts
}

/// Writes, and waits until all three nodes have synced that.
fn write(host: &Host, line: &str) {
    eventually(line, || {
        let mut client = host.client();
        client.ask(line) == "OK" && client.ask("WAIT 2 1000") == "2"
    });
}

fn await_value(host: &Host, value: &str) {
    eventually("the node has the data itself", || {
        let mut client = host.client();
        client.ask("READONLY");
        client.ask("GET balance").contains(value)
    });
}

fn await_field(host: &Host, line: &str) {
    let wanted = format!("\n{line}\r");
    eventually(line, || host.client().ask("INFO raft").contains(&wanted));
}

/// Waits until the node votes on a new directory, and has deleted its old files.
fn await_repair(host: &Host, value: &str) {
    host.await_log("the cluster has added this node");
    await_value(host, value);
    await_field(host, "raft_voters:1,2,3");
    await_field(host, "self_repair_running:");
    let has_old_files = || !files_with(&host.path("data"), "set-aside-").is_empty();
    eventually("the old files are gone", || !has_old_files());
}

fn wipe(host: &mut Host) {
    host.kill();
    fs::remove_dir_all(host.path("data")).expect("removed");
    host.put("server.log", "");
}

fn option_at(host: &Host, name: &str) -> usize {
    let at = host.options.iter().position(|word| word == name);
    at.expect("a member") + 1
}

#[test]
fn an_empty_node_returns_at_a_new_address_and_its_old_disk_meets_the_rate_limit() {
    let [one, two, mut lost] = repairing_cluster(&["--holdfast-self-repairs-per-day", "1"]);
    let id = lost.options[option_at(&lost, "--node-id")].clone();
    let (at, [port]) = (option_at(&lost, "--cluster"), free_ports());
    let moved = |entry: &str| match entry.starts_with(&format!("{id}=")) {
        true => format!("{id}=127.0.0.1:{id}:{port}"),
        false => entry.to_owned(),
    };
    let entries: Vec<String> = lost.options[at].split(' ').map(moved).collect();
    lost.options[at] = entries.join(" ");
    lost.kill();
    fs::rename(lost.path("data"), lost.path("old")).expect("renamed");
    lost.spawn(&[]);
    await_repair(&lost, "one-hundred");

    write(&one, "SET balance two-hundred");
    wipe(&mut lost);
    fs::rename(lost.path("old"), lost.path("data")).expect("renamed");
    lost.spawn(&[]);
    lost.await_log("has reached `holdfast-self-repairs-per-day`");
    eventually("a leader raises the alarm", || {
        (one.log() + &two.log()).contains(&format!("ALARM: node {id} needs a repair"))
    });
    await_field(&two, &format!("self_repair_halted:{id}"));
    let raise = "CONFIG SET holdfast-self-repairs-per-day 2";
    eventually(raise, || one.client().ask(raise) == "OK");
    await_repair(&lost, "two-hundred");
    await_field(&two, "self_repair_halted:");
}

#[test]
fn damaged_files_stay_in_place_until_a_majority_has_removed_their_node() {
    let [one, mut two, mut damaged] = repairing_cluster(&[]);
    write(&one, "SET after the-damage");
    damaged.kill();
    two.kill();
    let segment = files_with(&damaged.path("data/wal"), ".seg").swap_remove(0);
    flip(&segment, |bytes| {
        position_in(bytes, "one-hundred").expect("the write is in the log")
    });
    let bytes = fs::read(&segment).expect("a segment");
    damaged.put("data/notes.txt", "not the node's");
    damaged.spawn(&[]);
    damaged.await_log("ALARM: this node cannot use its data directory");
    damaged.await_log("this node has asked to be replaced");
    damaged.terminate();
    damaged.await_exit();
    assert!(fs::read(&segment).expect("it is still there") == bytes);

    damaged.spawn(&[]);
    two.spawn(&[]);
    await_repair(&damaged, "one-hundred");
    assert!(damaged.log().contains("this node's files were set aside"));
    assert!(damaged.path("data/notes.txt").exists());
}

#[test]
fn empty_nodes_return_after_a_forced_start_and_a_former_clusters_files_stay() {
    let [mut survivor, mut empty, mut former] = repairing_cluster(&[]);
    let identity = fs::read(former.path("data/identity")).expect("an identity");
    former.kill();
    wipe(&mut empty);
    survivor.spawn(&["--force-new-cluster"]);
    empty.spawn(&[]);
    former.spawn(&[]);
    await_value(&empty, "one-hundred");
    former.await_log("this directory belongs to cluster");
    assert_eq!(fs::read(former.path("data/identity")).ok(), Some(identity));

    former.spawn(&["--rejoin"]);
    await_field(&survivor, "raft_voters:1,2,3");
    await_value(&former, "one-hundred");
    assert_eq!(files_with(&former.path("data"), "set-aside-").len(), 1);
}
