//! `ledger balances`: the trial balance, by time or by value date.

use holdfast_formats::rdb::StreamId;

use super::bound::time_in;
use super::days::Days;
use super::table::Output;
use super::tally::Tally;
use super::{Ledger, stated};
use crate::base::report::Printable;
use crate::ops::journal::error::JournalError;

/// Which entries count.
pub(crate) enum Cutoff {
    /// Those up to this id.
    Booked(StreamId),
    Dated(Days),
}

/// The accounts that begin with one of `groups` are added up.
pub(crate) fn write(
    mut ledger: Ledger<'_>,
    cutoff: &Cutoff,
    groups: &[&[u8]],
    output: Output<'_>,
) -> Result<(), JournalError> {
    ledger.check_has(None)?;
    let mut tally = Tally::default();
    match cutoff {
        Cutoff::Booked(until) => {
            if let Some(ms) = time_in(*until) {
                ledger.source.check_passed(ms)?;
            }
            let period = ledger.begin([StreamId::MIN, *until])?;
            let read = ledger.read(period, &mut |_, it| {
                tally.add(&it.change);
                Ok(())
            });
            if let Err(error) = read {
                tally = stated::after_gaps(&mut ledger, period, error)?;
            }
        }
        Cutoff::Dated(days) => ledger.read_days(days, &mut |_, it, _| {
            tally.add(&it.change);
            Ok(())
        })?,
    }
    check_selection(&tally, groups)?;
    tally.write(groups, output)
}

/// A mistyped year or group must not look like a report.
fn check_selection(Tally { accounts, .. }: &Tally, groups: &[&[u8]]) -> Result<(), JournalError> {
    let is_empty = |group: &&&[u8]| !accounts.keys().any(|it| it.starts_with(group));
    let problem = match groups.iter().find(is_empty) {
        _ if accounts.is_empty() => "the ledger had no account at that moment".to_owned(),
        Some(group) => format!("no account of that moment begins with {}", Printable(group)),
        None => return Ok(()),
    };
    Err(JournalError::Refused(problem))
}
