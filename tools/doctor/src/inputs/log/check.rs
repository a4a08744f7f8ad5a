//! `check` for Holdfast's own files: finds what a starting node would refuse or skip.

use std::fs;
use std::path::{Path, PathBuf};

use holdfast_metadata::{IDENTITY_FILE, IdentityText};

use super::Origin;
use super::read_only::ReadOnly;
use super::restorable::check_history;
use super::summary::{End, summary};
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Report, Severity};
use crate::inputs::detect::InputKind;
use crate::inputs::timeline::ranges::Range;
use crate::inputs::{rdb, volumes};

const REFUSES: &str = "a node refuses to start without it";

/// Checks a segment, a log's directory, or a data directory with its identity, snapshots and
/// history. A node may be running on it.
///
/// # Errors
/// If it cannot be read, or no segment has an intact header.
pub fn check(path: &Path, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    let kind = match path.join("wal").is_dir() {
        true => InputKind::DataDirectory,
        false => InputKind::Log,
    };
    Ok(assess(path, kind, None, &[], interrupt)?.0)
}

/// Checks an archive.
///
/// # Errors
/// If it cannot be read, or holds several logs.
pub fn check_archive(path: &Path, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    Ok(assess(path, InputKind::Archive, None, &[], interrupt)?.0)
}

/// Checks any kind of log input. For a data directory or an archive, also returns the restorable
/// ranges, taking `archive` and `snapshots` into account.
pub(crate) fn assess(
    path: &Path,
    kind: InputKind,
    archive: Option<&Path>,
    snapshots: &[PathBuf],
    interrupt: &Interrupt,
) -> Result<(Report, Option<Vec<Range>>), DoctorError> {
    let mut report = match kind {
        InputKind::Archive => Report {
            counts_keys: false,
            ..Report::new(path, kind.name())
        },
        InputKind::DataDirectory => check_node(path, interrupt)?,
        _ => return Ok((check_node(path, interrupt)?, None)),
    };
    let origin = Origin::open(path, archive, snapshots)?;
    let ranges = check_history(&origin, &mut report, interrupt)?;
    volumes::check::of_timeline(&origin, &mut report, interrupt)?;
    Ok((report, Some(ranges)))
}

/// Whether a file is one that a node reads when it starts on the data directory `dir`.
pub(crate) fn is_of_node(dir: &Path, file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let is_own = name == IDENTITY_FILE || is_snapshot_name(&name);
    (is_own && file.parent() == Some(dir)) || file.starts_with(dir.join("wal"))
}

/// Checks a snapshot. `None` if a running node has removed it.
pub(super) fn check_snapshot(
    path: &Path,
    interrupt: &Interrupt,
) -> Result<Option<Report>, DoctorError> {
    match rdb::check(path, interrupt) {
        Err(DoctorError::Io { .. }) if path.symlink_metadata().is_err() => Ok(None),
        checked => checked.map(Some),
    }
}

fn is_snapshot_name(name: &str) -> bool {
    name.starts_with("snapshot-") && name.ends_with(".rdb")
}

fn check_node(path: &Path, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    let mut report = Report::new(path, "Holdfast's log");
    if path.join("wal").is_dir() {
        check_identity(&path.join(IDENTITY_FILE), &mut report)?;
        report.counts_keys = check_snapshots(path, &mut report, interrupt)?;
        let keys = match report.counts_keys {
            true => "the keys are those of its newest snapshot",
            false => {
                "it has no snapshot yet, all keys are in its log (`inspect --keys` lists them)"
            }
        };
        report.kind = format!("Holdfast's data directory; {keys}");
    } else {
        report.counts_keys = false;
    }
    let summary = summary(path, interrupt)?;
    let storage = ReadOnly::open(path).map_err(DoctorError::io("read", path))?;
    for (file, found, whole) in storage.cut().map_err(DoctorError::io("read", path))? {
        report.add(Finding {
            file,
            offset: found,
            end: None,
            severity: Severity::Damage,
            expected: format!("a segment of {whole} bytes: {REFUSES}"),
            found: format!("{found} bytes"),
            keys: Vec::new(),
        });
    }
    let (severity, expected) = match summary.end {
        End::Clean => return Ok(report),
        End::Torn => (
            Severity::Note,
            "a complete frame (the node truncates the log here at startup; if the disk and not a crash has torn it, acknowledged writes may be lost)"
                .to_owned(),
        ),
        End::Damaged => (
            Severity::Damage,
            format!("an intact frame (this write was acknowledged, and {REFUSES})"),
        ),
    };
    report.add(Finding {
        file: storage.path(&summary.place.0),
        offset: summary.place.1,
        end: None,
        severity,
        expected,
        found: summary.fault,
        keys: Vec::new(),
    });
    Ok(report)
}

/// Verifies the checksum of the identity file.
fn check_identity(path: &Path, report: &mut Report) -> Result<(), DoctorError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(DoctorError::io("read", path)(error)),
    };
    if IdentityText(String::from_utf8_lossy(&bytes).into_owned()).has_valid_checksum() {
        return Ok(());
    }
    let found = if bytes.is_empty() {
        "no such file".to_owned()
    } else {
        format!("{} bytes with a wrong checksum", bytes.len())
    };
    report.add(Finding {
        file: path.to_path_buf(),
        offset: 0,
        end: None,
        severity: Severity::Damage,
        expected: format!("a valid identity file: {REFUSES}"),
        found,
        keys: Vec::new(),
    });
    Ok(())
}

/// Checks the snapshots of a data directory; says whether there are any.
fn check_snapshots(
    folder: &Path,
    report: &mut Report,
    interrupt: &Interrupt,
) -> Result<bool, DoctorError> {
    let failed = || DoctorError::io("list", folder);
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder).map_err(failed())? {
        let path = entry.map_err(failed())?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if is_snapshot_name(&name) {
            paths.push(path);
        }
    }
    paths.sort();
    let has_any = !paths.is_empty();
    for path in paths {
        let Some(of_snapshot) = check_snapshot(&path, interrupt)? else {
            continue;
        };
        for mut finding in of_snapshot.findings {
            let notes = "; a node skips this snapshot if its log reaches back to an older one";
            if finding.severity == Severity::Damage {
                finding.expected.push_str(notes);
            }
            report.add(finding);
        }
        // The paths are sorted, so the report ends up with the newest snapshot's key counts.
        report.keys = of_snapshot.keys;
    }
    Ok(has_any)
}
