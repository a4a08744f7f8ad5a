//! A node finds its id and its address in `cluster`.

use std::fs;
use std::net::TcpStream;

use crate::harness::{Host, eventually, free_ports};

/// A host with this list, and no port of its own.
fn listing(cluster: &str) -> Host {
    let mut host = Host::new("true");
    let options = "--unixsocket socket --dir data --wal-segment-bytes 1mb --logfile server.log \
                   --cluster-secret made-up --cluster";
    host.options = options
        .split(' ')
        .chain([cluster])
        .map(String::from)
        .collect();
    host
}

fn await_id(host: &Host, id: u64) {
    host.client();
    let identity = fs::read_to_string(host.path("data/identity")).expect("an identity");
    assert!(
        identity.contains(&format!("\nnode-id {id}\n")),
        "{identity}"
    );
}

#[test]
fn a_node_listens_at_the_one_entry_of_its_machine_and_does_not_save_that() {
    let [port, peer] = free_ports();
    // The other address is reserved for documentation. A node that is only checked dials nobody.
    let checked = listing(&format!("1=192.0.2.1:{port} 7=127.0.0.2:{port}:{peer}"));
    let output = checked
        .command(&["--check-config"])
        .output()
        .expect("it runs");
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(log.contains("the host of node 7, is a loopback"), "{log}");

    let mut host = listing(&format!("7=127.0.0.2:{port}:{peer}"));
    host.put("node.conf", "");
    host.spawn(&["node.conf"]);
    await_id(&host, 7);
    for port in [port, peer] {
        eventually("it listens", || {
            TcpStream::connect(("127.0.0.2", port)).is_ok()
        });
    }
    assert_eq!(host.client().ask("CONFIG GET bind"), "[bind 127.0.0.2]");
    assert_eq!(host.client().ask("CONFIG REWRITE"), "OK");
    let saved = fs::read_to_string(host.path("node.conf")).expect("rewritten");
    let is_own = |line: &str| {
        ["node-id ", "bind ", "port "]
            .iter()
            .any(|it| line.starts_with(it))
    };
    assert!(!saved.lines().any(is_own), "{saved}");
}

#[test]
fn several_entries_on_one_machine_need_a_choice_and_a_directory_keeps_its_id() {
    let [port, other, first, second, third] = free_ports();
    let list = format!(
        "1=127.0.0.1:{port}:{first} 2=127.0.0.2:{port}:{second} 3=127.0.0.1:{other}:{third}"
    );
    let (port, other) = (port.to_string(), other.to_string());
    let mut host = listing(&list);
    for (options, cause) in [
        (&[][..], "[1, 2, 3] are all on this machine"),
        (&["--port", &port], "[1, 2] are all on this machine"),
        (&["--bind", "127.0.0.1"], "[1, 3] are all on this machine"),
        (&["--bind", "127.0.0.9"], "no entry has an address"),
        (&["--port", "1"], "no entry has an address"),
    ] {
        let refusal = host.refusal(options);
        assert!(refusal.contains(cause), "{options:?}: {refusal}");
        assert!(!host.path("data").exists(), "{options:?}");
    }
    host.spawn(&["--port", &other]);
    await_id(&host, 3);
    host.spawn(&["--bind", "127.0.0.2", "--port", &port]);
    host.await_log("only its data directory has its id");
    await_id(&host, 3);

    host.kill();
    let mut host = listing(&list);
    host.spawn(&["--bind", "127.0.0.2", "--port", &port]);
    await_id(&host, 2);
}
