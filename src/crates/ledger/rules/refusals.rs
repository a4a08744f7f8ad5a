//! What stays of a refusal after a rollback.
//!
//! Invariant: a rollback changes nothing, except that an unused id whose own call was refused is recorded as such,
//! and that a hold which was due expires. Any other refusal stays final only if the books still give it.

use crate::booking;
use crate::booking::update::Update;
use crate::books::Books;
use crate::error::{LedgerError, Reason};
use crate::format::codec::{Reader, Writer};
use crate::format::fact::Fact;
use crate::format::occasion::Level;
use crate::format::order::Booking;
use crate::format::record::{Ending, Record};
use crate::rules::payments;

/// The encoded record of a refused call, for [`ask_again`].
#[must_use]
pub fn record_of(booking: &Booking<'_>, level: Level, reason: Reason, leg: u16) -> Vec<u8> {
    let mut record = Writer::default();
    let call = booking.call(level, &mut record);
    Record::Refused { call, reason, leg }.write(&mut record);
    record.0
}

/// Fails with the refusal that a call gets now, if any. It books nothing but the `own` record of an unused id, or the
/// expiry that a capture meets. A capture cannot be recorded, so its own record is empty.
pub fn ask_again(
    books: &Books<'_>,
    update: &mut Update,
    id: &[u8],
    own: &[u8],
) -> Result<(), LedgerError> {
    let own = Reader::whole(own, Record::read);
    books.check_exists()?;
    let (id, record) = books.record(id)?;
    let refusal = match (record, own) {
        (None, Some(own)) => {
            booking::book(books, update, &Fact::Refuse(&id.text, own.clone()))?;
            own.refusal()
        }
        (Some(Record::Held(hold)), None) if payments::is_due(books, &hold) => {
            booking::book(books, update, &Fact::Release(&id.text, Ending::Expired))?;
            Some(LedgerError::Refused(Reason::Expired, 0))
        }
        (Some(Record::Released { ending, .. }), None) if ending != Ending::Released => {
            Some(LedgerError::Refused(ending.reason(), 0))
        }
        (record, _) => record.and_then(|it| it.refusal()),
    };
    refusal.map_or(Ok(()), Err)
}
