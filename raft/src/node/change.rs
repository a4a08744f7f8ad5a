//! The cluster changes that an operator can request, and why they fail.

use std::fmt::Display;

use thiserror::Error;

/// A change to the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Bootstraps the listed nodes, which must all be uninitialized. Any of them takes it.
    Init,
    /// Adds the uninitialized node at `peer_address` as a learner.
    Add {
        /// The new node's id.
        id: u64,
        /// Where peers reach it, as `host:port`.
        peer_address: String,
    },
    /// Promotes a learner to voter.
    Promote {
        /// The learner's id.
        id: u64,
    },
    /// Removes a member.
    Remove {
        /// The member's id.
        id: u64,
    },
    /// Replaces a member whose data directory is lost with the uninitialized node at
    /// `peer_address`.
    Replace {
        /// The member's id.
        id: u64,
        /// Where peers reach it, as `host:port`.
        peer_address: String,
    },
    /// Transfers leadership to another voter.
    Transfer {
        /// The target's id.
        to: u64,
    },
    /// A dry run of [`Change::Transfer`]: runs its checks and changes nothing.
    TryTransfer {
        /// The target's id.
        to: u64,
    },
    /// Raises the data directories of all members to the newest format level. The server may then
    /// log that level; see [`FormatLevels::agreed`](crate::FormatLevels::agreed).
    Upgrade,
    /// Only the joint phase of a removal, as left behind by a leader that fails midway.
    #[cfg(test)]
    HalfRemove {
        /// The member's id.
        id: u64,
    },
}

/// Why a change was not made. `Display` says what to do.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ChangeError {
    /// This node is not the leader.
    #[error("this node does not lead")]
    NotLeader,
    /// The node was started without peers.
    #[error("this node was started without peers: restart it with --cluster and its own address")]
    Alone,
    /// There is no such member.
    #[error("node {0} is not a member of the cluster")]
    NoMember(u64),
    /// The node is already a member.
    #[error("node {0} is already a member of the cluster")]
    IsMember(u64),
    /// The last voter cannot be removed.
    #[error("node {0} is the only voter")]
    LastVoter(u64),
    /// Leadership can be transferred only to a voter other than the leader.
    #[error("node {0} is not a voter, or is already the leader")]
    NoVoter(u64),
    /// The other node is unreachable, or in the wrong state.
    #[error("node {id} at {address}: {reason}")]
    Peer {
        /// The node's id.
        id: u64,
        /// The address that was tried.
        address: String,
        /// What went wrong.
        reason: String,
    },
    /// The other node cannot vote or lead now. A retry may succeed.
    #[error("node {0} {1}")]
    NotReady(u64, &'static str),
    /// The change may be in the log, and may or may not commit.
    #[error("no quorum: the change may still commit once a majority answers; check RAFT STATUS")]
    Unknown,
    /// The change was refused, for this reason.
    #[error("{0}")]
    Refused(String),
}

/// Receives the outcome of a change.
pub(crate) type Done = Box<dyn FnOnce(Result<(), ChangeError>) + Send>;

pub(crate) fn refused(error: impl Display) -> ChangeError {
    ChangeError::Refused(error.to_string())
}
