//! The fatal errors of replication, and the replies to writes while the log cannot grow.

use holdfast_engine::batch::BatchError;
use holdfast_engine::level::NewerFormat;
use holdfast_engine::replay::ReplayError;
use holdfast_raft::{RaftError, Shortage};
use thiserror::Error;

/// A fatal replication error: the process must exit.
#[derive(Debug, Error)]
pub(crate) enum ReplicationError {
    /// Raft or its log has failed.
    #[error("{0}")]
    Raft(#[from] RaftError),
    /// A log entry is not a valid batch.
    #[error("log entry {index} (term {term}) cannot be read: {source}")]
    Batch {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The decoding error.
        source: BatchError,
    },
    /// A newer version wrote a log entry.
    #[error("log entry {index} cannot be read: {source}")]
    Newer {
        /// The entry's index.
        index: u64,
        /// Its format.
        source: NewerFormat,
    },
    /// An effect cannot be replayed, so this node's state differs from the leader's.
    #[error("log entry {index} (term {term}) cannot be applied, this node has diverged: {source}")]
    Diverged {
        /// The entry's index.
        index: u64,
        /// The entry's term.
        term: u64,
        /// The replay error.
        source: ReplayError,
    },
}

/// The reply to writes while the log cannot grow.
pub(crate) const fn write_refusal(shortage: Shortage) -> &'static str {
    match shortage {
        Shortage::DiskSpace => {
            "MISCONF The disk is full: writes are refused until the log has space again. See the server log for details."
        }
        Shortage::Descriptors => {
            "MISCONF Too many open files: writes are refused until the log can open a new segment. Raise the limit on open files."
        }
        Shortage::Other => {
            "MISCONF Cannot create a log segment: writes are refused until that succeeds. See the server log for the cause."
        }
    }
}
