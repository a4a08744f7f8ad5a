//! The command thread does no file I/O while it serves. `file_io.c` traces its system calls.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use holdfast::commands::FAMILIES;

use crate::acl::command_table::sample;
use crate::harness::{Client, Group, Host, eventually, expect, free_ports, write_megabytes};

const TRACED: &str = r#"exec ./file_io /proc/self/fd/0 "$@""#;
const LOG: &str = "file-io.log";
const OPTIONS: &str = "node.conf --aclfile users.acl --holdfast-files-dir files --logfile server.log \
                       --enable-debug-command yes --bind localhost --holdfast-leader-wait-ms 50000";

/// A host with the tracer, and with every kind of file that a command can use.
fn traced_host(options: &str) -> Host {
    let mut host = Host::new(TRACED);
    let source = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/integration/process/file_io.c"
    );
    let tracer = host.path("file_io");
    let status = Command::new("cc")
        .args([source, "-o"])
        .arg(&tracer)
        .status();
    assert!(status.expect("a C compiler").success());
    fs::set_permissions(tracer, fs::Permissions::from_mode(0o755)).expect("it exists");
    let key = rcgen::KeyPair::generate().expect("a key");
    let params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    let certificate = params.self_signed(&key).expect("signed");
    host.put("pem", &(certificate.pem() + &key.serialize_pem()));
    host.put("node.conf", "cluster-secret made-up\n");
    host.put("users.acl", "");
    host.put("data/files/.keep", "");
    host.options
        .splice(..0, options.split(' ').map(String::from));
    host
}

fn copy(from: &Host, to: &Host, name: &str) {
    to.put(name, "");
    fs::write(to.path(name), fs::read(from.path(name)).expect("read")).expect("written");
}

fn await_tracer(host: &Host) {
    eventually("ptrace is allowed, and works", || host.path(LOG).exists());
}

fn start(host: &mut Host, before: &[&str]) -> Client {
    drop(fs::remove_file(host.path(LOG)));
    let client = host.start(before);
    await_tracer(host);
    client
}

#[track_caller]
fn assert_no_file_io(host: &Host, what: &str) {
    let calls = fs::read_to_string(host.path(LOG)).expect("the tracer's log");
    assert_eq!(calls, "", "file I/O on the command thread, up to: {what}");
}

/// Runs lines that must succeed.
fn run(host: &Host, lines: &[&str]) {
    let mut client = host.client();
    for line in lines {
        let reply = client.ask(line);
        assert!(
            !reply.contains("ERR") && !reply.contains("UNKNOWN"),
            "{line}: {reply}"
        );
        assert_no_file_io(host, line);
    }
}

/// Runs an import or an export to its end.
fn transfer(host: &Host, line: &str, kind: &str) {
    run(host, &[line]);
    let mut client = host.client();
    eventually(line, || client.info("transfer_in_progress") == 0);
    let info = client.ask("INFO persistence");
    assert!(info.contains(&format!("{kind}_last_status:ok")), "{info}");
}

#[test]
fn the_tracer_sees_file_io() {
    let mut host = traced_host(OPTIONS);
    let lines = [
        ("DEBUG SET-DISABLE-DENY-SCRIPTS 1", "OK"),
        (r#"EVAL "return redis.call('acl', 'save')" 0"#, "OK"),
        (r#"EVAL "return redis.call('acl', 'load')" 0"#, "OK"),
    ];
    expect(&mut start(&mut host, &[]), &lines);
    let calls = fs::read_to_string(host.path(LOG)).expect("the tracer's log");
    for call in ["openat users.acl", "fsync /", "read /", "close /"] {
        assert!(calls.contains(call), "{call}: {calls}");
    }
}

#[test]
fn no_command_of_the_table_uses_a_file() {
    let mut host = traced_host(OPTIONS);
    start(&mut host, &[]);
    for command in FAMILIES.iter().copied().flatten() {
        let name = command.spec.name;
        let subcommands = command.subcommands.iter();
        let subcommands = subcommands.map(|it| (format!("{name} {}", it.spec.name), &it.spec));
        for (name, spec) in subcommands.chain([(name.to_owned(), &command.spec)]) {
            // These end the server, call another one, or have no reply. The other tests have them.
            let skipped = [
                "shutdown",
                "replicaof",
                "slaveof",
                "migrate",
                "sync",
                "psync",
            ];
            if skipped.contains(&&*name) || name == "client reply" {
                continue;
            }
            let line = format!("{name} {}", sample(spec.docs.arguments, "word"));
            host.client().ask(&line);
            let mut client = host.client();
            client.ask("MULTI");
            if client.ask(&line) == "QUEUED" {
                client.ask("EXEC");
            }
            assert_no_file_io(&host, &line);
        }
    }
}

#[test]
fn options_users_snapshots_and_transfers_use_other_threads() {
    let [http, port, tls] = free_ports();
    let mut host = traced_host(&format!("{OPTIONS} --http-port {http}"));
    copy(&Host::at_level(9), &host, "data/identity");
    host.put("data/rewound", "");
    host.put("data/configured-users", "");
    let mut client = start(&mut host, &[]);
    write_megabytes(&mut client, 2);
    let certificates = "CONFIG SET tls-cert-file pem tls-key-file pem tls-auth-clients no";
    let lines = [
        "RAFT UPGRADE",
        "CONFIG SET holdfast-compatibility 8 loglevel debug",
        "CONFIG SET holdfast-compatibility 7",
        &format!("CONFIG SET port {port}"),
        "MULTI",
        certificates,
        &format!("CONFIG SET tls-port {tls}"),
        "ACL SETUSER app on",
        "ACL SAVE",
        "ACL LOAD",
        "CONFIG REWRITE",
        "EXEC",
        certificates,
        "ACL SAVE",
        "ACL LOAD",
        "CONFIG REWRITE",
        "DEBUG CONFIG-REWRITE-FORCE-ALL",
        "SAVE",
        "DEBUG RELOAD",
        "DEBUG RELOAD NOSAVE",
        "HOLDFAST HISTORY PURGE",
        "INFO everything",
    ];
    run(&host, &lines);
    transfer(&host, "HOLDFAST EXPORT all.rdb", "export");
    transfer(&host, "HOLDFAST IMPORT all.rdb FLUSH", "import");
    assert_no_file_io(&host, "the import");

    let mut imported = traced_host(OPTIONS);
    copy(&host, &imported, "data/files/all.rdb");
    imported
        .options
        .extend(["--import", "data/files/all.rdb"].map(String::from));
    assert_eq!(start(&mut imported, &[]).ask("DBSIZE"), "1");
    assert_no_file_io(&imported, "--import");

    let mut replica = traced_host(OPTIONS);
    let mut client = start(&mut replica, &[]);
    run(&replica, &[&format!("REPLICAOF localhost {port}")]);
    eventually("it has the copy", || client.ask("DBSIZE") == "1");
    run(&replica, &["REPLICAOF NO ONE", "SET own 1"]);
    assert_no_file_io(&host, "the full sync");
}

#[test]
fn the_members_of_a_cluster_use_other_threads() {
    let options =
        format!("{OPTIONS} --holdfast-snapshot-generations 1 --holdfast-election-timeout-ms 2000");
    let hosts = [(); 3].map(|()| traced_host(&options));
    let mut hosts = Group::start_on(1, hosts.into(), &[]).hosts;
    hosts.iter().for_each(await_tracer);
    let lines = [
        "ACL SETUSER app on",
        "CONFIG SET holdfast-compatibility 8 tls-cert-file pem tls-key-file pem tls-auth-clients no",
        "ACL SAVE",
        "CONFIG REWRITE",
    ];
    for (host, port) in hosts.iter().zip(free_ports::<3>()) {
        run(host, &lines);
        run(host, &[&["MULTI"], &lines[..], &["EXEC"]].concat());
        let mixed = format!("CONFIG SET maxmemory 1gb tls-port {port}");
        run(host, &[&mixed, "CONFIG SET tls-port 0"]);
    }
    // The third node needs a snapshot, and the others may need a new leader.
    assert_no_file_io(&hosts[2], "its end");
    hosts[2].kill();
    let mut client = hosts[0].client();
    eventually("it serves", || client.ask("DEL ready") == "0");
    write_megabytes(&mut client, 2);
    run(&hosts[0], &["HOLDFAST HISTORY PURGE"]);
    start(&mut hosts[2], &[]);
    hosts[2].await_log("data reloaded");
    hosts
        .iter()
        .for_each(|it| assert_no_file_io(it, "the install"));
}

#[test]
fn backups_and_imports_of_shards_use_other_threads() {
    let groups = [1, 2].map(|number| Group::start_on(number, vec![traced_host(OPTIONS)], &[]));
    let [first, second] = groups.each_ref().map(|group| &group.hosts[0]);
    [first, second].into_iter().for_each(await_tracer);
    let add = format!("SHARD ADD {} NOREBALANCE", groups[1].addresses[0]);
    run(first, &[&add]);
    for group in &groups {
        group.await_reply("INFO cluster", "shards_known:2\r");
    }
    eventually("it serves", || first.client().ask("SET k v") == "OK");
    eventually("the backup succeeds", || {
        first
            .client()
            .ask("SHARD BACKUP all")
            .contains("shard-2.rdb")
    });
    copy(first, second, "data/files/all/shard-1.rdb");
    copy(second, first, "data/files/all/shard-2.rdb");
    let lines = [
        "SHARD IMPORT all FLUSH",
        "SHARD EACH CONFIG SET tls-auth-clients no",
        "SHARD EACH ACL SETUSER app on",
    ];
    run(first, &lines);
    assert_no_file_io(second, "the requests of another shard");
}
