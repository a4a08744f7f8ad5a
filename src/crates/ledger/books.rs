//! `Books`: read access to one ledger. Each key is compared with the head before it is used.

use std::cell::Cell;

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;

use super::account::Account;
use super::amount::{DECIMALS_MAX, Money};
use super::codec::Reader;
use super::fact::Occasion;
use super::head::{Due, Head};
use super::id::Id;
use super::keys::{Name, Part};
use super::moments::{Step, TOLERANCE_MS, signed_time_of};
use super::record::{Hold, Record};
use super::volume::List;
use super::{Limits, old_data};
use crate::clock::{self, ClockRecord};
use crate::context::ReadContext;
use crate::error::{CommandError, LedgerError};
use crate::keyspace::{DatabaseIndex, Entry, Keyspace};
use crate::value::{Collection as _, ValueRef};
use crate::values::direction::Direction;
use crate::values::hash::{HashRef, HashValue};
use crate::values::sorted_set::SortedSet;
use crate::values::stream::StreamValue;

pub(crate) struct Books<'a> {
    pub(super) keyspace: &'a Keyspace,
    database: DatabaseIndex,
    pub(super) name: Name<'a>,
    pub(super) head: Head,
    /// `None` for a ledger that OPEN is about to create.
    pub(super) journal: Option<&'a StreamValue>,
    accounts: Option<HashRef<'a>>,
    /// A bit for each table that was found as the head says.
    verified: Cell<u32>,
    pub(super) now: Occasion<'a>,
}

/// What LEDGER.SCAN lists.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Listing {
    Accounts,
    Holds,
}

impl Listing {
    /// The id of a listed hold as its entry has it, unless that is its field.
    pub(crate) fn spelling_in(self, value: Element<'_>) -> Option<Vec<u8>> {
        match (self, value) {
            (Self::Holds, Element::Text(bytes)) => match Reader::whole(bytes, Record::read)? {
                Record::Held(hold) => hold.spelling.map(<[u8]>::to_vec),
                _ => None,
            },
            _ => None,
        }
    }
}

impl<'a> Books<'a> {
    /// The books of a ledger that exists.
    pub(crate) fn open(context: &ReadContext<'a>, name: &'a [u8]) -> Result<Self, LedgerError> {
        let books = Self::open_or_new(context, Name::new(name)?)?;
        books.check_exists()?;
        Ok(books)
    }

    /// Like [`Self::open`], but gives empty books if there is nothing of the ledger.
    pub(super) fn open_or_new(
        context: &ReadContext<'a>,
        name: Name<'a>,
    ) -> Result<Self, LedgerError> {
        let mut books = Self {
            keyspace: context.keyspace,
            database: context.database,
            name,
            head: Head::default(),
            journal: None,
            accounts: None,
            verified: Cell::new(0),
            now: Occasion::of(context.keyspace),
        };
        match books.find(&name.head_key()) {
            Some(entry) if Due::of(entry.value()).is_some() => books.read_head(entry)?,
            other => books.begin(other)?,
        }
        Ok(books)
    }

    fn read_head(&mut self, entry: &Entry) -> Result<(), LedgerError> {
        let problem = |text: &str| LedgerError::Broken(format!("the key with its name {text}"));
        self.head = Head::decode(entry.value(), self.name.bytes)
            .ok_or_else(|| problem("was renamed or edited"))?;
        if entry.has_deadline() {
            return Err(problem(HAS_TTL));
        }
        let end = (self.head.journal.last, self.head.journal.added_count);
        self.journal = match self.value(Part::Journal)? {
            ValueRef::Stream(it) if (it.last_id(), it.entries_added()) == end => Some(it),
            _ => return Err(broken(Part::Journal, DIFFERS)),
        };
        self.accounts = self.hash(Part::Accounts)?;
        match &self.head.marks {
            Some(marks) => old_data::verify_marks(self, marks),
            None => Ok(()),
        }
    }

    /// Consumers may have created the journal already, for their groups.
    fn begin(&self, at_name: Option<&Entry>) -> Result<(), LedgerError> {
        let is_left = |&part: &Part| match self.find(&self.name.key(part)) {
            Some(entry) if part == Part::Journal && !entry.has_deadline() => {
                StreamValue::of(entry.value()).is_none_or(|it| it.last_id() != StreamId::MIN)
            }
            found => found.is_some(),
        };
        if let Some(part) = Part::all().find(is_left) {
            return Err(LedgerError::Broken(format!(
                "the key with its name was deleted or replaced, but the one that ends with `:{part}` is left"
            )));
        }
        at_name.map_or(Ok(()), |_| Err(CommandError::WrongType.into()))
    }

    pub(super) const fn check_exists(&self) -> Result<(), LedgerError> {
        match self.journal {
            Some(_) => Ok(()),
            None => Err(LedgerError::NoLedger),
        }
    }

    pub(super) const fn limits(&self) -> &'a Limits {
        &self.keyspace.options.ledger
    }

    /// The id of the journal's last entry.
    pub(crate) const fn last_entry(&self) -> StreamId {
        self.head.journal.last
    }

    pub(crate) fn account(&self, name: &[u8]) -> Result<Option<Account<'a>>, LedgerError> {
        field_of(Part::Accounts, self.accounts, name, Account::read)
    }

    pub(super) fn decimals(&self, asset: &[u8]) -> Result<Option<u8>, LedgerError> {
        self.field(Part::Assets, asset, |reader| {
            reader.number().filter(|&it| it <= DECIMALS_MAX)
        })
    }

    /// The id that a text names. A spelling that has a record of its own from release 0.7.0 is an id
    /// of its own.
    pub(crate) fn id<'t>(&self, text: &'t [u8]) -> Result<Id<'t>, LedgerError> {
        let id = Id::parse(text)?;
        if id.is_standard() {
            return Ok(id);
        }
        let exact = id.clone().exact();
        match self.head.is_old() || self.stored_record(&exact)?.is_some() {
            true => Ok(exact),
            false => Ok(id),
        }
    }

    /// The record of an id. `None` may also mean that it was forgotten.
    pub(super) fn stored_record(&self, id: &Id<'_>) -> Result<Option<Record<'a>>, LedgerError> {
        Ok(self.locate(id)?.map(|it| it.1))
    }

    /// The same, with the table that has it.
    #[inline]
    pub(super) fn locate(&self, id: &Id<'_>) -> Result<Option<(Part, Record<'a>)>, LedgerError> {
        let look = |part, field: &[u8]| {
            Ok::<_, LedgerError>(self.field(part, field, Record::read)?.map(|it| (part, it)))
        };
        if let found @ Some(_) = look(Part::Holds, id.field())? {
            return Ok(found);
        }
        if let Some(uuid) = id.uuid7 {
            for number in self.head.generations.covering(uuid.time_ms()) {
                if let found @ Some(_) = look(Part::Generation(number), &uuid.field())? {
                    return Ok(found);
                }
            }
        }
        look(Part::Ids, id.field())
    }

    pub(super) fn volumes(&self) -> Result<List<'a>, LedgerError> {
        Ok(List(self.table(Part::Volumes)?.and_then(SortedSet::of)))
    }

    /// A hold's amount, with the decimals of its asset.
    pub(crate) fn amount_of(&self, hold: &Hold<'_>) -> Result<Money, LedgerError> {
        let payer = self.account(hold.from)?;
        let amount = payer.and_then(|it| Some(it.money(hold.amount.in_units(it.decimals)?)));
        amount.ok_or_else(|| broken(Part::Holds, EDITED))
    }

    pub(super) fn has_overdue_hold(&self) -> bool {
        self.head
            .deadline_ms
            .is_some_and(|ms| ms <= self.now.log_ms)
    }

    /// The hash whose fields are the names.
    pub(crate) fn listed(&self, listing: Listing) -> Result<Option<HashRef<'a>>, LedgerError> {
        self.hash(match listing {
            Listing::Accounts => Part::Accounts,
            Listing::Holds => Part::Holds,
        })
    }

    /// The steps of the clock that the head lacks, each with the log time that follows it.
    pub(super) fn new_steps(&self) -> Vec<(Step, i64)> {
        let (logged, newest) = (&self.keyspace.clock_records, self.keyspace.wall_clock);
        let mut steps = Vec::new();
        if self.journal.is_some() && newest.log_ms >= self.head.clock_ms {
            let unlogged = clock::unlogged(self.keyspace);
            let is_new = |it: &&ClockRecord| {
                it.log_ms >= self.head.clock_ms && it.step_ms.abs() > TOLERANCE_MS
            };
            for it in logged.as_slice().iter().chain(&unlogged).filter(is_new) {
                steps.push((
                    self.step(it.wall_ms - it.step_ms, it.wall_ms),
                    it.log_ms + 1,
                ));
            }
        }
        // The ledger may have come from a group with another clock.
        let last = steps.last().map(|it| &it.0).or(self.head.steps.last());
        let last = last.filter(|it| it.last == self.last_entry());
        let known_ms = last.map_or(signed_time_of(self.last_entry()), |it| it.after_ms);
        if known_ms > self.now.wall_ms.saturating_add(TOLERANCE_MS) {
            steps.push((self.step(known_ms, self.now.wall_ms), self.now.log_ms));
        }
        steps
    }

    fn step(&self, before_ms: i64, after_ms: i64) -> Step {
        let mut step = Step {
            last: self.last_entry(),
            before_ms,
            after_ms,
            sure_until_ms: before_ms.min(after_ms),
        };
        if after_ms < before_ms && signed_time_of(step.last) > after_ms {
            // Entries from the future have wrong times. The first one may have left the journal.
            let ms = u64::try_from(after_ms).unwrap_or(0);
            let from = StreamId { ms, sequence: 0 };
            let journal = self.journal.filter(|it| it.first_id() < from);
            let first = journal.and_then(|it| it.range(from, step.last, Direction::Forward).next());
            let first_ms = first.map_or(after_ms, |it| signed_time_of(it.id));
            let written_ms = first_ms.saturating_add(step.size_ms() - TOLERANCE_MS);
            step.sure_until_ms = written_ms.min(after_ms);
        }
        step
    }

    /// `None` if it is empty.
    pub(super) fn table(&self, part: Part) -> Result<Option<ValueRef<'a>>, LedgerError> {
        let len = self.head.len(part);
        if len == 0 {
            return Ok(None);
        }
        let value = self.value(part)?;
        let found_len = match value {
            ValueRef::SortedSet(set) if part.is_sorted_set() => set.len(),
            ValueRef::Hash(hash) if !part.is_sorted_set() => hash.len(),
            _ => 0,
        };
        if found_len as u64 != len {
            return Err(broken(part, DIFFERS));
        }
        self.verified.update(|bits| bits | 1 << part.table_index());
        Ok(Some(value))
    }

    /// Checks that a table is as the head says, even if it should be empty.
    pub(super) fn verify(&self, part: Part) -> Result<(), LedgerError> {
        if self.verified.get() & 1 << part.table_index() != 0 {
            return Ok(());
        }
        match self.table(part)? {
            None if self.find(&self.name.key(part)).is_some() => Err(broken(part, DIFFERS)),
            _ => Ok(()),
        }
    }

    pub(super) fn hash(&self, part: Part) -> Result<Option<HashRef<'a>>, LedgerError> {
        Ok(self.table(part)?.and_then(HashValue::of))
    }

    pub(super) fn field<T>(
        &self,
        part: Part,
        name: &[u8],
        read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
    ) -> Result<Option<T>, LedgerError> {
        field_of(part, self.hash(part)?, name, read)
    }

    fn value(&self, part: Part) -> Result<ValueRef<'a>, LedgerError> {
        match self.find(&self.name.key(part)) {
            None => Err(broken(part, "is missing")),
            Some(entry) if entry.has_deadline() => Err(broken(part, HAS_TTL)),
            Some(entry) => Ok(entry.value()),
        }
    }

    fn find(&self, key: &[u8]) -> Option<&'a Entry> {
        self.keyspace.peek(self.database, self.keyspace.key(key))
    }

    /// Checks a new name or id against its limit.
    pub(super) fn check_name(&self, what: &'static str, name: &[u8]) -> Result<(), LedgerError> {
        match name.len() {
            0 => Err(LedgerError::Empty(what)),
            len if len > self.limits().name_bytes_max => {
                Err(LedgerError::Exceeds(what, "name-bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that there is memory for something new.
    pub(super) fn check_memory(&self) -> Result<(), LedgerError> {
        match self.keyspace.ledger_sender.is_out_of_memory {
            true => Err(CommandError::OutOfMemory.into()),
            false => Ok(()),
        }
    }
}

/// No value of a ledger is the text of an integer.
fn field_of<'a, T>(
    part: Part,
    hash: Option<HashRef<'a>>,
    name: &[u8],
    read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Result<Option<T>, LedgerError> {
    match hash
        .filter(|_| !name.is_empty())
        .and_then(|it| it.get(name))
    {
        None => Ok(None),
        Some(Element::Text(bytes)) if let Some(value) = Reader::whole(bytes, read) => {
            Ok(Some(value))
        }
        Some(_) => Err(broken(part, EDITED)),
    }
}

const HAS_TTL: &str = "has a TTL; remove it with PERSIST or HPERSIST";
pub(super) const DIFFERS: &str = "was changed by another command, or is of another moment";
pub(super) const EDITED: &str = "was edited by another command";

#[cold]
pub(super) fn broken(part: Part, problem: &str) -> LedgerError {
    LedgerError::Broken(format!("its key that ends with `:{part}` {problem}"))
}
