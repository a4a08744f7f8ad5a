//! Why an operation on a backup failed, sorted by what the caller can do about it.

use std::io;
use std::path::{Path, PathBuf};

use crate::base::error::DoctorError;
use crate::base::report::shown_path;

const WRONG_KEY: &str = "no given key decrypts this object; add the key that it was encrypted to, or a recovery key, to the key file";
const IMPORTING: &str =
    "the node has not finished its import or restore; the backup begins after that";

/// Why an operation on a backup failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    /// An object does not exist. A concurrent run may have merged or expired it.
    #[error("{} is missing", shown_path(path))]
    Missing { path: PathBuf },
    /// An object is truncated or corrupt.
    #[error("{} is damaged: {what}", shown_path(path))]
    Damaged { path: PathBuf, what: String },
    /// An object is encrypted to other keys. It must never be treated as damaged.
    #[error("{}: {WRONG_KEY}", shown_path(path))]
    WrongKey { path: PathBuf },
    /// A concurrent run replaced an object.
    #[error("{} was changed by another run", shown_path(path))]
    Conflict { path: PathBuf },
    /// The backup does not accept this log, these keys or these credentials. Trying again does not help.
    #[error("{}: {what}", shown_path(path))]
    Refused { path: PathBuf, what: String },
    /// The log and the backup have different entries.
    #[error("{}: {what}", shown_path(path))]
    Diverged { path: PathBuf, what: String },
    /// The node has not finished its first import, and the backup has not begun.
    #[error("{}: {IMPORTING}", shown_path(path))]
    Importing { path: PathBuf },
    /// Any other failure, such as an outage of the store.
    #[error("{}", .0.with_causes())]
    Doctor(DoctorError),
}

impl BackupError {
    /// Wraps an I/O or network error with the operation and path.
    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let error = DoctorError::io(doing, path);
        move |source| Self::Doctor(error(source))
    }

    /// Whether a concurrent run can be the cause, so that a fresh listing may help.
    pub(crate) fn is_race(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Conflict { .. })
    }

    /// Whether the file or object is missing or damaged.
    pub(crate) fn is_loss(&self) -> bool {
        matches!(self, Self::Missing { .. } | Self::Damaged { .. })
    }

    /// Whether the store works, but denies this request, as S3 does for an object in cold storage.
    pub(crate) fn is_denied(&self) -> bool {
        matches!(self, Self::Doctor(DoctorError::Io { source, .. }) if source.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Whether the store works, but this object is damaged, denied or encrypted to other keys.
    pub(crate) fn is_unreadable(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::WrongKey { .. }) || self.is_denied()
    }

    /// Whether work on other objects must end too.
    pub(crate) const fn ends_all_work(&self) -> bool {
        matches!(
            self,
            Self::Refused { .. } | Self::Doctor(DoctorError::Interrupted)
        )
    }

    /// Passes this error through a reader or writer. `of_stream` gets it back.
    pub(super) fn into_io(self) -> io::Error {
        io::Error::other(self)
    }

    /// The error that `into_io` wrapped. Any other is the decoder's, and means damage.
    pub(crate) fn of_stream(path: PathBuf, error: io::Error) -> Self {
        error.downcast().unwrap_or_else(|error: io::Error| {
            let what = match error.kind() {
                io::ErrorKind::UnexpectedEof => "it is truncated".to_owned(),
                _ => error.to_string(),
            };
            Self::Damaged { path, what }
        })
    }
}

impl From<DoctorError> for BackupError {
    fn from(error: DoctorError) -> Self {
        Self::Doctor(error)
    }
}

impl From<BackupError> for DoctorError {
    fn from(error: BackupError) -> Self {
        let (path, what) = match error {
            BackupError::Doctor(error) => return error,
            BackupError::Missing { path } => (path, "the object is missing".to_owned()),
            BackupError::Damaged { path, what } => (path, format!("the object is damaged: {what}")),
            BackupError::Conflict { path } => (path, "another run keeps changing it".to_owned()),
            BackupError::WrongKey { path } => (path, WRONG_KEY.to_owned()),
            BackupError::Refused { path, what } | BackupError::Diverged { path, what } => {
                (path, what)
            }
            BackupError::Importing { path } => (path, IMPORTING.to_owned()),
        };
        Self::NothingDone { path, what }
    }
}
