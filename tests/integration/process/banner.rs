//! The first line of the server log names the version, node id, addresses and data directory.

use std::fs;
use std::net::TcpListener;

use crate::harness::{Host, eventually};

fn assert_first_line(log: &str, fields: &[&str]) {
    let line = log.lines().next().expect("a log line");
    let version = format!(
        "starting Holdfast version=\"{}\"",
        env!("CARGO_PKG_VERSION")
    );
    for field in fields.iter().chain(&[version.as_str()]) {
        assert!(line.contains(field), "no {field} in {line}");
    }
}

#[test]
fn the_first_line_precedes_warnings_and_names_the_stored_node_id() {
    let mut host = Host::new("true");
    host.start(&["--node-id", "7"]);
    let path = host.path("server.log");
    let logfile = path.to_str().expect("a UTF-8 path");
    host.start(&["--logfile", logfile, "--appendfsync", "no"]);
    let mut log = String::new();
    eventually("the warning is logged", || {
        log = fs::read_to_string(&path).unwrap_or_default();
        log.contains("appendfsync")
    });
    let dir = host
        .path("data")
        .canonicalize()
        .expect("the data directory");
    let dir = format!(" dir=\"{}\"", dir.display());
    assert_first_line(&log, &[" node_id=7 ", "socket\" ", &dir]);
    assert!(
        !log.contains(" clients=\""),
        "the TCP port is disabled: {log}"
    );
}

#[test]
fn a_start_that_fails_has_named_its_client_and_peer_addresses() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let peer_port = taken.local_addr().expect("bound").port();
    let mut host = Host::new("true");
    // The peer port is opened first, so the client port is never bound.
    let options = format!(
        "--port 21300 --bind 127.0.0.1 --node-id 2 --cluster 2=127.0.0.1:21300:{peer_port}"
    );
    host.options.extend(options.split(' ').map(String::from));
    let log = host.refusal(&[]);
    assert!(log.contains("cannot listen for peers"), "{log}");
    let peers = format!(" peers=\"127.0.0.1:{peer_port}\" ");
    assert_first_line(
        &log,
        &[" node_id=2 ", " clients=\"127.0.0.1:21300\" ", &peers],
    );
}

#[test]
fn only_the_start_that_creates_a_database_says_that_it_is_new() {
    let mut host = Host::new("true");
    for _ in 0..2 {
        host.start(&["--logfile", "server.log"]);
        host.terminate();
        host.await_exit();
        assert_eq!(host.log().matches("a new, empty database").count(), 1);
    }
}
