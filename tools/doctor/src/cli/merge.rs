//! `merge` and `split`: combine several files into one, or divide one into several.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};

use super::convert::{say, say_version, unmatched, write};
use super::flags::{Shared as _, Takes};
use super::losses::AllowLoss;
use super::output::form_for;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::encode::format::Form;
use crate::ops::convert::{Changes, Conversion, Division};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::Selection;

const MERGE_EXAMPLES: &str = "\
If several inputs have the same key, the first one wins and the others count as lost.

Examples:
  holdfast-doctor merge shard-1.rdb shard-2.rdb --output all.rdb --to rdb10";

const SPLIT_EXAMPLES: &str = "\
The outputs are named PREFIX-0.rdb, PREFIX-1.rdb and so on. Keys that match no pattern go to
PREFIX-rest.rdb. With --by-type the names are PREFIX-hash.rdb and so on.

Examples:
  holdfast-doctor split dump.rdb --parts 3 --output-prefix shard --to rdb10
  holdfast-doctor split dump.rdb --by-type --output-prefix only
  holdfast-doctor split dump.rdb --by-pattern 'user:*' --by-pattern 'cart:*' --output-prefix service";

/// Arguments of `merge`.
#[derive(Args, Debug)]
#[command(after_help = MERGE_EXAMPLES)]
pub(super) struct MergeArguments {
    /// The files or directories to read
    #[arg(required = true)]
    pub(super) inputs: Vec<PathBuf>,
    /// The output format [default: by the output's name, or rdb9]
    #[arg(long, value_enum)]
    pub(super) to: Option<Form>,
    /// The file to write
    #[arg(long, takes = Takes::Output)]
    pub(super) output: PathBuf,
    #[command(flatten)]
    losses: AllowLoss,
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) text: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

/// Arguments of `split`.
#[derive(Args, Debug)]
#[command(after_help = SPLIT_EXAMPLES)]
#[command(
    override_usage = "holdfast-doctor split [OPTIONS] --output-prefix <PATH>\n       <--parts <NUMBER>|--by-type|--by-pattern <GLOB>> <INPUT>"
)]
#[command(group = ArgGroup::new("division").required(true).args(["parts", "by_type", "by_pattern"]))]
pub(super) struct SplitArguments {
    /// The file or directory to read
    pub(super) input: PathBuf,
    /// Split into this many files, dividing the hash slots evenly
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub(super) parts: Option<u16>,
    /// Split into one file per type
    #[arg(long)]
    pub(super) by_type: bool,
    /// Split into one file per glob pattern, and one for the remaining keys; repeatable
    #[arg(long, value_name = "GLOB")]
    pub(super) by_pattern: Vec<String>,
    /// The output format
    #[arg(long, value_enum, default_value_t = Form::Rdb9)]
    pub(super) to: Form,
    /// The prefix of the output file names
    #[arg(long, takes = Takes::File)]
    pub(super) output_prefix: PathBuf,
    #[command(flatten)]
    losses: AllowLoss,
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) text: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
}

pub(crate) fn merge(
    arguments: &MergeArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let inputs: Vec<&Path> = arguments.inputs.iter().map(PathBuf::as_path).collect();
    let conversion = Conversion {
        inputs: &inputs,
        selection: &arguments.selection,
        form: form_for(&arguments.output, arguments.to, Form::Rdb9)?,
        bound: arguments.bound,
        interrupt,
    };
    arguments.losses.check(&inputs, &arguments.output)?;
    let changes = Changes {
        exclusions: arguments.exclusions.clone(),
        ..Changes::default()
    };
    write(conversion, arguments.text, &changes, &arguments.output)
}

pub(crate) fn split(
    arguments: &SplitArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let division = match arguments.parts {
        Some(count) => Division::Slots(count),
        None if arguments.by_type => Division::Types,
        None => Division::Patterns(arguments.by_pattern.clone()),
    };
    let conversion = Conversion {
        inputs: &[&arguments.input],
        selection: &arguments.selection,
        form: arguments.to,
        bound: arguments.bound,
        interrupt,
    };
    arguments
        .losses
        .check(conversion.inputs, &arguments.output_prefix)?;
    let written = conversion.split(
        arguments.text,
        &arguments.exclusions,
        &division,
        &arguments.output_prefix,
    )?;
    let wanted = arguments.exclusions.wanted_with(&arguments.selection);
    let mut shortfall = unmatched(wanted, written.iter().map(|(_, converted)| converted));
    for (output, converted) in &written {
        note(&format!("{}:", shown_path(output)));
        shortfall = shortfall.and(say(converted));
        say_version(arguments.to, converted);
    }
    Ok(shortfall)
}
