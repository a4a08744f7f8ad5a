//! `ledger statement` and `ledger export`: the postings of a period, oldest first. A posting is one side of a leg.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::time_of;

use super::Ledger;
use super::bound::time_in;
use super::days::Days;
use super::rows::{Rows, Subject, postings_of};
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
    // A start that the source has not reached would look like a period without payments.
    if ledger.entries.position != ids[0] {
        ledger
            .source
            .check_passed(ids[0].ms.try_into().unwrap_or(i64::MAX))?;
    }
    let columns = match output.format {
        Format::Csv => &STATEMENT_COLUMNS[..STATEMENT_CSV_COLUMNS_COUNT],
        _ => STATEMENT_COLUMNS,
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
                Cell::Id(payment.id),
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

/// Writes all rows after the first id and up to the second. Returns their number, and the entry after
/// which the next export goes on.
pub(crate) fn export(
    mut ledger: Ledger<'_>,
    ids @ [after, until]: [StreamId; 2],
    subject: Subject,
    output: Output<'_>,
) -> Result<(u64, StreamId), JournalError> {
    ledger.check_has(None)?;
    for ms in ids.into_iter().filter_map(time_in) {
        ledger.source.check_passed(ms)?;
    }
    let period = ledger.begin(ids)?;
    if time_in(after).is_none() && ledger.entries.position != after {
        return Err(lacks(after));
    }
    let mut rows = Rows::new(subject, output)?;
    let last = ledger.read(period, &mut |entry, unpacked| {
        rows.write(entry, unpacked, None)
    })?;
    if time_in(until).is_none() && ![StreamId::MAX, last].contains(&until) {
        return Err(lacks(until));
    }
    Ok((rows.finish()?, last))
}

/// Writes the rows of a period of value dates, and returns their number.
pub(crate) fn export_days(
    mut ledger: Ledger<'_>,
    days: &Days,
    subject: Subject,
    output: Output<'_>,
) -> Result<u64, JournalError> {
    ledger.check_has(None)?;
    let mut rows = Rows::new(subject, output)?;
    ledger.read_days(days, &mut |entry, unpacked, day| {
        rows.write(entry, unpacked, Some(day))
    })?;
    Ok(rows.finish()?)
}

fn lacks(entry: StreamId) -> JournalError {
    JournalError::Refused(format!(
        "the source has no entry {entry}, so it is older than that, or the ledger has been restored; \
         after a restore, remove the lost entries from the earlier exports, and go on after the last one that is left"
    ))
}
