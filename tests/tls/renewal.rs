//! Certificates that are replaced without a command: with SIGHUP, or by the files alone.

use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::symlink;
use std::time::{Duration, UNIX_EPOCH};

use rcgen::ExtendedKeyUsagePurpose::ServerAuth;
use tempfile::TempDir;

use crate::authority::{Authority, Signed};
use crate::client::{Client, Outcome};
use crate::node::{Node, eventually, free_port};

const RELOADED: &str = "reloaded the TLS certificates";
const KEPT: &str = "keeping the old ones";
const FILES: [(&str, &str); 3] = [
    ("--tls-cert-file", "tls.crt"),
    ("--tls-key-file", "tls.key"),
    ("--tls-ca-cert-file", "ca.crt"),
];

/// A Secret as Kubernetes mounts it: the files are links into `..data`, itself a link that is swapped.
struct Secret(TempDir);

impl Secret {
    fn new(authority: &Authority) -> Self {
        let secret = Self(tempfile::tempdir().expect("a folder"));
        for (_, name) in FILES {
            symlink(format!("..data/{name}"), secret.0.path().join(name)).expect("a link");
        }
        secret.swap(&authority.sign("node"), authority);
        secret
    }

    fn swap(&self, signed: &Signed, authority: &Authority) {
        let top = self.0.path();
        let version = tempfile::tempdir_in(top).expect("a folder").keep();
        let sources = [&signed.certificate, &signed.key, &authority.file];
        for (source, (_, name)) in sources.into_iter().zip(FILES) {
            fs::copy(source, version.join(name)).expect("copied");
        }
        symlink(version, top.join("..next")).expect("a link");
        fs::rename(top.join("..next"), top.join("..data")).expect("renamed");
    }

    fn options(&self) -> Vec<String> {
        let path = |name| self.0.path().join(name).display().to_string();
        FILES
            .map(|(option, name)| [option.to_owned(), path(name)])
            .concat()
    }
}

fn is_served(node: &Node, authority: &Authority) -> bool {
    Client::outcome(node, authority, authority, Some("client")) == Outcome::Served
}

#[test]
fn sighup_reloads_the_certificates_unless_they_are_unusable() {
    let (old, new) = (Authority::new(), Authority::new());
    let secret = Secret::new(&old);
    let options = secret.options();
    let node = Node::start(
        &old,
        &options.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let mut connected = Client::connect(&node, &old, Some("client")).expect("a connection");
    let mismatched = Signed {
        certificate: new.sign("node").certificate,
        key: new.sign("node").key,
    };
    let starting_in = |seconds| {
        let now = UNIX_EPOCH.elapsed().expect("a time");
        new.sign_between("node", now + Duration::from_secs(seconds), 3000)
    };
    for (signed, reason) in [
        (mismatched, "does not match the key"),
        (starting_in(86_400), "is not valid yet"),
        (new.sign_until("node", 2001), "has expired"),
    ] {
        secret.swap(&signed, &new);
        let report = node.reload();
        assert!(
            report.starts_with("refused: ") && report.contains(reason),
            "{report}"
        );
        let says_why = |line: &str| line.contains(KEPT) && line.contains(reason);
        eventually(reason, || node.log().lines().any(says_why));
        assert!(is_served(&node, &old));
    }
    // One signal is enough, even if it comes too early.
    secret.swap(&starting_in(2), &new);
    node.hang_up();
    eventually("the reload", || node.log().contains(RELOADED));
    assert!(is_served(&node, &new) && !is_served(&node, &old));
    assert_eq!(connected.ask(&["PING"]), b"+PONG\r\n");
}

#[test]
fn a_cluster_notices_a_swapped_secret_and_uses_it_between_nodes() {
    let (old, new) = (Authority::new(), Authority::new());
    let secret = Secret::new(&old);
    let options = secret.options();
    let mut options: Vec<_> = options.iter().map(String::as_str).collect();
    options.extend(["--tls-auto-reload-interval", "1"]);
    let mut nodes = Node::cluster(&old, 3, &options);
    secret.swap(&old.sign_until("node", 2001), &old);
    for node in &nodes {
        eventually("the warning", || node.log().contains(KEPT));
        assert!(is_served(node, &old));
    }
    secret.swap(&new.sign("node"), &new);
    for node in &nodes {
        eventually("the reload", || node.log().contains(RELOADED));
        assert!(is_served(node, &new));
        let alarm = "ALARM: nodes that still have the previous certificates";
        assert!(node.log().contains(alarm));
    }
    // It starts with the new files only, and cannot write without its peers.
    nodes[1].end();
    nodes[1] = nodes[1].again(&[] as &[&str]);
    await_write(&nodes[1], &new);
}

#[test]
fn a_leader_whose_new_files_no_other_node_accepts_reports_a_peer_as_down() {
    let (old, new) = (Authority::new(), Authority::new());
    let secret = Secret::new(&old);
    let options = secret.options();
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    let mut nodes = Node::cluster(&old, 3, &options);
    let ports = [(); 3].map(|()| free_port());
    for (node, port) in nodes.iter_mut().zip(ports) {
        node.end();
        *node = node.again(&["--http-tls", "no", "--http-port", &port.to_string()]);
    }
    nodes.iter().for_each(|node| await_write(node, &old));
    let leads = |node: &Node| {
        let mut client = Client::connect(node, &old, Some("client")).expect("a connection");
        String::from_utf8_lossy(&client.ask(&["INFO", "raft"])).contains("raft_role:leader")
    };
    let mut found = None;
    eventually("a leader", || {
        found = nodes.iter().zip(ports).find(|(node, _)| leads(node));
        found.is_some()
    });
    let (leader, port) = found.expect("it was found");
    let peers_with = |value: &str| {
        let (mut socket, mut text) = (leader.tcp(port), String::new());
        let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        socket.write_all(request).expect("sent");
        socket.read_to_string(&mut text).expect("a response");
        let peers = text
            .lines()
            .filter(|it| it.starts_with("holdfast_peer_up{"));
        peers.filter(|it| it.ends_with(value)).count()
    };
    eventually("both peers are up", || peers_with(" 1") == 2);
    secret.swap(&new.sign("node"), &new);
    assert_eq!(leader.reload(), "ok\n");
    // If it has become a follower meanwhile, it counts its leader as up.
    eventually("a peer is down", || peers_with(" 0") > 0);
}

fn await_write(node: &Node, authority: &Authority) {
    eventually("a write", || {
        let client = Client::connect(node, authority, Some("client"));
        let reply = client.and_then(|mut client| client.0.call(&["SET", "key", "value"]));
        reply.is_ok_and(|reply| reply == b"+OK\r\n")
    });
}

#[test]
fn members_keep_their_certificates_if_the_new_ones_cannot_work_between_nodes() {
    let (old, new) = (Authority::new(), Authority::new());
    let secret = Secret::new(&old);
    let options = secret.options();
    let options: Vec<_> = options.iter().map(String::as_str).collect();
    let mut nodes = Node::cluster(&old, 3, &options);
    let good = old.sign("node");
    for (signed, reason) in [
        (old.sign_for(ServerAuth), "wrong key usage"),
        (new.sign("node"), "no trusted authority has signed"),
        (old.sign_until("node", 2001), "has expired"),
    ] {
        secret.swap(&signed, &old);
        for node in &nodes {
            let report = node.reload();
            assert!(report.contains(reason), "{report}");
            let mut client = Client::connect(node, &old, Some("client")).expect("a connection");
            let reply = client.ask(&["CONFIG", "SET", "tls-auth-clients", "yes"]);
            assert!(String::from_utf8_lossy(&reply).contains("Unable to update TLS"));
        }
    }
    secret.swap(&good, &old);
    assert_eq!(nodes[0].reload(), "ok\n");
    // The others have not reloaded since, and must still accept it.
    nodes[0].end();
    nodes[0] = nodes[0].again(&[] as &[&str]);
    await_write(&nodes[0], &old);
}
