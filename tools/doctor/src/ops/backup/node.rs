//! The node on this machine: where its data is, and whether a backup still follows it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use holdfast_files::BackupStatus;

use super::status::STALE_MARGIN;
use super::takeover::entry_at;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::chunk::batch_time_ms;
use crate::inputs::backup::generations;
use crate::inputs::backup::manifest::Manifest;
use crate::inputs::backup::store::Store;
use crate::inputs::log::Origin;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Next, Timeline};

fn is_configuration(node: &Path) -> bool {
    node.is_file() && node.extension().is_some_and(|it| it == "conf")
}

/// The data directory that a `.conf` file names. Any other path is returned as it is.
pub(crate) fn directory(node: &Path) -> Result<PathBuf, DoctorError> {
    if !is_configuration(node) {
        return Ok(node.to_owned());
    }
    let found = holdfast_config::data_directory(node, std::env::vars_os());
    let (directory, unreadable) = found.map_err(|error| DoctorError::NothingDone {
        path: node.to_owned(),
        what: error.to_string(),
    })?;
    if let Some(error) = unreadable {
        note(&format!(
            "warning: {error}; assuming that it does not set `dir`"
        ));
    }
    Ok(directory)
}

/// The directory that a `.conf` file names now, once a node uses it and none uses `old`.
pub(super) fn moved_directory(node: &Path, old: &Path) -> Option<PathBuf> {
    let is_used = |it: &Path| holdfast_wal::is_in_use(&it.join("wal")).unwrap_or(false);
    if !is_configuration(node) {
        return None;
    }
    let (named, _) = holdfast_config::data_directory(node, std::env::vars_os()).ok()?;
    (named != old && is_used(&named) && !is_used(old)).then_some(named)
}

/// Why the backup is stale, if this node shows that it is. Fails if there is no such node.
pub(crate) fn staleness(
    node: &Path,
    (store, backup): (&dyn Store, &dyn Timeline),
    interrupt: &Interrupt,
) -> Result<Option<String>, DoctorError> {
    let directory = directory(node)?;
    let shown = shown_path(&directory);
    if is_vacant(&directory) {
        return Err(DoctorError::NothingDone {
            path: directory,
            what: "no node has its data there, so the backup is not compared with one; correct --node, or leave it out".to_owned(),
        });
    }
    let source = Origin::open(&directory, None, &[])?;
    if source.data_set_id() != backup.data_set_id() {
        return Ok(Some(format!("{shown} holds another database")));
    }
    let wanted = source.horizon(interrupt)?;
    let reached = Catalog::load(store)?.ranges().pop();
    let reached = reached.map_or(0, |range| range.latest.index);
    if has_diverged(&source, (store, backup), reached.min(wanted), interrupt)? {
        return Ok(Some(format!(
            "the log in {shown} has diverged from it, as after --accept-data-loss or a start from an older copy, \
             so no uploader can continue it. If that node has the right data, run `backup --take-over`"
        )));
    }
    let status = BackupStatus::read(&directory).ok().flatten();
    let status = status.filter(|it| generations::is_at(store, it.destination.as_ref()));
    let is_late = || match status {
        Some(status) => Ok(age_ms(status.current_at_ms.unwrap_or(0)) > status.lag_ms_max),
        None => has_old_write_after(reached, &source, interrupt),
    };
    Ok(if !source.is_live() && reached <= wanted {
        Some(format!(
            "no node uses {shown}, and no other node has added to the backup"
        ))
    } else if reached < wanted && is_late()? {
        Some(format!(
            "the node in {shown} has newer writes, and its uploader has stopped or fallen behind"
        ))
    } else {
        None
    })
}

/// Compares the two logs at `index`. If either lacks that entry, an uploader may have compared them earlier.
fn has_diverged(
    source: &dyn Timeline,
    (store, backup): (&dyn Store, &dyn Timeline),
    index: u64,
    interrupt: &Interrupt,
) -> Result<bool, DoctorError> {
    let own = entry_at(source, index.max(1), interrupt)?;
    if let Some((own, stored)) = own.zip(entry_at(backup, index.max(1), interrupt)?) {
        return Ok(!own.agrees_with(stored));
    }
    let manifest = Manifest::read(store)?.0;
    Ok(manifest.is_some_and(|it| it.diverged.contains(&source.log_id())))
}

/// Whether it is absent, or as empty as a new file system.
fn is_vacant(directory: &Path) -> bool {
    match directory.read_dir() {
        Ok(mut entries) => entries.all(|it| it.is_ok_and(|it| it.file_name() == "lost+found")),
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

/// Whether an uploader on any node should have stored the first write after this index by now.
fn has_old_write_after(
    index: u64,
    source: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<bool, DoctorError> {
    let mut entries = source.entries(index + 1)?;
    loop {
        match entries.next(interrupt)? {
            Next::Entry(entry) => {
                if let Some(log_ms) = batch_time_ms(&entry) {
                    let wall_ms = WallClock::of(source, interrupt)?.wall_ms(log_ms);
                    return Ok(u128::from(age_ms(wall_ms)) > STALE_MARGIN.as_millis());
                }
            }
            Next::End => return Ok(false),
            Next::Gap { .. } | Next::Damaged(_) => return Ok(true),
        }
    }
}

fn age_ms(time_ms: i64) -> u64 {
    u64::try_from(now_ms().saturating_sub(time_ms)).unwrap_or(0)
}
