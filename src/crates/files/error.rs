//! Why a data set cannot be found or opened.

use std::io;
use std::path::{Path, PathBuf};

use crate::cause::Cause;

/// Why a data set cannot be found or opened.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// A file or directory is missing or cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A directory holds no data set.
    #[error("{} contains no RDB file, append-only file or manifest", .0.display())]
    Nothing(PathBuf),
    /// It is unclear which data set of a directory is the current one.
    #[error("{}: {reason}; give the path of the one that you mean: {}", dir.display(), list(candidates))]
    Ambiguous {
        /// The directory.
        dir: PathBuf,
        /// Why it is unclear.
        reason: String,
        /// A path for each data set.
        candidates: Vec<PathBuf>,
    },
    /// A file is not in a form that can be read.
    #[error("{}: {cause}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// What it is, or what happened to it.
        cause: Cause,
    },
}

impl FilesError {
    pub(crate) fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_owned();
        move |source| Self::Io { path, source }
    }
}

fn list(paths: &[PathBuf]) -> String {
    let paths = paths.iter().map(|path| path.display().to_string());
    paths.collect::<Vec<_>>().join(", ")
}
