//! The files in which a node remembers, for its next start, what it knows of users outside the log.

use std::path::Path;
use std::{fs, io};

use holdfast_wal::durable;
use tracing::warn;

const TEMPORARY_SUFFIX: &str = ".tmp";

/// A node starts without such a file too.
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

/// The default user's rules by the last `requirepass` that a member has lent, or nothing.
pub(crate) const LENT_PASSWORD: UsersFile = UsersFile {
    name: "lent-password",
    advice: "without `requirepass`, this node starts open",
};

pub(super) fn is_own_name(name: &str) -> bool {
    [CONFIGURED.name, LENT_PASSWORD.name]
        .contains(&name.strip_suffix(TEMPORARY_SUFFIX).unwrap_or(name))
}

impl UsersFile {
    /// The saved text.
    pub(crate) fn read(&self, dir: &Path) -> Option<Vec<u8>> {
        let Self { name, advice } = self;
        let report = |error: &io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                warn!(%error, "cannot read `{name}`; {advice}");
            }
        };
        fs::read(dir.join(name)).inspect_err(report).ok()
    }

    /// Replaces the saved text durably, or logs why it cannot.
    pub(crate) fn write(&self, dir: &Path, text: &[u8]) {
        let Self { name, advice } = self;
        let temporary = dir.join(format!("{name}{TEMPORARY_SUFFIX}"));
        if let Err(error) = durable::replace(&dir.join(name), &temporary, text) {
            warn!(%error, "cannot write `{name}`; {advice}");
        }
    }
}
