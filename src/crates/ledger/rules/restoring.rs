//! What a restored ledger takes over from the one that it replaces, so that no id gets a second outcome, no user an old route,
//! and no older entry is lost.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::books::entries::AllEntries;
use crate::books::routes::Routes;
use crate::error::LedgerError;
use crate::format::codec::Reader;
use crate::format::fact::Fact;
use crate::format::generations::Times;
use crate::format::head::Head;
use crate::format::part::Part;
use crate::format::record::Record;
use crate::format::route::Route;
use crate::format::volume::Listed;
use crate::format::{id, spelling};

/// The ranges of ids that only the replaced ledger has forgotten, if that has a head.
#[must_use]
pub fn forgotten_since(restored: &Books<'_>, replaced_head: &[u8]) -> Vec<Times> {
    let head = Head::decode(replaced_head, restored.source.name());
    let mut forgotten = head.unwrap_or_default().generations.forgotten;
    forgotten.retain(|it| !restored.head.generations.forgotten.contains(it));
    forgotten
}

/// Notes one of them.
pub fn forget(books: &Books<'_>, update: &mut Update, times: Times) -> Result<(), LedgerError> {
    booking::book(books, update, &Fact::Forget(times, None))
}

/// What must be revoked, and what must then be allowed, so that the restored books have the `present` routes.
pub fn route_changes<'r>(restored: &'r Routes, present: &'r Routes) -> [Vec<Route<'r>>; 2] {
    let [then, now] = [restored, present].map(|it| BTreeSet::from_iter(it.iter()));
    [&then - &now, &now - &then].map(Vec::from_iter)
}

/// Grants a route, whatever the limits say.
pub fn allow(books: &Books<'_>, update: &mut Update, route: Route<'_>) -> Result<(), LedgerError> {
    booking::book(books, update, &Fact::Allow(route))
}

/// Makes routes bind users, even if the books have never had one.
pub fn require_routes(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let any = Route {
        user: b"*",
        from: b"*",
        to: b"*",
        is_forcing: false,
    };
    match books.has_routes() {
        true => Ok(()),
        false => booking::book(books, update, &Fact::Revoke(any)),
    }
}

/// The volumes of the replaced ledger that have entries from before all those of the restored one, newest first.
/// They were imported from an archive after the restored moment.
///
/// # Errors
/// They do not end where the restored entries begin.
pub fn older_volumes(restored: &Books<'_>, listed: &[Listed]) -> Result<Vec<Listed>, LedgerError> {
    let entries = AllEntries::of(restored)?;
    let (missing_count, first) = (entries.missing_count(), entries.first());
    // The entries of a ledger that was dropped and opened again are later.
    let is_older = |it: &Listed| {
        it.earlier_count < missing_count
            && it.volume.first <= first.unwrap_or(restored.last_entry())
    };
    let older: Vec<_> = listed.iter().rev().copied().filter(is_older).collect();
    let is_adjacent = |it: &Listed| it.earlier_count + it.volume.count == missing_count;
    match older.first().is_none_or(is_adjacent) {
        true => Ok(older),
        false => Err(LedgerError::Conflict(
            "the restore would lose entries that were imported from an archive; choose a moment after the journal's last trim",
        )),
    }
}

/// Lists one of them.
pub fn keep(books: &Books<'_>, update: &mut Update, older: Listed) -> Result<(), LedgerError> {
    let fact = Fact::Prepend(older.volume, older.earlier_count);
    booking::book(books, update, &fact)
}

/// Whether the restored books lack an id, or still have it as a hold although that has ended.
pub fn is_later(restored: &Books<'_>, id: &[u8], has_ended: bool) -> Result<bool, LedgerError> {
    let record = restored.stored_record(&restored.id(id)?)?;
    Ok(record.is_none_or(|it| has_ended && matches!(it, Record::Held(_))))
}

/// The id of a record, in a spelling that is remembered as long as the one that it was sent in.
#[must_use]
pub fn id_of(part: Part, field: Vec<u8>, record: &[u8]) -> Vec<u8> {
    match part {
        Part::Generation(_) if let Ok(uuid) = Uuid::from_slice(&field) => {
            spelling::spell_uuid(uuid).to_vec()
        }
        Part::Holds
            if let Some(Record::Held(hold)) = Reader::whole(record, Record::read)
                && let Some(sent) = hold.spelling =>
        {
            sent.to_vec()
        }
        Part::Ids
            if let Some(uuid) = spelling::standard_uuid(&field)
                && id::time_in(&field).is_some() =>
        {
            uuid.simple().to_string().into_bytes()
        }
        _ => field,
    }
}
