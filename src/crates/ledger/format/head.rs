//! The head: the string at a ledger's name. Every change rewrites it, because reads, leases and
//! WATCH see only the key that a command names.
//!
//! It has the length of each table and the end of the journal. A table that is empty has no key.

use holdfast_formats::rdb::StreamId;

use super::codec::{Reader, Writer};
use super::generations::{Generation, Generations};
use super::keys::{GENERATIONS_MAX, Part};
use super::moments::Step;
use super::old_data::{self, Marks};
use crate::value::ValueRef;
use crate::values::string::StringRef;

/// Starts every head. The version of the ledger's format follows.
const TAG: &[u8] = b"\xffLEDGER";
const VERSION: u8 = b'2';

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Head {
    /// When the first open hold expires, in the log's time.
    pub(super) deadline_ms: Option<i64>,
    pub(super) journal: JournalEnd,
    /// By [`Part::table_index`].
    pub(super) lens: [u64; Part::TABLES_MAX],
    pub(super) generations: Generations,
    /// Oldest first.
    pub(super) steps: Vec<Step>,
    /// The clock records before this log time are of no concern, or are among the steps.
    pub(super) clock_ms: i64,
    /// Only a ledger in the format of release 0.7.0 has them.
    pub(super) marks: Option<Box<Marks>>,
}

/// The end of the journal, and its size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct JournalEnd {
    pub(super) last: StreamId,
    pub(super) added_count: u64,
    /// The last entry's `check`.
    pub(super) check: u64,
    /// About what its entries take in memory. It is the same on every node.
    pub(super) bytes: u64,
}

impl Head {
    pub(super) const fn is_old(&self) -> bool {
        self.marks.is_some()
    }

    pub(super) const fn len(&self, table: Part) -> u64 {
        self.lens[table.table_index()]
    }

    /// Its hashes and its sorted sets.
    pub(super) fn tables(&self) -> impl Iterator<Item = Part> {
        let generations = self.generations.kept.iter();
        let generations = generations.map(|it| Part::Generation(it.number));
        let volumes = (!self.is_old()).then_some(Part::Volumes);
        Part::TABLES.into_iter().chain(generations).chain(volumes)
    }

    /// Each call reads and writes a head, so it is made of words.
    pub(super) fn write(&self, name: &[u8], writer: &mut Writer) {
        writer.bytes(TAG);
        writer.number(VERSION);
        writer.time(self.deadline_ms.unwrap_or(-1));
        writer.time(self.generations.changed_ms_min().unwrap_or(-1));
        writer.time(self.generations.forgotten_ms_max().unwrap_or(-1));
        writer.word(self.journal.bytes);
        writer.text(name);
        let end = self.journal;
        for word in [end.last.ms, end.last.sequence, end.added_count, end.check] {
            writer.word(word);
        }
        writer.time(self.clock_ms);
        writer.number(self.generations.kept.len() as u64);
        for it in &self.generations.kept {
            writer.number(it.number);
            for ms in [it.started_ms, it.changed_ms, it.ids_ms.0, it.ids_ms.1] {
                writer.time(ms);
            }
        }
        self.tables().for_each(|table| writer.word(self.len(table)));
        writer.number(self.generations.forgotten.len() as u64);
        for &(oldest_ms, newest_ms) in &self.generations.forgotten {
            writer.time(oldest_ms);
            writer.time(newest_ms);
        }
        self.steps.iter().for_each(|step| write_step(step, writer));
    }

    /// `None` unless it is the head of the ledger with this name.
    pub(super) fn decode(value: ValueRef<'_>, name: &[u8]) -> Option<Self> {
        let reader = &mut Reader(after_tag(value)?);
        let due = Due::read(reader)?;
        reader.text().filter(|&own| own == name)?;
        let mut head = Self {
            deadline_ms: due.deadline_ms,
            ..Self::default()
        };
        match due.is_old {
            true => old_data::read_head(&mut head, reader)?,
            false => head.read(reader, due.journal_bytes)?,
        }
        Some(head)
    }

    fn read(&mut self, reader: &mut Reader<'_>, bytes: u64) -> Option<()> {
        let (ms, sequence) = (reader.word()?, reader.word()?);
        self.journal = JournalEnd {
            last: StreamId { ms, sequence },
            added_count: reader.word()?,
            check: reader.word()?,
            bytes,
        };
        self.clock_ms = reader.time()?;
        for _ in 0..reader.number::<u8>()? {
            self.add_generation(Generation {
                number: reader.number()?,
                started_ms: reader.time()?,
                changed_ms: reader.time()?,
                ids_ms: (reader.time()?, reader.time()?),
            })?;
        }
        let mut lens = self.lens;
        for table in self.tables() {
            lens[table.table_index()] = reader.word()?;
        }
        self.lens = lens;
        for _ in 0..reader.number::<u8>()? {
            let times = (reader.time()?, reader.time()?);
            self.generations.forgotten.push(times);
        }
        while !reader.0.is_empty() {
            self.steps.push(read_step(reader)?);
        }
        Some(())
    }

    /// `None` if its number is invalid or taken.
    pub(super) fn add_generation(&mut self, new: Generation) -> Option<()> {
        let kept = &mut self.generations.kept;
        let is_free = new.number < GENERATIONS_MAX && kept.iter().all(|it| it.number != new.number);
        is_free.then(|| kept.push(new))
    }
}

pub(super) fn write_step(step: &Step, writer: &mut Writer) {
    writer.entry(step.last);
    for ms in [step.before_ms, step.after_ms, step.sure_until_ms] {
        writer.time(ms);
    }
}

pub(super) fn read_step(reader: &mut Reader<'_>) -> Option<Step> {
    Some(Step {
        last: reader.entry()?,
        before_ms: reader.time()?,
        after_ms: reader.time()?,
        sure_until_ms: reader.time()?,
    })
}

/// The start of a head, by which each node indexes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    /// When the first hold expires.
    pub(crate) deadline_ms: Option<i64>,
    /// The time from which the age of the oldest generation counts.
    pub(crate) ids_ms: Option<i64>,
    /// No id with a later time was forgotten.
    pub(crate) forgotten_ms: Option<i64>,
    /// See [`JournalEnd::bytes`].
    pub(crate) journal_bytes: u64,
    /// It has the format of release 0.7.0.
    pub(crate) is_old: bool,
}

impl Due {
    /// `None` unless the value is a head.
    #[inline]
    pub(crate) fn of(value: ValueRef<'_>) -> Option<Self> {
        Self::read(&mut Reader(after_tag(value)?))
    }

    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let time = |reader: &mut Reader<'_>| reader.time().map(|ms| (ms >= 0).then_some(ms));
        match reader.number()? {
            old_data::VERSION => Some(Self {
                deadline_ms: reader.optional()?,
                ids_ms: reader.optional()?,
                forgotten_ms: Some(i64::MAX),
                journal_bytes: 0,
                is_old: true,
            }),
            VERSION => Some(Self {
                deadline_ms: time(reader)?,
                ids_ms: time(reader)?,
                forgotten_ms: time(reader)?,
                journal_bytes: reader.word()?,
                is_old: false,
            }),
            _ => None,
        }
    }
}

/// Whether a string is the head of a ledger.
#[must_use]
pub fn is_head(string: &[u8]) -> bool {
    Due::of(ValueRef::String(StringRef::Whole(string))).is_some()
}

#[inline]
fn after_tag(value: ValueRef<'_>) -> Option<&[u8]> {
    match value {
        ValueRef::String(StringRef::Whole(bytes) | StringRef::Edited(bytes)) => {
            bytes.strip_prefix(TAG)
        }
        _ => None,
    }
}
