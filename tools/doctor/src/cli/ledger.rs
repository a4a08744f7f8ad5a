//! `ledger audit`, `ledger statement`, `ledger balances` and `ledger export`, and what they share with `close`.

mod close;

use std::ffi::OsString;
use std::io::{self, BufWriter, Seek as _};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use holdfast_engine::ledger::journal_key;
use holdfast_formats::rdb::StreamId;

use self::close::{CloseArguments, VerifyArguments};
use super::flags::{Shared as _, Takes};
use super::keys::KeyFile;
use super::output::{choose, stream};
use super::times::{Bound, Dating, Period};
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::output_file::OutputFile;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::base::stdio::{OUTPUT, note, print};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store;
use crate::inputs::timeline;
use crate::ops::journal::error::JournalError;
use crate::ops::ledger::balances::Cutoff;
use crate::ops::ledger::rows::Subject;
use crate::ops::ledger::source::Place;
use crate::ops::ledger::table::{Format, Output};
use crate::ops::ledger::{Ledger, audit, balances, offline, postings};
use crate::ops::live::server::{Endpoint, Login};
use crate::ops::selection::is_standard_output;

const EXAMPLES: &str = "\
All of them only read, in small pages, so payments go on. S3 and encryption are configured as for `backup`.

An export to a file prints the id of its last entry. With that as --after, the next one has no gap and no double.

Examples:
  holdfast-doctor ledger audit s3://bucket/prefix wallet
  holdfast-doctor ledger statement redis://localhost wallet ann --after '7d ago'
  holdfast-doctor ledger balances redis://localhost wallet --at 2026-11-30T23:59:59.999Z --group seller:
  holdfast-doctor ledger export /var/lib/holdfast wallet --after 1798000000123-0 --output day.parquet
  holdfast-doctor ledger close redis://localhost wallet --through 2026-12-31 --zone Europe/Berlin --previous 2026-11 --output 2026-12
  holdfast-doctor ledger verify 2026-12 --previous 2026-11 --against s3://bucket/prefix

Exit status:
  0  the ledger is intact, or the result is complete
  1  the ledger, its entries, a volume or a file of the archive is damaged, or a close is not valid
  2  invalid command line
  3  a newer version wrote the input
  4  no such ledger or account, a time that the source has not passed, a day that is not sealed,
     archived entries without --archive, an outage, or a wrong key";

/// A longer statement waits in an unnamed file.
const STATEMENT_BYTES_MAX: usize = 16 << 20;

/// Subcommands of `ledger`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum LedgerCommand {
    /// Recompute the books from the entries, and compare the ledger with them
    #[command(after_help = EXAMPLES)]
    Audit(LedgerArguments),
    /// Print an account's payments, oldest first
    #[command(after_help = EXAMPLES)]
    Statement(StatementArguments),
    /// Print the trial balance: each account's balance, and each asset's sum
    #[command(after_help = EXAMPLES)]
    Balances(BalancesArguments),
    /// Write a row for each posting, as CSV, JSON lines or Parquet
    #[command(after_help = EXAMPLES)]
    Export(ExportArguments),
    /// Write the evidence of a sealed period, and print its digest
    #[command(after_help = EXAMPLES)]
    #[command(
        override_usage = "holdfast-doctor ledger close [OPTIONS] <SOURCE> <LEDGER>
           --through <DAY> --zone <ZONE> --output <PATH>"
    )]
    Close(CloseArguments),
    /// Check a close, and its link to the previous one and to the books
    #[command(after_help = EXAMPLES)]
    Verify(VerifyArguments),
}

#[derive(Args, Debug)]
pub(super) struct LedgerArguments {
    /// A node's URL, a data directory or a backup. The URL is redis://[[user]:password@]host[:port][/database],
    /// or rediss:// for TLS
    source: PathBuf,
    /// The ledger's name
    ledger: OsString,
    #[command(flatten)]
    reading: Reading,
}

/// How a source is read.
#[derive(Args, Debug)]
struct Reading {
    /// The ledger's database, unless the URL names it [default: 0]
    #[arg(long = "db", alias = "database", value_name = "NUMBER")]
    database: Option<u64>,
    /// A journal archive of release 0.7.0, for a server that lacks its entries: a directory, or s3://bucket/prefix
    #[arg(long, value_name = "LOCATION")]
    archive: Option<PathBuf>,
    #[command(flatten)]
    key_file: KeyFile,
    #[command(flatten)]
    login: Login,
}

#[derive(Args, Debug)]
pub(super) struct StatementArguments {
    #[command(flatten)]
    input: LedgerArguments,
    /// The account's name
    account: OsString,
    #[command(flatten)]
    period: Period,
    /// Print JSON lines in place of CSV
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
pub(super) struct BalancesArguments {
    #[command(flatten)]
    input: LedgerArguments,
    /// The moment, in place of the last entry
    #[arg(long, takes = Takes::TimeOrDay, value_parser = Bound::parse_time)]
    at: Option<Bound>,
    #[command(flatten)]
    dating: Dating,
    /// Add up the accounts whose names begin like this; repeatable
    #[arg(long, value_name = "PREFIX")]
    group: Vec<OsString>,
    #[command(flatten)]
    target: Target,
}

#[derive(Args, Debug)]
pub(super) struct ExportArguments {
    #[command(flatten)]
    input: LedgerArguments,
    #[command(flatten)]
    period: Period,
    #[command(flatten)]
    dating: Dating,
    /// Write the entries of every kind, in place of the postings
    #[arg(long)]
    entries: bool,
    #[command(flatten)]
    target: Target,
}

/// Where a table goes.
#[derive(Args, Debug)]
struct Target {
    /// The file to write
    #[arg(long, takes = Takes::Output, default_value = "-", hide_default_value = true)]
    output: PathBuf,
    /// The output format [default: by the output's name, or csv]
    #[arg(long, value_enum)]
    to: Option<Format>,
}

pub(super) fn run(
    command: &LedgerCommand,
    interrupt: &Interrupt,
) -> Result<Shortfall, DoctorError> {
    match command {
        LedgerCommand::Audit(input) => input.run(interrupt, audit::audit),
        LedgerCommand::Statement(arguments) => arguments.run(interrupt),
        LedgerCommand::Balances(arguments) => arguments.run(interrupt),
        LedgerCommand::Export(arguments) => arguments.run(interrupt),
        LedgerCommand::Close(arguments) => arguments.run(interrupt),
        LedgerCommand::Verify(arguments) => arguments.run(interrupt),
    }
}

impl StatementArguments {
    /// Prints the whole period or nothing.
    fn run(&self, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
        let (ids, folder) = (self.period.ids()?.into(), std::env::temp_dir());
        self.input.run(interrupt, |ledger| {
            let mut text = BufWriter::new(tempfile::spooled_tempfile(STATEMENT_BYTES_MAX));
            let output = Output {
                format: if self.json { Format::Json } else { Format::Csv },
                stream: &mut text,
                path: &folder,
            };
            postings::statement(ledger, self.account.as_encoded_bytes(), ids, output)?;
            text.rewind()
                .map_err(DoctorError::io("write to", &folder))?;
            stream(None, |out| {
                io::copy(text.get_mut(), out).map_err(DoctorError::io("write to", OUTPUT.as_ref()))
            })?;
            Ok(Shortfall::default())
        })
    }
}

impl BalancesArguments {
    fn run(&self, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
        let groups = Vec::from_iter(self.group.iter().map(|it| it.as_encoded_bytes()));
        let cutoff = match self.dating.days(None, self.at.as_ref())? {
            Some(days) => Cutoff::Dated(days),
            None => Cutoff::Booked(self.at.as_ref().map_or(StreamId::MAX, Bound::id)),
        };
        let sink = self.target.open()?;
        self.input.run(interrupt, |ledger| {
            sink.fill(|output| balances::write(ledger, &cutoff, &groups, output))?;
            Ok(Shortfall::default())
        })
    }
}

impl ExportArguments {
    fn run(&self, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
        let (subject, rows) = match self.entries {
            true => (Subject::Entries, "rows"),
            false => (Subject::Postings, "postings"),
        };
        let Period { after, until } = &self.period;
        if let Some(days) = self.dating.days(after.as_ref(), until.as_ref())? {
            let sink = self.target.open()?;
            return self.input.run(interrupt, |ledger| {
                let count =
                    sink.fill(|output| postings::export_days(ledger, &days, subject, output))?;
                count.inspect(|it| note(&format!("{rows}: {it}")));
                Ok(Shortfall::default())
            });
        }
        let (ids, sink) = (self.period.ids()?.into(), self.target.open()?);
        self.input.run(interrupt, |ledger| {
            if let Some((count, last)) =
                sink.fill(|output| postings::export(ledger, ids, subject, output))?
            {
                note(&format!("{rows}: {count}; go on with --after {last}"));
                if !is_standard_output(&self.target.output) {
                    print(&format!("{last}\n"))?;
                }
            }
            Ok(Shortfall::default())
        })
    }
}

impl LedgerArguments {
    fn run(
        &self,
        interrupt: &Interrupt,
        work: impl FnOnce(Ledger<'_>) -> Result<Shortfall, JournalError>,
    ) -> Result<Shortfall, DoctorError> {
        self.reading.run(
            (&self.source, self.ledger.as_encoded_bytes()),
            interrupt,
            work,
        )
    }
}

impl Reading {
    fn run(
        &self,
        (source, name): (&Path, &[u8]),
        interrupt: &Interrupt,
        work: impl FnOnce(Ledger<'_>) -> Result<Shortfall, JournalError>,
    ) -> Result<Shortfall, DoctorError> {
        let shown = printable(name);
        let invalid = || DoctorError::Usage(format!("`{shown}` is no valid name of a ledger"));
        let (journal, access) = (
            journal_key(name).ok_or_else(invalid)?,
            self.key_file.access(interrupt),
        );
        let work = |place: Place<'_>| work(Ledger::new(name, place, interrupt));
        let result = if let Some(url) = url_in(source) {
            let endpoint = Endpoint::new("the server's URL", url, &self.login)?.without_info();
            let database = self.database_beside(endpoint.address().database)?;
            let archive = self
                .archive
                .as_deref()
                .map(|it| store::open(it, &access))
                .transpose()?;
            Place::server(
                &endpoint,
                (database, &journal),
                archive.as_deref(),
                interrupt,
            )
            .and_then(work)
        } else if self.archive.is_some() {
            return Err(DoctorError::WrongOption {
                option: "--archive",
                path: source.into(),
                kind: "a data directory or a backup",
            });
        } else {
            let timeline = timeline::open(source, None, None, &[], &access)?;
            let database = self.database_beside(None)?;
            offline::read(&*timeline, (database, name), interrupt, |it| {
                work(Place::Offline(it))
            })
        };
        Ok(result.unwrap_or_else(|error| reported(&shown, &error)))
    }

    fn database_beside(&self, in_url: Option<u64>) -> Result<u64, DoctorError> {
        match (self.database, in_url) {
            (Some(one), Some(other)) if one != other => Err(DoctorError::Usage(
                "--db and the URL name different databases".to_owned(),
            )),
            (given, _) => Ok(given.or(in_url).unwrap_or(0)),
        }
    }
}

fn reported(subject: &str, error: &JournalError) -> Shortfall {
    note(&format!("holdfast-doctor: {subject}: {error}"));
    error.outcome().into()
}

/// A mistyped URL counts as one too, so that no message repeats its password.
fn url_in(source: &Path) -> Option<&str> {
    let is_path = store::is_s3(source) || source.exists();
    source
        .to_str()
        .filter(|it| !is_path && it.contains([':', '@']))
}

/// A [`Target`] that is known to work, before the long read.
struct Sink<'s> {
    format: Format,
    /// `None` is standard output.
    file: Option<(OutputFile, &'s Path)>,
}

impl Target {
    fn open(&self) -> Result<Sink<'_>, DoctorError> {
        let (path, formats) = (&*self.output, [Format::Csv, Format::Json, Format::Parquet]);
        Ok(Sink {
            format: choose(path, ("--to", self.to), &formats, Format::ending)?,
            file: match is_standard_output(path) {
                true => None,
                false => Some((OutputFile::create(path)?, path)),
            },
        })
    }
}

impl Sink<'_> {
    /// A file appears only if `write` succeeds. `None` if the reader of standard output has gone.
    fn fill<T>(
        self,
        write: impl FnOnce(Output<'_>) -> Result<T, JournalError>,
    ) -> Result<Option<T>, JournalError> {
        let format = self.format;
        let Some((mut file, path)) = self.file else {
            let path = OUTPUT.as_ref();
            let written = stream(None, |stream| {
                match write(Output {
                    format,
                    stream,
                    path,
                }) {
                    Err(JournalError::Store(BackupError::Doctor(error))) => Err(error),
                    written => Ok(written),
                }
            });
            return written?.transpose();
        };
        let result = write(Output {
            format,
            stream: &mut file,
            path,
        })?;
        file.finish()?;
        Ok(Some(result))
    }
}
