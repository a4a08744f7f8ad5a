//! Rewrites a snapshot as an RDB file or an append-only directory for another server. An export
//! never replaces a file, and gets its name only after it has been synced and read back.

pub(crate) mod convert;
pub(crate) mod losses;

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::storage::snapshot::InstallError;
use losses::Losses;

/// What was exported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exported {
    /// Where it is.
    pub path: PathBuf,
    /// The last entry of the log that it contains.
    pub index: u64,
    /// Keys that it holds.
    pub keys_count: u64,
    /// Its size.
    pub bytes: u64,
    /// What it does not hold.
    pub losses: Losses,
}

/// Why nothing was exported.
#[derive(Debug, Error)]
pub enum ExportError {
    /// Something has the name already.
    #[error("{} exists already", .0.display())]
    Exists(PathBuf),
    /// There is no snapshot to make it of.
    #[error("no snapshot could be taken: {0}")]
    NoSnapshot(String),
    /// The snapshot cannot be read.
    #[error("the snapshot cannot be read: {0}")]
    Snapshot(#[from] InstallError),
    /// What was written is not what was meant.
    #[error("{} was read back and is not what was written: {source}", path.display())]
    Unverified {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: InstallError,
    },
    /// The operating system refused.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// What was being done.
        action: &'static str,
        /// With which file.
        path: PathBuf,
        /// Why not.
        source: io::Error,
    },
    /// The thread that writes came to a bad end.
    #[error("the thread that writes died")]
    Died,
}

pub(crate) fn refuse_existing(path: &Path) -> Result<(), ExportError> {
    match path.symlink_metadata() {
        Ok(_) => Err(ExportError::Exists(path.to_owned())),
        Err(_) => Ok(()),
    }
}
