//! The ledgers that a release wrote keep their balances, statements and records of ids, also after
//! RAFT UPGRADE. `test_ledgers.py` checks them together with their archives.

use crate::fixtures::releases_since;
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

/// Each call that is sent again gets its first reply, and changes nothing.
fn check_resends(nodes: &mut Nodes, ledgers: &str) {
    let resends = format!("{ledgers}/resends.jsonl.zst");
    check_replies(&mut nodes.clients()[0], &resends);
    check_reads(nodes, ledgers);
}
