//! Checks that the files which the next start needs still have their names, and replaces those that have not.
//!
//! A node goes on using the descriptor of a deleted file, so no read or write shows the loss. This check reads little,
//! and can run often. It writes only into the directory in which the node has started.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use holdfast_engine::level::FormatLevel;
use holdfast_wal::{Damage, Wal, is_damage};
use tracing::error;

use super::repair;
use crate::node::core::{Core, Shared};
use crate::platform::{simulation, thread};
use crate::storage::history::GROUP;
use crate::storage::identity::{self, Identity};
use crate::storage::reread::Rereader;
use crate::storage::snapshot::InstallError;
use crate::storage::snapshot::files::{self, Generation};

/// What the node knows about its files.
struct Known {
    dir: PathBuf,
    inode: Option<(u64, u64)>,
    identity: Identity,
    level: FormatLevel,
    snapshot_index: Option<u64>,
    wal: Wal,
}

/// What only a snapshot can replace.
struct Lost {
    snapshot: Option<(u64, String)>,
    segment: Option<Damage>,
}

/// Notes which directory the node has started in.
pub(super) async fn note_directory(shared: &Shared) {
    let dir = shared.borrow().config.dir.clone();
    let inode = crate::node::files::run(shared, move || inode_of(&dir).ok()).await;
    let mut core = shared.borrow_mut();
    core.disk_checks.directory = inode;
}

/// Returns once a snapshot has replaced what was lost. The segments that it covers may still have to go.
pub(crate) async fn check(shared: Shared) {
    let lock = Rc::clone(&shared.borrow().disk_checks.repair);
    let mut given_up = lock.lock().await;
    // Until then, the data is not in memory.
    if shared.borrow().group.is_loading() || simulation::is_running() {
        return;
    }
    let known = Known::of(&shared.borrow());
    let looking = thread::run("disk-check", move || {
        let mut replaced = Vec::new();
        (known.look(&mut replaced), replaced)
    });
    let (lost, replaced) = match looking.await {
        Ok(found) => found,
        Err(error) => return error!(%error, "cannot start the thread that checks the disk"),
    };
    for text in replaced {
        repair::report(&mut shared.borrow_mut(), &text);
    }
    note_lasting_loss(&mut shared.borrow_mut(), lost.as_ref().err());
    let Ok(Lost { snapshot, segment }) = lost else {
        return;
    };
    let newest = shared.borrow().group.snapshots().newest_index();
    if let Some((index, fault)) = snapshot.filter(|(index, _)| Some(*index) == newest) {
        repair::snapshot(&shared, index, &fault).await;
    }
    if let Some(damage) = segment {
        repair::log(&shared, &damage, &mut given_up).await;
    }
}

fn note_lasting_loss(core: &mut Core, why: Option<&String>) {
    let noted = &mut core.disk_checks.lasting_loss;
    if let (None, Some(why)) = (std::mem::replace(noted, why.cloned()), why) {
        let text = format!(
            "{why}; this node's next start will fail or find other data; put the directory back, or do not stop the node \
             before another node or a backup has its data"
        );
        repair::report(core, &text);
    }
}

impl Known {
    fn of(core: &Core) -> Self {
        let (group, owner) = (&core.group, core.group.replication().owner());
        Self {
            dir: core.config.dir.clone(),
            inode: core.disk_checks.directory,
            identity: Identity {
                node_id: group.raft().id(),
                log_id: owner.log_id,
                hash_seed: group.keyspace().encodings.seed.0,
                cluster_id: owner.cluster_id,
                former_cluster_id: owner.former_cluster_id,
            },
            level: FormatLevel(group.format_levels().directory()),
            snapshot_index: group.snapshots().newest_index(),
            wal: group.raft().wal().clone(),
        }
    }

    /// Replaces the files that need no snapshot, and describes each in `replaced`.
    ///
    /// # Errors
    /// Why the node cannot get its files back.
    fn look(&self, replaced: &mut Vec<String>) -> Result<Lost, String> {
        let dir = self.dir.display();
        let is_elsewhere = match inode_of(&self.dir) {
            Ok(found) => self.inode.is_some_and(|it| it != found),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        if is_elsewhere {
            return Err(format!("{dir} was deleted, moved or replaced"));
        }
        // The spares come before the segments in use, which they may become at any time.
        let spare = self.wal.replace_lost_spares().map_err(|error| {
            format!("the log's directory in {dir} is lost, and cannot be created again: {error}")
        })?;
        replaced.extend(spare.map(|name| {
            format!("another process has deleted or replaced the spare log segment {name}; it is created again")
        }));
        if let Some(fault) = Rereader::identity(&self.dir, &self.identity, self.level) {
            let damage = format!(
                "{} is damaged: {fault}",
                identity::path(&self.dir).display()
            );
            let stored = self.identity.store_at(&self.dir, self.level);
            stored.map_err(|error| format!("{damage}, and {error}"))?;
            replaced.push(format!("{damage}; it was written again"));
        }
        let snapshot = self.snapshot_index;
        Ok(Lost {
            snapshot: snapshot.and_then(|index| Some((index, self.fault_of_snapshot(index)?))),
            segment: self.wal.find_lost_segment(GROUP),
        })
    }

    /// Reads only the file's first fields.
    fn fault_of_snapshot(&self, index: u64) -> Option<String> {
        let path = files::path_of(&self.dir, index);
        match files::position_of(&Generation { index, path }) {
            Ok(found) if self.identity.owner().has_name(found.log_id) => None,
            Ok(_) => Some("it belongs to another database".to_owned()),
            Err(InstallError::Io(error)) if error.kind() == ErrorKind::NotFound => {
                Some("the file is missing".to_owned())
            }
            Err(error) => is_damage(&error).then(|| error.to_string()),
        }
    }
}

fn inode_of(dir: &Path) -> io::Result<(u64, u64)> {
    match fs::metadata(dir)? {
        found if found.nlink() == 0 => Err(ErrorKind::NotFound.into()),
        found => Ok((found.dev(), found.ino())),
    }
}
