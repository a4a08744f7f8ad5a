//! The ledgers that a release wrote keep their balances, statements and records of ids, also after
//! their conversion and RAFT UPGRADE. `test_ledgers.py` checks them together with their archives.

use std::collections::BTreeSet;

use crate::fixtures::{json_lines, releases_since, words};
use crate::nodes::Nodes;
use crate::replies::{check_reads, check_replies};

#[test]
fn the_ledgers_of_a_single_node_give_their_recorded_replies() {
    for release in releases_since("0.7.0") {
        check_ledgers(Nodes::single(release), &format!("{release}/single"));
    }
}

#[test]
fn the_ledgers_of_three_nodes_give_their_recorded_replies() {
    for release in releases_since("0.7.0") {
        check_ledgers(Nodes::cluster(release), &format!("{release}/cluster"));
    }
}

#[test]
fn ledgers_that_have_moved_between_shards_give_their_recorded_replies() {
    for release in releases_since("0.7.0") {
        for shard in 1..=2 {
            let fixture = format!("{release}/shard-{shard}");
            check_ledgers(Nodes::shard(&fixture), &fixture);
        }
    }
}

fn check_ledgers(mut nodes: Nodes, fixture: &str) {
    let ledgers = format!("{fixture}/ledger");
    check_resends(&mut nodes, &ledgers);
    check_converted(&mut nodes, &ledgers);
    check_resends(&mut nodes, &ledgers);
    nodes.upgrade();
    check_resends(&mut nodes, &ledgers);
    for mut client in nodes.clients() {
        assert_eq!(client.ask(&["SAVE"]), "OK");
    }
    nodes.restart();
    check_resends(&mut nodes, &ledgers);
    let continuation = format!("{ledgers}/continuation.jsonl.zst");
    check_replies(&mut nodes.clients()[0], &continuation);
}

/// The ledgers refuse plain commands, and get the current format without RAFT UPGRADE or any change by a client.
/// They then know each UUID in another spelling.
fn check_converted(nodes: &mut Nodes, ledgers: &str) {
    let resends = json_lines(&format!("{ledgers}/resends.jsonl.zst"));
    let names: BTreeSet<_> = resends.iter().map(|pair| words(&pair[0])[1]).collect();
    let client = &mut nodes.clients()[0];
    for name in names {
        for command in [&["DEL", name][..], &["FLUSHALL"]] {
            let reply = client.ask(command).to_string();
            assert!(reply.contains("would change the ledger"), "{reply}");
        }
        nodes.wait_for(|nodes| {
            let version = nodes.try_clients()?[0].ask(&["GETRANGE", name, "1", "7"]);
            (version == "LEDGER2").then_some(())
        });
    }
    let is_uuid = |id: &str| id.len() == 36 && id.split('-').count() == 5;
    let with_uuids: Vec<_> = resends
        .iter()
        .filter(|it| is_uuid(words(&it[0])[2]))
        .collect();
    assert!(!with_uuids.is_empty(), "{ledgers}");
    for pair in with_uuids {
        let mut command = words(&pair[0]);
        // `check_resends` compares this with the recorded reply.
        let reply = client.ask(&command);
        let urn = format!("urn:uuid:{}", command[2].to_uppercase());
        command[2] = &urn;
        assert_eq!(client.ask(&command), reply, "{command:?}");
    }
}

/// Each call that is sent again gets its first reply, and changes nothing.
fn check_resends(nodes: &mut Nodes, ledgers: &str) {
    let resends = format!("{ledgers}/resends.jsonl.zst");
    check_replies(&mut nodes.clients()[0], &resends);
    check_reads(nodes, ledgers);
}
