//! Errors at the crate's boundary. A variant exists because the server acts on it.

use std::io;
use std::sync::Arc;

use holdfast_wal::WalError;
use openraft::errors::Fatal;
use thiserror::Error;

use crate::types::TypeConfig;

/// Why the Raft node could not start, or why it failed.
///
/// Nothing is committed after [`Event::Failed`](crate::Event::Failed), so the process must stop.
#[derive(Clone, Debug, Error)]
pub enum RaftError {
    /// The log could not be opened, read or written. A failed write or sync is final.
    #[error("the log failed while {action}: {source}")]
    Log {
        /// The operation that failed.
        action: &'static str,
        /// The underlying log or OS error.
        #[source]
        source: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// Entries are in neither the log nor the snapshot, or the two contradict each other.
    #[error("{0}")]
    Gap(String),
    /// A stored entry, vote or membership is malformed.
    #[error("stored {what} cannot be decoded: {reason}")]
    Decode {
        /// The item that failed to decode.
        what: &'static str,
        /// What was expected and what was found.
        reason: String,
    },
    /// A stored entry or vote is intact, but has a format that only a newer version knows.
    #[error(
        "{what} {version} in the log is newer than this version supports; use the version of \
         Holdfast that wrote it, or a later one"
    )]
    Newer {
        /// What the number is.
        what: &'static str,
        /// The stored number.
        version: u8,
    },
    /// The options contradict each other or the directory.
    #[error("invalid options: {0}")]
    Options(String),
    /// The entry was purged, or is not committed yet.
    #[error("entry {index} is not in the log")]
    NotInLog {
        /// The requested index.
        index: u64,
    },
    /// The thread or its runtime could not be created.
    #[error("cannot start the raft thread: {0}")]
    Thread(#[source] Arc<io::Error>),
    /// The cluster identity or the election timeout could not be stored in the data directory.
    #[error("cannot store the cluster's state in the data directory: {0}")]
    Directory(#[source] Arc<io::Error>),
    /// This node's log is missing an entry that it acknowledged. Its data directory was restored
    /// from an older copy, or the disk lost writes that it had reported as synced.
    #[error(
        "the log of node {node} ends before entry {confirmed}, which it acknowledged to node {leader}: \
         its data directory is an older copy, or the disk lost synced writes. The node must not \
         vote: start it with --rejoin, then run RAFT REPLACE"
    )]
    Forgotten {
        /// This node.
        node: u64,
        /// The leader that received the acknowledgement.
        leader: u64,
        /// The highest index that this node acknowledged.
        confirmed: u64,
    },
    /// A cluster knows this node by a different data directory, and the node was not started with
    /// `--rejoin`.
    #[error(
        "the data directory of node {node} is new, but its cluster knows it by another one \
         (dir_id): the disk was lost or is not mounted. If it was lost, start the node with \
         --rejoin, then run RAFT REPLACE"
    )]
    Wiped {
        /// This node.
        node: u64,
    },
    /// openraft stopped because of a broken invariant or a storage error.
    #[error("raft stopped: {0}")]
    Fatal(String),
}

impl RaftError {
    /// Whether the log is corrupt or incomplete, as opposed to unreadable or locked by another
    /// process.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Gap(_) | Self::Decode { .. } => true,
            Self::Log { source, .. } => matches!(
                source.downcast_ref::<WalError>(),
                Some(WalError::Corrupt { .. } | WalError::Missing { .. })
            ),
            _ => false,
        }
    }

    /// Whether the node has stopped because its leader lacks committed entries that it has.
    pub fn is_divergence(&self) -> bool {
        matches!(self, Self::Log { source, .. } if source.is::<Diverged>())
    }
}

/// See [`RaftError::is_divergence`].
#[derive(Clone, Copy, Debug, Error)]
#[error(
    "node {leader} leads without committed entries that this node has: a majority runs on old copies \
     of its directories, or its disks lost synced writes"
)]
pub(crate) struct Diverged {
    pub(crate) leader: u64,
}

/// Why a proposal was not accepted. Nothing was appended, and no event follows for its token.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ProposeError {
    /// The proposal queue is full. The caller keeps its batch and retries after the next event.
    #[error("too many proposals are waiting")]
    Full,
    /// The node has been shut down or has failed.
    #[error("raft has stopped")]
    Stopped,
}

/// Converts a fatal openraft error.
pub(crate) fn fatal(error: Fatal<TypeConfig>) -> RaftError {
    match error {
        Fatal::StorageError(error) => log_failed("storing or reading the log", error),
        Fatal::Panicked | Fatal::Stopped => RaftError::Fatal(error.to_string()),
    }
}

pub(crate) fn log_failed(
    action: &'static str,
    error: impl std::error::Error + Send + Sync + 'static,
) -> RaftError {
    RaftError::Log {
        action,
        source: Arc::new(error),
    }
}
