//! Election timeouts that differ between nodes and between runs.

use super::*;

const SHORT: Duration = Duration::from_millis(300);
const LONG: Duration = Duration::from_secs(4);

#[test]
fn the_lease_follows_the_shortest_timeout_of_a_voter() {
    let mut cluster = Cluster::of(3);
    let two: Vec<Listed> = cluster.list.iter().take(2).cloned().collect();
    for id in 1..=2 {
        cluster.election_timeouts.insert(id, LONG);
        cluster.start_with(id, two.clone());
    }
    cluster.change_at(1, Change::Init).expect("a cluster");
    cluster.election_timeouts.insert(3, SHORT);
    cluster.start(3);
    let peer_address = cluster.list[2].peer_address.clone();
    cluster
        .change(Change::Add {
            id: 3,
            peer_address,
        })
        .expect("it is added");
    cluster.write("with a learner", &[1, 2, 3]);
    let lease = cluster.nodes[&1].raft.lease();
    cluster.until("a lease that ignores the learner", |_| {
        lease.remaining() > Some(SHORT)
    });

    cluster
        .change(Change::Promote { id: 3 })
        .expect("it is promoted");
    for text in ["one", "two", "three"] {
        cluster.write(text, &[1, 2, 3]);
        assert!(lease.remaining() < Some(SHORT), "{:?}", lease.remaining());
    }
}

#[test]
fn a_voter_that_restarts_with_a_shorter_timeout_keeps_its_promise() {
    let mut cluster = Cluster::of(3);
    for id in 1..=3 {
        cluster.election_timeouts.insert(id, LONG);
        cluster.start(id);
    }
    cluster.write("before", &[1, 2, 3]);
    let old = cluster.leader();
    let others: Vec<u64> = (1..=3).filter(|id| *id != old).collect();
    cluster.partitions.isolate(old, &others);
    for &id in &others {
        cluster.election_timeouts.insert(id, SHORT);
        // The second restart must still know the first run's timeout.
        for _ in 0..2 {
            cluster.stop(id);
            cluster.start(id);
        }
    }
    cluster.until("a new leader", |nodes| {
        others.iter().any(|id| nodes[id].leading.is_some())
    });
    assert!(!cluster.nodes[&old].has_lease());
}

#[test]
fn a_follower_whose_disk_hangs_is_silent_until_it_recovers() {
    let mut cluster = Cluster::of(3);
    for id in 1..=3 {
        let disk = SimulatedDisk::new(crate::Method::Fdatasync);
        cluster.log_disks.insert(id, disk);
        cluster.start(id);
    }
    cluster.write("before", &[1, 2, 3]);
    let hung = cluster.leader() % 3 + 1;
    let is_silent = |nodes: &BTreeMap<u64, Node>| {
        let peers = nodes[&leader_of(nodes)?].raft.status().peers;
        let silence = peers
            .iter()
            .find(|peer| peer.id == hung)
            .map(|peer| peer.silence);
        Some(silence.is_some_and(|it| it.is_none_or(|it| it > Duration::from_secs(1))))
    };

    let gate = Arc::new(Mutex::new(()));
    let (closed, passage) = (gate.lock(), Arc::clone(&gate));
    cluster.log_disks[&hung].observe(Arc::new(move |_| drop(passage.lock())));
    cluster.propose("unsynced");
    cluster.until("it is silent", |nodes| is_silent(nodes) == Some(true));
    drop(closed);
    cluster.until("it answers", |nodes| is_silent(nodes) == Some(false));
}
