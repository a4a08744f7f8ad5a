//! The directories of every release run at format level 9 from their first leader on, and reach the
//! newest level only by RAFT UPGRADE. `tests/shipping/upgrade` has the cases with released binaries.

use std::fs;

use crate::client::Client;
use crate::fixtures::{RELEASES, releases_since};
use crate::nodes::{NEWEST_LEVEL, Nodes, OLDEST_RUNNING_LEVEL, side_by_side};

/// These names are in slots of the first and of the second shard.
const LEDGERS: [&str; 2] = ["{stays}new", "{before}new"];
/// The errors of a node that does not serve yet, or whose leader has changed.
const TRANSIENT_ERRORS: [&str; 3] = ["LOADING", "CLUSTERDOWN", "UNKNOWN"];

#[test]
fn a_new_group_starts_at_the_newest_level() {
    for count in [1, 3] {
        let mut nodes = Nodes::empty(count);
        nodes.restart_with(&["--init"]);
        open_ledger(&mut nodes, LEDGERS[0]);
        check_level(&mut nodes, NEWEST_LEVEL);
    }
}

#[test]
fn a_single_node_serves_at_level_nine_and_is_upgraded_on_request() {
    for release in RELEASES {
        check_raise_and_upgrade(Nodes::single(release), LEDGERS[0]);
    }
}

#[test]
fn a_cluster_serves_at_level_nine_and_is_upgraded_on_request_at_a_follower() {
    for release in RELEASES {
        check_raise_and_upgrade(Nodes::cluster(release), LEDGERS[0]);
    }
}

/// No release has this level as its newest.
#[test]
fn a_cluster_of_level_two_serves_at_level_nine_and_is_upgraded_on_request() {
    check_raise_and_upgrade(Nodes::open("level-2", 3), LEDGERS[0]);
}

#[test]
fn each_shard_serves_at_level_nine_and_is_upgraded_on_request() {
    side_by_side(releases_since("0.2.0"), |release| {
        for (shard, ledger) in (1..).zip(LEDGERS) {
            check_raise_and_upgrade(Nodes::shard(&format!("{release}/shard-{shard}")), ledger);
        }
    });
}

#[test]
fn level_nine_needs_only_a_quorum_but_the_upgrade_needs_every_member() {
    for (release, dead_id) in RELEASES.into_iter().zip((1..=3).cycle()) {
        let mut nodes = Nodes::cluster_without(release, dead_id);
        open_ledger(&mut nodes, LEDGERS[0]);
        let reason = format!("node {dead_id} does not answer");
        nodes.wait_for(|nodes| {
            let reply = nodes.try_clients()?[0].ask(&["RAFT", "UPGRADE"]);
            assert_ne!(reply, "OK", "{release}");
            reply.to_string().contains(&reason).then_some(())
        });
        check_level(&mut nodes, OLDEST_RUNNING_LEVEL);

        nodes.revive();
        check_ledger(&mut nodes, LEDGERS[0]);
        check_level(&mut nodes, OLDEST_RUNNING_LEVEL);
        nodes.upgrade();
        check_level(&mut nodes, NEWEST_LEVEL);
    }
}

fn check_raise_and_upgrade(mut nodes: Nodes, ledger: &str) {
    open_ledger(&mut nodes, ledger);
    // This start finds a raise in the log, after the entries of the old level.
    nodes.restart();
    check_level(&mut nodes, OLDEST_RUNNING_LEVEL);
    // The second request finds nothing to do.
    nodes.upgrade();
    nodes.upgrade();
    nodes.restart();
    check_level(&mut nodes, NEWEST_LEVEL);
    // This start has only the snapshot to tell the level.
    nodes.restart();
    check_level(&mut nodes, NEWEST_LEVEL);
    check_ledger(&mut nodes, ledger);
}

/// Writes through each node as soon as it accepts a connection. None may refuse for its level.
fn open_ledger(nodes: &mut Nodes, ledger: &str) {
    let ids: Vec<_> = nodes.running_ids().collect();
    for id in ids {
        nodes.wait_for(|nodes| {
            let mut client = Client::connect(&nodes.path("socket", id))?;
            let reply = client.ask(&["LEDGER.OPEN", ledger, "ann", "EUR"]);
            let error = reply["error"].as_str().unwrap_or_default();
            let is_transient = TRANSIENT_ERRORS.iter().any(|it| error.starts_with(it));
            assert!(reply.is_number() || is_transient, "node {id}: {reply}");
            reply.is_number().then_some(())
        });
    }
}

fn check_ledger(nodes: &mut Nodes, ledger: &str) {
    for mut client in nodes.clients() {
        assert_eq!(client.ask(&["READONLY"]), "OK");
        assert_eq!(client.ask(&["LEDGER.BALANCE", ledger, "ann"]), "0.00");
    }
}

/// Checks the level of each running node, its identity file, and a snapshot that it takes now.
fn check_level(nodes: &mut Nodes, level: u8) {
    for mut client in nodes.clients() {
        assert_eq!(client.ask(&["RAFT", "STATUS"])["level"], level);
        assert_eq!(client.info_field("raft_format_level"), level.to_string());
        assert_eq!(client.ask(&["SAVE"]), "OK");
        let id = client.info_field("raft_node_id").parse().expect("an id");
        let read = |name| fs::read(nodes.path("node", id).join(name)).expect("the file exists");
        let header = format!("holdfast-identity {level}\n");
        assert!(read("identity").starts_with(header.as_bytes()));
        let field = [b"hf-format\xc0".as_slice(), &[level]].concat();
        let snapshot = read("dump.rdb");
        assert!(snapshot.windows(field.len()).any(|bytes| bytes == field));
    }
}
