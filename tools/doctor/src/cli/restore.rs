//! `restore`: point-in-time recovery from a snapshot and the log.

use std::path::PathBuf;

use clap::Args;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::encode::format::Form;
use crate::inputs::timeline;
use crate::ops::restore::{self, OnDamage, RestoreOptions, Until, parse_moment};

const EXAMPLES: &str = "\
Loads the newest snapshot from before the target, and replays the log after it with the server's
own code. Without --to-index or --to-time, the target is the end of the log. Without --output this
is a dry run. If the target cannot be reached, nothing is written; `repair` writes the last
reachable state.

Examples:
  holdfast-doctor restore /var/lib/holdfast --to-time 2026-11-25T03:29:59Z --output before.rdb
  holdfast-doctor restore /var/lib/holdfast --archive /backup/log --to-index 4711 --output then.rdb
  holdfast-doctor restore /backup/log --snapshot snapshot-00000000000000001000.rdb --output newest.rdb
  holdfast --import before.rdb --dir /var/lib/new";

/// Arguments of `restore`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArguments {
    /// The data directory of a stopped Holdfast node, or a log archive
    pub input: PathBuf,
    /// The log archive (the server's log-archive-dir)
    #[arg(long, value_name = "DIRECTORY")]
    pub archive: Option<PathBuf>,
    /// A snapshot to start from, in addition to those in the data directory; repeatable
    #[arg(long, value_name = "FILE")]
    pub snapshot: Vec<PathBuf>,
    /// The index of the last log entry to replay
    #[arg(long, value_name = "INDEX", conflicts_with = "to_time")]
    pub to_index: Option<u64>,
    /// Replay up to this time: Unix seconds or milliseconds, or UTC such as 2026-11-25T03:29:59Z
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub to_time: Option<i64>,
    /// The file to write
    #[arg(long, value_name = "PATH")]
    pub output: Option<PathBuf>,
    /// The output format; rdb12 keeps all of Holdfast's data
    #[arg(long, value_enum, default_value_t = Form::Rdb12)]
    pub to: Form,
    /// Print the report as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub bound: MemoryBound,
}

pub(crate) fn run(
    arguments: &RestoreArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let archive = arguments.archive.as_deref();
    let timeline = timeline::open(&arguments.input, archive, &arguments.snapshot)?;
    let options = RestoreOptions {
        until: match (arguments.to_index, arguments.to_time) {
            (Some(index), _) => Until::Index(index),
            (None, Some(time_ms)) => Until::TimeMs(time_ms),
            (None, None) => Until::End,
        },
        on_damage: OnDamage::Refuse,
        output: arguments.output.clone(),
        form: arguments.to,
        bound: arguments.bound,
    };
    let restored = restore::restore_from(&*timeline, &options, interrupt)?;
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&restored).expect("a report has no odd keys") + "\n",
        false => restored.to_text(),
    })?;
    Ok(restored.outcome())
}
