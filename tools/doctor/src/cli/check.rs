//! `check`: validates an input, and predicts what each server would do with it.

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use super::keys::KeyFile;
use super::next_step;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, LostKeys, Report, Severity, shown_path};
use crate::base::stdio::{note, print};
use crate::base::target::{Action, Target};
use crate::inputs::backup::generations::Choice;
use crate::inputs::backup::keys::{KeyUsage, Keys};
use crate::inputs::backup::reader::Backup;
use crate::inputs::detect::{InputKind, RDB_NAME};
use crate::inputs::open::Input;
use crate::inputs::payload::Undone;
use crate::inputs::timeline::ranges::Restorable;
use crate::inputs::{aof, backup, journal, log, payload, rdb, shards, volumes};

const EXAMPLES: &str = "\
Examples:
  holdfast-doctor check /var/lib/redis/dump.rdb
  holdfast-doctor check /var/lib/holdfast
  holdfast-doctor check --json dump.rdb | jq .verdicts";

/// Arguments of `check`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct CheckArguments {
    /// A file, directory, backup or journal archive: a path, or s3://bucket/prefix; a node may be running on a data directory
    pub(super) input: PathBuf,
    /// The log archive (log-archive-dir), if the data directory does not record its path
    #[arg(long, value_name = "DIRECTORY")]
    archive: Option<PathBuf>,
    /// A snapshot from which a data directory or an archive can be replayed; repeatable
    #[arg(long, value_name = "FILE")]
    snapshot: Vec<PathBuf>,
    #[command(flatten)]
    key_file: KeyFile,
    /// Print the report as JSON
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

/// The report as JSON.
#[derive(Serialize)]
struct Checked<'r> {
    verdict: &'static str,
    #[serde(flatten)]
    report: &'r Report,
    may_lack_more: LostKeys,
    #[serde(skip_serializing_if = "Option::is_none")]
    restorable: Option<&'r Restorable>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    encryption_keys: &'r [KeyUsage],
}

pub(crate) fn run(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    if journal::root::is_archive(&arguments.input, &arguments.key_file.access(interrupt))? {
        return check_journal(arguments, interrupt);
    }
    if backup::is_backup(&arguments.input) {
        return check_backup(arguments, interrupt);
    }
    if let Some(files) = shards::files_of(&arguments.input) {
        let (report, lost_keys) = shards::assess(&arguments.input, &files, interrupt)?;
        print(&render(arguments, &report, lost_keys, None, &[]))?;
        return Ok(report.outcome().into());
    }
    if volumes::check::is_volume(&arguments.input) {
        let report = volumes::check::of_volume(&arguments.input)?;
        print(&render(arguments, &report, LostKeys::Counted, None, &[]))?;
        return Ok(report.outcome().into());
    }
    check_input(arguments, interrupt).or_else(|error| refuse(arguments, error))
}

/// With `--json`, an unsupported input gets a report besides its error.
fn refuse<T>(arguments: &CheckArguments, error: DoctorError) -> Result<T, DoctorError> {
    if let DoctorError::Unsupported { path, what } = &error
        && arguments.json
    {
        let mut report = Report::new(&arguments.input, "an input that is not read");
        let finding = Finding::damage(path, 0, "data that the doctor can read", what);
        report.add(finding.rated(Severity::Unsupported));
        print(&render(arguments, &report, LostKeys::Counted, None, &[]))?;
    }
    Err(error)
}

/// For the files and directories of servers.
fn check_input(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let input = Input::open(&arguments.input)?;
    let (path, kind) = (&input.path, input.kind);
    if !kind.is_of_log() && (arguments.archive.is_some() || !arguments.snapshot.is_empty()) {
        return Err(DoctorError::WrongOption {
            option: "--archive or --snapshot",
            path: arguments.input.clone(),
            kind: kind.name(),
        });
    }
    let mut restorable = None;
    let (mut report, lost_keys) = match input.cause {
        // Scanning such a file for records would give misleading results.
        Some(_) if input.is_beyond_repair() || kind == InputKind::Unknown => {
            (Report::new(path, "a damaged file"), LostKeys::Unknown)
        }
        _ if kind.is_of_log() => {
            let archive = arguments.archive.as_deref();
            let (report, ranges) = log::assess(path, kind, archive, &arguments.snapshot, interrupt)
                .map_err(|error| input.rename(error))?;
            restorable = ranges.map(Restorable::from);
            // A log does not say how many keys its damaged entries wrote.
            let is_unknown = has_repairable_damage(&report, kind, restorable.as_ref());
            (report, is_unknown.into())
        }
        _ => {
            examine(path, kind, arguments.bound, interrupt).map_err(|error| input.rename(error))?
        }
    };
    input.complete(&mut report);
    if input.needs_decoding() {
        refuse_encoded(&input, &mut report);
    }
    if kind == InputKind::AofDirectory {
        report.findings.extend(image_beside(path));
    }
    let can_be_repaired = match kind {
        _ if kind.is_of_log() => has_repairable_damage(&report, kind, restorable.as_ref()),
        _ => kind != InputKind::DumpPayload && report.outcome() == Outcome::Damaged,
    };
    if report.lists_volumes {
        add_volumes(&input, &mut report, interrupt)?;
    }
    print(&render(
        arguments,
        &report,
        lost_keys,
        restorable.as_ref(),
        &[],
    ))?;
    if can_be_repaired && !input.is_beyond_repair() && !arguments.json {
        print(&next_step::after_check(&input, &report)?)?;
    }
    let is_loadable = kind == InputKind::Rdb || kind.is_append_only();
    if is_loadable && report.outcome() == Outcome::Good && !arguments.json {
        print(&next_step::after_intact(&input, &report)?)?;
    }
    Ok(report.outcome().into())
}

/// A backup has no local file to recognize, and nothing to repair.
fn check_backup(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    const ADVICE: &str = "If a base or a chunk is damaged, delete it. Run `holdfast-doctor backup` again: it uploads them again, \
     and replaces damaged volumes, if the node still has their data.\n";
    const EARLIER_ADVICE: &str = "The damage is in another generation. An earlier one is never uploaded again, \
     and expires. To check only one, add /generations/NUMBER to the location.\n";
    let choice = Choice::at(
        &arguments.input,
        None,
        &arguments.key_file.access(interrupt),
    )?;
    let backup = Backup::open(choice.store)?;
    Backup::refuse_additions(
        &arguments.input,
        arguments.archive.as_deref(),
        &arguments.snapshot,
    )?;
    let (mut report, ranges, mut usage) = backup::check::check(&backup, interrupt)?;
    report.input.clone_from(&arguments.input);
    let mut advice = report.has(Severity::Damage).then_some(ADVICE);
    for other in &choice.others {
        backup::check::add_generation(other, &mut report, &mut usage, interrupt)?;
    }
    advice = advice.or(report.has(Severity::Damage).then_some(EARLIER_ADVICE));
    if let Some(superseded) = choice.superseded {
        note(&format!("WARNING: {}", superseded.warning));
        report.add(Finding {
            file: arguments.input.clone(),
            offset: 0,
            end: None,
            severity: Severity::Damage,
            expected: "a backup of the database that has taken the location over".to_owned(),
            found: "that its first upload is unfinished".to_owned(),
            keys: Vec::new(),
        });
    }
    let is_damaged = report.has(Severity::Damage);
    print(&render(
        arguments,
        &report,
        is_damaged.into(),
        Some(&ranges.into()),
        &usage,
    ))?;
    if let Some(advice) = advice.filter(|_| !arguments.json) {
        print(advice)?;
    }
    Ok(report.outcome().into())
}

fn check_journal(
    arguments: &CheckArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    if arguments.archive.is_some() || !arguments.snapshot.is_empty() {
        return Err(DoctorError::WrongOption {
            option: "--archive or --snapshot",
            path: arguments.input.clone(),
            kind: "a journal archive",
        });
    }
    let store = backup::store::open(&arguments.input, &arguments.key_file.access(interrupt))?;
    let report = journal::check::check(&*store, interrupt)?;
    let usage = store.keys().map(Keys::take_usage).unwrap_or_default();
    let lost_keys = report.has(Severity::Damage).into();
    print(&render(arguments, &report, lost_keys, None, &usage))?;
    Ok(report.outcome().into())
}

/// The report as text or JSON.
fn render(
    arguments: &CheckArguments,
    report: &Report,
    lost_keys: LostKeys,
    restorable: Option<&Restorable>,
    encryption_keys: &[KeyUsage],
) -> String {
    let (verdict, explanation) = match report.outcome() {
        Outcome::Good => ("intact", ""),
        Outcome::Unsupported => (
            "unsupported",
            ": this version of the doctor does not understand all of it; keep it as it is",
        ),
        _ if report.is_unknown() => ("unknown", ": newer or damaged"),
        _ => ("damaged", ""),
    };
    if arguments.json {
        let checked = Checked {
            verdict,
            report,
            may_lack_more: match report.outcome() {
                Outcome::Unsupported => LostKeys::Unknown,
                _ => lost_keys,
            },
            restorable,
            encryption_keys,
        };
        return serde_json::to_string_pretty(&checked).expect("a report has no odd keys") + "\n";
    }
    let input = shown_path(&report.input);
    let findings = report.text_with(lost_keys);
    let ranges = restorable.map(Restorable::to_string).unwrap_or_default();
    let key_line = |key: &KeyUsage| {
        format!(
            "objects that need the key {}: {}\n",
            key.public_key, key.objects
        )
    };
    let keys: String = encryption_keys.iter().map(key_line).collect();
    format!("{input} is {verdict}{explanation}\n{findings}{keys}{ranges}")
}

/// Whether a log has damage that `repair` can help with. Damage in a data directory's history loses
/// restore points, but no current key.
fn has_repairable_damage(
    report: &Report,
    kind: InputKind,
    restorable: Option<&Restorable>,
) -> bool {
    let mut damage = report.findings.iter();
    damage.any(|finding| {
        finding.severity == Severity::Damage
            && match kind {
                InputKind::DataDirectory => log::is_of_node(&report.input, &finding.file),
                _ => !restorable.is_some_and(Restorable::is_empty),
            }
    })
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
        // A server that expects an RDB file treats an empty one as damaged.
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Empty => {
            return rdb::assess(path, interrupt);
        }
        InputKind::Aof | InputKind::AofDirectory => {
            return aof::assess(path, Severity::Unknown, bound, interrupt);
        }
        InputKind::DumpPayload => payload::check(path, interrupt),
        _ => Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: format!(
                "{} cannot be checked{}",
                kind.name(),
                what_helps(path, kind)
            ),
        }),
    }?;
    Ok((report, LostKeys::Counted))
}

/// No repair brings a volume back, and only Holdfast misses it.
fn add_volumes(
    input: &Input,
    report: &mut Report,
    interrupt: &Interrupt,
) -> Result<(), DoctorError> {
    let findings = volumes::check::of_rdb(&input.path, &input.shown, interrupt)?;
    let verdicts = report.verdicts.iter_mut();
    for verdict in verdicts.filter(|it| it.target == Target::Holdfast && !findings.is_empty()) {
        let reason = "a volume of a ledger is missing or damaged".to_owned();
        verdict.action = Action::Refuses { reason };
    }
    findings.into_iter().for_each(|it| report.add(it));
    Ok(())
}

/// Only Holdfast decompresses a file or restores its line ends. No server skips blank lines.
fn refuse_encoded(input: &Input, report: &mut Report) {
    let others = report.verdicts.iter_mut();
    for verdict in others.filter(|it| it.target != Target::Holdfast || input.has_blank_lines) {
        if let Action::Loads { .. } | Action::Loses { .. } = verdict.action {
            let reason = "it needs the decoded file, which `convert` writes".to_owned();
            verdict.action = Action::Refuses { reason };
        }
    }
}

/// A hint for an input of unknown kind.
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

/// Notes an RDB file next to the AOF files, which a server with `appendonly no` loads instead.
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
