//! `ledger statement`: prints the payments of one account in a period, oldest first.
//!
//! The checksums are followed from the entry before the period to the one after it, so a gap at
//! either end shows too. Nothing is printed until then.

use std::io::{self, BufWriter, Seek as _, Write};
use std::ops::ControlFlow;

use holdfast_engine::ledger::journal::{Payment, user_of};
use holdfast_engine::ledger::{Money, time_of};
use holdfast_formats::rdb::StreamId;

use super::bound::Bound;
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

const COLUMNS: [&str; 8] = [
    "entry", "time", "id", "other", "amount", "balance", "memo", "user",
];
/// CSV has no `user`, so that its columns stay the same for all entries and releases.
const CSV_COLUMNS_COUNT: usize = 7;
const NEEDS_HEAD: &str = "the server's clock was set back, so a period of times needs the permission to GET the ledger's name";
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
        Ok(_) => query.write(&mut ledger, &mut printed, &mut text)?,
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
        ledger: &mut Ledger<'_>,
        printed: &mut Printed,
        out: &mut impl Write,
    ) -> Result<Option<String>, JournalError> {
        let (after, until) = (
            Bound::of(ledger, self.after)?,
            Bound::of(ledger, self.until)?,
        );
        let mut period = [after.passed_id(), until.passed_id()];
        let Ledger { client, feed, .. } = ledger;
        let mut checksums = match feed.skip_to(client, period[0])? {
            Before::Nothing => Checksums::START,
            Before::Entry(words) => Checksums::after(&words),
            Before::Archived => Checksums::UNKNOWN,
        };
        if self.format == Format::Csv {
            writeln!(out, "{}", COLUMNS[..CSV_COLUMNS_COUNT].join(",")).map_err(spool_error)?;
        }
        let (mut damage, mut written) = (None, Ok(()));
        let is_unchecked = after.is_unchecked() || until.is_unchecked();
        let end = feed.catch_up(client, &mut |entry, words| {
            let change;
            (change, damage) = checksums.take(entry, words);
            if is_unchecked && time_of(entry) != entry.ms {
                written = Err(JournalError::Refused(NEEDS_HEAD.to_owned()));
            }
            // Without the head, only the rest of the journal shows that no later entry is in the period.
            let is_past = until.precedes(entry);
            if damage.is_some() || written.is_err() || is_past && !until.is_unchecked() {
                return ControlFlow::Break(());
            }
            if let Some(payment) = change.as_ref().and_then(|it| it.payment())
                && after.precedes(entry)
                && !is_past
            {
                period[1] = period[1].max(entry);
                written = self
                    .write_payment((entry, user_of(words)), payment, printed, out)
                    .map_err(spool_error);
            }
            ControlFlow::Continue(())
        })?;
        written?;
        match damage.or_else(|| (end == End::Lost).then(|| lost_end(feed.position()))) {
            None => ledger.find_rewound(period),
            damage => Ok(damage),
        }
    }

    /// Writes a line for each leg of the account.
    fn write_payment(
        &self,
        (entry, user): (StreamId, Option<&[u8]>),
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
            let ms = time_of(entry);
            printed.add(StreamId { ms, sequence: 0 });
            let time = utc_text(ms.try_into().unwrap_or(i64::MAX));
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
                user.unwrap_or_default(),
            ];
            match self.format {
                Format::Csv => write_csv(&cells[..CSV_COLUMNS_COUNT], out),
                Format::Json if user.is_none() => write_json(&cells[..CSV_COLUMNS_COUNT], out),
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
