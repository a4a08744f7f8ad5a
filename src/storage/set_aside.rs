//! The folders to which `--rejoin` and a self-repair move a node's files. Only the unusable files of a
//! self-repair are ever deleted, and a marker inside tells them apart.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_wal::durable::sync_directory;

use crate::storage::identity::{Identity, SET_ASIDE_PREFIX};
use crate::storage::marker::{Marker, Markers};

/// Where the files are collected. It gets its final name when the move is complete.
pub(crate) fn staging_folder(dir: &Path) -> PathBuf {
    dir.join(format!("{SET_ASIDE_PREFIX}unfinished"))
}

/// Makes the next start set the files aside. The cluster must have removed this directory.
///
/// An outdated directory is kept, because the leader may know only an old copy of it that has gone
/// another way. It takes the place of the one before it, or a disk that loses writes would fill up.
pub(crate) fn order(dir: &Path, markers: Markers) -> io::Result<()> {
    if markers.has(Marker::OUTDATED) {
        for folder in replaced_folders(dir)? {
            Marker::OUTDATED.remove(&folder)?;
        }
    }
    stage(dir, Marker::REPLACED)
}

/// Like [`order`], but the files are never deleted. A leader on old copies can have other entries with
/// the same terms and indexes, so its order does not prove that the cluster has their writes.
pub(crate) fn order_intact(dir: &Path) -> io::Result<()> {
    stage(dir, Marker::INTACT)
}

fn stage(dir: &Path, marker: Marker) -> io::Result<()> {
    let staging = staging_folder(dir);
    holdfast_wal::create_directory(&staging)?;
    marker.set(&staging)
}

/// Deletes what each [`order`] in this cluster has set aside. Returns the number of folders.
///
/// Those of a former cluster may be newer than the backup or the survivor that this one began with.
pub(crate) fn delete_replaced(dir: &Path, cluster_id: Option<[u8; 16]>) -> io::Result<usize> {
    let mut count = 0;
    for folder in replaced_folders(dir)? {
        // An interrupted deletion may have taken the identity.
        let is_own = |found: Option<Identity>| found.is_none_or(|it| it.cluster_id == cluster_id);
        if !is_kept(Markers::read(&folder)?) && Identity::load(&folder, None).is_ok_and(is_own) {
            delete(&folder)?;
            sync_directory(dir)?;
            count += 1;
        }
    }
    Ok(count)
}

/// Whether a folder with these markers has readable files, which stay after the repair.
pub(crate) const fn is_kept(markers: Markers) -> bool {
    markers.has(Marker::INTACT) || markers.has(Marker::OUTDATED)
}

fn replaced_folders(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    for entry in dir.read_dir()? {
        let entry = entry?;
        let (name, folder) = (entry.file_name(), entry.path());
        if name.to_string_lossy().starts_with(SET_ASIDE_PREFIX)
            && entry.file_type()?.is_dir()
            && folder != staging_folder(dir)
            && Marker::REPLACED.is_set(&folder)
        {
            folders.push(folder);
        }
    }
    Ok(folders)
}

/// The marker goes last, so that a later attempt finishes an interrupted one.
fn delete(folder: &Path) -> io::Result<()> {
    for entry in folder.read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if entry.path() != Marker::REPLACED.path(folder) {
            fs::remove_file(entry.path())?;
        }
    }
    sync_directory(folder)?;
    fs::remove_dir_all(folder)
}
