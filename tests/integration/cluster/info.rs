//! INFO on the nodes of a cluster.

use crate::harness::{Host, cluster, eventually, hand_over};

#[test]
fn a_survivor_without_a_quorum_reports_the_term_of_its_last_entry() {
    let mut hosts = cluster(&["--holdfast-election-timeout-ms", "2000"]);
    let first_term = hosts[1].client().info("raft_last_log_term");
    hand_over(&hosts[1]);
    let mut client = hosts[1].client();
    assert_eq!(client.ask("SET a 1"), "OK");
    let term = client.info("raft_term");
    assert!(term > first_term, "term {term} after {first_term}");
    hosts.iter_mut().for_each(Host::kill);
    hosts[1].spawn(&[]);
    assert_eq!(hosts[1].client().info("raft_last_log_term"), term);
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
