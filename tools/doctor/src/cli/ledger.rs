//! `ledger audit` and `ledger statement`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use holdfast_engine::ledger::journal_key;

use super::keys::KeyFile;
use super::times::Period;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::progress::Interrupt;
use crate::base::report::printable;
use crate::base::stdio::note;
use crate::inputs::backup::store;
use crate::ops::journal::error::JournalError;
use crate::ops::ledger::statement::{self, Format, Query};
use crate::ops::ledger::{Ledger, audit};
use crate::ops::live::server::{Endpoint, Login};

const EXAMPLES: &str = "\
Both only read, in small pages, so payments go on. S3 and encryption are configured as for `backup`.

Examples:
  holdfast-doctor ledger audit redis://localhost wallet --archive /mnt/journal
  holdfast-doctor ledger statement redis://localhost wallet ann --after '7d ago' --archive /mnt/journal

Exit status:
  0  the ledger is intact, or the statement is complete
  1  the ledger, its journal or a file of the archive is damaged
  2  invalid command line
  3  a newer version wrote the archive
  4  no such ledger or account, archived entries without --archive, an outage, or a wrong key";

/// Subcommands of `ledger`.
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(super) enum LedgerCommand {
    /// Recompute the books from the journal, and compare the ledger with them
    #[command(after_help = EXAMPLES)]
    Audit(LedgerArguments),
    /// Print an account's payments, oldest first
    #[command(after_help = EXAMPLES)]
    Statement(StatementArguments),
}

#[derive(Args, Debug)]
pub(super) struct LedgerArguments {
    /// Any node: redis://[[user]:password@]host[:port][/database], or rediss:// for TLS
    url: String,
    /// The ledger's name
    ledger: OsString,
    /// The archive of its journal: a directory, or s3://bucket/prefix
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
    source: LedgerArguments,
    /// The account's name
    account: OsString,
    #[command(flatten)]
    period: Period,
    /// Print JSON lines in place of CSV
    #[arg(long)]
    json: bool,
}

pub(super) fn run(command: &LedgerCommand, interrupt: &Interrupt) -> Result<Outcome, DoctorError> {
    let arguments = match command {
        LedgerCommand::Audit(source) => return source.run(audit::audit, interrupt),
        LedgerCommand::Statement(arguments) => arguments,
    };
    let (after, until) = arguments.period.ids()?;
    let query = Query {
        account: arguments.account.as_encoded_bytes(),
        after,
        until,
        format: if arguments.json {
            Format::Json
        } else {
            Format::Csv
        },
    };
    let source = &arguments.source;
    source.run(|ledger| statement::print(ledger, &query), interrupt)
}

impl LedgerArguments {
    fn run(
        &self,
        work: impl FnOnce(Ledger<'_>) -> Result<Outcome, JournalError>,
        interrupt: &Interrupt,
    ) -> Result<Outcome, DoctorError> {
        let endpoint = Endpoint::new("the server's URL", &self.url, &self.login)?;
        let name = self.ledger.as_encoded_bytes();
        let shown = printable(name);
        let invalid = || DoctorError::Usage(format!("`{shown}` is no valid name of a ledger"));
        let journal = journal_key(name).ok_or_else(invalid)?;
        let open = |location| store::open(location, &self.key_file.access(interrupt));
        let archive = self.archive.as_deref().map(open).transpose()?;
        let ledger = Ledger::new(&endpoint, (name, &journal), archive.as_deref(), interrupt);
        Ok(ledger.and_then(work).unwrap_or_else(|error| {
            note(&format!("holdfast-doctor: {shown}: {error}"));
            error.outcome()
        }))
    }
}
