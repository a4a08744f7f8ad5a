//! What the server tells the transport at startup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::transport::{Accept, Dial, PeerClocks};
use crate::{Belonging, ClusterId, SnapshotPosition};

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
