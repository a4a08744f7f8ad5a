//! `history`: lists the committed changes of keys, with their indexes and times.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use super::flags::{Shared as _, Takes};
use super::keys::KeyFile;
use super::output;
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::report::unprintable;
use crate::base::stdio::note;
use crate::base::text_options::TextOptions;
use crate::ops::history::{self, Filter, Format, Length, Query, Window};

const EXAMPLES: &str = "\
Each line has the log index, the wall time, the database and the command as it was logged.
FLUSHALL, FLUSHDB and SWAPDB are listed for every key. Write KEY as it is printed: \\x00 stands for
one byte. The range that was searched, and any gaps in it, go to standard error. After a gap,
the exit status is 1. The node may be running.

Examples:
  holdfast-doctor history /var/lib/holdfast acct:42
  holdfast-doctor history /var/lib/holdfast --pattern 'acct:*' --since '2h ago' --json
  holdfast-doctor history /var/lib/holdfast --since '10m ago' | grep FLUSHALL
  holdfast-doctor history /var/lib/holdfast --audit --user admin --since '1d ago'";

/// Arguments of `history`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct HistoryArguments {
    /// A data directory, a log archive or a backup
    input: PathBuf,
    /// Only changes of this key; without it or --pattern, all changes
    #[arg(conflicts_with = "pattern")]
    key: Option<OsString>,
    /// Only changes of keys that match this glob pattern, as in KEYS
    #[arg(filter = "pattern")]
    pattern: Option<OsString>,
    /// Only changes in this database
    #[arg(filter = "db")]
    database: Option<u64>,
    /// List the administrative commands instead, with who sent them
    #[arg(long, conflicts_with_all = ["key", "pattern", "database"])]
    audit: bool,
    /// With --audit, only the commands of this ACL user
    #[arg(long, value_name = "NAME", requires = "audit")]
    #[arg(conflicts_with_all = ["key", "pattern", "database"])]
    user: Option<OsString>,
    /// Only changes at or after this time
    #[arg(long, takes = Takes::Time)]
    since: Option<i64>,
    /// Only changes at or before this time
    #[arg(long, takes = Takes::Time)]
    until: Option<i64>,
    /// The log archive (log-archive-dir), if the data directory does not record its path
    #[arg(long, value_name = "DIRECTORY")]
    archive: Option<PathBuf>,
    #[command(flatten)]
    key_file: KeyFile,
    /// Do not shorten long commands and values
    #[arg(long)]
    full: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    lines: TextOptions,
}

/// `times` says how the times were understood, for a summary in JSON.
pub(crate) fn run(
    arguments: &HistoryArguments,
    times: Vec<String>,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let query = query_of(arguments)?;
    let access = arguments.key_file.access(interrupt);
    if arguments.audit && !arguments.json {
        note(
            "a database from release 0.5.0 or older has audit records only since its RAFT UPGRADE",
        );
    }
    let (input, archive) = (&arguments.input, arguments.archive.as_deref());
    let listed = output::stream(arguments.json.then_some(arguments.lines), |out| {
        history::list(input, archive, &access, &query, interrupt, out)
    })?;
    let Some(mut coverage) = listed else {
        return Ok(Shortfall::default());
    };
    coverage.times = times;
    note(&coverage.summary(query.format));
    Ok(coverage.shortfall())
}

fn query_of(arguments: &HistoryArguments) -> Result<Query, DoctorError> {
    if let (Some(since), Some(until)) = (arguments.since, arguments.until)
        && since > until
    {
        return Err(DoctorError::Usage(
            "--since is later than --until".to_owned(),
        ));
    }
    if matches!(&arguments.key, Some(key) if key.as_encoded_bytes().contains(&b'*'))
        && !arguments.json
    {
        note("KEY is matched exactly; use --pattern for a glob pattern");
    }
    let bytes = |text: &OsString| text.as_encoded_bytes().to_vec();
    let key = |key: &OsString| key.to_str().map_or_else(|| bytes(key), unprintable);
    Ok(Query {
        filter: Filter {
            key: arguments.key.as_ref().map(key),
            pattern: arguments.pattern.as_ref().map(bytes),
            database: arguments.database,
            is_audit: arguments.audit,
            user: arguments.user.as_ref().map(key),
        },
        window: Window {
            since_ms: arguments.since,
            until_ms: arguments.until,
        },
        format: match arguments.json {
            true => Format::Json,
            false => Format::Text,
        },
        length: match arguments.full || arguments.audit {
            true => Length::Full,
            false => Length::Short,
        },
    })
}
