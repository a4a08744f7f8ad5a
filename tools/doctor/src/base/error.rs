//! Why a subcommand could not do its work. Damage in an input is a finding, not an error.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_engine::replay::ReplayError;
use holdfast_files::FilesError;

use super::memory_bound::Bytes;
use super::outcome::Outcome;
use super::report::shown_path;

/// Why a command could not do its work.
#[derive(Debug, thiserror::Error)]
pub enum DoctorError {
    /// The operating system refused.
    #[error("cannot {doing} {}", shown_path(path))]
    Io {
        /// What was being done.
        doing: &'static str,
        /// To which file.
        path: PathBuf,
        /// Why not.
        #[source]
        source: io::Error,
    },
    /// An output would replace something.
    #[error(
        "{} exists; the doctor never overwrites a file, so choose another output",
        shown_path(path)
    )]
    OutputExists {
        /// The output.
        path: PathBuf,
    },
    /// The input is of no kind that the command takes.
    #[error("{}: {what}", shown_path(path))]
    Unsupported {
        /// The input.
        path: PathBuf,
        /// What it is, or seems to be.
        what: String,
    },
    /// An option was given that is not for such an input.
    #[error("{option} does not apply to {kind}, which {} is", shown_path(path))]
    WrongOption {
        /// The option.
        option: &'static str,
        /// The input.
        path: PathBuf,
        /// What that is.
        kind: &'static str,
    },
    /// The value of an option is invalid.
    #[error("{0}")]
    Usage(String),
    /// Two outputs would be one file.
    #[error("{} is given for two different outputs", shown_path(path))]
    SameOutput {
        /// Its name.
        path: PathBuf,
    },
    /// Nothing of the input could be saved or read.
    #[error("{}: {what}", shown_path(path))]
    NothingDone {
        /// The input.
        path: PathBuf,
        /// Why.
        what: String,
    },
    /// Keys that must be in memory at the same time do not fit.
    #[error("more than --memory {bytes_max} is needed: {what}")]
    MemoryExceeded {
        /// What they may take.
        bytes_max: Bytes,
        /// Why they must.
        what: String,
    },
    /// The effects in a log are not those of the state that they were executed on.
    #[error("{0}")]
    Diverged(ReplayError),
    /// The user wishes to stop. What was being written is gone.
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
    /// An error of the operating system, with its place.
    pub fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Io {
            doing,
            path,
            source,
        }
    }

    /// What the program's exit status is to say.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Unsupported { .. } => Outcome::Unsupported,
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
