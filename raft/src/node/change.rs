//! The cluster changes that an operator can request, and why they fail.

use std::fmt::Display;

use thiserror::Error;

/// A change of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The listed nodes, which are pristine and too few to do so by themselves, become a cluster.
    Init,
    /// A pristine node at `peer_address` becomes a learner.
    Add {
        /// Its id.
        id: u64,
        /// Where peers reach it, as `host:port`.
        peer_address: String,
    },
    /// A learner becomes a voter.
    Promote {
        /// Its id.
        id: u64,
    },
    /// A member leaves.
    Remove {
        /// Its id.
        id: u64,
    },
    /// A pristine node at `peer_address` takes the place of a member whose data directory is lost.
    Replace {
        /// Its id.
        id: u64,
        /// Where peers reach it, as `host:port`.
        peer_address: String,
    },
    /// Another voter leads.
    Transfer {
        /// Its id.
        to: u64,
    },
    /// Nothing changes: it fails where [`Change::Transfer`] would before it gives anything away.
    TryTransfer {
        /// The id of the other voter.
        to: u64,
    },
    /// The first half of a removal, as a leader leaves it that goes before the second.
    #[cfg(test)]
    HalfRemove {
        /// Its id.
        id: u64,
    },
}

/// Why a change was not made. `Display` says what to do.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum ChangeError {
    /// Another node leads, or none.
    #[error("this node does not lead")]
    NotLeader,
    /// The node was started without peers.
    #[error("this node was started without peers: give it --cluster with its own address")]
    Alone,
    /// There is no such member.
    #[error("node {0} is no member of the cluster")]
    NoMember(u64),
    /// The member is one already.
    #[error("node {0} is a member of the cluster already")]
    IsMember(u64),
    /// The last voter cannot leave.
    #[error("node {0} is the only voter")]
    LastVoter(u64),
    /// Leadership can only be handed to a voter that is not the leader.
    #[error("node {0} is no other voter")]
    NoVoter(u64),
    /// The other node cannot be reached, or is not what it should be.
    #[error("node {id} at {address}: {reason}")]
    Peer {
        /// Which.
        id: u64,
        /// Where it was looked for.
        address: String,
        /// What it answered.
        reason: String,
    },
    /// The other node cannot vote or lead now, and may later.
    #[error("node {0} {1}")]
    NotReady(u64, &'static str),
    /// The change may be in the log, and nobody knows whether it counts.
    #[error(
        "no majority answers: the change may be made once one does, which RAFT STATUS will show"
    )]
    Unknown,
    /// openraft did not do it.
    #[error("{0}")]
    Refused(String),
}

/// What is called when a change has been made, or not.
pub(crate) type Done = Box<dyn FnOnce(Result<(), ChangeError>) + Send>;

pub(crate) fn refused(error: impl Display) -> ChangeError {
    ChangeError::Refused(error.to_string())
}
