//! Refuses the snapshot in a node's data directory if the log beside it has later writes. An import
//! reads no log, and would drop them.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use holdfast_engine::batch::BatchHeader;
use holdfast_engine::control::{changes_data, is_control};
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_files::{RDB_NAME, locate};
use holdfast_wal::{Entry, EntryKind, Record, WalError};
use tracing::warn;

use super::source::{Settings, SourceError};
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::history::GROUP;
use crate::storage::identity::Identity;
use crate::storage::snapshot::files;

/// The log entries that hold batches.
const BATCH_KIND: EntryKind = EntryKind(1);

/// Checks the path of an import.
///
/// # Errors
/// It stands for a node's current data, and its files have only an earlier state.
pub(super) fn check(settings: &Settings) -> Result<(), SourceError> {
    // The import itself reports a bad path.
    let Ok(path) = settings.path.canonicalize() else {
        return Ok(());
    };
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(&path);
    if !dir.join(LOG_DIRECTORY).is_dir() {
        return Ok(());
    }
    let problem = match dir == path {
        true => fault_of_directory(dir, settings),
        false => fault_of_file(dir, &path),
    };
    problem.map_or(Ok(()), |problem| {
        Err(SourceError::Shards {
            path: settings.path.clone(),
            problem: format!(
                "{problem}, and an import reads no log; `holdfast-doctor restore {} --to rdb17 --output FILE` writes \
                 all its data to a file for the import; to import only a snapshot, copy that out of the directory",
                dir.display()
            ),
        })
    })
}

fn fault_of_directory(dir: &Path, settings: &Settings) -> Option<String> {
    let located = locate(dir, &settings.names).ok();
    let index = located.and_then(|it| index_of_own_snapshot(dir, &it.data.path()));
    let fault = match index.map(|index| has_writes_after(dir, index)) {
        // A node may import the files of another server from its own, new directory.
        None if settings.own_dir.canonicalize().is_ok_and(|own| own == dir) => return None,
        None => "has no current snapshot".to_owned(),
        Some(Ok(false)) => return None,
        Some(Ok(true)) => "has later writes in its log than in its snapshot".to_owned(),
        Some(Err(error)) => format!("may have later writes than its snapshot ({error})"),
    };
    Some(format!("this data directory of Holdfast {fault}"))
}

/// Whoever names an older snapshot, a copy, or one of a running node or beside a damaged log, wants just that state.
fn fault_of_file(dir: &Path, file: &Path) -> Option<String> {
    let index = index_of_own_snapshot(dir, file)?;
    let inode = |path: &Path| path.metadata().ok().map(|it| it.ino());
    let newest = files::list(dir).ok().and_then(|it| it.into_iter().next());
    let is_current =
        file.ends_with(RDB_NAME) || newest.is_some_and(|it| inode(&it.path) == inode(file));
    let is_stopped = || matches!(holdfast_wal::is_in_use(&dir.join(LOG_DIRECTORY)), Ok(false));
    match (is_current && is_stopped()).then(|| has_writes_after(dir, index)) {
        Some(Ok(false)) => None,
        Some(Ok(true)) => {
            Some("the data directory of this snapshot has later writes in its log".to_owned())
        }
        Some(Err(_)) | None => {
            warn!(path = %file.display(), "importing only this snapshot, without any later writes in the log beside it");
            None
        }
    }
}

/// Without an identity file, any snapshot may be the directory's own.
fn index_of_own_snapshot(dir: &Path, file: &Path) -> Option<u64> {
    let stored = files::read_position(file).ok()?;
    let identity = Identity::load(dir, None).ok().flatten();
    let is_own = identity.is_none_or(|it| it.owner().has_name(stored.log_id));
    is_own.then_some(stored.position.index)
}

/// Entries that are purged count as writes.
fn has_writes_after(dir: &Path, index: u64) -> Result<bool, WalError> {
    let (mut has_writes, mut next) = (false, index.saturating_add(1));
    holdfast_wal::for_each_record(&dir.join(LOG_DIRECTORY), GROUP, |record| match record {
        Record::Entry(entry) if entry.index > index => {
            has_writes = has_writes || entry.index > next || is_write(&entry);
            next = entry.index.saturating_add(1);
        }
        Record::Purge(purged) => has_writes |= purged.index >= next,
        Record::Checkpoint(checkpoint) => has_writes |= checkpoint.last_index >= Some(next),
        _ => {}
    })?;
    Ok(has_writes)
}

/// An idle node logs clock records, digests and the like.
fn is_write(entry: &Entry) -> bool {
    if entry.kind != BATCH_KIND {
        return false;
    }
    let Ok((BatchHeader { parts: 1, .. }, body)) = BatchHeader::decode(&entry.payload) else {
        return true;
    };
    let (mut rest, mut words) = (&body[..], Vec::new());
    while !rest.is_empty() {
        words.clear();
        match (next_piece(rest, &mut words), &words[..]) {
            (Ok((Piece::Database(_), length)), _) => rest = &rest[length..],
            (Ok((_, length)), [name, ..]) if is_control(&words) && !changes_data(name) => {
                rest = &rest[length..];
            }
            _ => return true,
        }
    }
    false
}
