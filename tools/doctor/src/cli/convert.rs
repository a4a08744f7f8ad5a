//! `convert` and its alias `filter`: write all or some keys in another format.

use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use clap::Args;
use holdfast_files::OnlyPart;

use super::flags::{Shared as _, Takes};
use super::losses::AllowLoss;
use super::next_step;
use super::output::form_for;
use super::server_folder::{Server, ServerParser};
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::Interrupt;
use crate::base::stdio::{OUTPUT, note, print};
use crate::base::text_options::TextOptions;
use crate::encode::format::{Form, Wanted};
use crate::encode::loss_text;
use crate::ops::convert::{Changes, Conversion, Converted, TtlChange};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::{Selection, is_standard_output};

const EXAMPLES: &str = "\
Data that the format cannot hold is listed, and the exit status is then 1. So it is if no key
matches a filter. Text is UTF-8, and formulas in CSV are escaped, unless --raw is given. Module values are kept in RDB
files, which a server can load only with that module.

Examples:
  holdfast-doctor convert dump.rdb --to rdb9 --output for-all.rdb
  holdfast-doctor convert old.rdb --for valkey-9 --shift-ttls 30d --output data
  holdfast-doctor convert appendonlydir --to rdb10 --output dump.rdb
  holdfast-doctor convert dump.rdb --to resp --output - | redis-cli --pipe
  holdfast-doctor convert dump.rdb --to json --output - --type hash --pattern 'user:*'";

/// Arguments of `convert` and `filter`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct ConvertArguments {
    /// The file or directory to read
    pub(super) input: PathBuf,
    /// The output format [default: by the output's name, or rdb9]
    #[arg(long, value_enum)]
    pub(super) to: Option<Form>,
    /// Write --output as a data directory that this server can start from, with or without appendonly
    #[arg(long = "for", value_parser = ServerParser, conflicts_with = "to", requires = "output")]
    server: Option<Server>,
    /// The file to write
    #[arg(long, takes = Takes::Output)]
    pub(super) output: PathBuf,
    #[command(flatten)]
    losses: AllowLoss,
    #[command(flatten)]
    ttls: TtlChange,
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) text: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &ConvertArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let conversion = Conversion {
        inputs: &[&arguments.input],
        selection: &arguments.selection,
        form: match arguments.server {
            Some(server) => server.form(),
            None => form_for(&arguments.output, arguments.to, Form::Rdb9)?,
        },
        bound: arguments.bound,
        interrupt,
    };
    arguments
        .losses
        .check(conversion.inputs, &arguments.output)?;
    let changes = &Changes {
        exclusions: arguments.exclusions.clone(),
        ttls: arguments.ttls,
        target: arguments.server.map(Server::target),
    };
    let convert = |output: &Path| write(conversion, arguments.text, changes, output);
    let Some(server) = arguments.server else {
        return convert(&arguments.output);
    };
    let (shortfall, last_database) =
        server.write_folder(&arguments.input, &arguments.output, interrupt, convert)?;
    if OnlyPart::of(&arguments.input).is_none() {
        print(&next_step::start(
            server,
            &arguments.input,
            &arguments.output,
            last_database,
        ))?;
    }
    Ok(shortfall)
}

/// Writes keys to a file or to standard output, and says what was written and lost.
pub(super) fn write(
    conversion: Conversion<'_>,
    text: TextOptions,
    changes: &Changes,
    output: &Path,
) -> Result<Shortfall, DoctorError> {
    let converted = if is_standard_output(output) {
        let stream = BufWriter::new(io::stdout().lock());
        conversion
            .to_stream(text, changes, stream, OUTPUT.as_ref())?
            .1
    } else {
        conversion.to_file(text, changes, output)?
    };
    let wanted = changes.exclusions.wanted_with(conversion.selection);
    let shortfall = say(&converted);
    // With a target server, the version is no choice.
    if changes.target.is_none() {
        say_version(conversion.form, &converted);
    }
    Ok(shortfall.and(unmatched(wanted, [&converted])))
}

/// A filter that matches no key is likely mistyped.
pub(super) fn unmatched<'c>(
    wanted: Wanted,
    outputs: impl IntoIterator<Item = &'c Converted>,
) -> Shortfall {
    let is_empty = |it: &Converted| it.keys == 0 && it.losses.is_empty();
    let is_unmatched = wanted == Wanted::SelectedKeys && outputs.into_iter().all(is_empty);
    Shortfall::default().with(is_unmatched.then(|| "no key matches the filters".to_owned()))
}

/// The commands and keys that a result lacks.
pub(super) fn omissions(skipped: Vec<String>) -> Shortfall {
    Shortfall::default().with(skipped.into_iter().map(|what| format!("omitted: {what}")))
}

/// Says on standard error what was written and what was lost.
pub(super) fn say(converted: &Converted) -> Shortfall {
    note(&format!("{} keys written", converted.keys));
    for (what, lost) in &converted.losses {
        note(&loss_text::line(what, lost));
        for key in &lost.keys {
            note(&format!("  of key {key}"));
        }
    }
    Shortfall::from(match converted.losses.is_empty() {
        true => Outcome::Good,
        false => Outcome::Damaged,
    })
}

/// Says on standard error which RDB version would have lost less.
pub(super) fn say_version(form: Form, converted: &Converted) {
    if let Some(text) = loss_text::about_version(form, &converted.losses) {
        note(&text);
    }
}
