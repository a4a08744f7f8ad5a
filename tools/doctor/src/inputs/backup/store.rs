//! `Store`: the named objects of a backup or a journal archive, in a directory or in an S3 bucket.
//!
//! An object appears under its name only when it is complete and durable.

mod encrypted;
mod local;
mod s3;
mod s3_credentials;
mod s3_retry;
mod s3_settings;

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::error::BackupError;
use super::keys::Keys;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;

const S3_SCHEME: &str = "s3://";
pub(crate) const ENCRYPTED_SUFFIX: &str = ".age";
/// The root object of a journal archive.
pub(crate) const JOURNAL_ROOT_NAME: &str = "holdfast-journal";

/// How to open a store.
#[derive(Clone, Debug)]
pub(crate) struct Access {
    /// `None` for a backup that is not encrypted.
    pub(crate) key_file: Option<PathBuf>,
    /// Further public keys for new objects.
    pub(crate) recipients: Vec<String>,
    /// Whether all requests to S3 wait for an outage to end. Otherwise the caller retries, and only
    /// the parts of a large object wait.
    pub(crate) outlasts_outages: bool,
    /// Ends such a wait.
    pub(crate) interrupt: Interrupt,
}

/// An object in a listing.
pub(crate) struct Listed {
    /// Its name within the folder.
    pub(crate) name: String,
    pub(crate) bytes: u64,
}

/// Identifies the contents of a small object, for `Store::swap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version(Vec<u8>);

/// To whom an object is encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipients {
    /// To exactly those of new objects.
    Current,
    /// To others, or it does not say.
    Other,
}

/// Where a backup is kept. Names are relative to its root, such as `log/...`.
pub(crate) trait Store: Send + Sync {
    /// The root, as the user gave it.
    fn location(&self) -> &Path;

    /// The objects directly in a folder, in any order.
    fn list(&self, folder: &str) -> Result<Vec<Listed>, BackupError>;

    /// Like `list`, with both encrypted and plain objects, under their real names.
    fn list_as_stored(&self, folder: &str) -> Result<Vec<Listed>, BackupError> {
        self.list(folder)
    }

    /// The names of the folders directly in a folder, in any order.
    fn folders(&self, folder: &str) -> Result<Vec<String>, BackupError>;

    /// The keys, if it encrypts.
    fn keys(&self) -> Option<&Keys> {
        None
    }

    /// Streams an object. The reader's errors are for `BackupError::of_stream`.
    fn open(&self, name: &str) -> Result<Box<dyn Read + '_>, BackupError>;

    /// Like `open`, and tells whether the object follows the keys.
    fn open_with_recipients(
        &self,
        name: &str,
    ) -> Result<(Box<dyn Read + '_>, Recipients), BackupError> {
        Ok((self.open(name)?, Recipients::Current))
    }

    /// Writes or replaces an object of about `bytes` bytes, in bounded memory. If `content` fails,
    /// nothing is written.
    fn put(&self, name: &str, content: &mut dyn Read, bytes: u64) -> Result<(), BackupError>;

    /// Writes an object only if it is absent. Otherwise fails with `Conflict`.
    fn create(&self, name: &str, content: Vec<u8>) -> Result<(), BackupError>;

    /// Makes an object's name durable, even if its writer was killed before it could.
    fn sync(&self, _name: &str) -> Result<(), BackupError> {
        Ok(())
    }

    /// Reads a small object, if it exists.
    fn get(&self, name: &str) -> Result<Option<(Vec<u8>, Version)>, BackupError>;

    /// Writes a small object if it is still at version `old`, or still absent for `None`.
    /// Otherwise fails with `Conflict`.
    fn swap(&self, name: &str, old: Option<&Version>, new: &[u8]) -> Result<Version, BackupError>;

    /// Removes objects. An absent one is no error.
    fn delete(&self, names: &[String]) -> Result<(), BackupError>;

    /// Removes what interrupted writes left behind, and returns their count. A store that cannot
    /// tell whether the writer still runs asks `is_needless` with the object's name.
    fn clear_leftovers(&self, is_needless: &dyn Fn(&str) -> bool) -> Result<u64, BackupError>;

    /// An object's path or URL, for messages.
    fn path_of(&self, name: &str) -> PathBuf {
        self.location().join(name)
    }
}

/// Whether a location is an S3 URL.
pub(crate) fn is_s3(location: &Path) -> bool {
    let bytes = location.as_os_str().as_encoded_bytes();
    bytes.starts_with(S3_SCHEME.as_bytes())
}

/// Opens a directory or an S3 URL without touching it.
pub(crate) fn open(location: &Path, access: &Access) -> Result<Arc<dyn Store>, DoctorError> {
    let inner = open_plain(location, access)?;
    let Some(key_file) = &access.key_file else {
        return Ok(inner.into());
    };
    let keys = Keys::load(key_file, &access.recipients)?;
    Ok(Arc::new(encrypted::EncryptedStore { inner, keys }))
}

/// Like `open`, for the objects as they are stored.
pub(crate) fn open_plain(location: &Path, access: &Access) -> Result<Box<dyn Store>, DoctorError> {
    let text = location.to_string_lossy();
    match text.split_once("://") {
        Some((_, rest)) if is_s3(location) => {
            Ok(Box::new(s3::S3Store::new(location, rest, access)?))
        }
        // The rest of such a URL may hold a password.
        Some((scheme, _)) if !scheme.contains('/') => Err(DoctorError::Unsupported {
            path: format!("{scheme}://").into(),
            what: "expected a directory or s3://bucket/prefix".to_owned(),
        }),
        _ => Ok(Box::new(local::LocalStore::new(location))),
    }
}
