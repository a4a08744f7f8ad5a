//! The files in which a node remembers, for its next start, what it knows of users outside the log.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::{fs, io};

use holdfast_wal::durable;
use tracing::{info, warn};

const TEMPORARY_SUFFIX: &str = ".tmp";

/// A node starts without such a file too.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct UsersFile {
    name: &'static str,
    /// What an operator should know if it is lost.
    advice: &'static str,
}

/// The users of this node's configuration, as the node last read them: a `client::acl::configured::Reading`.
pub(crate) const CONFIGURED: UsersFile = UsersFile {
    name: "configured-users",
    advice: "a start may miss an edit of the configured users; if you remove one, use ACL DELUSER",
};

/// The last `requirepass` that a member has lent, or nothing: a `client::acl::shared_password::LentPassword`.
pub(crate) const LENT_PASSWORD: UsersFile = UsersFile {
    name: "lent-password",
    advice: "without `requirepass`, this node starts open",
};

pub(super) fn is_own_name(name: &str) -> bool {
    [CONFIGURED.name, LENT_PASSWORD.name].contains(&name.trim_suffix(TEMPORARY_SUFFIX))
}

impl UsersFile {
    /// The saved text, or nothing and a warning if it cannot be read.
    pub(crate) fn read(&self, dir: &Path) -> Option<Vec<u8>> {
        let Self { name, advice } = self;
        self.try_read(dir)
            .inspect_err(|error| warn!(%error, "cannot read `{name}`; {advice}"))
            .ok()?
    }

    /// The saved text, if the file exists.
    pub(crate) fn try_read(&self, dir: &Path) -> io::Result<Option<Vec<u8>>> {
        match fs::read(dir.join(self.name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    fn write(&self, dir: &Path, text: &[u8]) -> Result<(), durable::WriteError> {
        let temporary = dir.join(format!("{}{TEMPORARY_SUFFIX}", self.name));
        durable::replace(&dir.join(self.name), &temporary, text)
    }
}

/// Writes these files on the file thread, and keeps each text that it could not write.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writer {
    unsaved: Arc<Mutex<BTreeMap<UsersFile, Vec<u8>>>>,
}

impl Writer {
    /// Replaces the saved text durably, or logs why it cannot yet.
    pub(crate) fn write(&self, file: UsersFile, dir: &Path, text: &[u8]) {
        self.unsaved().remove(&file);
        if let Err(error) = file.write(dir, text) {
            let UsersFile { name, advice } = file;
            warn!(%error, "cannot write `{name}`; until a retry succeeds, {advice}");
            self.unsaved().insert(file, text.to_vec());
        }
    }

    /// Repeats the writes that have failed.
    pub(crate) fn retry(&self, dir: &Path) {
        self.unsaved().retain(|file, text| {
            let written = file.write(dir, text);
            written
                .inspect(|()| info!("wrote `{}`", file.name))
                .is_err()
        });
    }

    fn unsaved(&self) -> MutexGuard<'_, BTreeMap<UsersFile, Vec<u8>>> {
        self.unsaved.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
