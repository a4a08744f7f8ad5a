//! Holds an `--import` back unless its source is known to be no older than the group's backup. Such a
//! flag is usually left over from the import with which that database began.
//!
//! Each member looks at its own `holdfast-backup-location`. See "Imports" in `docs/internals/start.md`.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use holdfast_engine::number::parse_i64;
use holdfast_files::{Names, leading_fields, locate};
use tracing::warn;

use super::source::SourceError;
use super::{ImportError, backup, files, initial, shards, wait_until};
use crate::migration::state::source::awaits_import;
use crate::migration::state::source::finding;
use crate::node::cluster::description::Finding;
use crate::node::cluster::description::Span;
use crate::node::core::Shared;
use crate::platform::thread;
use crate::storage::identity::parse_hex;

/// How often a member checks whether its cluster waits for an import.
const WAIT_INTERVAL: Duration = Duration::from_millis(100);
/// The pause before an unavailable store is asked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Where a source comes from.
#[derive(Debug)]
struct Origin {
    log_id: Option<String>,
    /// The last write that is imported, or when the file was made, in Unix milliseconds. `None` if the file does not say.
    time_ms: Option<i64>,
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
        !is_same_log && self.time_ms < Some(later_ms)
    }
}

/// What speaks against an import, in words.
enum Doubt {
    Older(String),
    Unchecked(String),
}

/// The task of a member that looks at its location for whichever node imports.
pub(crate) async fn look_for_peers(shared: Shared) {
    let Some(location) = shared.borrow().config.backup_location.clone() else {
        return;
    };
    while !initial::is_settled(&shared.borrow()) {
        let is_due = {
            let group = &shared.borrow().group;
            !group.is_loading() && awaits_import(group)
        };
        if !is_due {
            tokio::time::sleep(WAIT_INTERVAL).await;
            continue;
        }
        let finding = look_at(&location).await;
        let is_final = !matches!(finding, Finding::Unavailable(_));
        shared.borrow_mut().features.migration.source_mut().finding = finding;
        if is_final {
            return;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Runs before an import changes anything, and waits while a location cannot be checked.
pub(super) async fn check(
    shared: &Shared,
    source: &Path,
    time: Option<&str>,
) -> Result<(), ImportError> {
    // HOLDFAST RESTORE is never left over.
    let is_command = shared
        .borrow()
        .features
        .migration
        .source()
        .restores
        .is_running();
    let is_member = !shared.borrow().config.cluster.is_empty();
    // Another leader may import meanwhile.
    while !(is_member && initial::is_settled(&shared.borrow())) {
        match find_doubt(shared, source, time.filter(|_| !is_command)).await? {
            None => break,
            Some(Doubt::Older(reason)) if is_command && time.is_some() => {
                warn!("{reason}; restoring regardless, because a time is given");
                break;
            }
            Some(Doubt::Older(reason)) => {
                let problem = format!(
                    "{reason}; if --import or --import-time is left over from an earlier start, restore that backup instead; \
                     to import this source on purpose, choose a new `holdfast-backup-location`, or start once without it"
                );
                let path = source.to_owned();
                return Err(SourceError::Shards { path, problem }.into());
            }
            Some(Doubt::Unchecked(reason)) => warn!(
                "the import waits, because {reason}; to import regardless, start that node once without \
                 `holdfast-backup-location` (BACKUP_TO in the packages)"
            ),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    Ok(())
}

async fn find_doubt(
    shared: &Shared,
    source: &Path,
    time: Option<&str>,
) -> Result<Option<Doubt>, ImportError> {
    let is_source = |location: &Path| backup::normalized(location) == backup::normalized(source);
    let location = shared.borrow().config.backup_location.clone();
    let restores_own = location.as_deref().is_some_and(is_source);
    let mut findings = Vec::new();
    // A time may lie in an earlier generation.
    if let Some(location) = location.filter(|_| !restores_own || time.is_some()) {
        findings.push(("this node".to_owned(), look_at(&location).await));
    }
    findings.extend(findings_of_peers(shared).await);

    let own_id = shared.borrow().group.replication().owner().name();
    let (mut backups, mut unchecked) = (Vec::new(), None);
    for (node, finding) in findings {
        match finding {
            // A node that is already backed up loses nothing by an import into its empty keyspace.
            Finding::Backup(span) if span.log_id.as_deref().and_then(parse_hex) == Some(own_id) => {
            }
            Finding::Backup(span)
                if time.is_none()
                    && backup::is_url(source)
                    && is_source(span.location.as_ref()) => {}
            Finding::Backup(span) => backups.push((node, span)),
            // Only the node that restores the group's backup needs access to it.
            Finding::Unavailable(why) if restores_own => {
                warn!(why, "{node} cannot check for a newer backup");
            }
            Finding::Unavailable(why) => {
                let reason = format!(
                    "the backup location of {node} may have newer data, and cannot be checked: {why}"
                );
                unchecked = Some(Doubt::Unchecked(reason));
            }
            Finding::Nothing | Finding::Pending => {}
        }
    }
    Ok(compare(shared, source, time, &backups).await?.or(unchecked))
}

/// Looks for a successor of the source among the backups of these nodes.
async fn compare(
    shared: &Shared,
    source: &Path,
    time: Option<&str>,
    backups: &[(String, Span)],
) -> Result<Option<Doubt>, ImportError> {
    if backups.is_empty() {
        return Ok(None);
    }
    let (path, names) = (source.to_owned(), files::names(&shared.borrow().config));
    let time = time.map(str::to_owned);
    let origin = thread::run("backup-guard", move || {
        origin_of(&path, time.as_deref(), &names)
    })
    .await;
    let origin = origin.map_err(ImportError::Session)?;
    let Some(origin) = origin.map_err(ImportError::Backup)? else {
        return Ok(None);
    };
    let newer = backups.iter().find(|(_, it)| origin.is_succeeded_by(it));
    Ok(newer.map(|(node, span)| {
        let (backup, source) = (
            format!("the backup at {} of {node}", span.location),
            source.display(),
        );
        Doubt::Older(match origin.time_ms {
            Some(_) => format!("{backup} is newer than {source}"),
            None => format!(
                "{backup} may be newer than {source}, which does not record when it was made"
            ),
        })
    }))
}

async fn findings_of_peers(shared: &Shared) -> Vec<(String, Finding)> {
    if shared.borrow().config.cluster.is_empty() {
        return Vec::new();
    }
    wait_until(shared, |core| finding::of_peers(core).is_some()).await;
    let findings = finding::of_peers(&shared.borrow()).unwrap_or_default();
    Vec::from_iter(
        findings
            .into_iter()
            .map(|(id, it)| (format!("node {id}"), it)),
    )
}

pub(super) async fn look_at(location: &Path) -> Finding {
    let location = location.to_owned();
    let finding = thread::run("backup-guard", move || backup::look_at(&location, None)).await;
    finding.unwrap_or_else(|error| Finding::Unavailable(error.to_string()))
}

/// `None` for a source without data, which the import itself reports.
fn origin_of(source: &Path, time: Option<&str>, names: &Names) -> Result<Option<Origin>, String> {
    if !backup::is_backup(source) {
        let located = || Some(locate(source, names).ok()?.data.files());
        let files = shards::dumps(source, None).ok().flatten().or_else(located);
        let origins = files.iter().flatten().filter_map(|it| origin_of_file(it));
        return Ok(origins.max_by_key(|it| it.time_ms));
    }
    match backup::look_at(source, time) {
        Finding::Backup(span) => Ok(Some(Origin {
            log_id: span.log_id,
            time_ms: Some(span.last_ms),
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
    // Anyone can touch a file, so its modification time only tells the milliseconds of `ctime`.
    let second_ms = created
        .and_then(|it| parse_i64(&it))
        .map(|it| it.saturating_mul(1000));
    let refined = |at_ms: i64| match modified_ms < at_ms.saturating_add(1000) {
        true => modified_ms,
        false => at_ms,
    };
    Some(Origin {
        log_id: log_id.and_then(|it| String::from_utf8(it).ok()),
        time_ms: second_ms.map(refined),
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
            (Some("a"), Some(50), false, true),
            (Some("a"), Some(150), false, true),
            (None, Some(150), false, true),
            (None, Some(50), true, true),
            (None, None, false, true),
            (Some("a"), Some(250), false, false),
            (Some("b"), Some(50), false, false),
            (None, Some(150), true, false),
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
