//! `ledger close` and `ledger verify`.

use std::path::PathBuf;

use clap::Args;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use super::{LedgerArguments, Reading, reported};
use crate::base::error::DoctorError;
use crate::base::outcome::Shortfall;
use crate::base::output_folder::OutputFolder;
use crate::base::progress::Interrupt;
use crate::base::stdio::{note, print};
use crate::cli::flags::{Shared as _, Takes};
use crate::ops::journal::error::JournalError;
use crate::ops::ledger::close::{Folder, close};
use crate::ops::ledger::days::{Days, parse_day, parse_zone};

#[derive(Args, Debug)]
pub(in crate::cli) struct CloseArguments {
    #[command(flatten)]
    input: LedgerArguments,
    /// The period's last day, such as 2026-12-31. It must be sealed
    #[arg(long, value_name = "DAY", value_parser = parse_day)]
    through: Date,
    /// The time zone of the days, such as Europe/Berlin
    #[arg(long, value_parser = parse_zone)]
    zone: TimeZone,
    /// The previous close. Without it, the period begins with the ledger
    #[arg(long, value_name = "PATH")]
    previous: Option<PathBuf>,
    /// The folder to write
    #[arg(long, takes = Takes::Directory)]
    output: PathBuf,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct VerifyArguments {
    /// The folder of a close
    close: PathBuf,
    /// Also check that it follows this close
    #[arg(long, value_name = "PATH")]
    previous: Option<PathBuf>,
    /// Also check it against the books. They are at a node's URL, in a data directory or in a backup
    #[arg(long, value_name = "SOURCE")]
    against: Option<PathBuf>,
    #[command(flatten)]
    reading: Reading,
}

impl CloseArguments {
    pub(super) fn run(&self, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
        let previous = match self
            .previous
            .as_deref()
            .map(|it| Folder::verified(it, interrupt))
            .transpose()
        {
            Ok(previous) => previous,
            Err(error) => return Ok(reported("--previous", &error)),
        };
        let days = Days {
            zone: self.zone.clone(),
            after: previous.as_ref().and_then(|it| it.days.through),
            through: Some(self.through),
        };
        let name = self.input.ledger.as_encoded_bytes();
        if let Some(previous) = &previous
            && (previous.ledger() != name
                || previous.days.zone != days.zone
                || days.after >= days.through)
        {
            return Err(DoctorError::Usage(format!(
                "--previous must be a close of the same ledger and zone, through an earlier day; it is {}",
                previous.subject()
            )));
        }
        let output = OutputFolder::create(&self.output)?;
        self.input.run(interrupt, |ledger| {
            print(&format!(
                "{}\n",
                close(ledger, &days, previous.as_ref(), output)?
            ))?;
            Ok(Shortfall::default())
        })
    }
}

impl VerifyArguments {
    pub(super) fn run(&self, interrupt: &Interrupt) -> Result<Shortfall, DoctorError> {
        let (close, previous) = match self.check_files(interrupt) {
            Ok(closes) => closes,
            Err(error) => return Ok(reported("verify", &error)),
        };
        let approve = || print(&close.verdict()).map(|()| Shortfall::default());
        let Some(source) = &self.against else {
            note("the books were not compared, since there is no --against");
            return approve();
        };
        self.reading
            .run((source, &close.ledger()), interrupt, |mut ledger| {
                close.check_against(&mut ledger)?;
                if let Some(previous) = &previous {
                    previous.check_against(&mut ledger)?;
                }
                Ok(approve()?)
            })
    }

    /// Returns the close, and the previous one.
    fn check_files(&self, interrupt: &Interrupt) -> Result<(Folder, Option<Folder>), JournalError> {
        let close = Folder::verified(&self.close, interrupt)?;
        let previous = self
            .previous
            .as_deref()
            .map(|it| Folder::verified(it, interrupt))
            .transpose()?;
        if let Some(previous) = &previous {
            close.check_follows(previous)?;
        }
        Ok((close, previous))
    }
}
