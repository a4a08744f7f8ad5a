//! What a leader does for ledgers without a call: it converts old ones, releases the holds that have
//! expired, forgets old ids, and moves old entries into volumes.

use holdfast_formats::Element;
use holdfast_resp::{Protocol, Reply};

use super::books::{Books, EDITED, broken};
use super::fact::Fact;
use super::keys::{Name, Part};
use super::record::{Ending, Record};
use super::update::Update;
use super::{booking, call, closing, guard, payments};
use crate::args::Args;
use crate::context::{Caller, ReadContext, WriteContext};
use crate::error::{CommandError, LedgerError};
use crate::execute::{Engine, Handler};
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::value::Collection as _;
use crate::values::sorted_set::{SortedSet, SortedSetRef};

/// Whether some ledger may need a step.
#[must_use]
pub fn is_upkeep_due(keyspace: &Keyspace) -> bool {
    keyspace.first_due_ledger().is_some()
}

/// Converts a ledger, releases one hold, drops one generation of ids or closes one volume, and returns whether a ledger was
/// due. One that is broken, or in a slot that is not writable, is tried again later.
pub fn take_upkeep_step(engine: &mut Engine<'_>, is_writable: impl Fn(u16) -> bool) -> bool {
    let Some((database, name)) = engine.keyspace.first_due_ledger() else {
        return false;
    };
    let name = name.to_vec();
    let (handler, reply) = (Handler::Write(step), &mut Reply::new(Protocol::Resp2));
    let has_changed = is_writable(hash_slot(&name))
        && engine
            .execute(handler, &[&name], 0, database, Caller::default(), reply)
            .changed;
    if !has_changed {
        engine.keyspace.postpone_ledger(database, &name);
    }
    true
}

/// Why the keys of a ledger do not belong together. It takes constant time.
#[must_use]
pub fn damage(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> Option<String> {
    let name = Name::new(name).ok()?;
    let context = ReadContext {
        keyspace,
        database,
        caller: Caller::default(),
    };
    let verify = |books: Books<'_>| books.head.tables().try_for_each(|it| books.verify(it));
    let verified = Books::open_or_new(&context, name).and_then(verify);
    // No command is running, so the next one would remove what has expired.
    drop(keyspace.observed.take_unseen());
    drop(keyspace.observed.take_due_fields());
    match verified {
        Err(LedgerError::Broken(problem)) if guard::has_parts(keyspace, database, name) => {
            Some(problem)
        }
        _ => keyspace
            .noted_ledger_damage(database, name.bytes)
            .map(str::to_owned),
    }
}

fn step(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    let name = args.next()?;
    let books = Books::open(&context.looking(), name)?;
    if books.head.is_old() {
        let mut update = Update::new(&books)?;
        booking::book(&books, &mut update, &Fact::Convert)?;
        drop(books);
        update.store(context, Name::new(name)?);
        return Ok(());
    }
    drop(books);
    Ok(call::run(context, name, |books, update| {
        if books.has_overdue_hold() {
            return expire_first(books, update);
        }
        let generation = books.head.generations.first_due(&books.now);
        let fact = generation.map(|it| Fact::Forget(it.ids_ms, Some(it.number)));
        let fact = fact.or_else(|| closing::due(books));
        fact.map_or(Ok(()), |it| booking::book(books, update, &it))
    })?)
}

/// What has to be booked before the ledger changes in any other way.
pub(super) fn before_change(books: &Books<'_>) -> Option<Fact<'static>> {
    if books.head.is_old() {
        return Some(Fact::Convert);
    }
    let steps = books.new_steps();
    steps
        .first()
        .map(|&(step, log_ms)| Fact::Step(step, log_ms))
}

pub(super) fn expire_first(books: &Books<'_>, update: &mut Update) -> Result<(), LedgerError> {
    let deadlines = books.table(Part::Deadlines)?.and_then(SortedSet::of);
    let id = deadlines.and_then(first_to_expire).map(|it| it.0.to_vec());
    let id = id.unwrap_or_default();
    match books.field(Part::Holds, &id, Record::read)? {
        Some(Record::Held(hold)) if payments::is_due(books, &hold) => {
            booking::book(books, update, &Fact::Release(&id, Ending::Expired))
        }
        _ => Err(broken(Part::Deadlines, EDITED)),
    }
}

/// In a ledger of release 0.7.0, the mark comes before it.
pub(super) fn first_to_expire(deadlines: SortedSetRef<'_>) -> Option<(Element<'_>, f64)> {
    let mut first_two = (0..2).filter_map(|rank| deadlines.at_rank(rank));
    first_two.find(|it| it.0 != Element::Text(b""))
}
