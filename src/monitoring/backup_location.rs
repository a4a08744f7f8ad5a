//! Finds out whether the uploader fills another place than `holdfast-backup-location`. A restore would
//! then find an old backup there, or none.

use std::time::Duration;

use holdfast_files::BackupStatus;
use tracing::warn;

use crate::node::core::Shared;
use crate::platform::thread;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// After a reboot, the report is of the last mount until the uploader has started.
const LOOKS_BEFORE_WARNING: u64 = 60;

/// Compares the two until the process exits. It touches the location only for a new report, or while they differ.
pub(super) async fn watch(shared: Shared) {
    let Some(location) = shared.borrow().config.backup_location.clone() else {
        return;
    };
    let (mut own, mut differences_count) = (None, 0);
    loop {
        tokio::time::sleep(LOOK_INTERVAL).await;
        let reported = shared.borrow().features.migration.source().uploader_place;
        if reported.is_some() && reported != own {
            // A mount may hang, so this takes no thread that other work needs.
            let given = location.clone();
            let look = thread::run("backup-location", move || BackupStatus::place_of(&given));
            let Ok(place) = look.await else { continue };
            own = place;
        }
        let differs = reported.is_some() && reported != own;
        shared
            .borrow_mut()
            .features
            .migration
            .source_mut()
            .is_backup_elsewhere = differs;
        differences_count = if differs { differences_count + 1 } else { 0 };
        if differences_count == LOOKS_BEFORE_WARNING {
            warn!(
                location = %location.display(),
                "the uploader does not write to `holdfast-backup-location`, so a restore would miss its \
                 backup; give the uploader's `--to` the same location"
            );
        }
    }
}
