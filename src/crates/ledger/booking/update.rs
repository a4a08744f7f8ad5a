//! `Update`: the changes that one fact makes to a ledger's keys. They are collected while the books are
//! read, and then stored together, which cannot fail.

use std::ops::Range;

use bytes::BytesMut;
use holdfast_formats::rdb::StreamId;
use holdfast_resp::encode_command;
use smallvec::SmallVec;

use super::account::Account;
use super::books::Books;
use super::codec::Writer;
use super::fact::{Fact, Occasion};
use super::generations::Times;
use super::head::Head;
use super::id::{Id, Uuid7};
use super::journal::{self, Change};
use super::keys::{Name, Part};
use super::record::{Hold, Record};
use super::volume::Volume;
use super::{EFFECT, VALUES_LEVEL, moments};
use crate::commands::stream::ids;
use crate::context::WriteContext;
use crate::error::{CommandError, LedgerError};
use crate::keyspace::{self, Expiry, Key};
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::values::hash::HashValue;
use crate::values::sorted_set::SortedSet;
use crate::values::stream::StreamValue;

/// Enough for all values of an ordinary transfer.
const BYTES_EXPECTED: usize = 1024;

/// About what a journal needs for an entry beside its value.
const ENTRY_OVERHEAD_BYTES: usize = 8;

const VERIFIED: &str = "the books have verified the type";

/// A place in [`Update::bytes`].
type Span = Range<usize>;

pub(crate) struct Update {
    pub(super) head: Head,
    /// The id that its entry gets.
    pub(super) entry: StreamId,
    bytes: Writer,
    /// Empty until a fact is booked.
    fact: Span,
    /// Its packed entry, if it has one.
    packed: Option<Span>,
    /// Generations that are deleted before the edits.
    dropped: SmallVec<Part, 2>,
    /// Its entries leave the journal after the edits.
    closed: Option<Volume>,
    edits: SmallVec<Edit, 4>,
}

struct Edit {
    part: Part,
    field: Span,
    action: Action,
}

enum Action {
    Set(Span),
    Score(i64),
    Remove,
}

impl Update {
    pub(super) fn new(books: &Books<'_>) -> Result<Self, CommandError> {
        let entry = moments::next_entry(books.last_entry(), books.now.wall_ms, &books.head.steps);
        Ok(Self {
            head: books.head.clone(),
            entry: entry.ok_or(CommandError::StreamExhausted)?,
            bytes: Writer::with_capacity(BYTES_EXPECTED),
            fact: 0..0,
            packed: None,
            dropped: SmallVec::new(),
            closed: None,
            edits: SmallVec::new(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.fact.is_empty()
    }

    /// Adds the fact's one entry to the journal.
    pub(super) fn add_entry(&mut self, change: &Change<'_>, now: &Occasion<'_>) {
        let (id, mut check) = (self.entry, self.head.journal.check);
        let pack = |it: &mut Writer| check = journal::pack(id, change, Some(now.user), check, it);
        let packed = self.bytes.span(pack);
        self.head.journal.bytes += (packed.len() + ENTRY_OVERHEAD_BYTES) as u64;
        self.packed = Some(packed);
        let end = &mut self.head.journal;
        (end.last, end.added_count, end.check) =
            (self.entry, end.added_count.saturating_add(1), check);
        self.head.clock_ms = self.head.clock_ms.max(now.log_ms);
    }

    pub(super) fn put_account(&mut self, name: &[u8], account: &Account<'_>) {
        self.set(Part::Accounts, name, |it| account.write(it));
    }

    pub(super) fn put_hold(&mut self, id: &Id<'_>, hold: &Hold<'_>) {
        self.set(Part::Holds, id.field(), |it| hold.write(it));
        if let Some(deadline_ms) = hold.deadline_ms {
            self.edit(Part::Deadlines, id.field(), Action::Score(deadline_ms));
        }
    }

    pub(super) fn remove_hold(&mut self, id: &Id<'_>, hold: &Hold<'_>) {
        self.remove(Part::Holds, id.field());
        if hold.deadline_ms.is_some() {
            self.remove(Part::Deadlines, id.field());
        }
    }

    /// Stores a final record. That of a hash which looks like a UUIDv7 of the future is kept for good.
    pub(super) fn put_record(&mut self, id: &Id<'_>, record: &Record<'_>, now: &Occasion<'_>) {
        let is_hash = |it: &Uuid7| now.level >= VALUES_LEVEL && it.is_far_ahead_of(now.wall_ms);
        let Some(uuid) = id.timed().filter(|it| !is_hash(it)) else {
            return self.keep_record(id, record);
        };
        let (number, is_new) = self.head.generations.add(uuid.time_ms(), now);
        if is_new {
            // An import over an older state of the ledger may have left a key with this number.
            self.drop_generation(number);
        }
        self.replace_record(Part::Generation(number), id, record);
    }

    /// Stores a final record in a table that the head has.
    pub(super) fn replace_record(&mut self, part: Part, id: &Id<'_>, record: &Record<'_>) {
        match (part, id.uuid7) {
            (Part::Generation(_), Some(uuid)) => {
                self.set(part, &uuid.field(), |it| record.write(it));
            }
            _ => self.keep_record(id, record),
        }
    }

    /// Lists a volume that so many entries precede.
    pub(super) fn list(&mut self, volume: Volume, earlier_count: u64) {
        self.edit(
            Part::Volumes,
            &volume.to_bytes(),
            Action::Score(earlier_count.cast_signed()),
        );
    }

    /// Lists a volume, and moves the journal's first entries into it.
    pub(super) fn close(&mut self, volume: Volume, earlier_count: u64) {
        self.list(volume, earlier_count);
        self.closed = Some(volume);
    }

    /// Stores a final record for good.
    pub(super) fn keep_record(&mut self, id: &Id<'_>, record: &Record<'_>) {
        self.set(Part::Ids, id.field(), |it| record.write(it));
    }

    pub(super) fn forget(&mut self, times: Times, generation: Option<u8>) {
        self.head.generations.forget(times);
        if let Some(number) = generation {
            self.head.generations.kept.retain(|it| it.number != number);
            self.drop_generation(number);
        }
    }

    fn drop_generation(&mut self, number: u8) {
        let part = Part::Generation(number);
        self.head.lens[part.table_index()] = 0;
        self.dropped.push(part);
    }

    pub(super) fn set(&mut self, part: Part, field: &[u8], write: impl FnOnce(&mut Writer)) {
        let value = self.bytes.span(write);
        self.edit(part, field, Action::Set(value));
    }

    pub(super) fn remove(&mut self, part: Part, field: &[u8]) {
        self.edit(part, field, Action::Remove);
    }

    fn edit(&mut self, part: Part, field: &[u8], action: Action) {
        let field = self.bytes.span(|it| it.bytes(field));
        self.edits.push(Edit {
            part,
            field,
            action,
        });
    }

    /// Ends the booking of a fact. Storing relies on the check of the tables that it will touch.
    pub(super) fn finish(
        &mut self,
        books: &Books<'_>,
        fact: &Fact<'_>,
        now: &Occasion<'_>,
    ) -> Result<(), LedgerError> {
        assert!(self.is_empty(), "an update has one fact");
        let tables = self.edits.iter().map(|it| it.part);
        let mut kept = tables.filter(|it| !self.dropped.contains(it));
        kept.try_for_each(|table| books.verify(table))?;
        self.fact = self.bytes.span(|writer| {
            now.write(writer);
            fact.write(writer);
        });
        Ok(())
    }

    pub(super) fn store(&mut self, context: &mut WriteContext<'_>, name: Name<'_>) {
        assert!(!self.head.is_old(), "a ledger is converted first");
        for &part in &self.dropped {
            delete(context, context.key(&name.key(part)));
        }
        if let Some(packed) = &self.packed {
            self.append(context, context.key(&name.key(Part::Journal)), packed);
        }
        for edits in self.edits.chunk_by(|one, next| one.part == next.part) {
            let (part, bytes) = (edits[0].part, &self.bytes.0);
            let key = name.key(part);
            let key = context.key(&key);
            let len = match part.is_sorted_set() {
                true => edit_sorted_set(context, key, (edits, bytes), &mut self.head),
                false => edit_hash(context, key, (edits, bytes)),
            };
            self.head.lens[part.table_index()] = len as u64;
            match len {
                0 => delete(context, key),
                _ => context.changed_quietly(key),
            }
        }
        if let Some(volume) = self.closed {
            move_entries(context, context.key(&name.key(Part::Journal)), volume);
        }
        let head = self.bytes.span(|it| self.head.write(name.bytes, it));
        let (key, head) = (context.key(name.bytes), self.at(&head));
        context.put_string(key, head, Expiry::Never);
        context.changed(key, NotifyClasses::MODULE, "ledger.change");
        context.log_with_substitutes(&[EFFECT, name.bytes, self.at(&self.fact)], || {
            let mut commands = BytesMut::new();
            self.for_each_command(name, head, &mut |it| encode_command(it, &mut commands));
            commands
        });
    }

    fn append(&self, context: &mut WriteContext<'_>, key: Key<'_>, packed: &Span) {
        let words = [journal::PACKED_FIELD, self.at(packed)];
        let encodings = context.encodings();
        let journal = context.part_or_create::<StreamValue>(key, keyspace::Part::StreamEnd);
        journal
            .expect(VERIFIED)
            .append(self.entry, &words, &encodings);
        context.changed(key, NotifyClasses::STREAM, "xadd");
    }

    /// The ordinary commands that make the same changes.
    fn for_each_command(&self, name: Name<'_>, head: &[u8], each: &mut dyn FnMut(&[&[u8]])) {
        for &part in &self.dropped {
            each(&[b"DEL", &name.key(part)]);
        }
        if let Some(packed) = &self.packed {
            let (key, id) = (name.key(Part::Journal), ids::text(self.entry));
            each(&[b"XADD", &key, &id, journal::PACKED_FIELD, self.at(packed)]);
        }
        for edit in &self.edits {
            let (key, field) = (&name.key(edit.part), self.at(&edit.field));
            match edit.action {
                Action::Set(ref value) => each(&[b"HSET", key, field, self.at(value)]),
                Action::Score(it) => each(&[b"ZADD", key, DecimalBuffer::new().format(it), field]),
                Action::Remove if edit.part == Part::Deadlines => each(&[b"ZREM", key, field]),
                Action::Remove => each(&[b"HDEL", key, field]),
            }
        }
        if let Some(first_kept) = self.closed.and_then(|it| it.last.next()) {
            each(&[
                b"XTRIM",
                &name.key(Part::Journal),
                b"MINID",
                &ids::text(first_kept),
            ]);
        }
        each(&[b"SET", name.bytes, head]);
    }

    fn at(&self, span: &Span) -> &[u8] {
        &self.bytes.0[span.clone()]
    }
}

/// Edits of one table, and the bytes that their spans refer to.
type Edits<'a> = (&'a [Edit], &'a [u8]);

fn fields<'a>((edits, bytes): Edits<'a>) -> impl Iterator<Item = &'a [u8]> {
    edits.iter().map(|edit| &bytes[edit.field.clone()])
}

fn delete(context: &mut WriteContext<'_>, key: Key<'_>) {
    if context.remove(key) {
        context.changed_quietly(key);
    }
}

fn move_entries(context: &mut WriteContext<'_>, journal: Key<'_>, volume: Volume) {
    let stream = context
        .get_or_create::<StreamValue>(journal)
        .expect(VERIFIED);
    let entries = stream.split_off_front(volume.last);
    context.keyspace.volumes.add_closed(volume, entries);
    context.changed(journal, NotifyClasses::STREAM, "xtrim");
}

/// Returns the new number of fields.
fn edit_hash(context: &mut WriteContext<'_>, key: Key<'_>, edits: Edits<'_>) -> usize {
    let encodings = context.encodings();
    let hash = context.elements_or_create::<HashValue>(key, fields(edits));
    let mut hash = hash.expect(VERIFIED);
    for (edit, field) in edits.0.iter().zip(fields(edits)) {
        if let Action::Set(value) = &edit.action {
            hash.set(field, &edits.1[value.clone()], &encodings);
        } else {
            hash.remove(field);
        }
    }
    hash.as_ref().len()
}

/// Returns the new number of members, and keeps the head's first deadline current.
fn edit_sorted_set(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    edits: Edits<'_>,
    head: &mut Head,
) -> usize {
    let encodings = context.encodings();
    let set = context.elements_or_create::<SortedSet>(key, fields(edits));
    let mut set = set.expect(VERIFIED);
    for (edit, member) in edits.0.iter().zip(fields(edits)) {
        if let Action::Score(score) = edit.action {
            set.insert(member, score as f64, &encodings);
        } else {
            set.remove(member);
        }
    }
    if edits.0[0].part == Part::Deadlines {
        head.deadline_ms =
            super::upkeep::first_to_expire(set.as_ref()).map(|it| it.1.max(0.0) as i64);
    }
    set.as_ref().len()
}
