//! The changes that a start makes to the data directory. Each is durable when it returns, and may be
//! repeated.
//!
//! Files that are set aside are first collected in a staging folder, which gets its final name last.
//! While that folder holds anything, the data directory is incomplete. Nothing is deleted.

use std::fs;
use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_wal::durable::sync_directory;

use super::facts::{Directory, STAYING, Staging, Stored, files_to_move};
use super::messages;
use crate::server::ServerError;
use crate::storage::identity::{self, Identity, IdentityError, SET_ASIDE_PREFIX, failed};
use crate::storage::marker::Marker;
use crate::storage::set_aside::staging_folder;

/// One change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Set(Marker),
    Remove(Marker),
    /// Moves the node's files into the staging folder.
    MoveFiles,
    /// Renames the staging folder to `set-aside-<time>`.
    NameFolder,
    CreateIdentity,
    /// Marks an old directory with the oldest format level that this version writes.
    RaiseLevel,
    /// Makes the node bootstrap a cluster with a new id.
    LeaveCluster,
}

impl Step {
    /// What the step makes of a directory, without touching the disk.
    pub(super) fn apply(self, directory: &mut Directory) {
        match self {
            Self::Set(marker) => {
                directory.markers.insert(marker);
                directory.has_files |= !STAYING.contains(&marker);
            }
            Self::Remove(marker) => {
                directory.markers.remove(marker);
                directory.has_same_import &= marker != Marker::IMPORTED;
            }
            Self::MoveFiles => {
                let staying = STAYING.into_iter().filter(|it| directory.has(*it));
                *directory = Directory {
                    markers: staying.collect(),
                    staging: match directory.staging {
                        Staging::Nobody => Staging::Rejoin,
                        begun => begun,
                    },
                    earlier_data: directory.earlier_data.take(),
                    ..Directory::default()
                };
            }
            Self::NameFolder => directory.staging = Staging::Nobody,
            Self::CreateIdentity => {
                (directory.identity, directory.foreign_data) = (Stored::Unjoined, None);
            }
            Self::RaiseLevel => directory.old_level = None,
            Self::LeaveCluster if directory.identity == Stored::Member => {
                directory.identity = Stored::Former;
            }
            Self::LeaveCluster => {}
        }
    }

    /// Carries the step out on the disk and in `directory`, unless that shows it as done.
    pub(super) fn take(
        self,
        config: &Config,
        directory: &mut Directory,
    ) -> Result<(), ServerError> {
        let (dir, mut after) = (&config.dir, directory.clone());
        self.apply(&mut after);
        match self {
            _ if after == *directory => {}
            Self::Set(marker) => marker.set(dir).map_err(ServerError::Directory)?,
            Self::Remove(marker) => marker.remove(dir).map_err(ServerError::Directory)?,
            Self::MoveFiles => move_files(config)?,
            Self::NameFolder => name_folder(config, directory.staging)?,
            Self::CreateIdentity => {
                // A new member's cluster raises its level.
                let level = match config.cluster.is_empty() {
                    true => FormatLevel::NEWEST,
                    false => FormatLevel::OLDEST_WRITTEN,
                };
                Identity::load_or_create_at(dir, config.node_id, level)?;
            }
            Self::RaiseLevel => identity::raise_format_level(dir, FormatLevel::OLDEST_WRITTEN)?,
            Self::LeaveCluster => {
                let mut identity = Identity::load_existing(dir)?;
                identity.leave_cluster();
                identity.store(dir)?;
            }
        }
        *directory = after;
        Ok(())
    }
}

fn move_files(config: &Config) -> Result<(), IdentityError> {
    let (paths, staging) = (files_to_move(config)?, staging_folder(&config.dir));
    holdfast_wal::create_directory(&staging).map_err(failed("create", &staging))?;
    for path in &paths {
        let name = path.file_name().unwrap_or_default();
        fs::rename(path, staging.join(name)).map_err(failed("move", path))?;
    }
    sync(&staging)?;
    sync(&config.dir)
}

fn name_folder(config: &Config, reason: Staging) -> Result<(), IdentityError> {
    let (dir, staging) = (&config.dir, staging_folder(&config.dir));
    // An interrupted move may look complete, and not have been synced.
    sync(&staging)?;
    let aside = (crate::platform::clock::wall_ms()..)
        .map(|time_ms| dir.join(format!("{SET_ASIDE_PREFIX}{time_ms}")))
        .find(|name| !name.exists())
        .expect("a directory holds finitely many names");
    fs::rename(&staging, &aside).map_err(failed("rename", &staging))?;
    sync(dir)?;
    messages::announce_set_aside(config, reason, &aside);
    Ok(())
}

fn sync(dir: &Path) -> Result<(), IdentityError> {
    sync_directory(dir).map_err(failed("sync", dir))
}
