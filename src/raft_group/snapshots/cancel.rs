//! BGSAVE CANCEL. Only a snapshot that nothing but BGSAVE has asked for can be cancelled: replicas,
//! backups, shutdowns and the purge of the log depend on the others.

use holdfast_engine::error::AdminError;
use tracing::info;

use super::{Purpose, capture, request};
use crate::raft_group::RaftGroup;

/// Which snapshots may be cancelled.
#[derive(Debug, Default)]
pub(super) struct Cancellation {
    /// Only BGSAVE has asked for the snapshot that is requested or in progress.
    pub(super) allows_current: bool,
    /// The same for the snapshot that is scheduled behind it.
    pub(super) allows_scheduled: bool,
    /// The snapshot in progress has been cancelled, and its writer has not ended yet.
    pub(super) is_pending: bool,
    /// The snapshots that have ended by cancellation, or by a leader change.
    pub(super) count: u64,
}

/// What was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cancelled {
    /// A snapshot in progress.
    Started,
    /// One that waited for a batch boundary.
    Requested,
    /// One that waited for another snapshot.
    Scheduled,
}

/// Requests a snapshot that BGSAVE CANCEL may cancel.
pub(crate) fn request_cancellable(group: &mut RaftGroup) {
    let snapshots = &group.snapshots;
    let is_busy = snapshots.is_busy();
    let is_alone = snapshots.facts.scheduled.is_none() || snapshots.cancellation.allows_scheduled;
    request(group, Purpose::Save);
    let cancellation = &mut group.snapshots.cancellation;
    if is_busy {
        cancellation.allows_scheduled = is_alone;
    } else {
        cancellation.allows_current = true;
    }
}

/// Cancels the snapshot of BGSAVE. One that is already being renamed still completes.
///
/// # Errors
/// There is none, or something else needs it.
pub(crate) fn cancel(group: &mut RaftGroup) -> Result<Cancelled, AdminError> {
    let snapshots = &mut group.snapshots;
    if std::mem::take(&mut snapshots.cancellation.allows_scheduled) {
        snapshots.facts.scheduled = None;
        return Ok(Cancelled::Scheduled);
    }
    if snapshots.underway_for() != Some(Purpose::Save) {
        return Err(AdminError::NoSaveToCancel);
    }
    if !snapshots.cancellation.allows_current {
        return Err(AdminError::SaveIsNeeded);
    }
    info!("BGSAVE CANCEL: the snapshot is cancelled");
    if std::mem::take(&mut snapshots.is_requested) {
        snapshots.facts.since = None;
        return Ok(Cancelled::Requested);
    }
    snapshots.cancellation.is_pending = true;
    capture::cancel(group);
    Ok(Cancelled::Started)
}
