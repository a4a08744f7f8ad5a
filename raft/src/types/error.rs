//! Errors at the crate's boundary. A variant exists because the server acts on it.

use std::io;
use std::sync::Arc;

use holdfast_wal::WalError;
use openraft::errors::Fatal;
use thiserror::Error;

use crate::types::TypeConfig;

/// Why the Raft node could not start, or why it died.
///
/// After [`Event::Failed`](crate::Event::Failed) carries one of these nothing more is committed: the process must stop.
#[derive(Clone, Debug, Error)]
pub enum RaftError {
    /// The log could not be opened, read or written. A failed write or sync is final.
    #[error("the log failed while {action}: {source}")]
    Log {
        /// What was being done.
        action: &'static str,
        /// The log's own error, or the operating system's.
        #[source]
        source: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// Entries are in neither the log nor the snapshot, or the two contradict each other.
    #[error("{0}")]
    Gap(String),
    /// A log entry, a vote or a membership is stored in a form that this version does not know.
    #[error("stored {what} cannot be decoded: {reason}")]
    Decode {
        /// Which item.
        what: &'static str,
        /// What was expected and what was found.
        reason: String,
    },
    /// The options contradict each other or the directory.
    #[error("invalid options: {0}")]
    Options(String),
    /// The entry was purged, or is not committed yet.
    #[error("entry {index} is not in the log")]
    NotInLog {
        /// The index asked for.
        index: u64,
    },
    /// The operating system refused a thread or a runtime.
    #[error("cannot start the raft thread: {0}")]
    Thread(#[source] Arc<io::Error>),
    /// The data directory could not be made a part of its cluster.
    #[error("cannot note this node's cluster in its data directory: {0}")]
    Directory(#[source] Arc<io::Error>),
    /// This node's log ends before an entry that it has confirmed: its data directory is an older copy of itself, or lost writes
    /// that the disk had reported as synced.
    #[error(
        "the log of node {node} ends before entry {confirmed}, which it has confirmed to node {leader}: its data directory is an older \
         copy, or the disk has lost synced writes. It must not vote any more: start it with --rejoin, and see RAFT REPLACE"
    )]
    Forgotten {
        /// This node.
        node: u64,
        /// The leader that knows.
        leader: u64,
        /// What it was told to be safe here.
        confirmed: u64,
    },
    /// A cluster knows this node by another data directory, and it was not started to rejoin.
    #[error(
        "the data directory of node {node} is new, and its cluster knows it by another one (dir_id): the disk was lost, or is not \
         mounted. If it is lost, start the node with --rejoin, and see RAFT REPLACE"
    )]
    Wiped {
        /// This node.
        node: u64,
    },
    /// openraft stopped by itself: a broken invariant or a storage error that it met.
    #[error("raft stopped: {0}")]
    Fatal(String),
}

impl RaftError {
    /// Whether the log is damaged, or lacks something: not where it could not be read, or another process has it.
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
}

/// Why a proposal was not taken. Nothing was appended and no event follows for its token.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum ProposeError {
    /// The queue of proposals is full; the caller holds its batch and tries again after the next event.
    #[error("too many proposals are waiting")]
    Full,
    /// The node has been shut down or has failed.
    #[error("raft has stopped")]
    Stopped,
}

/// openraft's last word in our terms.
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
