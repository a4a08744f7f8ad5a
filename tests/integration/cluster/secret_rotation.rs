//! `cluster-secret` is introduced and rotated by rolling restarts, while a client writes.

use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::harness::{Host, RespClient, eventually};

/// Whether a write was acknowledged. On a busy machine an election may fail it, and close its connection.
fn write(socket: &Path, line: &str) -> bool {
    let words: Vec<_> = line.split(' ').collect();
    let reply = UnixStream::connect(socket).and_then(|stream| RespClient::new(stream).call(&words));
    reply.is_ok_and(|reply| reply.starts_with(b":"))
}

/// Restarts `hosts[at]` with these options, while the next node takes writes. Returns how many were acknowledged.
fn restart_under_writes(hosts: &mut [Host; 3], at: usize, options: &str) -> usize {
    let socket = hosts[(at + 1) % 3].path("socket");
    let is_done = Arc::new(AtomicBool::new(false));
    let stop = Arc::clone(&is_done);
    let writing = std::thread::spawn(move || {
        let mut count = 0;
        while !stop.load(Ordering::Relaxed) {
            count += usize::from(write(&socket, "INCR count"));
            std::thread::sleep(Duration::from_millis(10));
        }
        count
    });
    hosts[at].terminate();
    hosts[at].await_exit();
    hosts[at].spawn(&options.split(' ').collect::<Vec<_>>());
    for host in &*hosts {
        eventually("all nodes write, and reach each other", || {
            write(&host.path("socket"), "INCR probe")
                && host
                    .client()
                    .ask("INFO raft")
                    .contains("raft_members_down:\r\n")
        });
    }
    is_done.store(true, Ordering::Relaxed);
    writing.join().expect("no panic")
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
    eventually("no write is lost", || {
        let count = hosts[0].client().ask("GET count").parse::<usize>();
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
    // It is unreachable if its start takes long.
    eventually("it is reported", || {
        let log = hosts[0].log();
        log.contains("runs, but not in one cluster") || log.contains("is unreachable")
    });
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

#[test]
fn a_peer_port_beyond_loopback_needs_the_secret() {
    let host = Host::new("true");
    for (options, is_valid) in [
        ("--bind 127.0.0.2 ::1", true),
        ("--bind 127.0.0.1 192.0.2.1", false),
        ("--bind 127.0.0.1 -::*", false),
        ("--bind *", false),
        ("--bind * --cluster-secret s", true),
        (
            "--bind * --cluster-secret s --cluster-secret-optional yes",
            true,
        ),
    ] {
        let line = format!("--check-config --cluster 1=127.0.0.1:1 {options}");
        let output = host.command(&Vec::from_iter(line.split(' '))).output();
        let output = output.expect("it runs");
        let log = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.success(), is_valid, "{options}: {log}");
        let names_the_step = log.contains("also set `cluster-secret-optional yes`");
        assert_eq!(names_the_step, !is_valid, "{options}: {log}");
    }
}

#[test]
fn a_rotation_that_keeps_the_old_secret_gets_a_warning() {
    let [host, ..] = Host::members("true", &["--check-config"]);
    let lines = "cluster-secret new\ncluster-secret-previous old\n";
    for (later, is_same) in [("", false), ("cluster-secret old\n", true)] {
        host.put("node.conf", &format!("{lines}{later}"));
        let output = host.command(&["node.conf"]).output().expect("it runs");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{log}");
        assert_eq!(log.contains("nothing is rotated"), is_same, "{log}");
    }
}
