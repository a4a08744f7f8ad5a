//! `--check-config` gives the verdict of a start, and changes nothing.

use std::fs;
use std::net::TcpListener;
use std::process::Stdio;

use crate::harness::{Host, names_in};

/// The exit status and standard error.
fn check(host: &Host, arguments: &[&str]) -> (Option<i32>, String) {
    let mut command = host.command(&[&["--check-config"], arguments].concat());
    let output = command.output().expect("the server runs");
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.code(), errors)
}

/// The names of the checks for production that a valid configuration fails.
fn failed_checks(host: &Host, arguments: &[&str]) -> Vec<String> {
    let mut command = host.command(&[&["--check-config"], arguments].concat());
    let output = command.stdout(Stdio::piped()).output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.starts_with("the configuration is valid\n"), "{text}");
    let checks = text
        .lines()
        .filter_map(|it| it.strip_prefix("  ")?.split_once(':'));
    checks.map(|(name, _)| name.to_owned()).collect()
}

/// A host with a certificate, its key, another key, and an invalid ACL file.
fn host_with_files() -> Host {
    let host = Host::new("true");
    let [key, other] = [(); 2].map(|()| rcgen::KeyPair::generate().expect("a key"));
    let params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    host.put("crt", &params.self_signed(&key).expect("signed").pem());
    host.put("key", &key.serialize_pem());
    host.put("other-key", &other.serialize_pem());
    host.put("bad.acl", "user app on +nosuch\n");
    host
}

#[test]
fn a_valid_configuration_creates_no_file_and_needs_no_port() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("bound").port();
    let mut host = host_with_files();
    host.options.clear();
    let text = format!(
        "port 0\ntls-port {port}\nbalancer-port {port}\ntls-cert-file crt\ntls-key-file key\ntls-auth-clients no\n\
         logfile server.log\npidfile pid\nunixsocket data/socket\nappendfsync no\n"
    );
    host.put("node.conf", &text);
    let before = names_in(&host.path(""));
    let (status, warnings) = check(&host, &["node.conf"]);
    assert_eq!(status, Some(0), "{warnings}");
    assert!(warnings.contains("appendfsync"), "{warnings}");
    assert_eq!(names_in(&host.path("")), before);
}

#[test]
fn the_checks_for_production_follow_the_verdict() {
    let host = Host::new("true");
    assert_eq!(
        failed_checks(&host, &[]).join(" "),
        "memory-limit password backup-location voters self-repair compatibility"
    );
    host.put("open.acl", "user default on nopass\n");
    host.put("app.acl", "user app on >x\n");
    for (line, name, fails) in [
        ("--requirepass x", "password", false),
        ("--user default off", "password", false),
        ("--requirepass x --aclfile open.acl", "password", true),
        ("--requirepass x --aclfile app.acl", "password", false),
        ("--maxmemory 1000000gb", "memory-room", true),
    ] {
        let failed = failed_checks(&host, &line.split(' ').collect::<Vec<_>>());
        assert_eq!(failed.iter().any(|it| it == name), fails, "{line}");
    }
    let failed = failed_checks(&Host::at_level(7), &[]).join(" ");
    assert!(
        failed.contains(" backup voters self-repair format-level "),
        "{failed}"
    );
}

#[test]
fn a_start_logs_one_line_about_production() {
    let mut host = Host::new("true");
    host.start(&["--logfile", "server.log"]);
    host.await_log("checks for production");
    let log = host.log();
    let lines = log.lines().filter(|it| it.contains("production"));
    assert_eq!(lines.count(), 1, "{log}");
}

#[test]
fn a_maxmemory_without_its_unit_gets_a_warning() {
    let host = Host::new("true");
    for (limit, is_too_low) in [("4", true), ("4mb", true), ("64mb", false), ("0", false)] {
        let (status, text) = check(&host, &["--maxmemory", limit]);
        let has_warned = text.contains("below the memory use of an empty node");
        assert_eq!(
            (status, has_warned),
            (Some(0), is_too_low),
            "{limit}: {text}"
        );
    }
}

#[test]
fn a_running_node_is_not_disturbed() {
    let mut host = Host::new("true");
    let options = ["--pidfile", "pid", "--logfile", "server.log"];
    assert_eq!(host.start(&options).ask("SET k v"), "OK");
    let pid = fs::read(host.path("pid")).expect("written");
    let rejoin = [
        "--rejoin",
        "--cluster",
        "1=127.0.0.1:1 2=127.0.0.1:2",
        "--appendfsync",
        "no",
    ];
    let (status, errors) = check(&host, &[&options[..], &rejoin].concat());
    assert_eq!(status, Some(0), "{errors}");
    assert_eq!(fs::read(host.path("pid")).ok(), Some(pid));
    assert!(host.path("data/identity").exists());
    assert!(!host.log().contains("appendfsync"));
    assert_eq!(host.client().ask("GET k"), "v");
}

#[test]
fn the_check_and_a_start_refuse_alike_before_the_directory_exists() {
    let mut host = host_with_files();
    host.options.clear();
    for (line, cause) in [
        ("--include missing.conf", "missing.conf"),
        ("--requirepass-file missing", "cannot read the file"),
        ("--aclfile bad.acl", "bad.acl:1"),
        ("--user app +nosuch", "nosuch"),
        (
            "--tls-port 1 --tls-auth-clients no --tls-cert-file crt --tls-key-file other-key",
            "TLS: ",
        ),
        (
            "--node-id 1 --cluster 2=127.0.0.1:1",
            "no entry for this one",
        ),
        ("--cluster 1=192.0.2.1:1", "is no address of this machine"),
        ("--cluster 1=127.0.0.1:1 --requirepass x", "unauthenticated"),
        (
            "--cluster 1=127.0.0.1:1 --requirepass x --cluster-secret x",
            "`requirepass` equals `cluster-secret`",
        ),
        (
            "--cluster 1=127.0.0.1:1:2 --port 2",
            "the peer port must differ from port",
        ),
        ("--port 1 --http-port 1", "http-port must differ from port"),
        ("--port 1 --sentinel-tls-port 2", "requires tls-port"),
        ("--unixsocket ", "no client could connect"),
        ("--holdfast-heartbeat-interval-ms 1000", "at least 4 times"),
        ("--dir crt/data", "crt/data"),
        ("--maxmemory = 1gb", "leave out the `=`"),
        ("--rejoin", "--rejoin needs"),
        ("--import-time now", "--import-time needs"),
        ("--logfile missing/log", "No such file"),
    ] {
        let line = format!("--port 0 --unixsocket socket {line}");
        let arguments: Vec<&str> = line.split(' ').collect();
        let (status, errors) = check(&host, &arguments);
        assert_eq!(status, Some(1), "{line}: {errors}");
        for errors in [errors, host.refusal(&arguments)] {
            assert!(errors.contains(cause), "{line}: {errors}");
        }
        assert!(!host.path("data").exists(), "{line}");
    }
}

#[test]
fn a_member_warns_if_scripts_never_count_as_busy() {
    let host = Host::new("true");
    for (cluster, warns) in [("", false), ("1=127.0.0.1:1", true)] {
        let (status, text) = check(&host, &["--lua-time-limit", "0", "--cluster", cluster]);
        assert_eq!((status, text.contains("endless script")), (Some(0), warns));
    }
}

#[test]
fn independent_errors_are_listed_together() {
    let mut host = host_with_files();
    host.options.clear();
    let line = "--aclfile bad.acl --tls-port 1 --import missing --unixsocket missing/socket --dir crt/data";
    let (status, errors) = check(&host, &line.split(' ').collect::<Vec<_>>());
    assert_eq!(status, Some(1), "{errors}");
    for cause in ["bad.acl:1", "TLS: ", "--import: ", "unixsocket: ", "dir: "] {
        assert!(errors.contains(cause), "{cause}: {errors}");
    }
}

#[test]
fn the_file_may_follow_the_flag_after_other_options() {
    let mut host = Host::new("true");
    host.put("node.conf", "prot 1\n");
    let errors = host.refusal(&["--hz", "20", "--check-config", "node.conf"]);
    assert_eq!(
        errors,
        "holdfast: node.conf:1: prot: unknown option; did you mean port?\n"
    );
}

#[test]
fn rejoin_does_not_forget_an_id_that_only_the_directory_has() {
    let mut host = Host::new("true");
    host.start(&["--node-id", "2"]);
    let (status, errors) = check(
        &host,
        &["--rejoin", "--cluster", "1=127.0.0.1:1 2=127.0.0.1:2"],
    );
    assert_eq!(status, Some(1), "{errors}");
    assert!(errors.contains("--rejoin needs `node-id 2`"), "{errors}");
}

#[test]
fn the_check_and_a_start_judge_links_alike() {
    let mut host = Host::new("true");
    host.put("own/file", "");
    for (name, target) in [
        ("link", "unmounted/folder"),
        ("chain", "link"),
        ("loop", "loop"),
        ("own/wal", "../unmounted/wal"),
        ("new-log", "own/server.log"),
    ] {
        std::os::unix::fs::symlink(target, host.path(name)).expect("linked");
    }
    let options = host.options.clone();
    for line in [
        "--dir link",
        "--dir link/",
        "--dir chain/below",
        "--dir loop",
        "--dir own",
        "--logfile chain",
        "--logfile loop",
        "--logfile link/server.log",
        "--dir . --log-archive-dir link",
        "--unixsocket link/socket",
    ] {
        let own = line.split(' ').map(String::from);
        host.options = options.iter().cloned().chain(own).collect();
        assert_eq!(check(&host, &[]).0, Some(1), "{line}");
        host.refusal(&[]);
    }
    // A start creates the missing file of a link, and replaces a link in place of its socket.
    host.options = options;
    drop(fs::remove_file(host.path("socket")));
    std::os::unix::fs::symlink("unmounted/socket", host.path("socket")).expect("linked");
    let (status, errors) = check(&host, &["--logfile", "new-log"]);
    assert_eq!(status, Some(0), "{errors}");
    host.start(&["--logfile", "new-log"]);
}

#[test]
fn the_wrong_file_gets_a_short_answer() {
    let host = Host::new("true");
    host.put("long", &"x".repeat(1 << 20));
    host.put("many", &"maxmemroy=1\n".repeat(100_000));
    for (arguments, bytes_max) in [
        (&["long"][..], 200),
        (&["many"], 20_000),
        (&[&format!("--{}", "x".repeat(100_000)), "1"], 200),
        (&[&format!("-{}", "x".repeat(100_000))], 200),
    ] {
        let (status, errors) = check(&host, arguments);
        assert_eq!(status, Some(1));
        assert!(errors.len() < bytes_max, "{errors:.300}");
    }
}
