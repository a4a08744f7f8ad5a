//! Tells Holdfast's own files in the data directory from everything else there.
//!
//! The directory may be the top of a volume, and may hold configuration, certificates, logs and
//! backups. Code that moves or changes the node's files takes its list from here.

use std::fs::DirEntry;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_files::Addresses;
use holdfast_metadata::Folder;
use holdfast_wal::archive::{self, HISTORY_DIRECTORY};

use crate::storage::history::{self, records};
use crate::storage::marker::Marker;
use crate::storage::snapshot::files;
use crate::storage::{clock_file, identity};

/// The Raft log's directory, within the data directory.
pub(crate) const LOG_DIRECTORY: &str = "wal";

/// The files that hold the node's current state, starting with the log's directory.
///
/// `log-archive-dir`, exports and files that an earlier recovery set aside are not part of that state.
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
    paths.extend(default_history(config));
    // The name alone could be that of another program's folder.
    let volumes = Folder::of_directory(dir);
    if volumes.list().is_ok_and(|it| !it.is_empty()) {
        paths.push(volumes.path().to_owned());
    }
    for entry in dir.read_dir()? {
        let entry = entry?;
        if entry.file_name().to_str().is_some_and(is_own_name) && !paths.contains(&entry.path()) {
            paths.push(entry.path());
        }
    }
    Ok(paths)
}

/// Removes the copies that starts have made of torn tails.
///
/// # Errors
/// An I/O error.
pub(crate) fn remove_torn_copies(dir: &Path) -> io::Result<()> {
    let log = dir.join(LOG_DIRECTORY);
    let entries = match log.read_dir() {
        // A simulated log has no directory.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry
            .file_name()
            .to_str()
            .is_some_and(holdfast_wal::is_torn_copy)
        {
            std::fs::remove_file(entry.path())?;
            holdfast_wal::durable::sync_directory(&log)?;
        }
    }
    Ok(())
}

/// The folder `history`, if it holds nothing but histories and is not a part of `log-archive-dir`.
fn default_history(config: &Config) -> Option<PathBuf> {
    let path = config.dir.join(HISTORY_DIRECTORY);
    let real = path.canonicalize().ok()?;
    let archive = history::archive_of(config).canonicalize();
    let is_archive =
        config.log_archive.dir.is_some() && archive.is_ok_and(|it| it.starts_with(real));
    let logs = archive::logs(&path).ok()?;
    let is_own = |entry: DirEntry| {
        let is_log = |id| archive::directory_of(&path, id) == entry.path();
        logs.iter().any(is_log)
            || entry
                .file_name()
                .to_string_lossy()
                .starts_with(history::LOST_PREFIX)
    };
    let is_all_own = path.read_dir().ok()?.flatten().all(is_own);
    (!is_archive && !logs.is_empty() && is_all_own).then_some(path)
}

fn is_own_name(name: &str) -> bool {
    identity::is_own_name(name)
        || name == Addresses::FILE_NAME
        || records::is_own_name(name)
        || clock_file::is_own_name(name)
        || super::users_file::is_own_name(name)
        || Marker::is_own_name(name)
        || files::is_own_name(name)
        || holdfast_raft::is_own_file(name)
}

/// Unlike `Path::exists`, this counts a dangling symbolic link.
fn exists(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}
