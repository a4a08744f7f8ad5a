//! The file `configured-users`: the users of this node's configuration, as the node last read them.
//! `client::acl::configured::Reading` defines its text.

use std::path::Path;
use std::{fs, io};

use holdfast_wal::durable;
use tracing::warn;

const NAME: &str = "configured-users";
const TEMPORARY: &str = "configured-users.tmp";

pub(super) fn is_own_name(name: &str) -> bool {
    [NAME, TEMPORARY].contains(&name)
}

/// The saved text. A node starts without it too, and then removes no user.
pub(crate) fn read(dir: &Path) -> Option<Vec<u8>> {
    let report = |error: &io::Error| {
        if error.kind() != io::ErrorKind::NotFound {
            warn!(%error, "cannot read `{NAME}`; if you have removed a user from the configuration, use ACL DELUSER");
        }
    };
    fs::read(dir.join(NAME)).inspect_err(report).ok()
}

/// Replaces the saved text durably, or logs why it cannot.
pub(crate) fn write(dir: &Path, text: &[u8]) {
    if let Err(error) = durable::replace(&dir.join(NAME), &dir.join(TEMPORARY), text) {
        warn!(%error, "cannot write `{NAME}`; the next start may miss an edit of the configured users");
    }
}
