//! The rules of LEDGER.REVERSE.
//!
//! Invariant: the reversals of a leg never exceed it. Each has the sums so far in its entry, and the original's
//! record names the last one. Once that record is forgotten, a search finds it.

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::books::lookup::{self, Entries};
use crate::error::{LedgerError, Reason};
use crate::format::amount::{Amount, Money};
use crate::format::fact::Derived;
use crate::format::id::Id;
use crate::format::journal::{Basis, Leg, Payment};
use crate::format::notes::Notes;
use crate::format::order::{Booking, Kind, Order, Orders};
use crate::format::record::{Call, Record};
use crate::rules::controls;

/// Books a reversal whose id is new. It may be refused.
pub(crate) fn accept(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
    (original, amounts): (&[u8], &[Amount]),
    identity: (&Id<'_>, Call),
) -> Result<(), LedgerError> {
    let entries = entries_of(books, original)?;
    let accept = |payment: &Payment<'_>| {
        check_form(payment, amounts)?;
        let goes_back = |at: usize, leg: &Leg<'_>| match amounts.get(at) {
            Some(&amount) => amount != Amount::ZERO,
            None => entries.reversed.get(at) != Some(&leg.amount),
        };
        let legs = payment
            .legs
            .iter()
            .enumerate()
            .filter(|it| goes_back(it.0, it.1));
        let legs = legs.map(|(_, leg)| (leg.to.account, leg.from.account));
        controls::check(books, legs, &booking.notes)?;
        let (orders, reversed) = legs_of(payment, &entries.reversed, amounts)?;
        let whole = Booking {
            id: booking.id,
            orders,
            notes: Notes {
                reference: payment.notes.reference,
                ..booking.notes
            },
            kind: Kind::Reverse(payment.id, amounts.to_vec()),
        };
        let derived = Derived {
            reversed,
            deadline: None,
        };
        booking::accept(books, update, (&whole, &derived), identity)
    };
    lookup::read(&entries.last, |it| it.change.payment().map(accept))?
}

/// The entries of an id that has paid.
pub fn entries_of<'a>(books: &Books<'a>, original: &[u8]) -> Result<Entries<'a>, LedgerError> {
    let paid = |id: &[u8]| match books.known_record(id)?.1 {
        Some(record @ (Record::Booked(..) | Record::Captured { .. })) => {
            books.entries(&record)?.ok_or(LedgerError::NoPayment)
        }
        _ => Err(LedgerError::NoPayment),
    };
    let entries = paid(original)?;
    // A payment of release 0.7.0 may have a record in two spellings. Only that of its entry learns of reversals.
    let spelling = lookup::read(&entries.last, |it| it.change.id().map(<[u8]>::to_vec))?;
    match spelling == original {
        true => Ok(entries),
        false => paid(&spelling),
    }
}

fn check_form(original: &Payment<'_>, amounts: &[Amount]) -> Result<(), LedgerError> {
    if matches!(original.basis, Basis::Original { .. }) {
        return Err(LedgerError::ReversedTwice);
    }
    if !amounts.is_empty() && amounts.len() != original.legs.len() {
        return Err(LedgerError::AmountsCount(original.legs.len()));
    }
    Ok(())
}

/// The legs of the reversal, and what will have gone back of each leg of the original.
fn legs_of<'a>(
    original: &'a Payment<'_>,
    reversed: &[Money],
    amounts: &[Amount],
) -> Result<(Orders<'a>, Vec<Money>), LedgerError> {
    let (mut orders, mut sums) = (Orders::new(), Vec::new());
    for (at, leg) in original.legs.iter().enumerate() {
        let refused =
            |reason| LedgerError::Refused(reason, booking::leg_number(at, original.legs.len()));
        let before = reversed.get(at).map_or(0, |it| it.units);
        let money = |units| Money {
            units,
            ..leg.amount
        };
        let left = Amount::of(money(leg.amount.units - before)).ok_or_else(lookup::edited)?;
        let amount = amounts.get(at).copied().unwrap_or(left);
        if amount.0 > left.0 {
            return Err(refused(Reason::Exceeds));
        }
        let units = amount.in_units(leg.amount.decimals);
        sums.push(money(
            before + units.ok_or_else(|| refused(Reason::Decimals))?,
        ));
        let (from, to) = (leg.to.account, leg.from.account);
        orders.extend((amount != Amount::ZERO).then_some(Order { from, to, amount }));
    }
    orders.reverse();
    match orders.is_empty() {
        true => Err(LedgerError::Refused(Reason::Exceeds, 0)),
        false => Ok((orders, sums)),
    }
}
