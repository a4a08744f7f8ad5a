//! `holdfast-self-repair` with real processes and files. The simulation has the races.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use crate::harness::{Host, await_service, eventually, files_with, flip, free_ports, position_in};

const DELETED: &str = "has deleted the files that it had set aside";

/// Three nodes that all have the key `balance`, the leader first.
pub(super) fn repairing_cluster(options: &[&str]) -> [Host; 3] {
    let own = ["--holdfast-self-repair", "yes", "--logfile", "server.log"];
    let patient = ["--holdfast-leader-wait-ms", "50000"];
    // A node that waited for RAFT ADD would ask for a repair.
    let hosts = Host::bootstrap(&[&own[..], &patient, options].concat());
    await_service(&hosts);
    write(&hosts[0], "SET balance one-hundred");
    hosts.iter().for_each(|it| await_value(it, "one-hundred"));
    hosts
}

/// Writes, and waits until all three nodes have synced that.
pub(super) fn write(host: &Host, line: &str) {
    eventually(line, || {
        let mut client = host.client();
        client.ask(line) == "OK" && client.ask("WAIT 2 1000") == "2"
    });
}

pub(super) fn await_value(host: &Host, value: &str) {
    eventually("the node has the data itself", || {
        let mut client = host.client();
        client.ask("READONLY");
        client.ask("GET balance").contains(value)
    });
}

pub(super) fn await_field(host: &Host, line: &str) {
    let wanted = format!("\n{line}\r");
    eventually(line, || host.client().ask("INFO raft").contains(&wanted));
}

/// The line that names the node's directory, if it has one.
fn log_id(host: &Host) -> Option<String> {
    let identity = fs::read_to_string(host.path("data/identity")).ok()?;
    let line = identity.lines().find(|it| it.starts_with("log-id "));
    line.map(str::to_owned)
}

/// Starts the node, and waits until it serves from a new directory and has deleted its old files.
/// It must never answer from an older state.
fn repair(host: &mut Host, flags: &[&str], value: &str) {
    let old = log_id(host);
    host.spawn(flags);
    await_repair(host, old.as_deref(), value);
    let has_old_files = || !files_with(&host.path("data"), "set-aside-").is_empty();
    eventually("the old files are gone", || !has_old_files());
}

fn await_repair(host: &Host, old: Option<&str>, value: &str) {
    eventually("the directory is new", || {
        log_id(host).is_some_and(|it| Some(it.as_str()) != old)
    });
    eventually("the node has the data itself", || {
        let mut client = host.client();
        if client.ask("READONLY") != "OK" {
            return false;
        }
        let reply = client.ask("GET balance");
        let is_refused = reply.starts_with("LOADING") || reply.starts_with("CLUSTERDOWN");
        assert!(is_refused || reply.contains(value), "{reply}");
        !is_refused
    });
    await_field(host, "self_repair_running:");
}

/// Stops the node, and damages the write of `balance` in its log. Returns that file.
pub(super) fn damage(host: &mut Host) -> PathBuf {
    host.kill();
    let segment = files_with(&host.path("data/wal"), ".seg").swap_remove(0);
    flip(&segment, |bytes| {
        position_in(bytes, "one-hundred").expect("the write is in the log")
    });
    segment
}

pub(super) fn id_of(host: &Host) -> String {
    host.options[option_at(host, "--node-id")].clone()
}

pub(super) fn wipe(host: &mut Host) {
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
    let id = id_of(&lost);
    let (at, [port]) = (option_at(&lost, "--cluster"), free_ports());
    let moved = |entry: &str| match entry.starts_with(&format!("{id}=")) {
        true => format!("{id}=127.0.0.1:{id}:{port}"),
        false => entry.to_owned(),
    };
    let entries: Vec<String> = lost.options[at].split(' ').map(moved).collect();
    lost.options[at] = entries.join(" ");
    lost.kill();
    fs::rename(lost.path("data"), lost.path("old")).expect("renamed");
    repair(&mut lost, &[], "one-hundred");
    await_field(&lost, "raft_voters:1,2,3");

    write(&one, "SET balance two-hundred");
    wipe(&mut lost);
    fs::rename(lost.path("old"), lost.path("data")).expect("renamed");
    let old = log_id(&lost);
    lost.spawn(&[]);
    lost.await_log("has reached `holdfast-self-repairs-per-day`");
    eventually("a leader raises the alarm", || {
        (one.log() + &two.log()).contains(&format!("ALARM: node {id} needs a repair"))
    });
    await_field(&two, &format!("self_repair_halted:{id}"));
    let raise = "CONFIG SET holdfast-self-repairs-per-day 2";
    eventually(raise, || one.client().ask(raise) == "OK");
    await_repair(&lost, old.as_deref(), "two-hundred");
    assert!(!lost.log().contains("update this node's `cluster` option"));
    await_field(&lost, "raft_voters:1,2,3");
    await_field(&two, "self_repair_halted:");
    lost.await_log(DELETED);
}

#[test]
fn writes_that_the_cluster_lacks_stay_and_hold_up_a_purge() {
    let [mut one, mut two, mut damaged] = repairing_cluster(&[]);
    two.kill();
    one.kill();
    one.prelude = "cp -a data monday";
    one.spawn(&[]);
    let friday = "SET later written-on-friday";
    eventually(friday, || damaged.client().ask(friday) == "OK");
    one.kill();
    damage(&mut damaged);
    let old = log_id(&damaged);
    one.prelude = "rm -r data && mv monday data";
    for host in [&mut one, &mut two, &mut damaged] {
        host.spawn(&[]);
    }
    await_repair(&damaged, old.as_deref(), "one-hundred");
    damaged.await_log("ALARM: this node is repaired, but keeps");

    let purge = "HOLDFAST HISTORY PURGE";
    eventually(purge, || one.client().ask(purge) == "OK");
    let shows = |text| damaged.client().ask("INFO persistence").contains(text);
    eventually("it names the folder", || shows("set-aside-"));
    assert!(shows("history_last_purge_time_ms:-1"));
    let kept = files_with(&damaged.path("data"), "set-aside-").swap_remove(0);
    let segment = fs::read(&files_with(&kept.join("wal"), ".seg")[0]).expect("a segment");
    assert!(position_in(&segment, "written-on-friday").is_some());
    fs::remove_dir_all(kept).expect("removed");
    eventually("the purge ends", || shows("history_purge_in_progress:0"));
}

#[test]
fn damaged_files_stay_in_place_until_a_majority_has_removed_their_node() {
    let [one, mut two, mut damaged] = repairing_cluster(&[]);
    write(&one, "SET after the-damage");
    let segment = damage(&mut damaged);
    two.kill();
    let bytes = fs::read(&segment).expect("a segment");
    damaged.put("data/notes.txt", "not the node's");
    damaged.spawn(&[]);
    damaged.await_log("ALARM: this node cannot use its data directory");
    damaged.await_log("this node has asked to be replaced");
    damaged.terminate();
    damaged.await_exit();
    assert!(fs::read(&segment).expect("it is still there") == bytes);

    two.spawn(&[]);
    repair(&mut damaged, &[], "one-hundred");
    await_field(&damaged, "raft_voters:1,2,3");
    assert!(damaged.log().contains("this node's files were set aside"));
    assert!(damaged.path("data/notes.txt").exists());
}

#[test]
fn a_signal_during_the_restart_ends_the_process() {
    let [one, _two, mut damaged] = repairing_cluster(&[]);
    write(&one, "SET after the-damage");
    damage(&mut damaged);
    let old = log_id(&damaged);
    damaged.spawn(&[]);
    // The node creates this folder just before it restarts.
    let order = damaged.path("data/set-aside-unfinished");
    eventually("the repair begins", || {
        let mut tries = 0..20_000;
        tries.any(|_| order.exists()) || log_id(&damaged) != old
    });
    damaged.terminate();
    let process = damaged.process.as_mut().expect("it runs");
    eventually("it ends", || matches!(process.try_wait(), Ok(Some(_))));
    damaged.spawn(&[]);
    await_repair(&damaged, old.as_deref(), "one-hundred");
}

#[test]
fn empty_nodes_return_after_a_forced_start_and_a_former_clusters_files_stay() {
    let [mut survivor, mut empty, mut former] = repairing_cluster(&[]);
    let identity = fs::read(former.path("data/identity")).expect("an identity");
    former.kill();
    wipe(&mut empty);
    survivor.spawn(&["--force-new-cluster"]);
    empty.spawn(&[]);
    await_value(&empty, "one-hundred");
    former.spawn(&[]);
    former.await_log("waits for an operator");
    former.await_log("this directory belongs to cluster");
    assert_eq!(fs::read(former.path("data/identity")).ok(), Some(identity));

    former.spawn(&["--rejoin"]);
    await_field(&survivor, "raft_voters:1,2,3");
    await_value(&former, "one-hundred");
    assert_eq!(files_with(&former.path("data"), "set-aside-").len(), 1);
}

#[test]
fn a_new_directory_serves_nothing_of_the_past_that_it_replays() {
    let [one, _two, mut lost] = repairing_cluster(&[]);
    let filler = format!("SET filler {}", "x".repeat(50_000));
    for _ in 0..200 {
        eventually("a write", || one.client().ask(&filler) == "OK");
    }
    write(&one, "SET balance two-hundred");
    wipe(&mut lost);
    repair(&mut lost, &[], "two-hundred");
}

#[test]
fn a_leftover_force_neither_stops_a_repair_nor_acts_after_it() {
    let [one, _two, mut damaged] = repairing_cluster(&[]);
    write(&one, "SET after the-damage");
    damage(&mut damaged);
    damaged.put("data/cluster-forced", "");
    repair(&mut damaged, &["--force-new-cluster"], "one-hundred");
    assert!(!damaged.path("data/rewound").exists());
    damaged.spawn(&["--force-new-cluster"]);
    write(&one, "SET balance two-hundred");
    await_value(&damaged, "two-hundred");
    await_field(&damaged, "raft_voters:1,2,3");
}

#[test]
fn the_restart_of_a_repair_ignores_a_leftover_import_and_keeps_the_umask() {
    let [one, _two, mut damaged] = repairing_cluster(&[]);
    write(&one, "SET after the-damage");
    damage(&mut damaged);
    damaged.prelude = "umask 007";
    repair(&mut damaged, &["--import", "gone.rdb"], "one-hundred");
    await_field(&damaged, "raft_voters:1,2,3");
    let socket = fs::metadata(damaged.path("socket")).expect("a socket");
    assert_eq!(socket.permissions().mode() & 0o777, 0o770);
}

#[test]
fn after_a_forced_start_a_learner_stays_one_and_a_removed_node_stays_out() {
    let [mut survivor, mut learner, mut removed] = repairing_cluster(&[]);
    let order = |line: &str, done: &str| {
        eventually(line, || {
            let reply = survivor.client().ask(line);
            reply == "OK" || reply.contains(done)
        });
    };
    for host in [&mut removed, &mut learner] {
        order(&format!("RAFT REMOVE {}", id_of(host)), "not a member");
        wipe(host);
    }
    let (id, voters) = (id_of(&learner), format!("raft_voters:{}", id_of(&survivor)));
    let mut entries = learner.options[option_at(&learner, "--cluster")].split(' ');
    let address = entries.find_map(|it| it.strip_prefix(&format!("{id}=")));
    let add = format!("RAFT ADD {id} {}", address.expect("it is listed"));
    learner.spawn(&[]);
    order(&add, "already a member");
    wipe(&mut learner);

    survivor.spawn(&["--force-new-cluster"]);
    await_field(&survivor, &format!("self_repair_awaited:{id}"));
    removed.spawn(&[]);
    removed.await_log("is not a member; to make it one");
    assert!(!survivor.path("data/invitation-due").exists());
    repair(&mut learner, &[], "one-hundred");
    await_field(&survivor, &voters);

    // A learner deletes old files too, also the rest of an interrupted deletion.
    learner.kill();
    let (old, earlier) = (log_id(&learner), learner.path("data/set-aside-1"));
    fs::create_dir(&earlier).expect("created");
    for marker in ["set-aside-1/replaced", "set-aside-1/outdated", "outdated"] {
        learner.put(&format!("data/{marker}"), "");
    }
    learner.spawn(&[]);
    await_repair(&learner, old.as_deref(), "one-hundred");
    eventually("the old files are gone", || {
        files_with(&learner.path("data"), "set-aside-").is_empty()
    });
    await_field(&survivor, &voters);
}

#[test]
fn nodes_that_lose_their_disks_in_stages_wait_for_a_restore() {
    let mut hosts = repairing_cluster(&["--holdfast-backup-location", "backup"]);
    // The leader goes last, because it keeps calling the others by their old directories.
    let [last, early @ ..] = &mut hosts;
    early.iter_mut().for_each(wipe);
    for host in early {
        host.spawn(&[]);
        host.await_log("the cluster knows this node by another data directory");
        eventually("it has found its cluster", || {
            host.path("data/replacement").exists()
        });
    }
    wipe(last);
    last.spawn(&[]);
    // No backup exists, so only what the first two remember prevents an empty database.
    eventually("a new cluster has formed", || {
        let waits = |host: &Host| host.log().contains("serves nothing until its import");
        hosts.iter().any(waits)
    });
    for host in &hosts {
        eventually("it waits for a restore", || {
            let reply = host.client().ask("SET balance none");
            assert_ne!(reply, "OK");
            reply.contains("waits for a restore")
        });
    }
}
