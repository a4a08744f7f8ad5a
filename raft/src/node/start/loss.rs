//! Applies [`Options::loss`] to the log's files, before the log is opened.
//!
//! The entries that continue the snapshot are never given up. If a cut at the damage would drop them,
//! a new log gets them, and takes the place of the old one once it is complete.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use holdfast_wal::{Create, LogPosition, OnDamage, Salvage, Wal, WalOptions, durable};

use crate::state::leadership::Leadership;
use crate::storage::log_store::{GROUP, LogStore};
use crate::types::error::log_failed;
use crate::{Loss, Options, RaftError};

/// The size of the new log's first segment. Later ones grow to the configured size.
const FIRST_SEGMENT_BYTES: u64 = 4 << 20;

/// Replaces the log, moves it aside, or allows truncating it.
pub(super) fn prepare(
    options: &mut Options,
    leadership: &Arc<Leadership>,
) -> Result<(), RaftError> {
    if options.loss == Loss::Nothing {
        return Ok(());
    }
    let is_replaced = salvage(options, leadership)?;
    if options.loss == Loss::Tail {
        options.wal.on_damage = OnDamage::Cut;
    } else if !is_replaced {
        if options.snapshot.is_none() {
            let reason = "cannot discard the log: there is no snapshot to start from";
            return Err(RaftError::Options(reason.to_owned()));
        }
        set_aside(&options.wal.directory)
            .map_err(|error| log_failed("moving the damaged log aside", error))?;
        options.wal.create = Create::IfMissing;
    }
    Ok(())
}

/// Returns whether a new log has taken the old one's place.
fn salvage(options: &Options, leadership: &Arc<Leadership>) -> Result<bool, RaftError> {
    let Some(snapshot) = &options.snapshot else {
        return Ok(false);
    };
    let (old, new) = (
        &options.wal.directory,
        options.wal.directory.with_extension("salvaged"),
    );
    let replace = || {
        let replaced = set_aside(old)
            .and_then(|()| std::fs::rename(&new, old))
            .and_then(|()| durable::sync_directory(durable::directory_of(old)));
        replaced.map_err(|error| log_failed("replacing the damaged log", error))
    };
    if !has_segments(old).map_err(|error| log_failed("listing the damaged log", error))? {
        // An earlier start may have ended between the two renames.
        return new
            .exists()
            .then(replace)
            .transpose()
            .map(|it| it.is_some());
    }
    let (index, term) = (snapshot.index, snapshot.term);
    let found = Salvage::find(old, options.wal.log_id, GROUP, LogPosition { index, term });
    let found = found.map_err(|error| log_failed("reading the damaged log", error))?;
    let is_needed = options.loss == Loss::All || found.passes_damage();
    let Some(last) = found.last().filter(|_| is_needed) else {
        return Ok(false);
    };
    remove(&new)?;
    if let Err(error) = write(&found, &new, options, leadership) {
        remove(&new)?;
        return Err(error);
    }
    tracing::warn!(
        first_index = index + 1,
        last_index = last.index,
        "copied the intact entries after the snapshot to a new log"
    );
    replace().map(|()| true)
}

fn has_segments(directory: &Path) -> io::Result<bool> {
    if !directory.exists() {
        return Ok(false);
    }
    // A start that finds no log leaves a directory with a lock file.
    let mut entries = directory.read_dir()?.flatten();
    Ok(entries.any(|it| it.path().extension().is_some_and(|it| it == "seg")))
}

/// Writes a log that a start can open as it is.
fn write(
    found: &Salvage,
    directory: &Path,
    options: &Options,
    leadership: &Arc<Leadership>,
) -> Result<(), RaftError> {
    let action =
        "writing the intact entries to a new log (on a full disk, free space and start again)";
    let failed = |error| log_failed(action, error);
    let wal_options = WalOptions {
        directory: directory.to_owned(),
        create: Create::IfMissing,
        archive: None,
        ..options.wal.clone()
    };
    let first_bytes = FIRST_SEGMENT_BYTES.min(wal_options.segment_bytes);
    let (wal, _) = Wal::open_skipping(wal_options, first_bytes, None, None).map_err(failed)?;
    found.copy_to(&wal).map_err(failed)?;
    // The vote and the list of memberships may be lost. This writes new ones.
    let store = LogStore::new(wal.clone(), Arc::clone(leadership))?;
    super::force_alone(&store, options)?;
    wal.close().map_err(failed)
}

fn remove(directory: &Path) -> Result<(), RaftError> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(log_failed("removing an unfinished new log", error))
        }
        _ => Ok(()),
    }
}

/// Renames a directory to the first free `<name>.lost-<n>`.
fn set_aside(directory: &Path) -> io::Result<()> {
    if !directory.exists() {
        return Ok(());
    }
    if holdfast_wal::is_in_use(directory)? {
        return Err(io::Error::other("it is in use by another process"));
    }
    let name = |number: u32| {
        let mut name = directory.as_os_str().to_owned();
        name.push(format!(".lost-{number}"));
        PathBuf::from(name)
    };
    let free = (1..).map(name).find(|name| !name.exists());
    let aside = free.ok_or(io::ErrorKind::AlreadyExists)?;
    std::fs::rename(directory, &aside)?;
    tracing::warn!(aside = %aside.display(), "moved the damaged log aside");
    durable::sync_directory(durable::directory_of(directory))
}
