//! Writes, links and removes the files of a folder of volumes: that of the data directory, of the history, or
//! beside an export.
//!
//! A file gets its name only after it is synced and read back, since it may soon be the only copy of its entries.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::Path;

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;
use holdfast_metadata::SnapshotFields;
use holdfast_raft::VolumeFiles;
use holdfast_wal::durable::{self, Staged};
use holdfast_wal::{RemovedFile, uncached};

use crate::platform::allocator;
use crate::storage::snapshot::files::{self, remove_if_exists};

/// A file is synced at this interval, because a sync of the log waits behind pending writes to the same disk.
pub(super) const SYNC_INTERVAL_BYTES: usize = 1 << 20;
/// The extension of a file that is being written or received.
const UNFINISHED: &str = "tmp";

/// How Raft finds, checks and stores the volumes that it transfers.
pub(crate) const TRANSFER_FILES: VolumeFiles = VolumeFiles {
    path: |dir, name| Folder::of_directory(dir).path_of(VolumeName(name)),
    named_by: |snapshot| Ok(named_by_file(snapshot)?.iter().map(|it| it.0).collect()),
    check: |path, name| check(path, VolumeName(name)),
};

/// The volumes that the head of an RDB file names.
pub(crate) fn named_by_file(path: &Path) -> io::Result<Vec<VolumeName>> {
    let (file, mut fields) = (File::open(path)?, SnapshotFields::default());
    let size = file.metadata()?.len();
    fields
        .read_head(file, Some(size))
        .map_err(io::Error::other)?;
    Ok(fields.volumes())
}

/// The volumes that the files of a data directory name: its snapshots, their copies, and one that is arriving.
pub(super) fn named_in_directory(dir: &Path) -> io::Result<BTreeSet<VolumeName>> {
    let mut named = BTreeSet::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_file() {
            named.extend(named_by_file(&path).unwrap_or_default());
        }
    }
    // One may have been renamed meanwhile, and none may be left out for an error.
    for generation in files::list(dir)? {
        match named_by_file(&generation.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            names => named.extend(names?),
        }
    }
    Ok(named)
}

pub(crate) fn check(path: &Path, name: VolumeName) -> io::Result<()> {
    allocator::exempt(|| name.verify(&fs::read(path)?))
}

/// Succeeds if the folder has an intact file of this volume, which is then durable.
pub(crate) fn confirm(folder: &Folder, name: VolumeName) -> io::Result<()> {
    let path = folder.path_of(name);
    check(&path, name)?;
    durable::sync(&File::open(path)?)?;
    durable::sync_directory(folder.path())
}

pub(super) fn write(folder: &Folder, name: VolumeName, bytes: &[u8]) -> io::Result<()> {
    holdfast_wal::create_directory(folder.path())?;
    let unfinished = folder.path_of(name).with_extension(UNFINISHED);
    let write = || {
        // A crash may have left a link there.
        remove_if_exists(&unfinished)?;
        let staged = Staged::write_with(&unfinished, |file| fill(file, bytes))?;
        // Without the advice, the cached copy is checked.
        let _ = uncached::forget(&File::open(&unfinished)?, 0, bytes.len() as u64);
        check(&unfinished, name)?;
        Ok(staged.rename_to(&folder.path_of(name))?)
    };
    write().inspect_err(|_| drop(fs::remove_file(&unfinished)))
}

fn fill(file: &mut File, bytes: &[u8]) -> io::Result<()> {
    for (number, part) in bytes.chunks(SYNC_INTERVAL_BYTES).enumerate() {
        if number > 0 {
            file.sync_data()?;
        }
        file.write_all(part)?;
    }
    Ok(())
}

/// Reads a volume, and checks it.
///
/// # Errors
/// It is missing or damaged. The error has its path.
pub(crate) fn read(folder: &Folder, name: VolumeName) -> io::Result<Vec<u8>> {
    folder
        .read(name)
        .map_err(|error| with_path(folder, name, &error))
}

pub(crate) fn with_path(folder: &Folder, name: VolumeName, error: &io::Error) -> io::Error {
    let path = folder.path_of(name);
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Gives a folder the volume of another, checked before and after, and durable.
pub(crate) fn copy(source: &Folder, target: &Folder, name: VolumeName) -> io::Result<()> {
    write(target, name, &read(source, name)?)
}

/// Like [`copy`], by a hard link if that is possible. The caller syncs the folder.
pub(crate) fn link(source: &Folder, target: &Folder, name: VolumeName) -> io::Result<()> {
    let unfinished = target.path_of(name).with_extension(UNFINISHED);
    remove_if_exists(&unfinished)?;
    match fs::hard_link(source.path_of(name), &unfinished) {
        Ok(()) => fs::rename(unfinished, target.path_of(name)),
        Err(_) => copy(source, target, name),
    }
}

/// Removes names durably. The caller chooses how fast their blocks are freed.
pub(crate) fn unlink(folder: &Folder, names: &[VolumeName]) -> io::Result<Vec<RemovedFile>> {
    let paths = names.iter().map(|it| folder.path_of(*it));
    let removed: io::Result<_> = paths.map(|it| RemovedFile::new(&it)).collect();
    durable::sync_directory(folder.path())?;
    removed
}

/// Removes what a crash has left of files that were being written or received.
pub(crate) fn remove_unfinished(folder: &Folder) -> io::Result<()> {
    if !folder.path().is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(folder.path())? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == UNFINISHED) {
            remove_if_exists(&path)?;
        }
    }
    Ok(())
}
