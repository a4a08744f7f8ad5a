//! `check`: validates an input, and predicts what each server would do with it.

use std::path::{Path, PathBuf};

use clap::Args;

use super::next_step;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, Report, Severity};
use crate::base::stdio::print;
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

pub(crate) fn run(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let input = Input::open(&arguments.input)?;
    let (path, kind) = (&input.path, input.kind);
    let mut report = match input.cause {
        // What a search finds in such a file would only mislead.
        Some(_) if input.is_beyond_repair() || kind == InputKind::Unknown => {
            Report::new(path, "a damaged file")
        }
        _ => {
            examine(path, kind, arguments.bound, interrupt).map_err(|error| input.rename(error))?
        }
    };
    input.complete(&mut report);
    if kind == InputKind::AofDirectory {
        report.findings.extend(image_beside(path));
    }
    if arguments.json {
        let json = serde_json::to_string_pretty(&report).expect("a report has no odd keys");
        print(&(json + "\n"))?;
    } else {
        let mut text = report.to_text();
        let can_be_repaired = kind != InputKind::DumpPayload && !input.is_beyond_repair();
        if report.outcome() == Outcome::Damaged && can_be_repaired {
            text += &next_step::after_check(&input.shown, kind)?;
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
) -> Result<Report, DoctorError> {
    if let Some(undone) = Undone::of_kind(path, kind)? {
        return Ok(undone.report(path));
    }
    match kind {
        // An empty file is a damaged one where a server expects an image.
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Empty => {
            rdb::check(path, interrupt)
        }
        InputKind::Aof | InputKind::AofDirectory => aof::check(path, bound, interrupt),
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
