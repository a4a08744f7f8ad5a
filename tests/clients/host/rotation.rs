//! `cluster-secret` is introduced and rotated by rolling restarts, while a client writes.

use std::sync::atomic::{AtomicBool, Ordering};

use super::Host;
use crate::node::eventually;

/// Restarts `hosts[at]` with these options, while the next node takes writes. Returns how many were acknowledged.
fn restart_under_writes(hosts: &mut [Host; 3], at: usize, options: &str) -> usize {
    let mut writer = hosts[(at + 1) % 3].client();
    let is_done = std::sync::Arc::new(AtomicBool::new(false));
    let stop = std::sync::Arc::clone(&is_done);
    let writing = std::thread::spawn(move || {
        let mut count = 0;
        while !stop.load(Ordering::Relaxed) {
            // A busy machine may cause an election, and so an error.
            count += usize::from(writer.ask("INCR count").parse::<usize>().is_ok());
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        count
    });
    hosts[at].terminate();
    hosts[at].await_exit();
    hosts[at].spawn(&options.split(' ').collect::<Vec<_>>());
    for host in &*hosts {
        let mut client = host.client();
        eventually("all nodes write, and reach each other", || {
            client.ask("SET probe 1") == "OK"
                && client.ask("INFO raft").contains("raft_members_down:\r\n")
        });
    }
    is_done.store(true, Ordering::Relaxed);
    writing.join().expect("the writer's connection lasts")
}

#[test]
fn nodes_serve_together_at_every_step_of_a_rotation() {
    let options = [
        "--logfile",
        "server.log",
        "--holdfast-shutdown-grace-ms",
        "0",
    ];
    let mut hosts = Host::cluster("true", &options);
    for host in &hosts {
        host.await_log("ready to accept commands");
    }
    let mut acknowledged = 0;
    for options in [
        "--cluster-secret one --cluster-secret-optional yes",
        "--cluster-secret two --cluster-secret-previous one",
        "--cluster-secret two",
    ] {
        for at in 0..3 {
            acknowledged += restart_under_writes(&mut hosts, at, options);
        }
    }
    let mut client = hosts[0].client();
    eventually("no write is lost", || {
        let count = client.ask("GET count").parse::<usize>();
        count.is_ok_and(|count| count >= acknowledged)
    });
    for host in &hosts {
        assert!(
            !host.log().contains("another cluster secret"),
            "{}",
            host.log()
        );
    }
    hosts[2].spawn(&["--cluster-secret", "one"]);
    hosts[0].await_log("is unreachable");
    eventually("the old secret is refused", || {
        hosts
            .iter()
            .any(|host| host.log().contains("another cluster secret"))
    });
}

#[test]
fn an_optional_secret_does_not_protect_a_password() {
    let [mut host, ..] = Host::members("true", &["--cluster-secret-optional", "yes"]);
    assert!(host.refusal(&[]).contains("requires a `cluster-secret`"));
    let refusal = host.refusal(&["--cluster-secret", "one", "--requirepass", "x"]);
    assert!(
        refusal.contains("remove `cluster-secret-optional`"),
        "{refusal}"
    );
}
