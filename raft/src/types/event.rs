//! The events that Raft sends to the server, and the data that they carry.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::RaftError;

/// A notification for the server. Events about entries arrive in log order.
#[derive(Clone, Debug)]
pub enum Event {
    /// A committed entry. Each is delivered exactly once and in log order, including during startup
    /// replay.
    Committed(Entry),
    /// The entry with this payload and all earlier ones are committed locally: they are durable,
    /// and were appended while this node was the sole voter. [`Event::Committed`] follows later.
    ///
    /// Sent for the last proposal of each sync. It bypasses the raft thread, which saves waiting
    /// clients one thread switch.
    Decided {
        /// The payload, as proposed.
        payload: Bytes,
    },
    /// This node is the leader in `term`, and all earlier entries have been delivered. Directly
    /// follows the [`Event::Committed`] of the leader's blank entry.
    LeaderStarted {
        /// The term to pass to [`Raft::propose`](crate::Raft::propose).
        term: u64,
    },
    /// The leader lease has become valid, for the first time or again. Replies that waited for it
    /// can be sent.
    LeaseHeld,
    /// This node is no longer the leader in `term`. Outstanding proposals still end in `Committed`
    /// or `Unknown`.
    LeaderStopped {
        /// The term that has ended for this node.
        term: u64,
    },
    /// The known leader has changed. Not ordered with the entries.
    LeaderKnown {
        /// The term.
        term: u64,
        /// The leader's id and addresses, or `None` while there is no leader.
        leader: Option<(u64, Node)>,
    },
    /// This node is too far behind to catch up from the log, and has received a snapshot. The
    /// server renames the file into place and completes the ticket; until then no heartbeat is
    /// answered. Later entries follow.
    Install {
        /// The snapshot's position in the log.
        position: SnapshotPosition,
        /// The received file, already synced.
        path: PathBuf,
        /// Reports the outcome.
        ticket: InstallTicket,
    },
    /// The data directory has joined this cluster. Precedes the cluster's first entry.
    Joined(crate::ClusterId),
    /// The proposal was never appended, here or anywhere.
    Rejected {
        /// The token given to [`Raft::propose`](crate::Raft::propose).
        token: u64,
        /// Why it was rejected.
        reason: Rejection,
    },
    /// The proposal may or may not be in the log.
    Unknown {
        /// The token given to [`Raft::propose`](crate::Raft::propose).
        token: u64,
    },
    /// Raft or the log has failed. No events follow, and the process must stop.
    Failed(RaftError),
}

/// Why a proposal was rejected before it was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// This node is not the leader in the proposal's term.
    NotLeader {
        /// The leader as far as this node knows.
        leader: Option<u64>,
    },
    /// This node is the leader but may not append: its lease has expired, or a leadership transfer
    /// is in progress.
    Fenced,
}

/// A committed log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term in which it was proposed.
    pub term: u64,
    /// Its position in the log. The first entry of a cluster has index 0.
    pub index: u64,
    /// Its contents.
    pub kind: EntryKind,
}

/// The contents of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A proposal's payload, as proposed.
    Normal(Bytes),
    /// The first entry of a leader's term.
    Blank {
        /// The leader of the entry's term, or 0 (never a valid id) if this node did not know it.
        leader: u64,
    },
    /// The cluster's members from here on.
    Membership(Membership),
}

/// The members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// The voter sets: one normally, two during joint consensus, when a decision needs a majority
    /// of both.
    pub voters: Vec<BTreeSet<u64>>,
    /// All members, learners included, and where to reach them.
    pub nodes: BTreeMap<u64, Node>,
}

/// A member's addresses and identity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// The address for peers, empty for a cluster of one.
    pub address: String,
    /// The address for clients, empty for a cluster of one.
    #[serde(default)]
    pub client_address: String,
    /// Random per data directory; a peer whose `dir_id` differs from the membership's is refused.
    pub dir_id: [u8; 16],
}

/// A snapshot's position in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPosition {
    /// The last entry that the snapshot contains.
    pub index: u64,
    /// That entry's term.
    pub term: u64,
    /// The members as of that entry.
    pub membership: Membership,
    /// The index of the entry that holds this membership.
    pub membership_index: u64,
    /// That entry's term.
    pub membership_term: u64,
}

impl SnapshotPosition {
    /// Encodes the position as it is stored in a snapshot file.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers and strings always serialize")
    }

    /// Decodes the output of [`SnapshotPosition::to_json`].
    ///
    /// # Errors
    /// The text is malformed.
    pub fn from_json(text: &[u8]) -> Result<Self, RaftError> {
        serde_json::from_slice(text).map_err(|error| RaftError::Decode {
            what: "a snapshot's position",
            reason: error.to_string(),
        })
    }
}

/// Carries the outcome of a snapshot installation.
type OutcomeSender = oneshot::Sender<Result<(), String>>;

/// Lets the server report that a received snapshot is installed. Dropping it reports a failure.
#[derive(Clone, Debug)]
pub struct InstallTicket(Arc<Mutex<Option<OutcomeSender>>>);

impl InstallTicket {
    pub(crate) fn new() -> (Self, oneshot::Receiver<Result<(), String>>) {
        let (sender, receiver) = oneshot::channel();
        (Self(Arc::new(Mutex::new(Some(sender)))), receiver)
    }

    /// Reports the outcome. An error stops the node. Only the first call has an effect.
    pub fn done(&self, outcome: Result<(), String>) {
        let sender = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(sender) = sender {
            // The raft thread may have exited already.
            drop(sender.send(outcome));
        }
    }
}
