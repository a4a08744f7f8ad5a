//! Reads a ledger in the format of release 0.7.0, and converts it.
//!
//! Any command could change its keys. So each table has a *mark*, a random number that the head has too,
//! and every call compares them all. Each spelling of an id had a record of its own.

use holdfast_formats::{DecimalBuffer, Element};

use super::books::{Books, DIFFERS, broken};
use super::codec::Reader;
use super::generations::Generation;
use super::head::{Head, JournalEnd};
use super::id::Id;
use super::keys::Part;
use super::record::{Hold, Record};
use super::update::Update;
use crate::error::LedgerError;
use crate::value::ValueRef;

pub(super) const VERSION: u8 = b'1';

/// The field or member that holds a table's mark. No name or id is empty.
const MARK_FIELD: &[u8] = b"";

/// About what an entry of text takes in memory.
const ENTRY_BYTES: u64 = 150;

/// By [`Part::table_index`].
pub(super) type Marks = [i64; Part::TABLES_MAX];

/// Reads what follows the name.
pub(super) fn read_head(head: &mut Head, reader: &mut Reader<'_>) -> Option<()> {
    let forgotten = reader.optional()?.map(|newest_ms| (0, newest_ms));
    head.generations.forgotten.extend(forgotten);
    head.journal = JournalEnd {
        last: reader.entry()?,
        added_count: reader.number()?,
        check: reader.word()?,
        bytes: 0,
    };
    head.clock_ms = i64::MAX;
    let mut marks = Marks::default();
    for table in Part::TABLES {
        let at = table.table_index();
        (marks[at], head.lens[at]) = (reader.signed()?, reader.number()?);
    }
    while !reader.0.is_empty() {
        let (number, stamp) = (reader.number()?, (reader.signed()?, reader.number()?));
        head.add_generation(Generation {
            number,
            started_ms: reader.signed()?,
            changed_ms: reader.signed()?,
            ids_ms: (reader.signed()?, reader.signed()?),
        })?;
        let at = Part::Generation(number).table_index();
        (marks[at], head.lens[at]) = stamp;
    }
    head.marks = Some(Box::new(marks));
    Some(())
}

/// In the deadlines, the mark is a negative score, and so comes first.
pub(super) fn verify_marks(books: &Books<'_>, marks: &Marks) -> Result<(), LedgerError> {
    for part in books.head.tables() {
        let mark = match books.table(part)? {
            Some(ValueRef::SortedSet(set)) => set.score(MARK_FIELD).map(|score| -score as i64),
            Some(ValueRef::Hash(hash)) => hash.get(MARK_FIELD).and_then(Element::as_integer),
            _ => None,
        };
        if mark != Some(marks[part.table_index()]) {
            return Err(broken(part, DIFFERS));
        }
    }
    Ok(())
}

/// Removes the marks, and files each record under the standard spelling of its id. The old entries
/// stay as they are.
pub(super) fn convert(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let mut respelled = Vec::new();
    for part in [Part::Ids, Part::Holds] {
        for (field, _) in books.hash(part)?.iter().flat_map(|it| it.iter()) {
            let buffer = &mut DecimalBuffer::new();
            let spelling = field.to_bytes(buffer);
            if let Some(id) = Id::parse(spelling).ok().filter(|it| !it.is_standard()) {
                respelled.push((id.field().to_vec(), spelling.to_vec()));
            }
        }
    }
    // The order of a table is not part of the data.
    respelled.sort_unstable();
    for spellings in respelled.chunk_by(|one, next| one.0 == next.0) {
        respell(books, update, &spellings[0].1)?;
    }
    for table in books.head.tables() {
        update.remove(table, MARK_FIELD);
    }
    update.head.journal.bytes = books.journal.map_or(0, |it| it.len() * ENTRY_BYTES);
    (update.head.marks, update.head.clock_ms) = (None, books.now.log_ms);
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
            update.put_hold(&id, &Hold { spelling, ..hold });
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
