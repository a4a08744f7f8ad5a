//! The head: the string at a ledger's name. Every change rewrites it, because reads, leases and
//! WATCH see only the key that a command names.
//!
//! It has the length of each table and the end of the journal. A table that is empty has no key.

use holdfast_formats::rdb::StreamId;

use crate::format::codec::{Reader, Writer};
use crate::format::generations::{Generation, Generations};
use crate::format::moments::Step;
use crate::format::part::{GENERATIONS_MAX, Part};

/// Starts every head. The version of the ledger's format follows.
const TAG: &[u8] = b"\xffLEDGER";
const VERSION: u8 = b'2';
/// That of a head which also has the lengths of [`Part::NEWER`]. Only a ledger with such a table gets it.
const NEWER_VERSION: u8 = b'3';
/// That of release 0.7.0.
const OLD_VERSION: u8 = b'1';

/// About what a journal needs for an entry beside its value.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 8;

/// By [`Part::index`]. In release 0.7.0, each table had a random number that the head had too.
pub(crate) type Marks = [i64; Part::COUNT];

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    /// When the first open hold expires, in the log's time.
    pub(crate) deadline_ms: Option<i64>,
    pub(crate) journal: JournalEnd,
    /// By [`Part::index`].
    pub(crate) lens: [u64; Part::COUNT],
    pub(crate) generations: Generations,
    /// Oldest first.
    pub(crate) steps: Vec<Step>,
    /// The clock records before this log time are of no concern, or are among the steps.
    pub(crate) clock_ms: i64,
    /// Only a ledger in the format of release 0.7.0 has them.
    pub(crate) marks: Option<Box<Marks>>,
}

/// The end of the journal, and its size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct JournalEnd {
    pub(crate) last: StreamId,
    pub(crate) added_count: u64,
    /// The last entry's `check`.
    pub(crate) check: u64,
    /// About what its entries take in memory. It is the same on every node.
    pub(crate) bytes: u64,
}

impl Head {
    /// Makes it equal to another, in the memory that it has.
    pub(crate) fn copy_from(&mut self, other: &Self) {
        let Self {
            deadline_ms,
            journal,
            lens,
            generations,
            steps,
            clock_ms,
            marks,
        } = other;
        (self.deadline_ms, self.journal, self.lens, self.clock_ms) =
            (*deadline_ms, *journal, *lens, *clock_ms);
        self.generations.kept.clone_from(&generations.kept);
        self.generations
            .forgotten
            .clone_from(&generations.forgotten);
        self.steps.clone_from(steps);
        self.marks.clone_from(marks);
    }

    pub(crate) const fn is_old(&self) -> bool {
        self.marks.is_some()
    }

    pub(crate) const fn len(&self, table: Part) -> u64 {
        self.lens[table.index()]
    }

    /// Its hashes and its sorted sets.
    pub(crate) fn tables(&self) -> impl Iterator<Item = Part> {
        let generations = self.generations.kept.iter();
        let generations = generations.map(|it| Part::Generation(it.number));
        let volumes = (!self.is_old()).then_some(Part::Volumes);
        let tables = Part::TABLES.into_iter().chain(generations).chain(volumes);
        tables.chain(Part::NEWER.into_iter().filter(|&it| self.len(it) > 0))
    }

    /// Each call reads and writes a head, so it is made of words.
    pub(crate) fn write(&self, name: &[u8], writer: &mut Writer) {
        writer.bytes(TAG);
        let newer_lens = Some(Part::NEWER.map(|it| self.len(it))).filter(|&it| it != [0; _]);
        writer.number(newer_lens.map_or(VERSION, |_| NEWER_VERSION));
        let (end, generations) = (self.journal, &self.generations);
        let due = [
            self.deadline_ms,
            generations.changed_ms_min(),
            generations.forgotten_ms_max(),
        ];
        writer.words(due.map(|ms| ms.unwrap_or(-1).cast_unsigned()));
        writer.word(end.bytes);
        writer.text(name);
        writer.words([
            end.last.ms,
            end.last.sequence,
            end.added_count,
            end.check,
            self.clock_ms.cast_unsigned(),
        ]);
        writer.number(generations.kept.len() as u64);
        for it in &generations.kept {
            writer.number(it.number);
            writer.words(
                [it.started_ms, it.changed_ms, it.ids_ms.0, it.ids_ms.1].map(i64::cast_unsigned),
            );
        }
        writer.words(Part::TABLES.map(|it| self.len(it)));
        for it in &generations.kept {
            writer.word(self.len(Part::Generation(it.number)));
        }
        writer.word(self.len(Part::Volumes));
        newer_lens.inspect(|&it| writer.words(it));
        writer.number(self.generations.forgotten.len() as u64);
        for &(oldest_ms, newest_ms) in &self.generations.forgotten {
            writer.time(oldest_ms);
            writer.time(newest_ms);
        }
        self.steps.iter().for_each(|step| write_step(step, writer));
    }

    /// `None` unless it is the head of the ledger with this name.
    pub(crate) fn decode(bytes: &[u8], name: &[u8]) -> Option<Self> {
        let reader = &mut Reader(bytes.strip_prefix(TAG)?);
        let version = *reader.0.first()?;
        let due = Due::read(reader)?;
        reader.text().filter(|&own| own == name)?;
        let mut head = Self {
            deadline_ms: due.deadline_ms,
            ..Self::default()
        };
        match due.is_old {
            true => head.read_old(reader)?,
            false => head.read(reader, version, due.journal_bytes)?,
        }
        Some(head)
    }

    fn read(&mut self, reader: &mut Reader<'_>, version: u8, bytes: u64) -> Option<()> {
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
        let newer = Part::NEWER.into_iter().filter(|_| version == NEWER_VERSION);
        for table in self.tables().chain(newer) {
            lens[table.index()] = reader.word()?;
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

    /// Reads what follows the name in release 0.7.0.
    fn read_old(&mut self, reader: &mut Reader<'_>) -> Option<()> {
        let forgotten = reader.optional()?.map(|newest_ms| (0, newest_ms));
        self.generations.forgotten.extend(forgotten);
        self.journal = JournalEnd {
            last: reader.entry()?,
            added_count: reader.number()?,
            check: reader.word()?,
            bytes: 0,
        };
        self.clock_ms = i64::MAX;
        let mut marks = Marks::default();
        for table in Part::TABLES {
            let at = table.index();
            (marks[at], self.lens[at]) = (reader.signed()?, reader.number()?);
        }
        while !reader.0.is_empty() {
            let (number, stamp) = (reader.number()?, (reader.signed()?, reader.number()?));
            self.add_generation(Generation {
                number,
                started_ms: reader.signed()?,
                changed_ms: reader.signed()?,
                ids_ms: (reader.signed()?, reader.signed()?),
            })?;
            let at = Part::Generation(number).index();
            (marks[at], self.lens[at]) = stamp;
        }
        self.marks = Some(Box::new(marks));
        Some(())
    }

    /// `None` if its number is invalid or taken.
    fn add_generation(&mut self, new: Generation) -> Option<()> {
        let kept = &mut self.generations.kept;
        let is_free = new.number < GENERATIONS_MAX && kept.iter().all(|it| it.number != new.number);
        is_free.then(|| kept.push(new))
    }
}

pub(crate) fn write_step(step: &Step, writer: &mut Writer) {
    writer.entry(step.last);
    for ms in [step.before_ms, step.after_ms, step.sure_until_ms] {
        writer.time(ms);
    }
}

pub(crate) fn read_step(reader: &mut Reader<'_>) -> Option<Step> {
    Some(Step {
        last: reader.entry()?,
        before_ms: reader.time()?,
        after_ms: reader.time()?,
        sure_until_ms: reader.time()?,
    })
}

/// The start of a head, by which each node indexes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Due {
    /// When the first hold expires.
    pub deadline_ms: Option<i64>,
    /// The time from which the age of the oldest generation counts.
    pub ids_ms: Option<i64>,
    /// No id with a later time was forgotten.
    pub forgotten_ms: Option<i64>,
    /// About what the journal's entries take in memory.
    pub journal_bytes: u64,
    /// It has the format of release 0.7.0.
    pub is_old: bool,
}

impl Due {
    /// `None` unless the string is a head.
    #[inline]
    #[must_use]
    pub fn of(string: &[u8]) -> Option<Self> {
        Self::read(&mut Reader(string.strip_prefix(TAG)?))
    }

    #[inline]
    fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let time = |reader: &mut Reader<'_>| reader.time().map(|ms| (ms >= 0).then_some(ms));
        match reader.number()? {
            OLD_VERSION => Some(Self {
                deadline_ms: reader.optional()?,
                ids_ms: reader.optional()?,
                forgotten_ms: Some(i64::MAX),
                journal_bytes: 0,
                is_old: true,
            }),
            VERSION | NEWER_VERSION => Some(Self {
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
    Due::of(string).is_some()
}

/// Whether a string is the whole head of the ledger with this name.
#[must_use]
pub fn is_head_of(name: &[u8], string: &[u8]) -> bool {
    Head::decode(string, name).is_some()
}
