//! `Update`: the changes that one call makes to a ledger. They are collected while the books are
//! read, and then stored and logged together, with fresh stamps.

use holdfast_formats::rdb::StreamId;
use smallvec::SmallVec;

use super::account::Account;
use super::books::Books;
use super::codec::Writer;
use super::head::{Generation, Head, MARK_FIELD, Stamp};
use super::journal::{Change, Words};
use super::keys::{GENERATIONS_MAX, Name, Part};
use super::record::{Hold, Id, Record, Uuid};
use crate::context::WriteContext;
use crate::error::{CommandError, LedgerError};
use crate::keyspace::{self, Expiry, Key};
use crate::notify::NotifyClasses;
use crate::number::DecimalBuffer;
use crate::values::hash::HashValue;
use crate::values::sorted_set::SortedSet;
use crate::values::stream::StreamValue;

/// A generation takes new records for this share of the time that ids are remembered.
const GENERATIONS_PER_PERIOD: i64 = 7;

const VERIFIED: &str = "the books have verified the type";

/// Runs a call on a ledger, which need not exist. Its update is stored if it succeeds or is refused.
pub(crate) fn run<T>(
    context: &mut WriteContext<'_>,
    name: &[u8],
    call: impl FnOnce(&Books<'_>, &mut Update) -> Result<T, LedgerError>,
) -> Result<T, CommandError> {
    let (result, update) = {
        let books = Books::open_or_new(&context.looking(), name)?;
        let mut update = Update::new(&books)?;
        (call(&books, &mut update), update)
    };
    if matches!(result, Ok(_) | Err(LedgerError::Refused(..))) {
        update.store(context, Name::new(name)?);
    }
    Ok(result?)
}

pub(crate) struct Update {
    head: Head,
    now_ms: i64,
    generation_ms: i64,
    /// The id that its entry gets.
    pub(super) entry: StreamId,
    words: Option<Words>,
    /// Generations that are deleted before the edits.
    dropped: Vec<Part>,
    /// Adjacent ones of a table share an effect.
    edits: Vec<Edit>,
}

struct Edit {
    part: Part,
    field: SmallVec<[u8; 40]>,
    action: Action,
}

enum Action {
    Set(Writer),
    Score(i64),
    Remove,
    /// The table only gets a new stamp.
    Stamp,
}

impl Update {
    fn new(books: &Books<'_>) -> Result<Self, CommandError> {
        let entry = StreamValue::next_id(books.last_entry(), books.now.wall_ms());
        Ok(Self {
            head: books.head.clone(),
            now_ms: books.now.log_ms,
            generation_ms: books.limits.id_ms / GENERATIONS_PER_PERIOD,
            entry: entry.ok_or(CommandError::StreamExhausted)?,
            words: None,
            dropped: Vec::new(),
            edits: Vec::with_capacity(4),
        })
    }

    /// Creates the tables of a new ledger. Their marks keep them from ever being empty.
    pub(super) fn create_tables(&mut self) {
        for part in Part::TABLES {
            self.edit(part, MARK_FIELD, Action::Stamp);
        }
    }

    /// Adds the call's one entry to the journal.
    pub(super) fn record_change(&mut self, change: &Change<'_>) {
        let end = &mut self.head.journal;
        let (words, check) = change.to_entry(self.entry, end.check);
        (end.last, end.added_count, end.check) =
            (self.entry, end.added_count.saturating_add(1), check);
        self.words = Some(words);
    }

    pub(super) fn put_account(&mut self, name: &[u8], account: &Account) {
        self.edit(Part::Accounts, name, Action::Set(account.encode()));
    }

    pub(super) fn put_asset(&mut self, asset: &[u8], decimals: u8) {
        let mut value = Writer::default();
        value.number(decimals);
        self.edit(Part::Assets, asset, Action::Set(value));
    }

    pub(super) fn put_record(&mut self, id: &Id<'_>, record: &Record) {
        let set = Action::Set(record.encode());
        match (record, id.uuid) {
            (Record::Held(hold), _) => {
                self.edit(Part::Holds, &id.text, set);
                if let Some(deadline_ms) = hold.deadline_ms {
                    self.edit(Part::Deadlines, &id.text, Action::Score(deadline_ms));
                }
            }
            (_, None) => self.edit(Part::Ids, &id.text, set),
            (_, Some(uuid)) => {
                let part = self.generation_for(uuid);
                self.edit(part, &uuid.field(), set);
            }
        }
    }

    /// Replaces an open hold by its final record.
    pub(super) fn close_hold(&mut self, id: &Id<'_>, hold: &Hold, record: &Record) {
        self.edit(Part::Holds, &id.text, Action::Remove);
        if hold.deadline_ms.is_some() {
            self.edit(Part::Deadlines, &id.text, Action::Remove);
        }
        self.put_record(id, record);
    }

    /// Drops a generation. From now on an unknown id of its time or before is too old.
    pub(super) fn forget(&mut self, generation: &Generation) {
        self.head.forgotten_ms = self.head.forgotten_ms.max(Some(generation.ids_ms.1));
        self.head
            .generations
            .retain(|it| it.number != generation.number);
        self.drop_generation(generation.number);
    }

    /// The newest generation, or a new one if its period has ended and a number is free.
    fn generation_for(&mut self, uuid: Uuid) -> Part {
        let (now_ms, time_ms, generations) = (self.now_ms, uuid.time_ms(), &self.head.generations);
        let has_ended = |it: &Generation| now_ms.saturating_sub(it.started_ms) > self.generation_ms;
        let is_free = |number: &u8| generations.iter().all(|it| it.number != *number);
        if generations.last().is_none_or(has_ended)
            && let Some(number) = (0..GENERATIONS_MAX).find(is_free)
        {
            // A restore of the whole ledger may have left a later generation under this number.
            self.drop_generation(number);
            self.head.generations.push(Generation {
                number,
                stamp: Stamp::default(),
                started_ms: now_ms,
                changed_ms: now_ms,
                ids_ms: (time_ms, time_ms),
            });
        }
        let newest = self
            .head
            .generations
            .last_mut()
            .expect("there was one, or a free number");
        newest.changed_ms = newest.changed_ms.max(now_ms);
        newest.ids_ms = (newest.ids_ms.0.min(time_ms), newest.ids_ms.1.max(time_ms));
        Part::Generation(newest.number)
    }

    /// A table that every head knows changes too, or a head from before could pass for the current one.
    fn drop_generation(&mut self, number: u8) {
        self.dropped.push(Part::Generation(number));
        self.edit(Part::Ids, MARK_FIELD, Action::Stamp);
    }

    fn edit(&mut self, part: Part, field: &[u8], action: Action) {
        let field = SmallVec::from_slice(field);
        self.edits.push(Edit {
            part,
            field,
            action,
        });
    }

    fn store(mut self, context: &mut WriteContext<'_>, name: Name<'_>) {
        if self.edits.is_empty() {
            return;
        }
        for &part in &self.dropped {
            let key = name.key(part);
            if context.remove(context.key(&key)) {
                context.changed_quietly(context.key(&key));
                context.log(&[b"DEL", &key]);
            }
        }
        if let Some(words) = &self.words {
            append(
                context,
                context.key(&name.key(Part::Journal)),
                self.entry,
                words,
            );
        }
        // Positive, and exact as a score.
        let mark = (context.keyspace.random() >> 16).cast_signed() + 1;
        for edits in self.edits.chunk_by(|one, next| one.part == next.part) {
            let part = edits[0].part;
            let bytes = name.key(part);
            let key = context.key(&bytes);
            let len = if part == Part::Deadlines {
                let (len, first_ms) = edit_deadlines(context, key, edits, mark);
                self.head.deadline_ms = first_ms;
                len
            } else {
                edit_hash(context, key, edits, mark)
            };
            context.changed_quietly(key);
            *self.head.stamp_mut(part) = Stamp {
                mark,
                len: len as u64,
            };
        }
        let (key, head) = (context.key(name.bytes), self.head.encode(name.bytes));
        context.put_string(key, &head.0, Expiry::Never);
        context.changed(key, NotifyClasses::MODULE, "ledger.change");
        context.log(&[b"SET", name.bytes, &head.0]);
    }
}

type Effect<'a> = SmallVec<[&'a [u8]; 32]>;

fn append(context: &mut WriteContext<'_>, key: Key<'_>, entry: StreamId, words: &Words) {
    let mut effect = Effect::from_slice(&[b"XADD", key.bytes]);
    effect.extend(words.iter());
    let encodings = context.encodings();
    let journal = context.part_or_create::<StreamValue>(key, keyspace::Part::StreamEnd);
    journal
        .expect(VERIFIED)
        .append(entry, &effect[3..], &encodings);
    context.changed(key, NotifyClasses::STREAM, "xadd");
    context.log(&effect);
}

fn fields(edits: &[Edit]) -> impl Iterator<Item = &[u8]> {
    edits.iter().map(|edit| &edit.field[..]).chain([MARK_FIELD])
}

/// Returns the new number of fields.
fn edit_hash(context: &mut WriteContext<'_>, key: Key<'_>, edits: &[Edit], mark: i64) -> usize {
    let (encodings, mut buffer) = (context.encodings(), DecimalBuffer::new());
    let mark = buffer.format(mark);
    let mut setting = Effect::from_slice(&[b"HSET", key.bytes, MARK_FIELD, mark]);
    let mut hash = context
        .elements_or_create::<HashValue>(key, fields(edits))
        .expect(VERIFIED);
    hash.set(MARK_FIELD, mark, &encodings);
    for Edit { field, action, .. } in edits {
        if let Action::Set(value) = action {
            hash.set(field, &value.0, &encodings);
            setting.extend_from_slice(&[field, &value.0]);
        }
    }
    for field in removed(edits) {
        hash.remove(field);
    }
    let len = hash.as_ref().len();
    drop(hash);
    context.log(&setting);
    removed(edits).for_each(|field| context.log(&[b"HDEL", key.bytes, field]));
    len
}

/// Returns the new number of members, and the first deadline.
fn edit_deadlines(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    edits: &[Edit],
    mark: i64,
) -> (usize, Option<i64>) {
    let encodings = context.encodings();
    let scores = edits.iter().filter_map(|edit| match edit.action {
        Action::Score(deadline_ms) => Some((&edit.field[..], deadline_ms)),
        _ => None,
    });
    let scores = [(MARK_FIELD, -mark)].into_iter().chain(scores);
    let mut set = context
        .elements_or_create::<SortedSet>(key, fields(edits))
        .expect(VERIFIED);
    for (member, score) in scores.clone() {
        set.insert(member, score as f64, &encodings);
    }
    for member in removed(edits) {
        set.remove(member);
    }
    let (len, first) = (
        set.as_ref().len(),
        set.as_ref().at_rank(1).map(|it| it.1.max(0.0) as i64),
    );
    drop(set);
    for (member, score) in scores {
        context.log(&[
            b"ZADD",
            key.bytes,
            DecimalBuffer::new().format(score),
            member,
        ]);
    }
    removed(edits).for_each(|member| context.log(&[b"ZREM", key.bytes, member]));
    (len, first)
}

fn removed(edits: &[Edit]) -> impl Iterator<Item = &[u8]> {
    let removals = edits
        .iter()
        .filter(|it| matches!(it.action, Action::Remove));
    removals.map(|edit| &edit.field[..])
}
