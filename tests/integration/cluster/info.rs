//! INFO on the nodes of a cluster.

use crate::harness::{Host, cluster, eventually, expect, hand_over, steady_cluster};

#[test]
fn a_survivor_without_a_quorum_reports_the_term_of_its_last_entry() {
    let mut hosts = steady_cluster(&[]);
    let first_term = hosts[1].client().info("raft_last_log_term");
    hand_over(&hosts[1]);
    let mut client = hosts[1].client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let term = client.info("raft_term");
    assert!(term > first_term, "term {term} after {first_term}");
    hosts.iter_mut().for_each(Host::kill);
    hosts[1].spawn(&[]);
    let mut client = hosts[1].client();
    eventually("it has read its users", || {
        !client.ask("INFO raft").starts_with("LOADING")
    });
    assert_eq!(client.info("raft_last_log_term"), term);
}

#[test]
fn a_client_sees_its_watched_keys_on_every_node() {
    for host in &Host::cluster("true", &[]) {
        let mut client = host.client();
        // An election ends a watch, so it is renewed.
        eventually("the watch is counted", || {
            client.ask("UNWATCH");
            client.ask("WATCH a b") == "OK"
                && client.info("total_watched_keys") == 2
                && client.info("watching_clients") == 1
        });
    }
}

#[test]
fn a_follower_counts_the_lookups_of_its_own_clients_once() {
    let hosts = steady_cluster(&[]);
    let script = "EVAL \"return redis.call('GET', 'none')\" 0";
    let mut client = hosts[1].client();
    expect(
        &mut client,
        &[("SET a 1", "OK"), ("MGET a none", "[1 nil]")],
    );
    expect(&mut client, &[(script, "nil"), ("COPY a b", "1")]);
    expect(
        &mut client,
        &[("MULTI", "OK"), ("GET none", "QUEUED"), ("EXEC", "[nil]")],
    );
    let lookups = hosts.each_ref().map(|host| {
        let mut observer = host.client();
        eventually("it has applied all", || {
            observer.ask("INFO keyspace").contains("keys=2")
        });
        ["keyspace_hits", "keyspace_misses"].map(|name| observer.info(name))
    });
    assert_eq!(lookups, [[2, 3], [2, 3], [0, 0]]);
}

#[test]
fn a_client_of_a_follower_sees_the_subscribed_channels() {
    let hosts = steady_cluster(&[]);
    let [mut subscriber, mut client] = [(); 2].map(|()| hosts[1].client());
    assert_eq!(subscriber.ask("SUBSCRIBE news"), "[subscribe news 1]");
    assert_eq!(client.ask("PUBLISH news hello"), "1");
    assert_eq!(client.info("pubsub_channels"), 1);
}

#[test]
fn every_node_reports_its_log_as_an_aof() {
    for host in &cluster(&[]) {
        assert_eq!(host.client().info("aof_enabled"), 1);
    }
}

#[test]
fn an_error_code_from_a_script_makes_one_field() {
    let hosts = cluster(&[]);
    let mut client = hosts[1].client();
    assert_eq!(client.ask("CONFIG RESETSTAT"), "OK");
    for code in ["A:B", "A#B", r"A\x0bB", r"A\xe2\x80\xa8B"] {
        client.ask(&format!(
            "EVAL 'return redis.error_reply(ARGV[1])' 0 \"{code} text\""
        ));
    }
    assert_eq!(
        client.ask("INFO errorstats"),
        "# Errorstats\r\nerrorstat_A_B:count=4\r\n"
    );
}

#[test]
fn a_node_that_replays_its_log_answers_although_another_one_will_lead() {
    let [mut replaying, mut second, mut ready] = cluster(&[]);
    let mut client = replaying.client();
    client.ask("SCRIPT LOAD return");
    // Short in the log, and slow to replay.
    client.ask("SETBIT bits 100000000 1");
    for _ in 0..150 {
        client.ask("BITOP NOT bits bits");
    }
    expect(&mut ready.client(), &[("DEL bits", "1")]);
    eventually("it has applied everything", || {
        ready.client().ask("INFO keyspace").trim_end() == "# Keyspace"
    });
    expect(&mut ready.client(), &[("SAVE", "OK")]);
    ready.kill();
    client.ask("INCR n");
    for host in [&mut replaying, &mut second] {
        host.kill();
    }
    // The longer log wins the election, and its node then transfers leadership.
    for host in [&mut replaying, &mut ready] {
        host.spawn(&[]);
    }
    let mut client = replaying.client();
    eventually("it has loaded", || {
        client.ask("INFO").contains("\nloading:0")
    });
}
