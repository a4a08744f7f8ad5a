//! The rules of transfers and holds.
//!
//! An entry id, VOID's success and a refusal are final: each leaves a record, from which a repeat
//! gets the same reply. Any other error records nothing.

use holdfast_formats::rdb::StreamId;

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::books::entries::AllEntries;
use crate::books::lookup;
use crate::error::{LedgerError, Reason};
use crate::format::amount::Amount;
use crate::format::date::Date;
use crate::format::fact::{Derived, Fact};
use crate::format::id::Id;
use crate::format::journal::Change;
use crate::format::notes::Notes;
use crate::format::order::{Booking, Kind, Order};
use crate::format::record::{Call, Ending, OpenHold, Record};
use crate::format::spelling;
use crate::rules::{controls, reversals};

/// The latest deadline, which is exact as a score.
const DEADLINE_MS_MAX: i64 = 1 << 48;

/// Books a transfer, a hold or a reversal, and returns the id of its entry.
pub fn book(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
) -> Result<StreamId, LedgerError> {
    books.check_exists()?;
    let (id, record) = books.record(booking.id)?;
    if let Some(record) = record {
        return record.repeat(booking);
    }
    check_new(books, booking)?;
    let call = update.call(booking, books.now().level);
    let (reason, leg) = match accept(books, update, booking, (&id, call)) {
        Err(LedgerError::Refused(reason, leg)) => (reason, leg),
        accepted => return accepted.map(|()| update.entry),
    };
    if matches!(reason, Reason::NoFunds | Reason::Overflow) && may_meet_overdue(books, booking)? {
        return Err(LedgerError::Overdue);
    }
    let record = Record::Refused { call, reason, leg };
    booking::book(books, update, &Fact::Refuse(booking.id, record))?;
    Err(LedgerError::Refused(reason, leg))
}

fn accept(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
    identity: (&Id<'_>, Call),
) -> Result<(), LedgerError> {
    let mut derived = Derived::default();
    match &booking.kind {
        Kind::Reverse(original, amounts) => {
            return reversals::accept(books, update, booking, (original, amounts), identity);
        }
        Kind::Against(hold) => {
            let hold = check_source(books, hold, &booking.orders[0])?;
            let filed = Booking {
                id: booking.id,
                orders: booking.orders.iter().copied().collect(),
                notes: booking.notes,
                kind: Kind::Against(&hold.text),
            };
            return booking::accept(books, update, (&filed, &derived), identity);
        }
        Kind::Hold(Some(lifetime_ms)) => derived.deadline = Some(deadline_in(books, *lifetime_ms)?),
        Kind::Hold(None) | Kind::Transfer => {}
    }
    booking::accept(books, update, (booking, &derived), identity)
}

/// Checks that the hold of AGAINST is open, and is between the accounts of a leg. Returns its id as it is filed.
pub fn check_source<'t>(
    books: &Books<'_>,
    id: &'t [u8],
    leg: &Order<'_>,
) -> Result<Id<'t>, LedgerError> {
    let check_parties = |from: &[u8], to: &[u8]| {
        ((from, to) == (leg.from, leg.to)).ok_or(LedgerError::OtherParties)
    };
    let (id, record) = books.known_record(id)?;
    let (hold, reason) = match record {
        Some(Record::Held(hold)) if is_due(books, &hold) => {
            // The call is decided again after the expiry, and then needs this entry.
            drop(AllEntries::of(books)?.entry(hold.accepted.entry));
            return Err(LedgerError::Overdue);
        }
        Some(Record::Held(hold)) => return check_parties(hold.from, hold.to).map(|()| id),
        Some(Record::Captured { hold, .. }) => (hold, Reason::Spent),
        Some(Record::Released { hold, ending, .. }) => (hold, ending.reason()),
        _ => return Err(LedgerError::NoHold),
    };
    lookup::read(&AllEntries::of(books)?.entry(hold.entry)?, |it| {
        match it.change {
            Change::Hold(hold, ..) => Some(check_parties(hold.from, hold.to)),
            _ => None,
        }
    })??;
    Err(LedgerError::Refused(reason, 0))
}

/// Checks what only a call with a new id must obey.
fn check_new(books: &Books<'_>, booking: &Booking<'_>) -> Result<(), LedgerError> {
    books.check_name("id", booking.id)?;
    if booking.orders.len() > books.limits().legs_max {
        return Err(LedgerError::Exceeds("transfer", "legs"));
    }
    if booking.notes.reference.len() > books.limits().name_bytes_max {
        return Err(LedgerError::Exceeds("reference", "name-bytes"));
    }
    if spelling::is_padded_value(booking.notes.reference) {
        return Err(LedgerError::Padded("reference"));
    }
    if booking.notes.memo.len() > books.limits().memo_bytes_max {
        return Err(LedgerError::Exceeds("memo", "memo-bytes"));
    }
    // The legs of a reversal are checked once they are known.
    let legs = booking.orders.iter().map(|it| (it.from, it.to));
    controls::check(books, legs, &booking.notes)?;
    books.check_memory()
}

fn deadline_in(books: &Books<'_>, lifetime_ms: i64) -> Result<(i64, i64), LedgerError> {
    let deadline = books.source.deadline_in(lifetime_ms);
    deadline
        .filter(|it| it.0 <= DEADLINE_MS_MAX)
        .ok_or(LedgerError::InvalidLifetime)
}

/// Whether an account of the call may have a hold that should have expired.
fn may_meet_overdue(books: &Books<'_>, booking: &Booking<'_>) -> Result<bool, LedgerError> {
    for order in booking.orders.iter().filter(|_| books.has_overdue_hold()) {
        if books.account(order.from)?.is_some_and(|it| it.held > 0)
            || books.account(order.to)?.is_some_and(|it| it.incoming > 0)
        {
            return Ok(true);
        }
    }
    // Those of a reversal are not known here.
    Ok(booking.orders.is_empty() && books.has_overdue_hold())
}

/// Pays `wanted` of a hold, or all of it, and releases the rest. Returns the id of the entry.
/// A capture of 0 is content with any ending that is no capture, and returns the entry of that.
pub fn capture(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    wanted: Option<Amount>,
    date: Option<Date>,
) -> Result<StreamId, LedgerError> {
    books.check_exists()?;
    let refused = |reason, leg| Err(LedgerError::Refused(reason, leg));
    let date = date.filter(|_| wanted != Some(Amount::ZERO));
    let repeat = |entry, amount, is_whole, dated| {
        if !wanted.map_or(is_whole, |it| it == amount) {
            return Err(LedgerError::Conflict(
                "the hold was captured with another amount",
            ));
        }
        let conflict = LedgerError::Conflict("the hold was captured with another date");
        (date == dated).then_some(entry).ok_or(conflict)
    };
    let ended = |entry, ending: Ending| match wanted {
        Some(Amount::ZERO) => Ok(entry),
        _ => refused(ending.reason(), 0),
    };
    let (id, record) = books.record(id)?;
    let id = &*id.text;
    match record {
        None | Some(Record::Booked(..)) => Err(LedgerError::NoHold),
        Some(Record::Held(hold)) if is_due(books, &hold) => {
            release(books, update, id, &hold)?;
            ended(update.entry, Ending::Expired)
        }
        Some(Record::Held(hold)) => {
            let notes = Notes {
                date,
                ..Notes::default()
            };
            controls::check(books, [(hold.from, hold.to)], &notes)?;
            let fact = match wanted.unwrap_or(hold.amount) {
                Amount::ZERO => Fact::Release(id, Ending::Released),
                amount => Fact::Capture(id, amount, date),
            };
            booking::book(books, update, &fact).map(|()| update.entry)
        }
        Some(Record::Captured {
            entry,
            amount,
            is_whole,
            date,
            ..
        }) => repeat(entry, amount, is_whole, date),
        Some(Record::Released {
            entry,
            ending: Ending::Released,
            ..
        }) => repeat(entry, Amount::ZERO, false, None),
        Some(Record::Released { entry, ending, .. }) => ended(entry, ending),
        Some(Record::Refused { reason, leg, .. }) => refused(reason, leg),
        Some(Record::Voided) => refused(Reason::Voided, 0),
    }
}

/// Makes sure that an id has moved no money, and never will.
pub fn void(books: &Books<'_>, update: &mut Update, id: &[u8]) -> Result<(), LedgerError> {
    books.check_exists()?;
    let (id, record) = books.record(id)?;
    let id = &*id.text;
    match record {
        None => {
            books.check_name("id", id)?;
            books.check_memory()?;
            booking::book(books, update, &Fact::Refuse(id, Record::Voided))
        }
        Some(Record::Held(hold)) if hold.last_payment.is_none() => {
            if !is_due(books, &hold) {
                controls::check(books, [(hold.from, hold.to)], &Notes::default())?;
            }
            release(books, update, id, &hold)
        }
        Some(Record::Booked(..) | Record::Captured { .. }) => {
            Err(LedgerError::Conflict("this id has moved money"))
        }
        Some(Record::Held(_) | Record::Released { has_paid: true, .. }) => {
            Err(LedgerError::Conflict(
                "a transfer was paid against this hold; a capture of 0 releases the rest",
            ))
        }
        Some(Record::Released { .. } | Record::Refused { .. } | Record::Voided) => Ok(()),
    }
}

/// Like [`void`], for an id that must not pay whatever the limits and the clock say. Returns whether that has
/// changed anything.
pub fn bar(books: &Books<'_>, update: &mut Update, id: &[u8]) -> Result<bool, LedgerError> {
    books.check_exists()?;
    match books.stored_record(&books.id(id)?)? {
        None => booking::book(books, update, &Fact::Refuse(id, Record::Voided))?,
        Some(Record::Held(hold)) => release(books, update, id, &hold)?,
        Some(_) => {}
    }
    Ok(!update.is_empty())
}

pub(crate) fn is_due(books: &Books<'_>, hold: &OpenHold<'_>) -> bool {
    hold.deadline_ms
        .is_some_and(|at_ms| at_ms <= books.now().log_ms)
}

/// Ends a hold without a payment: as expired if it is due, and otherwise as voided.
fn release(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    hold: &OpenHold<'_>,
) -> Result<(), LedgerError> {
    let ending = match is_due(books, hold) {
        true => Ending::Expired,
        false => Ending::Voided,
    };
    booking::book(books, update, &Fact::Release(id, ending))
}
