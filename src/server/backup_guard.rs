//! Keeps a new directory from becoming an empty database in place of one that can be restored: from
//! `holdfast-backup-location`, or from the files that `--rejoin` has set aside.
//!
//! A single node refuses to start. A member always starts, because it may be about to join a running
//! cluster, which must not depend on the backup's store. Only a bootstrap needs the answer, and it
//! needs that of every founder. A directory stays new until it has joined a cluster or served alone.

use std::path::Path;
use std::time::Duration;

use holdfast_config::Config;
use holdfast_raft::{ImportExpectation, InitialImport};
use tracing::warn;

use super::ServerError;
use crate::migration::import::backup;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity::{Identity, SET_ASIDE_PREFIX};
use crate::storage::marker::Marker;

/// The pause before a member asks the store again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Looks for something to restore if the directory is new. Runs before the directory gets its identity.
pub(super) fn check(config: &Config) -> Result<ImportExpectation, ServerError> {
    let (dir, marker) = (&config.dir, Marker::UNUSED);
    if !is_new(dir)? {
        return Ok(ImportExpectation::None);
    }
    let has_source = config.once.import.is_some()
        || config.once.rejoin
        || config.redis_replication.primary.is_some();
    let (location, is_member) = (
        config.backup_location.as_deref(),
        !config.cluster.is_empty(),
    );
    let expectation = if is_member && location.is_some() && config.once.import.is_some() {
        // This start may end before the bootstrap, and the next one lack the source.
        ImportExpectation::Expected
    } else if has_source {
        ImportExpectation::None
    } else if is_member {
        look_as_member(dir, location)
    } else if let Some((_, reason)) = obstacle(dir, location) {
        return Err(ServerError::Cluster(reason));
    } else {
        ImportExpectation::None
    };
    if !marker.is_set(dir) {
        marker.set(dir).map_err(ServerError::Directory)?;
    }
    Ok(expectation)
}

/// Called before a node serves. A single node without a source then has data of its own.
pub(super) fn record_start(config: &Config) -> Result<(), ServerError> {
    let is_on_its_own = config.cluster.is_empty()
        && config.once.import.is_none()
        && config.once.export.is_none()
        && config.redis_replication.primary.is_none();
    let (dir, marker) = (&config.dir, Marker::UNUSED);
    match marker.is_set(dir) && (is_on_its_own || !is_new(dir)?) {
        true => marker.remove(dir).map_err(ServerError::Directory),
        false => Ok(()),
    }
}

/// Whether the directory has neither joined a cluster nor served alone.
pub(super) fn is_new(dir: &Path) -> Result<bool, ServerError> {
    // Releases up to 0.4.0 did not mark a directory that `--rejoin` had emptied.
    let is_marked = Marker::UNUSED.is_set(dir) || Marker::REJOINED.is_set(dir);
    Ok(!Identity::exists(dir) || is_marked && !Marker::COPY.is_set(dir) && !has_joined(dir)?)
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
            import.set_expectation(look_as_member(&dir, Some(&location)));
        }
    };
    let thread = std::thread::Builder::new().name("backup-guard".to_owned());
    thread.spawn(retry).map(drop).map_err(ServerError::Runtime)
}

fn look_as_member(dir: &Path, location: Option<&Path>) -> ImportExpectation {
    let Some((expectation, reason)) = obstacle(dir, location) else {
        return ImportExpectation::None;
    };
    warn!("unless this node joins a running cluster, it will serve nothing: {reason}");
    expectation
}

/// Why no empty database may start, if there is a reason.
fn obstacle(dir: &Path, location: Option<&Path>) -> Option<(ImportExpectation, String)> {
    let set_aside = replaced_data(dir).or_else(|| set_aside_data(dir));
    let set_aside = set_aside.map(|reason| (ImportExpectation::Expected, reason));
    set_aside.or_else(|| backup_at(location?))
}

fn replaced_data(dir: &Path) -> Option<String> {
    let marker = Marker::REPLACEMENT;
    marker.is_set(dir).then(|| {
        format!(
            "the data directory is new, but its cluster has had data; restore a backup, or delete {} to \
             create an empty database",
            marker.path(dir).display()
        )
    })
}

fn set_aside_data(dir: &Path) -> Option<String> {
    let entries = dir.read_dir().ok()?.flatten();
    let folder = entries
        .filter(|it| {
            it.file_name()
                .to_string_lossy()
                .starts_with(SET_ASIDE_PREFIX)
        })
        .map(|it| it.path())
        .filter(|it| it.join(LOG_DIRECTORY).is_dir() && !is_new(it).unwrap_or(false))
        .max()?;
    Some(format!(
        "the data directory is new, but --rejoin has left this node's earlier data in {}; to go back to it, stop the \
         node and replace the data directory with that folder; otherwise restore a backup with --import, or delete that folder to create an empty database",
        folder.display()
    ))
}

fn backup_at(location: &Path) -> Option<(ImportExpectation, String)> {
    let shown = location.display();
    match backup::exists(location) {
        Ok(false) => None,
        Ok(true) => Some((
            ImportExpectation::Expected,
            format!(
                "the data directory is new, but {shown} has a backup; recover it with HOLDFAST RESTORE in a cluster, or with --import (docs/runbooks/lost-cluster.md), \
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

/// A cluster that `--force-new-cluster` has left counts too, because its data is still here.
fn has_joined(dir: &Path) -> Result<bool, ServerError> {
    let identity = Identity::load(dir, None)?;
    Ok(identity.is_some_and(|it| it.cluster_id.or(it.former_cluster_id).is_some()))
}
