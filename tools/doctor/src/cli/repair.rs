//! `repair`: writes the recoverable data of a damaged input to a new file.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_files::OnlyPart;

use super::flags::{Shared as _, Takes};
use super::leftovers::Repaired;
use super::next_step;
use super::output::{fits, form_for, promised};
use super::replacement::Place;
use super::server_folder::{Server, ServerParser};
use super::staging::Staged;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::output_file::{OutputFile, folder_of, give_to_owner_of, refuse_existing};
use crate::base::progress::Interrupt;
use crate::base::report::{KeyCounts, shown_path, suspects_text};
use crate::base::stdio::print;
use crate::encode::format::Form;
use crate::inputs::aof;
use crate::inputs::aof::salvage::SalvageOptions;
use crate::inputs::detect::InputKind;
use crate::inputs::log::Origin;
use crate::inputs::open::Input;
use crate::inputs::payload::Undone;
use crate::inputs::rdb::{self, Method, RepairPaths, RepairReport};
use crate::inputs::volumes::{Delivery, Volumes, folder_beside, listed_by_keys};
use crate::ops::convert::Changes;
use crate::ops::restore::{self, OnDamage, Until};
use serde::Serialize;

const EXAMPLES: &str = "\
Without --output, --suspects or --report this is a dry run: it prints what a repair would do.

Examples:
  holdfast-doctor repair dump.rdb --output saved.rdb --suspects suspects.rdb
  holdfast-doctor repair dump.rdb --report loss.json
  holdfast-doctor repair dump.rdb --output saved.rdb --to rdb9
  holdfast-doctor repair dump.rdb --output data --for redis-8.8 --keep-suspects
  holdfast-doctor repair appendonlydir --output repaired
  holdfast-doctor repair appendonlydir --output repaired --past-damage
  holdfast-doctor repair appendonlydir --output before --before-flush
  holdfast-doctor repair /var/lib/holdfast --output saved.rdb";

const GUESS: &str = "it is not certain which of these files belong together, so writes may be missing or \
    applied twice; check the keys before you use the output, and keep the input\n";

const LACKS_UNKNOWN: &str = "the converted output lacks what the doctor does not understand, so do not \
    use it in the input's place; a repair without --to and --for keeps that\n";

/// Arguments of `repair`.
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct RepairArguments {
    /// The damaged file or directory; it is never modified
    pub(super) input: PathBuf,
    /// The file to write the good keys to
    #[arg(long, takes = Takes::File)]
    pub(super) output: Option<PathBuf>,
    /// The file to write the suspect keys to
    #[arg(long, takes = Takes::File)]
    pub(super) suspects: Option<PathBuf>,
    /// For RDB files: write the suspect keys to the output too, although they may be wrong
    #[arg(long)]
    pub(super) keep_suspects: bool,
    /// The file to write the loss report to, as JSON
    #[arg(long, takes = Takes::File)]
    pub(super) report: Option<PathBuf>,
    /// Convert the output to this format, to load it into a different server [default: by the output's name, or the input's format]
    #[arg(long, value_enum)]
    pub(super) to: Option<Form>,
    /// Write --output as a data directory that this server can start from, with or without appendonly
    #[arg(long = "for", value_parser = ServerParser, conflicts_with = "to", requires = "output")]
    server: Option<Server>,
    /// With `--for`, the directory that `output` is written for.
    #[arg(skip)]
    folder: Option<PathBuf>,
    /// For a Holdfast data directory: its log archive (log-archive-dir)
    #[arg(long, value_name = "DIRECTORY")]
    pub(super) archive: Option<PathBuf>,
    /// Keep the commands after the damage; for append-only files. Only damaged commands are dropped, and unknown ones unless the files name a newer server
    #[arg(long)]
    pub(super) past_damage: bool,
    /// Stop before the last FLUSHALL or FLUSHDB; for append-only files
    #[arg(long)]
    pub(super) before_flush: bool,
    /// Stop after this second; for append-only files with timestamps
    #[arg(id = "until_second", long = "until", takes = Takes::Second)]
    pub(super) until: Option<i64>,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &RepairArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    refuse_outputs(arguments)?;
    let (shortfall, next) = match (arguments.server, &arguments.output) {
        (Some(server), Some(output)) => repair_for(server, output, arguments, interrupt)?,
        _ => repair(arguments, interrupt)?,
    };
    if arguments.output.is_none() && arguments.suspects.is_none() {
        print("dry run: no data was written; --output writes the repaired data to a new path\n")?;
    }
    print(&next)?;
    Ok(shortfall)
}

/// Like `repair`, into a directory that `server` starts from.
fn repair_for(
    server: Server,
    output: &Path,
    arguments: &RepairArguments,
    interrupt: &Interrupt,
) -> Result<(Shortfall, String), DoctorError> {
    let (part, mut instead) = (OnlyPart::of(&arguments.input), String::new());
    let (shortfall, last_database) =
        server.write_folder(&arguments.input, output, interrupt, |dump| {
            let arguments = RepairArguments {
                output: Some(dump.to_path_buf()),
                to: Some(server.form()),
                folder: Some(output.to_path_buf()),
                ..arguments.clone()
            };
            let (shortfall, next) = repair(&arguments, interrupt)?;
            instead = next;
            Ok(shortfall)
        })?;
    let next = match output.exists() {
        true if part.is_some() => String::new(),
        true if !instead.is_empty() => instead,
        true => next_step::start(server, &arguments.input, output, last_database),
        false => "no key is good, so no directory was written; --keep-suspects includes the suspect ones\n".to_owned(),
    };
    Ok((shortfall, next))
}

/// Repairs any input and prints the report. Also returns the suggested next step.
fn repair(
    arguments: &RepairArguments,
    interrupt: &Interrupt,
) -> Result<(Shortfall, String), DoctorError> {
    let input = Input::open(&arguments.input)?;
    let (path, kind) = (&input.path, input.kind);
    if input.is_beyond_repair() {
        input.refuse_damage()?;
    }
    refuse_options(arguments, path, kind)?;
    if let Some(undone) = Undone::of_kind(path, kind)? {
        return Ok((
            repair_payload(path, &undone, arguments)?.into(),
            String::new(),
        ));
    }
    let repair = match kind {
        InputKind::Aof | InputKind::AofDirectory => repair_aof,
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Unknown => repair_rdb,
        InputKind::Segment | InputKind::Log | InputKind::Archive | InputKind::DataDirectory => {
            return repair_log(arguments, interrupt);
        }
        InputKind::Empty => {
            return Err(DoctorError::NothingDone {
                path: path.clone(),
                what: "it is empty, so nothing can be recovered; restore a backup".to_owned(),
            });
        }
        _ => {
            return Err(DoctorError::Unsupported {
                path: path.clone(),
                what: format!("{} cannot be repaired", kind.name()),
            });
        }
    };
    let arguments = &RepairArguments {
        to: converted_form(&input, arguments)?,
        ..arguments.clone()
    };
    // A part can be repaired, but is no data set for another server.
    if arguments.to.is_some() {
        input.refuse_part()?;
    }
    let wanted = RepairPaths {
        output: arguments.output.clone(),
        suspects: arguments.suspects.clone(),
        keeps_suspects: arguments.keep_suspects,
    };
    let staged = match arguments.to {
        Some(form) => Staged::create(form, &wanted)?,
        None => None,
    };
    let paths = staged.as_ref().map_or(wanted, Staged::paths);
    let (repaired, next) =
        repair(&input, arguments, &paths, interrupt).map_err(|error| input.rename(error))?;
    let converted = match staged {
        Some(staged) => {
            let changes = Changes {
                target: arguments.server.map(Server::target),
                ..Changes::default()
            };
            staged.finish(&changes, arguments.bound, interrupt)?
        }
        None => Shortfall::default(),
    };
    // The report has it as a finding.
    let decoded = match input.decoding_error {
        Some(_) => Outcome::Damaged,
        None => Outcome::Good,
    };
    Ok((repaired.and(converted).and(decoded.into()), next))
}

/// The format that the outputs are converted to. `None` if they keep that of the repair.
fn converted_form(input: &Input, arguments: &RepairArguments) -> Result<Option<Form>, DoctorError> {
    let own = if input.kind.is_append_only() {
        "aof"
    } else {
        "rdb"
    };
    // A server gives the ending `.aof` to RDB files too.
    let keeps = |output: &Path| fits(output, own) || promised(output) == promised(&input.shown);
    let form = match &arguments.output {
        Some(output) if arguments.to.is_some() || !keeps(output) => {
            Some(form_for(output, arguments.to, Form::Rdb9)?)
        }
        _ => arguments.to,
    };
    let ending = form.map_or("rdb", Form::ending);
    match &arguments.suspects {
        Some(suspects) if arguments.to.is_none() && !fits(suspects, ending) => {
            Err(DoctorError::Usage(format!(
                "{} would be written as {}; choose another name, or give --to",
                shown_path(suspects),
                ending.to_ascii_uppercase()
            )))
        }
        _ => Ok(form),
    }
}

/// Whether the output can take the place of the input. One in another format is for another server,
/// and a part is repaired with its directory.
fn is_replaced(input: &Input, arguments: &RepairArguments) -> bool {
    arguments.to.is_none() && !input.needs_decoding() && input.part.is_none()
}

/// Outputs that exist, or are the same file, are refused before any work is done.
fn refuse_outputs(arguments: &RepairArguments) -> Result<(), DoctorError> {
    let outputs = [&arguments.output, &arguments.suspects, &arguments.report];
    let mut seen = Vec::new();
    for path in outputs.into_iter().flatten() {
        refuse_existing(path)?;
        if seen.contains(&path) {
            return Err(DoctorError::SameOutput { path: path.clone() });
        }
        seen.push(path);
    }
    Ok(())
}

/// Rejects options that do not apply to the input, rather than ignoring them.
fn refuse_options(
    arguments: &RepairArguments,
    path: &Path,
    kind: InputKind,
) -> Result<(), DoctorError> {
    let (is_aof, is_log) = (kind.is_append_only(), kind.is_of_log());
    let given = [
        ("--past-damage", arguments.past_damage, is_aof),
        ("--before-flush", arguments.before_flush, is_aof),
        ("--until", arguments.until.is_some(), is_aof),
        ("--archive", arguments.archive.is_some(), is_log),
        (
            "--keep-suspects",
            arguments.keep_suspects,
            !is_log && !is_aof,
        ),
        ("--suspects", arguments.suspects.is_some(), !is_log),
    ];
    for (option, is_given, fits) in given {
        if is_given && !fits {
            return Err(DoctorError::WrongOption {
                option,
                path: path.to_path_buf(),
                kind: kind.name(),
            });
        }
    }
    Ok(())
}

/// Writes a DUMP payload whose damage was corrected from its checksum.
fn repair_payload(
    path: &Path,
    undone: &Undone,
    arguments: &RepairArguments,
) -> Result<Outcome, DoctorError> {
    if arguments.to.is_some() {
        return Err(DoctorError::WrongOption {
            option: arguments.server.map_or("--to", |_| "--for"),
            path: path.to_path_buf(),
            kind: InputKind::DumpPayload.name(),
        });
    }
    let report = undone.report(path);
    if let Some(output) = &arguments.output {
        undone.write(output)?;
    }
    if let Some(path) = &arguments.report {
        write_report(path, &report)?;
    }
    print(&report.to_text())?;
    Ok(Outcome::Good)
}

/// Repairs an RDB file and prints the report. Also returns the suggested next step.
fn repair_rdb(
    input: &Input,
    arguments: &RepairArguments,
    paths: &RepairPaths,
    interrupt: &Interrupt,
) -> Result<(Shortfall, String), DoctorError> {
    let place = Place::of(input);
    let known = rdb::Known {
        doubt: input.doubt,
        ..rdb::Known::default()
    };
    let mut report = rdb::repair_with(known, &input.path, paths, interrupt)?;
    input.complete(&mut report.report);
    if let Some(path) = &arguments.report {
        write_report(path, &report)?;
    }
    print(&text_of(&report, input))?;
    let KeyCounts { good, suspect, .. } = report.report.keys;
    let output = arguments.output.as_deref();
    if good > 0 && suspect > 0 && output.is_some() && !arguments.keep_suspects {
        print("the output lacks the suspect keys; --keep-suspects includes them\n")?;
    }
    let next = if let Some(next) = next_step::with_second_image(input, &report.report) {
        next
    } else if good == 0 && suspect > 0 && !arguments.keep_suspects {
        let written = match (output, &arguments.suspects) {
            (_, Some(_)) => "only the suspect keys were written\n",
            (Some(_), None) => "nothing was written\n",
            (None, None) => "",
        };
        let missing = output.map(folder_of).filter(|folder| !folder.is_dir());
        let warning = missing.map_or_else(String::new, |folder| {
            format!(
                "the directory {} of --output does not exist\n",
                shown_path(folder)
            )
        });
        let output = output.filter(|_| missing.is_none());
        written.to_owned() + &warning + &next_step::with_suspects(input, output, arguments.to)
    } else if let Some(output) = output
        && report.method != Method::Copied
        && good + suspect > 0
        && is_replaced(input, arguments)
    {
        let usable = good + if arguments.keep_suspects { suspect } else { 0 };
        let place = place?;
        match report.outcome() {
            Outcome::Good => place.put(output),
            _ => next_step::after_loss(&place, output, report.report.keys, usable)?,
        }
    } else {
        String::new()
    };
    let lost_volumes = copy_volumes(input, paths, interrupt)?;
    Ok((Shortfall::from(report.outcome()).with(lost_volumes), next))
}

/// Copies the volumes that the repaired file lists. Says if some are lost.
fn copy_volumes(
    input: &Input,
    paths: &RepairPaths,
    interrupt: &Interrupt,
) -> Result<Option<String>, DoctorError> {
    let Some(output) = paths.output.as_deref().filter(|it| it.exists()) else {
        return Ok(None);
    };
    let (names, delivery) = (
        listed_by_keys(output, interrupt)?,
        Delivery::Into(folder_beside(output)),
    );
    let count = Volumes::beside(&input.shown).deliver(&names, &delivery, interrupt)?;
    Ok((count > 0)
        .then(|| format!("{count} volumes with the old entries of ledgers are missing or damaged")))
}

/// Like `repair_rdb`, for append-only files.
fn repair_aof(
    input: &Input,
    arguments: &RepairArguments,
    paths: &RepairPaths,
    interrupt: &Interrupt,
) -> Result<(Shortfall, String), DoctorError> {
    let options = SalvageOptions {
        past_damage: arguments.past_damage,
        before_flush: arguments.before_flush,
        until_seconds: arguments.until,
    };
    let path = &input.path;
    // Locate the input first: an output written beside it would make that ambiguous.
    let (place, data) = (Place::of(input)?, aof::place_of(path)?);
    let rival = next_step::about_rival_dump(&data);
    let mut repair = aof::repair(path, paths, options, arguments.bound, interrupt)?;
    input.complete(&mut repair.report);
    if let Some(path) = &arguments.report {
        write_report(path, &repair)?;
    }
    print(&(repair.to_text() + &rival))?;
    let missed = repair.missed_end.as_ref();
    let missed = missed.map(|_| "the output does not end where it was asked to".to_owned());
    let shortfall = Shortfall::from(repair.outcome()).with(missed);
    let output = arguments.folder.as_ref().or(arguments.output.as_ref());
    if repair.keeps_unknown && arguments.to.is_some() && output.is_some() {
        return Ok((shortfall, LACKS_UNKNOWN.to_owned()));
    }
    // A merge could bring back what the user has asked to leave out, and drops what is not understood.
    let wants_all = !arguments.before_flush && arguments.until.is_none() && !repair.keeps_unknown;
    let repaired = output
        .filter(|_| wants_all && repair.has_loss())
        .map(|output| Repaired {
            repair: &repair,
            place: &place,
            input: &data,
            output,
            suspects: arguments.suspects.as_deref(),
            server: arguments.server,
        });
    if repair.is_guess {
        print(GUESS)?;
        let next = repaired.and_then(|it| it.with_history());
        return Ok((shortfall, next.unwrap_or_default()));
    }
    if let Some(repaired) = repaired
        && let Some(next) = repaired.with_dump(interrupt)?
    {
        return Ok((shortfall, next));
    }
    let is_usable = is_replaced(input, arguments) && !repair.changes_nothing();
    let KeyCounts { good, suspect, .. } = repair.report.keys;
    let next = match paths.output.as_ref().filter(|_| is_usable) {
        None => String::new(),
        Some(_) if repair.missed_end.is_some() || repair.withheld_count > 0 => {
            "the output may not be the state that you meant, so do not replace the input unchecked\n"
                .to_owned()
        }
        Some(output) if repair.has_loss() => next_step::after_loss(
            &place,
            output,
            repair.report.keys,
            repair.usable_keys(&data),
        )?,
        Some(_) if good + suspect == 0 && repair.commands_left_out > 0 => {
            "the output has no keys, so do not replace the input with it\n".to_owned()
        }
        Some(output) => place.put(output),
    };
    Ok((shortfall, next))
}

/// Repairs Holdfast's own files by writing the state before the first damage.
fn repair_log(
    arguments: &RepairArguments,
    interrupt: &Interrupt,
) -> Result<(Shortfall, String), DoctorError> {
    let path = &arguments.input;
    let origin = Origin::open(path, arguments.archive.as_deref(), &[])?;
    let options = restore::RestoreOptions {
        until: Until::End,
        on_damage: OnDamage::KeepWhatIsBefore,
        output: arguments.output.clone(),
        form: match &arguments.output {
            Some(output) => form_for(output, arguments.to, Form::Rdb12)?,
            None => arguments.to.unwrap_or(Form::Rdb12),
        },
        bound: arguments.bound,
    };
    let new_folder = arguments
        .output
        .as_deref()
        .map(folder_beside)
        .filter(|it| !it.path().exists());
    let restored = restore::restore(&origin, &options, interrupt)?;
    if let Some(path) = &arguments.report {
        write_report(path, &restored)?;
    }
    print(&restored.to_text())?;
    let output = arguments.output.as_deref().filter(|it| it.exists());
    if let Some(output) = output {
        give_to_owner_of(path, output)?;
    }
    if let Some(folder) = new_folder.filter(|it| it.path().exists()) {
        give_to_owner_of(path, folder.path())?;
    }
    let is_imported = |_: &&Path| options.form.version().is_some() || options.form == Form::Aof;
    let output = output.filter(|_| arguments.server.is_none());
    let next = output.filter(is_imported).map(next_step::after_rebuild);
    Ok((restored.shortfall(), next.unwrap_or_default()))
}

fn text_of(report: &RepairReport, input: &Input) -> String {
    let mut findings = report.report.findings.iter();
    let is_restarted = findings.any(|it| it.found.starts_with(rdb::RESTARTED_COPY));
    let method = match report.method {
        Method::Copied if report.report.findings.is_empty() => "nothing is damaged",
        Method::Copied if report.may_lack_more => {
            "only the data up to the first checksum is recovered; the rest of the file is omitted"
        }
        Method::Copied => "the decoded data is intact",
        Method::Undone if input.part.is_some() => "this one file is restored",
        Method::Undone if is_restarted => "the whole copy is recovered, and nothing is lost",
        Method::Undone => {
            "the checksum located the changed bytes: they are corrected, and nothing is lost"
        }
        Method::Collected => "the intact records around the damage are recovered",
    };
    let doubt = match &report.doubt {
        Some(doubt) => format!("all keys are suspect: {doubt}\n"),
        None => suspects_text(&report.suspects, report.report.keys.suspect),
    };
    let unvouched = match report.is_unvouched && report.doubt.is_none() {
        true => "no checksum covers the other keys, so a value may have undetected damage\n",
        false => "",
    };
    let findings = report.report.text_with(report.may_lack_more.into());
    format!("{findings}{doubt}{unvouched}{method}\n")
}

fn write_report(path: &Path, report: &impl Serialize) -> Result<(), DoctorError> {
    let json = serde_json::to_vec_pretty(report).expect("a report has no odd keys");
    let mut file = OutputFile::create(path)?;
    file.write_all(&json)
        .map_err(DoctorError::io("write", path))?;
    file.finish()
}
