//! `--rejoin`: moves the node's files into a `set-aside-<time>` folder, so that it can join its
//! cluster as a new member.
//!
//! Files are first collected in a staging folder, which gets its final name last. While that folder
//! holds anything, the data directory is incomplete: only another `--rejoin` may start on it, and
//! that finishes the move. Nothing is deleted. A self-repair moves the files in the same way, and any
//! start finishes that.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use holdfast_config::Config;
use holdfast_wal::durable::sync_directory;
use tracing::{error, warn};

use super::ServerError;
use crate::storage::data_files;
use crate::storage::identity::{self, Identity, IdentityError, SET_ASIDE_PREFIX, failed};
use crate::storage::marker::Marker;
use crate::storage::set_aside::{is_kept, is_ordered, staging_folder};

/// Sets the node's files aside, unless the previous start did so.
///
/// # Errors
/// The directory belongs to another server, or a file cannot be moved.
pub(super) fn run(config: &Config) -> Result<(), ServerError> {
    let dir = &config.dir;
    let is_resumed = staging_folder(dir).exists();
    match Identity::load(dir, config.node_id) {
        // The node may be a member again. If the option were left in the service files of a quorum,
        // a restart would lose all data.
        Ok(Some(_)) if Marker::REJOINED.is_set(dir) && !is_resumed => {
            warn!(
                "--rejoin is ignored because the previous start also had it; to set the data aside \
                 again, start once without it"
            );
            return Ok(());
        }
        // An unreadable identity is damage like any other.
        Ok(_) | Err(_) => {}
    }
    if config.once.force_new_cluster {
        let reason = "--force-new-cluster needs the data that --rejoin would set aside; start with only one of them";
        return Err(ServerError::Cluster(reason.to_owned()));
    }
    let paths = files_to_move(config)?;
    if paths.is_empty() && !is_resumed {
        identity::refuse_foreign_data(dir)?;
        return Marker::REJOINED.set(dir).map_err(ServerError::Directory);
    }
    let aside = set_aside(dir, &paths)?;
    let id = config.node_id.unwrap_or(identity::DEFAULT_NODE_ID);
    warn!(
        aside = %aside.display(),
        "this node's files were set aside; run RAFT REPLACE {id} with this node's address on the leader, or RAFT ADD if the node was removed"
    );
    Ok(())
}

/// Sets the node's files aside if a self-repair has removed them from the cluster. The data then
/// comes from the cluster, and not from a leftover `--import`.
///
/// # Errors
/// A file cannot be moved.
pub(super) fn continue_repair(config: &mut Config) -> Result<(), ServerError> {
    let dir = &config.dir;
    if !is_ordered(dir) {
        return Ok(());
    }
    let marked = Marker::REPLACEMENT.set(dir);
    marked.map_err(ServerError::Directory)?;
    let aside = set_aside(dir, &files_to_move(config)?)?;
    if is_kept(&aside) {
        error!(
            aside = %aside.display(),
            "ALARM: this node's files were set aside because they do not match its cluster; they are \
             intact, and are kept; if nodes were started on old copies, these files may have the only copy of \
             acknowledged writes (\"Old copies\" in docs/runbooks/dead-node.md); otherwise delete that folder"
        );
    } else {
        warn!(aside = %aside.display(), "this node's files were set aside, and are deleted once it is repaired");
    }
    if config.once.import.take().is_some() {
        warn!("--import is ignored because this node gets its data from its cluster");
        config.import_time = None;
    }
    Ok(())
}

/// Refuses a start without `--rejoin` on a directory that an interrupted `--rejoin` left
/// incomplete.
///
/// # Errors
/// `UnfinishedRejoin`, or the staging folder cannot be inspected.
pub(super) fn refuse_unfinished(dir: &Path) -> Result<(), ServerError> {
    let staging = staging_folder(dir);
    if !staging.exists() {
        return Ok(());
    }
    // It is empty if no file was moved yet.
    fs::remove_dir(&staging).map_err(|error| match error.kind() {
        ErrorKind::DirectoryNotEmpty => ServerError::UnfinishedRejoin(dir.to_owned()),
        _ => failed("remove", &staging)(error).into(),
    })
}

/// All of the node's files, except the markers that describe the emptied directory.
fn files_to_move(config: &Config) -> Result<Vec<PathBuf>, IdentityError> {
    let kept = [Marker::REJOINED, Marker::REPLACEMENT].map(|it| it.path(&config.dir));
    let mut paths = data_files::list(config).map_err(failed("list", &config.dir))?;
    paths.retain(|path| !kept.contains(path));
    Ok(paths)
}

fn set_aside(dir: &Path, paths: &[PathBuf]) -> Result<PathBuf, IdentityError> {
    let staging = staging_folder(dir);
    holdfast_wal::create_directory(&staging).map_err(failed("create", &staging))?;
    for path in paths {
        let name = path.file_name().unwrap_or_default();
        fs::rename(path, staging.join(name)).map_err(failed("move", path))?;
    }
    sync(&staging)?;
    sync(dir)?;
    Marker::REJOINED.set(dir).map_err(failed("write to", dir))?;
    let aside = (crate::platform::clock::wall_ms()..)
        .map(|time_ms| dir.join(format!("{SET_ASIDE_PREFIX}{time_ms}")))
        .find(|name| !name.exists())
        .expect("a directory holds finitely many names");
    fs::rename(&staging, &aside).map_err(failed("rename", &staging))?;
    sync(dir)?;
    Ok(aside)
}

fn sync(dir: &Path) -> Result<(), IdentityError> {
    sync_directory(dir).map_err(failed("sync", dir))
}
