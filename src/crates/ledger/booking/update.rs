//! `Update`: the changes that one fact makes to a ledger's parts. They are collected while the books are
//! read, and then stored together, which cannot fail.

use std::ops::Range;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use crate::books::source::{Source, Table};
use crate::books::{Books, EDITED, KnownHead, MARK_FIELD, broken, holds};
use crate::error::LedgerError;
use crate::format::account::Account;
use crate::format::codec::Writer;
use crate::format::date::Date;
use crate::format::generations::Times;
use crate::format::head::ENTRY_OVERHEAD_BYTES;
use crate::format::head::Head;
use crate::format::id::{Id, Uuid7};
use crate::format::journal::{self, Change};
use crate::format::moments;
use crate::format::occasion::Level;
use crate::format::occasion::Occasion;
use crate::format::order::Booking;
use crate::format::part::Part;
use crate::format::record::{Call, OpenHold, Record};
use crate::format::volume::{Listed, Volume};

/// An update that has needed more memory does not keep it for the next.
const KEPT_BYTES_MAX: usize = 16 << 10;

/// Where the changes of a ledger go.
pub trait Store {
    /// What it has now.
    fn source(&self) -> impl Source;
    /// Makes one change. The books have verified its part. For [`Write::Edit`], it returns the table's new length.
    fn write(&mut self, write: Write<'_>) -> usize;
    /// Logs the fact of an update that has been written, and has led to this head.
    fn log(&mut self, update: &Update, head: &[u8]);
}

/// A change of one part.
#[derive(Clone, Copy, Debug)]
pub enum Write<'a> {
    /// A table goes, if it is there.
    Delete(Part),
    /// The journal gets a packed entry.
    Append(StreamId, &'a [u8]),
    /// Fields of a table change. It is created if it is missing, and goes if it becomes empty.
    Edit(Part, Edits<'a>),
    /// The journal's first entries move to the node's unwritten volumes.
    Close(Volume),
    /// The head is replaced. This comes last.
    Head(&'a [u8]),
}

/// The edits of one table.
#[derive(Clone, Copy, Debug)]
pub struct Edits<'a> {
    edits: &'a [Planned],
    bytes: &'a [u8],
}

/// A field, and what becomes of it.
pub type Edit<'a> = (&'a [u8], Action<&'a [u8]>);

impl<'a> Edits<'a> {
    /// In the order in which they apply.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = Edit<'a>> {
        self.edits.iter().map(move |edit| {
            let action = match &edit.action {
                Action::Set(value) => Action::Set(&self.bytes[value.clone()]),
                Action::Score(score) => Action::Score(*score),
                Action::Remove => Action::Remove,
            };
            (&self.bytes[edit.field.clone()], action)
        })
    }
}

/// What becomes of a field.
#[derive(Clone, Copy, Debug)]
pub enum Action<Value> {
    /// It gets a value.
    Set(Value),
    /// It gets a score.
    Score(i64),
    /// It goes.
    Remove,
}

/// A place in [`Update::bytes`].
type Span = Range<usize>;

/// The changes of one fact. Its memory serves one call after the other.
#[derive(Debug, Default)]
pub struct Update {
    pub(crate) head: Box<Head>,
    /// The id that its entry gets.
    pub(crate) entry: StreamId,
    bytes: Writer,
    /// Empty until a fact is booked.
    fact: Span,
    /// Its packed entry, if it has one.
    packed: Option<Span>,
    /// Generations that are deleted before the edits.
    dropped: Vec<Part>,
    /// Its entries leave the journal after the edits.
    closed: Option<Volume>,
    edits: Vec<Planned>,
}

#[derive(Debug)]
struct Planned {
    part: Part,
    field: Span,
    action: Action<Span>,
}

impl Update {
    /// Forgets the last fact, and starts from these books.
    pub(crate) fn begin(&mut self, books: &Books<'_>) -> Result<(), LedgerError> {
        let entry = moments::next_entry(books.last_entry(), books.now().wall_ms, &books.head.steps);
        self.entry = entry.ok_or(LedgerError::Exhausted)?;
        self.head.copy_from(books.head);
        (self.fact, self.packed, self.closed) = (0..0, None, None);
        self.bytes.0.clear();
        self.dropped.clear();
        self.edits.clear();
        Ok(())
    }

    /// The digest of a call.
    pub(crate) fn call(&mut self, booking: &Booking<'_>, level: Level) -> Call {
        booking.call(level, &mut self.bytes)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fact.is_empty()
    }

    /// Adds the fact's one entry to the journal.
    pub(crate) fn add_entry(
        &mut self,
        change: &Change<'_>,
        id: Option<&Id<'_>>,
        now: &Occasion<'_>,
    ) {
        let (entry, mut check) = (self.entry, self.head.journal.check);
        let pack =
            |it: &mut Writer| check = journal::pack(entry, (change, id), Some(now.user), check, it);
        let packed = self.bytes.span(pack);
        self.head.journal.bytes += (packed.len() + ENTRY_OVERHEAD_BYTES) as u64;
        self.packed = Some(packed);
        let end = &mut self.head.journal;
        (end.last, end.added_count, end.check) =
            (self.entry, end.added_count.saturating_add(1), check);
        self.head.clock_ms = self.head.clock_ms.max(now.log_ms);
    }

    pub(crate) fn put_account(&mut self, name: &[u8], account: &Account<'_>) {
        self.set(Part::Accounts, name, |it| account.write(it));
    }

    pub(crate) fn put_hold(&mut self, id: &Id<'_>, hold: &OpenHold<'_>) {
        self.set(Part::Holds, id.field(), |it| hold.write(it));
        if let Some(deadline_ms) = hold.deadline_ms {
            self.edit(Part::Deadlines, id.field(), Action::Score(deadline_ms));
        }
        if self.head.len(Part::Parties) > 0 {
            self.edit_parties(id.field(), hold, &Action::Score(0));
        }
    }

    pub(crate) fn remove_hold(&mut self, id: &Id<'_>, hold: &OpenHold<'_>) {
        self.remove(Part::Holds, id.field());
        if hold.deadline_ms.is_some() {
            self.remove(Part::Deadlines, id.field());
        }
        if self.head.len(Part::Parties) > 0 {
            self.edit_parties(id.field(), hold, &Action::Remove);
        }
    }

    /// Starts the index of the open holds.
    pub(crate) fn index_holds(&mut self, books: &Books<'_>) -> Result<(), LedgerError> {
        books
            .for_each_hold(&mut |field, hold| self.edit_parties(field, hold, &Action::Score(0)))?;
        (!self.edits.is_empty()).ok_or_else(|| broken(Part::Holds, EDITED))
    }

    fn edit_parties(&mut self, field: &[u8], hold: &OpenHold<'_>, action: &Action<Span>) {
        for account in [hold.from, hold.to] {
            self.edit(
                Part::Parties,
                &holds::member_of(account, field),
                action.clone(),
            );
        }
    }

    /// Lists the fact's entry as the seal of a day.
    pub(crate) fn put_seal(&mut self, day: Date) {
        self.edit(
            Part::Seals,
            &self.entry.text(),
            Action::Score(day.number().into()),
        );
    }

    /// Stores a final record. That of a hash which looks like a UUIDv7 of the future is kept for good.
    pub(crate) fn put_record(&mut self, id: &Id<'_>, record: &Record<'_>, now: &Occasion<'_>) {
        let is_hash = |it: &Uuid7| now.level >= Level::Ten && it.is_far_ahead_of(now.wall_ms);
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
    pub(crate) fn replace_record(&mut self, part: Part, id: &Id<'_>, record: &Record<'_>) {
        match (part, id.uuid7) {
            (Part::Generation(_), Some(uuid)) => {
                self.set(part, &uuid.field(), |it| record.write(it));
            }
            _ => self.keep_record(id, record),
        }
    }

    /// Lists a volume that so many entries precede.
    pub(crate) fn list(&mut self, volume: Volume, earlier_count: u64) {
        self.edit(
            Part::Volumes,
            &volume.to_bytes(),
            Action::Score(earlier_count.cast_signed()),
        );
    }

    /// Lists a gap in place of its volume, or the other way round.
    pub(crate) fn relist(&mut self, listed: Listed) {
        let score = Action::Score(listed.earlier_count.cast_signed());
        self.edit(Part::Volumes, &listed.member(), score);
        self.remove(Part::Volumes, &listed.toggled().member());
    }

    /// Lists a volume, and moves the journal's first entries into it.
    pub(crate) fn close(&mut self, volume: Volume, earlier_count: u64) {
        self.list(volume, earlier_count);
        self.closed = Some(volume);
    }

    /// Stores a final record for good.
    pub(crate) fn keep_record(&mut self, id: &Id<'_>, record: &Record<'_>) {
        self.set(Part::Ids, id.field(), |it| record.write(it));
    }

    pub(crate) fn forget(&mut self, times: Times, generation: Option<u8>) {
        self.head.generations.forget(times);
        if let Some(number) = generation {
            self.head.generations.kept.retain(|it| it.number != number);
            self.drop_generation(number);
        }
    }

    fn drop_generation(&mut self, number: u8) {
        let part = Part::Generation(number);
        self.head.lens[part.index()] = 0;
        self.dropped.push(part);
    }

    pub(crate) fn set(&mut self, part: Part, field: &[u8], write: impl FnOnce(&mut Writer)) {
        let value = self.bytes.span(write);
        self.edit(part, field, Action::Set(value));
    }

    pub(crate) fn remove(&mut self, part: Part, field: &[u8]) {
        self.edit(part, field, Action::Remove);
    }

    #[inline]
    fn edit(&mut self, part: Part, field: &[u8], action: Action<Span>) {
        let field = self.bytes.span(|it| it.bytes(field));
        self.edits.push(Planned {
            part,
            field,
            action,
        });
    }

    /// Ends the booking of a fact. Storing relies on the check of the tables that it will touch.
    pub(crate) fn finish(
        &mut self,
        books: &Books<'_>,
        now: &Occasion<'_>,
        write_fact: impl FnOnce(&mut Writer),
    ) -> Result<(), LedgerError> {
        assert!(self.is_empty(), "an update has one fact");
        let tables = self.edits.iter().map(|it| it.part);
        let mut kept = tables.filter(|it| !self.dropped.contains(it));
        kept.try_for_each(|table| books.verify(table))?;
        self.fact = self.bytes.span(|writer| {
            now.write(writer);
            write_fact(writer);
        });
        Ok(())
    }

    /// Makes and logs the changes. The new head becomes the `known` one.
    #[inline]
    pub(crate) fn store(&mut self, store: &mut impl Store, known: &mut KnownHead) {
        assert!(!self.head.is_old(), "a ledger is converted first");
        let (mut lens, mut deadline_ms) = (self.head.lens, self.head.deadline_ms);
        self.for_each_write(|write| {
            let len = store.write(write);
            if let Write::Edit(part, _) = write {
                lens[part.index()] = len as u64;
                match part {
                    Part::Deadlines => deadline_ms = first_deadline_ms(&store.source()),
                    Part::Routes => drop(known.routes.take()),
                    _ => {}
                }
            }
        });
        (self.head.lens, self.head.deadline_ms) = (lens, deadline_ms);
        self.encode_head(store.source().name(), known);
        store.write(Write::Head(&known.bytes));
        store.log(self, &known.bytes);
        if self.bytes.0.capacity() > KEPT_BYTES_MAX {
            *self = Self::default();
        }
    }

    fn encode_head(&mut self, name: &[u8], known: &mut KnownHead) {
        let mut writer = Writer(std::mem::take(&mut known.bytes));
        writer.0.clear();
        self.head.write(name, &mut writer);
        known.bytes = writer.0;
        debug_assert_eq!(Head::decode(&known.bytes, name).as_ref(), Some(&*self.head));
        std::mem::swap(&mut known.decoded, &mut self.head);
    }

    /// The fact, as the log has it.
    #[inline]
    #[must_use]
    pub fn fact(&self) -> &[u8] {
        self.at(&self.fact)
    }

    /// All writes but that of the head.
    #[inline]
    pub fn for_each_write(&self, mut each: impl FnMut(Write<'_>)) {
        for &part in &self.dropped {
            each(Write::Delete(part));
        }
        if let Some(packed) = &self.packed {
            each(Write::Append(self.entry, self.at(packed)));
        }
        for edits in self.edits.chunk_by(|one, next| one.part == next.part) {
            let bytes = &self.bytes.0;
            each(Write::Edit(edits[0].part, Edits { edits, bytes }));
        }
        if let Some(volume) = self.closed {
            each(Write::Close(volume));
        }
    }

    #[inline]
    fn at(&self, span: &Span) -> &[u8] {
        &self.bytes.0[span.clone()]
    }
}

fn first_deadline_ms(source: &dyn Source) -> Option<i64> {
    let (_, score) = first_to_expire(source.table(Part::Deadlines).ok()?)?;
    Some(score.max(0.0) as i64)
}

/// In a ledger of release 0.7.0, the mark comes before it.
pub(crate) fn first_to_expire(deadlines: &dyn Table) -> Option<(Element<'_>, f64)> {
    let mut first_two = (0..2).filter_map(|rank| deadlines.at_rank(rank));
    first_two.find(|it| it.0 != Element::Text(MARK_FIELD))
}
