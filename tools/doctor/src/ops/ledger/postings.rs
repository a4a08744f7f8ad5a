//! `ledger statement` and `ledger export`: a row for each posting, which is one side of a leg. Oldest first.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::{Leg, Side};
use holdfast_ledger::{Money, time_of};

use super::Ledger;
use super::bound::time_in;
use super::source::Place;
use super::table::{Cell, Column, Format, Kind, Output, Table};
use crate::ops::journal::error::JournalError;
use crate::ops::journal::read::Printed;

const STATEMENT_COLUMNS: &[Column] = &[
    ("entry", Kind::Text),
    ("time", Kind::Time),
    ("id", Kind::Text),
    ("other", Kind::Text),
    ("amount", Kind::Money),
    ("balance", Kind::Money),
    ("memo", Kind::Text),
    ("user", Kind::Text),
];
/// CSV has no `user`, so that its columns stay the same for all entries and releases.
const STATEMENT_CSV_COLUMNS_COUNT: usize = 7;

const EXPORT_COLUMNS: &[Column] = &[
    ("entry", Kind::Text),
    ("id", Kind::Text),
    ("time", Kind::Time),
    ("date", Kind::Date),
    ("ref", Kind::Text),
    ("user", Kind::Text),
    ("account", Kind::Text),
    ("other", Kind::Text),
    ("asset", Kind::Text),
    ("amount", Kind::Money),
    ("balance", Kind::Money),
    ("memo", Kind::Text),
];

/// Writes the postings of one account after the first id and up to the second.
pub(crate) fn statement(
    mut ledger: Ledger<'_>,
    account: &[u8],
    ids: [StreamId; 2],
    output: Output<'_>,
) -> Result<(), JournalError> {
    ledger.check_has(Some(account))?;
    // A server's statement may end in the future, and then has all that there is.
    if let (Some(ms), Place::Offline(_)) = (time_in(ids[1]), &ledger.source.place) {
        ledger.source.check_passed(ms)?;
    }
    let (period, mut printed) = (ledger.begin(ids)?, Printed::default());
    let columns = match output.format {
        Format::Csv => &STATEMENT_COLUMNS[..STATEMENT_CSV_COLUMNS_COUNT],
        Format::Json | Format::Parquet => STATEMENT_COLUMNS,
    };
    let mut table = Table::new(columns, output)?;
    ledger.read(period, &mut |entry, unpacked| {
        let Some(payment) = unpacked.change.payment() else {
            return Ok(());
        };
        let postings = payment.legs.iter().flat_map(postings_of);
        for (own, other, amount) in postings.filter(|it| it.0.account == account) {
            let ms = time_of(entry);
            printed.add(StreamId { ms, sequence: 0 });
            let cells = [
                Cell::Entry(entry),
                Cell::Time(ms),
                Cell::Text(payment.id),
                Cell::Text(other.account),
                Cell::Money(amount),
                Cell::Money(own.balance),
                Cell::Text(payment.notes.memo),
                Cell::Text(unpacked.user.unwrap_or_default()),
            ];
            let count = unpacked
                .user
                .map_or(STATEMENT_CSV_COLUMNS_COUNT, |_| columns.len());
            table.write(&cells[..count])?;
        }
        Ok(())
    })?;
    printed.note(ids);
    Ok(table.finish()?)
}

/// Writes all postings after the first id and up to the second. Returns their number, and the entry after
/// which the next export goes on.
pub(crate) fn export(
    mut ledger: Ledger<'_>,
    ids @ [after, until]: [StreamId; 2],
    output: Output<'_>,
) -> Result<(u64, StreamId), JournalError> {
    ledger.check_has(None)?;
    if let Some(ms) = time_in(until) {
        ledger.source.check_passed(ms)?;
    }
    let (period, mut count) = (ledger.begin(ids)?, 0);
    if time_in(after).is_none() && ledger.entries.position != after {
        return Err(lacks(after));
    }
    let mut table = Table::new(EXPORT_COLUMNS, output)?;
    let last = ledger.read(period, &mut |entry, unpacked| {
        let Some(payment) = unpacked.change.payment() else {
            return Ok(());
        };
        for leg in &payment.legs {
            for (own, other, amount) in postings_of(leg) {
                count += 1;
                table.write(&[
                    Cell::Entry(entry),
                    Cell::Text(payment.id),
                    Cell::Time(time_of(entry)),
                    Cell::Date(payment.notes.date),
                    Cell::Text(payment.notes.reference),
                    Cell::Text(unpacked.user.unwrap_or_default()),
                    Cell::Text(own.account),
                    Cell::Text(other.account),
                    Cell::Text(leg.asset),
                    Cell::Money(amount),
                    Cell::Money(own.balance),
                    Cell::Text(payment.notes.memo),
                ])?;
            }
        }
        Ok(())
    })?;
    if time_in(until).is_none() && ![StreamId::MAX, last].contains(&until) {
        return Err(lacks(until));
    }
    table.finish()?;
    Ok((count, last))
}

/// Each account of a leg, with the other one and what it has gained.
fn postings_of<'l, 'a>(leg: &'l Leg<'a>) -> [(&'l Side<'a>, &'l Side<'a>, Money); 2] {
    let units = -leg.amount.units;
    let paid = Money {
        units,
        ..leg.amount
    };
    [(&leg.from, &leg.to, paid), (&leg.to, &leg.from, leg.amount)]
}

fn lacks(entry: StreamId) -> JournalError {
    JournalError::Refused(format!(
        "the source has no entry {entry}, so it is older than that, or the ledger has been restored; \
         after a restore, remove the lost entries from the earlier exports, and go on after the last one that is left"
    ))
}
