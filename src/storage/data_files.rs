//! Tells Holdfast's own files in the data directory from everything else there.
//!
//! The directory may be the top of a volume, and may hold configuration, certificates, logs and
//! backups. Code that moves or changes the node's files takes its list from here.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_config::Config;

use crate::storage::identity;
use crate::storage::marker::Marker;
use crate::storage::snapshot::files;

/// The Raft log's directory, within the data directory.
pub(crate) const LOG_DIRECTORY: &str = "wal";

/// The files that hold the node's current state, starting with the log's directory.
///
/// The archive, exports and files that an earlier recovery set aside are not part of that state.
///
/// # Errors
/// The directory cannot be listed.
pub(crate) fn list(config: &Config) -> io::Result<Vec<PathBuf>> {
    let dir = &config.dir;
    let mut paths = vec![dir.join(LOG_DIRECTORY)];
    // Before the snapshots: a damaged one is recognized only as a hard link to them.
    if files::is_own_dump(dir, &config.dump_file) {
        paths.push(dir.join(&config.dump_file));
    }
    paths.retain(|path| exists(path));
    for entry in dir.read_dir()? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_own_name) && !paths.contains(&entry.path()) {
            paths.push(entry.path());
        }
    }
    Ok(paths)
}

fn is_own_name(name: &str) -> bool {
    identity::is_own_name(name)
        || Marker::is_own_name(name)
        || files::is_own_name(name)
        || holdfast_raft::is_incoming_snapshot(name)
        || holdfast_raft::is_election_timeout_record(name)
}

/// Unlike `Path::exists`, this counts a dangling symbolic link.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}
