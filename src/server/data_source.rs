//! Checks `--import` and `replicaof` against each other and against the data directory, and tells
//! Raft whether this node has a source for a new cluster.

use std::path::Path;

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{InitialImport, SourceKind};
use tracing::warn;

use super::ServerError;
use crate::migration::import::{self, backup};
use crate::storage::identity::{self, Identity};
use crate::storage::marker::Marker;

/// Refuses what a member cannot do. Runs before anything in the directory changes.
pub(super) fn check_member(config: &Config) -> Result<(), ServerError> {
    if config.cluster.is_empty() {
        return Ok(());
    }
    let (dir, source) = (&config.dir, config.once.import.as_deref());
    if config.once.rejoin {
        return refuse_if(
            source.is_some(),
            "--import is for a single node or a new cluster, but --rejoin fetches the data from the other nodes; \
             start without --import",
        );
    }
    // Only this directory knows that the data is incomplete.
    refuse_if(
        import::is_unfinished(dir),
        "this single node has an unfinished import; finish it without `cluster`, or empty the data directory",
    )?;
    if config.redis_replication.primary.is_some() {
        refuse_if(
            Marker::COPY.is_set(dir),
            "this single node is a replica; run REPLICAOF NO ONE before you add `cluster`, or empty the data directory",
        )?;
        let is_member = Identity::load(dir, None)?.is_some_and(|it| it.cluster_id.is_some());
        refuse_if(
            is_member && identity::format_level(dir)? < FormatLevel::TWO,
            "`replicaof` in a cluster needs format level 2; start without it, and run RAFT UPGRADE",
        )?;
    }
    // A mistyped path is reported before a cluster is bootstrapped for it. A member may no longer
    // have the file.
    match source.filter(|path| !backup::is_url(path) && !Identity::exists(dir)) {
        Some(path) if let Err(error) = path.metadata() => Err(ServerError::Cluster(format!(
            "--import: cannot read {}: {error}",
            path.display()
        ))),
        _ => Ok(()),
    }
}

/// Keeps a new directory from becoming an empty database in place of one that has a backup. A
/// member may be about to join a running cluster, so it only notes that for a bootstrap.
pub(super) fn check_for_backup(config: &Config) -> Result<(), ServerError> {
    let (dir, marker) = (&config.dir, Marker::HAD_BACKUP);
    let is_new = !Identity::exists(dir)
        || marker.is_set(dir)
            && Identity::load(dir, None)?.is_some_and(|it| it.cluster_id.is_none());
    let has_source = config.once.import.is_some()
        || config.once.rejoin
        || config.redis_replication.primary.is_some();
    let has_backup = |location: &Path| {
        backup::exists(location).map_err(|reason| {
            ServerError::Cluster(format!(
                "the data directory is new, and `holdfast-backup-location` cannot be checked for a backup: {reason}"
            ))
        })
    };
    let noted = match config.backup_location.as_deref().filter(|_| is_new) {
        // This start may end before the bootstrap, and the next one lack the source.
        Some(_) if config.once.import.is_some() && !config.cluster.is_empty() => marker.set(dir),
        Some(location) if !has_source && has_backup(location)? => {
            let reason = format!(
                "the data directory is new, but {} has a backup; recover it with --import (docs/runbooks/lost-cluster.md), or give a new database another `holdfast-backup-location`",
                location.display()
            );
            refuse_if(config.cluster.is_empty(), &reason)?;
            warn!("unless this node joins a running cluster, it will serve nothing: {reason}");
            marker.set(dir)
        }
        _ if marker.is_set(dir) => marker.remove(dir),
        _ => Ok(()),
    };
    noted.map_err(ServerError::Directory)
}

/// Refuses to combine sources of data, and to serve a partial import, which can only be restarted.
pub(super) fn check(config: &Config) -> Result<(), ServerError> {
    let source = config.once.import.as_deref();
    // A member may no longer have the backup.
    let may_be_backup = |path| backup::is_backup(path) || !path.exists();
    refuse_if(
        config.import_time.is_some() && !source.is_some_and(may_be_backup),
        "--import-time needs --import with a backup of `holdfast-doctor backup`",
    )?;
    refuse_if(
        !config.import_settings.is_empty() && source.is_none(),
        "--import-setting needs --import",
    )?;
    if config.redis_replication.primary.is_some() {
        return refuse_if(
            source.is_some() || config.once.export.is_some(),
            "`replicaof` cannot be combined with --import or --export",
        );
    }
    if source.is_none() && import::is_unfinished(&config.dir) {
        return Err(ServerError::Unfinished(config.dir.clone()));
    }
    Ok(())
}

/// What the directory and the options say about the cluster's first data.
pub(super) fn initial_import(config: &Config) -> InitialImport {
    if config.cluster.is_empty() {
        return InitialImport::default();
    }
    let (marker, dir) = (Marker::INITIAL_IMPORT, config.dir.clone());
    let persist = move |is_required| match is_required {
        true => marker.set(&dir),
        false => marker.remove(&dir),
    };
    let stored = InitialImport::new(marker.is_set(&config.dir), Box::new(persist));
    match (&config.once.import, &config.redis_replication.primary) {
        (Some(_), _) => stored.with_source(SourceKind::Import),
        (None, Some(_)) => stored.with_source(SourceKind::Primary),
        (None, None) if Marker::HAD_BACKUP.is_set(&config.dir) => stored.expected(),
        (None, None) => stored,
    }
}

fn refuse_if(is_refused: bool, reason: &str) -> Result<(), ServerError> {
    match is_refused {
        true => Err(ServerError::Cluster(reason.to_owned())),
        false => Ok(()),
    }
}
