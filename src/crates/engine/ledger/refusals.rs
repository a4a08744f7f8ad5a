//! Keeps refusals through a rollback. Whoever has seen `REFUSED` has a final no, so its record is stored
//! again after a rollback has taken it back.

use holdfast_resp::{Protocol, Reply};

use super::codec::{Reader, Writer};
use super::order::Booking;
use super::record::Record;
use super::{call, payments};
use crate::args::Args;
use crate::context::{Caller, WriteContext};
use crate::error::{CommandError, LedgerError, Reason};
use crate::execute::{Engine, Handler};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// A refusal since [`begin`].
#[derive(Debug)]
pub(crate) struct Refusal {
    database: DatabaseIndex,
    /// The ledger, the id, and the encoded record that it gets if it has none.
    words: [Vec<u8>; 3],
}

/// Starts to note refusals, for a transaction or script that may be rolled back.
pub fn begin(keyspace: &mut Keyspace) {
    keyspace.ledger_refusals = Some(Vec::new());
}

/// Forgets them.
pub fn end(keyspace: &mut Keyspace) {
    keyspace.ledger_refusals = None;
}

/// How many were noted.
#[must_use]
pub fn count(keyspace: &Keyspace) -> usize {
    keyspace.ledger_refusals.as_ref().map_or(0, Vec::len)
}

/// Notes the outcome of a call if it is a refusal that a rollback may take back. A capture has no `booking`.
pub(crate) fn note<T>(
    context: &mut WriteContext<'_>,
    (name, id): (&[u8], &[u8]),
    booking: Option<&Booking<'_>>,
    result: &Result<T, LedgerError>,
) {
    let &Err(LedgerError::Refused(reason, leg)) = result else {
        return;
    };
    let Some(refusals) = &mut context.keyspace.ledger_refusals else {
        return;
    };
    let mut record = Writer::default();
    match booking
        .filter(|_| reason != Reason::Voided)
        .map(Booking::call)
    {
        Some(call) => Record::Refused { call, reason, leg }.write(&mut record),
        None => Record::Voided.write(&mut record),
    }
    refusals.push(Refusal {
        database: context.database,
        words: [name.to_vec(), id.to_vec(), record.0],
    });
}

/// Call it after a rollback, with the [`count`] from before what was taken back. Returns whether each later refusal
/// has a record now. It has none if the rollback has taken back its ledger, and then no reply may say `REFUSED`.
pub fn keep(engine: &mut Engine<'_>, earlier_count: usize) -> bool {
    let refusals = engine.keyspace.ledger_refusals.take();
    let (handler, reply) = (Handler::Write(record), &mut Reply::new(Protocol::Resp2));
    let mut are_all_kept = true;
    for Refusal { database, words } in refusals.iter().flat_map(|it| &it[earlier_count..]) {
        let words = words.each_ref().map(Vec::as_slice);
        let outcome = engine.execute(handler, &words, 0, *database, Caller::default(), reply);
        engine.keyspace.observed.depend_on(outcome.need);
        are_all_kept &= outcome.error.is_none();
    }
    // An outer rollback may take them back again.
    engine.keyspace.ledger_refusals = refusals;
    are_all_kept
}

fn record(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    let (name, id) = (args.next()?, args.next()?);
    let record = Reader::whole(args.next()?, Record::read).expect("`note` has written it");
    call::run(context, name, |books, update| {
        // The entries of an id that is too old answer for it.
        let parsed = books.id(id)?;
        match parsed.timed().is_some()
            && books.may_have_forgotten(&parsed)
            && books.stored_record(&parsed)?.is_none()
        {
            true => Ok(false),
            false => payments::bar(books, update, id, &record),
        }
    })?;
    Ok(())
}
