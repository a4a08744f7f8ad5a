//! Why a subcommand could not do its work. Damage in an input is a finding, not an error.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_engine::replay::ReplayError;
use holdfast_files::FilesError;

use super::memory_bound::Bytes;
use super::outcome::Outcome;
use super::report::{UNKNOWN, shown_path};

/// Why a command could not do its work.
#[derive(Debug, thiserror::Error)]
pub enum DoctorError {
    /// An I/O operation failed.
    #[error("cannot {doing} {}", shown_path(path))]
    Io {
        /// The operation, as a verb.
        doing: &'static str,
        /// The file that it was applied to.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The output path already exists.
    #[error(
        "{} exists; the doctor never overwrites a file, so choose another output",
        shown_path(path)
    )]
    OutputExists {
        /// The output.
        path: PathBuf,
    },
    /// The subcommand does not support this kind of input.
    #[error("{}: {what}", shown_path(path))]
    Unsupported {
        /// The input.
        path: PathBuf,
        /// What it is, or seems to be.
        what: String,
    },
    /// Reading has stopped at a record that may be a newer server's, or damaged.
    #[error("{}: {UNKNOWN}: {what}; `check` says more", shown_path(path))]
    Unknown {
        /// The input.
        path: PathBuf,
        /// The record and its position.
        what: String,
    },
    /// An option does not apply to this kind of input.
    #[error("{option} does not apply to {kind} ({})", shown_path(path))]
    WrongOption {
        /// The option.
        option: &'static str,
        /// The input.
        path: PathBuf,
        /// The kind of input.
        kind: &'static str,
    },
    /// The value of an option is invalid.
    #[error("{0}")]
    Usage(String),
    /// Two outputs have the same path.
    #[error("{} is given for two different outputs", shown_path(path))]
    SameOutput {
        /// The shared path.
        path: PathBuf,
    },
    /// Nothing of the input could be saved or read.
    #[error("{}: {what}", shown_path(path))]
    NothingDone {
        /// The input.
        path: PathBuf,
        /// The reason.
        what: String,
    },
    /// Keys that must be in memory at the same time do not fit.
    #[error("more than --memory {bytes_max} is needed: {what}")]
    MemoryExceeded {
        /// The memory limit.
        bytes_max: Bytes,
        /// What has to fit, and why.
        what: String,
    },
    /// The logged effects do not apply to the state being replayed.
    #[error("{0}")]
    Diverged(ReplayError),
    /// A signal stopped the work. Unfinished outputs are removed.
    #[error("interrupted; nothing was written")]
    Interrupted,
}

impl From<FilesError> for DoctorError {
    fn from(error: FilesError) -> Self {
        let (path, what) = match error {
            FilesError::Io { path, source } => return Self::io("read", &path)(source),
            FilesError::Nothing(path) => (path, "no append-only files found".to_owned()),
            FilesError::Unreadable { path, cause } => (path, cause.to_string()),
            FilesError::Ambiguous {
                dir,
                reason,
                candidates,
            } => {
                let lines = candidates
                    .iter()
                    .map(|path| format!("\n  {}", shown_path(path)));
                let lines: String = lines.collect();
                (
                    dir,
                    format!("{reason}; give the path of the one that you mean:{lines}"),
                )
            }
        };
        Self::Unsupported { path, what }
    }
}

impl DoctorError {
    /// Returns a closure that adds the operation and the path to an I/O error.
    pub fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Io {
            doing,
            path,
            source,
        }
    }

    /// The outcome that determines the exit status.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Unsupported { .. } => Outcome::Unsupported,
            Self::Unknown { .. } => Outcome::Damaged,
            Self::WrongOption { .. } | Self::Usage(_) | Self::SameOutput { .. } => {
                Outcome::WrongUsage
            }
            Self::Io { .. }
            | Self::OutputExists { .. }
            | Self::NothingDone { .. }
            | Self::MemoryExceeded { .. }
            | Self::Diverged(_)
            | Self::Interrupted => Outcome::NothingDone,
        }
    }

    /// The error and what caused it, in one line.
    #[must_use]
    pub fn with_causes(&self) -> String {
        let mut text = self.to_string();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text.push_str(": ");
            text.push_str(&error.to_string());
            cause = error.source();
        }
        text
    }
}
