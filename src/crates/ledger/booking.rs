//! Books a fact: works out its entry, and what becomes of the accounts and of its id. The leader,
//! its followers and the doctor all do that here.
//!
//! A fact that fails leaves the update as it was.

mod old_data;
mod parties;
pub(crate) mod update;

use holdfast_formats::rdb::StreamId;

use crate::booking::parties::{FIRST_PAIR, Parties};
use crate::booking::update::Update;
use crate::books::{Books, DIFFERS, MARK_FIELD, broken};
use crate::error::{LedgerError, Reason};
use crate::format::account::Account;
use crate::format::amount::{Amount, Money};
use crate::format::date::Date;
use crate::format::fact::{Derived, Fact};
use crate::format::id::Id;
use crate::format::journal::{Basis, Change, Lifetime, Terms};
use crate::format::notes::Notes;
use crate::format::occasion::Occasion;
use crate::format::order::{Booking, Kind};
use crate::format::part::Part;
use crate::format::record::{Accepted, Call, Ending, OpenHold, Record};
use crate::format::volume::Volume;

pub(crate) fn book(
    books: &Books<'_>,
    update: &mut Update,
    fact: &Fact<'_>,
) -> Result<(), LedgerError> {
    let now = &Occasion {
        user: if fact.is_upkeep() {
            b""
        } else {
            books.now().user
        },
        ..*books.now()
    };
    match *fact {
        Fact::Open {
            account,
            asset,
            decimals,
            overdraft,
        } => {
            let new = Account {
                asset,
                decimals,
                overdraft,
                first_overdraft: overdraft,
                ..Account::default()
            };
            open(books, update, account, &new)?;
        }
        Fact::Set {
            account: name,
            overdraft,
            standing,
        } => {
            let mut account = books.account(name)?.ok_or(LedgerError::NoAccount)?;
            (account.overdraft, account.standing) = (overdraft, standing);
            update.add_entry(&Change::Set(terms_of(name, &account), standing), None, now);
            update.put_account(name, &account);
        }
        Fact::Book(ref booking, ref derived) => {
            let identity = (&books.id(booking.id)?, update.call(booking, now.level));
            return accept(books, update, (booking, derived), identity);
        }
        Fact::Capture(id, amount, date) => capture(books, update, id, amount, date)?,
        Fact::Release(id, ending) => release(books, update, id, ending, now)?,
        Fact::Refuse(id, ref record) => update.put_record(&books.id(id)?, record, now),
        Fact::Forget(times, generation) => update.forget(times, generation),
        Fact::Step(step, log_ms) => {
            step.add_to(&mut update.head.steps);
            update.head.clock_ms = update.head.clock_ms.max(log_ms);
        }
        Fact::Convert => old_data::convert(books, update)?,
        Fact::Close(last, count) => close(books, update, last, count)?,
        Fact::Prepend(volume, missing_count) => update.list(volume, missing_count),
        Fact::Allow(route) => {
            update.add_entry(&Change::Allow(route), None, now);
            update.set(Part::Routes, MARK_FIELD, |_| ());
            update.set(Part::Routes, &route.field(), |it| {
                it.number(route.is_forcing);
            });
        }
        Fact::Revoke(route) => {
            update.add_entry(&Change::Revoke(route), None, now);
            update.set(Part::Routes, MARK_FIELD, |_| ());
            update.remove(Part::Routes, &route.field());
        }
        Fact::Seal(day) => {
            update.add_entry(&Change::Seal(day), None, now);
            update.put_seal(day);
        }
        Fact::IndexHolds => update.index_holds(books)?,
        Fact::Relist(listed) => update.relist(listed),
    }
    update.finish(books, now, |it| fact.write(it))
}

fn open(
    books: &Books<'_>,
    update: &mut Update,
    name: &[u8],
    account: &Account<'_>,
) -> Result<(), LedgerError> {
    if books.account(name)?.is_some() {
        return Err(LedgerError::Conflict("the account exists"));
    }
    if books.decimals(account.asset)?.is_none() {
        update.set(Part::Assets, account.asset, |it| {
            it.number(account.decimals);
        });
    }
    let change = Change::Open(terms_of(name, account), account.decimals);
    update.add_entry(&change, None, books.now());
    update.put_account(name, account);
    Ok(())
}

fn terms_of<'a>(name: &'a [u8], account: &Account<'a>) -> Terms<'a> {
    Terms {
        account: name,
        asset: account.asset,
        overdraft: account.overdraft.map(|units| account.money(units)),
    }
}

/// Books a [`Fact::Book`], for a caller that has its id and its digest already. A leg may be refused.
pub(crate) fn accept(
    books: &Books<'_>,
    update: &mut Update,
    (booking, derived): (&Booking<'_>, &Derived),
    (id, call): (&Id<'_>, Call),
) -> Result<(), LedgerError> {
    let entry = update.entry;
    let identity = (id, Accepted { call, entry });
    match booking.kind {
        Kind::Hold(lifetime_ms) => hold(
            books,
            update,
            booking,
            identity,
            derived.deadline.zip(lifetime_ms),
        )?,
        _ => transfer(books, update, booking, identity, &derived.reversed)?,
    }
    update.finish(books, books.now(), |it| {
        derived.write_fact(booking, Some(id), it);
    })
}

/// How a refusal names a leg.
pub(crate) fn leg_number(at: usize, legs_count: usize) -> u16 {
    u16::try_from(at + 1)
        .ok()
        .filter(|_| legs_count > 1)
        .unwrap_or(0)
}

fn hold(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
    (id, accepted): (&Id<'_>, Accepted),
    expiry: Option<((i64, i64), i64)>,
) -> Result<(), LedgerError> {
    let (mut parties, order) = (Parties::default(), &booking.orders[0]);
    let (pair, units) = parties.admit(books, order, 0, false)?;
    parties.reserve(pair, units);
    parties.check_funds(books)?;
    parties.check_range(pair, 0)?;
    let lifetime = expiry.map(|((_, deadline_ms), ms)| Lifetime {
        deadline_ms,
        lifetime_ms: Some(ms),
    });
    let reservation = parties.reservation(&id.text, pair, units);
    update.add_entry(
        &Change::Hold(reservation, booking.notes, lifetime),
        Some(id),
        books.now(),
    );
    let hold = OpenHold {
        accepted,
        from: order.from,
        to: order.to,
        amount: order.amount,
        last_payment: None,
        deadline_ms: expiry.map(|((log_ms, _), _)| log_ms),
        memo: booking.notes.memo,
        reference: booking.notes.reference,
        spelling: (!id.is_standard()).then_some(&*id.text),
    };
    update.put_hold(id, &hold);
    parties.store(update);
    Ok(())
}

fn transfer(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
    (id, accepted): (&Id<'_>, Accepted),
    reversed: &[Money],
) -> Result<(), LedgerError> {
    let source = match booking.kind {
        Kind::Against(hold) => Some(open_hold(books, hold)?),
        _ => None,
    };
    let mut parties = Parties::default();
    for (at, order) in booking.orders.iter().enumerate() {
        let (leg, hold) = (
            leg_number(at, booking.orders.len()),
            source.as_ref().filter(|_| at == 0),
        );
        let (pair, units) =
            parties.admit(books, order, leg, booking.notes.is_forced || hold.is_some())?;
        match hold {
            Some((_, hold)) if order.amount.0 > hold.amount.0 => {
                return Err(LedgerError::Refused(Reason::Exceeds, leg));
            }
            Some(_) => parties.reserve(pair, -units),
            None => {}
        }
        parties.pay(pair, units, update.entry);
        parties.check_range(pair, leg)?;
    }
    if !booking.notes.is_forced {
        parties.check_funds(books)?;
    }
    let basis = match (&source, &booking.kind) {
        (Some((id, hold)), _) => {
            let amount = Amount(hold.amount.0 - booking.orders[0].amount.0);
            let rest = OpenHold {
                amount,
                last_payment: Some(update.entry),
                ..*hold
            };
            let (left, held) = (books.amount_of(&rest)?, parties.held(FIRST_PAIR));
            match amount {
                Amount::ZERO => end_hold(update, (id, &rest), Ending::UsedUp, books.now()),
                _ => update.put_hold(id, &rest),
            }
            Basis::Hold {
                id: &id.text,
                left,
                held,
            }
        }
        (_, Kind::Reverse(original, amounts)) => {
            note_reversal(books, update, (original, amounts), reversed)?
        }
        _ => Basis::None,
    };
    let payment = parties.payment(&id.text, booking.notes, basis);
    update.add_entry(&Change::Transfer(payment), Some(id), books.now());
    update.put_record(id, &Record::Booked(accepted, None), books.now());
    parties.store(update);
    Ok(())
}

/// Lets the original's record name this entry, unless that record is forgotten.
fn note_reversal<'a>(
    books: &Books<'_>,
    update: &mut Update,
    (original, amounts): (&'a [u8], &[Amount]),
    reversed: &[Money],
) -> Result<Basis<'a>, LedgerError> {
    let money = |(amount, leg): (&Amount, &Money)| {
        Some(Money {
            units: amount.in_units(leg.decimals)?,
            ..*leg
        })
    };
    let amounts = amounts
        .iter()
        .zip(reversed)
        .map(money)
        .collect::<Option<_>>();
    let basis = Basis::Original {
        id: original,
        amounts: amounts.ok_or(LedgerError::TooManyDecimals)?,
        reversed: reversed.to_vec(),
    };
    let id = books.id(original)?;
    if let Some((part, record)) = books.locate(&id)? {
        update.replace_record(part, &id, &record.with_reversal(update.entry));
    }
    Ok(basis)
}

fn capture(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    amount: Amount,
    date: Option<Date>,
) -> Result<(), LedgerError> {
    let ((id, hold), mut parties) = (open_hold(books, id)?, Parties::default());
    let (pair, _) = parties.release(books, &hold)?;
    if amount.0 > hold.amount.0 {
        return Err(LedgerError::MoreThanHeld);
    }
    let units = amount.in_units(parties.payer(pair).decimals);
    parties.pay(
        pair,
        units.ok_or(LedgerError::TooManyDecimals)?,
        update.entry,
    );
    let notes = Notes {
        memo: hold.memo,
        reference: hold.reference,
        date,
        is_forced: false,
    };
    let change = Change::Capture(
        parties.payment(&id.text, notes, Basis::None),
        parties.held(pair),
    );
    update.add_entry(&change, Some(&id), books.now());
    parties.store(update);
    let record = Record::Captured {
        hold: hold.accepted,
        entry: update.entry,
        amount,
        is_whole: amount == hold.amount,
        date,
        reversal: None,
    };
    update.remove_hold(&id, &hold);
    update.put_record(&id, &record, books.now());
    Ok(())
}

fn release(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    ending: Ending,
    now: &Occasion<'_>,
) -> Result<(), LedgerError> {
    let ((id, hold), mut parties) = (open_hold(books, id)?, Parties::default());
    let (pair, units) = parties.release(books, &hold)?;
    let reservation = parties.reservation(&id.text, pair, units);
    let change = match ending {
        Ending::Voided => Change::Void(reservation),
        Ending::Expired => Change::Expire(reservation),
        Ending::UsedUp | Ending::Released => Change::Release(reservation),
    };
    update.add_entry(&change, Some(&id), now);
    parties.store(update);
    end_hold(update, (&id, &hold), ending, now);
    Ok(())
}

fn end_hold(
    update: &mut Update,
    (id, hold): (&Id<'_>, &OpenHold<'_>),
    ending: Ending,
    now: &Occasion<'_>,
) {
    let record = Record::Released {
        hold: hold.accepted,
        entry: update.entry,
        ending,
        has_paid: hold.last_payment.is_some(),
    };
    update.remove_hold(id, hold);
    update.put_record(id, &record, now);
}

/// An open hold, and its id as the hold has spelled it.
fn open_hold<'a>(books: &Books<'a>, id: &'a [u8]) -> Result<(Id<'a>, OpenHold<'a>), LedgerError> {
    let id = books.id(id)?;
    match books.field(Part::Holds, id.field(), Record::read)? {
        Some(Record::Held(hold)) => Ok((id.respelled(hold.spelling), hold)),
        _ => Err(LedgerError::NoHold),
    }
}

/// Moves so many entries, up to the `last`, into a volume.
fn close(
    books: &Books<'_>,
    update: &mut Update,
    last: StreamId,
    count: u64,
) -> Result<(), LedgerError> {
    let journal = books.journal.ok_or(LedgerError::NoLedger)?;
    let is_last = count.checked_sub(1).and_then(|at| journal.id_at(at)) == Some(last);
    let ends = journal
        .id_at(0)
        .zip(journal.entry(last))
        .filter(|_| is_last);
    let (first, entry) = ends.ok_or_else(|| broken(Part::Journal, DIFFERS))?;
    let check = entry.check();
    let (bytes, len) = (&mut update.head.journal.bytes, journal.entries_count());
    *bytes -= (u128::from(*bytes) * u128::from(count) / u128::from(len)) as u64;
    update.close(
        Volume {
            first,
            last,
            count,
            check,
        },
        journal.end().1.saturating_sub(len),
    );
    Ok(())
}
