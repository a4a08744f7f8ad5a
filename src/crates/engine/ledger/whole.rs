//! Deletes or replaces a whole ledger in one step, and keeps track of those that are not whole.

use std::collections::BTreeSet;

use holdfast_formats::Element;
use holdfast_ledger::rules::{closing, payments, restoring};
use holdfast_ledger::volume::{Listed, Volume, VolumeName};
use holdfast_ledger::{Books, Date, LedgerError, Part, is_head_of};

use super::comparison::Comparison;
use super::controls::Controls;
use super::keys::{Name, import_mark_key};
use super::{due_of, store, text_of, volumes};
use crate::context::{ReadContext, WriteContext};
use crate::error::CommandError;
use crate::keyspace::{DatabaseIndex, Expiry, Keyspace, Mode};
use crate::notify::NotifyClasses;
use crate::value::{Collection as _, ValueRef};
use crate::values::hash::HashValue;

/// Whether a key and its value are the head of a ledger.
#[must_use]
pub fn is_head(key: &[u8], value: ValueRef<'_>) -> bool {
    due_of(value).is_some() && text_of(value).is_some_and(|it| is_head_of(key, it))
}

/// Whether an import has brought only a part of a ledger. It has no head then, so it takes no call.
#[must_use]
pub fn is_arriving(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> bool {
    let stored = |key: &[u8]| keyspace.stored(database, keyspace.key(key));
    import_mark_key(name).is_some_and(|it| stored(&it).is_some())
        && !stored(name).is_some_and(|it| is_head(name, it.value()))
}

/// Makes gaps of those of these volumes that the ledger lists. Returns how many were none before.
pub(crate) fn write_off(
    context: &mut WriteContext<'_>,
    name: &[u8],
    lost: &BTreeSet<VolumeName>,
) -> Result<i64, LedgerError> {
    let mut listed = volumes::with_gaps_of(context.keyspace, context.database, name);
    listed.retain(|it| !it.is_gap && lost.contains(&it.volume.name()));
    for &it in &listed {
        store::run(context, name, |books, update| {
            closing::toggle(books, update, it)
        })?;
    }
    Ok(listed.len() as i64)
}

/// Ends the gap of a volume that has arrived, if there is one. A replay and the target of a slot move get the fact.
pub(crate) fn take_back(context: &mut WriteContext<'_>, name: &[u8], volume: Volume) {
    let (keyspace, database) = (&*context.keyspace, context.database);
    if keyspace.mode() == Mode::Execute
        && database.0 < keyspace.served_databases_count()
        && let listed = volumes::with_gaps_of(keyspace, database, name)
        && let Some(&gap) = listed.iter().find(|it| it.is_gap && it.volume == volume)
    {
        // The volume may be for the restore of a ledger that is broken.
        drop(store::run(context, name, |books, update| {
            closing::toggle(books, update, gap)
        }));
    }
}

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
    value.is_some_and(|it| due_of(it).is_none())
}

/// Lets another thread do the long part of a [`restore`] beforehand.
pub(crate) fn prepare_restore(context: &ReadContext<'_>, name: &[u8], prefix: &[u8]) {
    if let Ok(live) = Name::new(name)
        && let Some(staged) = live.staged(prefix)
    {
        Comparison::prepare(context, live, staged);
    }
}

/// What a restore has taken back.
pub(crate) struct Undone {
    /// The ids whose outcome is lost, and for which a resend would get another one.
    pub(crate) voided: Vec<Vec<u8>>,
    /// The days of the seals that the restored ledger lacks.
    pub(crate) seals: Vec<Date>,
}

/// Replaces a ledger by the one whose keys are staged under `prefix`. The present routes stay.
pub(crate) fn restore(
    context: &mut WriteContext<'_>,
    name: &[u8],
    prefix: &[u8],
) -> Result<Undone, CommandError> {
    let live = Name::new(name)?;
    let staged = live.staged(prefix).ok_or(LedgerError::InvalidPrefix)?;
    if is_foreign(context, live) {
        return Err(CommandError::WrongType);
    }
    let comparison = Comparison::take(context.keyspace);
    let records = || comparison.records(&context.looking(), live, staged);
    let listed = volumes::with_gaps_of(context.keyspace, context.database, name);
    let compare = |books: &Books<'_>| {
        books.verify_all()?;
        let head = context.keyspace.stored(context.database, context.key(name));
        let head = head.and_then(|it| text_of(it.value())).unwrap_or_default();
        Ok((
            later_ids(context, records(), staged, books)?,
            restoring::forgotten_since(books, head),
            restoring::older_volumes(books, &listed)?,
        ))
    };
    let (later_ids, forgotten, older) =
        match store::read_staged(&context.looking(), staged, compare) {
            Err(LedgerError::NoLedger) => Err(LedgerError::NothingStaged),
            compared => compared,
        }?;
    check_level(context, staged)?;
    let controls = Controls::compare(&context.looking(), live, staged)?;
    comparison.discard(context.keyspace);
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
    keep_history(context, name, &older, &listed)?;
    for times in forgotten {
        store::run(context, name, |books, update| {
            restoring::forget(books, update, times)
        })?;
    }
    let seals = controls.keep_routes(context, name)?;
    let mut voided = Vec::new();
    for id in later_ids {
        if store::run(context, name, |books, update| {
            payments::bar(books, update, &id)
        })? {
            voided.push(id);
        }
    }
    Ok(Undone { voided, seals })
}

/// Refuses a staged ledger that nodes of release 0.8.0 would misread.
fn check_level(context: &WriteContext<'_>, staged: Name<'_>) -> Result<(), CommandError> {
    let table = |part| {
        context
            .keyspace
            .stored(context.database, context.key(&staged.key(part)))
    };
    let listed =
        table(Part::Volumes).map_or_default(|it| volumes::with_gaps_in(it.key(), it.value()));
    if Part::NEWER.iter().any(|&it| table(it).is_some()) || listed.iter().any(|it| it.is_gap) {
        context
            .keyspace
            .require_level_ten("ledgers with routes, seals, gaps or many holds")?;
    }
    Ok(())
}

/// Lists the `older` volumes, and writes off what the replaced ledger had `listed` as a gap.
fn keep_history(
    context: &mut WriteContext<'_>,
    name: &[u8],
    older: &[Listed],
    listed: &[Listed],
) -> Result<(), LedgerError> {
    for &it in older {
        store::run(context, name, |books, update| {
            restoring::keep(books, update, it)
        })?;
    }
    let gaps = listed.iter().filter(|it| it.is_gap);
    write_off(context, name, &gaps.map(|it| it.volume.name()).collect()).map(drop)
}

/// The ids that the staged books lack, and the holds that have ended since. The doctor
/// lists those that only the history has.
fn later_ids(
    context: &WriteContext<'_>,
    records: Vec<(Part, Vec<u8>, Vec<u8>)>,
    staged: Name<'_>,
    books: &Books<'_>,
) -> Result<Vec<Vec<u8>>, LedgerError> {
    let mut later = Vec::new();
    let mut note = |text: &[u8], has_ended: bool| {
        later.extend(restoring::is_later(books, text, has_ended)?.then(|| text.to_vec()));
        Ok::<(), LedgerError>(())
    };
    let listed = context
        .keyspace
        .stored(context.database, context.key(&staged.later_ids_key()));
    let listed = listed.and_then(|it| HashValue::of(it.value()));
    for (id, state) in listed.iter().flat_map(|it| it.iter()) {
        note(&id.to_vec(), state != Element::Text(b"held"))?;
    }
    for (part, field, record) in records {
        let id = restoring::id_of(part, field, &record);
        if !id.is_empty() {
            note(&id, part != Part::Holds)?;
        }
    }
    later.sort_unstable();
    Ok(later)
}
