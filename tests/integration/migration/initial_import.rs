//! A new cluster starts from `--import`, and never serves less than all of it.

use std::fs;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use crate::harness::{Client, Host, Node, eventually};

pub(super) const LIBRARY: &str = r##"FUNCTION LOAD "#!lua name=lib\nredis.register_function{function_name='f',callback=function() return 7 end,flags={'no-writes'}}""##;

/// The snapshot of a node that has run these commands.
fn snapshot_after(lines: &[&str]) -> Vec<u8> {
    let node = Node::start();
    let mut client = node.client();
    for line in lines {
        let reply = client.ask(line);
        assert!(["OK", "lib"].contains(&&*reply), "{line}: {reply}");
    }
    assert_eq!(client.ask("SAVE"), "OK");
    fs::read(node.directory().join("dump.rdb")).expect("a snapshot")
}

fn put_source(host: &Host, bytes: &[u8]) {
    host.put("source.rdb", "");
    fs::write(host.path("source.rdb"), bytes).expect("written");
}

pub(super) fn import(host: &mut Host, bytes: &[u8]) {
    put_source(host, bytes);
    host.spawn(&["--import", "source.rdb"]);
}

/// Whether a reply tells the client to try again.
pub(super) fn is_not_ready(reply: &str) -> bool {
    let codes = ["LOADING", "CLUSTERDOWN", "UNKNOWN"];
    codes.iter().any(|code| reply.starts_with(code))
}

/// The first reply that is not [`is_not_ready`].
pub(crate) fn first_answer(client: &mut Client, line: &str) -> String {
    let mut reply = String::new();
    eventually(line, || {
        reply = client.ask(line);
        !is_not_ready(&reply)
    });
    reply
}

fn wait_for_exit(host: &mut Host) -> Option<i32> {
    let process = host.process.as_mut().expect("started");
    eventually("it exits", || {
        process.try_wait().is_ok_and(|it| it.is_some())
    });
    process.wait().expect("it has exited").code()
}

#[test]
fn one_node_imports_keys_functions_and_users_for_all() {
    let source = snapshot_after(&[
        "DEBUG POPULATE 500",
        LIBRARY,
        "ACL SETUSER app on >secret ~* +@all",
        "ACL SETUSER default resetpass >other",
    ]);
    let mut hosts = Host::members("true", &["--cluster-secret", "s"]);
    hosts[0].spawn(&[]);
    hosts[1].spawn(&[]);
    // These connect while no password is known.
    let mut clients = vec![hosts[0].client(), hosts[1].client()];
    for client in &mut clients {
        assert_eq!(client.info("loading"), 1);
    }
    let mut early = hosts[0].client();
    assert_eq!(first_answer(&mut early, "AUTH default other"), "OK");
    import(&mut hosts[2], &source);
    clients.push(hosts[2].client());
    for client in &mut clients {
        assert!(first_answer(client, "DBSIZE").starts_with("NOAUTH"));
        assert_eq!(first_answer(client, "AUTH app secret"), "OK");
        assert_eq!(first_answer(client, "DBSIZE"), "500");
        assert_eq!(first_answer(client, "FCALL f 0"), "7");
    }
    assert!(early.rest().is_empty(), "it must reconnect to log in again");
}

#[test]
fn a_source_without_a_password_does_not_open_a_node_that_has_one() {
    let source = snapshot_after(&["SET k 1", "ACL SETUSER default -flushall"]);
    let mut host = Host::new("true");
    put_source(&host, &source);
    host.spawn(&["--import", "source.rdb", "--requirepass", "word"]);
    let mut client = host.client();
    assert_eq!(first_answer(&mut client, "AUTH word"), "OK");
    assert_eq!(first_answer(&mut client, "GET k"), "1");
    assert!(client.ask("FLUSHALL").starts_with("NOPERM"));
    assert!(host.client().ask("GET k").starts_with("NOAUTH"));
}

#[test]
fn the_import_flag_may_stay_on_all_nodes_and_never_imports_again() {
    let source = snapshot_after(&["DEBUG POPULATE 10"]);
    let mut hosts = Host::members("true", &[]);
    for host in &mut hosts {
        import(host, &source);
    }
    let mut client = hosts[0].client();
    assert_eq!(first_answer(&mut client, "DBSIZE"), "10");
    assert_eq!(first_answer(&mut client, "FLUSHALL"), "OK");
    hosts.iter_mut().for_each(Host::kill);
    fs::remove_file(hosts[1].path("source.rdb")).expect("removed");
    for host in &mut hosts {
        host.spawn(&["--import", "source.rdb"]);
    }
    for host in &hosts {
        assert_eq!(first_answer(&mut host.client(), "DBSIZE"), "0");
    }
}

#[test]
fn a_failed_import_is_not_served_and_leaves_nothing_to_the_next() {
    let user = "ACL SETUSER stale on nopass";
    let whole = snapshot_after(&["DEBUG POPULATE 5000", LIBRARY, user]);
    let mut hosts = Host::members("true", &[]);
    let log = hosts[1].refusal(&["--import", "missing.rdb"]);
    assert!(log.contains("cannot read missing.rdb"), "{log}");
    hosts[0].spawn(&[]);
    import(&mut hosts[1], &whole[..whole.len() * 9 / 10]);
    hosts[2].spawn(&[]);
    assert_eq!(wait_for_exit(&mut hosts[1]), Some(1));
    // The importing node itself, without the flag, is no different.
    hosts[1].spawn(&[]);
    for host in &hosts {
        let mut client = host.client();
        eventually("it has a part", || {
            client.ask("INFO keyspace").contains("db0:")
        });
        for line in ["DBSIZE", "SET a 1", "ACL SETUSER b", "REPLICAOF NO ONE"] {
            assert!(client.ask(line).starts_with("LOADING"), "{line}");
        }
    }
    import(&mut hosts[2], &snapshot_after(&["SET only 1"]));
    for host in &hosts {
        let mut client = host.client();
        assert_eq!(first_answer(&mut client, "KEYS *"), "[only]");
        assert_eq!(first_answer(&mut client, "FUNCTION LIST"), "[]");
        assert_eq!(first_answer(&mut client, "ACL USERS"), "[default]");
    }
}

#[test]
fn another_node_redoes_the_import_of_a_killed_leader() {
    let source = snapshot_after(&["DEBUG POPULATE 20000"]);
    let mut hosts = Host::members("true", &[]);
    for host in &mut hosts {
        import(host, &source);
    }
    let mut leader = None;
    eventually("the import has begun", || {
        leader = hosts.iter().position(|host| {
            let info = host.client().ask("INFO raft keyspace");
            info.contains("raft_phase:leading") && info.contains("db0:")
        });
        leader.is_some()
    });
    hosts.swap(0, leader.expect("found"));
    hosts[0].kill();
    assert_eq!(first_answer(&mut hosts[1].client(), "DBSIZE"), "20000");
    hosts[0].spawn(&["--import", "source.rdb"]);
    let mut client = hosts[0].client();
    assert_eq!(client.ask("READONLY"), "OK");
    assert_eq!(first_answer(&mut client, "DBSIZE"), "20000");
}

/// A folder with the server and a backup. The server finds only the doctor that is put beside it.
fn installation() -> (TempDir, Command) {
    let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a folder");
    let server = folder.path().join("holdfast");
    fs::hard_link(env!("CARGO_BIN_EXE_holdfast"), &server).expect("linked");
    fs::create_dir(folder.path().join("my backup")).expect("created");
    fs::write(folder.path().join("my backup/holdfast-backup"), "").expect("written");
    let mut command = Command::new(server);
    command
        .args("--port 0 --dir data --wal-segment-bytes 1mb --unixsocket socket".split(' '))
        .args(["--import", "my backup", "--import-time", "10m ago"])
        .env("PATH", "/nonexistent")
        .current_dir(folder.path())
        .stdout(Stdio::null());
    (folder, command)
}

#[test]
fn a_backup_is_restored_by_the_doctor_beside_the_server() {
    let (folder, mut command) = installation();
    let path = |name: &str| folder.path().join(name);
    let install_doctor = |script: &str| {
        fs::write(path("script"), format!("#!/bin/sh\n{script}\n")).expect("written");
        // A child that another test has just forked would keep a file of this process from running.
        let paths = [path("script"), path("holdfast-doctor")];
        let installed = Command::new("install").args(paths).status();
        assert!(installed.expect("install runs").success());
    };
    let mut expect_failure = |message: &str| {
        let output = command.output().expect("the server starts");
        let log = String::from_utf8_lossy(&output.stderr);
        assert!(log.contains(message), "{log}");
        assert_eq!(output.status.code(), Some(1));
    };
    expect_failure("cannot run holdfast-doctor");
    install_doctor("echo 'the backup has no base' >&2; exit 2");
    expect_failure("the backup has no base");

    fs::write(path("state.rdb"), snapshot_after(&["SET a 1"])).expect("written");
    install_doctor(
        r#"printf '%s|' "$@" > arguments; command -p cp state.rdb "$4"; echo '{"version": 1}'"#,
    );
    let mut host = Host::new("true");
    command.arg("--unixsocket").arg(host.path("socket"));
    host.process = Some(command.stderr(Stdio::null()).spawn().expect("it starts"));
    assert_eq!(first_answer(&mut host.client(), "GET a"), "1");
    let arguments = fs::read_to_string(path("arguments")).expect("the doctor ran");
    assert!(
        arguments.starts_with("restore|./my backup|--output|")
            && arguments.ends_with(
                "/data/import.tmp/backup.rdb|--json|--allow-loss|--to|rdb17|--to-time|10m ago|"
            ),
        "{arguments}"
    );
    eventually("the restored file is deleted", || {
        !path("data/import.tmp").exists()
    });
}

#[test]
fn an_import_above_maxmemory_names_the_flag_with_which_it_fits() {
    let source = snapshot_after(&["DEBUG POPULATE 120 key 100000"]);
    let limit = ["--maxmemory", "11mb", "--maxmemory-policy", "allkeys-lru"];
    let options = [&limit[..], &["--import", "source.rdb"]].concat();
    for mut hosts in [
        vec![Host::new("true")],
        Vec::from(Host::members("true", &[])),
    ] {
        let (importer, others) = hosts.split_first_mut().expect("a host");
        for host in others {
            host.spawn(&limit);
        }
        put_source(importer, &source);
        let log = importer.refusal(&options);
        let flag = log
            .split('`')
            .find(|it| it.starts_with("--import-setting maxmemory "));
        let flag = flag.filter(|it| it.ends_with("mb")).expect(&log);
        importer.spawn(&[options.clone(), flag.split(' ').collect()].concat());
        let mut client = importer.client();
        assert_eq!(first_answer(&mut client, "SET first 1"), "OK");
        assert_eq!(first_answer(&mut client, "DBSIZE"), "121");
    }
}

#[test]
fn an_import_lists_all_losses_and_serves_only_once_they_are_allowed() {
    let dump = snapshot_after(&["DEBUG POPULATE 100"]);
    let mut host = Host::new("true");
    host.put("redis/dump.rdb", "");
    fs::write(host.path("redis/dump.rdb"), dump).expect("written");
    let set = "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n";
    host.put("redis/appendonly.aof", &format!("{set}*3\r\n$3"));
    let refusal = host.refusal(&["--import", "redis"]);
    for loss in [
        "(1) redis/dump.rdb is not used",
        "(2) redis/appendonly.aof is truncated",
    ] {
        assert!(refusal.contains(loss), "{refusal}");
    }
    let log = host.path("server.log").display().to_string();
    host.spawn(&["--import", "redis", "--allow-loss", "--logfile", &log]);
    host.await_log("dump.rdb is not used, but has about 100 keys");
    assert_eq!(first_answer(&mut host.client(), "DBSIZE"), "1");
}
