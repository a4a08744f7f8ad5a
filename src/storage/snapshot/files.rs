//! The snapshots of a data directory by name, and the steps by which one gets its name.
//!
//! `snapshot-<index of its last entry, 20 digits>.rdb` is a snapshot that was read back completely;
//! `snapshot.tmp` is being written and means nothing after a crash. `dbfilename` is a second name of
//! the newest one, for those who look for a dump.
//!
//! Always holds: create = write, sync the file, rename, sync the directory; each step is a line of
//! its own.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use holdfast_raft::{ClusterId, SnapshotPosition};
use holdfast_wal::RemovedFile;
use tracing::warn;

use super::InstallError;
use super::position::LogPosition;
use crate::storage::identity::Owner;

const PREFIX: &str = "snapshot-";
const SUFFIX: &str = ".rdb";
const TEMPORARY: &str = "snapshot.tmp";
const LINK: &str = "snapshot-link.tmp";
const IMAGE: &str = "image.tmp";
/// The image of a Redis primary that is being loaded.
pub(crate) const PRIMARY_IMAGE: &str = "primary-image";
/// How the names of images begin that a primary sends.
pub(crate) const PRIMARY_IMAGE_PREFIX: &str = "primary-image.tmp-";

/// One snapshot of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation {
    /// The last entry that it contains, by its name.
    pub index: u64,
    /// Its file.
    pub path: PathBuf,
}

/// The file that a snapshot is written to.
pub(crate) fn temporary(dir: &Path) -> PathBuf {
    dir.join(TEMPORARY)
}

/// The file of the snapshot that ends with this entry.
pub(crate) fn path_of(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{PREFIX}{index:020}{SUFFIX}"))
}

/// The snapshots of a directory, the newest first.
///
/// # Errors
/// The directory cannot be read.
pub fn list(dir: &Path) -> io::Result<Vec<Generation>> {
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

/// The index in a snapshot's name. Only the spelling of `path_of` counts: `snapshot-20250101.rdb` is somebody's backup.
fn index_of(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?;
    let index = digits.parse().ok()?;
    (format!("{index:020}") == digits).then_some(index)
}

/// Whether a file in the data directory is a snapshot or an image, finished or not, judged by its name.
pub(crate) fn is_own_name(name: &str) -> bool {
    [TEMPORARY, LINK, IMAGE, PRIMARY_IMAGE].contains(&name)
        || name.starts_with(PRIMARY_IMAGE_PREFIX)
        || index_of(name).is_some()
}

/// Whether Holdfast wrote the file that `dbfilename` names.
pub(crate) fn is_own_dump(dir: &Path, name: &str) -> bool {
    let dump = dir.join(name);
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let is_linked = |snapshot: &Generation| inode(&snapshot.path) == inode(&dump);
    dump.is_file()
        && (read_place(&dump).is_ok()
            || LogPosition::is_image(&dump)
            || list(dir).is_ok_and(|snapshots| snapshots.iter().any(is_linked)))
}

/// Removes what a crash left half written.
///
/// # Errors
/// A file is there and cannot be removed.
pub fn remove_temporaries(dir: &Path) -> io::Result<()> {
    for name in [TEMPORARY, LINK, IMAGE] {
        remove_if_there(&dir.join(name))?;
    }
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        if name.to_string_lossy().starts_with(PRIMARY_IMAGE_PREFIX) {
            remove_if_there(&dir.join(name))?;
        }
    }
    Ok(())
}

fn remove_if_there(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Gives a synced and verified file its name.
///
/// # Errors
/// What the operating system says; the file may have its name already, but nobody relies on it.
pub(crate) fn publish(dir: &Path, index: u64) -> io::Result<Generation> {
    let path = path_of(dir, index);
    fs::rename(temporary(dir), &path)?;
    sync_directory(dir)?;
    Ok(Generation { index, path })
}

/// Whether a file says that it stands for a cluster's log up to a position, as one must that goes from node to node.
///
/// # Errors
/// It does not, or cannot be read.
pub(crate) fn check_place(
    path: &Path,
    cluster: ClusterId,
    position: &SnapshotPosition,
) -> Result<(), InstallError> {
    let place = read_place(path)?;
    if (place.log_id, place.hash_seed) != (cluster.id, cluster.seed) {
        return Err(InstallError::OtherLog);
    }
    if (place.position.term, place.position.index) != (position.term, position.index) {
        return Err(InstallError::Field("hf-position"));
    }
    Ok(())
}

/// Gives a file that another node sent, and that was read completely, its name.
///
/// # Errors
/// What the operating system says.
pub fn adopt(dir: &Path, received: &Path, index: u64) -> io::Result<Generation> {
    let path = path_of(dir, index);
    fs::rename(received, &path)?;
    sync_directory(dir)?;
    Ok(Generation { index, path })
}

/// Makes `name` another name of a snapshot. A file of that name which this log did not write is kept beside: somebody has put
/// it there, maybe as the only copy of something.
///
/// # Errors
/// What the operating system says.
pub(crate) fn link(dir: &Path, generation: &Generation, name: &str) -> io::Result<()> {
    make_way(dir, name, Some(&generation.path))?;
    let link = dir.join(LINK);
    remove_if_there(&link)?;
    fs::hard_link(&generation.path, &link)?;
    fs::rename(&link, dir.join(name))?;
    // Nothing happens to two names of one file: then the first one is still there.
    remove_if_there(&link)?;
    sync_directory(dir)
}

/// Gives this node's newest snapshot its first name again, where only the second one is left.
///
/// # Errors
/// What the operating system says.
pub fn restore_from_dump(dir: &Path, second: &str, owner: Owner) -> io::Result<()> {
    let second = dir.join(second);
    let Ok(place) = read_place(&second) else {
        return Ok(()); // no snapshot, or none at all
    };
    let index = place.position.index;
    let is_there = list(dir)?
        .first()
        .is_some_and(|newest| newest.index >= index);
    if is_there || !owner.has_name(place.log_id) {
        return Ok(());
    }
    let first = path_of(dir, index);
    warn!(missing = %first.display(), found = %second.display(), "a snapshot is there by its second name only, and gets the first one again");
    fs::hard_link(&second, &first)?;
    sync_directory(dir)
}

/// Keeps the snapshots that are newer than this one beside, as `*.lost`, under their second name too: a log that is begun anew
/// behind it contradicts them.
///
/// # Errors
/// What the operating system says.
pub(crate) fn set_aside_newer(dir: &Path, kept: &Generation, second: &str) -> io::Result<()> {
    let second = dir.join(second);
    let is_newer = read_place(&second).is_ok_and(|place| place.position.index > kept.index);
    let newer = list(dir)?.into_iter().filter(|one| one.index > kept.index);
    for path in is_newer
        .then_some(second)
        .into_iter()
        .chain(newer.map(|one| one.path))
    {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let aside = free_name(dir, &format!("{name}.lost"));
        warn!(kept = %aside.display(), "a damaged snapshot is given up");
        fs::rename(&path, aside)?;
    }
    sync_directory(dir)
}

/// Puts a file of this name aside, unless it is an image, or of the same log as this snapshot.
fn make_way(dir: &Path, name: &str, snapshot: Option<&Path>) -> io::Result<()> {
    let named = dir.join(name);
    let is_ours = || match snapshot {
        Some(snapshot) => is_of_same_log(&named, snapshot),
        None => LogPosition::is_image(&named),
    };
    if named.exists() && !is_ours() {
        let aside = free_name(dir, &format!("{name}.kept"));
        fs::rename(&named, &aside)?;
        warn!(
            found = %named.display(), kept = %aside.display(),
            "a file that this server did not write stood where snapshots get their second name: it is kept beside"
        );
    }
    Ok(())
}

/// Whether both files say that they belong to the same log, or the first is an image of DEBUG RELOAD.
fn is_of_same_log(one: &Path, other: &Path) -> bool {
    match (read_place(one), read_place(other)) {
        (Ok(one), Ok(other)) => one.log_id == other.log_id,
        _ => LogPosition::is_image(one),
    }
}

/// This name with the first number behind it that makes it a free one.
fn free_name(dir: &Path, name: &str) -> PathBuf {
    let names = (1_u32..).map(|number| dir.join(format!("{name}-{number}")));
    let mut free = names.filter(|path| !path.exists());
    free.next().expect("a directory has fewer than 2^32 files")
}

/// Writes an image of the data that is no snapshot, as it has no place in the log, under this name.
///
/// # Errors
/// What the operating system says.
pub(crate) fn write_image(dir: &Path, name: &str, image: &[u8]) -> io::Result<()> {
    let unfinished = dir.join(IMAGE);
    let mut file = File::create(&unfinished)?;
    file.write_all(image)?;
    file.sync_all()?;
    let newest = list(dir)?.into_iter().next();
    make_way(
        dir,
        name,
        newest.as_ref().map(|newest| newest.path.as_path()),
    )?;
    fs::rename(&unfinished, dir.join(name))?;
    sync_directory(dir)
}

/// Removes the snapshots that are older than this entry; somebody else may be doing the same.
///
/// # Errors
/// What the operating system says.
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

fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// What a snapshot says of its place in the log.
///
/// # Errors
/// It does not begin as a snapshot, or belongs to another entry than its name says.
pub fn position_of(generation: &Generation) -> Result<LogPosition, InstallError> {
    let place = read_place(&generation.path)?;
    if place.position.index == generation.index {
        Ok(place)
    } else {
        Err(InstallError::Field("hf-position"))
    }
}

fn read_place(path: &Path) -> Result<LogPosition, InstallError> {
    let file = File::open(path)?;
    let size = file.metadata()?.len();
    LogPosition::read(file, size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_are_found_newest_first_and_old_ones_go() {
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
        let newest = list(dir).expect("a directory").remove(0);
        link(dir, &newest, "dump.rdb").expect("linked");
        link(dir, &newest, "dump.rdb").expect("the same link once more");
        remove_temporaries(dir).expect("removed");
        assert!(!temporary(dir).exists());
        remove_before(dir, 30).expect("removed");
        assert_eq!(indexes(dir), [1000, 30]);
        assert_eq!(fs::read(dir.join("dump.rdb")).expect("a file"), b"x");
    }

    #[test]
    fn a_dump_that_somebody_put_there_is_kept_beside() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let dir = dir.path();
        fs::write(path_of(dir, 7), b"ours").expect("written");
        let newest = list(dir).expect("a directory").remove(0);
        for number in 1..=2 {
            fs::write(dir.join("dump.rdb"), b"theirs").expect("written");
            link(dir, &newest, "dump.rdb").expect("linked");
            let kept = dir.join(format!("dump.rdb.kept-{number}"));
            assert_eq!(fs::read(kept).expect("a file"), b"theirs");
            assert_eq!(fs::read(dir.join("dump.rdb")).expect("a file"), b"ours");
            fs::remove_file(dir.join("dump.rdb")).expect("removed");
        }
    }
}
