//! `memory`: estimates the memory that the keys would take in a server.

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};

use super::convert::say_skipped;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::base::text_options::JsonOptions;
use crate::ops::memory::{Settings, tally_of, to_csv, to_html, to_text};
use crate::ops::selection::Selection;
use crate::ops::source::Source;

const EXAMPLES: &str = "\
Examples:
  holdfast-doctor memory dump.rdb
  holdfast-doctor memory dump.rdb --as html --output memory.html
  holdfast-doctor memory appendonlydir --depth 2 --type hash --as csv";

/// How to write a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Human-readable text
    Text,
    /// Comma-separated values
    Csv,
    /// JSON
    Json,
    /// A self-contained page with charts
    Html,
}

/// Arguments of `memory`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct MemoryArguments {
    /// The file or directory to read
    pub input: PathBuf,
    /// The report format
    #[arg(long = "as", value_enum, default_value_t = Format::Text)]
    pub format: Format,
    /// Write the report to this file instead of standard output
    #[arg(long, value_name = "PATH")]
    pub output: Option<PathBuf>,
    /// The separator between the parts of a key name
    #[arg(long, default_value = ":")]
    pub delimiter: String,
    /// The number of name parts in a prefix
    #[arg(long, default_value_t = 1)]
    pub depth: usize,
    /// The number of largest keys to list
    #[arg(long, default_value_t = 20)]
    pub largest: usize,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub selection: Selection,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub lines: JsonOptions,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &MemoryArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    let now_ms = since_1970.map_or(0, |since| since.as_millis());
    let settings = Settings {
        delimiter: arguments.delimiter.clone(),
        depth: arguments.depth,
        largest: arguments.largest,
        now_ms: i64::try_from(now_ms).unwrap_or(i64::MAX),
    };
    let source = Source::open(&arguments.input)?
        .within(arguments.bound)
        .reading(arguments.lines);
    let (report, skipped) = tally_of(&source, &arguments.selection, &settings, interrupt)?;
    let text = match arguments.format {
        Format::Text => to_text(&report),
        Format::Csv => to_csv(&report),
        Format::Json => {
            serde_json::to_string_pretty(&report).expect("a report has no odd keys") + "\n"
        }
        Format::Html => to_html(&report, &arguments.input.display().to_string()),
    };
    match &arguments.output {
        None => print(&text)?,
        Some(path) => {
            let mut file = OutputFile::create(path)?;
            file.write_all(text.as_bytes())
                .map_err(DoctorError::io("write", path))?;
            file.finish()?;
        }
    }
    Ok(say_skipped(&skipped))
}
