//! `check`: validates an input, and predicts what each server would do with it.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use super::next_step;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, LostKeys, Report, Severity, shown_path};
use crate::base::stdio::print;
use crate::base::target::{Action, Target};
use crate::inputs::detect::{InputKind, RDB_NAME};
use crate::inputs::open::Input;
use crate::inputs::payload::Undone;
use crate::inputs::{aof, log, payload, rdb};

const EXAMPLES: &str = "\
Examples:
  holdfast-doctor check /var/lib/redis/dump.rdb
  holdfast-doctor check --json dump.rdb | jq .verdicts";

/// Arguments of `check`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct CheckArguments {
    /// The file to check
    pub input: PathBuf,
    /// Print the report as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub bound: MemoryBound,
}

/// The report as JSON.
#[derive(Serialize)]
struct Checked<'r> {
    verdict: &'static str,
    #[serde(flatten)]
    report: &'r Report,
    may_lack_more: LostKeys,
}

pub(crate) fn run(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let input = Input::open(&arguments.input)?;
    let (path, kind) = (&input.path, input.kind);
    let (mut report, lost_keys) = match input.cause {
        // What a search finds in such a file would only mislead.
        Some(_) if input.is_beyond_repair() || kind == InputKind::Unknown => {
            (Report::new(path, "a damaged file"), LostKeys::Unknown)
        }
        _ => {
            examine(path, kind, arguments.bound, interrupt).map_err(|error| input.rename(error))?
        }
    };
    input.complete(&mut report);
    if input.is_copy() {
        refuse_encoded(&mut report);
    }
    if kind == InputKind::AofDirectory {
        report.findings.extend(image_beside(path));
    }
    let (verdict, explanation) = match report.outcome() {
        Outcome::Good => ("intact", ""),
        Outcome::Unsupported => (
            "unsupported",
            ": this version of the doctor does not understand all of it; keep it as it is",
        ),
        _ => ("damaged", ""),
    };
    if arguments.json {
        let json = serde_json::to_string_pretty(&Checked {
            verdict,
            report: &report,
            may_lack_more: lost_keys,
        })
        .expect("a report has no odd keys");
        print(&(json + "\n"))?;
    } else {
        let mut text = format!("{} is {verdict}{explanation}\n", shown_path(&report.input));
        text += &report.text_with(lost_keys);
        let can_be_repaired = kind != InputKind::DumpPayload && !input.is_beyond_repair();
        if report.outcome() == Outcome::Damaged && can_be_repaired {
            text += &next_step::after_check(&input, &report)?;
        }
        print(&text)?;
    }
    Ok(report.outcome())
}

fn examine(
    path: &Path,
    kind: InputKind,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<(Report, LostKeys), DoctorError> {
    if let Some(undone) = Undone::of_kind(path, kind)? {
        return Ok((undone.report(path), LostKeys::Counted));
    }
    let report = match kind {
        // An empty file is a damaged one where a server expects an image.
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Empty => {
            return rdb::assess(path, interrupt);
        }
        InputKind::Aof | InputKind::AofDirectory => {
            return aof::assess(path, Severity::Unsupported, bound, interrupt);
        }
        InputKind::Segment | InputKind::Log | InputKind::DataDirectory => {
            log::check(path, interrupt)
        }
        InputKind::DumpPayload => payload::check(path, interrupt),
        InputKind::Archive => log::check_archive(path, interrupt),
        _ => Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: format!(
                "{} cannot be checked{}",
                kind.name(),
                what_helps(path, kind)
            ),
        }),
    }?;
    // A log does not say how many keys its damaged entries wrote.
    let is_unknown = kind.is_of_log() && report.has(Severity::Damage);
    Ok((report, is_unknown.into()))
}

/// Only Holdfast decompresses a file or restores its line ends.
fn refuse_encoded(report: &mut Report) {
    let others = report.verdicts.iter_mut();
    for verdict in others.filter(|verdict| verdict.target != Target::Holdfast) {
        if let Action::Loads { .. } | Action::Loses { .. } = verdict.action {
            let reason = "it needs the decoded file, which `convert` writes".to_owned();
            verdict.action = Action::Refuses { reason };
        }
    }
}

/// What else may be done with an input of no known kind.
fn what_helps(path: &Path, kind: InputKind) -> &'static str {
    match kind {
        InputKind::Unknown if path.is_dir() => {
            ": it contains no RDB file, append-only files or Holdfast log"
        }
        InputKind::Unknown => {
            "; if it is an RDB file that lost its beginning, `holdfast-doctor repair` can search it for keys"
        }
        _ => "",
    }
}

/// The RDB file beside append-only files: whoever starts a server without them gets that.
fn image_beside(path: &Path) -> Option<Finding> {
    let file = path.join(RDB_NAME);
    file.is_file().then(|| Finding {
        file,
        offset: 0,
        end: None,
        severity: Severity::Note,
        expected: "only append-only files".to_owned(),
        found:
            "an RDB file too, which servers load instead with `appendonly no`; check it separately"
                .to_owned(),
        keys: Vec::new(),
    })
}
