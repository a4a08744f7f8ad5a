//! `convert` and its alias `filter`: write all or some keys in another format.

use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};

use clap::Args;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::encode::format::Form;
use crate::ops::convert::{Conversion, Converted};
use crate::ops::selection::{Selection, is_standard_output};

const EXAMPLES: &str = "\
Data that the format cannot hold is listed, and the exit status is then 1. In JSON, each byte
becomes one character from U+0000 to U+00FF, unless --utf8 is given. Module values are kept in RDB
files, which a server can load only with that module.

Examples:
  holdfast-doctor convert dump.rdb --to rdb9 --output for-all.rdb
  holdfast-doctor convert appendonlydir --to rdb10 --output dump.rdb
  holdfast-doctor convert dump.rdb --to resp --output - | redis-cli --pipe
  holdfast-doctor convert dump.rdb --to json --output - --type hash --pattern 'user:*'";

/// Arguments of `convert` and `filter`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct ConvertArguments {
    /// The file or directory to read
    pub input: PathBuf,
    /// The output format
    #[arg(long, value_enum, default_value_t = Form::Rdb9)]
    pub to: Form,
    /// The file to write; `-` is standard output
    #[arg(long, value_name = "PATH")]
    pub output: PathBuf,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub selection: Selection,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub text: TextOptions,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &ConvertArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    write(
        &[&arguments.input],
        &arguments.selection,
        arguments.to,
        arguments.text,
        &arguments.output,
        arguments.bound,
        interrupt,
    )
}

/// Writes keys to a file or to standard output, and says what was written and lost.
pub(super) fn write(
    inputs: &[&Path],
    selection: &Selection,
    form: Form,
    text: TextOptions,
    output: &Path,
    bound: MemoryBound,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let conversion = Conversion {
        inputs,
        selection,
        form,
        bound,
        interrupt,
    };
    let converted = if is_standard_output(output) {
        let stream = BufWriter::new(io::stdout().lock());
        let name = Path::new("standard output");
        conversion.to_stream_with(text, stream, name)?.1
    } else {
        conversion.to_file_with(text, output)?
    };
    Ok(say(&converted))
}

/// Says on standard error which commands and keys a result lacks.
pub(super) fn say_skipped(skipped: &[String]) -> Outcome {
    for what in skipped {
        note(&format!("omitted: {what}"));
    }
    match skipped.is_empty() {
        true => Outcome::Good,
        false => Outcome::Damaged,
    }
}

/// Says on standard error what was written and what was lost.
pub(super) fn say(converted: &Converted) -> Outcome {
    note(&format!("{} keys written", converted.keys));
    for (what, lost) in &converted.losses {
        note(&format!("lost: {what} ({})", lost.count));
        for key in &lost.keys {
            note(&format!("  of key {key}"));
        }
    }
    match converted.losses.is_empty() {
        true => Outcome::Good,
        false => Outcome::Damaged,
    }
}
