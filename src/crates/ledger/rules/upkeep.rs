//! What a leader does for ledgers without a call: it converts old ones, releases the holds that have
//! expired, forgets old ids, and moves old entries into volumes.

use crate::booking;
use crate::booking::update::{Update, first_to_expire};
use crate::books::entries::AllEntries;
use crate::books::{Books, EDITED, broken};
use crate::error::LedgerError;
use crate::format::fact::Fact;
use crate::format::part::Part;
use crate::format::record::{Ending, Record};
use crate::rules::payments;

/// A smaller journal would free too little to be worth a file.
pub const SHRUNK_BYTES_MIN: u64 = 16 << 10;

/// Converts a ledger, releases one hold, drops one generation of ids or closes one volume, if any is due.
pub fn step(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    books.check_exists()?;
    let fact = if books.head.is_old() {
        Fact::Convert
    } else if books.has_overdue_hold() {
        return expire_first(books, update);
    } else if let Some(it) = books.head.generations.first_due(books.now()) {
        Fact::Forget(it.ids_ms, Some(it.number))
    } else if let Some((last, count)) = AllEntries::of(books)?.due_to_close() {
        Fact::Close(last, count)
    } else {
        return Ok(());
    };
    booking::book(books, update, &fact)
}

/// Closes half of the journal to make room in memory. If its consumers need those entries, it tries a quarter, and so on.
pub fn shrink(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let entries = AllEntries::of(books)?;
    let limits = (0..u64::BITS).map(|shift| books.head.journal.bytes >> shift);
    let mut limits = limits.take_while(|&it| it >= SHRUNK_BYTES_MIN);
    match limits.find_map(|it| entries.closable(it)) {
        Some((last, count)) => booking::book(books, update, &Fact::Close(last, count)),
        None => Ok(()),
    }
}

/// What has to be booked before an update.
pub(crate) fn before(books: &Books<'_>, update: &Update) -> Option<Fact<'static>> {
    if books.head.is_old() {
        return update.head.is_old().then_some(Fact::Convert);
    }
    if books.lacks_index_of_holds() {
        return Some(Fact::IndexHolds);
    }
    let steps = books.new_steps();
    steps
        .first()
        .map(|&(step, log_ms)| Fact::Step(step, log_ms))
}

pub(crate) fn expire_first(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let deadlines = books.table(Part::Deadlines)?;
    let id = deadlines.and_then(first_to_expire).map(|it| it.0.to_vec());
    let id = id.unwrap_or_default();
    match books.field(Part::Holds, &id, Record::read)? {
        Some(Record::Held(hold)) if payments::is_due(books, &hold) => {
            booking::book(books, update, &Fact::Release(&id, Ending::Expired))
        }
        _ => Err(broken(Part::Deadlines, EDITED)),
    }
}
