//! The backup that runs beside this node, as the metrics and the page show it.

use holdfast_files::BackupStatus;
use serde::Serialize;

/// The uploader's last report, and its age.
#[derive(Debug, Serialize)]
pub(crate) struct Backup {
    #[serde(flatten)]
    pub(crate) status: BackupStatus,
    /// The time since the backup was last known to be complete. It grows if the uploader dies, and
    /// not if the clients are idle. `None` before the first upload.
    pub(crate) lag_ms: Option<u64>,
    pub(crate) is_stale: bool,
    /// It has writes that the whole group lacks.
    pub(crate) is_ahead: bool,
}

impl Backup {
    pub(crate) fn new(mut status: BackupStatus, now_ms: i64) -> Self {
        // It means nothing outside this machine.
        status.place = None;
        // After the clock was set back, a dead uploader's last report lies in the future.
        let lag_ms = status.current_at_ms.map(|at_ms| now_ms.abs_diff(at_ms));
        Self {
            is_stale: lag_ms.is_none_or(|lag_ms| lag_ms > status.lag_ms_max),
            is_ahead: false,
            lag_ms,
            status,
        }
    }
}
