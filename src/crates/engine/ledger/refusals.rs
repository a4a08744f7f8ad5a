//! Settles the refusals of a transaction or script after its rollback.

use holdfast_ledger::rules::refusals;
use holdfast_ledger::{Booking, LedgerError, Reason};
use holdfast_resp::{Protocol, Reply};

use super::store;
use crate::args::Args;
use crate::context::{Caller, WriteContext};
use crate::error::CommandError;
use crate::execute::{Engine, Handler};
use crate::keyspace::{DatabaseIndex, Keyspace};

/// A refusal since [`begin`].
#[derive(Debug)]
pub(crate) struct Refusal {
    database: DatabaseIndex,
    ledger: Vec<u8>,
    id: Vec<u8>,
    /// The encoded record that its id gets if that is unused. Empty for a capture, which cannot be recorded.
    record: Vec<u8>,
    reason: Reason,
    leg: u16,
}

/// What a rollback has made of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finality {
    /// The books have it, so its call never pays.
    Final,
    /// Its call may still succeed.
    Withdrawn,
}

/// The refusals that a rollback has taken back. No reply may report one of them as final.
#[derive(Debug)]
#[must_use]
pub struct Withdrawn(Vec<(Reason, u16)>);

impl Withdrawn {
    /// All that follow the first `earlier_count`, for a leader that cannot log their records.
    pub fn all(keyspace: &Keyspace, earlier_count: usize) -> Self {
        let noted = keyspace.ledgers.refusals.iter();
        let later = noted.flat_map(|it| &it[earlier_count..]);
        Self(later.map(|it| (it.reason, it.leg)).collect())
    }

    /// The error that stands in for a reply which passes one of them on. A script can only quote it.
    #[must_use]
    pub fn in_place_of(&self, reply: &str) -> Option<CommandError> {
        let &(reason, leg) = self.0.iter().find(|it| reply.contains(&it.0.code()))?;
        Some(LedgerError::Withdrawn(reason, leg).into())
    }
}

/// Starts to note refusals, for a transaction or script that may be rolled back.
pub fn begin(keyspace: &mut Keyspace) {
    keyspace.ledgers.refusals = Some(Vec::new());
}

/// Forgets them.
pub fn end(keyspace: &mut Keyspace) {
    keyspace.ledgers.refusals = None;
}

/// How many were noted.
#[must_use]
pub fn count(keyspace: &Keyspace) -> usize {
    keyspace.ledgers.refusals.as_ref().map_or(0, Vec::len)
}

/// Notes the outcome of a call if it is a refusal that a rollback may take back. A capture has no `booking`.
pub(crate) fn note<T>(
    context: &mut WriteContext<'_>,
    (ledger, id): (&[u8], &[u8]),
    booking: Option<&Booking<'_>>,
    result: &Result<T, LedgerError>,
) {
    let &Err(LedgerError::Refused(reason, leg)) = result else {
        return;
    };
    let level = context.keyspace.format_level().into();
    let Some(noted) = &mut context.keyspace.ledgers.refusals else {
        return;
    };
    noted.push(Refusal {
        database: context.database,
        ledger: ledger.to_vec(),
        id: id.to_vec(),
        record: booking.map_or_default(|it| refusals::record_of(it, level, reason, leg)),
        reason,
        leg,
    });
}

/// Call it after a rollback, with the [`count`] from before what was taken back.
pub fn settle(engine: &mut Engine<'_>, earlier_count: usize) -> Withdrawn {
    let noted = engine.keyspace.ledgers.refusals.take();
    let later = noted.iter().flat_map(|it| &it[earlier_count..]);
    let withdrawn = later.filter(|it| it.settle(engine) == Finality::Withdrawn);
    let withdrawn = Withdrawn(withdrawn.map(|it| (it.reason, it.leg)).collect());
    // An outer rollback may take them back again.
    engine.keyspace.ledgers.refusals = noted;
    withdrawn
}

impl Refusal {
    /// It is final if its call gets it again.
    fn settle(&self, engine: &mut Engine<'_>) -> Finality {
        let (handler, reply) = (Handler::Write(ask_again), &mut Reply::new(Protocol::Resp2));
        let words = [&self.ledger, &self.id, &self.record].map(Vec::as_slice);
        let outcome = engine.execute(handler, &words, 0, self.database, Caller::default(), reply);
        engine.keyspace.observed.depend_on(outcome.need);
        match outcome.error == Some(LedgerError::Refused(self.reason, self.leg).into()) {
            true => Finality::Final,
            false => Finality::Withdrawn,
        }
    }
}

/// Fails with the refusal that the call gets now, if any.
fn ask_again(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    reply: &mut Reply,
) -> Result<(), CommandError> {
    let (ledger, id, own) = (args.next()?, args.next()?, args.next()?);
    store::run(context, ledger, |books, update| {
        refusals::ask_again(books, update, id, own)
    })?;
    reply.ok();
    Ok(())
}
