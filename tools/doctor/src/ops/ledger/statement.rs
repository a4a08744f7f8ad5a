//! `ledger statement`: prints the payments of one account in a period, oldest first.
//!
//! The checksums are followed from the entry before the period to the one after it, so a gap at
//! either end shows too. Nothing is printed until then.

use std::io::{self, BufWriter, Seek as _, Write};
use std::ops::ControlFlow;

use holdfast_engine::ledger::Money;
use holdfast_engine::ledger::journal::Payment;
use holdfast_formats::rdb::StreamId;

use super::checksums::{Checksums, lost_end};
use super::{BROKEN, Ledger};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::outcome::Outcome;
use crate::base::report::Printable;
use crate::base::stdio::{OUTPUT, has_reader_gone, note};
use crate::encode::{csv, json};
use crate::model::json_text;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::feed::{Before, End};
use crate::ops::journal::read::Printed;
use crate::ops::live::nodes::code_of;

const COLUMNS: [&str; 7] = ["entry", "time", "id", "other", "amount", "balance", "memo"];
/// A longer statement waits in an unnamed file.
const MEMORY_BYTES_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Comma-separated values
    Csv,
    /// JSON lines
    Json,
}

pub(crate) struct Query<'q> {
    pub(crate) account: &'q [u8],
    pub(crate) after: StreamId,
    /// Inclusive.
    pub(crate) until: StreamId,
    pub(crate) format: Format,
}

pub(crate) fn print(mut ledger: Ledger<'_>, query: &Query<'_>) -> Result<Outcome, JournalError> {
    let mut text = BufWriter::new(tempfile::spooled_tempfile(MEMORY_BYTES_MAX));
    let mut printed = Printed::default();
    let damage = match ledger.ask("LEDGER.ACCOUNT", &[query.account])? {
        Ok(_) => match query.write(&mut ledger, &mut printed, &mut text)? {
            None => ledger.find_rewound([query.after, query.until])?,
            damage => damage,
        },
        Err(error) if code_of(&error) == BROKEN => Some(error),
        Err(error) => return Err(JournalError::Refused(error)),
    };
    if let Some(damage) = damage {
        note(&format!(
            "holdfast-doctor: {}: {damage}",
            Printable(ledger.name)
        ));
        return Ok(Outcome::Damaged);
    }
    printed.note([query.after, query.until]);
    text.rewind().map_err(spool_error)?;
    let mut out = io::stdout().lock();
    let copied = io::copy(text.get_mut(), &mut out).and_then(|_| out.flush());
    match copied.map_err(DoctorError::io("write to", OUTPUT.as_ref())) {
        Err(error) if !has_reader_gone(&error) => Err(error.into()),
        _ => Ok(Outcome::Good),
    }
}

impl Query<'_> {
    /// Returns the damage that has made it stop.
    fn write(
        &self,
        Ledger { client, feed, .. }: &mut Ledger<'_>,
        printed: &mut Printed,
        out: &mut impl Write,
    ) -> Result<Option<String>, JournalError> {
        let mut checksums = match feed.skip_to(client, self.after)? {
            Before::Nothing => Checksums::START,
            Before::Entry(words) => Checksums::after(&words),
            Before::Archived => Checksums::UNKNOWN,
        };
        if self.format == Format::Csv {
            writeln!(out, "{}", COLUMNS.join(",")).map_err(spool_error)?;
        }
        let (mut damage, mut written) = (None, Ok(()));
        let end = feed.catch_up(client, &mut |entry, words| {
            let change;
            (change, damage) = checksums.take(entry, words);
            if damage.is_some() || written.is_err() || entry > self.until {
                return ControlFlow::Break(());
            }
            if let Some(payment) = change.as_ref().and_then(|it| it.payment())
                && entry > self.after
            {
                written = self.write_payment(entry, payment, printed, out);
            }
            ControlFlow::Continue(())
        })?;
        written.map_err(spool_error)?;
        Ok(damage.or_else(|| (end == End::Lost).then(|| lost_end(feed.position()))))
    }

    /// Writes a line for each leg of the account.
    fn write_payment(
        &self,
        entry: StreamId,
        payment: &Payment<'_>,
        printed: &mut Printed,
        out: &mut impl Write,
    ) -> io::Result<()> {
        for leg in &payment.legs {
            let (own, other, units) = match self.account {
                it if it == leg.from.account => (leg.from, leg.to, -leg.amount.units),
                it if it == leg.to.account => (leg.to, leg.from, leg.amount.units),
                _ => continue,
            };
            printed.add(entry);
            let time = utc_text(entry.ms.try_into().unwrap_or(i64::MAX));
            let amount = Money {
                units,
                ..leg.amount
            }
            .to_string();
            let (entry, balance) = (entry.to_string(), own.balance.to_string());
            let cells = [
                entry.as_bytes(),
                time.as_bytes(),
                payment.id,
                other.account,
                amount.as_bytes(),
                balance.as_bytes(),
                payment.memo,
            ];
            match self.format {
                Format::Csv => write_csv(&cells, out),
                Format::Json => write_json(&cells, out),
            }?;
        }
        Ok(())
    }
}

/// A negative amount is no formula, so it stays a number.
fn write_csv(cells: &[&[u8]], out: &mut impl Write) -> io::Result<()> {
    for (index, cell) in cells.iter().enumerate() {
        match COLUMNS[index] {
            "entry" | "time" | "amount" | "balance" => csv::cell(cell, out),
            _ => csv::cell(&csv::as_text(cell), out),
        }?;
        out.write_all(if index + 1 < cells.len() { b"," } else { b"\n" })?;
    }
    Ok(())
}

/// Amounts are strings, because most parsers would round a number.
fn write_json(cells: &[&[u8]], out: &mut impl Write) -> io::Result<()> {
    let mut line = Vec::new();
    for (name, cell) in COLUMNS.iter().zip(cells) {
        line.push(if line.is_empty() { b'{' } else { b',' });
        write!(line, "\"{name}\":")?;
        json::text(cell, &mut line);
    }
    line.extend_from_slice(b"}\n");
    out.write_all(&json_text::as_text(&line))
}

fn spool_error(error: io::Error) -> JournalError {
    DoctorError::io("write a temporary file in", &std::env::temp_dir())(error).into()
}
