//! The HTTP port: probes, metrics, passwords, TLS and limits.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::harness::{Node, eventually, expect, free_ports, write_megabytes};

/// A node and its HTTP port.
struct Server {
    node: Node,
    port: u16,
}

impl Server {
    fn start(options: &[&str]) -> Self {
        let [port] = free_ports();
        Self::start_on(port, options)
    }

    fn start_on(port: u16, options: &[&str]) -> Self {
        let own = ["--bind", "127.0.0.1", "--http-port", &port.to_string()];
        let node = Node::start_with(&[&own, options].concat());
        Self { node, port }
    }

    fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(("127.0.0.1", self.port)).expect("it listens");
        let patience = Some(Duration::from_secs(60));
        stream.set_read_timeout(patience).expect("a socket");
        stream
    }

    fn get(&self, path: &str) -> (u16, String) {
        exchange(self.connect(), &format!("GET {path}"), "")
    }

    /// The status of `/metrics` with these Base64 credentials.
    fn log_in(&self, credentials: &str) -> u16 {
        let header = format!("Authorization: Basic {credentials}\r\n");
        exchange(self.connect(), "GET /metrics", &header).0
    }

    fn metric(&self, series: &str) -> Option<f64> {
        sample(&self.get("/metrics").1, series)
    }

    fn await_readiness(&self, status: u16, start: &str) {
        eventually(start, || {
            let response = self.get("/ready");
            response.0 == status && response.1.starts_with(start)
        });
    }
}

/// Sends one request. Returns the status and the body.
fn exchange(mut stream: impl Read + Write, request: &str, headers: &str) -> (u16, String) {
    let head =
        format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("sent");
    let mut response = Vec::new();
    // A reset may follow the response to a request that was not read to its end.
    drop(stream.read_to_end(&mut response));
    let response = String::from_utf8(response).expect("text");
    let (head, body) = response.split_once("\r\n\r\n").expect("a response");
    (head[9..12].parse().expect("a status"), body.to_owned())
}

fn sample(metrics: &str, series: &str) -> Option<f64> {
    let mut samples = metrics.lines().filter_map(|line| line.rsplit_once(' '));
    samples.find(|(name, _)| *name == series)?.1.parse().ok()
}

#[test]
fn metrics_count_commands_and_show_nothing_that_a_client_wrote() {
    let server = Server::start(&[]);
    let mut client = server.node.client();
    expect(&mut client, &[("SET PRIVATE PRIVATE", "OK")]);
    // The history may be taking its first snapshot.
    eventually("a snapshot is taken", || client.ask("SAVE") == "OK");
    client.ask("EVAL \"return redis.error_reply('PRIVATE x')\" 0");
    client.ask("PRIVATE");
    client.ask("LPUSH PRIVATE x");
    for series in [
        r#"holdfast_errors_total{code="WRONGTYPE"}"#,
        r#"holdfast_errors_total{code="other"}"#,
        r#"holdfast_commands_total{command="set"}"#,
        r#"holdfast_raft_role{role="leader"}"#,
        "holdfast_keys",
        "holdfast_ready",
    ] {
        eventually(series, || server.metric(series) == Some(1.0));
    }
    for series in [
        "holdfast_snapshots_total",
        "holdfast_disk_free_bytes",
        "holdfast_execute_duration_seconds_count",
        "holdfast_fsync_duration_seconds_sum",
        r#"holdfast_commit_duration_seconds_bucket{le="+Inf"}"#,
    ] {
        assert!(server.metric(series) > Some(0.0), "{series}");
    }
    for path in ["/", "/status.json", "/metrics"] {
        let (status, body) = server.get(path);
        assert_eq!((status, body.contains("PRIVATE")), (200, false), "{path}");
    }
}

#[test]
fn a_failing_log_archive_is_a_metric() {
    const FAILING: &str = "holdfast_log_archive_failing";
    let folder = tempfile::tempdir().expect("a folder");
    let (archive, aside) = (folder.path().join("archive"), folder.path().join("aside"));
    let server = Server::start(&[
        "--log-archive-dir",
        archive.to_str().expect("UTF-8"),
        "--wal-segment-bytes",
        "1mb",
        "--holdfast-snapshot-generations",
        "1",
    ]);
    eventually("it works", || server.metric(FAILING) == Some(0.0));
    assert_eq!(
        server.metric("holdfast_disk_damaged_files_total"),
        Some(0.0)
    );
    std::fs::rename(&archive, &aside).expect("moved");
    // The archiver may have created the directory again.
    eventually("a file is in its place", || {
        drop(std::fs::remove_dir_all(&archive));
        std::fs::write(&archive, "").is_ok()
    });
    let mut client = server.node.client();
    write_megabytes(&mut client, 3);
    expect(&mut client, &[("SAVE", "OK")]);
    eventually("it fails", || server.metric(FAILING) == Some(1.0));
}

#[test]
fn probes_answer_while_a_script_holds_the_command_thread() {
    for (threshold, code) in [("0", "stalled: "), ("10", "busy: ")] {
        let server = Server::start(&["--busy-reply-threshold", threshold]);
        server.await_readiness(200, "ready");
        let mut client = server.node.client();
        client.tell("EVAL \"while true do end\" 0");
        server.await_readiness(503, code);
        assert_eq!(server.get("/health"), (200, "ok\n".to_owned()));
        eventually("the metrics say so", || {
            server.metric("holdfast_ready") == Some(0.0)
        });
    }
}

#[test]
fn a_node_without_a_quorum_lives_but_is_not_ready() {
    let ports = free_ports::<6>();
    let list = [1, 2, 3].map(|id| format!("{id}=127.0.0.1:{id}:{}", ports[id + 2]));
    let list = list.join(" ");
    let start = |id: usize| {
        Server::start_on(
            ports[id - 1],
            &["--node-id", &id.to_string(), "--cluster", &list, "--init"],
        )
    };
    let [one, two, three] = std::thread::scope(|scope| {
        let starting = [1, 2, 3].map(|id| scope.spawn(move || start(id)));
        starting.map(|thread| thread.join().expect("the node starts"))
    });
    eventually("all nodes vote", || {
        [&one, &two, &three]
            .iter()
            .all(|it| it.metric("holdfast_raft_voters") == Some(3.0))
    });
    drop(three);
    for server in [&one, &two] {
        eventually("node 3 is down", || {
            server.metric(r#"holdfast_peer_up{peer="3"}"#) == Some(0.0)
        });
    }
    drop(two);
    one.await_readiness(503, "no-quorum: ");
    assert_eq!(one.get("/health").0, 200);
}

#[test]
fn everything_but_the_probes_follows_the_acl_users() {
    // `default:secret`, `watch:a:b` and `default:wrong`.
    let [default, watch, wrong] = [
        "ZGVmYXVsdDpzZWNyZXQ=",
        "d2F0Y2g6YTpi",
        "ZGVmYXVsdDp3cm9uZw==",
    ];
    let server = Server::start(&[]);
    let mut client = server.node.client();
    server.await_readiness(200, "ready");
    expect(
        &mut client,
        &[
            ("CONFIG SET requirepass secret", "OK"),
            ("AUTH secret", "OK"),
        ],
    );
    let statuses = ["/", "/status.json", "/metrics", "/health"].map(|it| server.get(it).0);
    assert_eq!(statuses, [401, 401, 401, 200]);
    server.await_readiness(200, "ready");
    assert_eq!(
        [default, watch, wrong].map(|it| server.log_in(it)),
        [200, 401, 401]
    );
    for (rules, status) in [("on >a:b", 403), ("+info", 200), ("off", 401), ("on", 200)] {
        assert_eq!(client.ask(&format!("ACL SETUSER watch {rules}")), "OK");
        assert_eq!(server.log_in(watch), status, "{rules}");
    }
    expect(&mut client, &[("ACL DELUSER watch", "1")]);
    assert_eq!(server.log_in(watch), 401);
}

#[test]
fn bad_requests_are_refused_and_idle_connections_keep_no_probe_out() {
    let server = Server::start(&[
        "--http-max-connections",
        "2",
        "--http-max-header-bytes",
        "1kb",
    ]);
    let _idle = [(); 8].map(|()| server.connect());
    assert_eq!(server.get("/health").0, 200);
    assert_eq!(server.get("/other").0, 404);
    assert_eq!(exchange(server.connect(), "POST /", "").0, 405);
    assert_eq!(exchange(server.connect(), "GET / /", "").0, 400);
    let large = format!("Cookie: {}\r\n", "x".repeat(2000));
    assert_eq!(exchange(server.connect(), "GET /", &large).0, 431);
    expect(
        &mut server.node.client(),
        &[("CONFIG SET http-timeout-ms 100", "OK")],
    );
    assert_eq!(server.connect().read(&mut [0]).expect("it is closed"), 0);
}

#[test]
fn with_tls_only_the_probes_need_no_client_certificate() {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).expect("a name");
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let certificate = params.self_signed(&key).expect("a certificate");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, certificate.pem() + &key.serialize_pem()).expect("written");
    let path = file.path().to_str().expect("text");
    let [port, tls_port] = free_ports();
    let files = [
        "--tls-cert-file",
        path,
        "--tls-key-file",
        path,
        "--tls-ca-cert-file",
        path,
    ];
    let server = Server::start_on(
        port,
        &[&["--tls-port", &tls_port.to_string()][..], &files].concat(),
    );
    let mut roots = RootCertStore::empty();
    roots.add(certificate.der().clone()).expect("a root");
    #[expect(deprecated, reason = "the server has this provider, too")]
    let builder = ClientConfig::builder().with_root_certificates(roots);
    let anonymous = builder.clone().with_no_client_auth();
    let key = key.serialize_der().try_into().expect("PKCS #8");
    let known = builder
        .with_client_auth_cert(vec![certificate.der().clone()], key)
        .expect("usable");
    let get = |config: &ClientConfig, request: &str| {
        let name = "localhost".try_into().expect("a name");
        let tls = ClientConnection::new(Arc::new(config.clone()), name).expect("a connection");
        exchange(StreamOwned::new(tls, server.connect()), request, "")
    };
    assert_eq!(get(&anonymous, "GET /health").0, 200);
    assert_eq!(get(&anonymous, "GET /metrics").0, 403);
    let series = r#"holdfast_certificate_expiry_timestamp_seconds{certificate="server"}"#;
    assert_eq!(
        sample(&get(&known, "GET /metrics").1, series),
        Some(4_102_444_800.0)
    );
}

#[test]
fn the_oldest_change_ages_on_an_idle_node() {
    let server = Server::start(&[]);
    let writes = [
        ("CHANGES CREATE log PREFIX a", "OK"),
        ("MSET a1 1 a2 2", "OK"),
    ];
    expect(&mut server.node.client(), &writes);
    eventually("the entries age", || {
        server.metric("holdfast_changes_oldest_age_seconds") > Some(0.3)
    });
    assert_eq!(server.metric("holdfast_changes_rules"), Some(1.0));
    assert_eq!(server.metric("holdfast_changes_entries"), Some(2.0));
}

#[test]
fn the_checks_for_production_follow_the_running_node() {
    let server = Server::start(&[]);
    let await_check = |name: &str, value: f64| {
        let series = format!("holdfast_production_check_failing{{check=\"{name}\"}}");
        eventually(&series, || server.metric(&series) == Some(value));
    };
    for name in ["memory-limit", "password", "backup", "voters"] {
        await_check(name, 1.0);
    }
    await_check("format-level", 0.0);
    expect(
        &mut server.node.client(),
        &[("CONFIG SET maxmemory 1000000gb", "OK")],
    );
    await_check("memory-limit", 0.0);
    await_check("memory-room", 1.0);
    let (_, status) = server.get("/status.json");
    assert!(
        status.contains(r#""name":"memory-room","is_failing":true,"#),
        "{status}"
    );
}

#[test]
fn the_status_lists_change_streams_and_indexes_without_their_keys() {
    let server = Server::start(&[]);
    let writes = [
        ("CHANGES CREATE log PREFIX private", "OK"),
        ("FT.CREATE i PREFIX 1 private SCHEMA n NUMERIC", "OK"),
        ("HSET private1 n 1", "1"),
        ("HSET private2 n private", "1"),
    ];
    expect(&mut server.node.client(), &writes);
    for row in [
        r#""name":"log","database":0,"entries_count":2,"#,
        r#""name":"i","documents_count":1,"failures_count":1,"build_progress":null,"#,
    ] {
        eventually(row, || server.get("/status.json").1.contains(row));
    }
    assert!(!server.get("/status.json").1.contains("private"));
}
