//! A rewritten file starts the node. `holdfast_config` tests which options it holds.

use std::fs;

use crate::harness::{Host, eventually, expect};

#[test]
fn a_file_that_would_not_start_the_node_is_not_written() {
    let [mut host, ..] = Host::members("true", &[]);
    host.put("node.conf", "# ours\n");
    host.spawn(&["node.conf"]);
    let mut client = host.client();
    // Without a `cluster-secret`, a start refuses a password.
    eventually("it has one", || {
        client.ask("CONFIG SET-LOCAL requirepass pw") == "OK"
    });
    assert_eq!(client.ask("AUTH pw"), "OK");
    let refusal = client.ask("CONFIG REWRITE");
    assert!(refusal.contains("cluster-secret"), "{refusal}");
    let text = || fs::read_to_string(host.path("node.conf")).expect("the file");
    assert_eq!(text(), "# ours\n");

    host.put("node.conf", "cluster-secret made-up\n");
    assert_eq!(client.ask("CONFIG REWRITE"), "OK");
    assert!(text().starts_with("cluster-secret made-up\n"), "{}", text());
    host.options.clear();
    let check = host.command(&["node.conf", "--check-config"]).output();
    assert!(check.expect("it runs").status.success());
    host.spawn(&["node.conf"]);
    let mut client = host.client();
    assert!(client.ask("CONFIG GET port").starts_with("NOAUTH"));
    expect(&mut client, &[("AUTH pw", "OK")]);
}

#[test]
fn a_backup_location_outlives_the_flags_of_the_service_and_a_rewrite() {
    let mut host = Host::new("true");
    host.put("node.conf", "holdfast-backup-location backup\n");
    let service = ["node.conf", "--holdfast-backup-location", ""];
    assert_eq!(host.start(&service).ask("CONFIG REWRITE"), "OK");
    host.kill();
    host.put("backup/holdfast-backup", "");
    fs::remove_dir_all(host.path("data")).expect("removed");
    assert!(host.refusal(&service).contains("has a backup"));

    fs::remove_dir_all(host.path("backup")).expect("removed");
    std::os::unix::fs::symlink("unmounted/backup", host.path("backup")).expect("linked");
    assert!(host.refusal(&service).contains("cannot be checked"));
}
