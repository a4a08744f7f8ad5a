//! `holdfast-backup-location`: keeps a new directory from becoming an empty database in place of
//! one that has a backup.
//!
//! A single node refuses to start. A member always starts, because it may be about to join a running
//! cluster, which must not depend on the backup's store. Only a bootstrap needs the answer.

use std::path::Path;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_raft::{ImportExpectation, InitialImport};
use tracing::warn;

use super::ServerError;
use crate::migration::import::backup;
use crate::storage::identity::Identity;
use crate::storage::marker::Marker;

/// The pause before a member asks the store again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Looks for a backup if the directory is new. Runs before the directory gets its identity.
pub(super) fn check(config: &Config) -> Result<ImportExpectation, ServerError> {
    let (dir, marker) = (&config.dir, Marker::HAD_BACKUP);
    let is_new = !Identity::exists(dir) || marker.is_set(dir) && !has_joined(dir)?;
    let has_source = config.once.import.is_some()
        || config.once.rejoin
        || config.redis_replication.primary.is_some();
    let is_member = !config.cluster.is_empty();
    let expectation = match config.backup_location.as_deref().filter(|_| is_new) {
        // This start may end before the bootstrap, and the next one lack the source.
        Some(_) if is_member && config.once.import.is_some() => ImportExpectation::Expected,
        Some(location) if !has_source && is_member => look_as_member(location),
        Some(location) if !has_source && let Some((_, reason)) = obstacle(location) => {
            return Err(ServerError::Cluster(reason));
        }
        _ => ImportExpectation::None,
    };
    let noted = match expectation {
        ImportExpectation::None if marker.is_set(dir) => marker.remove(dir),
        ImportExpectation::None => Ok(()),
        _ => marker.set(dir),
    };
    noted.map(|()| expectation).map_err(ServerError::Directory)
}

/// Tells Raft what [`check`] found. Without an answer, a thread asks until it has one or the node
/// has joined a cluster.
pub(super) fn apply(
    config: &Config,
    expectation: ImportExpectation,
    import: &InitialImport,
) -> Result<(), ServerError> {
    import.set_expectation(expectation);
    let (ImportExpectation::Unknown, Some(location)) =
        (expectation, config.backup_location.clone())
    else {
        return Ok(());
    };
    let (dir, import) = (config.dir.clone(), import.clone());
    let retry = move || {
        while import.expectation() == ImportExpectation::Unknown
            && !has_joined(&dir).unwrap_or(false)
        {
            std::thread::sleep(RETRY_INTERVAL);
            import.set_expectation(look_as_member(&location));
        }
    };
    let thread = std::thread::Builder::new().name("backup-guard".to_owned());
    thread.spawn(retry).map(drop).map_err(ServerError::Runtime)
}

fn look_as_member(location: &Path) -> ImportExpectation {
    let Some((expectation, reason)) = obstacle(location) else {
        return ImportExpectation::None;
    };
    warn!("unless this node joins a running cluster, it will serve nothing: {reason}");
    expectation
}

/// Why no empty database may start, if there is a reason.
fn obstacle(location: &Path) -> Option<(ImportExpectation, String)> {
    let shown = location.display();
    match backup::exists(location) {
        Ok(false) => None,
        Ok(true) => Some((
            ImportExpectation::Expected,
            format!(
                "the data directory is new, but {shown} has a backup; recover it with --import (docs/runbooks/lost-cluster.md), \
                 or give a new database another `holdfast-backup-location`"
            ),
        )),
        Err(reason) => Some((
            ImportExpectation::Unknown,
            format!(
                "the data directory is new, and {shown} cannot be checked for a backup: {reason}; to create an empty database \
                 regardless, start once without `holdfast-backup-location` (BACKUP_TO in the packages)"
            ),
        )),
    }
}

fn has_joined(dir: &Path) -> Result<bool, ServerError> {
    Ok(Identity::load(dir, None)?.is_some_and(|it| it.cluster_id.is_some()))
}
