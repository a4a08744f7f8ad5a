//! `journal archive`, `journal read` and `journal import`.

use std::ffi::OsString;
use std::io::{self, BufWriter};
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use holdfast_engine::ledger::journal_key;

use super::flags::{Shared as _, Takes};
use super::keys::{Encryption, KeyFile};
use super::times::Period;
use crate::base::duration;
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::base::stdio::note;
use crate::inputs::backup::store;
use crate::ops::journal::archive::{self, OnMismatch, OnOtherOwner, Options, Trim};
use crate::ops::journal::client::Client;
use crate::ops::journal::import::import;
use crate::ops::journal::read::{self, Range};
use crate::ops::live::server::{Endpoint, Login};

const EXAMPLES: &str = "\
An archive is a directory or s3://bucket/prefix. S3 and encryption are configured as for `backup`.
Runs may be killed or overlap: an entry is trimmed only after its file has been read back.

Examples:
  holdfast-doctor journal archive redis://localhost --to /mnt/journal --pattern '*journal'
  holdfast-doctor journal read /mnt/journal '{bank}journal' --live redis://localhost
  holdfast-doctor journal import /mnt/journal wallet --into redis://localhost
  holdfast-doctor check /mnt/journal

Exit status:
  0  done
  1  a file is damaged or missing, entries are lost or were trimmed unread, or the archive ends before the period
  2  invalid command line
  3  a newer version wrote the archive
  4  no such stream, an outage, a wrong key, another deployment's archive, or a refused stream";

/// Subcommands of `journal`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum JournalCommand {
    /// Write the old entries of streams to an archive, and trim them
    #[command(after_help = EXAMPLES)]
    #[command(
        override_usage = "holdfast-doctor journal archive [OPTIONS] --to <PATH|URL>\n       --pattern <GLOB> <URL>"
    )]
    Archive(ArchiveArguments),
    /// Print a stream's entries as JSON lines, from the archive and then from the server
    #[command(after_help = EXAMPLES)]
    Read(ReadArguments),
    /// Give a ledger the entries that release 0.7.0 has archived; safe to run again
    #[command(after_help = EXAMPLES)]
    Import(ImportArguments),
}

#[derive(Args, Debug)]
pub(super) struct ArchiveArguments {
    /// Any node: redis://[[user]:password@]host[:port][/database], or rediss:// for TLS
    url: String,
    /// The archive: a directory, or s3://bucket/prefix
    #[arg(long, takes = Takes::Directory, value_name = "PATH|URL")]
    to: PathBuf,
    /// The streams, as a glob pattern like that of KEYS; repeatable
    #[arg(filter = "pattern", required = true)]
    pattern: Vec<OsString>,
    /// Archive entries older than this. That goes by their ids and the server's clock; 0s archives all
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::parse)]
    older_than: Duration,
    /// The target size of a file, before compression
    #[arg(long, value_name = "BYTES", default_value_t = 16 << 20, value_parser = clap::value_parser!(u32).range(1..=1 << 30))]
    file_bytes: u32,
    /// Also trim archived entries that a consumer group has not read or acknowledged
    #[arg(long)]
    trim_unread: bool,
    /// After a restore, move the files that no longer match their stream to set-aside-TIME/. Stop all other runs first. Not for DEL or a flush
    #[arg(long, conflicts_with = "accept_gap")]
    rewind: bool,
    /// After DEL or a flush, append the new stream to the old stream's archive, and record the gap. Without a new stream, record that the old one has ended. Try `restore --skip-flush` first
    #[arg(long)]
    accept_gap: bool,
    /// Give the archive to this deployment, after a recovery that has not taken over the backup. The earlier one is refused from then on
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    encryption: Encryption,
    #[command(flatten)]
    login: Login,
}

#[derive(Args, Debug)]
#[command(group = Login::needs("live"))]
pub(super) struct ReadArguments {
    /// The archive: a directory, or s3://bucket/prefix. It may be one of its set-aside-TIME folders
    path: PathBuf,
    /// The stream
    #[arg(value_name = "KEY")]
    stream: OsString,
    /// Continue with the entries on this server. This also proves that no file is missing at the end
    #[arg(long, value_name = "URL")]
    live: Option<String>,
    /// The stream's database [default: that of the URL, or 0]
    #[arg(filter = "db")]
    db: Option<u64>,
    #[command(flatten)]
    period: Period,
    #[command(flatten)]
    key_file: KeyFile,
    #[command(flatten)]
    login: Login,
}

#[derive(Args, Debug)]
pub(super) struct ImportArguments {
    /// The archive: a directory, or s3://bucket/prefix
    path: PathBuf,
    /// The ledger's name
    ledger: OsString,
    /// Any node: redis://[[user]:password@]host[:port][/database], or rediss:// for TLS
    #[arg(long, value_name = "URL")]
    into: String,
    #[command(flatten)]
    key_file: KeyFile,
    #[command(flatten)]
    login: Login,
}

pub(super) fn run(command: &JournalCommand) -> Result<Shortfall, DoctorError> {
    let interrupt = Interrupt::install()?;
    match command {
        JournalCommand::Archive(arguments) => run_archive(arguments, &interrupt),
        JournalCommand::Read(arguments) => run_read(arguments, &interrupt),
        JournalCommand::Import(arguments) => run_import(arguments, &interrupt),
    }
}

fn run_archive(
    arguments: &ArchiveArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let endpoint = Endpoint::new("the server's URL", &arguments.url, &arguments.login)?;
    // Entries must not end up in a local directory that is named like a mistyped URL.
    if !store::is_s3(&arguments.to) && arguments.to.to_string_lossy().starts_with("s3:") {
        return Err(DoctorError::Usage(
            "--to: expected s3://bucket/prefix".to_owned(),
        ));
    }
    let patterns = arguments.pattern.iter().cloned();
    let options = Options {
        to: arguments.to.clone(),
        access: arguments.encryption.access(interrupt)?,
        dropped_recipients: arguments.encryption.dropped_recipients()?,
        patterns: patterns.map(OsString::into_encoded_bytes).collect(),
        older_than: arguments.older_than,
        file_bytes: arguments.file_bytes as usize,
        trim: match arguments.trim_unread {
            true => Trim::All,
            false => Trim::Acknowledged,
        },
        on_mismatch: match (arguments.rewind, arguments.accept_gap) {
            (true, _) => OnMismatch::Rewind,
            (_, true) => OnMismatch::AcceptGap,
            _ => OnMismatch::Refuse,
        },
        on_other_owner: match arguments.take_over {
            true => OnOtherOwner::TakeOver,
            false => OnOtherOwner::Refuse,
        },
    };
    Ok(archive::archive(&endpoint, &options)
        .unwrap_or_else(|error| {
            note(&format!("holdfast-doctor: {error}"));
            error.outcome()
        })
        .into())
}

fn run_read(arguments: &ReadArguments, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
    let endpoint =
        |url: &str| Endpoint::new("--live", url, &arguments.login).map(Endpoint::without_info);
    let live = arguments.live.as_deref().map(endpoint).transpose()?;
    let of_url = live.as_ref().and_then(|live| live.address().database);
    if arguments
        .db
        .zip(of_url)
        .is_some_and(|(one, other)| one != other)
    {
        return Err(DoctorError::Usage(
            "--db and --live name different databases".to_owned(),
        ));
    }
    let key = arguments.stream.as_encoded_bytes();
    let (after, until) = arguments.period.ids()?;
    let range = Range {
        database: arguments.db.or(of_url).unwrap_or(0),
        key,
        after,
        until,
    };
    let store = store::open(&arguments.path, &arguments.key_file.access(interrupt))?;
    let mut out = BufWriter::new(io::stdout().lock());
    let result = read::read(&*store, live.as_ref(), range, &mut out, interrupt);
    Ok(result.unwrap_or_else(|error| {
        note(&format!("holdfast-doctor: {}: {error}", printable(key)));
        error.outcome().into()
    }))
}

fn run_import(
    arguments: &ImportArguments,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    let endpoint = Endpoint::new("--into", &arguments.into, &arguments.login)?;
    let name = arguments.ledger.as_encoded_bytes();
    let shown = printable(name);
    let invalid = || DoctorError::Usage(format!("`{shown}` is no valid name of a ledger"));
    let journal = journal_key(name).ok_or_else(invalid)?;
    let store = store::open(&arguments.path, &arguments.key_file.access(interrupt))?;
    let mut client = Client::new(
        &endpoint,
        endpoint.address().database.unwrap_or(0),
        interrupt,
    );
    Ok(
        import(&mut client, &*store, (name, &journal)).unwrap_or_else(|error| {
            note(&format!("holdfast-doctor: {shown}: {error}"));
            error.outcome().into()
        }),
    )
}
