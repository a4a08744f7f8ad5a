//! Refuses an `--import` whose source the group's backup has succeeded. Such a flag is usually left
//! over from the import with which that database began.
//!
//! Each member looks at its own `holdfast-backup-location`. A time asks for older data, and
//! turns the refusal into a warning. So does a location that cannot be checked.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use holdfast_engine::number::parse_i64;
use holdfast_files::{Names, leading_fields, locate};
use tracing::warn;

use super::source::SourceError;
use super::{ImportError, backup, files, initial, shards, wait_until};
use crate::node::core::Shared;
use crate::node::source::awaits_import;
use crate::node::source::finding::{self, Finding, Span};
use crate::platform::thread;
use crate::raft_group::replication::Phase;
use crate::storage::identity::parse_hex;

/// How often a member checks whether its cluster waits for an import.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// The pause before a member asks an unavailable store again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Where a source comes from.
#[derive(Debug)]
struct Origin {
    log_id: Option<String>,
    /// Its last write, or when its file was made, in Unix milliseconds.
    time_ms: i64,
    /// The doctor wrote it, possibly from the backup itself and while that still grew.
    is_derived: bool,
}

impl Origin {
    fn is_succeeded_by(&self, backup: &Span) -> bool {
        let is_same_log = self.log_id.is_some() && self.log_id == backup.log_id;
        let later_ms = match self.is_derived {
            true => backup.first_ms,
            false => backup.last_ms,
        };
        !is_same_log && self.time_ms < later_ms
    }
}

/// The task of a member that looks at its location for whichever node imports.
pub(crate) async fn look_for_peers(shared: Shared) {
    let Some(location) = shared.borrow().config.backup_location.clone() else {
        return;
    };
    while !initial::is_settled(&shared.borrow()) {
        let is_due = {
            let group = &shared.borrow().group;
            group.phase() != Phase::Loading && awaits_import(group)
        };
        if !is_due {
            tokio::time::sleep(WAIT_INTERVAL).await;
            continue;
        }
        let finding = look_at(&location).await;
        let is_final = !matches!(finding, Finding::Unavailable(_));
        shared.borrow_mut().jobs.source_mut().finding = finding;
        if is_final {
            return;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Runs before an import changes anything.
pub(super) async fn check(
    shared: &Shared,
    source: &Path,
    time: Option<&str>,
) -> Result<(), ImportError> {
    let Some(reason) = objection(shared, source).await? else {
        return Ok(());
    };
    if time.is_some() {
        warn!("{reason}; importing regardless, because a time is given");
        return Ok(());
    }
    let problem = format!(
        "{reason}; if --import is left over from an earlier start, restore that backup instead; to import this \
         source on purpose, choose a new `holdfast-backup-location`, or give a time if the source is a backup"
    );
    let path = source.to_owned();
    Err(SourceError::Shards { path, problem }.into())
}

async fn objection(shared: &Shared, source: &Path) -> Result<Option<String>, ImportError> {
    let mut backups = Vec::new();
    let location = shared.borrow().config.backup_location.clone();
    if let Some(location) =
        location.filter(|it| backup::normalized(it) != backup::normalized(source))
    {
        let name = format!("the backup at {}", location.display());
        match look_at(&location).await {
            Finding::Backup(span) => backups.push((name, span)),
            Finding::Unavailable(why) => {
                warn!(
                    why,
                    "{name} may be newer than the source, and cannot be checked; importing regardless"
                );
            }
            Finding::Nothing | Finding::Pending => {}
        }
    }
    backups.extend(backups_of_peers(shared).await);
    // A node that is already backed up loses nothing by an import into its empty keyspace.
    let own_id = shared.borrow().group.replication().owner().name();
    backups.retain(|(_, it)| it.log_id.as_deref().and_then(parse_hex) != Some(own_id));
    let is_source =
        |it: &Span| backup::normalized(it.location.as_ref()) == backup::normalized(source);
    backups.retain(|(_, it)| !(backup::is_url(source) && is_source(it)));
    if backups.is_empty() {
        return Ok(None);
    }
    let (path, names) = (source.to_owned(), files::names(&shared.borrow().config));
    let origin = thread::run("backup-guard", move || origin_of(&path, &names)).await;
    let origin = origin.map_err(ImportError::Session)?;
    let Some(origin) = origin.map_err(ImportError::Backup)? else {
        return Ok(None);
    };
    let newer = backups.iter().find(|(_, it)| origin.is_succeeded_by(it));
    Ok(newer.map(|(name, _)| format!("{name} is newer than {}", source.display())))
}

async fn backups_of_peers(shared: &Shared) -> Vec<(String, Span)> {
    if shared.borrow().config.cluster.is_empty() {
        return Vec::new();
    }
    wait_until(shared, |core| finding::of_peers(core).is_some()).await;
    let mut backups = Vec::new();
    for (id, finding) in finding::of_peers(&shared.borrow()).unwrap_or_default() {
        match finding {
            Finding::Backup(span) => {
                backups.push((
                    format!("the backup at {} of node {id}", span.location),
                    span,
                ));
            }
            Finding::Unavailable(why) => {
                warn!(node = id, why, "a member cannot check for a newer backup");
            }
            Finding::Nothing | Finding::Pending => {}
        }
    }
    backups
}

pub(super) async fn look_at(location: &Path) -> Finding {
    let location = location.to_owned();
    let finding = thread::run("backup-guard", move || backup::look_at(&location)).await;
    finding.unwrap_or_else(|error| Finding::Unavailable(error.to_string()))
}

/// `None` for a source without data, which the import itself reports.
fn origin_of(source: &Path, names: &Names) -> Result<Option<Origin>, String> {
    if !backup::is_backup(source) {
        let located = || Some(locate(source, names).ok()?.data.files());
        let files = shards::dumps(source, None).ok().flatten().or_else(located);
        let origins = files.iter().flatten().filter_map(|it| origin_of_file(it));
        return Ok(origins.max_by_key(|it| it.time_ms));
    }
    match backup::look_at(source) {
        Finding::Backup(span) => Ok(Some(Origin {
            log_id: span.log_id,
            time_ms: span.last_ms,
            is_derived: false,
        })),
        Finding::Unavailable(why) => Err(why),
        Finding::Nothing | Finding::Pending => Ok(None),
    }
}

fn origin_of_file(file: &Path) -> Option<Origin> {
    let modified = file.metadata().ok()?.modified().ok()?;
    let modified_ms = i64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
    let [log_id, created, writer] = leading_fields(file, [b"hf-log-id", b"ctime", b"created-by"]);
    // A copy has a later modification time. An append-only file grows after its `ctime`.
    let created = created.filter(|_| file.extension().is_none_or(|it| it != "aof"));
    let seconds = created.and_then(|it| parse_i64(&it));
    let created_by_ms = seconds.map(|it| it.saturating_add(1).saturating_mul(1000));
    Some(Origin {
        log_id: log_id.and_then(|it| String::from_utf8(it).ok()),
        time_ms: created_by_ms.map_or(modified_ms, |it| it.min(modified_ms)),
        is_derived: writer.is_some_and(|it| it == b"holdfast-doctor"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_database_succeeds_a_source() {
        let backup = Span {
            location: String::new(),
            log_id: Some("b".to_owned()),
            first_ms: 100,
            last_ms: 200,
        };
        for (log_id, time_ms, is_derived, want) in [
            (Some("a"), 50, false, true),
            (Some("a"), 150, false, true),
            (None, 150, false, true),
            (None, 50, true, true),
            (Some("a"), 250, false, false),
            (Some("b"), 50, false, false),
            (None, 150, true, false),
        ] {
            let origin = Origin {
                log_id: log_id.map(str::to_owned),
                time_ms,
                is_derived,
            };
            assert_eq!(origin.is_succeeded_by(&backup), want, "{origin:?}");
        }
    }
}
