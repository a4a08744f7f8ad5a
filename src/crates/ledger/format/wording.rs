//! A logged fact in words, for the doctor. They resemble the call that has caused it.

use crate::error::Reason;
use crate::format::amount::{Amount, DECIMALS_MAX, Money};
use crate::format::codec::Reader;
use crate::format::fact::Fact;
use crate::format::occasion::Occasion;
use crate::format::order::{Booking, Kind};
use crate::format::record::{Ending, Record};

/// The words for the last argument of [`crate::EFFECT`]. `None` if it is malformed.
///
/// The id follows TRANSFER, HOLD, REVERSE, CAPTURE, VOID, EXPIRE and REFUSE. The last also stands for a VOID of an unknown id.
#[must_use]
pub fn words_of_fact(bytes: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (reader, id) = (&mut Reader(bytes), &mut [0; _]);
    let now = Occasion::read(reader)?;
    let mut words = Vec::new();
    let mut add = |more: &[&[u8]]| words.extend(more.iter().map(|it| it.to_vec()));
    match Fact::read(reader, id)? {
        Fact::Open {
            account,
            asset,
            decimals,
            overdraft,
        } => {
            let limit = overdraft.map(|units| Money { units, decimals }.text());
            let limit = limit.as_deref().unwrap_or(b"UNLIMITED");
            add(&[b"OPEN", account, asset, b"OVERDRAFT", limit]);
        }
        Fact::Set {
            account,
            overdraft,
            standing,
        } => {
            // The fact does not have the decimals of the asset.
            let units = overdraft.map_or_else(|| "UNLIMITED".to_owned(), |it| it.to_string());
            add(&[b"SET", account, b"OVERDRAFT-UNITS", units.as_bytes()]);
            add(&[b"FROZEN", if standing.is_frozen { b"YES" } else { b"NO" }]);
            if standing.is_closed {
                add(&[b"CLOSED", b"YES"]);
            }
        }
        Fact::Book(booking, _) => add_booking(&booking, &mut add),
        Fact::Capture(id, amount, date) => {
            add(&[b"CAPTURE", id, &text_of(amount)]);
            date.inspect(|it| add(&[b"DATE", it.to_string().as_bytes()]));
        }
        Fact::Allow(route) => {
            add(&[b"ALLOW", route.user, route.from, route.to]);
            if route.is_forcing {
                add(&[b"FORCE"]);
            }
        }
        Fact::Revoke(route) => add(&[b"REVOKE", route.user, route.from, route.to]),
        Fact::Seal(day) => add(&[b"SEAL", day.to_string().as_bytes()]),
        Fact::IndexHolds => add(&[b"INDEX-HOLDS"]),
        Fact::Release(id, Ending::Expired) => add(&[b"EXPIRE", id]),
        Fact::Release(id, Ending::Voided) => add(&[b"VOID", id]),
        Fact::Release(id, _) => add(&[b"CAPTURE", id, b"0"]),
        Fact::Refuse(id, Record::Refused { reason, .. }) => {
            add(&[b"REFUSE", id, reason.word().as_bytes()]);
        }
        Fact::Refuse(id, _) => add(&[b"REFUSE", id, Reason::Voided.word().as_bytes()]),
        Fact::Forget(..) => add(&[b"FORGET-OLD-IDS"]),
        Fact::Step(..) => add(&[b"CLOCK-STEP"]),
        Fact::Convert => add(&[b"CONVERT"]),
        Fact::Close(last, _) => add(&[b"CLOSE-VOLUME", last.to_string().as_bytes()]),
        Fact::Prepend(volume, _) => add(&[b"ADD-VOLUME", volume.name().to_string().as_bytes()]),
        Fact::Relist(it) => {
            let verb = if it.is_gap { "WRITEOFF" } else { "TAKE-BACK" };
            add(&[verb.as_bytes(), it.volume.name().to_string().as_bytes()]);
        }
    }
    if !now.user.is_empty() {
        add(&[b"USER", now.user]);
    }
    Some(words)
}

fn add_booking(booking: &Booking<'_>, add: &mut dyn FnMut(&[&[u8]])) {
    match booking.kind {
        Kind::Transfer | Kind::Against(_) => add(&[b"TRANSFER", booking.id]),
        Kind::Hold(_) => add(&[b"HOLD", booking.id]),
        Kind::Reverse(original, _) => add(&[b"REVERSE", booking.id, original]),
    }
    for (index, order) in booking.orders.iter().enumerate() {
        if index > 0 {
            add(&[b"AND"]);
        }
        add(&[order.from, order.to, &text_of(order.amount)]);
    }
    match booking.kind {
        Kind::Hold(Some(ms)) => add(&[b"PX", ms.to_string().as_bytes()]),
        Kind::Against(hold) => add(&[b"AGAINST", hold]),
        _ => {}
    }
    let notes = booking.notes;
    let date = notes.date.map(|it| it.to_string()).unwrap_or_default();
    for (name, value) in [
        ("MEMO", notes.memo),
        ("REF", notes.reference),
        ("DATE", date.as_bytes()),
    ] {
        if !value.is_empty() {
            add(&[name.as_bytes(), value]);
        }
    }
    if notes.is_forced {
        add(&[b"FORCE"]);
    }
}

/// With as few decimals as it needs.
fn text_of(Amount(mut units): Amount) -> Vec<u8> {
    let mut decimals = DECIMALS_MAX;
    while decimals > 0 && units % 10 == 0 {
        (units, decimals) = (units / 10, decimals - 1);
    }
    Money { units, decimals }.text().to_vec()
}
