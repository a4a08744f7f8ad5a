//! The command line.
//!
//! Each subcommand has a file with its arguments, its help text and its function. `--help`, the
//! manual pages and the shell completions are generated from these definitions. `flags`, `times` and
//! `output` hold what the subcommands share, and `help` arranges their help.

mod backup;
mod check;
mod cluster_file;
mod convert;
mod diff;
mod flags;
mod free_path;
mod help;
mod history;
mod inspect;
mod journal;
mod keys;
mod ledger;
mod leftovers;
mod losses;
mod man;
mod memory;
mod merge;
mod migrate;
mod next_step;
mod output;
mod recover;
mod repair;
mod replace;
mod replacement;
mod restore;
mod server_folder;
mod staging;
mod times;
mod trial;

use std::path::PathBuf;

use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};

use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::stdio::{note, print};

/// Check, inspect, convert and repair RDB, AOF and Holdfast files offline.
///
/// Inputs are recognised by their content and are never modified; only `replace` moves them.
#[derive(Debug, Parser)]
#[command(name = "holdfast-doctor", version, after_help = EXIT_STATUS)]
struct Cli {
    /// What to do.
    #[command(subcommand)]
    command: Command,
}

const EXIT_STATUS: &str = "\
Examples:
  holdfast-doctor check /var/lib/redis
  holdfast-doctor repair dump.rdb --output saved.rdb --suspects suspects.rdb
  holdfast-doctor convert appendonlydir --to rdb9 --output dump.rdb
  holdfast-doctor memory dump.rdb --as html --output memory.html

Exit status:
  0  all that was asked for is done
  1  a part is not done, data was lost, or the input is damaged
  2  invalid command line
  3  unsupported file type or version
  4  the operation failed or was refused";

/// The subcommands.
#[derive(Debug, Subcommand)]
enum Command {
    /// Validate a file and predict what each server would do with it
    Check(check::CheckArguments),
    /// Show a summary of a file, its keys, one key, or the data at an offset
    Inspect(inspect::InspectArguments),
    /// Convert a file to another format, optionally filtering its keys
    #[command(visible_alias = "filter")]
    Convert(convert::ConvertArguments),
    /// Split a file by hash slot, type or key pattern
    Split(merge::SplitArguments),
    /// Merge several files into one
    Merge(merge::MergeArguments),
    /// Compare the keys of two files of any format, or of two running servers
    #[command(visible_alias = "compare")]
    Diff(diff::DiffArguments),
    /// Estimate the memory that the keys take in a server
    Memory(memory::MemoryArguments),
    /// Write the manual pages
    Man(man::ManArguments),
    /// Print a shell completion script
    Completions(man::CompletionsArguments),
    /// Write the recoverable data of a damaged file to a new one
    Repair(repair::RepairArguments),
    /// Put the output of a repair in the place of its input, which is kept
    Replace(replace::ReplaceArguments),
    /// Restore a point in time from a snapshot and Holdfast's log
    Restore(restore::RestoreArguments),
    /// List the changes of keys in Holdfast's log, with their times
    History(history::HistoryArguments),
    /// Copy a Holdfast node's history to a directory or to S3
    Backup(backup::BackupArguments),
    /// Make a key for encrypted backups
    Keygen(keys::KeygenArguments),
    /// Move old stream entries into verified files, and read them again
    #[command(subcommand)]
    Journal(journal::JournalCommand),
    /// Audit a ledger, write its reports, or close a period
    #[command(subcommand)]
    Ledger(ledger::LedgerCommand),
    /// Move a running Redis, its Sentinels or a Redis Cluster to Holdfast
    Migrate(migrate::MigrateArguments),
    /// Recover all shards, or one lost shard, from the backups of all
    Recover(recover::RecoverArguments),
    /// Prove that a backup restores, and record that for the metrics
    Trial(trial::TrialArguments),
}

/// The whole command line, with its help.
#[must_use]
pub fn command() -> clap::Command {
    help::arrange(grammar())
}

/// Parses like [`command`], and is quicker to build.
#[must_use]
pub fn grammar() -> clap::Command {
    Cli::command()
}

/// Runs what [`command`] has parsed, and returns what it has left undone.
///
/// # Errors
/// If it could not do its work at all.
pub fn run(matches: &ArgMatches) -> Result<Shortfall, DoctorError> {
    let cli =
        Cli::from_arg_matches(matches).map_err(|error| DoctorError::Usage(error.to_string()))?;
    let times = times::explain(matches);
    // Its standard error is JSON too.
    if !matches!(&cli.command, Command::History(it) if it.json) {
        times.iter().for_each(|line| note(line));
    }
    let mut last_words = String::new();
    for input in data_sets_of(&cli.command) {
        last_words.extend(next_step::with_whole(input));
        // A look at one key should not read every data set.
        if !matches!(cli.command, Command::Inspect(_)) {
            last_words += &next_step::with_rivals(input);
        }
    }
    let shortfall = run_subcommand(&cli.command, times)?;
    match &cli.command {
        _ if last_words.is_empty() => {}
        Command::Check(check::CheckArguments { json: false, .. }) | Command::Repair(_) => {
            print(&last_words)?;
        }
        // Standard output may hold data.
        _ => note(last_words.trim_end()),
    }
    Ok(shortfall)
}

fn run_subcommand(command: &Command, times: Vec<String>) -> Result<Shortfall, DoctorError> {
    let interrupt = Interrupt::install;
    match command {
        Command::Check(arguments) => check::run(arguments, &interrupt()?),
        Command::Inspect(arguments) => inspect::run(arguments, &interrupt()?),
        Command::Convert(arguments) => convert::run(arguments, &interrupt()?),
        Command::Split(arguments) => merge::split(arguments, &interrupt()?),
        Command::Merge(arguments) => merge::merge(arguments, &interrupt()?),
        Command::Diff(arguments) => diff::run(arguments, &interrupt()?),
        Command::Memory(arguments) => memory::run(arguments, &interrupt()?),
        Command::History(arguments) => history::run(arguments, times, &interrupt()?),
        Command::Man(arguments) => man::man(arguments),
        Command::Completions(arguments) => man::completions(arguments),
        Command::Repair(arguments) => repair::run(arguments, &interrupt()?),
        Command::Replace(arguments) => replace::run(arguments, &interrupt()?),
        Command::Restore(arguments) => restore::run(arguments, &interrupt()?),
        Command::Backup(arguments) => backup::run(arguments, &interrupt()?),
        Command::Keygen(arguments) => keys::keygen(arguments),
        Command::Journal(command) => journal::run(command),
        Command::Ledger(command) => ledger::run(command, &interrupt()?),
        Command::Migrate(arguments) => migrate::run(arguments, &interrupt()?),
        Command::Recover(arguments) => recover::run(arguments, &interrupt()?),
        Command::Trial(arguments) => trial::run(arguments, &interrupt()?),
    }
}

/// The inputs that may be one file of an append-only directory, or a directory with several data sets.
fn data_sets_of(command: &Command) -> Vec<&PathBuf> {
    match command {
        Command::Check(arguments) => vec![&arguments.input],
        Command::Inspect(arguments) => vec![&arguments.input],
        Command::Convert(arguments) => vec![&arguments.input],
        Command::Split(arguments) => vec![&arguments.input],
        Command::Merge(arguments) => arguments.inputs.iter().collect(),
        Command::Diff(arguments) => vec![&arguments.first, &arguments.second],
        Command::Memory(arguments) => vec![&arguments.input],
        Command::Repair(arguments) => vec![&arguments.input],
        Command::History(_)
        | Command::Man(_)
        | Command::Completions(_)
        | Command::Replace(_)
        | Command::Restore(_)
        | Command::Backup(_)
        | Command::Keygen(_)
        | Command::Journal(_)
        | Command::Ledger(_)
        | Command::Migrate(_)
        | Command::Recover(_)
        | Command::Trial(_) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definitions_are_consistent() {
        command().debug_assert();
    }
}
