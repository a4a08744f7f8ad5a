//! Keeps all other commands of clients from changing a ledger. The server asks here before it runs one.
//! Replay, imports and slot moves do not ask.

use std::ops::RangeInclusive;

use holdfast_ledger::{LedgerError, Part, is_head_of};

use super::keys::{KEY_PREFIX, Name, journal_key, owner_of};
use super::{text_of, volumes};
use crate::command::{Databases, Flags, Reach, Spec};
use crate::commands::stream::trimming;
use crate::error::CommandError;
use crate::hashing::hash_slot;
use crate::keyspace::{DatabaseIndex, Keyspace};
use crate::slots::LAST_SLOT;
use crate::value::Collection as _;
use crate::values::direction::Direction;
use crate::values::stream::{Bound, StreamValue};

/// The consumer group whose last id says how far a journal is archived.
pub const ARCHIVER_GROUP: &str = "holdfast-journal";

/// A quick test that spares most commands [`check`].
#[inline]
#[must_use]
pub fn may_refuse(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    spec: &Spec,
    words: &[&[u8]],
) -> bool {
    spec.flags.has(Flags::WRITE)
        && (keyspace.may_have_ledgers(database)
            || spec.rules().databases.is_some()
            || words.iter().any(|word| word.starts_with(KEY_PREFIX)))
}

/// Checks the keys that a command would change. One that empties a slot needs [`check_slots`].
///
/// # Errors
/// It would change a ledger. The reply then depends on all batches so far.
pub fn check(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    spec: &Spec,
    words: &[&[u8]],
) -> Result<(), CommandError> {
    let rules = spec.rules();
    if !may_refuse(keyspace, database, spec, words) || rules.reach == Reach::Ledger {
        return Ok(());
    }
    if rules.reach == Reach::Database {
        let is_hit = |&it: &DatabaseIndex| match rules.databases {
            Some(Databases::All) => true,
            Some(Databases::Swaps) => spec.named_databases(words).any(|named| named == it),
            _ => it == database,
        };
        let databases = (0..keyspace.served_databases_count()).map(DatabaseIndex);
        let mut hit = databases.filter(is_hit);
        return hit.try_for_each(|it| check_slots(keyspace, it, 0..=LAST_SLOT));
    }
    let mut result = Ok(());
    spec.for_each_written_key(database, words, &mut |database, key| {
        if let Some(ledger) = protector_of(keyspace, database, key)
            && !is_harmless(keyspace, database, spec, (words, key))
        {
            result = Err(refusal(keyspace, ledger));
        }
    });
    result
}

/// Checks that some slots of a database may be emptied.
///
/// # Errors
/// They hold a ledger. The reply then depends on all batches so far.
pub fn check_slots(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    slots: RangeInclusive<u16>,
) -> Result<(), CommandError> {
    let ledger = ledgers(keyspace, database).find(|name| slots.contains(&hash_slot(name)));
    ledger.map_or(Ok(()), |it| Err(refusal(keyspace, it)))
}

/// Checks that a key may be written by a command that does not name it as one.
///
/// # Errors
/// It is reserved for a ledger. The reply then depends on all batches so far.
pub fn check_key(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    key: &[u8],
) -> Result<(), CommandError> {
    protector_of(keyspace, database, key).map_or(Ok(()), |it| Err(refusal(keyspace, it)))
}

/// The names of the guarded ledgers of a database, also of those that have lost their head.
pub fn ledgers(keyspace: &Keyspace, database: DatabaseIndex) -> impl Iterator<Item = &[u8]> {
    let names = keyspace.ledger_names(database, b"");
    names.filter(move |name| {
        protector_of(keyspace, database, name).is_some()
            || super::damage(keyspace, database, name).is_some()
    })
}

/// The name of the ledger for which a key is reserved. Those with the prefix are reserved even before it exists.
#[must_use]
pub fn protector_of<'k>(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    key: &'k [u8],
) -> Option<&'k [u8]> {
    if key.starts_with(KEY_PREFIX) {
        return owner_of(key).filter(|name| Name::new(name).is_ok());
    }
    // An application may store any bytes, but cannot create the other keys.
    let is_head = keyspace.is_listed_as_ledger(database, key)
        && is_head_of(
            key,
            text_of(keyspace.stored(database, keyspace.key(key))?.value())?,
        );
    (is_head && has_parts(keyspace, database, Name::new(key).ok()?)).then_some(key)
}

pub(super) fn has_parts(keyspace: &Keyspace, database: DatabaseIndex, name: Name<'_>) -> bool {
    Part::all().any(|part| {
        keyspace
            .stored(database, keyspace.key(&name.key(part)))
            .is_some()
    })
}

fn is_harmless(
    keyspace: &Keyspace,
    database: DatabaseIndex,
    spec: &Spec,
    (words, key): (&[&[u8]], &[u8]),
) -> bool {
    let is_journal = owner_of(key)
        .and_then(journal_key)
        .is_some_and(|it| it == key);
    match spec.name {
        // They repair a ledger of release 0.7.0.
        "persist" | "hpersist" => true,
        // Its handler then trims nothing.
        "xtrim" if volumes::closed_through(keyspace, database, key).is_some() => true,
        "xtrim" if is_journal => {
            let journal = keyspace.stored(database, keyspace.key(key));
            let journal = journal.and_then(|it| StreamValue::of(it.value()));
            // A malformed command gets its own error.
            (journal.zip(trimming::bound_of(words)))
                .is_none_or(|(it, bound)| is_archived(it, bound))
        }
        _ => is_journal && spec.flags.has(Flags::ALLOW_JOURNAL),
    }
}

/// Whether a trim takes only entries up to the archiver's mark.
fn is_archived(journal: &StreamValue, bound: Bound) -> bool {
    let Some(mark) = journal
        .group(ARCHIVER_GROUP.as_bytes())
        .map(|it| it.last_id)
    else {
        return false;
    };
    let entries = journal.range(mark, journal.last_id(), Direction::Forward);
    let mut unarchived = entries.filter(|it| it.id > mark);
    match bound {
        Bound::Id(first_kept) => unarchived.next().is_none_or(|it| it.id >= first_kept),
        Bound::Length(len) => unarchived.nth(len as usize).is_none(),
    }
}

/// The error for a change of this ledger. The reply then depends on all batches so far.
#[cold]
#[must_use]
pub fn refusal(keyspace: &Keyspace, ledger: &[u8]) -> CommandError {
    keyspace.observe_all();
    LedgerError::Protected(ledger.escape_ascii().to_string()).into()
}
