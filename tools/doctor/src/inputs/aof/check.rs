//! `check` for append-only files: validates every byte, counts the keys, and predicts what each
//! server would do.

use std::path::Path;

use super::choice::Choice;
use super::layout::{Layout, ManifestState};
use super::loader::{Loaded, Started, rehearse, start};
use super::pages;
use super::plan::{Dropped, Plan, Reason, UnknownCommands};
use super::salvage::{Gaps, Salvage, SalvageOptions, Salvaged, salvage};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, LostKeys, Report, Severity, printable};
use crate::base::target::{Action, Target, Verdict};
use crate::inputs::rdb::{self, Unread};

/// Maximum number of damaged bytes quoted in a finding.
const SHOWN_BYTES_MAX: usize = 32;

/// Checks append-only files: one, or a folder with its manifest. A command whose arguments are not
/// understood is a warning, because servers ignore errors while they load.
///
/// # Errors
/// If something cannot be read.
pub fn check(
    path: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Report, DoctorError> {
    assess(path, Severity::Warning, bound, interrupt).map(|(report, _)| report)
}

/// Like `check`, but reports rejected commands with severity `of_rejection`. Also returns whether
/// the count of lost keys is complete.
pub(crate) fn assess(
    path: &Path,
    of_rejection: Severity,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(Report, LostKeys), DoctorError> {
    let layout = Layout::of(path)?;
    let kind = match layout.is_multi_part() {
        true => "a directory of append-only files",
        false => "an append-only file",
    };
    let mut report = Report::new(path, kind);
    for finding in layout_findings(&layout) {
        report.add(finding);
    }
    let salvage = salvage(
        UnknownCommands::Kept,
        &layout,
        SalvageOptions::ALL,
        bound,
        interrupt,
    )?;
    for file in &salvage.files {
        for finding in file_findings(&layout, file) {
            report.add(finding);
        }
    }
    let (counts, gaps) = salvage.counts_and_gaps(&mut |_| ())?;
    report.keys = counts;
    report.counts_keys = salvage.has_read_all();
    for finding in skipped_findings(&report, &layout, &gaps, of_rejection) {
        report.add(finding);
    }
    let lost_keys = salvage.lost_keys(&layout);
    let expired = gaps.expired;
    let keys = report.keys.good + report.keys.suspect - expired;
    let imported = salvage
        .has_read_all()
        .then(|| import(&layout, &salvage, &gaps, keys));
    let whole = salvage
        .is_verbatim(&layout)
        .then_some(Loaded { keys, expired });
    // Free these keys before the simulated servers load theirs.
    drop(salvage);
    let mut starts: Vec<Started> = Vec::new();
    for target in Target::ALL {
        interrupt.check()?;
        let known = starts.iter().find(|started| started.holds_for(target));
        let action = match known {
            Some(started) => started.action.clone(),
            None => {
                let started = predict(target, &layout, whole, bound, interrupt)?;
                let action = started.action.clone();
                starts.push(started);
                action
            }
        };
        report.verdicts.push(Verdict { target, action });
    }
    report.verdicts.extend(imported.map(|action| Verdict {
        target: Target::Holdfast,
        action,
    }));
    Ok((report, lost_keys))
}

/// Simulates a server's start. It replays the files again only if `whole` does not tell the result.
fn predict(
    target: Target,
    layout: &Layout,
    whole: Option<Loaded>,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Started, DoctorError> {
    if let Some(whole) = whole
        && let Some(started) = rehearse(target, layout, whole, interrupt)?
    {
        return Ok(started);
    }
    let mut started = start(target, layout, bound, interrupt)?;
    started.state = None;
    Ok(started)
}

/// Findings for the commands that were not replayed. If `report` has damage, that explains a
/// rejection, which is then only a warning. In an intact file it points to an unknown option.
pub(super) fn skipped_findings(
    report: &Report,
    layout: &Layout,
    gaps: &Gaps,
    of_rejection: Severity,
) -> Vec<Finding> {
    let of_rejection = match report.may_have_damage() {
        true => Severity::Warning,
        false => of_rejection,
    };
    let (skipped, newer) = (&gaps.skipped, layout.newer_server());
    skipped
        .findings(&report.input, newer, of_rejection)
        .collect()
}

/// Predicts the result of Holdfast's import, which can accept only a torn tail in the last file.
fn import(layout: &Layout, salvage: &Salvage, gaps: &Gaps, keys: u64) -> Action {
    let last = salvage.files.last();
    let is_torn = last.is_some_and(|file| {
        let end = file.plan.dropped.last().map(|one| one.range.end);
        file.plan.is_cut() && end == Some(file.bytes.len())
    });
    let faults: usize = salvage.files.iter().map(Salvaged::faults).sum();
    let is_damaged = faults > usize::from(is_torn) || first_layout_damage(layout).is_some();
    let mut dropped = salvage.files.iter().flat_map(|file| &file.plan.dropped);
    let refusal = dropped
        .find_map(|one| one.reason.unknown_name())
        .map(|name| format!("it cannot execute `{}`", printable(name)))
        .or_else(|| {
            is_damaged.then(|| "it refuses to import damaged files; run `repair` first".to_owned())
        })
        .or_else(|| gaps.foreign.clone())
        .or_else(|| gaps.skipped.first_refused());
    match refusal {
        Some(reason) => Action::Refuses { reason },
        None if is_torn => Action::Refuses {
            reason: format!(
                "the last command or transaction is unfinished; with --allow-loss it imports {keys} keys"
            ),
        },
        None => Action::Loads {
            keys,
            expired: gaps.expired,
            empty: 0,
        },
    }
}

/// Findings about the manifest, and about missing, empty, unlisted or omitted files.
pub(super) fn layout_findings(layout: &Layout) -> Vec<Finding> {
    [defects(layout), Choice::of(layout).findings()].concat()
}

/// Why the files that the manifest lists are not the whole data set.
fn defects(layout: &Layout) -> Vec<Finding> {
    let manifest = layout.manifest_path();
    let mut findings = Vec::new();
    let mut add = |file: &Path, expected: &str, found: String| {
        findings.push(Finding::damage(file, 0, expected, found));
    };
    match &layout.manifest {
        ManifestState::Missing => add(
            &manifest,
            "a manifest",
            "none: servers would start empty".to_owned(),
        ),
        ManifestState::Damaged(error) => add(&manifest, "a valid manifest", error.to_string()),
        ManifestState::None | ManifestState::Whole => {}
    }
    for part in &layout.parts {
        let path = layout.path(part);
        let is_believed = part.is_named || layout.is_left_out(part);
        match part.bytes {
            None => add(
                &path,
                "the file that the manifest lists",
                "no file; the number of lost keys is unknown".to_owned(),
            ),
            _ if layout.is_emptied(part) && is_believed => add(
                &path,
                "the base file",
                "an empty file, which servers load as an empty base; the number of lost keys is unknown"
                    .to_owned(),
            ),
            Some(_) if layout.is_left_out(part) && layout.manifest == ManifestState::Whole => {
                add(
                    &path,
                    "an entry for this file in the manifest",
                    "none: servers would not read it".to_owned(),
                );
            }
            _ => {}
        }
    }
    findings
}

/// Findings for one file's RDB image and commands.
pub(super) fn file_findings(layout: &Layout, file: &Salvaged) -> Vec<Finding> {
    let path = layout.path(&file.part);
    let of_image = file.image_damage.iter().flat_map(|damage| &damage.findings);
    let undone = file.undone.iter().map(|what| {
        let found = format!("{what}; `repair` undoes that, and other offsets count without it");
        Finding::damage(&path, 0, "the file as the server wrote it", found)
    });
    let mut findings: Vec<Finding> = undone.chain(of_image.cloned()).collect();
    findings.extend(match &file.unread {
        None => rdb::version_note(&path, file.image()),
        Some(Unread { end, what }) => {
            let found = format!("not read, so its keys are not counted: {what}");
            let finding = Finding::damage(&path, 0, "", found).until(*end as u64);
            Some(finding.rated(Severity::Unsupported))
        }
    });
    if file.database.number > 0 {
        let found = format!(
            "none; the keys resemble those of database {}",
            file.database.number
        );
        findings.push(Finding::damage(&path, file.at as u64, "a SELECT", found));
    }
    findings.extend(plan_findings(&path, &file.bytes, &file.plan));
    for (range, keys) in &file.unplaced.withheld {
        let is_foreign = file
            .foreign
            .iter()
            .any(|it| it.contains(&(range.end as u64 - 1)));
        let (expected, unknown) = match is_foreign {
            true => ("pages that join before this command", "place in time"),
            false => ("a SELECT between the damage and this command", "database"),
        };
        let name = if keys.is_empty() { "flush" } else { "deletion" };
        let found = format!("a {name} whose {unknown} is unknown; `repair` omits it");

        findings.push(Finding {
            end: Some(range.end as u64),
            keys: keys.clone(),
            ..Finding::damage(&path, range.start as u64, expected, found)
        });
    }
    if let Some(at) = pages::step_back(&file.plan) {
        let found = "earlier ones: the clock was set back, or these are pages of an older file";
        findings
            .push(Finding::damage(&path, at, "later timestamps", found).rated(Severity::Warning));
    }
    findings.extend(file.notes.iter().cloned());
    findings
}

/// The first damage to the manifest or file set. Such damage can make servers silently load only
/// part of the data.
pub(crate) fn first_layout_damage(layout: &Layout) -> Option<Finding> {
    defects(layout).into_iter().next()
}

/// Findings for a plan's dropped ranges and flush commands.
fn plan_findings(path: &Path, bytes: &[u8], plan: &Plan) -> Vec<Finding> {
    let of_size = |size: usize| u64::try_from(size).unwrap_or(u64::MAX);
    let mut findings: Vec<Finding> = plan
        .dropped
        .iter()
        .map(|one| {
            let finding = Finding {
                file: path.to_path_buf(),
                offset: of_size(one.range.start),
                end: Some(of_size(one.range.end)),
                severity: Severity::Damage,
                expected: one.reason.expected().to_owned(),
                found: found_text(bytes, plan, one),
                keys: one.keys.clone(),
            };
            match one.reason.unknown_name() {
                Some(_) => finding.unknown(),
                None => finding,
            }
        })
        .collect();
    if let (Some(name), Some(cut)) = (&plan.cut_at_unknown, findings.last_mut()) {
        cut.expected = "a known command".to_owned();
        cut.found = format!("`{}`, at which the output ends", printable(name));
        *cut = cut.clone().unknown();
    }
    for at in &plan.flushes {
        let expected = "no command that deletes all keys";
        let found = "a FLUSHALL or FLUSHDB; `repair --before-flush` recovers the earlier state";
        findings.push(Finding::damage(path, of_size(*at), expected, found).rated(Severity::Note));
    }
    findings
}

fn found_text(bytes: &[u8], plan: &Plan, dropped: &Dropped) -> String {
    let start = dropped.range.start;
    let is_cut_behind =
        |it: &Dropped| it.range.start == dropped.range.end && matches!(it.reason, Reason::Cut(_));
    match &dropped.reason {
        Reason::Damaged(fault) | Reason::Cut(fault) => {
            let rest = bytes.get(fault.at..).unwrap_or_default();
            let shown = rest.get(..SHOWN_BYTES_MAX).unwrap_or(rest);
            match shown.is_empty() {
                true => "the end of the file".to_owned(),
                false => {
                    let text = printable(shown);
                    format!("{text} at byte {}", fault.at)
                }
            }
        }
        Reason::Unknown(name) => format!("`{}`", printable(name)),
        Reason::HalfTransaction if plan.dropped.last().is_some_and(is_cut_behind) => {
            format!("the end of the output, at byte {}", dropped.range.end)
        }
        Reason::HalfTransaction if dropped.range.end < bytes.len() => {
            "later writes, which the server appended after it crashed inside the transaction"
                .to_owned()
        }
        Reason::HalfTransaction => format!("the end of the file; its MULTI is at byte {start}"),
        Reason::LoneExec => "another command".to_owned(),
        Reason::Checksum => "others: they were changed, or some before them are missing".to_owned(),
    }
}
