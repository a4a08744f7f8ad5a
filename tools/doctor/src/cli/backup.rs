//! `backup`: copies a node's history to a directory or to S3.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;

use super::flags::{Shared as _, Takes};
use super::keys::Encryption;
use crate::base::duration;
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::stdio::print;
use crate::inputs::backup::store::{Access, is_s3};
use crate::ops::backup::{self, BackupOptions};

const EXAMPLES: &str = "Uploads the base snapshots and committed log entries that the backup lacks, reads them back, and
deletes what --keep no longer needs. The node keeps running. Any node of the same cluster can
continue a backup. `check`, `restore` and `history` take the same path or URL.

With a key from `keygen`, a new backup is encrypted. With --follow, the node's metrics and status
page show the backup, through the file backup-status in the data directory.

S3 is configured by the environment:
  AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN  credentials
  AWS_SHARED_CREDENTIALS_FILE        a credentials file; it may change in a run
  AWS_REGION                         the bucket's region (default us-east-1)
  AWS_ENDPOINT_URL                   another server, as in http://127.0.0.1:8333
  HOLDFAST_INSTANCE_CREDENTIALS=yes  use the role of the EC2 instance
  HOLDFAST_S3_RETRY_TIME             how long to retry an outage (default 15m)

Examples:
  holdfast-doctor backup /var/lib/holdfast --to /mnt/backup/holdfast
  holdfast-doctor backup /var/lib/holdfast --to s3://backups/ledger --follow --keep 30d --key-file backup.key";

/// Arguments of `backup`.
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(super) struct BackupArguments {
    /// The data directory of a Holdfast node, running or stopped, or the node's .conf file
    input: PathBuf,
    /// The backup: a directory, or s3://bucket/prefix
    #[arg(long, takes = Takes::Directory, value_name = "PATH|URL")]
    to: PathBuf,
    /// Keep uploading new entries until SIGTERM or SIGINT
    #[arg(long)]
    follow: bool,
    /// After a recovery or a move, or to take it back from a copy: give the location to this node's database, and upload nothing. The earlier backup
    /// stays until it expires. Refused while its uploader runs
    #[arg(long, conflicts_with_all = ["follow", "keep", "json"])]
    take_over: bool,
    /// The time between uploads with --follow
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive_duration, requires = "follow")]
    interval: Duration,
    /// How far back the backup can restore; older objects are deleted. The backup remembers it
    /// [default for a new backup: 7d]
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    keep: Option<Duration>,
    /// The minimum time between uploads of base snapshots; at most a quarter of --keep is used
    #[arg(long, value_name = "DURATION", default_value = "6h", value_parser = positive_duration)]
    base_interval: Duration,
    /// The target size of a log chunk; smaller chunks are merged
    #[arg(long, value_name = "BYTES", default_value_t = 4 << 20, value_parser = clap::value_parser!(u64).range(1..=1 << 30))]
    chunk_bytes: u64,
    #[command(flatten)]
    encryption: Encryption,
    /// The log archive (log-archive-dir), if the data directory does not record its path
    #[arg(long, value_name = "DIRECTORY")]
    archive: Option<PathBuf>,
    /// Print the report as JSON
    #[arg(long)]
    json: bool,
}

/// A positive duration such as `500ms` or `7d`.
fn positive_duration(text: &str) -> Result<Duration, String> {
    const EXPECTED: &str =
        "expected a positive duration with a unit, such as 500ms, 90s, 12h or 7d";
    match duration::parse(text) {
        Ok(Duration::ZERO) => Err(EXPECTED.to_owned()),
        parsed => parsed.map_err(|why| format!("{why}; {EXPECTED}")),
    }
}

pub(crate) fn run(
    arguments: &BackupArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let access = Access {
        outlasts_outages: !arguments.follow,
        ..arguments.encryption.access(interrupt)?
    };
    let options = BackupOptions {
        access,
        dropped_recipients: arguments.encryption.dropped_recipients()?,
        input: arguments.input.clone(),
        source: backup::node::directory(&arguments.input)?,
        archive: arguments.archive.clone(),
        to: arguments.to.clone(),
        follow: arguments.follow.then_some(arguments.interval),
        keep: arguments.keep,
        base_interval: arguments.base_interval,
        chunk_bytes: arguments.chunk_bytes,
    };
    if is_inside(&options.to, &options.source) {
        return Err(DoctorError::NothingDone {
            path: options.to,
            what: "this is inside the data directory, and would be lost with it; choose another location".to_owned(),
        });
    }
    if arguments.take_over {
        print(&backup::take_over(&options, interrupt)?)?;
        return Ok(Shortfall::default());
    }
    let report = backup::backup(&options, interrupt)?;
    print(&match arguments.json {
        true => serde_json::to_string_pretty(&report).expect("a report has no odd keys") + "\n",
        false => report.to_text(),
    })?;
    Ok(report.shortfall())
}

/// Whether a location, which need not exist yet, is below a directory.
fn is_inside(location: &Path, directory: &Path) -> bool {
    let resolved = || {
        let absolute = std::path::absolute(location).ok()?;
        absolute.ancestors().find_map(|it| it.canonicalize().ok())
    };
    let both = resolved().zip(directory.canonicalize().ok());
    !is_s3(location) && both.is_some_and(|(location, directory)| location.starts_with(directory))
}
