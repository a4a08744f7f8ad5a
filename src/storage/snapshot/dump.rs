//! The file that `dbfilename` names: a copy of the newest snapshot, for backup tools.
//!
//! As with Redis, operators copy it from a stopped node, and put one back to restore it. So an orderly stop removes it
//! unless it is current, and a start refuses a file that the node did not leave there.
//!
//! An old dump of this node looks like one that the node has not renewed. So the identity file has a note of the last
//! dump, in an extended attribute. Copies and some file systems lack it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use holdfast_wal::durable::{self, sync_directory};
use rustix::fs::{XattrFlags, getxattr, removexattr, setxattr};
use tracing::{debug, info, warn};

use super::files::{self, read_position, remove_if_exists};
use super::position::LogPosition;
use crate::storage::identity::{self, Identity};
use crate::storage::marker::Marker;

const ATTRIBUTE: &str = "user.holdfast.dump";
/// The note that the node has left no dump.
const ABSENT: &str = "none";
/// The longest note: a file name, a log id and a log index.
const NOTE_BYTES_MAX: usize = 512;
/// This many bytes at the start of a snapshot contain several of its `hf-` fields.
const FIELDS_BYTES: u64 = 256;

/// Who has put a dump into the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Author {
    Node,
    /// It may be the node's own, damaged or not renewed.
    Unknown,
    Operator,
}

/// Whether an operator has put the file `name` there, and may expect the node to load it. Changes nothing.
pub(crate) fn is_foreign(dir: &Path, name: &str) -> bool {
    author(dir, name) == Some(Author::Operator) && !predates_import(dir, name)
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
    if author(dir, name).is_some_and(|it| it != Author::Node) {
        set_aside(dir, name)?;
    }
    note(dir, name);
    Ok(())
}

/// Sets the file `name` aside if it is an operator's, because it may be the only copy of something.
///
/// # Errors
/// An I/O error.
pub(crate) fn make_way(dir: &Path, name: &str) -> io::Result<()> {
    if author(dir, name) == Some(Author::Operator) {
        set_aside(dir, name)?;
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
    if is_stale && author(dir, name).is_some_and(|it| it != Author::Operator) {
        info!(path = %path.display(), "removing the dump, which lacks later writes; SHUTDOWN SAVE leaves a current one");
        fs::remove_file(&path)?;
        sync_directory(dir)?;
        note(dir, name);
    }
    Ok(())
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
            (true, None) => Author::Unknown,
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

/// Tells a snapshot with a damaged start from another server's file.
fn looks_damaged(path: &Path) -> bool {
    let mut start = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FIELDS_BYTES).read_to_end(&mut start));
    read.is_ok() && (start.windows(3).any(|it| it == b"hf-") || start.iter().all(|it| *it == 0))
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

/// Renames the file `name`, and says how to load it.
fn set_aside(dir: &Path, name: &str) -> io::Result<()> {
    let found = dir.join(name);
    // A purge of the history deletes this log's snapshots among the `kept` files.
    let suffix = read_position(&found).map_or("kept", |_| "saved");
    let kept = files::unused_path(dir, &format!("{name}.{suffix}"));
    fs::rename(&found, &kept)?;
    warn!(
        found = %found.display(), kept = %kept.display(),
        "`dbfilename` names a file that this node did not put there; it was not loaded, but set aside; to use \
         its data, start a node on an empty directory with --import and the new path; otherwise delete it"
    );
    sync_directory(dir)
}
