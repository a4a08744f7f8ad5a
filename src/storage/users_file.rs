//! The file in which a node remembers the lent password for its next start: the JSON of a
//! `client::acl::shared_password::LentPassword`, or nothing.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use holdfast_wal::durable;
use tracing::{info, warn};

const NAME: &str = "lent-password";
/// Release 0.8.0 compares its configured users with this file, so it stays while that can return.
const RETIRED: &str = "configured-users";
const TEMPORARY_SUFFIX: &str = ".tmp";

pub(super) fn is_own_name(name: &str) -> bool {
    [NAME, RETIRED].contains(&name.trim_suffix(TEMPORARY_SUFFIX))
}

/// The saved text, if the file exists.
pub(crate) fn read(dir: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(dir.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

/// Removes the password hashes that an earlier release has left.
pub(crate) fn remove_retired(dir: &Path) {
    if let Err(error) = fs::remove_file(dir.join(RETIRED))
        && error.kind() != io::ErrorKind::NotFound
    {
        warn!(%error, "cannot remove `{RETIRED}`");
    }
}

/// Writes the file on the file thread, and keeps a text that it could not write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writer {
    unsaved: Arc<Mutex<Option<Vec<u8>>>>,
}

impl Writer {
    /// Replaces the saved text durably, or logs why it cannot yet.
    pub(crate) fn write(&self, dir: &Path, text: Vec<u8>) {
        let written = replace(dir, &text).inspect_err(|error| {
            warn!(%error, "cannot write `{NAME}`; until a retry succeeds, this node starts open without `requirepass`");
        });
        *self.unsaved() = written.is_err().then_some(text);
    }

    /// Repeats a write that has failed.
    pub(crate) fn retry(&self, dir: &Path) {
        if self
            .unsaved()
            .take_if(|text| replace(dir, text).is_ok())
            .is_some()
        {
            info!("wrote `{NAME}`");
        }
    }

    fn unsaved(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn replace(dir: &Path, text: &[u8]) -> Result<(), durable::WriteError> {
    let temporary = dir.join(format!("{NAME}{TEMPORARY_SUFFIX}"));
    durable::replace(&dir.join(NAME), &temporary, text)
}
