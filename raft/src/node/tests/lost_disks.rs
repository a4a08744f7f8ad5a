//! Data directories that were wiped, or restored from an old copy that lacks acknowledged entries.

use std::assert_matches;
use std::fs;
use std::path::Path;

use super::*;
use crate::RaftError;

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a directory");
    for entry in fs::read_dir(from).expect("a directory") {
        let entry = entry.expect("an entry");
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).expect("copied");
        }
    }
}

/// A three-node cluster, a stopped follower, and a copy of that follower's directory.
fn with_a_copy() -> (Cluster, u64, tempfile::TempDir) {
    let mut cluster = Cluster::started(3);
    cluster.write("before the copy", &[1, 2, 3]);
    let leader = cluster.leader();
    let follower = leader % 3 + 1;
    cluster.stop(follower);
    let kept = tempfile::tempdir().expect("a directory");
    copy(cluster.disks[&follower].dir.path(), kept.path());
    (cluster, follower, kept)
}

#[test]
fn a_node_on_an_older_copy_of_its_directory_stops_and_says_why() {
    let (mut cluster, follower, kept) = with_a_copy();
    cluster.start(follower);
    cluster.write("behind the copy", &[1, 2, 3]);
    // A follower can apply an entry before it has synced and acknowledged it.
    let leader = cluster.leader();
    cluster.until("all have confirmed it", |nodes| {
        let peers = nodes[&leader].raft.status().peers;
        peers.iter().all(|peer| peer.lag_entries == 0)
    });
    cluster.stop(follower);
    let dir = cluster.disks[&follower].dir.path();
    fs::remove_dir_all(dir).expect("removed");
    copy(kept.path(), dir);

    cluster.start(follower);
    let reason = cluster.failure_of(follower);
    assert_matches!(
        reason,
        RaftError::Forgotten { .. },
        "another reason: {reason}"
    );
    cluster.stop(follower);
    cluster.propose("the others go on");
}

#[test]
fn a_node_whose_directory_was_copied_while_it_was_down_restarts_normally() {
    let (mut cluster, follower, kept) = with_a_copy();
    let dir = cluster.disks[&follower].dir.path();
    fs::remove_dir_all(dir).expect("removed");
    copy(kept.path(), dir);
    cluster.start(follower);
    cluster.write("behind the copy", &[1, 2, 3]);
    cluster.assert_equal_histories();
}

#[test]
fn voters_that_lost_their_disks_never_elect_an_empty_cluster() {
    let mut cluster = Cluster::started(3);
    cluster.write("precious", &[1, 2, 3]);
    for id in [1, 2] {
        cluster.stop(id);
        cluster
            .disks
            .insert(id, Disk::new(u8::try_from(100 + id).expect("small")));
        cluster.start(id);
    }
    std::thread::sleep(Duration::from_millis(2500));
    cluster.nodes.get_mut(&3).expect("it runs").drain_events();
    for id in [1, 2] {
        assert_matches!(cluster.failure_of(id), RaftError::Wiped { .. });
        assert!(
            cluster.nodes[&id].raft.membership().nodes.is_empty(),
            "node {id} has a membership"
        );
    }
    assert!(
        leader_of(&cluster.nodes).is_none(),
        "one of three is no majority"
    );
    assert_eq!(
        cluster.nodes[&3].payloads,
        [Bytes::from_static(b"precious")]
    );
}

#[test]
fn a_single_listed_node_bootstraps_only_on_request_and_only_once() {
    let mut cluster = Cluster::started(1);
    cluster.assert_that_nothing_is_formed();
    cluster.change_at(1, Change::Init).expect("it is formed");
    cluster.write("precious", &[1]);
    assert!(cluster.refusal_to_form(1).contains("is in cluster"));
    cluster.stop(1);
    cluster.disks.insert(1, Disk::new(101));
    cluster.start(1);
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn any_listed_node_creates_the_cluster_on_request_and_lost_disks_create_none() {
    let mut cluster = Cluster::of(3);
    cluster.founding = Some(Founding::Consents);
    (1..=3).for_each(|id| cluster.start(id));
    cluster.assert_that_nothing_is_formed();
    let outcome = cluster.change_at(3, Change::Init);
    assert_matches!(outcome, Ok(()) | Err(crate::ChangeError::Unknown));
    cluster.write("precious", &[1, 2, 3]);
    assert!(cluster.refusal_to_form(2).contains("is in cluster"));
    for id in 1..=3 {
        cluster.stop(id);
        let disk = Disk::new(u8::try_from(100 + id).expect("small"));
        cluster.disks.insert(id, disk);
    }
    (1..=3).for_each(|id| cluster.start(id));
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn init_is_refused_while_a_listed_node_is_down_or_rejoins() {
    let mut cluster = Cluster::of(3);
    cluster.start(1);
    assert!(
        cluster
            .refusal_to_form(1)
            .contains("node 2 does not answer")
    );
    cluster.founding = Some(Founding::Refuses);
    cluster.start_with(2, cluster.list[1..2].to_vec());
    assert!(cluster.refusal_to_form(2).contains("is waiting to rejoin"));
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn rejoining_nodes_do_not_count_as_uninitialized() {
    let mut cluster = Cluster::of(3);
    cluster.start(1);
    cluster.founding = Some(Founding::Refuses);
    cluster.start(2);
    cluster.start(3);
    cluster.assert_that_nothing_is_formed();
}

/// A cluster that `count` nodes have founded and one more has joined. The founders are stopped, and have lost their disks.
fn with_wiped_founders(count: u64) -> (Cluster, Vec<Listed>) {
    let mut cluster = Cluster::of(count + 1);
    let mut founders = cluster.list.clone();
    let Listed {
        id, peer_address, ..
    } = founders.pop().expect("one more");
    (1..=count).for_each(|id| cluster.start_with(id, founders.clone()));
    if count < 3 {
        cluster.change_at(1, Change::Init).expect("it is formed");
    }
    cluster.start(id);
    for change in [Change::Add { id, peer_address }, Change::Promote { id }] {
        cluster.change(change).expect("it is changed");
    }
    cluster.write("precious", &[id]);
    for id in 1..=count {
        cluster.stop(id);
        let disk = Disk::new(u8::try_from(100 + id).expect("small"));
        cluster.disks.insert(id, disk);
    }
    (cluster, founders)
}

#[test]
fn two_wiped_founders_of_three_voters_do_not_bootstrap_while_the_third_is_down() {
    let (mut cluster, founders) = with_wiped_founders(2);
    cluster.stop(3);
    (1..=2).for_each(|id| cluster.start_with(id, founders.clone()));
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn wiped_founders_stop_when_an_unlisted_member_connects() {
    let (mut cluster, founders) = with_wiped_founders(3);
    (1..=3).for_each(|id| cluster.start_with(id, founders.clone()));
    for id in 1..=3 {
        assert_matches!(cluster.failure_of(id), RaftError::Wiped { .. });
    }
}

impl Cluster {
    fn refusal_to_form(&mut self, id: u64) -> String {
        let outcome = self.change_at(id, Change::Init);
        outcome.expect_err("it is refused").to_string()
    }

    /// Waits for a node to fail.
    pub(super) fn failure_of(&mut self, id: u64) -> RaftError {
        let began = Instant::now();
        let node = self.nodes.get_mut(&id).expect("it runs");
        loop {
            assert!(began.elapsed() < TIMEOUT, "it goes on");
            let mut events = Vec::new();
            node.events.drain(&mut events);
            for event in events {
                if let Event::Failed(error) = event {
                    return error;
                }
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}
