//! `diff`: compares the keys of two inputs.

pub(super) mod servers;

use std::path::{Path, PathBuf};

use clap::Args;
use serde::Serialize;

use self::servers::ServerArguments;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::base::text_options::TextOptions;
use crate::ops::diff::{self, Detailed, LISTED_MAX, Request};
use crate::ops::exclusions::Exclusions;
use crate::ops::selection::Selection;

const EXAMPLES: &str = "\
The exit status is 1 if the inputs differ, hold commands that cannot be replayed, or have no selected key.

Two URLs compare running servers, with all their shards and databases: redis://[[user]:password@]host[:port][/database],
or rediss:// for TLS. A key that differs is read again, since a write may still be in transit.

Examples:
  holdfast-doctor diff before.rdb after.rdb --values
  holdfast-doctor diff dump.rdb appendonlydir --pattern 'user:*' --json
  holdfast-doctor diff redis://old:6379 redis://new:6379";

/// Arguments of `diff`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct DiffArguments {
    /// The first file, directory or server URL
    pub(super) first: PathBuf,
    /// The second file, directory or server URL
    pub(super) second: PathBuf,
    /// Print the differences as JSON
    #[arg(long)]
    pub(super) json: bool,
    /// Show the elements, types and TTLs in which the listed keys differ
    #[arg(long)]
    values: bool,
    /// List all names, and with --values all elements, instead of the first 100
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    pub(super) selection: Selection,
    #[command(flatten)]
    exclusions: Exclusions,
    #[command(flatten)]
    pub(super) lines: TextOptions,
    #[command(flatten)]
    pub(super) bound: MemoryBound,
    #[command(flatten, next_help_heading = "Running servers")]
    servers: ServerArguments,
}

impl DiffArguments {
    const fn request(&self) -> Request<'_> {
        Request {
            selection: &self.selection,
            exclusions: &self.exclusions,
            listed_max: if self.all { usize::MAX } else { LISTED_MAX },
            shows_values: self.values,
        }
    }

    fn print(&self, found: &Detailed<impl Serialize>, text: String) -> Result<(), DoctorError> {
        print(&match self.json {
            true => serde_json::to_string_pretty(found).expect("no odd keys") + "\n",
            false => text + &String::from_iter(found.values.iter().map(ToString::to_string)),
        })
    }
}

pub(crate) fn run(
    arguments: &DiffArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let is_equal = match (url_of(&arguments.first), url_of(&arguments.second)) {
        (None, None) => compare_files(arguments, interrupt)?,
        (Some(first), Some(second)) => compare_servers(arguments, [first, second], interrupt)?,
        _ => {
            let what =
                "give two files or two URLs; `redis-cli --rdb` saves a server's keys as a file";
            return Err(DoctorError::Usage(what.to_owned()));
        }
    };
    Ok(Shortfall::from(if is_equal {
        Outcome::Good
    } else {
        Outcome::Damaged
    }))
}

fn url_of(input: &Path) -> Option<&str> {
    let (scheme, _) = input.to_str()?.split_once("://")?;
    input.to_str().filter(|_| scheme != "s3" && !input.exists())
}

fn compare_servers(
    arguments: &DiffArguments,
    [first, second]: [&str; 2],
    interrupt: &Interrupt,
) -> Result<bool, DoctorError> {
    let (endpoints, limits) = (
        arguments.servers.endpoints(first, second)?,
        arguments.servers.limits.limits(),
    );
    let found = diff::servers::compare(&endpoints, arguments.request(), limits, interrupt)?;
    arguments.print(&found, found.difference.to_text())?;
    Ok(found.difference.is_none())
}

fn compare_files(arguments: &DiffArguments, interrupt: &Interrupt) -> Result<bool, DoctorError> {
    let paths = [&*arguments.first, &arguments.second];
    let (mut found, not_compared) = diff::diff_with(
        arguments.lines,
        paths,
        arguments.request(),
        arguments.bound,
        interrupt,
    )?;
    // Anything that was not compared counts as a difference.
    found.difference.others.extend(not_compared);
    arguments.print(&found, found.difference.to_text())?;
    Ok(found.difference.is_none())
}
