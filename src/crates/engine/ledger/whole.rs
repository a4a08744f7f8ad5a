//! Deletes or replaces a whole ledger, in one step.

use holdfast_formats::Element;
use uuid::Uuid;

use super::books::Books;
use super::codec::Reader;
use super::fact::Fact;
use super::generations::Times;
use super::head::{Due, Head};
use super::keys::{Name, Part};
use super::record::Record;
use super::{booking, call, id, payments, spelling};
use crate::context::WriteContext;
use crate::error::{CommandError, LedgerError};
use crate::keyspace::Expiry;
use crate::notify::NotifyClasses;
use crate::value::Collection as _;
use crate::values::hash::HashValue;

/// Deletes what there is of a ledger, even if it is broken. Returns whether there was anything.
pub(crate) fn delete(context: &mut WriteContext<'_>, name: &[u8]) -> Result<bool, CommandError> {
    let name = Name::new(name)?;
    let is_foreign = is_foreign(context, name);
    let mut has_deleted = false;
    for key in name
        .keys()
        .filter(|key| !is_foreign || **key != *name.bytes)
    {
        let key = context.key(&key);
        if context.remove(key) {
            context.changed(key, NotifyClasses::GENERIC, "del");
            context.log(&[b"DEL", key.bytes]);
            has_deleted = true;
        }
    }
    match is_foreign && !has_deleted {
        true => Err(CommandError::WrongType),
        false => Ok(has_deleted),
    }
}

/// Whether the key at the ledger's name holds something else.
fn is_foreign(context: &mut WriteContext<'_>, name: Name<'_>) -> bool {
    let value = context.value(context.key(name.bytes));
    value.is_some_and(|it| Due::of(it).is_none())
}

/// Replaces a ledger by the one whose keys are staged under `prefix`. Returns the ids that it has voided:
/// those whose outcome is lost, and for which a resend would get another one.
pub(crate) fn restore(
    context: &mut WriteContext<'_>,
    name: &[u8],
    prefix: &[u8],
) -> Result<Vec<Vec<u8>>, CommandError> {
    let live = Name::new(name)?;
    let staged = live.staged(prefix).ok_or(LedgerError::InvalidPrefix)?;
    if is_foreign(context, live) {
        return Err(CommandError::WrongType);
    }
    let (later_ids, forgotten) = {
        let books = Books::open_or_new(&context.looking(), staged)?;
        books
            .check_exists()
            .map_err(|_| LedgerError::NothingStaged)?;
        books.head.tables().try_for_each(|it| books.verify(it))?;
        let mut forgotten = forgotten_by(context, live);
        forgotten.retain(|it| !books.head.generations.forgotten.contains(it));
        (later_ids(context, live, &books)?, forgotten)
    };
    delete(context, name)?;
    for (from, to) in staged.keys().zip(live.keys()) {
        let (from, to) = (context.key(&from), context.key(&to));
        if let Some((value, _)) = context.take(from) {
            context.put(to, value, Expiry::Never);
            context.changed(from, NotifyClasses::GENERIC, "rename_from");
            context.changed(to, NotifyClasses::GENERIC, "rename_to");
            context.log(&[b"RENAME", from.bytes, to.bytes]);
        }
    }
    for times in forgotten {
        call::run(context, name, |books, update| {
            booking::book(books, update, &Fact::Forget(times, None))
        })?;
    }
    let mut voided = Vec::new();
    for id in later_ids {
        if call::run(context, name, |books, update| {
            payments::bar(books, update, &id)
        })? {
            voided.push(id);
        }
    }
    Ok(voided)
}

fn forgotten_by(context: &WriteContext<'_>, live: Name<'_>) -> Vec<Times> {
    let entry = context
        .keyspace
        .stored(context.database, context.key(live.bytes));
    let head = entry.and_then(|it| Head::decode(it.value(), live.bytes));
    head.map_or_else(Vec::new, |it| it.generations.forgotten.to_vec())
}

/// The ids that the staged books lack, and the holds that have ended since. The live ledger may be broken,
/// so its keys are taken as they are. The doctor lists those that only the history has.
fn later_ids(
    context: &WriteContext<'_>,
    live: Name<'_>,
    staged: &Books<'_>,
) -> Result<Vec<Vec<u8>>, LedgerError> {
    let mut later = Vec::new();
    let mut note = |text: &[u8], has_ended: bool| {
        match staged.stored_record(&staged.id(text)?)? {
            Some(Record::Held(_)) if has_ended => later.push(text.to_vec()),
            None => later.push(text.to_vec()),
            Some(_) => {}
        }
        Ok::<(), LedgerError>(())
    };
    let listed = context
        .keyspace
        .stored(context.database, context.key(&staged.name.later_ids_key()));
    let listed = listed.and_then(|it| HashValue::of(it.value()));
    for (id, state) in listed.iter().flat_map(|it| it.iter()) {
        note(&id.to_vec(), state != Element::Text(b"held"))?;
    }
    for part in Part::all().filter(|it| matches!(it, Part::Holds | Part::Ids | Part::Generation(_)))
    {
        let entry = context
            .keyspace
            .stored(context.database, context.key(&live.key(part)));
        let hash = entry.and_then(|it| HashValue::of(it.value()));
        for (field, record) in hash.iter().flat_map(|it| it.iter()) {
            let id = id_of(part, field.to_vec(), &record.to_vec());
            if !id.is_empty() {
                note(&id, part != Part::Holds)?;
            }
        }
    }
    later.sort_unstable();
    Ok(later)
}

/// The id of a record, in a spelling that is remembered as long as the one that it was sent in.
fn id_of(part: Part, field: Vec<u8>, record: &[u8]) -> Vec<u8> {
    match part {
        Part::Generation(_) if let Ok(uuid) = Uuid::from_slice(&field) => {
            spelling::spell_uuid(uuid).to_vec()
        }
        Part::Holds
            if let Some(Record::Held(hold)) = Reader::whole(record, Record::read)
                && let Some(sent) = hold.spelling =>
        {
            sent.to_vec()
        }
        Part::Ids
            if let Some(uuid) = spelling::standard_uuid(&field)
                && id::time_in(&field).is_some() =>
        {
            uuid.simple().to_string().into_bytes()
        }
        _ => field,
    }
}
