//! Data directories that a release wrote open with the contents that it found in them.

use serde_json::json;

use crate::client::Client;
use crate::fixtures::{RELEASES, lines, releases_since};
use crate::nodes::{NEWEST_LEVEL, Nodes, side_by_side};
use crate::replies::{check_reads, check_replies};

#[test]
fn a_single_node_directory_opens_with_all_its_contents() {
    for release in RELEASES {
        check_fixture(Nodes::single(release), &format!("{release}/single"));
    }
}

#[test]
fn three_node_directories_open_with_all_their_contents_on_every_node() {
    for release in RELEASES {
        check_fixture(Nodes::cluster(release), &format!("{release}/cluster"));
    }
}

#[test]
fn two_of_three_nodes_open_with_all_their_contents_and_the_third_catches_up() {
    for (release, dead_id) in RELEASES.into_iter().zip((1..=3).cycle()) {
        let fixture = format!("{release}/cluster");
        let mut nodes = Nodes::cluster_without(release, dead_id);
        check_reads(&mut nodes, &fixture);
        nodes.revive();
        check_fixture(nodes, &fixture);
    }
}

#[test]
fn two_shards_open_with_the_slots_and_keys_that_their_moves_left_them() {
    side_by_side(releases_since("0.2.0"), |release| {
        for shard in 1..=2 {
            let fixture = format!("{release}/shard-{shard}");
            check_fixture(Nodes::shard(&fixture), &fixture);
        }
    });
}

#[test]
fn a_recovered_shard_opens_and_tells_its_consumers_of_the_recovery() {
    side_by_side(releases_since("0.4.0"), |release| {
        let fixture = format!("{release}/recovered");
        check_fixture(Nodes::shard(&fixture), &fixture);
    });
}

#[test]
fn a_repaired_cluster_opens_with_its_users_and_its_decisions_on_index_builds() {
    for release in releases_since("0.5.0") {
        let fixture = format!("{release}/repaired");
        check_fixture(Nodes::open(&fixture, 3), &fixture);
    }
}

#[test]
fn a_promoted_copy_of_a_redis_cluster_opens_with_its_keys_and_takes_writes() {
    for release in releases_since("0.6.0") {
        let fixture = format!("{release}/migrated");
        check_fixture(Nodes::open(&fixture, 3), &fixture);
    }
}

/// Nodes 1 and 2 have the promotion in their logs, and node 3 in its snapshot.
#[test]
fn every_node_of_a_promoted_copy_shows_the_state_of_the_copy() {
    for release in releases_since("0.7.0") {
        let fixture = format!("{release}/migrated");
        let mut nodes = Nodes::open(&fixture, 3);
        for mut client in nodes.clients() {
            for line in lines(&format!("{fixture}/copy-state.txt")) {
                let (name, value) = line.split_once(':').expect("a line of INFO");
                assert_eq!(client.info_field(name), value, "{fixture}: {name}");
            }
        }
    }
}

/// The default user has set `maxmemory-samples`, and a user whom this node lacks has set `timeout`.
#[test]
fn saved_provisional_options_are_judged_by_their_authors() {
    for release in releases_since("0.6.0") {
        let mut nodes = Nodes::open(&format!("{release}/provisional"), 1);
        let options = nodes.clients()[0].ask(&["CONFIG", "GET", "maxmemory-samples", "timeout"]);
        assert_eq!(options, json!({"maxmemory-samples": "9", "timeout": "500"}));
    }
}

#[test]
fn directories_of_each_format_level_open_with_all_their_contents_on_every_node() {
    for level in 2..=NEWEST_LEVEL {
        let fixture = format!("level-{level}");
        check_fixture(Nodes::open(&fixture, 3), &fixture);
    }
}

#[test]
fn an_interrupted_import_is_not_served() {
    for fixture in [
        "interrupted-import/log",
        "interrupted-import/snapshot",
        "release-0.6.0/interrupted-import/log",
        "release-0.6.0/interrupted-import/snapshot",
        "release-0.7.0/interrupted-import/log",
        "release-0.7.0/interrupted-import/snapshot",
        "release-0.8.0/interrupted-import/log",
        "release-0.8.0/interrupted-import/snapshot",
    ] {
        let mut nodes = Nodes::open(fixture, 1);
        let mut client = nodes.wait_for(|nodes| {
            let mut client = Client::connect(&nodes.path("socket", 1))?;
            (client.info_field("raft_phase") == "leading").then_some(client)
        });
        let refusal = client.ask(&["GET", "a"]).to_string();
        assert!(refusal.contains("stopped halfway"), "{fixture}: {refusal}");
        assert_eq!(client.ask(&["FLUSHALL"]), "OK");
        assert_eq!(client.ask(&["DBSIZE"]), 0);
    }
}

/// Compares the contents, again after a snapshot by this version, and then writes to them.
fn check_fixture(mut nodes: Nodes, fixture: &str) {
    check_reads(&mut nodes, fixture);
    for mut client in nodes.clients() {
        assert_eq!(client.ask(&["SAVE"]), "OK");
    }
    nodes.restart();
    check_reads(&mut nodes, fixture);
    let continuation = format!("{fixture}/continuation.jsonl.zst");
    check_replies(&mut nodes.clients()[0], &continuation);
}
