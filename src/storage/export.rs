//! Rewrites a snapshot as an RDB file or an append-only directory for another server. An export
//! never replaces a file, and gets its name only after it has been synced and read back.

pub(crate) mod convert;
pub(crate) mod secrets;
pub(crate) mod volumes;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::storage::losses::Losses;
use crate::storage::snapshot::InstallError;

/// A finished export.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exported {
    /// The file or directory that was written.
    pub(crate) path: PathBuf,
    /// The index of the last log entry that the export contains.
    pub(crate) index: u64,
    /// The number of keys.
    pub(crate) keys_count: u64,
    /// The size of the RDB file.
    pub(crate) bytes: u64,
    /// The data that the target server cannot store.
    pub(crate) losses: Losses,
}

/// Why an export failed.
#[derive(Debug, Error)]
pub(crate) enum ExportError {
    /// The output path is taken.
    #[error("{} exists already", .0.display())]
    Exists(PathBuf),
    /// The target cannot hold some keys whole, and the user has not accepted that.
    #[error(
        "the target cannot hold {0}; choose a newer target, or accept the loss with --allow-loss or ALLOWLOSS"
    )]
    Loss(String),
    /// There is no snapshot to export from.
    #[error("no snapshot could be taken: {0}")]
    NoSnapshot(String),
    /// The snapshot cannot be read.
    #[error("the snapshot cannot be read: {0}")]
    Snapshot(#[from] InstallError),
    /// Verification of the written file failed.
    #[error("{} was read back and is not what was written: {source}", path.display())]
    Unverified {
        /// The file.
        path: PathBuf,
        /// The difference that was found.
        source: InstallError,
    },
    /// An I/O error.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The export thread panicked.
    #[error("the export thread panicked")]
    Died,
}

pub(crate) fn refuse_existing(path: &Path) -> Result<(), ExportError> {
    match path.symlink_metadata() {
        Ok(_) => Err(ExportError::Exists(path.to_owned())),
        Err(_) => Ok(()),
    }
}
