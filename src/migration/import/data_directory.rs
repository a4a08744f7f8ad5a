//! Refuses the snapshot in a node's data directory if the log beside it has later writes. An import
//! reads no log, and would drop them.

use std::path::Path;

use holdfast_engine::batch::BatchHeader;
use holdfast_engine::control::{changes_data, is_control};
use holdfast_engine::effects::{Piece, next_piece};
use holdfast_files::locate;
use holdfast_wal::{Entry, EntryKind, Record, WalError};

use super::source::{Settings, SourceError};
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::history::GROUP;
use crate::storage::identity::Identity;
use crate::storage::snapshot::files;

/// The log entries that hold batches.
const BATCH_KIND: EntryKind = EntryKind(1);

/// Checks the path of an import. Returns the loss if it is a snapshot with only an earlier state.
///
/// # Errors
/// It is a node's whole directory, and that is so for its files.
pub(super) fn check(settings: &Settings) -> Result<Option<String>, SourceError> {
    // The import itself reports a bad path.
    let Ok(path) = settings.path.canonicalize() else {
        return Ok(None);
    };
    let dir = path.parent().filter(|_| !path.is_dir()).unwrap_or(&path);
    if !dir.join(LOG_DIRECTORY).is_dir() {
        return Ok(None);
    }
    let describe = |fault| {
        let dir = dir.display();
        format!(
            "the data directory {dir} {fault}, and an import reads no log; \
             `holdfast-doctor restore {dir} --to rdb17 --output FILE` writes all its data to a file for the import"
        )
    };
    if dir != path {
        let index = index_of_own_snapshot(dir, &path);
        return Ok(index
            .and_then(|index| fault_after(dir, index))
            .map(describe));
    }
    fault_of_directory(dir, settings).map_or(Ok(None), |fault| {
        Err(SourceError::Shards {
            path: settings.path.clone(),
            problem: describe(fault),
        })
    })
}

fn fault_of_directory(dir: &Path, settings: &Settings) -> Option<String> {
    let located = locate(dir, &settings.names).ok();
    match located.and_then(|it| index_of_own_snapshot(dir, &it.data.path())) {
        Some(index) => fault_after(dir, index),
        // A node may import the files of another server from its own, new directory.
        None if settings.own_dir.canonicalize().is_ok_and(|own| own == dir) => None,
        None => Some("has no current snapshot".to_owned()),
    }
}

fn fault_after(dir: &Path, index: u64) -> Option<String> {
    match has_writes_after(dir, index) {
        Ok(false) => None,
        Ok(true) => Some("has later writes in its log than in the snapshot".to_owned()),
        Err(error) => Some(format!("may have later writes than the snapshot ({error})")),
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
