//! Names, lists and removes the snapshot files of a data directory.
//!
//! | name | contents |
//! |---|---|
//! | `snapshot-<last index, 20 digits>.rdb` | a verified snapshot |
//! | `snapshot.tmp` | a snapshot being written; removed after a crash |
//! | `dbfilename` | a copy of the newest snapshot, for backup tools |
//!
//! Every file is written, synced and renamed, and then the directory is synced.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_raft::{ClusterId, SnapshotPosition};
use holdfast_wal::RemovedFile;
use holdfast_wal::durable::{Staged, sync_directory};
use tracing::warn;

use super::position::LogPosition;
use super::{InstallError, dump};
use crate::storage::identity::Owner;

const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".rdb";
const TEMPORARY: &str = "snapshot.tmp";
const LINK: &str = "snapshot-link.tmp";
const IMAGE: &str = "image.tmp";
/// The image of a Redis primary that is being loaded.
pub(crate) const PRIMARY_IMAGE: &str = "primary-image";
/// The prefix of the files that a Redis primary's image is downloaded to.
pub(crate) const PRIMARY_IMAGE_PREFIX: &str = "primary-image.tmp-";
/// The folder that a backup is restored into for `--import`.
pub(crate) const IMPORT_FOLDER: &str = "import.tmp";

/// One snapshot of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Generation {
    /// The index of the snapshot's last entry, taken from the file name.
    pub(crate) index: u64,
    /// The snapshot's file.
    pub(crate) path: PathBuf,
}

/// The file that a snapshot is written to.
pub(crate) fn temporary(dir: &Path) -> PathBuf {
    dir.join(TEMPORARY)
}

/// The file that becomes the dump.
pub(crate) fn staged_dump(dir: &Path) -> PathBuf {
    dir.join(LINK)
}

/// The file of the snapshot that ends with this entry.
pub(crate) fn path_of(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{index:020}{SUFFIX}"))
}

/// The snapshots of a directory, the newest first.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn list(dir: &Path) -> io::Result<Vec<Generation>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str());
        if let Some(index) = name.and_then(index_of) {
            found.push(Generation { index, path });
        }
    }
    found.sort_unstable_by(|one, two| two.cmp(one));
    Ok(found)
}

/// The index in a snapshot's name. Only the exact spelling of `path_of` matches:
/// `snapshot-20250101.rdb` is an operator's backup.
fn index_of(name: &str) -> Option<u64> {
    let digits = name.strip_circumfix(PREFIX, SUFFIX)?;
    let index = digits.parse().ok()?;
    (format!("{index:020}") == digits).then_some(index)
}

/// Whether a file in the data directory is a snapshot or an image, finished or not, judged by its
/// name.
pub(crate) fn is_own_name(name: &str) -> bool {
    [TEMPORARY, LINK, IMAGE, PRIMARY_IMAGE, IMPORT_FOLDER].contains(&name)
        || name.starts_with(PRIMARY_IMAGE_PREFIX)
        || index_of(name).is_some()
}

/// Whether Holdfast wrote the file that `dbfilename` names.
pub(crate) fn is_own_dump(dir: &Path, name: &str) -> bool {
    let dump = dir.join(name);
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let is_linked = |snapshot: &Generation| inode(&snapshot.path) == inode(&dump);
    dump.is_file()
        && (read_position(&dump).is_ok()
            || LogPosition::is_image(&dump)
            || list(dir).is_ok_and(|snapshots| snapshots.iter().any(is_linked)))
}

/// Removes partly written files.
///
/// # Errors
/// A file cannot be removed.
pub(crate) fn remove_temporaries(dir: &Path) -> io::Result<()> {
    for name in [TEMPORARY, LINK, IMAGE] {
        remove_if_exists(&dir.join(name))?;
    }
    if dir.join(IMPORT_FOLDER).exists() {
        fs::remove_dir_all(dir.join(IMPORT_FOLDER))?;
    }
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name.to_string_lossy().starts_with(PRIMARY_IMAGE_PREFIX) {
            remove_if_exists(&dir.join(name))?;
        }
    }
    Ok(())
}

pub(crate) fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Renames the synced and verified temporary file to its final name.
///
/// # Errors
/// An I/O error. The file may have been renamed, but nothing depends on it yet.
pub(crate) fn publish(dir: &Path, index: u64) -> io::Result<Generation> {
    let path = path_of(dir, index);
    fs::rename(temporary(dir), &path)?;
    sync_directory(dir)?;
    Ok(Generation { index, path })
}

/// Checks that a file is this cluster's snapshot at `position`, as a transferred snapshot must be.
///
/// # Errors
/// The file belongs to another cluster or position, or cannot be read.
pub(crate) fn check_position(
    path: &Path,
    cluster: ClusterId,
    position: &SnapshotPosition,
) -> Result<(), InstallError> {
    let stored = read_position(path)?;
    if (stored.log_id, stored.hash_seed) != (cluster.id, cluster.seed) {
        return Err(InstallError::OtherLog);
    }
    if (stored.position.term, stored.position.index) != (position.term, position.index) {
        return Err(InstallError::Field("hf-position"));
    }
    Ok(())
}

/// Renames a snapshot that was received from the leader and read completely.
///
/// # Errors
/// An I/O error.
pub(crate) fn adopt(dir: &Path, received: &Path, index: u64) -> io::Result<Generation> {
    let path = path_of(dir, index);
    fs::rename(received, &path)?;
    sync_directory(dir)?;
    Ok(Generation { index, path })
}

/// Restores the newest snapshot's indexed name if only its dump is left.
///
/// # Errors
/// An I/O error.
pub(crate) fn restore_from_dump(dir: &Path, dump: &str, owner: Owner) -> io::Result<()> {
    let dump = dir.join(dump);
    let Ok(stored) = read_position(&dump) else {
        return Ok(()); // The file is missing, or is not a snapshot.
    };
    let index = stored.position.index;
    let is_present = list(dir)?
        .first()
        .is_some_and(|newest| newest.index >= index);
    if is_present || !owner.has_name(stored.log_id) {
        return Ok(());
    }
    let indexed = path_of(dir, index);
    warn!(missing = %indexed.display(), found = %dump.display(), "restoring the newest snapshot from the file that `dbfilename` names");
    fs::hard_link(&dump, &indexed)?;
    sync_directory(dir)
}

/// Renames the snapshots after `kept_index`, and their dump, to `*.lost-N`. A new log
/// that starts there would contradict them.
///
/// # Errors
/// An I/O error.
pub(crate) fn set_aside_newer(dir: &Path, kept_index: u64, dump: &str) -> io::Result<()> {
    let dump = dir.join(dump);
    let is_newer = read_position(&dump).is_ok_and(|stored| stored.position.index > kept_index);
    let newer = list(dir)?.into_iter().filter(|one| one.index > kept_index);
    for path in is_newer
        .then_some(dump)
        .into_iter()
        .chain(newer.map(|one| one.path))
    {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let aside = unused_path(dir, &format!("{name}.lost"));
        warn!(kept = %aside.display(), "a damaged snapshot was set aside");
        fs::rename(&path, aside)?;
    }
    sync_directory(dir)
}

/// The path `name-N` with the lowest N that is unused.
pub(super) fn unused_path(dir: &Path, name: &str) -> PathBuf {
    let names = (1_u32..).map(|number| dir.join(format!("{name}-{number}")));
    let mut free = names.filter(|path| !path.exists());
    free.next().expect("a directory has fewer than 2^32 files")
}

/// Writes an RDB image that has no log position, and is therefore not a snapshot.
///
/// # Errors
/// An I/O error.
pub(crate) fn write_image(dir: &Path, name: &str, image: &[u8]) -> io::Result<()> {
    let unfinished = dir.join(IMAGE);
    let staged = Staged::write(&unfinished, image)?;
    dump::make_way(dir, name)?;
    Ok(staged.rename_to(&dir.join(name))?)
}

/// Removes the snapshots older than `index`. Another thread may be removing the same files.
///
/// # Errors
/// An I/O error.
pub(crate) fn remove_before(dir: &Path, index: u64) -> io::Result<()> {
    let old = list(dir)?.into_iter().filter(|it| it.index < index);
    let removed: Vec<RemovedFile> = old
        .map(|generation| RemovedFile::new(&generation.path))
        .filter(|removed| !matches!(removed, Err(error) if error.kind() == io::ErrorKind::NotFound))
        .collect::<io::Result<_>>()?;
    if !removed.is_empty() {
        sync_directory(dir)?;
    }
    removed.into_iter().try_for_each(RemovedFile::give_back)
}

/// Unlinks a damaged snapshot, and `dump` if that is a link to it. Returns the slow rest of the removal.
///
/// # Errors
/// An I/O error.
pub(crate) fn unlink_damaged(
    dir: &Path,
    index: u64,
    dump: &str,
) -> io::Result<impl FnOnce() -> io::Result<()> + Send + use<>> {
    let (path, dump) = (path_of(dir, index), dir.join(dump));
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    if inode(&path).is_some_and(|it| Some(it) == inode(&dump)) {
        remove_if_exists(&dump)?;
    }
    let removed = match RemovedFile::new(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        removed => Some(removed?),
    };
    let dir = dir.to_owned();
    Ok(move || {
        sync_directory(&dir)?;
        removed.map_or(Ok(()), RemovedFile::give_back)
    })
}

/// Removes the `dbfilename` links that release 0.1.0 set aside when this node joined or forced a cluster.
///
/// # Errors
/// An I/O error.
pub(crate) fn remove_kept_dumps(dir: &Path, dump: &str, owner: Owner) -> io::Result<()> {
    let prefix = format!("{dump}.kept-");
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let is_own = || read_position(&entry.path()).is_ok_and(|it| owner.has_name(it.log_id));
        if entry.file_name().to_string_lossy().starts_with(&prefix) && is_own() {
            fs::remove_file(entry.path())?;
        }
    }
    sync_directory(dir)
}

/// Reads a snapshot's log position.
///
/// # Errors
/// The file is not a snapshot, or its position contradicts its name.
pub(crate) fn position_of(generation: &Generation) -> Result<LogPosition, InstallError> {
    let stored = read_position(&generation.path)?;
    if stored.position.index == generation.index {
        Ok(stored)
    } else {
        Err(InstallError::Field("hf-position"))
    }
}

pub(crate) fn read_position(path: &Path) -> Result<LogPosition, InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    LogPosition::read(file, size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_listed_newest_first_and_old_ones_are_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let dir = dir.path();
        for index in [7, 1000, 30] {
            fs::write(temporary(dir), b"x").expect("written");
            publish(dir, index).expect("renamed");
        }
        for foreign in [
            "snapshot-old.rdb",
            "snapshot-8.rdb",
            "snapshot-20250101.rdb",
        ] {
            fs::write(dir.join(foreign), b"x").expect("written");
        }
        fs::write(temporary(dir), b"x").expect("written");
        let indexes = |dir| -> Vec<u64> {
            let found = list(dir).expect("a directory");
            found.iter().map(|one| one.index).collect()
        };
        assert_eq!(indexes(dir), [1000, 30, 7]);
        remove_temporaries(dir).expect("removed");
        assert!(!temporary(dir).exists());
        remove_before(dir, 30).expect("removed");
        assert_eq!(indexes(dir), [1000, 30]);
    }

    #[test]
    fn an_unreadable_dump_is_set_aside() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path();
        for number in 1..=2 {
            fs::write(dir.join("dump.rdb"), b"theirs").expect("written");
            write_image(dir, "dump.rdb", b"ours").expect("written");
            let kept = dir.join(format!("dump.rdb.damaged-{number}"));
            assert_eq!(fs::read(kept).expect("a file"), b"theirs");
            assert_eq!(fs::read(dir.join("dump.rdb")).expect("a file"), b"ours");
            fs::remove_file(dir.join("dump.rdb")).expect("removed");
        }
    }
}
