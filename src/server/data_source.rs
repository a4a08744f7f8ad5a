//! Checks `--import` and `replicaof` against each other and against the data directory, and tells
//! Raft whether this node has a source for a new cluster.

use holdfast_config::Config;
use holdfast_engine::level::FormatLevel;
use holdfast_raft::{InitialImport, SourceKind};

use super::ServerError;
use crate::migration::import::{self, backup};
use crate::storage::identity::{self, Identity};
use crate::storage::marker::Marker;

/// Refuses flags and sources of data that do not go together.
pub(super) fn check_options(config: &Config) -> Result<(), ServerError> {
    let source = config.once.import.as_deref();
    refuse_if(
        config.once.rejoin && config.cluster.len() < 2,
        "--rejoin needs `cluster` to list the other nodes, which supply this node's data",
    )?;
    refuse_if(
        config.once.rejoin && source.is_some(),
        "--import is for a single node or a new cluster, but --rejoin fetches the data from the other nodes; \
         start without --import",
    )?;
    if !config.cluster.is_empty() {
        refuse_export_of_member(config)?;
    }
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
    refuse_if(
        config.redis_replication.primary.is_some()
            && (source.is_some() || config.once.export.is_some()),
        "`replicaof` cannot be combined with --import or --export",
    )
}

pub(super) fn refuse_export_of_member(config: &Config) -> Result<(), ServerError> {
    refuse_if(
        config.once.export.is_some(),
        "--export is for a single node: in a cluster, only a quorum knows which entries are committed; \
         run HOLDFAST EXPORT on the leader",
    )
}

/// Refuses what a member cannot do. Runs before anything in the directory changes.
pub(super) fn check_member(config: &Config) -> Result<(), ServerError> {
    if config.cluster.is_empty() || config.once.rejoin {
        return Ok(());
    }
    let dir = &config.dir;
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
    // A mistyped path is reported before a cluster is bootstrapped for it.
    check_import_path(config)
}

/// Refuses an `--import` of a missing file. A node may no longer have the one that it began with.
pub(super) fn check_import_path(config: &Config) -> Result<(), ServerError> {
    let is_needed = || match config.cluster.is_empty() {
        true => !import::is_repeated(config),
        false => !Identity::exists(&config.dir) && !Marker::REPLACEMENT.is_set(&config.dir),
    };
    let source = config.once.import.as_deref();
    match source.filter(|path| !backup::is_url(path) && is_needed()) {
        Some(path) if let Err(error) = path.metadata() => Err(ServerError::Cluster(format!(
            "--import: cannot read {}: {error}",
            path.display()
        ))),
        _ => Ok(()),
    }
}

/// Refuses to serve a partial import, which can only be restarted.
pub(super) fn refuse_unfinished_import(config: &Config) -> Result<(), ServerError> {
    let has_source = config.once.import.is_some() || config.redis_replication.primary.is_some();
    if !has_source && import::is_unfinished(&config.dir) {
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
        (None, None) => stored,
    }
}

fn refuse_if(is_refused: bool, reason: &str) -> Result<(), ServerError> {
    match is_refused {
        true => Err(ServerError::Cluster(reason.to_owned())),
        false => Ok(()),
    }
}
