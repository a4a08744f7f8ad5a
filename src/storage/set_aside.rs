//! The folders to which `--rejoin` and a self-repair move a node's files. Only those of a self-repair
//! are ever deleted, and a marker inside tells them apart.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use holdfast_wal::durable::sync_directory;

use crate::storage::identity::{self, SET_ASIDE_PREFIX};
use crate::storage::marker::{Marker, Markers};
use crate::storage::snapshot::files::remove_if_exists;

/// Where the files are collected. It gets its final name when the move is complete.
pub(crate) fn staging_folder(dir: &Path) -> PathBuf {
    dir.join(format!("{SET_ASIDE_PREFIX}unfinished"))
}

/// Makes the next start set the files aside. The cluster must have removed this directory.
pub(crate) fn order(dir: &Path) -> io::Result<()> {
    let staging = staging_folder(dir);
    holdfast_wal::create_directory(&staging)?;
    Marker::REPLACED.set(&staging)
}

/// The folders that have their final names, oldest first.
pub(crate) fn folders(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut folders = Vec::new();
    for entry in dir.read_dir()? {
        let entry = entry?;
        let (name, folder) = (entry.file_name(), entry.path());
        if name.to_string_lossy().starts_with(SET_ASIDE_PREFIX)
            && folder.is_dir()
            && folder != staging_folder(dir)
        {
            folders.push(folder);
        }
    }
    folders.sort();
    Ok(folders)
}

/// Whether a self-repair has made a folder with these markers.
pub(crate) const fn is_of_repair(markers: Markers) -> bool {
    markers.has(Marker::REPLACED) || markers.has(Marker::INTACT)
}

/// Deletes a self-repair's folder. The identity goes first and the markers last, so that a later
/// attempt recognizes an interrupted one.
pub(crate) fn delete(folder: &Path) -> io::Result<()> {
    remove_if_exists(&identity::path(folder))?;
    sync_directory(folder)?;
    let markers = [Marker::REPLACED, Marker::INTACT].map(|it| it.path(folder));
    for entry in folder.read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else if !markers.contains(&entry.path()) {
            fs::remove_file(entry.path())?;
        }
    }
    sync_directory(folder)?;
    fs::remove_dir_all(folder)?;
    sync_directory(holdfast_wal::durable::directory_of(folder))
}
