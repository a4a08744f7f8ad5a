//! REPLICAOF on a cluster, with a single node as the primary.

use std::fs;

use super::initial_import::{LIBRARY, first_answer, import, is_not_ready};
use crate::harness::{Client, Host, Node, eventually, files_with, free_ports, position_in};

/// A primary with `count` keys and the password `secret`, a client of it, and its port.
fn primary(count: usize) -> (Node, Client, String) {
    let [port] = free_ports().map(|port: u16| port.to_string());
    let node = Node::start_with(&["--bind", "127.0.0.1", "--port", &port]);
    let mut client = node.client();
    assert_eq!(client.ask(&format!("DEBUG POPULATE {count}")), "OK");
    assert_eq!(client.ask("CONFIG SET requirepass secret"), "OK");
    (node, client, port)
}

fn wait_for_info(host: &Host, text: &str) {
    let mut client = host.client();
    eventually(text, || client.ask("INFO").contains(text));
}

/// Moves the leader to the front.
fn find_leader(hosts: &mut [Host]) {
    eventually("a node leads", || {
        let leads = |host: &Host| host.client().ask("INFO raft").contains("phase:leading");
        let leader = hosts.iter().position(leads);
        leader.map(|at| hosts.swap(0, at)).is_some()
    });
}

/// Like [`first_answer`], with a connection for each attempt, because `UNKNOWN` closes it.
fn answer_of(host: &Host, line: &str) -> String {
    let mut reply = String::new();
    eventually(line, || {
        reply = host.client().ask(line);
        !is_not_ready(&reply)
    });
    reply
}

fn start_copy(host: &Host, port: &str) {
    assert_eq!(answer_of(host, "CONFIG SET masterauth secret"), "OK");
    let reply = answer_of(host, &format!("REPLICAOF 127.0.0.1 {port}"));
    assert!(reply.starts_with("OK"), "{reply}");
}

#[test]
fn a_copy_survives_a_failover_and_ends_at_any_node() {
    let (_node, mut writer, port) = primary(100);
    assert_eq!(writer.ask(LIBRARY), "lib");
    let mut hosts = Host::cluster("true", &["--holdfast-leader-wait-ms", "50000"]);
    start_copy(&hosts[1], &port);
    for host in &hosts {
        wait_for_info(
            host,
            &format!("master_port:{port}\r\nmaster_link_status:up"),
        );
        let mut client = host.client();
        assert_eq!(first_answer(&mut client, "DBSIZE"), "100");
        assert!(first_answer(&mut client, "SET a 1").starts_with("READONLY"));
        assert!(
            client
                .ask("ROLE")
                .starts_with(&format!("[slave 127.0.0.1 {port} "))
        );
    }

    find_leader(&mut hosts);
    hosts[0].kill();
    assert_eq!(writer.ask("SET later 1"), "OK");
    let mut client = hosts[1].client();
    assert!(first_answer(&mut client, "SET a 1").starts_with("READONLY"));
    eventually("the copy continues", || client.ask("GET later") == "1");
    hosts[0].spawn(&[]);
    wait_for_info(&hosts[0], &format!("master_port:{port}"));

    let mut client = hosts[0].client();
    assert_eq!(first_answer(&mut client, "REPLICAOF NO ONE"), "OK");
    assert_eq!(first_answer(&mut client, "SET a 1"), "OK");
    assert_eq!(writer.ask("SET too-late 1"), "OK");
    assert_eq!(first_answer(&mut client, "FCALL f 0"), "7");
    let again = first_answer(&mut client, &format!("REPLICAOF 127.0.0.1 {port}"));
    assert!(again.contains("data of its own"), "{again}");
    find_leader(&mut hosts);
    wait_for_info(&hosts[0], "role:master");
    let mut client = hosts[0].client();
    assert_eq!(first_answer(&mut client, "DBSIZE"), "102");
    assert_eq!(client.ask("CONFIG GET masterauth"), "[masterauth ]");
}

#[test]
fn no_file_of_a_copy_has_the_password_for_its_primary() {
    let (_node, _writer, port) = primary(3);
    let hosts = Host::cluster("true", &["--cluster-secret", "made-up"]);
    start_copy(&hosts[1], &port);
    for host in &hosts {
        eventually("it is copied", || host.client().ask("DBSIZE") == "3");
    }
    assert_eq!(answer_of(&hosts[2], "CONFIG SET masterauth hunter2"), "OK");
    for host in &hosts {
        let mut client = host.client();
        eventually("it has the password", || {
            client.ask("CONFIG GET masterauth") == "[masterauth hunter2]"
        });
        eventually("a snapshot is taken", || client.ask("SAVE") == "OK");
        let files = ["data", "data/wal"].map(|it| files_with(&host.path(it), ""));
        for file in files.concat() {
            let bytes = fs::read(&file).unwrap_or_default();
            for password in ["secret", "hunter2"] {
                assert_eq!(position_in(&bytes, password), None, "{file:?}");
            }
        }
    }
}

#[test]
fn the_replicaof_option_of_one_node_starts_one_copy() {
    let (_node, _writer, port) = primary(10);
    let option = ["--replicaof", "127.0.0.1", &port, "--masterauth", "secret"];
    let mut hosts = Host::members("true", &[]);
    hosts[0].spawn(&[]);
    hosts[1].spawn(&[]);
    hosts[2].spawn(&option);
    let mut client = hosts[0].client();
    assert!(first_answer(&mut client, "SET a 1").starts_with("READONLY"));
    eventually("it is copied", || client.ask("DBSIZE") == "10");
    assert_eq!(client.ask("CONFIG GET masterauth"), "[masterauth secret]");
    for line in ["REPLICAOF NO ONE", "FLUSHALL"] {
        assert_eq!(first_answer(&mut client, line), "OK");
    }
    // The state comes back from a snapshot as well as from the log.
    eventually("a snapshot is taken", || client.ask("SAVE") == "OK");
    hosts.iter_mut().for_each(Host::kill);
    for host in &mut hosts {
        host.spawn(&option);
    }
    let mut client = hosts[0].client();
    assert_eq!(first_answer(&mut client, "SET a 1"), "OK");
    assert_eq!(first_answer(&mut client, "KEYS *"), "[a]");
}

#[test]
fn a_partial_copy_is_neither_served_nor_promoted() {
    let (node, _writer, port) = primary(20_000);
    let mut hosts = Host::cluster("true", &[]);
    start_copy(&hosts[0], &port);
    wait_for_info(&hosts[1], "db0:");
    hosts[0].kill();
    drop(node);
    find_leader(&mut hosts[1..]);
    let mut client = hosts[2].client();
    // On a busy machine the load may have finished before the kill.
    let size = hosts[1].client().ask("DBSIZE");
    if size != "20000" {
        assert!(is_not_ready(&size), "{size}");
        eventually("the promotion is refused", || {
            let reply = client.ask("REPLICAOF NO ONE");
            assert!(is_not_ready(&reply), "{reply}");
            reply.contains("only a part")
        });
    } else {
        assert_eq!(answer_of(&hosts[2], "REPLICAOF NO ONE ABORT"), "OK");
    }
    let (_node, _writer, port) = primary(3);
    start_copy(&hosts[2], &port);
    eventually("another primary helps", || client.ask("DBSIZE") == "3");
}

#[test]
fn a_member_that_continues_alone_ends_the_copy() {
    let (_node, _writer, port) = primary(10);
    let mut hosts = Host::cluster("true", &[]);
    start_copy(&hosts[0], &port);
    let mut client = hosts[0].client();
    eventually("it is copied", || client.ask("DBSIZE") == "10");
    hosts.iter_mut().for_each(Host::kill);
    let host = &mut hosts[0];
    let at = host.options.iter().position(|it| it == "--cluster");
    let at = at.expect("a member");
    let cluster: Vec<_> = host.options.drain(at..at + 2).collect();
    assert_eq!(host.start(&["--force-new-cluster"]).ask("SET a 1"), "OK");
    host.options.extend(cluster);
    let mut client = host.start(&[]);
    assert_eq!(first_answer(&mut client, "INCR a"), "2");
}

#[test]
fn a_leftover_replicaof_option_does_not_defeat_an_import() {
    let (node, mut writer, port) = primary(3);
    assert_eq!(writer.ask("SAVE"), "OK");
    let source = fs::read(node.directory().join("dump.rdb")).expect("a snapshot");
    let mut hosts = Host::members("true", &["--logfile", "server.log"]);
    hosts[0].spawn(&["--replicaof", "127.0.0.1", &port]);
    import(&mut hosts[1], &source);
    hosts[2].spawn(&[]);
    eventually("the conflict is reported", || {
        let log = fs::read_to_string(hosts[1].path("server.log")).unwrap_or_default();
        log.contains("node 1 has `replicaof`, but another node has --import")
    });
    hosts[0].spawn(&[]);
    // The snapshot has the primary's password.
    eventually("the import", || {
        hosts[0].client().ask("DBSIZE").starts_with("NOAUTH")
    });
    let mut client = hosts[0].client();
    assert_eq!(first_answer(&mut client, "AUTH secret"), "OK");
    assert_eq!(first_answer(&mut client, "DBSIZE"), "3");
}

#[test]
fn a_new_cluster_serves_nothing_before_its_primary_has_synced() {
    let (_node, _writer, port) = primary(3);
    let option = ["--replicaof", "127.0.0.1", &port, "--masterauth", "wrong"];
    let mut hosts = Host::members("true", &option);
    for host in &mut hosts {
        host.spawn(&[]);
    }
    wait_for_info(&hosts[0], "correct them with CONFIG SET");
    let mut client = hosts[0].client();
    for line in ["DBSIZE", "REPLICAOF NO ONE"] {
        assert!(is_not_ready(&client.ask(line)), "{line}");
    }
    assert_eq!(
        first_answer(&mut client, "CONFIG SET masterauth secret"),
        "OK"
    );
    assert_eq!(first_answer(&mut client, "DBSIZE"), "3");
}

#[test]
fn an_existing_cluster_ignores_the_replicaof_option_and_logs_no_password() {
    let (_node, _writer, port) = primary(3);
    let mut hosts = Host::cluster("true", &[]);
    for host in &mut hosts {
        assert_eq!(first_answer(&mut host.client(), "DBSIZE"), "0");
    }
    hosts.iter_mut().for_each(Host::kill);
    for host in &mut hosts {
        host.spawn(&["--replicaof", "127.0.0.1", &port]);
    }
    for host in &hosts {
        let mut client = host.client();
        for line in ["SET a 1", "CONFIG SET masterauth secret"] {
            assert_eq!(first_answer(&mut client, line), "OK");
        }
        let refusal = first_answer(&mut client, &format!("REPLICAOF 127.0.0.1 {port}"));
        assert!(refusal.contains("data of its own"), "{refusal}");
        assert_eq!(first_answer(&mut client, "SET a 2"), "OK");
        let info = client.ask("INFO raft");
        assert!(info.contains("config_replicated:\r\n"), "{info}");
        assert!(info.contains("config_local:masterauth"), "{info}");
    }
}

#[test]
fn a_copy_is_not_promoted_while_that_would_evict_keys() {
    let (_node, mut writer, port) = primary(100);
    assert_eq!(writer.ask("EXPIRE key:1 9999"), "1");
    let mut single = Host::new("true");
    single.start(&[]);
    let members = Host::cluster("true", &[]);
    for (host, remedy) in [
        (&single, "maxmemory 0"),
        (&members[0], "maxmemory-policy noeviction"),
    ] {
        start_copy(host, &port);
        wait_for_info(host, "master_link_status:up");
        let ask = |line: &str| answer_of(host, line);
        assert_eq!(
            ask("CONFIG SET maxmemory 1 maxmemory-policy volatile-lru"),
            "OK"
        );
        let refusal = ask("REPLICAOF NO ONE");
        assert!(refusal.starts_with("OOM the copy takes"), "{refusal}");
        assert_eq!(ask(&format!("CONFIG SET {remedy}")), "OK");
        assert_eq!(ask("REPLICAOF NO ONE"), "OK");
        assert_eq!(ask("DBSIZE"), "100");
    }
}

#[test]
fn a_single_node_stays_a_replica_across_restarts_until_it_is_promoted() {
    let (_node, mut writer, port) = primary(10);
    let mut host = Host::new("true");
    let [closed] = free_ports();
    let line = format!("REPLICAOF 127.0.0.1 {closed}");
    assert_eq!(host.start(&[]).ask(&line), "OK");
    // It has copied nothing yet.
    assert!(first_answer(&mut host.start(&[]), "SET a 1").starts_with("READONLY"));

    start_copy(&host, &port);
    wait_for_info(&host, "master_link_status:up");
    host.kill();
    assert_eq!(writer.ask("SET later 1"), "OK");
    let mut client = host.start(&["--masterauth", "secret"]);
    assert!(first_answer(&mut client, "SET a 1").starts_with("READONLY"));
    eventually("it follows again", || client.ask("GET later") == "1");
    let refusal = host.refusal(&["--cluster", "1=127.0.0.1:1"]);
    assert!(refusal.contains("REPLICAOF NO ONE"), "{refusal}");

    host.put("data/replica-of", "127.0.0.1 1");
    let mut client = host.start(&[]);
    assert!(first_answer(&mut client, "SET a 1").starts_with("READONLY"));
    assert_eq!(first_answer(&mut client, "REPLICAOF NO ONE"), "OK");
    assert_eq!(first_answer(&mut host.start(&[]), "INCR later"), "2");
}

#[test]
fn a_copy_that_a_restart_promotes_is_not_evicted_before_it_has_fit() {
    let (_node, _writer, port) = primary(100);
    let mut host = Host::new("true");
    host.start(&[]);
    start_copy(&host, &port);
    wait_for_info(&host, "master_link_status:up");
    // As 0.7.0 has left it.
    host.kill();
    std::fs::remove_file(host.path("data/replica-of")).expect("removed");
    let limit = ["--maxmemory", "1", "--maxmemory-policy", "allkeys-lru"];
    for _ in 0..2 {
        host.kill();
        let mut client = host.start(&limit);
        assert!(first_answer(&mut client, "SET a 1").starts_with("OOM"));
        assert_eq!(client.ask("DBSIZE"), "100");
    }
    let mut client = host.client();
    assert_eq!(client.ask("CONFIG SET maxmemory 0"), "OK");
    eventually("the policy applies again", || {
        assert_eq!(client.ask("CONFIG SET maxmemory 1"), "OK");
        let has_evicted = client.ask("DBSIZE") != "100";
        assert_eq!(client.ask("CONFIG SET maxmemory 0"), "OK");
        has_evicted
    });
    assert_eq!(client.ask("SET a 1"), "OK");
    let marker = host.path("data/promoted-copy");
    eventually("the marker is removed", || !marker.exists());
    host.kill();
    let mut client = host.start(&limit);
    eventually("the protection has ended for good", || {
        client.ask("DBSIZE") == "0"
    });
}
