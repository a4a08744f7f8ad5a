//! The node on this machine: where its data is, and whether a backup still follows it.

use std::path::{Path, PathBuf};

use holdfast_files::BackupStatus;

use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::generations;
use crate::inputs::backup::store::Store;
use crate::inputs::log::Origin;
use crate::inputs::timeline::Timeline;

/// The data directory that a `.conf` file names. Any other path is returned as it is.
pub(crate) fn directory(node: &Path) -> Result<PathBuf, DoctorError> {
    if !node.is_file() || node.extension().is_none_or(|it| it != "conf") {
        return Ok(node.to_owned());
    }
    let found = holdfast_config::data_directory(node, std::env::vars_os());
    found.map_err(|error| DoctorError::NothingDone {
        path: node.to_owned(),
        what: error.to_string(),
    })
}

/// Why the backup of the data set `log_id` is stale, if this node shows that it is.
pub(crate) fn staleness(
    node: &Path,
    (store, log_id): (&dyn Store, &str),
    interrupt: &Interrupt,
) -> Result<Option<String>, DoctorError> {
    let directory = directory(node)?;
    let shown = shown_path(&directory);
    // The trial may run on a machine without a node, or beside one that is being repaired.
    let source = Origin::open(&directory, None, &[]).ok();
    let Some(source) = source.filter(Timeline::is_current) else {
        note(&format!(
            "{shown} has no readable log of a node, so the backup is not compared with one"
        ));
        return Ok(None);
    };
    let status = BackupStatus::read(&directory).ok().flatten();
    let status = status.filter(|it| generations::is_at(store, it.destination.as_ref()));
    if source.data_set_id() != log_id {
        return Ok(status.map(|_| format!("{shown} now holds another database")));
    }
    let wanted = source.horizon(interrupt)?;
    let reached = Catalog::load(store)?.ranges().pop();
    let reached = reached.map_or(0, |range| range.latest.index);
    let is_late = |status: BackupStatus| {
        let lag_ms = now_ms().saturating_sub(status.current_at_ms.unwrap_or(0));
        u64::try_from(lag_ms).is_ok_and(|lag_ms| lag_ms > status.lag_ms_max)
    };
    Ok(if !source.is_live() && reached <= wanted {
        Some(format!(
            "no node uses {shown}, and no other node has added to the backup"
        ))
    } else if reached < wanted && status.is_some_and(is_late) {
        Some(format!(
            "the node in {shown} has newer writes, and its uploader has stopped or fallen behind"
        ))
    } else {
        None
    })
}
