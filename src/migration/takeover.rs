//! Finds out whether `holdfast-backup-location` belongs to another database. It does after a recovery, until
//! someone takes it over, and no write is backed up meanwhile.

use std::time::Duration;

use tracing::{debug, error, info};

use super::import::backup;
use crate::node::core::{Core, Shared};
use crate::platform::{simulation, thread};

/// The first and the longest pause between two looks. It doubles each time.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// Looks at the location once the node has its data, and again until no other database owns it.
pub(crate) async fn run(shared: Shared) {
    let location = shared.borrow().config.backup_location.clone();
    let Some(location) = location.filter(|_| !simulation::is_running()) else {
        return;
    };
    let mut pause = PAUSE_MIN;
    while shared.borrow().features.migration.source().is_takeover_due != Some(false) {
        tokio::time::sleep(pause).await;
        let Some(own) = own_id(&shared.borrow()) else {
            continue;
        };
        pause = PAUSE_MAX.min(pause * 2);
        let given = location.clone();
        let owner = thread::run("backup-guard", move || backup::owner_of(&given)).await;
        let is_due = match owner.map_err(|error| error.to_string()).flatten() {
            Ok(owner) => owner.is_some_and(|it| it != own),
            Err(why) => {
                // The uploader reports a location that cannot be reached.
                debug!(why, "cannot tell which database owns the backup location");
                continue;
            }
        };
        let core = &mut *shared.borrow_mut();
        match (
            core.features
                .migration
                .source_mut()
                .is_takeover_due
                .replace(is_due),
            is_due,
        ) {
            (None, true) => {
                let text = format!(
                    "this database is not backed up, because {0} belongs to another; if this is a copy for tests, give it \
                     another location; only if it replaces that database, run `holdfast-doctor backup {1} --to {0} --take-over`",
                    location.display(),
                    core.config.dir.display()
                );
                error!("ALARM: {text}");
                core.cluster.journal.keep_warning(&text);
            }
            (Some(true), false) => {
                info!("the backup location no longer belongs to another database");
            }
            _ => {}
        }
    }
}

/// The id under which this database is backed up, once it serves.
fn own_id(core: &Core) -> Option<[u8; 16]> {
    let owner = core.group.replication().owner();
    let has_joined = core.config.cluster.is_empty() || owner.cluster_id.is_some();
    let serves = !core.group.is_loading() && !core.features.migration.is_loading_import();
    // The location belongs to the cluster that has replaced this one.
    let is_barred = core.group.raft().why_barred().is_some();
    (has_joined && serves && !is_barred).then(|| owner.name())
}
