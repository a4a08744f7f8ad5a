//! The options with which the server starts a Raft node.

use std::path::PathBuf;
use std::time::Duration;

use holdfast_wal::{Covered, WalOptions};

use crate::storage::log_store::GROUP;

/// Options for [`Raft::start`](crate::Raft::start). Create them with [`Options::new`].
#[derive(Clone, Debug)]
pub struct Options {
    /// This node's id in the cluster, at least 1. It never changes for a data directory.
    pub node_id: u64,
    /// The log's directory, identity, sync method and sizes. `failure` decides what a failed write
    /// does to the process. If the process survives, the server also gets an event.
    pub wal: WalOptions,
    /// The other nodes and how to reach them. `None` for a single node without peers.
    pub peers: Option<crate::PeerOptions>,
    /// Receives the client connections that other nodes forward to this one.
    pub clients: Option<tokio::sync::mpsc::UnboundedSender<crate::ClientLink>>,
    /// Time between a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// The least that a follower of a silent leader waits after `election_timeout_max`, before it
    /// campaigns. The most is `election_timeout_max` again.
    pub election_timeout_min: Duration,
    /// How long this node refuses to vote after it has heard from a leader. The leader's lease
    /// follows the shortest such timeout among the voters.
    pub election_timeout_max: Duration,
    /// The limit on committed payload bytes queued in [`Events`](crate::Events). Above it, delivery
    /// waits for the server.
    pub events_bytes_max: usize,
    /// The limit on outstanding proposals. Above it, proposing fails with
    /// [`ProposeError::Full`](crate::ProposeError::Full).
    pub proposals_count_max: usize,
    /// Makes this node the only member, with whatever its log holds. The last resort after losing
    /// the quorum.
    pub force_alone: bool,
    /// How much of a damaged log may be discarded. The caller must check that this node is the sole
    /// voter and that the loss is acceptable.
    pub loss: Loss,
    /// While the log is smaller than this, it keeps entries that a follower still needs, even if a
    /// snapshot covers them.
    pub lagging_log_bytes_max: u64,
    /// The verified snapshot that the server has loaded: entries up to it are not delivered again.
    pub snapshot: Option<crate::SnapshotPosition>,
    /// Called on the raft thread a few times a second, to give its free memory back to the allocator.
    pub trim_memory: Option<fn()>,
}

/// How much of a damaged log may be discarded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Loss {
    /// Nothing: a damaged log fails the start.
    #[default]
    Nothing,
    /// The damaged record and everything after it, except the entries that continue the snapshot.
    Tail,
    /// The whole log, with the same exception. Its directory is renamed, and a new log starts after the snapshot.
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
            trim_memory: None,
        }
    }

    /// The entries that recovery need not read, because [`Self::snapshot`] holds them.
    #[must_use]
    pub fn covered(&self) -> Option<Covered> {
        let index = self.snapshot.as_ref()?.index;
        Some(Covered {
            group: GROUP,
            index,
        })
    }
}
