//! `recover`: the files from which lost shards start again.

use std::path::PathBuf;

use clap::Args;

use super::flags::{Shared as _, Takes};
use super::keys::KeyFile;
use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::inputs::timeline;
use crate::ops::recover::{Goal, recover};

const EXAMPLES: &str = "\
Finds the newest moment that the backups of all shards cover, and writes each shard's state at that
moment to shard-<id>.rdb. Start one node of each shard with --import and its file.

With --shard, only that shard is recovered, and the others keep running. Its file has the last state
of each of its slots, including slots that moved to it after its backup.

The exit status is 1 if the files were written, but a WARNING says what they lack.

Examples:
  holdfast-doctor recover s3://backups/shard1 s3://backups/shard2 --output recovered
  holdfast-doctor recover s3://backups/shard1 s3://backups/shard2 --to-time '10m ago' --output recovered
  holdfast-doctor recover /var/lib/holdfast s3://backups/shard2 --shard 2 --output recovered";

/// Arguments of `recover`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct RecoverArguments {
    /// For each shard, its backup or the data directory of one of its nodes
    #[arg(required = true)]
    inputs: Vec<PathBuf>,
    /// The directory to create
    #[arg(long, takes = Takes::Directory)]
    output: PathBuf,
    /// Recover to this time
    #[arg(long, takes = Takes::Time)]
    to_time: Option<i64>,
    /// Recover only this shard, with the last state of each of its slots
    #[arg(long, value_name = "ID", conflicts_with = "to_time")]
    shard: Option<u32>,
    #[command(flatten)]
    key_file: KeyFile,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bound: MemoryBound,
}

pub(super) fn run(
    arguments: &RecoverArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let access = arguments.key_file.access(interrupt);
    let timelines = arguments
        .inputs
        .iter()
        .map(|it| timeline::open(it, arguments.to_time, None, &[], &access));
    let timelines = timelines.collect::<Result<Vec<_>, _>>()?;
    let goal = arguments
        .shard
        .map_or(Goal::Deployment(arguments.to_time), Goal::Shard);
    let report = recover(
        &timelines,
        goal,
        &arguments.output,
        arguments.bound,
        interrupt,
    )?;
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&report).expect("a report has no odd keys") + "\n",
        false => report.to_string(),
    })?;
    Ok(report.shortfall())
}
