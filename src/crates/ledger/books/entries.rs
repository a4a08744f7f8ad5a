//! Reads a ledger's entries at any age, without a file on the command thread.
//!
//! A command finds entries in memory, or among the findings of its [`Recall`]. For any other it fails, and changes
//! nothing. So before the server runs it, the command is prepared: each miss becomes a question, which another thread
//! answers with a [`Reader`]. A script cannot wait for that.

#[path = "entries/reader.rs"]
mod reader;
#[path = "entries/recall.rs"]
mod recall;
#[path = "entries/search.rs"]
mod search;

use holdfast_formats::rdb::StreamId;

pub use reader::{ReadError, Reader};
pub(super) use recall::Question;
pub use recall::Recall;
pub(super) use search::Search;

use super::books::{Books, broken};
use super::journal::{BlockWriter, Stored};
use super::keys::Part;
use super::volume::List;
use crate::error::LedgerError;
use crate::values::direction::Direction;
use crate::values::stream::StreamValue;
use recall::Findings;
use search::Hits;

/// The command thread searches a journal by itself up to this length.
const SEARCHED_LEN_MAX: u64 = 1024;
/// A reply of LEDGER.ENTRIES ends at about this size.
const BLOCK_BYTES: usize = 1 << 20;

/// The entries of one ledger, as the command thread sees them.
pub(crate) struct History<'a, 'k> {
    books: &'a Books<'k>,
    journal: &'k StreamValue,
    volumes: List<'k>,
}

impl<'a, 'k> History<'a, 'k> {
    pub(crate) fn of(books: &'a Books<'k>) -> Result<Self, LedgerError> {
        Ok(Self {
            books,
            journal: books.journal.ok_or(LedgerError::NoLedger)?,
            volumes: books.volumes()?,
        })
    }

    /// How many entries are in neither the journal nor a volume. They are the oldest.
    pub(crate) fn missing_count(&self) -> u64 {
        let before_journal = self
            .journal
            .entries_added()
            .saturating_sub(self.journal.len());
        self.volumes.missing_count().unwrap_or(before_journal)
    }

    /// The oldest entry that is not missing.
    pub(super) fn first(&self) -> Option<StreamId> {
        let in_journal = || self.journal.first().map(|it| it.id);
        self.volumes.get(0).map(|it| it.first).or_else(in_journal)
    }

    /// An entry that a record names.
    pub(super) fn entry(&self, id: StreamId) -> Result<Stored<'k>, LedgerError> {
        self.or_ask(self.known(id), || Question::Entry(id))
    }

    /// Like [`Self::entry`], but a miss asks nothing.
    pub(super) fn known(&self, id: StreamId) -> Result<Stored<'k>, LedgerError> {
        if let Some(entry) = self.in_memory().find_map(|it| it.get(id)) {
            return Ok(Stored::of(&entry));
        }
        if self.first().is_none_or(|first| id < first) {
            return Err(LedgerError::Archived);
        }
        let is_lost = self
            .in_memory()
            .any(|it| !it.is_empty() && it.first_id() < id);
        match self.recalled(|it| it.entries.get(&id).cloned()) {
            Some(Some(entry)) => Ok(entry),
            None if !is_lost => Err(LedgerError::OnDisk),
            _ => Err(lost(id)),
        }
    }

    /// The entries that a search finds, newest first, and whether it has all that it wants.
    pub(super) fn search(
        &self,
        search: &Search,
    ) -> Result<(Vec<Stored<'static>>, bool), LedgerError> {
        let is_small = self.volumes.len() == 0 && self.journal.len() <= SEARCHED_LEN_MAX;
        let earlier = match is_small {
            true => Some((StreamId::MIN, Vec::new())),
            false => self.recalled(|it| Some((it.through.0, it.searches.get(search)?.clone()))),
        };
        let earlier = earlier.ok_or(LedgerError::OnDisk);
        let (through, earlier) = self.or_ask(earlier, || Question::Search(search.clone()))?;
        let mut hits = Hits::of(search);
        for entries in self.in_memory() {
            hits.scan(entries, through.next().unwrap_or(StreamId::MAX));
        }
        earlier.into_iter().for_each(|it| hits.offer(it));
        let is_complete = hits.is_complete() || self.missing_count() == 0;
        Ok((hits.found, is_complete))
    }

    /// A block of the entries that follow an id. It is empty at the end.
    pub(crate) fn block_after(&self, after: StreamId) -> Result<Vec<u8>, LedgerError> {
        let last_closed = self.volumes.get(self.volumes.len().saturating_sub(1));
        if last_closed.is_none_or(|it| it.last <= after) {
            return Ok(block_of(self.journal, after));
        }
        // The entries may have been in the journal when the command was prepared.
        let mut closed = self.in_memory().skip(1);
        let holds_next =
            |it: &&StreamValue| it.first_id() <= after && it.last().is_some_and(|it| after < it.id);
        let block = closed.find(holds_next).map(|it| block_of(it, after));
        let block = block.or_else(|| self.recalled(|it| it.blocks.get(&after).cloned()));
        self.or_ask(block.ok_or(LedgerError::OnDisk), || Question::Block(after))
    }

    /// Turns a miss into a question while the command is being prepared, or into the error of the last read.
    pub(super) fn or_ask<T>(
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
        let mut recall = self.books.keyspace.ledger_recall.borrow_mut();
        recall.ask(self.books, question);
        result
    }

    /// The journal, and then the newest volumes as long as they are in memory.
    fn in_memory(&self) -> impl Iterator<Item = &'k StreamValue> {
        let (unwritten, volumes) = (&self.books.keyspace.volumes, self.volumes);
        let closed = (0..volumes.len()).rev();
        let closed = closed.map_while(move |at| unwritten.get(&volumes.get(at)?)?.closed_entries());
        std::iter::once(self.journal).chain(closed)
    }

    /// Looks into the findings that are of these books. A restore or a failover may have replaced them meanwhile.
    fn recalled<T>(&self, look: impl Fn(&Findings) -> Option<T>) -> Option<T> {
        let end = self.books.head.journal;
        let is_own = |&(id, check): &(StreamId, u64)| {
            let entry = || self.in_memory().find_map(|it| it.get(id));
            (id, check) == (end.last, end.check)
                || entry().is_some_and(|it| Stored::of(&it).check() == check)
        };
        let recall = self.books.keyspace.ledger_recall.borrow();
        let mut findings = recall.findings.iter().rev();
        findings.find_map(|it| look(it).filter(|_| is_own(&it.through)))
    }
}

fn block_of(entries: &StreamValue, after: StreamId) -> Vec<u8> {
    let mut block = BlockWriter::default();
    for entry in entries.range(after, StreamId::MAX, Direction::Forward) {
        if block.len() >= BLOCK_BYTES {
            break;
        } else if entry.id > after {
            block.push(&Stored::of(&entry));
        }
    }
    block.finish()
}

fn lost(id: StreamId) -> LedgerError {
    broken(Part::Journal, &format!("has lost the entry {id}"))
}
