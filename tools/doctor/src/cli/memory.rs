//! `memory`: estimates the memory that the keys would take in a server.

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use serde::Serialize;

use super::convert::omissions;
use super::flags::{Shared as _, Takes};
use super::output;
use crate::base::clock::now_ms;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Shortfall;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::stdio::{OUTPUT, note};
use crate::base::text_options::TextOptions;
use crate::ops::exclusions::Exclusions;
use crate::ops::memory::{
    KEY_COLUMNS, MemoryReport, Settings, Writer, for_each_estimate, key_line, tally, to_csv,
    to_html, to_text,
};
use crate::ops::selection::{Selection, is_standard_output};
use crate::ops::source::Source;

const EXAMPLES: &str = "\
Examples:
  holdfast-doctor memory dump.rdb
  holdfast-doctor memory dump.rdb --as html --output memory.html
  holdfast-doctor memory dump.rdb --keys --exclude-expired --output keys.csv
  holdfast-doctor memory appendonlydir --depth 2 --type hash --as csv";

/// How to write a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// Human-readable text
    Text,
    /// Comma-separated values
    Csv,
    /// JSON
    Json,
    /// A self-contained page with charts
    Html,
}

impl Format {
    const ALL: [Self; 4] = [Self::Text, Self::Csv, Self::Json, Self::Html];

    const fn ending(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Csv => "csv",
            Self::Json => "json",
            Self::Html => "html",
        }
    }
}

/// Arguments of `memory`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct MemoryArguments {
    /// The file or directory to read
    pub(super) input: PathBuf,
    /// The report format [default: by the output's name, or text]
    #[arg(long = "as", value_enum)]
    #[arg(default_value_if("json", "true", "json"))]
    pub(super) format: Option<Format>,
    /// The same as --as json
    #[arg(id = "json", long = "json", conflicts_with = "format")]
    _json: bool,
    /// Write a CSV line for each key, with its database, type, memory and TTL
    #[arg(long, conflicts_with_all = ["delimiter", "depth", "largest"])]
    keys: bool,
    /// A file for the report
    #[arg(long, takes = Takes::Output)]
    pub(super) output: Option<PathBuf>,
    /// The separator between the parts of a key name
    #[arg(long, default_value = ":")]
    pub(super) delimiter: String,
    /// The number of name parts in a prefix
    #[arg(long, default_value_t = 1)]
    pub(super) depth: usize,
    /// The number of largest keys to list
    #[arg(long, default_value_t = 20)]
    pub(super) largest: usize,
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) lines: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

/// A report in JSON.
#[derive(Serialize)]
struct Named {
    server: &'static str,
    #[serde(flatten)]
    report: MemoryReport,
}

pub(crate) fn run(
    arguments: &MemoryArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let name = arguments.output.clone().unwrap_or_default();
    let format = output::choose(
        &name,
        ("--as", arguments.format),
        &Format::ALL,
        Format::ending,
    )?;
    if arguments.keys && matches!(format, Format::Json | Format::Html) {
        let what = "--keys writes CSV; `inspect --keys --json` lists keys as JSON";
        return Err(DoctorError::Usage(what.to_owned()));
    }
    let source = Source::open(&arguments.input)?
        .within(arguments.bound)
        .reading(arguments.lines);
    let Some(path) = arguments
        .output
        .as_ref()
        .filter(|it| !is_standard_output(it))
    else {
        let written = output::stream(None, |out| {
            write(arguments, format, &source, interrupt, out)
        });
        return Ok(written?.unwrap_or_default());
    };
    let mut file = OutputFile::create(path)?;
    let shortfall = write(arguments, format, &source, interrupt, &mut file)?;
    file.finish().map(|()| shortfall)
}

fn write(
    arguments: &MemoryArguments,
    format: Format,
    source: &Source,
    interrupt: &Interrupt,
    out: &mut dyn Write,
) -> Result<Shortfall, DoctorError> {
    let name = arguments
        .output
        .as_deref()
        .filter(|it| !is_standard_output(it));
    let name = name.unwrap_or(OUTPUT.as_ref());
    let failed = |error| DoctorError::io("write to", name)(error);
    let mut put = |text: &str| out.write_all(text.as_bytes()).map_err(failed);
    let (filters, writer) = (
        (&arguments.selection, &arguments.exclusions),
        Writer::of(source),
    );
    let is_csv = arguments.keys || format == Format::Csv;
    if is_csv && !matches!(writer, Writer::Unknown) {
        note(&writer.text());
    }
    let settings = Settings {
        delimiter: arguments.delimiter.clone(),
        depth: arguments.depth,
        largest: arguments.largest,
        now_ms: now_ms(),
    };
    let skipped = if arguments.keys {
        put(KEY_COLUMNS)?;
        for_each_estimate(source, filters, interrupt, &mut |key, estimate| {
            put(&key_line(key, estimate, settings.now_ms))
        })?
    } else {
        let (report, skipped) = tally(source, filters, &settings, interrupt)?;
        put(&match format {
            Format::Text => format!("{}\n{}", writer.text(), to_text(&report)),
            Format::Csv => to_csv(&report),
            Format::Json => {
                let server = writer.server();
                serde_json::to_string_pretty(&Named { server, report }).expect("no odd keys") + "\n"
            }
            Format::Html => to_html(
                &report,
                &format!("{}, {}", arguments.input.display(), writer.text()),
            ),
        })?;
        skipped
    };
    out.flush().map_err(failed)?;
    Ok(omissions(skipped))
}
