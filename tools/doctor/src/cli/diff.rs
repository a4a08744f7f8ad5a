//! `diff`: compares the keys of two inputs.

use std::path::PathBuf;

use clap::Args;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::base::text_options::JsonOptions;
use crate::ops::diff;
use crate::ops::selection::Selection;

const EXAMPLES: &str = "\
The exit status is 1 if the inputs differ, or hold commands that cannot be replayed.

Examples:
  holdfast-doctor diff before.rdb after.rdb
  holdfast-doctor diff dump.rdb appendonlydir --pattern 'user:*' --json";

/// Arguments of `diff`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct DiffArguments {
    /// The first file or directory
    pub first: PathBuf,
    /// The second file or directory
    pub second: PathBuf,
    /// Print the differences as JSON
    #[arg(long)]
    pub json: bool,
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
    arguments: &DiffArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let (first, second) = (&arguments.first, &arguments.second);
    let (mut difference, not_compared) = diff::diff_with(
        arguments.lines,
        first,
        second,
        &arguments.selection,
        arguments.bound,
        interrupt,
    )?;
    // Without them, nothing is known to be equal.
    difference.others.extend(not_compared);
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&difference).expect("no odd keys") + "\n",
        false => difference.to_text(),
    })?;
    Ok(match difference.is_none() {
        true => Outcome::Good,
        false => Outcome::Damaged,
    })
}
