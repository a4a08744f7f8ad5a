//! Why a stream was not archived or read to its end.

use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::report::shown_path;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;

#[derive(Debug, thiserror::Error)]
pub(crate) enum JournalError {
    /// The stream and the archive disagree, or the server refuses a command.
    #[error("{0}")]
    Refused(String),
    /// A ledger's entries are lost, changed or unreadable.
    #[error("{0}")]
    Damaged(String),
    /// What was read is out of date. A new attempt may succeed.
    #[error(
        "another client changed the stream or its archive position during this run; run the command again"
    )]
    Changed,
    #[error("a reply is too large")]
    TooLarge,
    /// The server is unavailable.
    #[error("{0}")]
    Outage(String),
    #[error("interrupted; the command is safe to run again")]
    Interrupted,
    #[error("{0}")]
    Store(BackupError),
}

impl JournalError {
    pub(crate) fn malformed() -> Self {
        Self::Refused("the server's reply has an unexpected form".to_owned())
    }

    pub(super) fn no_archive(store: &dyn Store) -> Self {
        let location = shown_path(store.location());
        Self::Refused(format!("there is no journal archive at {location}"))
    }

    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            Self::Damaged(_)
            | Self::Store(BackupError::Missing { .. } | BackupError::Damaged { .. }) => {
                Outcome::Damaged
            }
            Self::Store(BackupError::Doctor(error)) => error.outcome(),
            _ => Outcome::NothingDone,
        }
    }
}

impl From<BackupError> for JournalError {
    fn from(error: BackupError) -> Self {
        match error {
            BackupError::Doctor(DoctorError::Interrupted) => Self::Interrupted,
            error => Self::Store(error),
        }
    }
}

impl From<DoctorError> for JournalError {
    fn from(error: DoctorError) -> Self {
        BackupError::Doctor(error).into()
    }
}
