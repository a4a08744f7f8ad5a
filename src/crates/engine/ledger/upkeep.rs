//! Finds the ledgers that need upkeep, and those that are broken.

use holdfast_ledger::rules::upkeep;
use holdfast_ledger::{Books, LedgerError};
use holdfast_resp::{Protocol, Reply};

use super::keys::Name;
use super::{guard, store};
use crate::args::Args;
use crate::context::{Caller, WriteContext};
use crate::error::CommandError;
use crate::execute::{Engine, Handler};
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Keyspace};

/// How many journals one call tries to shrink. The next call goes on with smaller ones.
const ATTEMPTS_MAX: usize = 64;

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
    let (name, full_bytes) = (name.to_vec(), engine.keyspace.options.ledger.journal_bytes);
    if !(is_writable(hash_slot(&name)) && run(engine, database, &name, Handler::Write(step))) {
        engine.keyspace.postpone_ledger(database, &name, full_bytes);
    }
    true
}

/// Closes half of the largest journal that can spare it, however much that may hold. Returns whether there was one.
pub fn shrink_largest_journal(engine: &mut Engine<'_>, is_writable: impl Fn(u16) -> bool) -> bool {
    for _ in 0..ATTEMPTS_MAX {
        let Some((upkeep::SHRUNK_BYTES_MIN.., database, name)) = engine.keyspace.largest_journal()
        else {
            break;
        };
        let name = name.to_vec();
        if is_writable(hash_slot(&name)) && run(engine, database, &name, Handler::Write(shrink)) {
            return true;
        }
        engine.keyspace.postpone_ledger(database, &name, 0);
    }
    false
}

/// Returns whether the ledger has changed.
fn run(engine: &mut Engine<'_>, database: DatabaseIndex, name: &[u8], handler: Handler) -> bool {
    let (caller, reply) = (Caller::default(), &mut Reply::new(Protocol::Resp2));
    let outcome = engine.execute(handler, &[name], 0, database, caller, reply);
    outcome.changed
}

/// Why the keys of a ledger do not belong together. It takes constant time.
#[must_use]
pub fn damage(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> Option<String> {
    let name = Name::new(name).ok()?;
    match store::inspect(keyspace, database, name.bytes, verify_all) {
        Err(LedgerError::Broken(problem)) if guard::has_parts(keyspace, database, name) => {
            Some(problem)
        }
        _ => keyspace
            .noted_ledger_damage(database, name.bytes)
            .map(str::to_owned),
    }
}

pub(crate) fn verify_all(books: &Books<'_>) -> Result<(), LedgerError> {
    books.verify_all()
}

fn step(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    Ok(store::run(context, args.next()?, upkeep::step)?)
}

fn shrink(
    context: &mut WriteContext<'_>,
    args: &mut Args<'_>,
    _: &mut Reply,
) -> Result<(), CommandError> {
    Ok(store::run(context, args.next()?, upkeep::shrink)?)
}
