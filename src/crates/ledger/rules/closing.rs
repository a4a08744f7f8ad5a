//! The changes of a list of volumes that come from outside: those of an archive, and gaps.

use holdfast_formats::rdb::StreamId;

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::books::entries::AllEntries;
use crate::error::LedgerError;
use crate::format::fact::Fact;
use crate::format::volume::{Listed, Volume};

/// Puts a volume before the oldest entry, which the caller expects to be `next`, or none.
pub fn prepend(
    books: &Books<'_>,
    update: &mut Update,
    volume: Volume,
    next: Option<StreamId>,
) -> Result<(), LedgerError> {
    let entries = AllEntries::of(books)?;
    let end = books.head.journal;
    let is_adjacent = next.map_or((volume.last, volume.check) == (end.last, end.check), |it| {
        volume.last < it
    });
    match entries.missing_count().checked_sub(volume.count) {
        Some(count) if is_adjacent && entries.first() == next => {
            booking::book(books, update, &Fact::Prepend(volume, count))
        }
        _ => Err(LedgerError::Conflict(
            "the volume does not end where the ledger's entries begin",
        )),
    }
}

/// Writes off a volume that the ledger lists, or takes back a gap.
pub fn toggle(books: &Books<'_>, update: &mut Update, listed: Listed) -> Result<(), LedgerError> {
    books.check_exists()?;
    booking::book(books, update, &Fact::Relist(listed.toggled()))
}
