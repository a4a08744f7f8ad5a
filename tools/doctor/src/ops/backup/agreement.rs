//! Decides whether a log may continue a backup.
//!
//! By Raft's log matching property, two logs of a cluster that agree on one entry agree on all
//! before it. So one comparison, at the newest index that both have, is enough.

use super::destination::Destination;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::{ROOT_NAME, Tip};
use crate::inputs::backup::store::Store;
use crate::inputs::timeline::{Next, Timeline};

const ADVICE: &str = "Keep this backup for restores, and give --to a new directory or prefix";
const TAKEOVER_ADVICE: &str = "If this database replaces the one in the backup, run this command once with --take-over in place of --follow. Otherwise give --to a new directory or prefix";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Agreement {
    /// The source has reached the backup's tip.
    Continues,
    /// The source ends before the tip, as a lagging follower does. It may not write yet.
    Behind,
}

/// Compares the source with the backup's tip. After a gap, `Destination::announce` compares terms.
pub(super) fn compare(
    source: &dyn Timeline,
    destination: &mut Destination<'_>,
    interrupt: &Interrupt,
) -> Result<Agreement, BackupError> {
    let was_refused = destination.manifest().diverged.contains(&source.log_id());
    compare_with_tip(source, destination, was_refused, interrupt)
        .inspect_err(|error| remember_refusal(error, source, destination))
}

/// Compares again, because the source's directory can be replaced at any time. Call it between
/// opening and uploading anything that no checksum links to the last upload. An earlier refusal
/// does not count: the source has agreed since.
pub(super) fn confirm(
    source: &dyn Timeline,
    destination: &mut Destination<'_>,
    interrupt: &Interrupt,
) -> Result<Agreement, BackupError> {
    destination.check_source()?;
    compare_with_tip(source, destination, false, interrupt)
        .inspect_err(|error| remember_refusal(error, source, destination))
}

fn remember_refusal(error: &BackupError, source: &dyn Timeline, destination: &mut Destination<'_>) {
    if matches!(error, BackupError::Diverged { .. }) {
        // The refusal matters more than a failure to record it.
        drop(destination.remember_diverged(source.log_id()));
    }
}

fn compare_with_tip(
    source: &dyn Timeline,
    destination: &Destination<'_>,
    was_refused: bool,
    interrupt: &Interrupt,
) -> Result<Agreement, BackupError> {
    let Some(tip) = destination.tip() else {
        return Ok(Agreement::Continues);
    };
    let check = |stored: Tip, own: Tip| {
        stored
            .agrees_with(own)
            .ok_or_else(|| diverged(&*destination.store, stored, own))
    };
    // Copies of a single node can diverge within one term, so terms prove nothing after a gap.
    let without_overlap = || match was_refused {
        true => Err(divergence(
            &*destination.store,
            "an earlier run found that this log has diverged from the backup",
        )),
        false => Ok(Agreement::Continues),
    };
    match source.entries(tip.index)?.next(interrupt)? {
        Next::Entry(entry) => return check(tip, Tip::of(&entry)).map(|()| Agreement::Continues),
        Next::Gap { .. } => return without_overlap(),
        Next::End | Next::Damaged(_) => {}
    }
    if source.bases()?.iter().any(|base| base.index >= tip.index) {
        return without_overlap();
    }
    let last = source.horizon(interrupt)?.clamp(1, tip.index.max(1));
    if let Next::Entry(entry) = source.entries(last)?.next(interrupt)? {
        let own = Tip::of(&entry);
        check(tip, own)?;
        if last == tip.index {
            return Ok(Agreement::Continues);
        }
        if let Some(chunk) = destination.catalog().chunks_with(last).next() {
            let mut entries = chunk.fetch(&*destination.store, &destination.log_id)?;
            let stored = entries.find(|stored| stored.index == last);
            stored.map_or(Ok(()), |stored| check(Tip::of(&stored), own))?;
        }
    }
    Ok(Agreement::Behind)
}

pub(super) fn diverged(store: &dyn Store, stored: Tip, own: Tip) -> BackupError {
    let difference = match (stored.index, stored.term) == (own.index, own.term) {
        true => format!("entry {} differs", own.index),
        false => format!(
            "the backup has entry {} of term {}, and the log has entry {} of term {}",
            stored.index, stored.term, own.index, own.term
        ),
    };
    divergence(
        store,
        &format!(
            "this log has diverged from the backup ({difference}), as after --accept-data-loss or a start from an older copy of the data directory"
        ),
    )
}

/// The error for a backup of the log `stored_id`. A node that is still joining its cluster has
/// no cluster id yet, so an empty source is not refused for good.
pub(super) fn of_other_log(
    source: &dyn Timeline,
    destination: &Destination<'_>,
    stored_id: &str,
    interrupt: &Interrupt,
) -> BackupError {
    let check = || {
        check_has_log(source, interrupt)?;
        destination.check_source()
    };
    check().err().unwrap_or_else(|| {
        let (stored_id, own_id) = (stored_id.escape_debug(), &destination.log_id);
        BackupError::Refused {
            path: destination.store.location().to_path_buf(),
            what: format!(
                "this is the backup of another cluster ({stored_id}, not {own_id}). A cluster gets a new id from --force-new-cluster, from an import of a backup, and when a single node becomes a cluster. {TAKEOVER_ADVICE}"
            ),
        }
    })
}

pub(super) fn check_has_log(
    source: &dyn Timeline,
    interrupt: &Interrupt,
) -> Result<(), BackupError> {
    match source.bases()?.is_empty() && source.entries(1)?.next(interrupt)? == Next::End {
        true => Err(nothing_yet(source)),
        false => Ok(()),
    }
}

pub(super) fn without_root(store: &dyn Store) -> BackupError {
    BackupError::Refused {
        path: store.location().to_path_buf(),
        what: format!(
            "the object {ROOT_NAME} is missing or damaged, so the backup's cluster is unknown. {ADVICE}"
        ),
    }
}

pub(super) fn nothing_yet(source: &dyn Timeline) -> BackupError {
    BackupError::Doctor(DoctorError::NothingDone {
        path: source.location().to_path_buf(),
        what: "there is no snapshot and no committed entry to back up yet".to_owned(),
    })
}

fn divergence(store: &dyn Store, why: &str) -> BackupError {
    BackupError::Diverged {
        path: store.location().to_path_buf(),
        what: format!("{why}. {TAKEOVER_ADVICE}"),
    }
}
