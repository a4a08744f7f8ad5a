//! `restore`: point-in-time recovery from a snapshot and the log.

use std::path::PathBuf;

use clap::Args;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::encode::format::Form;
use crate::inputs::log::Origin;
use crate::ops::restore::{self, OnDamage, RestoreOptions, Until, parse_moment};

const EXAMPLES: &str = "\
The newest snapshot that is old enough is loaded, and the log behind it executed as Holdfast itself
does that. Without --output nothing is written, and the report says what would be. Without
--to-index and --to-time it is the newest state. Nothing is written if the state asked for is not
reached; `repair` writes what is reached.

Examples:
  holdfast-doctor restore /var/lib/holdfast --to-time 2026-11-25T03:29:59Z --output before.rdb
  holdfast-doctor restore /var/lib/holdfast --archive /backup/log --to-index 4711 --output then.rdb
  holdfast-doctor restore /backup/log --snapshot snapshot-00000000000000001000.rdb --output newest.rdb
  holdfast --import before.rdb --dir /var/lib/new";

/// Arguments of `restore`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArguments {
    /// A data directory of Holdfast that no server uses, or an archive of its log
    pub input: PathBuf,
    /// The directory of archives, as in the server's option log-archive-dir
    #[arg(long, value_name = "DIRECTORY")]
    pub archive: Option<PathBuf>,
    /// A snapshot to begin with, besides those of the data directory; may be given several times
    #[arg(long, value_name = "FILE")]
    pub snapshot: Vec<PathBuf>,
    /// The last entry of the log to execute
    #[arg(long, value_name = "INDEX", conflicts_with = "to_time")]
    pub to_index: Option<u64>,
    /// Changes up to this time are executed: Unix seconds or milliseconds, or UTC as in 2026-11-25T03:29:59Z
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub to_time: Option<i64>,
    /// The file to write
    #[arg(long, value_name = "PATH")]
    pub output: Option<PathBuf>,
    /// Its form; all that Holdfast has is kept by rdb12
    #[arg(long, value_enum, default_value_t = Form::Rdb12)]
    pub to: Form,
    /// Prints the report as JSON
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
    let origin = Origin::open(&arguments.input, archive, &arguments.snapshot)?;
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
    let restored = restore::restore(&origin, &options, interrupt)?;
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&restored).expect("a report has no odd keys") + "\n",
        false => restored.to_text(),
    })?;
    Ok(restored.outcome())
}
