//! The file that `dbfilename` names: a copy of the newest snapshot, for backup tools.
//!
//! As with Redis, operators copy it from a stopped node, and put one back to restore it. So an orderly stop removes it
//! unless it is current, and a start refuses a file that the node did not leave there. A damaged one may be its own,
//! and is set aside instead.
//!
//! An old dump of this node looks like one that the node has not renewed. So the identity file has a note of the last
//! dump, in an extended attribute. Copies and some file systems lack it.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use holdfast_files::has_valid_checksum;
use holdfast_formats::FormatError;
use holdfast_metadata::SnapshotFields;
use holdfast_wal::durable::{self, sync_directory};
use holdfast_wal::is_damage;
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use tracing::{debug, error, info, warn};

use super::files::{self, read_position, remove_if_exists};
use super::position::LogPosition;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::{self, Identity};
use crate::storage::marker::Marker;

const ATTRIBUTE: &str = "user.holdfast.dump";
/// The note that the node has left no dump.
const ABSENT: &str = "none";
const DAMAGED_SUFFIX: &str = "damaged";
/// The longest note: a file name, a log id and a log index.
const NOTE_BYTES_MAX: usize = 512;

/// Who has put a dump into the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Node,
    /// It may be the node's own, and not renewed.
    Unknown,
    /// It has no readable position, and is damaged, so it may be anybody's.
    Illegible,
    Operator,
}

/// Whether an operator has put the file `name` there, and may expect the node to load it. Changes nothing.
pub(crate) fn is_foreign(dir: &Path, name: &str) -> bool {
    let is_foreign = match author(dir, name) {
        Some(Author::Operator) => true,
        Some(Author::Illegible) => !has_had_log(dir),
        Some(Author::Node | Author::Unknown) | None => false,
    };
    is_foreign && !predates_import(dir, name)
}

/// Only such a directory can have a dump of its own. One that was set aside leaves a damaged dump behind.
fn has_had_log(dir: &Path) -> bool {
    let markers = [Marker::LOG_BEGUN, Marker::REJOINED];
    dir.join(LOG_DIRECTORY).exists() || markers.iter().any(|it| it.is_set(dir))
}

/// A node may be created in the directory of the Redis whose file it imports.
fn predates_import(dir: &Path, name: &str) -> bool {
    match (
        dir.join(name).metadata(),
        Marker::IMPORTED.path(dir).metadata(),
    ) {
        (Ok(dump), Ok(marker)) => {
            (dump.ctime(), dump.ctime_nsec()) <= (marker.mtime(), marker.mtime_nsec())
        }
        _ => false,
    }
}

/// Sets the file `name` aside, unless this node has certainly left it there.
///
/// # Errors
/// An I/O error.
pub(crate) fn settle_at_start(dir: &Path, name: &str) -> io::Result<()> {
    if let Some(author) = author(dir, name).filter(|it| *it != Author::Node) {
        set_aside(dir, name, author)?;
    }
    note(dir, name);
    Ok(())
}

/// Sets the file `name` aside if it is an operator's or damaged, because it may be the only copy of something.
///
/// # Errors
/// An I/O error.
pub(crate) fn make_way(dir: &Path, name: &str) -> io::Result<()> {
    if let Some(author @ (Author::Operator | Author::Illegible)) = author(dir, name) {
        set_aside(dir, name, author)?;
    }
    // After a crash, that note must not stand beside the new dump.
    let identity = identity::path(dir);
    if note_on(&identity, name).is_some_and(|it| it == ABSENT) {
        removexattr(&identity, ATTRIBUTE)?;
        durable::sync(&File::open(identity)?)?;
    }
    Ok(())
}

/// Makes the staged copy of the newest snapshot the dump.
///
/// # Errors
/// An I/O error.
pub(crate) fn publish(dir: &Path, name: &str) -> io::Result<()> {
    fs::rename(files::staged_dump(dir), dir.join(name))?;
    sync_directory(dir)?;
    note(dir, name);
    Ok(())
}

/// Removes the node's own dump unless it has all entries before `log_end`. Cancel a running snapshot first.
///
/// # Errors
/// An I/O error.
pub(crate) fn remove_if_stale(dir: &Path, name: &str, log_end: u64) -> io::Result<()> {
    // A snapshot that was cancelled too late cannot publish it now.
    remove_if_exists(&files::staged_dump(dir))?;
    let path = dir.join(name);
    let newest = files::list(dir)?.first().map(|it| it.index);
    let is_stale = match read_position(&path).map(|it| it.position.index) {
        // It stays if the snapshots are lost.
        Ok(index) => index.saturating_add(1) < log_end && Some(index) <= newest,
        Err(_) => true,
    };
    if is_stale && matches!(author(dir, name), Some(Author::Node | Author::Unknown)) {
        info!(path = %path.display(), "removing the dump, which lacks later writes; SHUTDOWN SAVE leaves a current one");
        fs::remove_file(&path)?;
        sync_directory(dir)?;
        note(dir, name);
    }
    Ok(())
}

/// The damaged dumps that were set aside.
///
/// # Errors
/// The directory cannot be read.
pub(crate) fn damaged(dir: &Path, name: &str) -> io::Result<Vec<PathBuf>> {
    let (prefix, mut found) = (format!("{name}.{DAMAGED_SUFFIX}-"), Vec::new());
    for entry in dir.read_dir()? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(&prefix) {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// `None` if there is no such file.
fn author(dir: &Path, name: &str) -> Option<Author> {
    let path = Some(dir.join(name)).filter(|it| it.is_file())?;
    if LogPosition::is_image(&path) {
        return Some(Author::Node);
    }
    let snapshots = files::list(dir).unwrap_or_default();
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let linked = snapshots.iter().find(|it| inode(&it.path) == inode(&path));
    let Ok(stored) = read_position(&path) else {
        return Some(match (looks_damaged(&path), linked) {
            (true, Some(_)) => Author::Node,
            (true, None) => Author::Illegible,
            (false, _) => Author::Operator,
        });
    };
    let index = stored.position.index;
    // Release 0.7.0 notes `<inode> <index>` on the directory. While that is there, it has run last.
    let old_note = note_on(dir, name);
    let noted = note_on(&identity::path(dir), name).filter(|_| old_note.is_none());
    let identity = Identity::load(dir, None).ok().flatten();
    let newest = snapshots.first().map(|it| it.index);
    Some(match noted {
        Some(noted) if noted == fingerprint(&stored) => Author::Node,
        _ if identity.is_some_and(|it| !it.owner().has_name(stored.log_id)) => Author::Operator,
        _ if linked.is_some_and(|it| it.index == index) || Some(index) > newest => Author::Node,
        // A crash may have come before the note.
        Some(noted) if noted != ABSENT && Some(index) == newest => Author::Node,
        Some(_) => Author::Operator,
        None if Some(index) == newest => Author::Node,
        None if old_note.is_some_and(|it| it.ends_with(&format!(" {index}"))) => Author::Node,
        None => Author::Unknown,
    })
}

/// Tells a damaged file from another server's, which may be of a newer version.
fn looks_damaged(path: &Path) -> bool {
    let Ok(file) = File::open(path) else {
        return false;
    };
    let size = file.metadata().map_or(0, |it| it.len());
    match SnapshotFields::default().read_head(&file, Some(size)) {
        Ok(()) | Err(FormatError::Version { .. } | FormatError::Unsupported { .. }) => {}
        Err(FormatError::Io { source, .. }) => return is_damage(&source),
        Err(_) => return true,
    }
    // Garbage can look like a key, or like the record of a newer server.
    let mut checksum = [0; 8];
    let read = file.read_exact_at(&mut checksum, size.saturating_sub(8));
    let is_unchecked = read.is_ok() && checksum == [0; 8];
    !is_unchecked && has_valid_checksum(path).map_or_else(|it| is_damage(&it), |is_valid| !is_valid)
}

fn fingerprint(stored: &LogPosition) -> String {
    format!(
        "{:032x} {}",
        u128::from_be_bytes(stored.log_id),
        stored.position.index
    )
}

/// What the note on `holder` says about the file `name`.
fn note_on(holder: &Path, name: &str) -> Option<String> {
    let mut note = [0; NOTE_BYTES_MAX];
    let length = getxattr(holder, ATTRIBUTE, &mut note[..]).ok()?;
    let (noted_name, noted) = str::from_utf8(note.get(..length)?).ok()?.split_once('/')?;
    (noted_name == name).then(|| noted.to_owned())
}

/// Notes what the node leaves under this name.
fn note(dir: &Path, name: &str) {
    let stored = read_position(&dir.join(name));
    let noted = stored.map_or_else(|_| ABSENT.to_owned(), |it| fingerprint(&it));
    let note = format!("{name}/{noted}");
    let noted = setxattr(
        identity::path(dir),
        ATTRIBUTE,
        note.as_bytes(),
        XattrFlags::empty(),
    );
    if let Err(error) = noted {
        debug!(%error, "cannot note the dump");
    }
    // Only a directory of release 0.7.0 has it.
    let _ = removexattr(dir, ATTRIBUTE);
}

/// Renames the file `name`, and says what to do with it.
fn set_aside(dir: &Path, name: &str, author: Author) -> io::Result<()> {
    let found = dir.join(name);
    let suffix = match author {
        Author::Illegible => DAMAGED_SUFFIX,
        // A purge of the history deletes this log's snapshots among the `kept` files.
        _ => read_position(&found).map_or("kept", |_| "saved"),
    };
    let kept = files::unused_path(dir, &format!("{name}.{suffix}"));
    fs::rename(&found, &kept)?;
    let (found, kept) = (found.display(), kept.display());
    match author {
        Author::Illegible => error!(
            %found, %kept,
            "ALARM: `dbfilename` names a damaged file, which was set aside; this node does not need it; check the \
             disk; if you have put it there, `holdfast-doctor repair` may save its data for --import"
        ),
        _ => warn!(
            %found, %kept,
            "`dbfilename` names a file that this node did not put there; it was not loaded, but set aside; to use \
             its data, start a node on an empty directory with --import and the new path; otherwise delete it"
        ),
    }
    sync_directory(dir)
}
