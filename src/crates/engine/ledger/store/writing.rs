//! `Writing`: the keyspace as the store of one ledger. It logs each fact, and gives Redis replicas ordinary commands in its place.

use bytes::BytesMut;
use holdfast_ledger::journal::PACKED_FIELD;
use holdfast_ledger::volume::Volume;
use holdfast_ledger::{Action, Edits, Part, Source, Store, Update, Write};
use holdfast_resp::encode_command;

use super::{Keys, Reading};
use crate::context::WriteContext;
use crate::keyspace::{self, Counts, Entry, Expiry, Key};
use crate::ledger::EFFECT;
use crate::ledger::keys::Name;
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::value::Collection;
use crate::values::hash::HashValue;
use crate::values::sorted_set::SortedSet;
use crate::values::stream::StreamValue;

pub(super) struct Writing<'a, 'c> {
    pub(super) context: &'a mut WriteContext<'c>,
    pub(super) keys: &'a Keys,
}

impl Store for Writing<'_, '_> {
    #[inline]
    fn source(&self) -> impl Source {
        Reading::of(&self.context.looking(), self.keys)
    }

    #[inline]
    fn write(&mut self, write: Write<'_>) -> usize {
        let (context, keys) = (&mut *self.context, self.keys);
        match write {
            Write::Delete(part) => delete(context, keys.part(context.keyspace, part)),
            Write::Append(id, packed) => {
                let (key, encodings) = (
                    keys.part(context.keyspace, Part::Journal),
                    context.encodings(),
                );
                verified::<StreamValue>(context, key, keyspace::Part::StreamEnd).append(
                    id,
                    &[PACKED_FIELD, packed],
                    &encodings,
                );
                context.changed(key, NotifyClasses::STREAM, "xadd");
            }
            Write::Edit(part, edits) => {
                let key = keys.part(context.keyspace, part);
                let len = match part.is_sorted_set() {
                    true => edit_sorted_set(context, key, edits),
                    false => edit_hash(context, key, edits),
                };
                match len {
                    0 => delete(context, key),
                    _ => context.changed_quietly(key),
                }
                return len;
            }
            Write::Close(volume) => {
                close(context, keys.part(context.keyspace, Part::Journal), volume);
            }
            Write::Head(head) => {
                put_head(context, keys.head.as_key(), head);
                context.changed(keys.head.as_key(), NotifyClasses::MODULE, "ledger.change");
            }
        }
        0
    }

    #[inline]
    fn log(&mut self, update: &Update, head: &[u8]) {
        let keys = self.keys;
        self.context
            .log_with_substitutes(&[EFFECT, &keys.name, update.fact()], || {
                let (name, mut commands) = (keys.name(), BytesMut::new());
                let mut add = |write: Write<'_>| {
                    commands_of(name, write, &mut |it| encode_command(it, &mut commands));
                };
                update.for_each_write(&mut add);
                add(Write::Head(head));
                commands
            });
    }
}

/// A part that the books have found without a TTL and of this type, or missing, or expired.
#[inline]
fn verified<'c, C: Collection>(
    context: &'c mut WriteContext<'_>,
    key: Key<'_>,
    part: keyspace::Part<'_, '_>,
) -> C::Mut<'c> {
    let stored = context.keyspace.stored(context.database, key);
    if stored.is_none_or(Entry::has_deadline) && !context.exists(key) {
        context.put(key, C::empty().into_value(), Expiry::Never);
    }
    let entry = context
        .keyspace
        .read_mut(context.database, key, Counts::AsWriter, part);
    entry
        .and_then(Entry::collection_mut::<C>)
        .expect("the books have verified the type")
}

#[inline]
fn put_head(context: &mut WriteContext<'_>, key: Key<'_>, head: &[u8]) {
    let old_type = context.type_before_overwrite(key);
    match context.keyspace.overwrite_head(context.database, key, head) {
        true => context.notify_overwritten(key, old_type),
        false => context.put_string(key, head, Expiry::Never),
    }
}

fn delete(context: &mut WriteContext<'_>, key: Key<'_>) {
    if context.remove(key) {
        context.changed_quietly(key);
    }
}

/// Returns the new number of fields.
fn edit_hash(context: &mut WriteContext<'_>, key: Key<'_>, edits: Edits<'_>) -> usize {
    let encodings = context.encodings();
    let names = &mut edits.iter().map(|it| it.0);
    let mut hash = verified::<HashValue>(context, key, keyspace::Part::Elements(names));
    for (field, action) in edits.iter() {
        if let Action::Set(value) = action {
            hash.set(field, value, &encodings);
        } else {
            hash.remove(field);
        }
    }
    hash.as_ref().len()
}

/// Returns the new number of members.
fn edit_sorted_set(context: &mut WriteContext<'_>, key: Key<'_>, edits: Edits<'_>) -> usize {
    let encodings = context.encodings();
    let names = &mut edits.iter().map(|it| it.0);
    let mut set = verified::<SortedSet>(context, key, keyspace::Part::Elements(names));
    for (member, action) in edits.iter() {
        if let Action::Score(score) = action {
            set.insert(member, score as f64, &encodings);
        } else {
            set.remove(member);
        }
    }
    set.as_ref().len()
}

fn close(context: &mut WriteContext<'_>, journal: Key<'_>, volume: Volume) {
    let stream = verified::<StreamValue>(context, journal, keyspace::Part::All);
    let entries = Box::new(stream.split_off_front(volume.last));
    context.keyspace.volumes.add_closed(volume, entries);
    context.changed(journal, NotifyClasses::STREAM, "xtrim");
}

/// The ordinary commands that make the same change.
fn commands_of(name: Name<'_>, write: Write<'_>, each: &mut dyn FnMut(&[&[u8]])) {
    match write {
        Write::Delete(part) => each(&[b"DEL", &name.key(part)]),
        Write::Append(id, packed) => each(&[
            b"XADD",
            &name.key(Part::Journal),
            &id.text(),
            PACKED_FIELD,
            packed,
        ]),
        Write::Edit(part, edits) => {
            let key = &name.key(part);
            for (field, action) in edits.iter() {
                match action {
                    Action::Set(value) => each(&[b"HSET", key, field, value]),
                    Action::Score(it) => {
                        each(&[b"ZADD", key, DecimalBuffer::new().format(it), field]);
                    }
                    Action::Remove if part.is_sorted_set() => each(&[b"ZREM", key, field]),
                    Action::Remove => each(&[b"HDEL", key, field]),
                }
            }
        }
        Write::Close(volume) => {
            if let Some(first_kept) = volume.last.next() {
                each(&[
                    b"XTRIM",
                    &name.key(Part::Journal),
                    b"MINID",
                    &first_kept.text(),
                ]);
            }
        }
        Write::Head(head) => each(&[b"SET", name.bytes, head]),
    }
}
