//! Commands that wait for a file keep their replies and their order, and hold up nobody else. A
//! named pipe stands for a file on a hanging disk.

use std::fs;

use rustix::fs::{CWD, Mode, mkfifoat};

use crate::harness::{Client, Host, await_blocked, eventually, expect, hand_over};

fn host_with_files() -> Host {
    let mut host = Host::new("true");
    add_files(&mut host);
    host
}

fn add_files(host: &mut Host) {
    host.put("node.conf", "aclfile acl/users\ncluster-secret made-up\n");
    host.put("acl/users", "");
    host.options.insert(0, "node.conf".to_owned());
}

/// Makes the next read of a file wait for [`resume`].
fn hang(host: &Host, name: &str) {
    fs::remove_file(host.path(name)).expect("removed");
    mkfifoat(CWD, host.path(name), Mode::from_raw_mode(0o644)).expect("created");
}

fn resume(host: &Host, name: &str, text: &str) {
    fs::write(host.path(name), text).expect("written");
}

fn queue(client: &mut Client, lines: &[&str]) {
    assert_eq!(client.ask("MULTI"), "OK");
    for line in lines {
        assert_eq!(client.ask(line), "QUEUED");
    }
}

#[test]
fn a_read_that_hangs_holds_only_its_client() {
    let mut host = host_with_files();
    let (mut admin, mut other) = (host.start(&[]), host.client());
    hang(&host, "acl/users");
    admin.tell("ACL LOAD\r\nACL USERS");
    let pipe = fs::File::create(host.path("acl/users")).expect("the node reads");
    expect(&mut other, &[("SET k v", "OK"), ("ACL USERS", "[default]")]);
    resume(&host, "acl/users", "user app on\n");
    drop(pipe);
    assert_eq!([admin.next(), admin.next()], ["OK", "[app default]"]);
}

#[test]
fn a_write_that_hangs_holds_only_its_reply() {
    let mut host = host_with_files();
    let (mut admin, mut other) = (host.start(&[]), host.client());
    let id = admin.ask("CLIENT ID");
    hang(&host, "node.conf");
    let lines = [
        "CONFIG SET hz 11",
        "CONFIG REWRITE",
        "CONFIG SET hz 12",
        "INCR n",
    ];
    queue(&mut admin, &lines);
    admin.tell("EXEC\r\nINCR n");
    await_blocked(&host, 1);
    expect(
        &mut other,
        &[("INCR n", "2"), (&format!("CLIENT UNBLOCK {id}"), "0")],
    );
    resume(&host, "node.conf", "");
    assert_eq!([admin.next(), admin.next()], ["[OK OK OK 1]", "3"]);
    let text = fs::read_to_string(host.path("node.conf")).expect("read");
    assert!(text.contains("\nhz 11\n"), "{text}");
}

#[test]
fn each_file_of_a_transaction_has_its_own_result() {
    let mut host = host_with_files();
    let mut client = host.start(&[]);
    let slow = r#"EVAL "for i = 1, 3e6 do end return 7" 0"#;
    assert_eq!(client.ask("CONFIG SET busy-reply-threshold 1"), "OK");
    let lines = [
        "ACL SETUSER app on",
        "ACL SAVE",
        slow,
        "ACL DELUSER app",
        "ACL LOAD",
        "ACL USERS",
    ];
    queue(&mut client, &lines);
    assert_eq!(client.ask("EXEC"), "[OK OK 7 1 OK [app default]]");

    fs::remove_dir_all(host.path("acl")).expect("removed");
    let refusal = client.ask("ACL SAVE");
    assert!(refusal.starts_with("ERR There was an error"), "{refusal}");
    queue(&mut client, &["INCR n", "ACL SAVE", "INCR n"]);
    assert_eq!(client.ask("EXEC"), format!("[1 {refusal} 2]"));
    let stats = client.ask("INFO commandstats");
    let saves = stats.lines().find(|it| it.contains("acl|save:calls=3,"));
    assert!(
        saves.is_some_and(|it| it.contains("failed_calls=2")),
        "{stats}"
    );
    client.tell("CLIENT REPLY SKIP\r\nACL SAVE");
    assert_eq!(client.ask("PING"), "PONG");
}

#[test]
fn a_command_that_has_not_run_leaves_no_marker() {
    let mut host = Host::new("true");
    let mut client = host.start(&[]);
    assert!(client.ask("ACL SETUSER app nonsense").starts_with("ERR"));
    eventually("it is gone", || !host.path("data/users-defined").exists());
    assert_eq!(client.ask("ACL SETUSER app on"), "OK");
    assert!(host.path("data/users-defined").exists());

    let mut replica = Host::new("true");
    let mut client = replica.start(&[]);
    assert_eq!(host.client().ask("SET k v"), "OK");
    let line = format!("REPLICAOF 127.0.0.1 {}", host.open_port("port"));
    assert_eq!(client.ask(&line), "OK");
    eventually("it has the copy", || client.ask("GET k") == "v");
    let marker = replica.path("data/copy-of-primary");
    queue(&mut client, &["REPLICAOF NO ONE"]);
    assert!(client.ask("NOSUCH").starts_with("ERR"));
    assert!(client.ask("EXEC").starts_with("EXECABORT"));
    eventually("it is still a copy", || marker.exists());
    queue(&mut client, &["REPLICAOF NO ONE"]);
    assert_eq!(client.ask("EXEC"), "[OK]");
    assert!(!marker.exists());
}

#[test]
fn a_forwarded_transaction_that_waits_for_a_file_runs_once() {
    let mut hosts = Host::members("true", &["--holdfast-leader-wait-ms", "50000"]);
    for host in &mut hosts {
        add_files(host);
        host.spawn(&[]);
    }
    let [first, second, third] = &mut hosts;
    let mut client = third.client();
    let mut begin = |leader: &Host, count: &str| {
        hand_over(leader);
        eventually("it serves", || client.ask("DEL ready") == "0");
        hang(leader, "node.conf");
        let mut waiting = third.client();
        queue(&mut waiting, &["INCR n", "CONFIG REWRITE"]);
        waiting.tell("EXEC");
        eventually("it has committed", || client.ask("GET n") == count);
        waiting
    };
    let mut waiting = begin(first, "1");
    hand_over(second);
    resume(first, "node.conf", "");
    assert_eq!(waiting.next(), "[1 OK]");

    let mut waiting = begin(second, "2");
    second.kill();
    assert!(waiting.next().starts_with("UNKNOWN"));
    eventually("it serves", || client.ask("DEL ready") == "0");
    assert_eq!(client.ask("GET n"), "2");
}
