//! Clusters in one process, over real sockets on loopback whose connections can be cut.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use holdfast_wal::Wal;
use holdfast_wal::storage::SimulatedDisk;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::{
    Belonging, Change, ChangeError, ClusterId, Dial, Dialing, EntryKind, Event, Events, Listed,
    NodeState, Options, PeerClocks, PeerOptions, PeerStream, Raft, SnapshotFiles, TcpAccept,
};

mod address_changes;
mod invalid_requests;
mod lost_disks;
mod partitions;
mod refused_peers;
mod slow_network;
mod timeouts;

use crate::Founding;
use partitions::{PartitionedDial, Partitions};

const TIMEOUT: Duration = Duration::from_secs(30);

/// One node, and the state built from its events.
struct Node {
    raft: Raft,
    events: Events,
    payloads: Vec<Bytes>,
    leading: Option<u64>,
    /// Tokens of proposals that were not appended.
    rejected: Vec<u64>,
    is_changing: bool,
}

impl Node {
    fn has_lease(&self) -> bool {
        self.leading
            .is_some_and(|term| self.raft.lease().is_valid_in(term))
    }

    fn drain_events(&mut self) {
        let mut drained = Vec::new();
        self.events.drain(&mut drained);
        for event in drained {
            match event {
                Event::Committed(entry) => {
                    self.raft.applied(entry.index);
                    if let EntryKind::Normal(payload) = entry.kind {
                        self.payloads.push(payload);
                    }
                }
                Event::LeaderStarted { term } => self.leading = Some(term),
                Event::LeaderStopped { .. } => self.leading = None,
                Event::Rejected { token, .. } => self.rejected.push(token),
                // During a membership change, this may refer to an entry appended before it.
                Event::Decided { .. } if !self.is_changing => {
                    let voters = self.raft.membership().voters;
                    assert_eq!(voters.len(), 1, "one node cannot decide among {voters:?}");
                    assert_eq!(voters.iter().flatten().count(), 1);
                }
                Event::Failed(error) => panic!("a node died: {error}"),
                _ => {}
            }
        }
    }
}

/// What a node keeps between two runs.
struct Disk {
    dir: tempfile::TempDir,
    dir_id: [u8; 16],
    cluster: Arc<Mutex<Option<ClusterId>>>,
}

impl Disk {
    fn new(mark: u8) -> Self {
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            dir_id: [mark; 16],
            cluster: Arc::default(),
        }
    }
}

struct Cluster {
    list: Vec<Listed>,
    partitions: Partitions,
    secret: Vec<u8>,
    /// Without it, three or more listed nodes ask for a cluster, and fewer consent.
    founding: Option<Founding>,
    /// For the nodes that do not use the default.
    election_timeouts: BTreeMap<u64, Duration>,
    format_levels: BTreeMap<u64, crate::FormatLevels>,
    /// Replaces the connections that can be cut.
    dial: Option<Arc<dyn Dial>>,
    /// For the nodes whose log is not in their directory.
    log_disks: BTreeMap<u64, SimulatedDisk>,
    disks: BTreeMap<u64, Disk>,
    nodes: BTreeMap<u64, Node>,
    /// The token of the last proposal. It counts down, away from those that tests choose.
    token: u64,
}

/// These tests never take a snapshot.
const SNAPSHOTS: SnapshotFiles = SnapshotFiles {
    path: |dir, index| dir.join(format!("{index}.rdb")),
    check: |_| Ok(()),
    check_place: |_, _, _| Ok(()),
};

const VOLUMES: crate::VolumeFiles = crate::VolumeFiles {
    path: |dir, name| dir.join(format!("{name}.vol")),
    named_by: |_| Ok(Vec::new()),
    check: |_, _| Ok(()),
};

/// A payload that fails `check_payload`.
const JUNK: &[u8] = b"junk";

fn check_payload(payload: &Bytes) -> io::Result<()> {
    if payload == JUNK {
        return Err(io::Error::other("it is junk"));
    }
    Ok(())
}

/// Reserves a port for the life of the process. A listener with `SO_REUSEADDR` can still bind it.
fn free_address() -> String {
    static KEPT: Mutex<Vec<tokio::net::TcpSocket>> = Mutex::new(Vec::new());
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.set_reuseaddr(true).expect("it can be shared");
    let any = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    socket.bind(any).expect("a port");
    let address = socket.local_addr().expect("an address").to_string();
    KEPT.lock().expect("no panic under the lock").push(socket);
    address
}

impl Cluster {
    /// Lists `count` nodes; none runs.
    fn of(count: u64) -> Self {
        let listed = |id| Listed {
            id,
            peer_address: free_address(),
            client_address: format!("client-{id}:1"),
        };
        Self {
            list: (1..=count).map(listed).collect(),
            partitions: Partitions::default(),
            secret: b"secret".to_vec(),
            founding: None,
            election_timeouts: BTreeMap::new(),
            format_levels: BTreeMap::new(),
            dial: None,
            log_disks: BTreeMap::new(),
            disks: (1..=count)
                .map(|id| (id, Disk::new(u8::try_from(id).expect("few nodes"))))
                .collect(),
            nodes: BTreeMap::new(),
            token: u64::MAX,
        }
    }

    fn start(&mut self, id: u64) {
        let list = self.list.clone();
        self.start_with(id, list);
    }

    fn start_with(&mut self, id: u64, list: Vec<Listed>) {
        self.start_as(id, list, false);
    }

    fn start_as(&mut self, id: u64, list: Vec<Listed>, force_alone: bool) {
        let disk = &self.disks[&id];
        let own = self
            .list
            .iter()
            .find(|listed| listed.id == id)
            .expect("a listed node");
        let listener = std::net::TcpListener::bind(&own.peer_address).expect("the port was kept");
        let stored = Arc::clone(&disk.cluster);
        let cluster = *stored.lock().expect("no panic under the lock");
        let persist = move |cluster: &ClusterId| {
            *stored.lock().expect("no panic under the lock") = Some(*cluster);
            Ok(())
        };
        let mut options = Options::new(id, disk.dir.path().to_owned(), disk.dir_id);
        options.force_alone = force_alone;
        if let Some(&timeout) = self.election_timeouts.get(&id) {
            options.heartbeat_interval = timeout / 6;
            options.election_timeout_min = timeout * 2 / 3;
            options.election_timeout_max = timeout;
        }
        options.wal.segment_bytes = 1 << 20;
        options.wal.spares_count = 0;
        options.wal.reserve_count = 1;
        let usual = match list.len() {
            1 | 2 => Founding::Consents,
            _ => Founding::Asks,
        };
        options.peers = Some(PeerOptions {
            list,
            founding: self.founding.unwrap_or(usual),
            secret: self.secret.clone(),
            belonging: Arc::new(
                Belonging::new(cluster, Box::new(persist))
                    .with_format_levels(self.format_levels.get(&id).cloned().unwrap_or_default()),
            ),
            accept: Some(Arc::new(TcpAccept(vec![listener]))),
            dial: self.dial.clone().unwrap_or_else(|| {
                Arc::new(PartitionedDial {
                    from: id,
                    nodes: self
                        .list
                        .iter()
                        .map(|listed| (listed.peer_address.clone(), listed.id))
                        .collect(),
                    partitions: self.partitions.clone(),
                })
            }),
            seed: id,
            dir: disk.dir.path().to_owned(),
            check_payload,
            snapshots: SNAPSHOTS,
            volumes: VOLUMES,
            transfer_bytes_per_second: 0,
            clocks: PeerClocks::new(|| 0),
        });
        let open = |wal| match self.log_disks.get(&id) {
            Some(disk) => Wal::open_on(wal, disk.clone()),
            None => Wal::open(wal),
        };
        let started = Raft::start_with(options, open, |_| Ok(()));
        let (raft, events) = started.expect("the node starts");
        let node = Node {
            raft,
            events,
            payloads: Vec::new(),
            leading: None,
            rejected: Vec::new(),
            is_changing: false,
        };
        self.nodes.insert(id, node);
    }

    fn started(count: u64) -> Self {
        let mut cluster = Self::of(count);
        for id in 1..=count {
            cluster.start(id);
        }
        cluster
    }

    /// Three voters, and node 4.
    fn with_learner() -> Self {
        let mut cluster = Self::of(4);
        let three: Vec<Listed> = cluster.list.iter().take(3).cloned().collect();
        for id in 1..=3 {
            cluster.start_with(id, three.clone());
        }
        cluster.write("before", &[1, 2, 3]);
        cluster.start(4);
        let peer_address = cluster.list[3].peer_address.clone();
        cluster
            .change(Change::Add {
                id: 4,
                peer_address,
            })
            .expect("it is added");
        cluster.write("with a learner", &[1, 2, 3, 4]);
        cluster
    }

    fn stop(&mut self, id: u64) {
        if let Some(node) = self.nodes.remove(&id) {
            node.raft.shutdown();
        }
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&BTreeMap<u64, Node>) -> bool) {
        let began = Instant::now();
        while !is_so(&self.nodes) {
            assert!(began.elapsed() < TIMEOUT, "timed out waiting for: {what}");
            for node in self.nodes.values_mut() {
                node.drain_events();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn leader(&mut self) -> u64 {
        // The lease may be over at a second look.
        let leader = std::cell::Cell::new(None);
        self.until("a leader with a lease", |nodes| {
            leader.set(leader_of(nodes));
            leader.get().is_some()
        });
        leader.get().expect("just seen")
    }

    /// Returns the term of the proposal.
    fn propose(&mut self, text: &str) -> u64 {
        let leader = self.leader();
        self.token -= 1;
        let node = &self.nodes[&leader];
        let term = node.leading.expect("it leads");
        node.raft
            .propose(term, self.token, Bytes::from(text.to_owned()))
            .expect("room");
        term
    }

    /// Proposes and waits until these nodes have it. Like the server, it proposes again what can
    /// never be committed: the leader has rejected it, or a later one has started without it.
    fn write(&mut self, text: &str, wanted: &[u64]) {
        let has_it = |node: &Node| node.payloads.iter().any(|payload| payload == text);
        let began = Instant::now();
        loop {
            let term = self.propose(text);
            let token = self.token;
            self.until(text, |nodes| {
                nodes.values().any(|node| {
                    has_it(node) || node.rejected.contains(&token) || node.leading > Some(term)
                })
            });
            if self.nodes.values().any(has_it) {
                break;
            }
            assert!(began.elapsed() < TIMEOUT, "no leader takes: {text}");
        }
        self.until(text, |nodes| wanted.iter().all(|id| has_it(&nodes[id])));
    }

    fn change(&mut self, change: Change) -> Result<(), ChangeError> {
        let leader = self.leader();
        self.change_at(leader, change)
    }

    fn change_at(&mut self, id: u64, change: Change) -> Result<(), ChangeError> {
        let (sender, receiver) = std::sync::mpsc::channel();
        self.nodes[&id].raft.change(change, move |outcome| {
            sender.send(outcome).expect("the test waits");
        });
        let began = Instant::now();
        loop {
            if let Ok(outcome) = receiver.try_recv() {
                return outcome;
            }
            assert!(began.elapsed() < TIMEOUT, "the change has no outcome");
            for node in self.nodes.values_mut() {
                node.drain_events();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Waits for several rounds of bootstrap probes.
    fn assert_that_nothing_is_formed(&self) {
        std::thread::sleep(Duration::from_millis(2500));
        let mut nodes = self.nodes.values();
        assert!(nodes.all(|node| node.raft.membership().nodes.is_empty()));
    }

    /// Wipes a node's disk and replaces the member with the empty node.
    fn replace_disk(&mut self, id: u64) {
        self.stop(id);
        self.disks.insert(id, Disk::new(77));
        self.founding = Some(Founding::Refuses);
        self.start(id);
        let listed = self.list.iter().find(|listed| listed.id == id);
        let peer_address = listed.expect("listed").peer_address.clone();
        self.change(Change::Replace { id, peer_address })
            .expect("it is replaced");
    }

    fn assert_equal_histories(&self) {
        let longest = self
            .nodes
            .values()
            .map(|node| &node.payloads)
            .max_by_key(|payloads| payloads.len());
        for (id, node) in &self.nodes {
            let same = longest.is_some_and(|longest| longest.starts_with(&node.payloads));
            assert!(same, "node {id} has learned another history");
        }
    }
}

fn leader_of(nodes: &BTreeMap<u64, Node>) -> Option<u64> {
    let leads = |node: &Node| node.has_lease();
    nodes
        .iter()
        .find(|(_, node)| leads(node))
        .map(|(id, _)| *id)
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values() {
            node.raft.shutdown();
        }
    }
}

#[test]
fn three_nodes_form_one_cluster_and_share_a_history() {
    let mut cluster = Cluster::started(3);
    for number in 0..50 {
        cluster.propose(&format!("entry {number}"));
    }
    cluster.write("the last", &[1, 2, 3]);
    cluster.assert_equal_histories();
    let clusters: Vec<_> = cluster
        .disks
        .values()
        .map(|disk| *disk.cluster.lock().expect("no panic"))
        .collect();
    assert!(clusters[0].is_some() && clusters.iter().all(|one| *one == clusters[0]));
    assert_eq!(
        clusters[0].map(|cluster| cluster.seed),
        Some(1),
        "the lowest id forms the cluster"
    );
}

#[test]
fn bootstrap_waits_for_all_listed_nodes() {
    let mut cluster = Cluster::of(3);
    cluster.start(1);
    cluster.start(2);
    cluster.assert_that_nothing_is_formed();
    cluster.start(3);
    cluster.write("now", &[1, 2, 3]);
}

#[test]
fn each_node_announces_its_own_client_address() {
    let mut cluster = Cluster::of(3);
    for id in 1..=3 {
        let mut list = cluster.list.clone();
        let own = list.iter_mut().find(|listed| listed.id == id);
        own.expect("listed").client_address = format!("announced-{id}:1");
        cluster.start_with(id, list);
    }
    cluster.write("formed", &[1, 2, 3]);
    let members = cluster.nodes[&1].raft.membership();
    for (id, node) in members.nodes {
        assert_eq!(node.client_address, format!("announced-{id}:1"));
    }
}

#[test]
fn nodes_with_different_member_lists_do_not_bootstrap() {
    let mut cluster = Cluster::of(3);
    let shorter: Vec<Listed> = cluster.list.iter().take(2).cloned().collect();
    cluster.start_with(1, shorter);
    cluster.start(2);
    cluster.start(3);
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn a_leader_failure_loses_no_entry() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    let first = cluster.leader();
    cluster.stop(first);
    let rest: Vec<u64> = cluster.nodes.keys().copied().collect();
    cluster.write("after", &rest);
    cluster.start(first);
    cluster.write("together", &[1, 2, 3]);
    cluster.assert_equal_histories();
    assert_eq!(
        cluster.nodes[&first].payloads.len(),
        3,
        "a restarted node is told all again"
    );
}

#[test]
fn an_isolated_leader_has_no_lease_and_its_proposals_are_never_committed() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    let old = cluster.leader();
    let rest: Vec<u64> = cluster
        .nodes
        .keys()
        .copied()
        .filter(|id| *id != old)
        .collect();
    cluster.partitions.isolate(old, &rest);
    let term = cluster.nodes[&old].leading.expect("it leads");
    cluster.until("the lease ends", |nodes| !nodes[&old].has_lease());
    // No other leader can be elected before the lease ends.
    let sent = cluster.nodes[&old]
        .raft
        .propose(term, 9, Bytes::from_static(b"never"));
    sent.expect("room");
    cluster.until("another leader", |nodes| {
        leader_of(nodes).is_some_and(|leader| leader != old)
    });
    cluster.write("elsewhere", &rest);
    cluster.partitions.heal();
    cluster.write("healed", &[1, 2, 3]);
    cluster.assert_equal_histories();
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| !node.payloads.contains(&Bytes::from_static(b"never")))
    );
}

#[test]
fn a_leader_without_a_quorum_lets_its_last_follower_vote() {
    let mut cluster = Cluster::started(5);
    let old = cluster.leader();
    let others: Vec<u64> = (1..=5).filter(|id| *id != old).collect();
    // Any quorum needs the first of the others, which still hears the old leader.
    cluster.partitions.isolate(old, &others[1..]);
    cluster.stop(others[3]);
    cluster.until("another leader", |nodes| {
        leader_of(nodes).is_some_and(|id| id != old)
    });
}

#[test]
fn two_leases_never_hold_at_once() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    for _ in 0..3 {
        let old = cluster.leader();
        let rest: Vec<u64> = cluster
            .nodes
            .keys()
            .copied()
            .filter(|id| *id != old)
            .collect();
        cluster.partitions.isolate(old, &rest);
        let began = Instant::now();
        loop {
            let holders = cluster.nodes.values().filter(|node| node.has_lease());
            assert!(holders.count() <= 1, "two nodes have a lease");
            for node in cluster.nodes.values_mut() {
                node.drain_events();
            }
            if leader_of(&cluster.nodes).is_some_and(|leader| leader != old) {
                break;
            }
            assert!(began.elapsed() < TIMEOUT, "nobody else leads");
        }
        cluster.partitions.heal();
    }
}

#[test]
fn rejoining_nodes_do_not_bootstrap() {
    let mut cluster = Cluster::of(3);
    cluster.founding = Some(Founding::Refuses);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.assert_that_nothing_is_formed();
}

#[test]
fn a_lost_disk_is_replaced_and_its_node_votes_again() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    let leader = cluster.leader();
    let lost = if leader == 3 { 2 } else { 3 };
    cluster.replace_disk(lost);
    cluster.write("after", &[1, 2, 3]);
    cluster.assert_equal_histories();
    let membership = cluster.nodes[&leader].raft.membership();
    assert!(
        membership
            .voters
            .iter()
            .all(|voters| voters.contains(&lost))
    );
    assert_eq!(membership.nodes[&lost].dir_id, [77; 16]);
}

#[test]
fn a_node_that_was_away_follows_a_leader_that_was_replaced_meanwhile() {
    let mut cluster = Cluster::started(5);
    cluster.write("before", &[1, 2, 3, 4, 5]);
    let leader = cluster.leader();
    let (lost, away) = match leader {
        4 => (5, 3),
        5 => (3, 4),
        _ => (4, 5),
    };
    cluster.stop(away);
    cluster.replace_disk(lost);
    cluster
        .change(Change::Transfer { to: lost })
        .expect("it votes, so it can lead");
    cluster.until("the replaced node leads", |nodes| {
        leader_of(nodes) == Some(lost)
    });
    // Its membership still has the leader's old directory id.
    cluster.start(away);
    cluster.write("after", &[1, 2, 3, 4, 5]);
    cluster.assert_equal_histories();
}

#[test]
fn a_leader_completes_its_own_interrupted_removal() {
    let mut cluster = Cluster::of(4);
    for id in 1..=4 {
        cluster.start(id);
    }
    let leader = cluster.leader();
    let others: Vec<u64> = (1..=4).filter(|id| *id != leader).collect();
    cluster
        .change(Change::HalfRemove { id: leader })
        .expect("half of it");
    cluster.write("meanwhile", &others);
    let asked = cluster.change(Change::Remove { id: others[0] });
    assert_eq!(asked, Err(ChangeError::NotLeader));
    cluster.until("another leads", |nodes| {
        leader_of(nodes).is_some_and(|id| id != leader)
    });
    let again = cluster.change(Change::Remove { id: leader });
    assert_eq!(again, Err(ChangeError::NoMember(leader)));
    cluster.write("without it", &others);
}

#[test]
fn a_node_joins_votes_leads_and_leaves() {
    let mut cluster = Cluster::with_learner();
    assert_eq!(cluster.nodes[&4].raft.status().state, NodeState::Learner);
    cluster
        .change(Change::Promote { id: 4 })
        .expect("it is promoted");
    cluster
        .change(Change::Transfer { to: 4 })
        .expect("it leads");
    cluster.until("node 4 leads", |nodes| leader_of(nodes) == Some(4));
    cluster.write("from the newcomer", &[1, 2, 3, 4]);
    cluster.change(Change::Remove { id: 1 }).expect("it leaves");
    cluster.write("without the first", &[2, 3, 4]);
    cluster.assert_equal_histories();
    assert_eq!(
        cluster.change(Change::Remove { id: 1 }),
        Err(ChangeError::NoMember(1))
    );
    assert_eq!(
        cluster.change(Change::Transfer { to: 9 }),
        Err(ChangeError::NoVoter(9))
    );
}

#[test]
fn a_single_node_adds_and_removes_a_member_under_writes() {
    let mut cluster = Cluster::of(2);
    let alone = cluster.list[..1].to_vec();
    cluster.start_with(1, alone);
    cluster.change_at(1, Change::Init).expect("it is formed");
    let leader = cluster.leader();
    let node = cluster.nodes.get_mut(&leader).expect("it runs");
    node.is_changing = true;
    let (raft, term) = (node.raft.clone(), node.leading.expect("it leads"));
    let must_end = Arc::new(AtomicBool::new(false));
    let ends = Arc::clone(&must_end);
    let writing = std::thread::spawn(move || {
        let mut count = 0_u64;
        while !ends.load(Ordering::Acquire) {
            let payload = Bytes::from(format!("number {count}"));
            let proposed = raft.propose(term, count, payload);
            proposed.expect("there is room");
            count += 1;
            std::thread::sleep(Duration::from_micros(300));
        }
        count
    });
    cluster.start(2);
    let peer_address = cluster.list[1].peer_address.clone();
    for change in [
        Change::Add {
            id: 2,
            peer_address,
        },
        Change::Promote { id: 2 },
        Change::Remove { id: 2 },
    ] {
        cluster.change(change).expect("it is changed");
    }
    must_end.store(true, Ordering::Release);
    let count = writing.join().expect("it has written");
    cluster.write("alone again", &[1]);
    cluster.assert_equal_histories();
    // A leader without a lease rejects proposals, and it has no lease until a new voter answers.
    let node = &cluster.nodes[&1];
    let is_taken = |number: &u64| !node.rejected.contains(number);
    let taken = (0..count).filter(is_taken).map(|it| format!("number {it}"));
    let expected: Vec<String> = taken.chain(["alone again".to_owned()]).collect();
    assert_eq!(node.payloads, expected, "each once, in order");
}

#[test]
fn a_lone_survivor_can_force_a_new_cluster() {
    let mut cluster = Cluster::started(3);
    cluster.write("before", &[1, 2, 3]);
    for id in 1..=3 {
        cluster.stop(id);
    }
    *cluster.disks[&2]
        .cluster
        .lock()
        .expect("no panic under the lock") = None;
    let list = cluster.list.clone();
    cluster.start_as(2, list, true);
    cluster.write("alone", &[2]);
    assert_eq!(
        cluster.nodes[&2].payloads,
        [Bytes::from_static(b"before"), Bytes::from_static(b"alone")]
    );
    // The others belong to the old cluster, so they are refused and never overwritten.
    cluster.start(1);
    cluster.start(3);
    cluster.until("the others go on by themselves", |nodes| {
        nodes[&1].leading.is_some() || nodes[&3].leading.is_some()
    });
    assert!(cluster.nodes[&2].raft.membership().nodes.keys().eq([&2]));
}

#[test]
fn a_node_with_another_secret_cannot_join() {
    let mut cluster = Cluster::of(3);
    cluster.start(1);
    cluster.start(2);
    cluster.secret = b"guessed".to_vec();
    cluster.start(3);
    std::thread::sleep(Duration::from_millis(1000));
    assert!(
        cluster
            .nodes
            .values()
            .all(|node| node.raft.membership().nodes.is_empty())
    );
    cluster.stop(3);
    cluster.secret = b"secret".to_vec();
    cluster.start(3);
    cluster.write("with the secret", &[1, 2, 3]);
}
