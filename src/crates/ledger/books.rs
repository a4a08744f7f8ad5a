//! `Books`: read access to one ledger. Each part is compared with the head before it is used.

pub(crate) mod entries;
pub(crate) mod holds;
pub mod lookup;
pub(crate) mod routes;
pub(crate) mod seals;
pub(crate) mod source;
pub mod statement;
pub(crate) mod summary;
pub(crate) mod unwritten;
pub(crate) mod warming;

use std::cell::{Cell, OnceCell};

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{DecimalBuffer, Element};

use crate::error::LedgerError;
use crate::format::account::Account;
use crate::format::amount::{DECIMALS_MAX, Money};
use crate::format::codec::Reader;
use crate::format::head::{Head, Marks, is_head};
use crate::format::id::Id;
use crate::format::moments::{Step, Steps, TOLERANCE_MS, signed_time_of};
use crate::format::occasion::Occasion;
use crate::format::part::Part;
use crate::format::record::{OpenHold, Record};
use routes::Routes;
use source::{Environment, Journal, Limits, ReadOrder, Source, Table, Unfit};

/// The field that holds a table's mark in release 0.7.0, and that keeps the table of routes. No name or id is empty.
pub(crate) const MARK_FIELD: &[u8] = b"";

/// One ledger, as it is now.
pub struct Books<'a> {
    pub(crate) source: &'a dyn Source,
    pub(crate) environment: Environment<'a>,
    pub(crate) head: &'a Head,
    /// `None` for a ledger that OPEN is about to create.
    pub(crate) journal: Option<&'a dyn Journal>,
    accounts: Option<&'a dyn Table>,
    routes: &'a OnceCell<Routes>,
    /// A bit for each table that was found as the head says.
    verified: Cell<u32>,
}

/// A head in both forms, so that it is decoded again only if something else has changed it.
#[derive(Debug, Default)]
pub(crate) struct KnownHead {
    pub(crate) bytes: Vec<u8>,
    pub(crate) decoded: Box<Head>,
    /// Those of this head, once a call has needed them.
    pub(crate) routes: OnceCell<Routes>,
}

impl KnownHead {
    /// Returns whether the ledger exists. If not, the head is that of a new one.
    fn refresh(&mut self, source: &dyn Source) -> Result<bool, LedgerError> {
        let problem = |text: &str| LedgerError::Broken(format!("the key with its name {text}"));
        match source.head() {
            Ok(bytes) if *bytes == *self.bytes && !bytes.is_empty() => Ok(true),
            Ok(bytes) if is_head(bytes) => {
                let head = Head::decode(bytes, source.name());
                *self.decoded = head.ok_or_else(|| problem("was renamed or edited"))?;
                bytes.clone_into(&mut self.bytes);
                self.routes.take();
                Ok(true)
            }
            Err(Unfit::Expiring) => Err(problem(HAS_TTL)),
            other => {
                *self = Self::default();
                check_nothing_is_left(source)?;
                (other == Err(Unfit::Missing))
                    .then_some(false)
                    .ok_or(LedgerError::WrongType)
            }
        }
    }
}

/// Consumers may have created the journal already, for their groups.
fn check_nothing_is_left(source: &dyn Source) -> Result<(), LedgerError> {
    let is_left = |&part: &Part| match part {
        Part::Journal => !matches!(
            source.journal().map(|it| it.end().0),
            Ok(StreamId::MIN) | Err(Unfit::Missing)
        ),
        _ => source.has(part),
    };
    Part::all().find(is_left).map_or(Ok(()), |part| {
        Err(LedgerError::Broken(format!(
            "the key with its name was deleted or replaced, or its import has stopped halfway, but the one that ends with `:{part}` is left"
        )))
    })
}

/// What LEDGER.SCAN lists.
#[derive(Clone, Copy, Debug)]
pub enum Listing {
    /// All accounts.
    Accounts,
    /// The open holds.
    Holds,
}

impl Listing {
    /// The id of a listed hold as its entry has it, unless that is its field.
    pub fn spelling_in(self, value: Element<'_>) -> Option<Vec<u8>> {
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
    /// They are empty if there is nothing of the ledger.
    #[inline]
    pub(crate) fn open(
        source: &'a dyn Source,
        known: &'a mut KnownHead,
    ) -> Result<Self, LedgerError> {
        let exists = known.refresh(source)?;
        let mut books = Self {
            source,
            environment: source.environment(),
            head: &known.decoded,
            journal: None,
            accounts: None,
            routes: &known.routes,
            verified: Cell::new(0),
        };
        if exists {
            books.find_parts()?;
        }
        Ok(books)
    }

    fn find_parts(&mut self) -> Result<(), LedgerError> {
        let journal = self
            .source
            .journal()
            .map_err(|it| unfit(Part::Journal, it))?;
        if journal.end() != (self.head.journal.last, self.head.journal.added_count) {
            return Err(broken(Part::Journal, DIFFERS));
        }
        (self.journal, self.accounts) = (Some(journal), self.table(Part::Accounts)?);
        self.head
            .marks
            .as_ref()
            .map_or(Ok(()), |it| self.verify_marks(it))
    }

    /// In release 0.7.0, any command could change a table. In the deadlines, the mark is a negative score, and so comes first.
    fn verify_marks(&self, marks: &Marks) -> Result<(), LedgerError> {
        for part in self.head.tables() {
            let mark = self.table(part)?.and_then(|table| match table.at_rank(0) {
                Some((field, score)) => {
                    (field == Element::Text(MARK_FIELD)).then_some(-score as i64)
                }
                None => table.get(MARK_FIELD)?.as_integer(),
            });
            if mark != Some(marks[part.index()]) {
                return Err(broken(part, DIFFERS));
            }
        }
        Ok(())
    }

    pub(crate) const fn check_exists(&self) -> Result<(), LedgerError> {
        match self.journal {
            Some(_) => Ok(()),
            None => Err(LedgerError::NoLedger),
        }
    }

    pub(crate) const fn limits(&self) -> &'a Limits {
        self.environment.limits
    }

    pub(crate) const fn now(&self) -> &Occasion<'a> {
        &self.environment.now
    }

    /// The id of the journal's last entry.
    pub const fn last_entry(&self) -> StreamId {
        self.head.journal.last
    }

    /// An account by its name.
    #[inline]
    pub fn account(&self, name: &[u8]) -> Result<Option<Account<'a>>, LedgerError> {
        field_of(Part::Accounts, self.accounts, name, Account::read)
    }

    pub(crate) fn decimals(&self, asset: &[u8]) -> Result<Option<u8>, LedgerError> {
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
    #[inline(always)] // A record is large, and most ids have none.
    pub(crate) fn stored_record(&self, id: &Id<'_>) -> Result<Option<Record<'a>>, LedgerError> {
        self.find_record(id)?
            .map(|(part, value)| decoded(part, value, Record::read))
            .transpose()
    }

    /// The same, with the table that has it.
    pub(crate) fn locate(&self, id: &Id<'_>) -> Result<Option<(Part, Record<'a>)>, LedgerError> {
        let decode = |(part, value)| Ok((part, decoded(part, value, Record::read)?));
        self.find_record(id)?.map(decode).transpose()
    }

    fn find_record(&self, id: &Id<'_>) -> Result<Option<(Part, Element<'a>)>, LedgerError> {
        let look =
            |part, table: Option<&'a dyn Table>, field: &[u8]| Some((part, table?.get(field)?));
        if let found @ Some(_) = look(Part::Holds, self.table(Part::Holds)?, id.field()) {
            return Ok(found);
        }
        if let Some(uuid) = id.uuid7 {
            for part in self
                .head
                .generations
                .covering(uuid.time_ms())
                .map(Part::Generation)
            {
                if let found @ Some(_) = look(part, self.table(part)?, &uuid.field()) {
                    return Ok(found);
                }
            }
        }
        Ok(look(Part::Ids, self.table(Part::Ids)?, id.field()))
    }

    /// A hold's amount, with the decimals of its asset.
    pub fn amount_of(&self, hold: &OpenHold<'_>) -> Result<Money, LedgerError> {
        let payer = self.account(hold.from)?;
        let amount = payer.and_then(|it| Some(it.money(hold.amount.in_units(it.decimals)?)));
        amount.ok_or_else(|| broken(Part::Holds, EDITED))
    }

    pub(crate) fn has_overdue_hold(&self) -> bool {
        self.head
            .deadline_ms
            .is_some_and(|ms| ms <= self.now().log_ms)
    }

    /// The table whose fields are the names.
    pub fn listed(&self, listing: Listing) -> Result<Option<&'a dyn Table>, LedgerError> {
        self.table(match listing {
            Listing::Accounts => Part::Accounts,
            Listing::Holds => Part::Holds,
        })
    }

    /// All steps of the clock. The head gets each only with the ledger's next change.
    #[must_use]
    pub fn steps(&self) -> Steps {
        let new = self.new_steps().into_iter().map(|it| it.0);
        Steps(self.head.steps.iter().copied().chain(new).collect())
    }

    /// The steps of the clock that the head lacks, each with the log time that follows it.
    pub(crate) fn new_steps(&self) -> Vec<(Step, i64)> {
        let mut steps = Vec::new();
        if self.journal.is_some() {
            for it in self.source.clock_steps(self.head.clock_ms) {
                if (it.after_ms - it.before_ms).abs() > TOLERANCE_MS {
                    steps.push((self.step(it.before_ms, it.after_ms), it.log_ms + 1));
                }
            }
        }
        // The ledger may have come from a group with another clock.
        let last = steps.last().map(|it| &it.0).or(self.head.steps.last());
        let last = last.filter(|it| it.last == self.last_entry());
        let known_ms = last.map_or(signed_time_of(self.last_entry()), |it| it.after_ms);
        if known_ms > self.now().wall_ms.saturating_add(TOLERANCE_MS) {
            steps.push((self.step(known_ms, self.now().wall_ms), self.now().log_ms));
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
            let journal = self.journal.filter(|it| it.id_at(0) < Some(from));
            let first =
                journal.and_then(|it| it.entries(from, step.last, ReadOrder::OldestFirst).next());
            let first_ms = first.map_or(after_ms, |it| signed_time_of(it.id));
            let written_ms = first_ms.saturating_add(step.size_ms() - TOLERANCE_MS);
            step.sure_until_ms = written_ms.min(after_ms);
        }
        step
    }

    /// `None` if it is empty.
    #[inline]
    pub(crate) fn table(&self, part: Part) -> Result<Option<&'a dyn Table>, LedgerError> {
        match self.head.len(part) {
            0 => Ok(None),
            len => self.table_with(part, len).map(Some),
        }
    }

    fn table_with(&self, part: Part, len: u64) -> Result<&'a dyn Table, LedgerError> {
        let table = self.source.table(part).map_err(|it| unfit(part, it))?;
        if table.fields_count() as u64 != len {
            return Err(broken(part, DIFFERS));
        }
        self.verified.update(|bits| bits | 1 << part.index());
        Ok(table)
    }

    /// Checks that all tables are as the head says. It takes constant time.
    pub fn verify_all(&self) -> Result<(), LedgerError> {
        self.head.tables().try_for_each(|it| self.verify(it))
    }

    /// Checks that a table is as the head says, even if it should be empty.
    pub(crate) fn verify(&self, part: Part) -> Result<(), LedgerError> {
        if self.verified.get() & 1 << part.index() != 0 {
            return Ok(());
        }
        match self.table(part)? {
            None if !matches!(self.source.table(part), Err(Unfit::Missing)) => {
                Err(broken(part, DIFFERS))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn for_each_field(
        &self,
        part: Part,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), LedgerError> {
        if let Some(table) = self.table(part)? {
            for_each_in(table, &mut |field, _| {
                visit(field.to_bytes(&mut DecimalBuffer::new()));
            });
        }
        Ok(())
    }

    #[inline]
    pub(crate) fn field<T>(
        &self,
        part: Part,
        name: &[u8],
        read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
    ) -> Result<Option<T>, LedgerError> {
        field_of(part, self.table(part)?, name, read)
    }

    /// Checks a new name or id against its limit.
    pub(crate) fn check_name(&self, what: &'static str, name: &[u8]) -> Result<(), LedgerError> {
        match name.len() {
            0 => Err(LedgerError::Empty(what)),
            len if len > self.limits().name_bytes_max => {
                Err(LedgerError::Exceeds(what, "name-bytes"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that there is memory for something new.
    pub(crate) fn check_memory(&self) -> Result<(), LedgerError> {
        match self.environment.is_out_of_memory {
            true => Err(LedgerError::OutOfMemory),
            false => Ok(()),
        }
    }
}

/// Visits all fields with their values.
fn for_each_in(table: &dyn Table, visit: &mut dyn FnMut(Element<'_>, Element<'_>)) {
    const STEP_COUNT: usize = 1024;
    let mut cursor = Some(0);
    while let Some(from) = cursor {
        cursor = table.scan(from, STEP_COUNT, visit);
    }
}

/// The rank of the first member of a sorted set that passes a test, as all later ones do.
fn first_rank(table: &dyn Table, passes: impl Fn(Element<'_>, f64) -> bool) -> usize {
    let (mut low, mut high) = (0, table.fields_count());
    while low < high {
        let middle = low.midpoint(high);
        match table.at_rank(middle).is_none_or(|it| passes(it.0, it.1)) {
            true => high = middle,
            false => low = middle + 1,
        }
    }
    low
}

#[inline]
fn field_of<'a, T>(
    part: Part,
    table: Option<&'a dyn Table>,
    name: &[u8],
    read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Result<Option<T>, LedgerError> {
    let value = table
        .filter(|_| !name.is_empty())
        .and_then(|it| it.get(name));
    value.map(|it| decoded(part, it, read)).transpose()
}

/// No value of a ledger is the text of an integer.
#[inline]
fn decoded<'a, T>(
    part: Part,
    value: Element<'a>,
    read: impl FnOnce(&mut Reader<'a>) -> Option<T>,
) -> Result<T, LedgerError> {
    match value {
        Element::Text(bytes) if let Some(value) = Reader::whole(bytes, read) => Ok(value),
        _ => Err(broken(part, EDITED)),
    }
}

const HAS_TTL: &str = "has a TTL; remove it with PERSIST or HPERSIST";
pub(crate) const DIFFERS: &str = "was changed by another command, or is of another moment";
pub(crate) const EDITED: &str = "was edited by another command";

#[cold]
pub(crate) fn broken(part: Part, problem: &str) -> LedgerError {
    LedgerError::Broken(format!("its key that ends with `:{part}` {problem}"))
}

#[cold]
fn unfit(part: Part, unfit: Unfit) -> LedgerError {
    match unfit {
        Unfit::Missing => broken(part, "is missing"),
        Unfit::Expiring => broken(part, HAS_TTL),
        Unfit::OtherType => broken(part, DIFFERS),
    }
}
