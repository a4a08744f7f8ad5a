//! Cluster mode in a group of three: what the nodes say about each other, and where keys are served.

use crate::harness::{Host, await_blocked, cluster, eventually, expect, hand_over};

/// The port that a node is listed with, which is also its id.
fn port(host: &Host) -> usize {
    host.client().info("raft_node_id")
}

fn await_mode(host: &Host, mode: &str) {
    eventually("it knows the mode", || {
        let info = host.client().ask("INFO cluster");
        info.contains(&format!("shard_mode:{mode}\r"))
    });
}

/// A strict shard, the leader first. No election starts by itself on a busy machine.
fn strict_cluster() -> [Host; 3] {
    let hosts = cluster(&[
        "--cluster-enabled",
        "yes",
        "--holdfast-election-timeout-ms",
        "2000",
    ]);
    expect(&mut hosts[1].client(), &[("SHARD MODE STRICT", "OK")]);
    for host in &hosts {
        await_mode(host, "strict");
    }
    hosts
}

/// The fields of a node's line in CLUSTER NODES.
fn line_of(host: &Host, id: &str) -> Vec<String> {
    let nodes = host.client().ask("CLUSTER NODES");
    let line = nodes.lines().find(|line| line.starts_with(id));
    line.expect(&nodes).split(' ').map(str::to_owned).collect()
}

#[test]
fn a_follower_is_in_cluster_mode_for_the_client_that_turned_it_on() {
    let hosts = cluster(&["--holdfast-election-timeout-ms", "2000"]);
    let mut client = hosts[1].client();
    client.tell("SHARD INIT\r\nCLUSTER LINKS");
    assert_eq!([client.next(), client.next()], ["OK", "[]"]);
}

#[test]
fn a_running_group_becomes_a_shard_and_keeps_serving_plain_clients() {
    let hosts = cluster(&["--holdfast-election-timeout-ms", "2000"]);
    let mut client = hosts[1].client();
    expect(
        &mut client,
        &[
            ("SET a 1", "OK"),
            ("SHARD INIT", "OK"),
            ("SHARD INIT", "OK"),
        ],
    );
    assert!(client.ask("SHARD STATUS").contains(" shard 1 mode open "));
    expect(
        &mut client,
        &[
            ("GET a", "1"),
            ("MSET a 2 b 3", "OK"),
            ("CLUSTER COUNTKEYSINSLOT 15495", "1"),
        ],
    );
    assert_eq!(client.info("strict_would_redirect"), 1);
    assert_eq!(client.info("strict_would_refuse_cross_slot"), 1);
    assert_eq!(hosts[0].client().info("strict_would_refuse_cross_slot"), 0);

    let ids = hosts.each_ref().map(|host| {
        await_mode(host, "open");
        host.client().ask("CLUSTER MYID")
    });
    let shard_id = client.ask("CLUSTER MYSHARDID");
    let master = format!("[[0 16383 [127.0.0.1 {} {} []] [", port(&hosts[0]), ids[0]);
    for host in &hosts {
        assert!(host.client().ask("CLUSTER SLOTS").starts_with(&master));
        assert_eq!(host.client().ask("CLUSTER MYSHARDID"), shard_id);
    }
    assert_eq!(line_of(&hosts[1], &ids[1])[2..4], ["myself,slave", &ids[0]]);
    assert_eq!(line_of(&hosts[1], &ids[0])[7..], ["connected", "0-16383"]);
    let replicas = client.ask(&format!("CLUSTER REPLICAS {}", ids[0]));
    assert!(
        replicas.contains(&ids[1]) && replicas.contains(&ids[2]),
        "{replicas}"
    );
    let of_replica = client.ask(&format!("CLUSTER SLAVES {}", ids[2]));
    assert_eq!(of_replica, "ERR The specified node is not a master");
}

#[test]
fn strict_followers_redirect_keys_unless_the_client_reads_there() {
    let [leader, follower, _other] = strict_cluster();
    let moved = format!("MOVED 15495 127.0.0.1:{}", port(&leader));
    let aborted = "EXECABORT Transaction discarded because of previous errors.";
    expect(&mut leader.client(), &[("SET a 1", "OK")]);
    let mut client = follower.client();
    assert!(client.ask("HELLO").contains(" mode cluster role replica "));
    expect(
        &mut client,
        &[
            ("GET a", &moved),
            ("WATCH a", &moved),
            ("EVAL \"return 1\" 1 a", &moved),
            ("MULTI", "OK"),
            ("GET a", &moved),
            ("EXEC", aborted),
            ("DBSIZE", "1"),
            ("SPUBLISH a text", "0"),
            ("SELECT 1", "ERR SELECT is not allowed in cluster mode"),
            ("READONLY LINEARIZABLE", "OK"),
            ("GET a", "1"),
            ("READONLY", "OK"),
            ("GET a", "1"),
            ("EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 a", "1"),
            ("MULTI", "OK"),
            ("GET a", "QUEUED"),
            ("EXEC", "[1]"),
            ("SET a 2", &moved),
            ("ONCE {a}id 1000 GET a", &moved),
            ("READWRITE", "OK"),
            ("GET a", &moved),
            ("SHARD MODE OPEN", "OK"),
        ],
    );
    await_mode(&follower, "open");
    expect(&mut client, &[("INCR a", "2")]);
}

#[test]
fn cluster_failover_makes_a_follower_the_master_and_blocked_clients_follow() {
    let [leader, follower, _other] = strict_cluster();
    let (mut old, mut new, mut blocked) = (leader.client(), follower.client(), leader.client());
    blocked.tell("BLPOP list 0");
    await_blocked(&leader, 1);
    let refusal = "ERR You should send CLUSTER FAILOVER to a replica";
    expect(&mut old, &[("CLUSTER FAILOVER", refusal)]);
    assert!(
        new.ask("CLUSTER FAILOVER TAKEOVER")
            .contains("needs a quorum")
    );
    expect(&mut new, &[("CLUSTER FAILOVER", "OK")]);
    eventually("it leads", || new.ask("RPUSH list x") == "1");
    assert_eq!(blocked.next(), "[list x]");
    assert_eq!(
        old.ask("GET a"),
        format!("MOVED 15495 127.0.0.1:{}", port(&follower))
    );
}

#[test]
fn a_transaction_that_has_begun_follows_the_leader() {
    let [leader, follower, _other] = strict_cluster();
    let [mut watching, mut queued, mut empty] = [(); 3].map(|()| leader.client());
    expect(&mut watching, &[("WATCH a", "OK")]);
    expect(&mut queued, &[("MULTI", "OK"), ("INCR b", "QUEUED")]);
    expect(&mut empty, &[("MULTI", "OK"), ("PING", "QUEUED")]);
    hand_over(&follower);
    let moved = format!("MOVED 15495 127.0.0.1:{}", port(&follower));
    eventually("it redirects", || leader.client().ask("GET a") == moved);
    let rest = [
        ("GET a", "nil"),
        ("MULTI", "OK"),
        ("INCR a", "QUEUED"),
        ("EXEC", "[1]"),
        ("GET a", &moved),
    ];
    expect(&mut watching, &rest);
    expect(&mut queued, &[("INCR b", "QUEUED"), ("EXEC", "[1 2]")]);
    expect(&mut empty, &[("INCR a", &moved)]);
}

#[test]
fn dead_nodes_show_as_failed_and_the_slots_keep_an_owner() {
    let [mut leader, one, mut two] = strict_cluster();
    let dead = leader.client().ask("CLUSTER MYID");
    leader.kill();
    for host in [&one, &two] {
        eventually("it sees the failure", || {
            line_of(host, &dead)[2] == "slave,fail"
        });
        let mut client = host.client();
        assert!(!client.ask("CLUSTER SLOTS").contains(&dead));
        assert!(client.ask("CLUSTER SHARDS").contains("health fail"));
        assert!(
            client
                .ask("CLUSTER INFO")
                .starts_with("cluster_state:ok\r\n")
        );
    }
    two.kill();
    let mut client = one.client();
    expect(
        &mut client,
        &[("CONFIG SET holdfast-leader-wait-ms 100", "OK")],
    );
    eventually("the shard is down", || {
        client
            .ask("CLUSTER INFO")
            .starts_with("cluster_state:fail\r\n")
    });
    assert!(
        client
            .ask("CLUSTER SLOTS")
            .starts_with("[[0 16383 [127.0.0.1 ")
    );
    assert!(client.ask("GET a").starts_with("CLUSTERDOWN "));
}

#[test]
fn every_node_shows_what_the_leader_announces() {
    let [leader, follower, _other] = strict_cluster();
    let id = leader.client().ask("CLUSTER MYID");
    let announce = "CONFIG SET cluster-announce-ip 192.0.2.1 cluster-announce-hostname one.example \
                    cluster-announce-port 7 cluster-announce-tls-port 8 cluster-announce-bus-port 9";
    expect(&mut leader.client(), &[(announce, "OK")]);
    eventually("the follower learns it", || {
        line_of(&follower, &id)[1] == "192.0.2.1:7@9,one.example"
    });
    let mut client = follower.client();
    assert!(
        client
            .ask("CLUSTER SHARDS")
            .contains(" port 7 tls-port 8 ip 192.0.2.1 ")
    );
    for (kind, host, endpoint, more) in [
        ("ip", "192.0.2.1", "192.0.2.1", "hostname one.example"),
        ("hostname", "one.example", "one.example", "ip 192.0.2.1"),
        (
            "unknown-endpoint",
            "",
            "nil",
            "ip 192.0.2.1 hostname one.example",
        ),
    ] {
        let prefer = format!("CONFIG SET cluster-preferred-endpoint-type {kind}");
        expect(
            &mut client,
            &[(&prefer, "OK"), ("GET a", &format!("MOVED 15495 {host}:7"))],
        );
        let slots = client.ask("CLUSTER SLOTS");
        assert!(
            slots.starts_with(&format!("[[0 16383 [{endpoint} 7 {id} [{more}]]")),
            "{slots}"
        );
    }
}

#[test]
fn the_mode_and_the_ids_survive_a_restart_from_the_log_and_from_a_snapshot() {
    let mut host = Host::new("true");
    let mut client = host.start(&["--cluster-enabled", "yes"]);
    expect(
        &mut client,
        &[("SHARD MODE STRICT", "OK"), ("FLUSHALL", "OK")],
    );
    let lines = ["SHARD STATUS", "CLUSTER MYID", "CLUSTER MYSHARDID"];
    let before = lines.map(|line| client.ask(line));
    let end = " mode strict slots [[first 0 last 16383 shard 1 epoch 1]] state stable \
               shards [[shard 1 state active slots 16384 keys 0]] plans [] warnings []]";
    assert!(before[0].ends_with(end), "{}", before[0]);
    for line in ["PING", "SAVE", "DEBUG RELOAD"] {
        assert!(
            ["PONG", "OK"].contains(&client.ask(line).as_str()),
            "{line}"
        );
        client = host.start(&["--enable-debug-command", "yes"]);
        assert_eq!(lines.map(|line| client.ask(line)), before, "{line}");
    }
}
