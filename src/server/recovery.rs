//! Starts a node whose data directory is damaged: from an older snapshot, which loses nothing, or
//! with `--accept-data-loss`.
//!
//! Only corruption triggers a fallback. Abandoned files are set aside and never deleted, and a
//! member of a cluster never abandons data on its own.

use holdfast_config::Config;
use holdfast_metadata::Folder;
use holdfast_raft::{Loss, RaftError};
use holdfast_wal::WalError;
use tracing::error;

use super::ServerError;
use super::start::{Claim, Stage};
use super::startup::StartPoint;
use crate::platform::rare::Rare;
use crate::storage::identity::Identity;
use crate::storage::set_aside::staging_folder;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::{dump, reader};
use crate::storage::volumes;

/// Removes what a crash has left of unfinished work, and lists the snapshots, newest first.
pub(super) fn list_snapshots(
    config: &Config,
    identity: &Identity,
) -> Result<Vec<Generation>, ServerError> {
    let failed = |source| ServerError::Snapshots {
        path: config.dir.clone(),
        source,
    };
    // It is missing, or empty and meaningless.
    drop(std::fs::remove_dir(staging_folder(&config.dir)));
    files::remove_temporaries(&config.dir).map_err(failed)?;
    volumes::files::remove_unfinished(&Folder::of_directory(&config.dir)).map_err(failed)?;
    // The file may be the source of the import.
    if config.once.import.is_none() {
        check_dump(config)?;
        dump::settle_at_start(&config.dir, &config.dump_file).map_err(failed)?;
    }
    files::restore_from_dump(&config.dir, &config.dump_file, identity.owner()).map_err(failed)?;
    files::list(&config.dir).map_err(failed)
}

/// Refuses a dump that was put into the directory, as one would to restore Redis.
pub(super) fn check_dump(config: &Config) -> Result<(), ServerError> {
    match dump::is_foreign(&config.dir, &config.dump_file) {
        true => Err(ServerError::ForeignDump(config.dir.join(&config.dump_file))),
        false => Ok(()),
    }
}

/// Starts from the newest snapshot, and falls back as far as the options allow.
pub(super) fn start<T>(
    config: &Config,
    claim: &Claim,
    generations: &[Generation],
    start: &impl Fn(StartPoint) -> Result<T, ServerError>,
) -> Result<T, ServerError> {
    let result = start(StartPoint::with(generations.first(), Loss::Nothing));
    let result = match result {
        // The log is retained from the older snapshot on for exactly this case.
        Err(ServerError::Snapshot { .. }) => try_older(result, generations, start),
        result => result,
    };
    match result {
        Err(error) if config.once.accept_data_loss && error.is_damage() => {
            accept_loss(error, config, claim, generations, start)
        }
        result => result,
    }
}

/// Tries the older snapshots, newest first, until the node starts.
fn try_older<T>(
    mut result: Result<T, ServerError>,
    generations: &[Generation],
    start: &impl Fn(StartPoint) -> Result<T, ServerError>,
) -> Result<T, ServerError> {
    Rare::OlderSnapshotUsed.note();
    // The last attempt uses no snapshot, which works if the log has never been purged.
    for generation in generations.iter().skip(1).map(Some).chain([None]) {
        let fallback_reason = result.as_ref().err().map(damage_of);
        if let Some(error) = &fallback_reason {
            let older = generation.map(|generation| generation.path.display().to_string());
            let older = older.unwrap_or_else(|| "the log only".to_owned());
            error!(%error, older, "ALARM: the newest snapshot is damaged; falling back to older data");
        }
        let start_point = StartPoint {
            fallback_reason,
            ..StartPoint::with(generation, Loss::Nothing)
        };
        match start(start_point) {
            Err(error) if error.is_damage() => {
                error!(error = %damage_of(&error), "the fallback failed");
            }
            ended => {
                result = ended;
                break;
            }
        }
    }
    result
}

/// An error without its remedy. After a fallback nothing is lost, and importing a backup would lose writes.
fn damage_of(error: &ServerError) -> String {
    match error {
        ServerError::Snapshot { path, source } => format!("{}: {source}", path.display()),
        other => other.to_string(),
    }
}

/// Starts a single or forced node from its newest intact snapshot, and the entries that continue it. First
/// truncates the log at the corruption. If that fails, abandons the log. Without an intact snapshot,
/// the truncated log must suffice.
fn accept_loss<T>(
    error: ServerError,
    config: &Config,
    claim: &Claim,
    generations: &[Generation],
    start: &impl Fn(StartPoint) -> Result<T, ServerError>,
) -> Result<T, ServerError> {
    if let Err(refusal) = claim.reach(config, Stage::Damaged) {
        return Err(ServerError::Cluster(format!("{error}; {refusal}")));
    }
    let is_log_damage = matches!(error, ServerError::Log { .. });
    error!(%error, "ALARM: data loss is accepted");
    // A missing log would start an empty database in place of the damaged snapshots.
    let mut may_use_log_only = is_log_damage && generations.is_empty() || is_corrupt_log(&error);
    let mut last = error;
    for generation in generations {
        // Before the log changes, because an older snapshot needs more of it.
        if let Err(source) = reader::check(&generation.path, reader::ReadMode::Start) {
            let path = generation.path.clone();
            last = ServerError::Snapshot { path, source };
            error!(error = %last, "cannot start from this snapshot");
            continue;
        }
        may_use_log_only = false;
        if is_log_damage && Some(generation) == generations.first() {
            match start(StartPoint::with(Some(generation), Loss::Tail)) {
                Err(error) if error.is_damage() => error!(%error, "cannot truncate the log"),
                ended => return ended,
            }
        }
        files::set_aside_newer(&config.dir, generation.index, &config.dump_file)
            .map_err(ServerError::Directory)?;
        match start(StartPoint::with(Some(generation), Loss::All)) {
            Err(error) if error.is_damage() => last = error,
            ended => return ended,
        }
    }
    if may_use_log_only {
        match start(StartPoint::with(None, Loss::Tail)) {
            Err(error) if error.is_damage() => last = error,
            ended => return ended,
        }
    }
    Err(ServerError::Beyond(Box::new(last)))
}

fn is_corrupt_log(error: &ServerError) -> bool {
    let ServerError::Log {
        source: RaftError::Log { source, .. },
        ..
    } = error
    else {
        return false;
    };
    matches!(
        source.downcast_ref::<WalError>(),
        Some(WalError::Corrupt { .. })
    )
}

/// Completes an accepted loss once the log is open. A log that starts without a snapshot may contradict
/// the damaged ones, so they are set aside.
pub(super) fn finish_loss(config: &Config, start_point: &StartPoint) -> std::io::Result<()> {
    if start_point.loss == Loss::Nothing {
        return Ok(());
    }
    Rare::LossAccepted.note();
    if start_point.generation.is_none() && !files::list(&config.dir)?.is_empty() {
        files::set_aside_newer(&config.dir, 0, &config.dump_file)?;
    }
    Ok(())
}
