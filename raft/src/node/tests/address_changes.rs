//! Nodes that restart with different addresses.

use std::collections::BTreeSet;

use super::*;

impl Cluster {
    /// Restarts a node with new peer and client addresses, without telling the other nodes.
    fn move_node(&mut self, id: u64) {
        self.stop(id);
        let own = self.list.iter_mut().find(|listed| listed.id == id);
        let own = own.expect("listed");
        own.peer_address = free_address();
        own.client_address = format!("moved-{id}:1");
        self.start(id);
    }
}

#[test]
fn an_address_change_of_a_follower_or_leader_is_recorded() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    let leader = cluster.leader();
    for id in [leader % 3 + 1, leader] {
        cluster.move_node(id);
        let place = cluster.list[usize::try_from(id - 1).expect("small")].clone();
        cluster.until("all know where it is", |nodes| {
            nodes.values().all(|node| {
                let known = node.raft.membership().nodes;
                known.get(&id).is_some_and(|known| {
                    known.address == place.peer_address
                        && known.client_address == place.client_address
                })
            })
        });
        cluster.write(&format!("node {id} has moved"), &[1, 2, 3]);
    }
    cluster.assert_equal_histories();
}

#[test]
fn an_address_change_completes_an_interrupted_removal() {
    let mut cluster = Cluster::started(4);
    cluster.write("before", &[1, 2, 3, 4]);
    let removed = cluster.leader() % 4 + 1;
    let moved = removed % 4 + 1;
    cluster
        .change(Change::HalfRemove { id: removed })
        .expect("half of it");
    cluster.move_node(moved);
    cluster.until("the address is recorded", |nodes| {
        let known = nodes[&moved].raft.membership().nodes;
        known
            .get(&moved)
            .is_some_and(|known| known.client_address.starts_with("moved"))
    });
    let left: BTreeSet<u64> = (1..=4).filter(|id| *id != removed).collect();
    let membership = cluster.nodes[&moved].raft.membership();
    assert!(membership.nodes.keys().eq(&left), "{membership:?}");
    assert_eq!(membership.voters, [left]);
}

#[test]
fn nodes_that_have_all_moved_find_each_other_by_their_lists() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    for id in 1..=3 {
        cluster.stop(id);
    }
    for own in &mut cluster.list {
        own.peer_address = free_address();
    }
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.write("elsewhere", &[1, 2, 3]);
    let list = cluster.list.clone();
    cluster.until("the membership says so", |nodes| {
        let known = nodes[&1].raft.membership().nodes;
        let is_there = |own: &Listed| known[&own.id].address == own.peer_address;
        list.iter().all(is_there)
    });
}

#[test]
fn an_unreachable_announced_address_is_ignored() {
    let mut cluster = Cluster::started(2);
    cluster.change_at(1, Change::Init).expect("it is formed");
    cluster.write("before", &[1, 2]);
    let leader = cluster.leader();
    let follower = 3 - leader;
    let before = cluster.nodes[&leader].raft.membership().nodes;
    cluster.stop(follower);
    // As behind a gateway or with a wrong list: the announced address is unreachable.
    let mut list = cluster.list.clone();
    let own = list.iter_mut().find(|listed| listed.id == follower);
    let own = own.expect("listed");
    own.peer_address = free_address();
    own.client_address = "nowhere:1".to_owned();
    cluster.start_with(follower, list);
    cluster.write("after", &[1, 2]);
    std::thread::sleep(Duration::from_millis(2500));
    cluster.write("later", &[1, 2]);
    assert_eq!(cluster.nodes[&leader].raft.membership().nodes, before);
}
