//! Reads a ledger's entries at any age, without a file on the command thread.
//!
//! A command finds entries in memory, or among the findings of its [`Recall`]. For any other it fails, and changes
//! nothing. So before the server runs it, the command is prepared: each miss becomes a question, which another thread
//! answers with an [`EntryReader`]. A script cannot wait for that.

mod journal_index;
mod reader;
mod recall;
mod search;
mod volume_list;

use holdfast_formats::rdb::StreamId;

pub use journal_index::JournalIndex;
pub use reader::{EntryReader, ReadError};
pub(crate) use recall::Question;
pub use recall::{Job, Recall};
pub(crate) use search::Search;
pub use volume_list::VolumeList;

use crate::books::source::{Journal, ReadOrder, Table};
use crate::books::{Books, broken};
use crate::error::LedgerError;
use crate::format::head::ENTRY_OVERHEAD_BYTES;
use crate::format::journal::{BlockWriter, Stored};
use crate::format::part::Part;
use crate::format::volume::{Listed, Volume};
use recall::Findings;
use search::Hits;

/// The command thread searches a journal by itself up to this length.
const SEARCHED_LEN_MAX: u64 = 1024;
/// A reply of LEDGER.ENTRIES ends at about this size.
const BLOCK_BYTES: usize = 1 << 20;

/// The most that one volume takes of a journal. It travels in one command.
const VOLUME_BYTES_MAX: u64 = 32 << 20;

/// The entries of one ledger, as the command thread sees them.
pub struct AllEntries<'a, 'k> {
    books: &'a Books<'k>,
    journal: &'k dyn Journal,
    /// Its scores count the entries before each volume.
    volumes: Option<&'k dyn Table>,
}

impl<'a, 'k> AllEntries<'a, 'k> {
    /// It fails if the list of volumes is broken.
    pub fn of(books: &'a Books<'k>) -> Result<Self, LedgerError> {
        Ok(Self {
            books,
            journal: books.journal.ok_or(LedgerError::NoLedger)?,
            volumes: books.table(Part::Volumes)?,
        })
    }

    /// How many entries are in neither the journal nor a volume. They are the oldest.
    pub fn missing_count(&self) -> u64 {
        let before_journal = self
            .journal
            .end()
            .1
            .saturating_sub(self.journal.entries_count());
        let first = self.volumes.and_then(|it| it.at_rank(0));
        first.map_or(before_journal, |it| it.1 as u64)
    }

    /// The oldest entry that is not missing.
    pub(crate) fn first(&self) -> Option<StreamId> {
        self.volume(0)
            .map(|it| it.first)
            .or_else(|| self.journal.id_at(0))
    }

    /// Oldest first. `None` stands for one that was edited.
    pub(crate) fn volumes(
        &self,
    ) -> impl DoubleEndedIterator<Item = Option<Volume>> + ExactSizeIterator {
        (0..self.volumes.map_or(0, Table::fields_count)).map(|at| self.volume(at))
    }

    fn volume(&self, at: usize) -> Option<Volume> {
        Some(self.listed(at)?.volume)
    }

    fn listed(&self, at: usize) -> Option<Listed> {
        Listed::parse(self.volumes?.at_rank(at)?)
    }

    /// The last entry and the count of half of what the journal may hold, if it holds more and its consumers can spare them.
    pub(crate) fn due_to_close(&self) -> Option<(StreamId, u64)> {
        self.closable(self.books.limits().journal_bytes)
    }

    /// The same for any limit.
    pub(crate) fn closable(&self, limit_bytes: u64) -> Option<(StreamId, u64)> {
        let (journal, bytes) = (self.journal, self.books.head.journal.bytes);
        (1..=bytes).contains(&limit_bytes).then_some(())?;
        let share = u128::from((limit_bytes / 2).min(VOLUME_BYTES_MAX));
        let count = (u128::from(journal.entries_count()) * share / u128::from(bytes)).max(1) as u64;
        let held_from = journal
            .first_unacknowledged()
            .map_or(StreamId::MAX, |it| it.1);
        // The last entry stays, and shows a waiting command that its findings are of this ledger.
        let last = journal.id_at(count - 1)?;
        (last < held_from.min(journal.end().0)).then_some((last, count))
    }

    /// An entry that a record names.
    pub(crate) fn entry(&self, id: StreamId) -> Result<Stored<'k>, LedgerError> {
        self.or_ask(self.known(id), || Question::Entry(id))
    }

    /// Like [`Self::entry`], but a miss asks nothing.
    pub(crate) fn known(&self, id: StreamId) -> Result<Stored<'k>, LedgerError> {
        if let Some(entry) = self.in_memory().find_map(|it| it.entry(id)) {
            return Ok(entry);
        }
        if self.first().is_none_or(|first| id < first) {
            return Err(LedgerError::Archived);
        }
        let is_lost = self
            .in_memory()
            .any(|it| it.id_at(0).is_some_and(|first| first < id));
        match self.recalled(|it| it.entries.get(&id).cloned()) {
            Some(Some(entry)) => Ok(entry),
            None if !is_lost => Err(LedgerError::OnDisk),
            _ => Err(lost(id)),
        }
    }

    /// The entries that a search finds, newest first, and why it may lack older ones.
    pub(crate) fn search(
        &self,
        search: &Search,
    ) -> Result<(Vec<Stored<'static>>, Option<LedgerError>), LedgerError> {
        let earlier = match self.is_small() {
            true => Some((StreamId::MIN, (Vec::new(), None))),
            false => self.recalled(|it| Some((it.through.0, it.searches.get(search)?.clone()))),
        };
        let earlier = earlier.ok_or(LedgerError::OnDisk);
        let (through, (earlier, problem)) =
            self.or_ask(earlier, || Question::Search(search.clone()))?;
        let mut hits = Hits::of(search);
        for entries in self.in_memory() {
            hits.scan(
                entries,
                (through.next().unwrap_or(StreamId::MAX), StreamId::MAX),
            );
        }
        earlier.into_iter().for_each(|it| hits.offer(it));
        let is_archived = self.missing_count() > 0
            && (search.reaches_old_entries() || !self.lacks_only_old_entries());
        let obstacle = problem.map(LedgerError::Unreadable);
        let obstacle = obstacle.or(is_archived.then_some(LedgerError::Archived));
        let obstacle = obstacle.filter(|_| !hits.is_complete());
        Ok((hits.found, obstacle))
    }

    fn is_small(&self) -> bool {
        self.volumes.is_none() && self.journal.entries_count() <= SEARCHED_LEN_MAX
    }

    /// Whether it is certain that all missing entries are of release 0.7.0. XTRIM can take later ones too, but leaves
    /// their size in the head.
    fn lacks_only_old_entries(&self) -> bool {
        let all = || {
            self.journal
                .entries(StreamId::MIN, StreamId::MAX, ReadOrder::OldestFirst)
        };
        let is_old = |entry: Stored<'_>| entry.read(|it| it.user.is_none()) == Some(true);
        let bytes_of = |entry: Stored<'_>| (entry.bytes.len() + ENTRY_OVERHEAD_BYTES) as u64;
        all().next().is_some_and(is_old)
            || self.is_small() && all().map(bytes_of).sum::<u64>() == self.books.head.journal.bytes
    }

    /// A block of the entries that follow an id. It is empty at the end.
    pub fn block_after(&self, after: StreamId) -> Result<Vec<u8>, LedgerError> {
        let last_closed = self.volumes().next_back().flatten();
        if last_closed.is_none_or(|it| it.last <= after) {
            return Ok(block_of(self.journal, after));
        }
        // The entries may have been in the journal when the command was prepared.
        let mut closed = self.in_memory().skip(1);
        let holds_next = |it: &&dyn Journal| {
            it.id_at(0) <= Some(after)
                && it
                    .entries(after, StreamId::MAX, ReadOrder::NewestFirst)
                    .next()
                    .is_some_and(|it| after < it.id)
        };
        let block = closed.find(holds_next).map(|it| block_of(it, after));
        let block = block.or_else(|| self.recalled(|it| it.blocks.get(&after).cloned()));
        self.or_ask(block.ok_or(LedgerError::OnDisk), || Question::Block(after))
    }

    /// Turns a miss into a question while the command is being prepared, or into the error of the last read.
    pub(crate) fn or_ask<T>(
        &self,
        result: Result<T, LedgerError>,
        question: impl FnOnce() -> Question,
    ) -> Result<T, LedgerError> {
        if !matches!(result, Err(LedgerError::OnDisk)) {
            return result;
        }
        if let Some(problem) = self.recalled(|it| it.failure.clone()) {
            return Err(LedgerError::Unreadable(problem));
        }
        let mut recall = self.books.environment.recall.borrow_mut();
        recall.ask(self.books, question);
        result
    }

    /// The journal, and then the newest volumes as long as they are in memory.
    fn in_memory(&self) -> impl Iterator<Item = &'k dyn Journal> {
        let unwritten = self.books.environment.unwritten;
        let closed = self
            .volumes()
            .rev()
            .map_while(|it| unwritten.get(&it?)?.closed_entries());
        std::iter::once(self.journal).chain(closed)
    }

    /// Looks into the findings that are of these books. A restore or a failover may have replaced them meanwhile.
    fn recalled<T>(&self, look: impl Fn(&Findings) -> Option<T>) -> Option<T> {
        let end = self.books.head.journal;
        let is_own = |&(id, check): &(StreamId, u64)| {
            let entry = || self.in_memory().find_map(|it| it.entry(id));
            (id, check) == (end.last, end.check) || entry().is_some_and(|it| it.check() == check)
        };
        let recall = self.books.environment.recall.borrow();
        let mut findings = recall.findings.iter().rev();
        findings.find_map(|it| look(it).filter(|_| is_own(&it.through)))
    }
}

fn block_of(entries: &dyn Journal, after: StreamId) -> Vec<u8> {
    let mut block = BlockWriter::default();
    for entry in entries.entries(after, StreamId::MAX, ReadOrder::OldestFirst) {
        if block.len() >= BLOCK_BYTES {
            break;
        } else if entry.id > after {
            block.push(&entry);
        }
    }
    block.finish()
}

fn lost(id: StreamId) -> LedgerError {
    broken(Part::Journal, &format!("has lost the entry {id}"))
}
