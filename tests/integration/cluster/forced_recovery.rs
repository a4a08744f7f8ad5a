//! When `--force-new-cluster` acts, and what a start leaves behind in which it does not.

use std::fs;

use super::self_repair::{await_field, await_value, damage, id_of, repairing_cluster, wipe, write};
use crate::harness::{Host, eventually, files_with, flip, names_in, position_in};

/// The long timeout makes the node wait for the answer of a stalled one.
const FORCE: [&str; 3] = [
    "--holdfast-election-timeout-ms",
    "12000",
    "--force-new-cluster",
];
const FORCE_WITH_LOSS: [&str; 4] = [FORCE[0], FORCE[1], FORCE[2], "--accept-data-loss"];

fn state(host: &Host) -> (Vec<u8>, Vec<String>) {
    let identity = fs::read(host.path("data/identity")).expect("an identity");
    (identity, names_in(&host.path("data")))
}

fn expect_refusal(host: &mut Host, flags: &[&str], reason: &str) {
    let refusal = host.refusal(flags);
    assert!(refusal.contains(reason), "{refusal}");
}

fn await_alone(host: &Host, value: &str) {
    await_field(host, &format!("raft_voters:{}", id_of(host)));
    await_value(host, value);
}

/// A leader can acknowledge a write before its own disk has it, so a kill would not do.
fn stop_with_whole_log(host: &mut Host) {
    host.terminate();
    host.await_exit();
}

/// Writes with two nodes running, which then both have it.
fn write_on_two(host: &Host, line: &str) {
    eventually(line, || host.client().ask(line) == "OK");
}

#[test]
fn a_force_that_a_quorum_has_refused_does_not_act_at_a_retry() {
    let [mut forced, mut two, mut three] = repairing_cluster(&[]);
    forced.kill();
    let (identity, _) = state(&forced);
    expect_refusal(&mut forced, &FORCE, "has a quorum without it");
    write_on_two(&two, "SET balance two-hundred");
    two.kill();
    three.kill();
    forced.spawn(&["--force-new-cluster"]);
    forced.await_log("--force-new-cluster is ignored");
    two.spawn(&[]);
    await_value(&forced, "two-hundred");
    assert_eq!(state(&forced).0, identity);

    // The way on that the refusal names.
    two.kill();
    fs::remove_file(forced.path("data/cluster-forced")).expect("removed");
    forced.spawn(&FORCE);
    await_alone(&forced, "two-hundred");
}

#[test]
fn of_two_running_survivors_only_the_one_with_the_newer_log_is_forced() {
    let [mut newer, mut lost, mut older] = repairing_cluster(&[]);
    older.kill();
    write_on_two(&newer, "SET balance two-hundred");
    lost.kill();
    let (identity, _) = state(&older);
    expect_refusal(&mut older, &FORCE, "has a newer log");
    assert_eq!(state(&older).0, identity);
    assert!(!older.path("data/rewound").exists());

    // The older one runs, but cannot catch up.
    newer.kill();
    older.spawn(&[]);
    await_field(&older, "raft_voters:1,2,3");
    newer.spawn(&FORCE);
    await_alone(&newer, "two-hundred");
}

#[test]
fn a_second_survivor_is_not_forced_while_the_first_one_leads() {
    let [mut first, mut second, mut lost] = repairing_cluster(&[]);
    second.kill();
    lost.kill();
    first.spawn(&FORCE);
    await_alone(&first, "one-hundred");
    write_on_two(&first, "SET balance two-hundred");
    let (identity, _) = state(&second);
    expect_refusal(&mut second, &FORCE, "has been forced before");
    assert_eq!(state(&second).0, identity);

    // A former member that still runs is no obstacle to a later recovery.
    second.spawn(&[]);
    second.await_log("this directory belongs to cluster");
    first.spawn(&[]);
    await_alone(&first, "two-hundred");
    first.spawn(&FORCE);
    first.await_log("runs in another cluster");
    await_alone(&first, "two-hundred");

    second.spawn(&["--rejoin"]);
    await_value(&second, "two-hundred");
}

#[test]
fn a_damaged_survivor_is_left_alone_until_the_loss_is_accepted_too() {
    let [mut survivor, mut two, mut three] = repairing_cluster(&[]);
    write(&survivor, "SET balance to-be-damaged");
    write(&survivor, "SET after the-damage");
    stop_with_whole_log(&mut survivor);
    wipe(&mut three);
    let segment = files_with(&survivor.path("data/wal"), ".seg").swap_remove(0);
    flip(&segment, |bytes| {
        position_in(bytes, "to-be-damaged").expect("the write is in the log")
    });
    let before = state(&survivor);
    let advice = "needs --force-new-cluster --accept-data-loss";
    expect_refusal(&mut survivor, &FORCE, advice);
    expect_refusal(&mut survivor, &["--accept-data-loss"], advice);
    assert_eq!(state(&survivor), before);

    expect_refusal(&mut survivor, &FORCE_WITH_LOSS, "may have more");
    wipe(&mut two);
    expect_refusal(&mut survivor, &FORCE_WITH_LOSS, "start once without it");
    survivor.spawn(&[]);
    survivor.await_log("asks its cluster to replace it");
    survivor.await_log("no other member answers at the addresses in `cluster`");
    survivor.spawn(&["--force-new-cluster", "--accept-data-loss"]);
    await_alone(&survivor, "one-hundred");
    survivor.spawn(&[]);
    two.spawn(&[]);
    await_value(&two, "one-hundred");
}

#[test]
fn a_forced_survivor_keeps_the_snapshot_that_covers_its_damage() {
    let [mut survivor, mut two, mut three] = repairing_cluster(&[]);
    eventually("it saves", || survivor.client().ask("SAVE") == "OK");
    write(&survivor, "SET balance two-hundred");
    write(&survivor, "SET after the-damage");
    stop_with_whole_log(&mut survivor);
    damage(&mut survivor);
    wipe(&mut two);
    wipe(&mut three);
    survivor.spawn(&["--force-new-cluster", "--accept-data-loss"]);
    await_alone(&survivor, "two-hundred");
    two.spawn(&[]);
    await_value(&two, "two-hundred");
}

/// The simulation has the detection, which sets the marker.
#[test]
fn a_node_that_has_diverged_starts_only_with_a_flag() {
    let mut hosts = repairing_cluster(&[]);
    for host in &mut hosts {
        host.kill();
        host.put("data/diverged", "");
    }
    let [kept, given_up, _] = &mut hosts;
    let before = state(kept);
    expect_refusal(kept, &[], "may have the only copy");
    assert_eq!(state(kept), before);

    kept.spawn(&["--force-new-cluster"]);
    await_alone(kept, "one-hundred");
    kept.spawn(&[]);
    given_up.spawn(&["--rejoin"]);
    await_value(given_up, "one-hundred");
}
