//! The errors of a RESTORE in pieces.

use thiserror::Error;

use super::CommandError;

/// Why a step of an upload is refused.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum UploadError {
    #[error("NOUPLOAD the earlier pieces are gone; begin again")]
    Unknown,
    #[error("ERR this key has an upload with that id already")]
    Exists,
    #[error("ERR the pieces do not add up to that length")]
    Length,
}

impl From<UploadError> for CommandError {
    fn from(error: UploadError) -> Self {
        Self::from_text(error)
    }
}
