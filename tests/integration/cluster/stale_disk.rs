//! What a node advises when it starts on a disk that its cluster has left behind.

use std::fs;

use crate::harness::{Host, eventually};

#[test]
fn a_disk_from_before_a_recovery_is_sent_to_rejoin_until_the_others_are_gone() {
    let mut hosts = Host::cluster("true", &["--logfile", "server.log"]);
    let serves = |host: &Host| eventually("it serves", || host.client().ask("SET k v") == "OK");
    hosts.iter().for_each(serves);
    hosts.iter_mut().for_each(Host::kill);
    for host in &mut hosts {
        fs::rename(host.path("data"), host.path("old")).expect("renamed");
        host.spawn(&[]);
    }
    hosts.iter().for_each(serves);

    let [one, two, stale] = &mut hosts;
    stale.kill();
    fs::remove_dir_all(stale.path("data")).expect("removed");
    fs::rename(stale.path("old"), stale.path("data")).expect("renamed");
    stale.put("server.log", "");
    stale.spawn(&[]);
    stale.await_log("start this node with --rejoin");
    let log = stale.log();
    for wrong in ["Lost quorum", "RAFT REMOVE"] {
        assert!(!log.contains(wrong), "{log}");
    }
    one.kill();
    two.kill();
    stale.await_log("Lost quorum");
}
