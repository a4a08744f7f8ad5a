//! Books a fact: works out its entry, and what becomes of the accounts and of its id. The leader,
//! its followers and the doctor all do that here.
//!
//! A fact that fails leaves the update as it was.

use super::account::Account;
use super::amount::Amount;
use super::books::Books;
use super::fact::{Booking, Fact, Kind, Occasion};
use super::id::Id;
use super::journal::{Change, Terms};
use super::keys::Part;
use super::old_data;
use super::parties::Parties;
use super::record::{Accepted, Call, Hold, Record};
use super::update::Update;
use crate::error::{LedgerError, Reason};

pub(super) fn book(
    books: &Books<'_>,
    update: &mut Update,
    fact: &Fact<'_>,
) -> Result<(), LedgerError> {
    let now = &Occasion {
        user: if fact.is_upkeep() {
            b""
        } else {
            books.now.user
        },
        ..books.now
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
            is_frozen,
        } => {
            let mut account = books.account(name)?.ok_or(LedgerError::NoAccount)?;
            (account.overdraft, account.is_frozen) = (overdraft, is_frozen);
            update.add_entry(&Change::Set(terms_of(name, &account), is_frozen), now);
            update.put_account(name, &account);
        }
        Fact::Book(ref booking, deadline) => {
            let identity = (&books.id(booking.id)?, booking.call());
            return accept(books, update, booking, identity, deadline);
        }
        Fact::Capture(id, amount) => capture(books, update, id, amount)?,
        Fact::Release(id, reason) => release(books, update, id, reason, now)?,
        Fact::Refuse(id, ref record) => update.put_record(&books.id(id)?, record, now),
        Fact::Forget(times, generation) => update.forget(times, generation),
        Fact::Step(step, log_ms) => {
            step.add_to(&mut update.head.steps);
            update.head.clock_ms = update.head.clock_ms.max(log_ms);
        }
        Fact::Convert => old_data::convert(books, update)?,
    }
    update.finish(books, fact, now)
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
    update.add_entry(&change, &books.now);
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
pub(super) fn accept(
    books: &Books<'_>,
    update: &mut Update,
    booking: &Booking<'_>,
    (id, call): (&Id<'_>, Call),
    deadline: Option<(i64, i64)>,
) -> Result<(), LedgerError> {
    let (mut parties, entry) = (Parties::default(), update.entry);
    let accepted = Accepted { call, entry };
    if let Kind::Hold { .. } = booking.kind {
        let order = &booking.orders[0];
        let (pair, units) = parties.admit(books, order, 0)?;
        parties.reserve(pair, units);
        parties.check_range(pair, 0)?;
        let reservation = parties.reservation(&id.text, pair, units);
        let change = Change::Hold(reservation, booking.memo, deadline.map(|it| it.1));
        update.add_entry(&change, &books.now);
        let hold = Hold {
            accepted,
            from: order.from,
            to: order.to,
            amount: order.amount,
            deadline_ms: deadline.map(|it| it.0),
            memo: booking.memo,
            spelling: (!id.is_standard()).then_some(&*id.text),
        };
        update.put_hold(id, &hold);
    } else {
        for (order, number) in booking.orders.iter().zip(1..=u16::MAX) {
            let leg = if booking.orders.len() > 1 { number } else { 0 };
            let (pair, units) = parties.admit(books, order, leg)?;
            parties.pay(pair, units, entry);
            parties.check_range(pair, leg)?;
        }
        let payment = parties.payment(&id.text, booking.memo);
        update.add_entry(&Change::Transfer(payment), &books.now);
        update.put_record(id, &Record::Booked(accepted), &books.now);
    }
    parties.store(update);
    update.finish(books, &Fact::Book(*booking, deadline), &books.now)
}

fn capture(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    amount: Amount,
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
    let change = Change::Capture(parties.payment(&id.text, hold.memo), parties.held(pair));
    update.add_entry(&change, &books.now);
    parties.store(update);
    let record = Record::Captured {
        hold: hold.accepted,
        entry: update.entry,
        amount,
        is_whole: amount == hold.amount,
    };
    update.remove_hold(&id, &hold);
    update.put_record(&id, &record, &books.now);
    Ok(())
}

fn release(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    reason: Reason,
    now: &Occasion<'_>,
) -> Result<(), LedgerError> {
    let ((id, hold), mut parties) = (open_hold(books, id)?, Parties::default());
    let (pair, units) = parties.release(books, &hold)?;
    let reservation = parties.reservation(&id.text, pair, units);
    let change = match reason {
        Reason::Expired => Change::Expire(reservation),
        _ => Change::Void(reservation),
    };
    update.add_entry(&change, now);
    parties.store(update);
    let record = Record::Released {
        hold: hold.accepted,
        entry: update.entry,
        reason,
    };
    update.remove_hold(&id, &hold);
    update.put_record(&id, &record, now);
    Ok(())
}

/// An open hold, and its id as the hold has spelled it.
fn open_hold<'a>(books: &Books<'a>, id: &'a [u8]) -> Result<(Id<'a>, Hold<'a>), LedgerError> {
    let id = books.id(id)?;
    match books.field(Part::Holds, id.field(), Record::read)? {
        Some(Record::Held(hold)) => Ok((id.respelled(hold.spelling), hold)),
        _ => Err(LedgerError::NoHold),
    }
}
