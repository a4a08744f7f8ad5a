//! `inspect`: shows the contents of an input.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use super::convert::omissions;
use super::flags::Shared as _;
use super::output;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, printable, unprintable};
use crate::base::stdio::{OUTPUT, note};
use crate::base::text_options::TextOptions;
use crate::encode::{loss_text, write_key};
use crate::inputs::detect::InputKind;
use crate::inputs::open::Input;
use crate::inputs::payload::{AsImage, Undone};
use crate::inputs::rdb::{self, Summary};
use crate::inputs::{aof, log};
use crate::model::key_stats::{Form, KeyFilter, KeyInfo, Overview, Wants, put_key};
use crate::model::{Item, Key, Kind};
use crate::ops::convert;
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::{Selection, slot_range};
use crate::ops::source::Source;

const EXAMPLES: &str = "\
Write key names as they are printed: \\x00 stands for one byte. For RDB files, sizes and encodings
are those in the file. For other inputs, and with --min-length, they are estimates of Redis 7's memory.

Examples:
  holdfast-doctor inspect dump.rdb
  holdfast-doctor inspect dump.rdb --keys --pattern 'user:*' --type hash --persistent
  holdfast-doctor inspect appendonlydir --key user:42 --database 3
  holdfast-doctor inspect dump.rdb --offset 31337
  holdfast-doctor inspect /var/lib/holdfast --commands --pattern 'user:*'";

/// Arguments of `inspect`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("listing").args(["keys", "commands"]))]
pub(super) struct InspectArguments {
    /// The file or directory to inspect
    pub(super) input: PathBuf,
    /// List the keys
    #[arg(long, conflicts_with_all = ["key", "offset", "commands"])]
    pub(super) keys: bool,
    /// Show this key with its whole value
    #[arg(long, value_name = "NAME", conflicts_with_all = ["offset", "commands"])]
    pub(super) key: Option<String>,
    /// Decode the bytes around this offset, field by field
    #[arg(long, value_name = "BYTE", conflicts_with = "commands")]
    pub(super) offset: Option<u64>,
    /// List the commands of an append-only file or log, with their positions
    #[arg(long, conflicts_with_all = ["json", "kinds", "min_bytes", "expiring", "persistent", "max_ttl", "min_length"])]
    pub(super) commands: bool,
    /// Print JSON; with --keys, one key per line
    #[arg(long, conflicts_with = "offset")]
    pub(super) json: bool,
    /// Only keys that match this glob pattern, as in KEYS; with --commands, only commands on them
    #[arg(filter = "pattern", requires = "listing")]
    pub(super) pattern: Option<String>,
    #[arg(filter = "type", requires = "keys")]
    pub(super) kinds: Vec<Kind>,
    #[arg(filter = "db")]
    pub(super) databases: Vec<u64>,
    #[arg(filter = "slots", value_parser = slot_range, requires = "listing")]
    pub(super) slots: Option<(u16, u16)>,
    #[arg(filter = "expiring", requires = "keys")]
    pub(super) expiring: bool,
    #[arg(filter = "persistent", requires = "keys")]
    pub(super) persistent: bool,
    #[arg(filter = "min-length", requires = "keys")]
    min_length: Option<u64>,
    /// Only keys of at least this size (in the file for RDB, otherwise in memory)
    #[arg(long, value_name = "BYTES", default_value_t = 0, requires = "keys")]
    pub(super) min_bytes: u64,
    /// Only keys that expire within this many seconds
    #[arg(long, value_name = "SECONDS", requires = "keys")]
    pub(super) max_ttl: Option<u32>,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) lines: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &InspectArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    if !arguments.keys && !arguments.exclusions.is_empty() {
        let what = "--regex and the --exclude options need --keys";
        return Err(DoctorError::Usage(what.to_owned()));
    }
    if arguments.key.is_some() && arguments.databases.len() > 1 {
        return Err(DoctorError::Usage("--key takes one --db".to_owned()));
    }
    let input = Input::open(&arguments.input)?;
    let (path, kind) = (&input.path, input.kind);
    if input.is_beyond_repair() {
        input.refuse_damage()?;
    }
    // A listing of replayed keys has its own warning.
    if !(arguments.key.is_some() || arguments.keys && kind.is_append_only()) {
        input.warn_of_part();
    }
    let is_json_lines = arguments.json && (arguments.keys || arguments.key.is_some());
    let shown = output::stream(is_json_lines.then_some(arguments.lines), |out| {
        show(arguments, path, kind, interrupt, out)
    });
    Ok(shown
        .map_err(|error| input.rename(error))?
        .unwrap_or_default())
}

fn show(
    arguments: &InspectArguments,
    path: &Path,
    kind: InputKind,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let is_rdb = matches!(
        kind,
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Empty
    );
    let unsupported = |what: &str| DoctorError::Unsupported {
        path: path.to_path_buf(),
        what: format!("{} {what}", kind.name()),
    };
    let selection = selection_of(arguments);
    if arguments.commands {
        return match (kind.is_append_only(), kind.is_of_log()) {
            (true, _) => aof::list_commands(path, &selection, interrupt, out),
            (_, true) => log::list_commands(path, &selection, interrupt, out),
            _ => Err(unsupported("contains no commands")),
        }
        .map(Shortfall::from);
    }
    if let Some(offset) = arguments.offset {
        return match kind {
            InputKind::Aof => aof::show_offset(path, offset, out),
            _ if is_rdb => rdb::show_offset(path, offset, out),
            _ => Err(unsupported(
                "--offset needs an RDB file or a single append-only file",
            )),
        }
        .map(Shortfall::from);
    }
    if let Some(name) = &arguments.key {
        return show_key(arguments, path, &unprintable(name), interrupt, out);
    }
    if arguments.keys {
        let limits = KeyFilter {
            bytes_min: arguments.min_bytes,
            expires_within: arguments.max_ttl,
        };
        let takes = |key: &KeyInfo<'_>| {
            selection.wants_listed(key)
                && limits.takes(key)
                && arguments.exclusions.keeps_listed(key)
        };
        // Only a decoded value has a length.
        return match is_rdb && selection.min_length.is_none() {
            true => rdb::list_keys(path, &takes, form_of(arguments), interrupt, out)
                .map(Shortfall::from),
            false => list_in_memory(arguments, path, &takes, interrupt, out),
        };
    }
    show_summary(arguments, path, kind, interrupt, out)
}

fn show_summary(
    arguments: &InspectArguments,
    path: &Path,
    kind: InputKind,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    if let Some(undone) = Undone::of_kind(path, kind)? {
        let Finding { offset, found, .. } = undone.finding(path);
        note(&format!(
            "a DUMP payload, damaged at byte {offset}: {found}; shown after correction"
        ));
        let image = AsImage::of_undone(path, &undone)?;
        let shown = summarise_value(arguments, &image, interrupt, out)?;
        return Ok(shown.and(Outcome::Damaged.into()));
    }
    if kind == InputKind::RdbWithoutHeader {
        return Err(DoctorError::NothingDone {
            path: path.to_path_buf(),
            what: "its header is missing; repair it first".to_owned(),
        });
    }
    let (text, json, shortfall) = match kind {
        InputKind::DumpPayload => {
            let image = AsImage::of(path)?;
            return summarise_value(arguments, &image, interrupt, out);
        }
        InputKind::Rdb | InputKind::RdbWithoutHeader | InputKind::Empty => {
            return put_summary(arguments, &rdb::summarise(path, interrupt)?, out);
        }
        _ if kind.is_append_only() => {
            let summary = aof::summary(path, arguments.bound, interrupt)?;
            let json = serde_json::to_string_pretty(&summary);
            (summary.to_text(), json, summary.outcome().into())
        }
        _ if kind.is_of_log() => {
            let summary = match kind {
                InputKind::Archive => log::summary_of_archive(path, interrupt)?,
                _ => log::summary(path, interrupt)?,
            };
            let json = serde_json::to_string_pretty(&summary);
            (summary.to_text(), json, summary.outcome().into())
        }
        _ => {
            let mut overview = Overview::new(now_ms());
            let shortfall = for_each_key(arguments, path, interrupt, &|_| true, &mut |key| {
                overview.add_in_memory(key);
                Ok(())
            })?;
            overview.finish();
            let json = serde_json::to_string_pretty(&overview);
            (overview.to_text_in_memory(), json, shortfall)
        }
    };
    let text = match arguments.json {
        true => json.expect("a summary has no odd keys") + "\n",
        false => text,
    };
    out.write_all(text.as_bytes()).map_err(not_taken())?;
    Ok(shortfall)
}

/// Wraps an error from writing to standard output.
fn not_taken() -> impl FnOnce(io::Error) -> DoctorError {
    DoctorError::io("write to", OUTPUT.as_ref())
}

/// Calls `each` for every key of a non-RDB input, and reports omissions on standard error.
fn for_each_key(
    arguments: &InspectArguments,
    path: &Path,
    interrupt: &Interrupt,
    wants: Wants<'_>,
    each: &mut dyn FnMut(&Key) -> Result<(), DoctorError>,
) -> Result<Shortfall, DoctorError> {
    let source = Source::of(Input::open(path)?)?
        .within(arguments.bound)
        .reading(arguments.lines);
    let skipped = source.read(interrupt, wants, &mut |item| match item {
        Item::Key(key) => each(&key),
        Item::Note(what) => {
            note(&format!("omitted: {}", loss_text::describe(&what)));
            Ok(())
        }
        Item::Function(_) | Item::Beside(_) => Ok(()),
    })?;
    Ok(omissions(skipped))
}

/// Lists the keys of a non-RDB input. They have no size in the file, so memory is estimated.
fn list_in_memory(
    arguments: &InspectArguments,
    path: &Path,
    takes: &dyn Fn(&KeyInfo<'_>) -> bool,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let form = form_of(arguments);
    for_each_key(arguments, path, interrupt, takes, &mut |key| {
        let seen = KeyInfo::in_memory(key);
        match takes(&seen)
            && arguments
                .min_length
                .is_none_or(|min| key.value.len() >= min)
        {
            true => put_key(out, form, &seen).map_err(not_taken()),
            false => Ok(()),
        }
    })
}

fn show_key(
    arguments: &InspectArguments,
    path: &Path,
    name: &[u8],
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let database = arguments.databases.first().copied().unwrap_or(0);
    let mut found = None;
    let source = Source::of(Input::open(path)?)?
        .within(arguments.bound)
        .reading(arguments.lines);
    let is_replayed = source.kind().is_append_only();
    let wants = |key: &KeyInfo<'_>| key.database == database && key.name == name;
    let read = source.read(interrupt, &wants, &mut |item| match item {
        Item::Key(key) if key.database == database && key.name == name => {
            found = Some(key);
            // Stop early, except for an AOF: its skipped commands may have changed the key.
            is_replayed.ok_or(DoctorError::Interrupted)
        }
        _ => Ok(()),
    });
    let Some(key) = found else {
        omissions(read?).say();
        return Err(DoctorError::NothingDone {
            path: path.to_path_buf(),
            what: format!("no key {} in database {database}", printable(name)),
        });
    };
    let written = match arguments.json {
        true => out.write_all(&convert::json_of(&key, arguments.lines)),
        false => write_key(&key, out),
    };
    written.map_err(not_taken())?;
    match read {
        Ok(skipped) => Ok(omissions(skipped)),
        Err(DoctorError::Interrupted) if !is_replayed => Ok(Shortfall::default()),
        Err(error) => Err(error),
    }
}

fn selection_of(arguments: &InspectArguments) -> Selection {
    Selection {
        pattern: arguments.pattern.clone(),
        types: arguments.kinds.iter().copied().map(Into::into).collect(),
        databases: arguments.databases.clone(),
        slots: arguments.slots,
        expiring: arguments.expiring,
        persistent: arguments.persistent,
        min_length: arguments.min_length,
    }
}

/// Summarizes a DUMP payload, with the payload's own version and encoding.
fn summarise_value(
    arguments: &InspectArguments,
    image: &AsImage,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let summary = rdb::summarise(image.path(), interrupt)?;
    put_summary(arguments, &summary.of_value(), out)
}

fn put_summary(
    arguments: &InspectArguments,
    summary: &Summary,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let written = match form_of(arguments) {
        Form::Json => serde_json::to_writer_pretty(&mut *out, summary)
            .map_err(Into::into)
            .and_then(|()| writeln!(out)),
        Form::Text => summary.write(out),
    };
    written.map_err(not_taken())?;
    Ok(summary.outcome().into())
}

const fn form_of(arguments: &InspectArguments) -> Form {
    match arguments.json {
        true => Form::Json,
        false => Form::Text,
    }
}
