//! What the server chooses when it starts the Raft node.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_wal::WalOptions;

/// Options of [`Raft::start`](crate::Raft::start). Made by [`Options::new`]; fields may be added.
#[derive(Clone, Debug)]
pub struct Options {
    /// This node's id in the cluster, at least 1. It never changes for a data directory.
    pub node_id: u64,
    /// The log: its directory, identity, method, sizes. Its `failure` says what a failed write does to the process; what the
    /// core is told is added to it.
    pub wal: WalOptions,
    /// The other nodes, and how they are reached; `None` for a node that stays alone.
    pub peers: Option<crate::PeerOptions>,
    /// Takes the clients that other nodes pass on to this one.
    pub clients: Option<tokio::sync::mpsc::UnboundedSender<crate::ClientLink>>,
    /// Time between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Shortest silence after which a follower campaigns.
    pub election_timeout_min: Duration,
    /// Longest silence; also the length of the leader's lease.
    pub election_timeout_max: Duration,
    /// Bound of the committed payload bytes that wait in [`Events`](crate::Events); beyond it delivery waits for the core.
    pub events_bytes_max: usize,
    /// Bound of proposals without an outcome; beyond it [`ProposeError::Full`](crate::ProposeError::Full).
    pub proposals_count_max: usize,
    /// The last resort when the other voters are lost: this node becomes the only member, with what its own log holds.
    pub force_alone: bool,
    /// What may be lost of a damaged log so that a sole voter can go on. All it takes is the caller's to decide.
    pub loss: Loss,
    /// While the log holds less than this, it keeps what a follower still lacks, even if a snapshot contains it.
    pub lagging_log_bytes_max: u64,
    /// The verified snapshot that the server has loaded: entries up to it are not delivered again.
    pub snapshot: Option<crate::SnapshotPosition>,
}

/// What may be lost of a damaged log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Loss {
    /// Nothing: damage is refused.
    #[default]
    Nothing,
    /// What is damaged, and all behind it.
    Tail,
    /// All of it. The directory is put aside, and a new log begins behind the snapshot.
    All,
}

impl Options {
    /// Options with the default timings, for a log in the data directory `dir`.
    ///
    /// `log_id` is the identity of the data directory, random and kept in its identity file: segments of another log are
    /// refused, and it is this node's `dir_id` in the membership.
    #[must_use]
    pub fn new(node_id: u64, dir: PathBuf, log_id: [u8; 16]) -> Self {
        Self {
            node_id,
            wal: WalOptions::new(dir.join("wal"), log_id),
            peers: None,
            clients: None,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout_min: Duration::from_millis(400),
            election_timeout_max: Duration::from_millis(600),
            events_bytes_max: 32 << 20,
            proposals_count_max: 65_536,
            force_alone: false,
            loss: Loss::Nothing,
            lagging_log_bytes_max: 1 << 30,
            snapshot: None,
        }
    }
}
