//! What the server tells the transport at startup.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::transport::secrets::Secrets;
use crate::transport::{Accept, Dial, Listed, PeerClocks};
use crate::{Belonging, ClusterId, SnapshotPosition};

/// The transport's startup options.
#[derive(Clone)]
pub struct PeerOptions {
    /// All nodes that form the cluster at its first start, this one included.
    pub list: Vec<Listed>,
    /// What this node does about a new cluster, while it is in none.
    pub founding: Founding,
    /// The shared secret that authenticates peers.
    pub secret: Vec<u8>,
    /// The cluster that the data directory belongs to.
    pub belonging: Arc<Belonging>,
    /// Accepts peer connections, for example [`TcpAccept`].
    pub accept: Option<Arc<dyn Accept>>,
    /// Opens peer connections, for example [`TcpDial`].
    pub dial: Arc<dyn Dial>,
    /// The [`ClusterId::seed`] to use if this node bootstraps a cluster.
    pub seed: u64,
    /// The data directory, which holds local and received snapshots.
    pub dir: PathBuf,
    /// Validates a replicated payload. A committed entry cannot be skipped, so invalid ones must be
    /// kept out of the log.
    pub check_payload: fn(&Bytes) -> io::Result<()>,
    /// How to find and validate snapshot files.
    pub snapshots: SnapshotFiles,
    /// How to find and validate their volumes.
    pub volumes: VolumeFiles,
    /// The rate limit for sending a snapshot; 0 for none.
    pub transfer_bytes_per_second: u64,
    /// Keep a clone to compare this node's clock with those of others.
    pub clocks: PeerClocks,
}

/// The part that an uninitialized node takes in a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Founding {
    /// It waits to be added to a cluster.
    Refuses,
    /// It takes part if [`Change::Init`](crate::Change::Init), another node or an import asks for one.
    Consents,
    /// It asks for one.
    Asks,
}

/// The operations on snapshot files that snapshot transfer needs from the server.
#[derive(Clone, Copy, Debug)]
pub struct SnapshotFiles {
    /// The path, in a data directory, of the snapshot that ends at an index.
    pub path: fn(&Path, u64) -> PathBuf,
    /// Reads a whole file and fails if it is damaged. An installation cannot be undone, so this
    /// runs first.
    pub check: fn(&Path) -> io::Result<()>,
    /// Reads a file's header, and fails unless it names this cluster and this log position.
    pub check_place: fn(&Path, ClusterId, &SnapshotPosition) -> io::Result<()>,
}

/// The same for volumes: immutable files in one folder, which a snapshot names by numbers.
#[derive(Clone, Copy, Debug)]
pub struct VolumeFiles {
    /// The path of a volume in a data directory.
    pub path: fn(&Path, u128) -> PathBuf,
    /// The volumes that a snapshot file needs.
    pub named_by: fn(&Path) -> io::Result<Vec<u128>>,
    /// Reads a whole file, and fails unless it is this volume and intact.
    pub check: fn(&Path, u128) -> io::Result<()>,
}

impl VolumeFiles {
    /// The files in that folder into which a volume is received: for an install, and for a replacement.
    pub const UNFINISHED: [&str; 2] = ["incoming.tmp", "replacement.tmp"];

    /// Whether an error of reading a volume shows that the node needs another file. A lack of descriptors does not.
    #[must_use]
    pub fn is_loss(error: &io::Error) -> bool {
        let kinds = [io::ErrorKind::NotFound, io::ErrorKind::PermissionDenied];
        holdfast_wal::is_damage(error) || kinds.contains(&error.kind())
    }
}

impl PeerOptions {
    pub(crate) fn may_form(&self) -> bool {
        self.founding != Founding::Refuses
    }

    pub(crate) fn secrets(&self) -> Secrets<'_> {
        Secrets {
            current: &self.secret,
            previous: self.belonging.previous_secret.as_deref(),
        }
    }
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
