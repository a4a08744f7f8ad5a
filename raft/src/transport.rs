//! Peers: the connections between the nodes of a cluster, and who may make them.
//!
//! | file | holds |
//! |---|---|
//! | `frame.rs`, `message.rs` | the bytes on the wire |
//! | `hello.rs` | how two nodes prove to each other who they are |
//! | `belonging.rs` | the cluster that a data directory belongs to |
//! | `standing.rs` | what a node knows of its own place in the cluster |
//! | `whereabouts.rs` | where other members may be reached |
//! | `clocks.rs` | what the wall clocks of other nodes say |
//! | `rooms.rs` | how full their disks are |
//! | `client.rs` | what openraft asks of other nodes |
//! | `server.rs`, `gate.rs` | what other nodes ask of this one, and who may |
//! | `claims.rs` | what a leader has said of its log, against what it says next |
//! | `snapshot.rs` | a snapshot on its way |
//! | `passing.rs` | connections that carry a client's commands |
//! | `formation.rs` | how nodes that know only a list become a cluster |
//!
//! Every connection is for one [`Purpose`], so that a large append or a snapshot never stands before a heartbeat.

use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use serde::{Deserialize, Serialize};

pub(crate) mod address_book;
pub(crate) mod admission;
pub(crate) mod client;
mod clocks;
pub(crate) mod forwarding;
pub(crate) mod frame;
pub(crate) mod handshake;
mod membership_status;
pub(crate) mod message;
pub(crate) mod pending_handshakes;
mod position_check;
pub(crate) mod refusal_log;
pub(crate) mod server;
mod snapshot;

pub use clocks::PeerClocks;
pub use forwarding::ClientLink;
use frame::Link;
pub use frame::PeerStream;
use handshake::About;
pub(crate) use membership_status::Standing;

use crate::transport::address_book::Whereabouts;
use crate::transport::refusal_log::{Refusals, Side};
use crate::types::queue::EventQueue;
use crate::{Belonging, ClusterId, Event, Node, RaftError, SnapshotPosition};

/// Nodes that speak another version refuse each other by name.
pub(crate) const PROTOCOL_VERSION: u32 = 6;

/// A peer that owes an answer for so long is taken for gone.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A connection is made and greeted within this time, or not at all.
const CONNECT_MAX: Duration = Duration::from_secs(3);

/// A node that this one may not speak to is not called again for so long: each call costs both of them a greeting, over TLS
/// with the work of a handshake.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// What a connection between nodes is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Entries.
    Append,
    /// Heartbeats, votes, hand-overs.
    Control,
    /// A snapshot.
    Snapshot,
    /// The commands of one client.
    Client,
    /// Learning who the other node is.
    Probe,
}

/// A node as the list of nodes names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its id.
    pub id: u64,
    /// Where peers reach it, as `host:port`.
    pub peer_address: String,
    /// Where clients reach it, in the server's words.
    pub client_address: String,
}

/// What a node knows of its peers when it starts.
#[derive(Clone)]
pub struct PeerOptions {
    /// All nodes that form the cluster at its first start, this one included.
    pub list: Vec<Listed>,
    /// Whether this node may form a cluster; if not, it waits until one takes it in.
    pub may_form: bool,
    /// What all nodes of the cluster know and nobody else.
    pub secret: Vec<u8>,
    /// The cluster that the data directory belongs to.
    pub belonging: Arc<Belonging>,
    /// Where this node listens for peers; [`TcpAccept`], but for simulations.
    pub accept: Option<Arc<dyn Accept>>,
    /// How a connection is made; [`TcpDial`], but for tests.
    pub dial: Arc<dyn Dial>,
    /// What a cluster that this node forms computes with: see [`ClusterId::seed`].
    pub seed: u64,
    /// The data directory, where snapshots are and where they are received.
    pub dir: PathBuf,
    /// Whether the server could have proposed these bytes. What is in the log cannot be passed over, so nothing else gets there.
    pub check_payload: fn(&Bytes) -> io::Result<()>,
    /// What snapshots are called, and whether one is whole.
    pub snapshots: SnapshotFiles,
    /// Bytes a second that a snapshot is sent with at most; 0 for no bound.
    pub transfer_bytes_per_second: u64,
    /// Keep a clone to compare this node's clock with those of others.
    pub clocks: PeerClocks,
}

/// The files that are sent to nodes which the log does not reach, as far as this crate has to do with them.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotFiles {
    /// The file, in a data directory, of the snapshot that ends with an entry.
    pub path: fn(&Path, u64) -> PathBuf,
    /// Reads a file to its end. An error if it is damaged: once it is being installed there is no way back.
    pub check: fn(&Path) -> io::Result<()>,
    /// Reads its beginning. An error unless the file says that it stands for this cluster's log up to this position.
    pub check_place: fn(&Path, ClusterId, &SnapshotPosition) -> io::Result<()>,
}

impl std::fmt::Debug for PeerOptions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("PeerOptions")
            .field("list", &self.list)
            .field("belonging", &self.belonging)
            .finish_non_exhaustive()
    }
}

/// A stream that is being connected.
pub type Dialing = Pin<Box<dyn Future<Output = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Makes connections to addresses.
pub trait Dial: Send + Sync {
    /// Connects to `address`, a `host:port`.
    fn dial(&self, address: &str) -> Dialing;
}

/// Connections over TCP.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpDial;

impl Dial for TcpDial {
    fn dial(&self, address: &str) -> Dialing {
        let address = address.to_owned();
        Box::pin(async move {
            let stream = tokio::net::TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            let stream: Box<dyn PeerStream> = Box::new(stream);
            Ok(stream)
        })
    }
}

/// Connections that other nodes make, one after the other.
pub type Incoming = Pin<Box<dyn Stream<Item = io::Result<Box<dyn PeerStream>>> + Send>>;

/// Takes connections from other nodes.
pub trait Accept: Send + Sync {
    /// Begins to. Called on the raft thread.
    ///
    /// # Errors
    /// Nobody can connect to this node.
    fn incoming(&self) -> io::Result<Incoming>;
}

/// Connections over TCP, to any of these sockets.
#[derive(Debug)]
pub struct TcpAccept(pub Vec<std::net::TcpListener>);

impl Accept for TcpAccept {
    fn incoming(&self) -> io::Result<Incoming> {
        let each: io::Result<Vec<Incoming>> = self.0.iter().map(incoming_at).collect();
        Ok(Box::pin(futures_util::stream::select_all(each?)))
    }
}

fn incoming_at(listener: &std::net::TcpListener) -> io::Result<Incoming> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let accept = |listener: tokio::net::TcpListener| async move {
        let accepted = listener.accept().await.map(|(stream, address)| {
            if let Err(error) = stream.set_nodelay(true) {
                tracing::debug!(%address, "a peer's socket takes no option: {error}");
            }
            let stream: Box<dyn PeerStream> = Box::new(stream);
            stream
        });
        Some((accepted, listener))
    };
    Ok(Box::pin(futures_util::stream::unfold(listener, accept)))
}

/// This node among its peers: what it says of itself, and how it reaches others. Clones share everything.
#[derive(Clone)]
pub(crate) struct Here {
    pub(crate) id: u64,
    pub(crate) dir_id: [u8; 16],
    pub(crate) options: PeerOptions,
    pub(crate) queue: EventQueue,
    pub(crate) standing: Standing,
    pub(crate) whereabouts: Whereabouts,
    /// Why nodes refuse each other, as the log was told.
    pub(crate) refusals: Refusals,
}

impl std::fmt::Debug for Here {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Here")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Here {
    /// This node's own line of the list.
    pub(crate) fn listed(&self, id: u64) -> Option<&Listed> {
        self.options.list.iter().find(|listed| listed.id == id)
    }

    fn about(&self, expected_dir_id: Option<[u8; 16]>) -> About {
        let own = self.listed(self.id);
        About {
            dir_id: self.dir_id,
            expected_dir_id,
            confirmed: expected_dir_id.and_then(|expected| self.standing.confirmed_by(&expected)),
            cluster: self.options.belonging.cluster(),
            former_cluster: self.standing.former_cluster(),
            rejoins: !self.options.may_form,
            named_at: self.standing.named_at(),
            list: self.list_checksum(),
            client_address: own.map_or_else(String::new, |own| own.client_address.clone()),
            peer_address: own.map_or_else(String::new, |own| own.peer_address.clone()),
            members_at: self.whereabouts.told(),
            wall_ms: self.options.clocks.own_ms(),
        }
    }

    /// The same for nodes that were started with the same list, in whatever order. Each node may announce itself to clients
    /// otherwise than the others' lists have it.
    pub(crate) fn list_checksum(&self) -> u32 {
        let mut lines: Vec<String> = self
            .options
            .list
            .iter()
            .map(|listed| format!("{}={}", listed.id, listed.peer_address))
            .collect();
        lines.sort_unstable();
        crc32fast::hash(lines.join("\n").as_bytes())
    }

    /// Makes the data directory a part of `cluster`, and tells the core if that is new.
    ///
    /// # Errors
    /// It is in another cluster, or cannot be written.
    pub(crate) fn adopt(&self, cluster: ClusterId) -> io::Result<()> {
        if self.options.belonging.adopt(cluster)? {
            self.queue.push(Event::Joined(cluster));
        }
        Ok(())
    }

    /// The cluster of this directory; if it has none, a new one.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub(crate) fn own_or_new_cluster(&self) -> Result<ClusterId, RaftError> {
        if let Some(cluster) = self.options.belonging.cluster() {
            return Ok(cluster);
        }
        let mut id = [0; 16];
        let made = getrandom::fill(&mut id).map_err(io::Error::other);
        let seed = self.options.seed;
        let cluster = ClusterId { id, seed };
        made.and_then(|()| self.adopt(cluster))
            .map_err(|error| RaftError::Directory(Arc::new(error)))?;
        Ok(cluster)
    }

    /// See [`SnapshotFiles::check_place`].
    async fn check_place(&self, path: PathBuf, position: SnapshotPosition) -> io::Result<()> {
        let cluster = self.options.belonging.cluster();
        let cluster = cluster.ok_or_else(|| io::Error::other("this node is in no cluster"))?;
        let check_place = self.options.snapshots.check_place;
        crate::types::runtime::beside(move || check_place(&path, cluster, &position)).await
    }

    /// Notes what another node has said of itself and of others.
    pub(crate) fn hear(&self, id: u64, about: &About) {
        self.options.clocks.heard(id, about.wall_ms);
        self.whereabouts.heard(&about.dir_id, &about.peer_address);
        for (dir_id, address) in &about.members_at {
            self.whereabouts.heard(dir_id, address);
        }
    }

    /// Connects to a member, wherever it is now.
    ///
    /// # Errors
    /// It is nowhere to be reached, or refuses. The error is that of the likeliest place.
    pub(crate) async fn connect_member(
        &self,
        id: u64,
        node: &Node,
        purpose: Purpose,
    ) -> io::Result<(Link, About)> {
        let listed = self.listed(id).map(|listed| listed.peer_address.as_str());
        let mut failed = None;
        for address in self.whereabouts.of(node, listed) {
            match self.connect(id, &address, Some(node.dir_id), purpose).await {
                Ok(connected) => {
                    self.whereabouts.reached(&node.dir_id, &address);
                    return Ok(connected);
                }
                Err(error) => drop(failed.get_or_insert(error)),
            }
        }
        Err(failed.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into()))
    }

    /// Connects to a node and greets it. Returns the link, and what the node says of itself.
    ///
    /// # Errors
    /// It cannot be reached in time, or refuses, or is another than expected.
    pub(crate) async fn connect(
        &self,
        to: u64,
        address: &str,
        expected_dir_id: Option<[u8; 16]>,
        purpose: Purpose,
    ) -> io::Result<(Link, About)> {
        let connecting = async {
            let mut link = Link::new(self.options.dial.dial(address).await?);
            let secret = &self.options.secret;
            let about = self.about(expected_dir_id);
            let answerer =
                handshake::call(&mut link, secret, (self.id, to), purpose, about).await?;
            if expected_dir_id.is_some_and(|expected| expected != answerer.dir_id) {
                let reason =
                    "it runs on another data directory than the membership says".to_owned();
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, reason));
            }
            self.hear(to, &answerer);
            Ok((link, answerer))
        };
        let connected = tokio::time::timeout(CONNECT_MAX, connecting)
            .await
            .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        if let Err(error) = &connected {
            let is_said =
                error.kind() == io::ErrorKind::ConnectionRefused && error.raw_os_error().is_none();
            let is_wrong = error.kind() == io::ErrorKind::PermissionDenied;
            if (is_said || is_wrong) && purpose != Purpose::Probe {
                self.refusals.tell(Side::There, to, &error.to_string());
            }
            if is_wrong {
                tokio::time::sleep(REFUSED_PAUSE).await;
            }
        }
        connected
    }
}
