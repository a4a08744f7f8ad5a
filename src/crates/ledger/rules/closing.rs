//! How entries get into volumes: the leader closes the oldest ones of a journal, and the doctor adds those of an archive.

use holdfast_formats::rdb::StreamId;

use super::booking;
use super::books::{Books, DIFFERS, broken};
use super::fact::Fact;
use super::guard::ARCHIVER_GROUP;
use super::history::History;
use super::journal::Stored;
use super::keys::Part;
use super::update::Update;
use super::volume::Volume;
use crate::error::LedgerError;
use crate::values::stream::{Group, StreamValue};

/// The most that one volume takes of a journal. It travels in one command.
const VOLUME_BYTES_MAX: u64 = 32 << 20;

/// The fact that closes half of what a journal may hold, if it holds more and its consumers allow that.
pub(super) fn due(books: &Books<'_>) -> Option<Fact<'static>> {
    let (journal, bytes) = (books.journal?, books.head.journal.bytes);
    let limit_bytes = Some(books.limits().journal_bytes).filter(|&it| it <= bytes)?;
    let share = u128::from((limit_bytes / 2).min(VOLUME_BYTES_MAX));
    let count = (u128::from(journal.len()) * share / u128::from(bytes)).max(1) as u64;
    let held_from = first_unacknowledged(journal).map_or(StreamId::MAX, |it| it.1);
    // The last entry stays, and shows a waiting command that its findings are of this ledger.
    let last = journal.id_at(count - 1)?;
    (last < held_from.min(journal.last_id())).then_some(Fact::Close(last, count))
}

/// The consumer group that is furthest behind, and the id from which it may need entries.
pub(super) fn first_unacknowledged(journal: &StreamValue) -> Option<(&[u8], StreamId)> {
    let needs_from = |group: &Group| {
        let unread = group.last_id.next().unwrap_or(StreamId::MAX);
        group
            .next_pending(StreamId::MIN)
            .map_or(unread, |it| it.min(unread))
    };
    let groups = journal
        .groups()
        .filter(|it| it.0 != ARCHIVER_GROUP.as_bytes());
    groups
        .map(|(name, group)| (name, needs_from(group)))
        .min_by_key(|it| it.1)
}

/// Books a [`Fact::Close`].
pub(super) fn close(
    books: &Books<'_>,
    update: &mut Update,
    last: StreamId,
    count: u64,
) -> Result<(), LedgerError> {
    let journal = books.journal.ok_or(LedgerError::NoLedger)?;
    let entry = journal
        .get(last)
        .filter(|_| count.checked_sub(1).and_then(|at| journal.id_at(at)) == Some(last));
    let volume = Volume {
        first: journal.first_id(),
        last,
        count,
        check: Stored::of(&entry.ok_or_else(|| broken(Part::Journal, DIFFERS))?).check(),
    };
    let bytes = &mut update.head.journal.bytes;
    *bytes -= (u128::from(*bytes) * u128::from(count) / u128::from(journal.len())) as u64;
    update.close(
        volume,
        journal.entries_added().saturating_sub(journal.len()),
    );
    Ok(())
}

/// Puts a volume before the oldest entry, which the caller expects to be `next`, or none.
pub(crate) fn prepend(
    books: &Books<'_>,
    update: &mut Update,
    volume: Volume,
    next: Option<StreamId>,
) -> Result<(), LedgerError> {
    let history = History::of(books)?;
    let end = books.head.journal;
    let is_adjacent = next.map_or((volume.last, volume.check) == (end.last, end.check), |it| {
        volume.last < it
    });
    match history.missing_count().checked_sub(volume.count) {
        Some(count) if is_adjacent && history.first() == next => {
            booking::book(books, update, &Fact::Prepend(volume, count))
        }
        _ => Err(LedgerError::Conflict(
            "the volume does not end where the ledger's entries begin",
        )),
    }
}
