//! How a process takes over its data directory, before `server` opens the log in it: the lock, `--rejoin`, `--force-new-cluster`.
//!
//! Always holds: nothing in the directory is changed without the lock, and `--force-new-cluster` is written down only once the options
//! and the peer port have been accepted.

use std::fs::{File, TryLockError};
use std::path::Path;

use holdfast_config::Config;
use holdfast_raft::PeerOptions;
use tracing::warn;

use super::{ServerError, rejoin};
use crate::shard::cluster;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::{self, Identity, IdentityError};
use crate::storage::marker::Marker;
use crate::transfer::import;

/// A data directory that no other process has, for as long as this lives.
#[derive(Debug)]
pub(super) struct Claim {
    pub(super) identity: Identity,
    /// The other nodes, if the options name some.
    pub(super) peers: Option<PeerOptions>,
    _lock: File,
}

impl Claim {
    /// Takes the directory of these options, which is made if it is not there.
    ///
    /// # Errors
    /// It is in use, another node's or another server's, or the options do not fit it.
    pub(super) fn of(config: &mut Config) -> Result<Self, ServerError> {
        if config.once.export.is_some() && !Identity::exists(&config.dir) {
            return Err(ServerError::NothingToExport(config.dir.clone()));
        }
        let lock = lock(&config.dir)?;
        check_import_is_alone(config)?;
        if config.once.rejoin {
            rejoin::run(config)?;
        } else {
            rejoin::refuse_unfinished(&config.dir)?;
        }
        if config.once.import.is_none() {
            identity::refuse_foreign_data(&config.dir)?;
        }
        let mut identity = Identity::load_or_create(&config.dir, config.node_id)?;
        if !config.once.rejoin && Marker::REJOINED.is_set(&config.dir) {
            let removed = Marker::REJOINED.remove(&config.dir);
            removed.map_err(ServerError::Directory)?;
        }
        drop_forgotten_force(config, &identity);
        if config.once.force_new_cluster {
            identity.leave_cluster();
        }
        let peers = cluster::peers(config, &identity).map_err(ServerError::Cluster)?;
        if config.once.export.is_some() && (peers.is_some() || identity.cluster_id.is_some()) {
            let reason = "--export is for a node alone: what of a cluster's log counts, others decide; ask the running leader with HOLDFAST EXPORT";
            return Err(ServerError::Cluster(reason.to_owned()));
        }
        check_origin_of_data(config)?;
        if config.once.force_new_cluster {
            identity.store(&config.dir)?;
            let marked = Marker::FORCED.set(&config.dir);
            marked.map_err(ServerError::Directory)?;
        }
        Ok(Self {
            identity,
            peers,
            _lock: lock,
        })
    }
}

/// The node serves. If it does without `--force-new-cluster`, that option counts again at the next start.
pub(super) fn note_start(config: &Config) -> Result<(), ServerError> {
    if config.once.names_force
        || config.once.export.is_some()
        || !Marker::FORCED.is_set(&config.dir)
    {
        return Ok(());
    }
    let removed = Marker::FORCED.remove(&config.dir);
    removed.map_err(ServerError::Directory)
}

/// The directory itself is locked, as the log with its own lock may not be there yet, or is about to be put aside.
fn lock(dir: &Path) -> Result<File, IdentityError> {
    holdfast_wal::create_directory(dir).map_err(identity::failed("create", dir))?;
    let file = File::open(dir).map_err(identity::failed("open", dir))?;
    let is_in_use = match file.try_lock() {
        Err(TryLockError::WouldBlock) => true,
        // Network file systems lock no directories, and the doctor takes only the log's lock.
        Ok(()) | Err(TryLockError::Error(_)) => {
            let wal = dir.join(LOG_DIRECTORY);
            holdfast_wal::is_in_use(&wal).map_err(identity::failed("look into", &wal))?
        }
    };
    if is_in_use {
        return Err(IdentityError::InUse(dir.to_owned()));
    }
    Ok(file)
}

/// Does not follow a `--force-new-cluster` that is left over from the last start: the cluster that it made then may have other
/// members by now, and would be split.
fn drop_forgotten_force(config: &mut Config, identity: &Identity) {
    config.once.names_force = config.once.force_new_cluster;
    let is_in_forced_cluster = Marker::FORCED.is_set(&config.dir) && identity.cluster_id.is_some();
    if config.once.force_new_cluster && is_in_forced_cluster {
        warn!(
            "--force-new-cluster is ignored, as the last start had it, too; to force another cluster, start once without it"
        );
        config.once.force_new_cluster = false;
    }
}

/// Only this directory would know of an import that broke off, while other nodes served a part of it.
fn check_import_is_alone(config: &Config) -> Result<(), ServerError> {
    let is_unfinished = !config.once.rejoin && import::is_unfinished(&config.dir);
    if !config.cluster.is_empty() && (config.once.import.is_some() || is_unfinished) {
        let reason = "--import is for a node alone, which can grow into a cluster once the import is finished; the leader of a cluster takes HOLDFAST IMPORT";
        return Err(ServerError::Cluster(reason.to_owned()));
    }
    Ok(())
}

/// A part of an import is only begun anew, and data come from one place.
fn check_origin_of_data(config: &Config) -> Result<(), ServerError> {
    let imports = config.once.import.is_some();
    if config.redis_replication.primary.is_some() {
        if imports || config.once.export.is_some() || !config.cluster.is_empty() {
            let reason = "`replicaof` is for a node alone that serves: it does not go with `cluster`, --import or --export";
            return Err(ServerError::Cluster(reason.to_owned()));
        }
        return Ok(());
    }
    if !imports && import::is_unfinished(&config.dir) {
        return Err(ServerError::Unfinished(config.dir.clone()));
    }
    Ok(())
}
