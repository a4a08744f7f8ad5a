//! A panic, and a second process on the same data directory.

use std::os::unix::process::ExitStatusExt as _;

use crate::harness::{Node, expect};

const SIGABRT: i32 = 6;

#[test]
fn a_panic_aborts_the_process_and_loses_no_write() {
    let mut node = Node::start();
    let mut client = node.client();
    expect(&mut client, &[("SET a 1", "OK")]);
    client.tell("DEBUG PANIC");
    let status = node.start_again();
    assert_eq!(status.signal(), Some(SIGABRT), "{status}");
    expect(&mut node.client(), &[("GET a", "1")]);
}

#[test]
fn a_second_process_fails_without_disturbing_the_first() {
    let elsewhere = tempfile::tempdir().expect("a folder");
    let pid_file = elsewhere.path().join("pid");
    let options = ["--pidfile", pid_file.to_str().expect("a plain name")];
    let node = Node::start_with(&options);
    let pid = std::fs::read(&pid_file).expect("it is written");
    let unfinished = node.directory().join("snapshot.tmp");
    std::fs::write(&unfinished, "REDIS").expect("a file");
    assert!(node.start_beside(&options).contains("in use"));
    assert!(unfinished.exists());
    assert_eq!(std::fs::read(&pid_file).ok(), Some(pid));
    expect(&mut node.client(), &[("PING", "PONG")]);
}
