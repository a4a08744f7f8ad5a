//! Converts a ledger in the format of release 0.7.0.
//!
//! Any command could change its keys. So each table has a *mark*, a random number that the head has too,
//! and every call compares them all. Each spelling of an id had a record of its own.

use crate::booking::update::Update;
use crate::books::{Books, MARK_FIELD};
use crate::error::LedgerError;
use crate::format::id::Id;
use crate::format::part::Part;
use crate::format::record::{OpenHold, Record};

/// About what an entry of text takes in memory.
const ENTRY_BYTES: u64 = 150;

/// Removes the marks, and files each record under the standard spelling of its id. The old entries
/// stay as they are.
pub(crate) fn convert(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let mut respelled = Vec::new();
    for part in [Part::Ids, Part::Holds] {
        books.for_each_field(part, &mut |spelling| {
            if let Some(id) = Id::parse(spelling).ok().filter(|it| !it.is_standard()) {
                respelled.push((id.field().to_vec(), spelling.to_vec()));
            }
        })?;
    }
    // The order of a table is not part of the data.
    respelled.sort_unstable();
    for spellings in respelled.chunk_by(|one, next| one.0 == next.0) {
        respell(books, update, &spellings[0].1)?;
    }
    for table in books.head.tables() {
        update.remove(table, MARK_FIELD);
    }
    update.head.journal.bytes = books
        .journal
        .map_or(0, |it| it.entries_count() * ENTRY_BYTES);
    (update.head.marks, update.head.clock_ms) = (None, books.now().log_ms);
    Ok(())
}

/// Where two spellings have records, one stays under its own, so that each keeps its answer.
fn respell(books: &Books<'_>, update: &mut Update, spelling: &[u8]) -> Result<(), LedgerError> {
    let id = Id::parse(spelling)?;
    let exact = id.clone().exact();
    let Some(record) = books.stored_record(&exact)? else {
        return Ok(());
    };
    match (books.stored_record(&id)?, record) {
        (None, Record::Held(hold)) => {
            update.remove_hold(&exact, &hold);
            let spelling = Some(spelling);
            update.put_hold(&id, &OpenHold { spelling, ..hold });
        }
        (None, record) => {
            update.remove(Part::Ids, spelling);
            update.keep_record(&id, &record);
        }
        // The record of the standard spelling may be forgotten. A third spelling must not pay then.
        (Some(_), record) if books.field(Part::Ids, id.field(), Record::read)?.is_none() => {
            match record {
                Record::Held(hold) => update.keep_record(&id, &Record::Booked(hold.accepted, None)),
                record => update.keep_record(&id, &record),
            }
        }
        (Some(_), _) => {}
    }
    Ok(())
}
