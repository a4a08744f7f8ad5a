//! A `holdfast-backup-location` that cannot be checked delays a bootstrap, and keeps no node from joining.

use crate::harness::{Host, eventually};

#[test]
fn only_the_bootstrap_waits_for_an_unavailable_backup_location() {
    let options = [
        "--holdfast-backup-location",
        "store/backup",
        "--logfile",
        "server.log",
    ];
    let mut hosts = Host::members("true", &options);
    for host in &mut hosts {
        host.put("store", "not a directory");
        host.spawn(&[]);
    }
    hosts[0].await_log("cannot tell yet whether a backup exists");
    std::fs::remove_file(hosts[0].path("store")).expect("removed");
    // The other two nodes never get an answer.
    for host in &hosts {
        eventually("the node serves", || host.client().ask("SET k v") == "OK");
        host.await_log("cannot be checked for a backup");
    }
}
