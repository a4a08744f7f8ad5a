//! Clusters on a network with a long round trip, and with connections that die silently.

use std::sync::atomic::AtomicU64;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

/// Delays all traffic. Clones share their state.
#[derive(Clone, Default)]
struct SlowNetwork {
    round_trip: Duration,
    /// Connections that were opened in an earlier epoch carry nothing, not even their end.
    epoch: Arc<AtomicU64>,
}

impl SlowNetwork {
    /// Copies one direction of a connection.
    async fn carry(self, mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let epoch = self.epoch.load(Ordering::Relaxed);
        let (sender, mut receiver) = tokio::sync::mpsc::unbounded_channel();
        let reading = async {
            loop {
                let mut bytes = Vec::with_capacity(1 << 16);
                let count = from.read_buf(&mut bytes).await.unwrap_or(0);
                let due = tokio::time::Instant::now() + self.round_trip / 2;
                if sender.send((due, bytes)).is_err() || count == 0 {
                    break;
                }
            }
        };
        let writing = async {
            while let Some((due, bytes)) = receiver.recv().await {
                tokio::time::sleep_until(due).await;
                if self.epoch.load(Ordering::Relaxed) != epoch {
                    std::future::pending::<()>().await;
                }
                if bytes.is_empty() || to.write_all(&bytes).await.is_err() {
                    break;
                }
            }
            drop(to.shutdown().await);
        };
        tokio::join!(reading, writing);
    }
}

impl Dial for SlowNetwork {
    fn dial(&self, address: &str) -> Dialing {
        let (network, address) = (self.clone(), address.to_owned());
        Box::pin(async move {
            // TCP's own handshake.
            tokio::time::sleep(network.round_trip).await;
            let socket = TcpStream::connect(address).await?;
            socket.set_nodelay(true)?;
            let (stream, inner) = tokio::io::duplex(1 << 16);
            let (from_peer, to_peer) = socket.into_split();
            let (from_node, to_node) = tokio::io::split(inner);
            tokio::spawn(network.clone().carry(from_node, to_peer));
            tokio::spawn(network.carry(from_peer, to_node));
            let stream: Box<dyn PeerStream> = Box::new(stream);
            Ok(stream)
        })
    }
}

fn cluster_on(network: &SlowNetwork, election_timeout: Duration) -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.dial = Some(Arc::new(network.clone()));
    for id in 1..=3 {
        cluster.election_timeouts.insert(id, election_timeout);
        cluster.start(id);
    }
    cluster
}

/// Waits until an idle leader has renewed its lease for several election timeouts in one term.
fn assert_that_heartbeats_keep_a_leader(cluster: &mut Cluster, election_timeout: Duration) {
    let since = std::cell::Cell::new((None, Instant::now()));
    cluster.until("a leader that lasts", |nodes| {
        let term = leader_of(nodes).and_then(|leader| nodes[&leader].leading);
        if term.is_some() && term != since.get().0 {
            since.set((term, Instant::now()));
        }
        term.is_some() && since.get().1.elapsed() > election_timeout * 3
    });
}

fn works_at_the_supported_round_trip(election_timeout: Duration) {
    let network = SlowNetwork {
        round_trip: election_timeout / 4,
        ..SlowNetwork::default()
    };
    let mut cluster = cluster_on(&network, election_timeout);
    assert_that_heartbeats_keep_a_leader(&mut cluster, election_timeout);
    cluster.write("first", &[1, 2, 3]);

    // A busy machine may make an attempt miss its deadline.
    let is_transferred = (0..3).any(|_| {
        let to = cluster.leader() % 3 + 1;
        cluster.change(Change::Transfer { to }).is_ok()
    });
    assert!(is_transferred);
    cluster.write("after a transfer", &[1, 2, 3]);

    let leader = cluster.leader();
    cluster.stop(leader);
    let survivors: Vec<u64> = cluster.nodes.keys().copied().collect();
    cluster.write("after a failover", &survivors);
    cluster.assert_equal_histories();
}

#[test]
fn the_default_timeouts_allow_a_round_trip_of_150_ms() {
    works_at_the_supported_round_trip(Duration::from_millis(600));
}

#[test]
fn a_longer_election_timeout_allows_a_longer_round_trip() {
    works_at_the_supported_round_trip(Duration::from_millis(1600));
}

#[test]
fn a_cluster_replaces_connections_that_die_silently() {
    let network = SlowNetwork::default();
    let mut cluster = Cluster::of(2);
    cluster.dial = Some(Arc::new(network.clone()));
    cluster.start(1);
    // The follower never campaigns, so only the leader can repair the connections.
    cluster.election_timeouts.insert(2, TIMEOUT * 2);
    cluster.start(2);
    cluster.change_at(1, Change::Init).expect("a cluster");
    cluster.write("before", &[1, 2]);
    network.epoch.fetch_add(1, Ordering::Relaxed);
    cluster.until("the lease expires", |nodes| !nodes[&1].has_lease());
    cluster.until("heartbeats are answered again", |nodes| {
        nodes[&1].has_lease()
    });
    cluster.write("after", &[1, 2]);
}
