//! Events that pass by themselves, and must not send an operator to a runbook.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::Signal;

use crate::harness::{Host, cluster, eventually, signal};

const OPTIONS: [&str; 4] = [
    "--logfile",
    "server.log",
    "--holdfast-election-timeout-ms",
    "2000",
];

/// Starts a node that opens its log only once the returned pipe has a reader.
fn start_slowly(host: &mut Host) -> PathBuf {
    let pipe = host.path("data/wal/probe.tmp");
    mkfifoat(CWD, &pipe, Mode::RUSR).expect("a pipe");
    fs::set_permissions(&pipe, fs::Permissions::from_mode(0o666)).expect("it exists");
    host.spawn(&[]);
    pipe
}

#[test]
fn peers_that_read_their_logs_are_not_taken_for_lost() {
    let mut hosts = cluster(&OPTIONS[..2]);
    hosts.iter_mut().for_each(Host::kill);
    let [first, second, third] = &mut hosts;
    let pipes = [start_slowly(second), start_slowly(third)];
    fs::remove_file(first.path("server.log")).expect("a log");
    first.spawn(&[]);
    first.await_log("no quorum yet: nodes ");
    first.await_log("is starting, and still reads its log; wait for it");
    let log = first.log();
    assert!(
        !log.contains("restart") && !log.contains("Lost quorum"),
        "{log}"
    );

    // One that dies meanwhile is reported as ever, and the other one makes a quorum.
    third.kill();
    first.await_log("is unreachable at");
    assert!(!first.log().contains("Lost quorum"), "{}", first.log());
    let _reader = File::open(&pipes[0]).expect("a pipe");
    eventually("it serves", || first.client().ask("SET k v") == "OK");
}

#[test]
fn a_snapshot_that_a_leader_change_aborts_is_no_alarm() {
    let [leader, mut second, mut third] = cluster(&OPTIONS);
    let mut writer = leader.client();
    second.kill();
    third.kill();
    writer.tell("SET k uncommitted");
    writer.tell("BGSAVE");
    leader.await_log("snapshot started");
    signal(&leader, Signal::STOP);
    second.spawn(&[]);
    third.spawn(&[]);
    eventually("another node leads", || {
        second.client().ask("SET k other") == "OK"
    });
    signal(&leader, Signal::CONT);
    leader.await_log("the snapshot was abandoned");
    assert!(!leader.log().contains("ALARM"), "{}", leader.log());
    let mut client = leader.client();
    assert_eq!(client.info("snapshot_failures"), 0);
    assert!(
        client
            .ask("INFO persistence")
            .contains("rdb_last_bgsave_status:err")
    );
}
