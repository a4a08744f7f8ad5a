//! The command line.
//!
//! Each subcommand has a file with its arguments, its help text and its function. `--help`, the
//! manual pages and the shell completions are generated from these definitions.

mod check;
mod convert;
mod diff;
mod inspect;
mod man;
mod memory;
mod merge;
mod next_step;
mod repair;
mod restore;
mod staging;

use clap::{Parser, Subcommand};

use crate::base::error::DoctorError;
pub use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;

/// Looks into RDB, AOF and Holdfast files offline, and repairs them.
///
/// Inputs are recognised by their content and are never written to.
#[derive(Debug, Parser)]
#[command(name = "holdfast-doctor", version, after_help = EXIT_STATUS)]
pub struct Cli {
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

const EXIT_STATUS: &str = "\
Examples:
  holdfast-doctor check /var/lib/redis
  holdfast-doctor repair dump.rdb --output saved.rdb --suspects suspects.rdb
  holdfast-doctor convert appendonlydir --to rdb9 --output dump.rdb
  holdfast-doctor memory dump.rdb --as html --output memory.html

Exit status:
  0  good, or nothing lost
  1  damaged, or something lost
  2  wrong usage
  3  a file of a kind or version that is not supported
  4  nothing could be done";

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Checks every byte of a file and says what each server would do with it
    Check(check::CheckArguments),
    /// Shows what is in a file: a summary, keys, one key, one place
    Inspect(inspect::InspectArguments),
    /// Writes the keys of a file in another form
    #[command(visible_alias = "filter")]
    Convert(convert::ConvertArguments),
    /// Writes the keys of a file into several, by hash slot, type or pattern
    Split(merge::SplitArguments),
    /// Writes the keys of several files into one
    Merge(merge::MergeArguments),
    /// Compares the keys of two files of any kinds
    Diff(diff::DiffArguments),
    /// Estimates the memory that keys take in a server
    Memory(memory::MemoryArguments),
    /// Writes the manual pages
    Man(man::ManArguments),
    /// Prints what a shell needs to complete command lines
    Completions(man::CompletionsArguments),
    /// Writes what can be saved of a damaged file into a new one
    Repair(repair::RepairArguments),
    /// Rebuilds a state of the past from a snapshot and Holdfast's log
    Restore(restore::RestoreArguments),
}

/// Runs one command.
///
/// # Errors
/// If it could not do its work at all.
pub fn run(cli: &Cli) -> Result<Outcome, DoctorError> {
    let interrupt = Interrupt::install()?;
    match &cli.command {
        Command::Check(arguments) => check::run(arguments, &interrupt),
        Command::Inspect(arguments) => inspect::run(arguments, &interrupt),
        Command::Convert(arguments) => convert::run(arguments, &interrupt),
        Command::Split(arguments) => merge::split(arguments, &interrupt),
        Command::Merge(arguments) => merge::merge(arguments, &interrupt),
        Command::Diff(arguments) => diff::run(arguments, &interrupt),
        Command::Memory(arguments) => memory::run(arguments, &interrupt),
        Command::Man(arguments) => man::man(arguments),
        Command::Completions(arguments) => man::completions(arguments),
        Command::Repair(arguments) => repair::run(arguments, &interrupt),
        Command::Restore(arguments) => restore::run(arguments, &interrupt),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_definitions_are_consistent() {
        Cli::command().debug_assert();
    }
}
