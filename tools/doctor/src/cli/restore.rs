//! `restore`: point-in-time recovery from a snapshot and the log.

use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use crate::base::error::DoctorError;
use crate::base::memory_bound::MemoryBound;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::stdio::{note, print};
use crate::encode::format::Form;
use crate::inputs::timeline;
use crate::inputs::timeline::wall_clock::{self, WallClock};
use crate::ops::restore::into::{Endpoint, Login, Plan, Restorer, Tally};
use crate::ops::restore::{
    self, Flush, OnDamage, RestoreOptions, Restored, Target, Until, parse_moment,
};
use crate::ops::selection::Selection;

const EXAMPLES: &str = "\
Loads the newest snapshot from before the target, and replays the committed log after it with the
server's own code. Without --to-index, --to-time or --before-flush, the target is the newest state.
If it cannot be reached, nothing is changed; `repair` writes the last reachable state.

--into puts the keys back into a running server, through any node of a cluster. It deletes nothing,
and keeps keys that exist unless --replace is given. --output writes a file instead, with users and
functions. Without either, this only checks that the target can be reached.

Examples:
  holdfast-doctor restore /var/lib/holdfast --to-time '10m ago' --pattern 'acct:*' --into redis://127.0.0.1:6379
  holdfast-doctor restore /var/lib/holdfast --before-flush --into rediss://db1:6379 --cacert ca.crt --dry-run
  holdfast-doctor restore s3://bucket/prefix --to-time 2026-11-25T04:29:59+01:00 --output before.rdb
  holdfast-doctor restore /backup/log --snapshot snapshot-00000000000000001000.rdb --output newest.rdb";

/// Arguments of `restore`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub struct RestoreArguments {
    /// A data directory, a log archive or a backup; the node may be running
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
    /// Replay up to this time: "10m ago", 2026-11-25T04:29:59+01:00 (UTC without an offset), or Unix seconds or milliseconds
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    pub to_time: Option<i64>,
    /// Replay up to just before the last FLUSHALL or FLUSHDB; with --to-time, the last one until then
    #[arg(long, conflicts_with = "to_index")]
    before_flush: bool,
    /// The file to write
    #[arg(long, value_name = "PATH")]
    pub output: Option<PathBuf>,
    /// The output format; rdb14 keeps all of Holdfast's data, rdb12 all but the XNACK and IDMP state of streams
    #[arg(long, value_enum, default_value_t = Form::Rdb12)]
    pub to: Form,
    /// The server to restore the keys into: redis://[[user]:password@]host[:port][/database], or rediss:// for TLS
    #[arg(long, value_name = "URL", conflicts_with_all = ["output", "to"])]
    into: Option<String>,
    /// Overwrite keys that exist on the server
    #[arg(long, requires = "into")]
    replace: bool,
    /// Report what would be done, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the report as JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub bound: MemoryBound,
    #[command(flatten, next_help_heading = "Which keys")]
    selection: Selection,
    #[command(flatten, next_help_heading = "Connection")]
    login: Login,
}

/// The JSON report.
#[derive(Serialize)]
struct Report<'r> {
    #[serde(flatten)]
    state: &'r Restored,
    #[serde(skip_serializing_if = "Option::is_none")]
    into: Option<&'r Tally>,
}

pub(crate) fn run(
    arguments: &RestoreArguments,
    interrupt: &Interrupt,
) -> Result<Outcome, DoctorError> {
    let archive = arguments.archive.as_deref();
    let timeline = timeline::open(&arguments.input, archive, &arguments.snapshot)?;
    let clock = WallClock::of(&*timeline, interrupt)?;
    let log_time = |wall_ms| wall_clock::log_time(&*timeline, wall_ms, interrupt);
    let to_time = arguments.to_time.map(log_time).transpose()?;
    let options = RestoreOptions {
        until: match (arguments.to_index, to_time) {
            (Some(index), _) => Until::Index(index),
            (None, Some(time_ms)) => Until::TimeMs(time_ms),
            (None, None) => Until::End,
        },
        on_damage: OnDamage::Refuse,
        output: arguments.output.clone().filter(|_| !arguments.dry_run),
        form: arguments.to,
        bound: arguments.bound,
    };
    let selection = &arguments.selection;
    let parse = |url: &String| Endpoint::new(url, &arguments.login);
    let endpoint = arguments.into.as_ref().map(parse).transpose()?;
    let mut databases = selection.databases.clone();
    if databases.is_empty() {
        databases.extend(endpoint.as_ref().and_then(|it| it.address().database));
    }
    let last_flush = || Flush::last(&*timeline, &databases, to_time, interrupt);
    let target = Target {
        timeline: &*timeline,
        options: &options,
        flush: arguments.before_flush.then(last_flush).transpose()?,
    };
    let (mut restored, tally) = match &endpoint {
        None => (restore::restore_from(&target, selection, interrupt)?, None),
        Some(endpoint) => {
            let plan = Plan {
                selection,
                replaces: arguments.replace,
                is_dry_run: arguments.dry_run,
            };
            let restorer = Restorer::new(endpoint, plan)?;
            let (restored, tally) = restore::restore_into(&target, restorer, interrupt)?;
            (restored, Some(tally))
        }
    };
    restored.time_ms = restored.time_ms.map(|time_ms| clock.wall_ms(time_ms));
    let report = Report {
        state: &restored,
        into: tally.as_ref(),
    };
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&report).expect("a report has no odd keys") + "\n",
        false => restored.to_text() + &report.into.map(Tally::to_text).unwrap_or_default(),
    })?;
    if endpoint.is_none() && arguments.output.is_none() && !arguments.json {
        note("nothing was written; --into or --output restores this state");
    }
    Ok(report
        .into
        .map_or_else(|| restored.outcome(), Tally::outcome))
}
