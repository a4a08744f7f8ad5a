//! TLS connections of clients and peers, with certificates that the tests generate.

use std::io::{Read as _, Write as _};
use std::time::{Duration, Instant};

use crate::authority::{Authority, SERIAL_TEXT};
use crate::client::{Client, Outcome};
use crate::node::{Node, eventually, free_port};

#[test]
fn commands_pipelines_and_large_values_arrive_intact() {
    let authority = Authority::new();
    let node = Node::start(&authority, &[]);
    let mut client = Client::connect(&node, &authority, Some("client")).expect("a connection");
    assert_eq!(client.ask(&["PING"]), b"+PONG\r\n");
    assert_eq!(client.ask(&["SET", "key", "value"]), b"+OK\r\n");
    assert_eq!(client.ask(&["GET", "key"]), b"$5\r\nvalue\r\n");
    client.pipeline(10_000, &["SET", "key", "another"], b"+OK\r\n");
    client.pipeline(10_000, &["GET", "key"], b"$7\r\nanother\r\n");
    let large: String = ('a'..='z').cycle().take(10 << 20).collect();
    assert_eq!(client.ask(&["SET", "large", &large]), b"+OK\r\n");
    let answer = client.ask(&["GET", "large"]);
    let head = format!("${}\r\n", large.len());
    assert_eq!(answer.len(), head.len() + large.len() + 2);
    assert!(
        answer[head.len()..].starts_with(large.as_bytes()),
        "the large value has changed on its way"
    );
}

#[test]
fn replies_reach_a_client_that_has_closed_its_side() {
    let authority = Authority::new();
    let node = Node::start(&authority, &[]);
    let mut client = Client::connect(&node, &authority, Some("client")).expect("a connection");
    client.say(&["SET", "key", "value"]);
    client.say(&["GET", "key"]);
    client.end();
    // `read_to_end` succeeds only if the server sends `close_notify`.
    let mut answer = Vec::new();
    client
        .0
        .stream
        .read_to_end(&mut answer)
        .expect("close_notify");
    assert_eq!(answer, b"+OK\r\n$5\r\nvalue\r\n");
}

#[test]
fn tls_auth_clients_decides_who_needs_a_certificate() {
    let (authority, foreign) = (Authority::new(), Authority::new());
    for (option, without, of_foreign) in [
        ("yes", Outcome::Refused, Outcome::Refused),
        ("optional", Outcome::Served, Outcome::Refused),
        ("no", Outcome::Served, Outcome::Served),
    ] {
        let node = Node::start(&authority, &["--tls-auth-clients", option]);
        let outcome = |by: &Authority, name| Client::outcome(&node, &authority, by, name);
        assert_eq!(
            outcome(&authority, Some("client")),
            Outcome::Served,
            "{option}"
        );
        assert_eq!(outcome(&authority, None), without, "{option}, none");
        assert_eq!(
            outcome(&foreign, Some("client")),
            of_foreign,
            "{option}, foreign"
        );
        // A client that trusts another authority does not speak to this server.
        let deceived = Client::outcome(&node, &foreign, &authority, Some("client"));
        assert_eq!(deceived, Outcome::Refused, "{option}");
    }
}

#[test]
fn garbage_and_plain_commands_close_only_their_own_connection() {
    let authority = Authority::new();
    let node = Node::start(&authority, &[]);
    let mut client = Client::connect(&node, &authority, Some("client")).expect("a connection");
    for said in [
        &b"PING\r\n"[..],
        &[0xff; 100_000],
        &[0x16, 3, 1, 0xff, 0xff, 1],
    ] {
        let mut connection = node.tcp(node.tls_port);
        // The server may close before it has read everything.
        drop(connection.write_all(said));
        drop(connection.shutdown(std::net::Shutdown::Write));
        let mut answer = Vec::new();
        drop(connection.read_to_end(&mut answer));
        assert!(!answer.starts_with(b"+"), "{answer:?}");
        assert_eq!(client.ask(&["PING"]), b"+PONG\r\n");
    }
}

#[test]
fn silent_connections_time_out_and_count_against_maxclients_until_then() {
    let authority = Authority::new();
    let node = Node::start(&authority, &["--maxclients", "4"]);
    let mut first = Client::connect(&node, &authority, Some("client")).expect("a connection");
    // The connection that waited for the node's start would cost a silent one its place.
    eventually("it is the only client", || {
        String::from_utf8_lossy(&first.ask(&["INFO", "clients"])).contains("connected_clients:1\r")
    });
    let silent: Vec<_> = (0..3).map(|_| node.tcp(node.tls_port)).collect();
    let outcome = || Client::outcome(&node, &authority, &authority, Some("client"));
    eventually("there is no room left", || outcome() == Outcome::Refused);
    let began = Instant::now();
    for mut connection in silent {
        let mut answer = Vec::new();
        drop(connection.read_to_end(&mut answer));
        assert_eq!(
            answer, b"",
            "the server says nothing to those who say nothing"
        );
    }
    assert!(
        began.elapsed() < Duration::from_secs(25),
        "silence ends after ten seconds"
    );
    eventually("there is room again", || outcome() == Outcome::Served);
}

#[test]
fn certificates_are_replaced_while_clients_are_connected() {
    let (authority, next) = (Authority::new(), Authority::new());
    let node = Node::start(&authority, &[]);
    let mut client = Client::connect(&node, &authority, Some("client")).expect("a connection");
    let certificate = next.sign("node");
    let set = |client: &mut Client, certificate: &str, key: &str, trusted: &str| {
        client.ask(&[
            "CONFIG",
            "SET",
            "tls-cert-file",
            certificate,
            "tls-key-file",
            key,
            "tls-ca-cert-file",
            trusted,
        ])
    };
    let own = authority.sign("node");
    for (certificate, key, trusted) in [
        ("/none", &*certificate.key, &*next.file),
        (&certificate.certificate, &own.key, &next.file),
        (&certificate.certificate, &certificate.key, &certificate.key),
    ] {
        let answer = set(&mut client, certificate, key, trusted);
        let answer = String::from_utf8_lossy(&answer).into_owned();
        assert!(
            answer.contains("Unable to update TLS configuration"),
            "{answer}"
        );
        let outcome = Client::outcome(&node, &authority, &authority, Some("client"));
        assert_eq!(outcome, Outcome::Served, "the old files are in force");
    }
    let answer = set(
        &mut client,
        &certificate.certificate,
        &certificate.key,
        &next.file,
    );
    assert_eq!(answer, b"+OK\r\n");
    assert_eq!(client.ask(&["PING"]), b"+PONG\r\n");
    let outcome = |trusted, by| Client::outcome(&node, trusted, by, Some("client"));
    assert_eq!(outcome(&next, &next), Outcome::Served);
    assert_eq!(outcome(&authority, &authority), Outcome::Refused);
}

#[test]
fn info_names_the_certificates_in_use() {
    let authority = Authority::new();
    let node = Node::start(&authority, &[]);
    let mut client = Client::connect(&node, &authority, Some("client")).expect("a connection");
    let info = String::from_utf8(client.ask(&["INFO", "tls"])).expect("text");
    let field = |name: &str| {
        let value = info.lines().find_map(|line| line.strip_prefix(name));
        value.expect("INFO has it")
    };
    assert_eq!(field("tls_server_cert_serial:"), SERIAL_TEXT);
    assert_ne!(field("tls_ca_cert_serial:"), "none");
    assert_eq!(field("tls_client_cert_serial:"), "none");
    assert_ne!(field("tls_server_cert_expires_in_seconds:"), "0");
    assert_eq!(field("tls_client_cert_expires_in_seconds:"), "0");
}

#[test]
fn ports_are_opened_moved_and_closed_while_it_runs() {
    let authority = Authority::new();
    let node = Node::start(&authority, &["--tls-auth-clients", "no"]);
    let moved = free_port();
    let mut client = Client::connect(&node, &authority, None).expect("a connection");
    let set = ["CONFIG", "SET", "tls-port", &moved.to_string()];
    assert_eq!(client.ask(&set), b"+OK\r\n");
    let at = |port| Client::connect_to(port, &authority, None).is_ok();
    eventually("it listens at the new port", || at(moved));
    eventually("it has left the old one", || !at(node.tls_port));
    assert_eq!(client.ask(&["CONFIG", "SET", "port", "0"]), b"+OK\r\n");
    let is_closed = || std::net::TcpStream::connect(("127.0.0.1", node.port)).is_err();
    eventually("only TLS is served", is_closed);
    let shown = client.ask(&["INFO", "server"]);
    let shown = String::from_utf8_lossy(&shown).into_owned();
    assert!(shown.contains(&format!("tcp_port:{moved}\r\n")), "{shown}");
    assert_eq!(client.ask(&["CONFIG", "SET", "tls-port", "0"]), b"+OK\r\n");
    eventually("nothing is served", || !at(moved));
}

#[test]
fn three_nodes_speak_tls_and_one_without_a_certificate_is_refused() {
    let authority = Authority::new();
    let mut nodes = Node::cluster(&authority, 3, &[]);
    let mut client = Client::connect(&nodes[0], &authority, Some("client")).expect("a connection");
    eventually("the cluster takes writes", || {
        client.ask(&["SET", "key", "value"]) == b"+OK\r\n"
    });
    // One node is the leader, and the followers forward the commands to it.
    for node in &nodes {
        let mut client = Client::connect(node, &authority, Some("client")).expect("a connection");
        assert_eq!(client.ask(&["GET", "key"]), b"$5\r\nvalue\r\n");
        client.pipeline(1000, &["INCR", "count"], b":");
        let large = "x".repeat(1 << 20);
        assert_eq!(client.ask(&["SET", "large", &large]), b"+OK\r\n");
        assert_eq!(client.ask(&["STRLEN", "large"]), b":1048576\r\n");
    }
    let port = nodes[0].tls_port.to_string();
    let told = client.ask(&["SENTINEL", "get-master-addr-by-name", "mymaster"]);
    let told = String::from_utf8_lossy(&told).into_owned();
    let is_tls_port = |node: &Node| told.contains(&node.tls_port.to_string());
    assert!(nodes.iter().any(is_tls_port), "{told}, and not {port}");
    nodes[2].end();
    let without = nodes[2].again(&["--tls-replication", "no"]);
    for node in &nodes[..2] {
        eventually("a plain node is refused by name", || {
            node.log().contains("127.0.0.1 does not speak TLS")
        });
    }
    drop(without);
    let foreign = Authority::new();
    let mut options = foreign.options();
    options.extend(["--tls-ca-cert-file".to_owned(), authority.file.clone()]);
    let of_foreign = nodes[2].again(&options);
    for node in &nodes[..2] {
        eventually("a foreign node is refused by name", || {
            node.log()
                .contains("127.0.0.1 presents a certificate that no trusted authority has signed")
        });
    }
    eventually("the foreign node logs why it is refused", || {
        of_foreign
            .log()
            .contains("with a peer failed: 127.0.0.1 rejects this node's certificate")
    });
    drop(of_foreign);
    let whole = nodes[2].again(&[""; 0]);
    eventually("the node is back", || {
        let client = Client::connect(&whole, &authority, Some("client"));
        client.is_ok_and(|mut client| client.ask(&["GET", "count"]) == b"$4\r\n3000\r\n")
    });
}
