//! What a repaired node does with the files that it has set aside. They may be the last copy of
//! something, so it deletes them only once it has shown that the cluster has all their data.

use std::io;
use std::path::{Path, PathBuf};

use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder;
use holdfast_raft::{FormerLog, Raft};
use holdfast_wal::archive::{HISTORY_DIRECTORY, directory_of};
use tracing::{error, info, warn};

use crate::node::core::Shared;
use crate::platform::thread;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::Identity;
use crate::storage::marker::{Marker, Markers};
use crate::storage::set_aside;
use crate::storage::snapshot::files;
use crate::storage::volumes::Store;

/// The repaired node, as the thread that reads its old files sees it.
struct Successor {
    dir: PathBuf,
    cluster_id: Option<[u8; 16]>,
    raft: Raft,
    volumes: Store,
    /// The volumes of which its ledgers need a file.
    owed: Vec<VolumeName>,
}

/// Deletes each folder of a self-repair, or raises an alarm. The node must have applied its promotion.
pub(super) async fn settle(shared: &Shared) {
    let node = {
        let core = shared.borrow();
        Successor {
            dir: core.config.dir.clone(),
            cluster_id: core.group.replication().owner().cluster_id,
            raft: core.group.raft().clone(),
            volumes: core.group.volumes().clone(),
            owed: core.group.owed_volumes(),
        }
    };
    let settling = thread::run("self-repair", move || node.settle_all());
    match settling.await.flatten() {
        Ok(alarms) => {
            for text in alarms {
                error!("ALARM: {text}");
                shared.borrow_mut().cluster.journal.keep_warning(&text);
            }
        }
        Err(error) => warn!(%error, "cannot look for files that this node had set aside"),
    }
}

impl Successor {
    /// Returns an alarm for each folder that stays.
    fn settle_all(&self) -> io::Result<Vec<String>> {
        let mut folders = set_aside::folders(&self.dir)?;
        folders.retain(|it| Markers::read(it).is_ok_and(set_aside::is_of_repair));
        let alarm = |folder: &PathBuf| {
            let reason = self.settle(folder).err()?;
            Some(format!(
                "this node is repaired, but keeps {}: {reason}; these files may be the only copy of acknowledged \
                 writes (\"Old copies\" in docs/runbooks/lost-disk.md)",
                folder.display()
            ))
        };
        Ok(folders.iter().filter_map(alarm).collect())
    }

    fn settle(&self, folder: &Path) -> io::Result<()> {
        // Only an interrupted deletion leaves a folder without an identity.
        if let Some(former) = Identity::load(folder, None).map_err(io::Error::other)? {
            self.rescue_volumes(folder, &former)?;
            if let Some(reason) = self.why_needed(folder, &former)? {
                // Release 0.8.0 would delete the folder without it.
                Marker::INTACT.set(folder)?;
                return Err(io::Error::other(reason));
            }
        }
        match set_aside::delete(folder) {
            Ok(()) => {
                info!("this node is repaired, and has deleted the files that it had set aside");
            }
            Err(error) => warn!(%error, "cannot delete the files that this node had set aside"),
        }
        Ok(())
    }

    /// Takes the volumes that no member could send. The others then fetch them from this node.
    fn rescue_volumes(&self, folder: &Path, former: &Identity) -> io::Result<()> {
        let history = directory_of(&folder.join(HISTORY_DIRECTORY), &former.log_id);
        for source in [folder, &history].map(Folder::of_directory) {
            let mut names = source.list()?;
            names.retain(|it| self.owed.binary_search(it).is_ok());
            names.retain(|it| self.volumes.confirm(*it).is_err());
            for name in names {
                match source.read(name) {
                    Err(error) if holdfast_wal::is_damage(&error) => {}
                    _ => self.volumes.copy_from(&source, name)?,
                }
            }
        }
        Ok(())
    }

    fn why_needed(&self, folder: &Path, former: &Identity) -> io::Result<Option<&'static str>> {
        if former.cluster_id != self.cluster_id {
            // It may be newer than the backup or the survivor that this cluster began with.
            return Ok(Some("it belongs to a former cluster"));
        }
        let log = FormerLog::read(folder, &folder.join(LOG_DIRECTORY), former.log_id)?;
        let snapshot = files::list(folder)?.first().map(|it| it.index);
        Ok(if !self.raft.includes(&log) {
            Some("its log has entries that were not found in the cluster's")
        } else if snapshot > log.last_index() {
            Some("too little is left of its log to compare its snapshot with the cluster's data")
        } else {
            None
        })
    }
}
