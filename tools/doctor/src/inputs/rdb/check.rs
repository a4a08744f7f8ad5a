//! `check` for an RDB file: validates every element, and after damage walks the file to find all of
//! it.

use std::path::Path;

use holdfast_files::NewerServer;
use holdfast_formats::FormatError;

use super::header::{HEADER_BYTES, Header};
use super::survey::{Depth, Survey, SurveyError, VisitedKey, survey};
use super::undo::can_be_undone;
use super::unsupported::may_be_newer;
use super::{refuse_unsupported, repair, stream, tail, verdict, version_note};
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::os_memory::FileBytes;
use crate::base::progress::{Interrupt, Progress};
use crate::base::report::{Finding, LostKeys, Report, Severity};
use crate::base::target::Verdict;

/// Checks every element of an RDB file.
///
/// # Errors
/// If the file cannot be read.
pub fn check(path: &Path, interrupt: &Interrupt) -> Result<Report, DoctorError> {
    assess(path, interrupt).map(|(report, _)| report)
}

/// Like `check`, and also returns whether the count of lost keys is complete.
pub(crate) fn assess(
    path: &Path,
    interrupt: &Interrupt,
) -> Result<(Report, LostKeys), DoctorError> {
    let size = path
        .metadata()
        .map_err(DoctorError::io("read", path))?
        .len();
    let progress = Progress::new("Checking", size, interrupt);
    match survey(
        path,
        Depth::Deep,
        now_ms(),
        &progress,
        |_: VisitedKey<'_>| {},
    )? {
        Ok(survey) => match survey.inside.first() {
            None => {
                let tail = tail::finding(path, survey.end)?;
                let lost_keys = tail.is_some().into();
                Ok((good(path, size, &survey, tail), lost_keys))
            }
            Some(first) => {
                let (mut report, lost_keys) = damaged(path, first, interrupt)?;
                report.verdicts = verdict::of_good(&survey);
                Ok((report, lost_keys))
            }
        },
        Err(broken) => damaged(path, &broken, interrupt),
    }
}

/// What servers would do with a file that the doctor has written, and its highest database.
pub(crate) fn verdicts_and_last_database(
    path: &Path,
    interrupt: &Interrupt,
) -> Result<(Vec<Verdict>, u64), DoctorError> {
    let progress = Progress::of_file("Checking", path, interrupt)?;
    let surveyed = survey(path, Depth::Deep, now_ms(), &progress, |_| {})?;
    Ok(match surveyed {
        Ok(survey) => {
            let last = survey.by_database.keys().next_back().copied();
            (verdict::of_good(&survey), last.unwrap_or(0))
        }
        Err(broken) => (verdict::of_broken(&broken.error.to_string()), 0),
    })
}

/// Whether the first `error` of the image at the start of `path` is damage or unknown, for those that
/// stop reading there.
///
/// # Errors
/// `Unsupported` if it is about a newer server's data, or an I/O error if the file cannot be read.
pub(crate) fn diagnose(
    path: &Path,
    error: &FormatError,
    interrupt: &Interrupt,
) -> Result<Severity, DoctorError> {
    refuse_unsupported(path, error, interrupt)?;
    let bytes = FileBytes::open(path)?;
    if error.is_unsupported() && NewerServer::of_image(&bytes).is_some() {
        // Only a walk through the file tells a newer record from the remains of a damaged one.
        repair::repair(path, &repair::RepairPaths::default(), interrupt)?;
    }
    match may_be_newer(&bytes, error) && !can_be_undone(path, interrupt)? {
        true => Ok(Severity::Unknown),
        false => Ok(Severity::Damage),
    }
}

fn good(path: &Path, size: u64, survey: &Survey, tail: Option<Finding>) -> Report {
    let mut report = Report::new(path, kind(survey.header));
    report.keys.good = survey.keys;
    report.lists_volumes = survey.lists_volumes;
    report.verdicts = verdict::of_good(survey);
    report
        .findings
        .extend(version_note(path, &survey.header.bytes()));
    for (database, announced) in &survey.announced {
        let found = survey.by_database.get(database).copied().unwrap_or(0) + survey.empty;
        let Some(missing) = announced.checked_sub(found).filter(|missing| *missing > 0) else {
            continue;
        };
        // A valid checksum proves that the missing keys were never written.
        let severity = match survey.has_checksum {
            true => Severity::Warning,
            false => Severity::Damage,
        };
        if severity == Severity::Damage {
            report.keys.lost += missing;
        }
        let text = format!("{announced} keys in database {database}, as its size hint says");
        report.add(note(path, 0, text, &format!("{found}"), severity));
    }
    if survey.has_failing_library {
        // Under a valid checksum it may need something that only its own server has.
        let severity = if survey.has_checksum {
            Severity::Warning
        } else {
            Severity::Damage
        };
        report.add(note(
            path,
            0,
            "valid data".into(),
            verdict::FAILING_LIBRARY,
            severity,
        ));
    }
    if survey.empty > 0 {
        let found = format!("{} empty keys, which servers skip", survey.empty);
        report.add(note(
            path,
            0,
            "keys with elements".into(),
            &found,
            Severity::Warning,
        ));
    }
    if let Some(tail) = tail {
        report.add(tail);
        verdict::add_ignored_data(&mut report.verdicts);
    } else if survey.end < size {
        let found = format!("{} trailing bytes, which servers ignore", size - survey.end);
        report.add(note(
            path,
            survey.end,
            "the end of the file".into(),
            &found,
            Severity::Note,
        ));
    }
    if !survey.has_checksum {
        let expected = "a checksum (without one, changed bytes can go undetected)".into();
        report.add(note(path, survey.end, expected, "none", Severity::Note));
    }
    report
}

fn kind(header: Header) -> String {
    format!("an RDB file, {}", header.text())
}

fn note(path: &Path, offset: u64, expected: String, found: &str, severity: Severity) -> Finding {
    Finding::damage(path, offset, expected, found).rated(severity)
}

/// Finds all damage with a dry-run repair, and adds the servers' verdicts.
fn damaged(
    path: &Path,
    broken: &SurveyError,
    interrupt: &Interrupt,
) -> Result<(Report, LostKeys), DoctorError> {
    refuse_unsupported(path, &broken.error, interrupt)?;
    let repaired = repair::repair(path, &repair::RepairPaths::default(), interrupt)?;
    let mut report = repaired.report;
    let first = finding(path, broken);
    let is_within = |other: &Finding| {
        let end = other.end.unwrap_or(other.offset);
        other.offset <= first.offset && first.offset < end
    };
    let is_same_key = |other: &Finding| !first.keys.is_empty() && other.keys == first.keys;
    let is_told = |other: &Finding| is_within(other) || is_same_key(other);
    if !report
        .findings
        .iter()
        .any(|other| *other == first || other.severity == Severity::Unknown || is_told(other))
    {
        report.findings.insert(0, first);
    }
    let first = broken.error.to_string();
    report.verdicts = verdict::of_broken(&first);
    if matches!(
        broken.error,
        FormatError::Magic { .. } | FormatError::Version { .. }
    ) {
        report.kind = "a file without the header of a known RDB version".into();
    } else if let Some(header) = Header::parse(&stream::beginning(path, HEADER_BYTES)?) {
        report.kind = kind(header);
    }
    Ok((report, repaired.may_lack_more.into()))
}

fn finding(path: &Path, broken: &SurveyError) -> Finding {
    Finding {
        keys: broken.key.iter().map(|(_, name)| name.clone()).collect(),
        ..finding_of(path, &broken.error)
    }
}

/// Converts a reader error to a finding.
pub(super) fn finding_of(path: &Path, error: &FormatError) -> Finding {
    let (offset, expected, found): (_, String, String) = match error {
        FormatError::Truncated { at } => (*at, "more bytes".into(), "the end of the file".into()),
        FormatError::Corrupt { at, what } => (*at, "valid data".into(), (*what).into()),
        FormatError::Refused { at, reason } => (*at, "distinct members".into(), (*reason).into()),
        FormatError::Checksum {
            at,
            stored,
            computed,
        } => (
            *at,
            format!("checksum {computed:016x}"),
            format!("{stored:016x}"),
        ),
        FormatError::Unsupported { at, what, code } => {
            (*at, format!("a known {what}"), code.to_string())
        }
        other => (
            0,
            "an RDB file of a known version".into(),
            other.to_string(),
        ),
    };
    Finding::damage(path, offset, expected, found)
}
