//! `Recall`: what one command or transaction asks of the volumes, and what has been read for it.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;

use holdfast_formats::rdb::StreamId;

use super::reader::{EntryReader, ReadError, Reading};
use super::search::{Hits, Search};
use crate::books::Books;
use crate::books::statement::{Query, Trace};
use crate::books::unwritten::Pin;
use crate::error::LedgerError;
use crate::format::journal::Stored;
use crate::format::volume::{Files, VolumeName};

/// What one command or transaction may have read.
const BYTES_MAX: usize = 64 << 20;

/// The server keeps one for a command that waits, and puts it into the keyspace to prepare or run that command.
#[derive(Debug, Default)]
pub struct Recall {
    is_asking: bool,
    /// For each ledger.
    questions: Vec<(EntryReader, Vec<Question>)>,
    pub(super) findings: Vec<Findings>,
    bytes: usize,
    pin: Option<Pin>,
    /// With whether it has run.
    job: Option<(Box<dyn Job>, bool)>,
}

/// Other work that would hold up the command thread.
pub trait Job: Any + Debug + Send {
    /// Does it, and keeps the result.
    fn run(&mut self);
}

#[derive(Debug)]
pub(crate) enum Question {
    Entry(StreamId),
    Search(Search),
    /// The entries that a past balance reads.
    Balance(Trace, i64),
    /// The entries that a page of a statement reads.
    Page(Trace, Query),
    /// The block after an id.
    Block(StreamId),
}

/// What was read of one ledger at one moment.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Its last entry then, and that entry's check.
    pub(super) through: (StreamId, u64),
    /// `None` if there is no such entry.
    pub(super) entries: BTreeMap<StreamId, Option<Stored<'static>>>,
    /// With the reason if a search has stopped early.
    pub(super) searches: BTreeMap<Search, (Vec<Stored<'static>>, Option<String>)>,
    pub(super) blocks: BTreeMap<StreamId, Vec<u8>>,
    /// Why a question has no answer.
    pub(super) failure: Option<String>,
    bytes: usize,
}

impl Recall {
    /// Runs `rehearse`, and notes a question for each entry that it misses.
    pub fn prepare(recall: &RefCell<Self>, rehearse: impl FnOnce()) {
        recall.borrow_mut().is_asking = true;
        rehearse();
        recall.borrow_mut().is_asking = false;
    }

    /// Whether the command must wait for [`Self::read`], and then be prepared again.
    #[must_use]
    pub const fn has_questions(&self) -> bool {
        !self.questions.is_empty() || matches!(self.job, Some((_, false)))
    }

    /// Lets [`Self::read`] run a job too, unless the command has one already.
    pub fn ask_for(&mut self, job: impl FnOnce() -> Box<dyn Job>) {
        self.job.get_or_insert_with(|| (job(), false));
    }

    /// The job, if it has run.
    pub fn take_job<J: Job>(&mut self) -> Option<Box<J>> {
        let job: Box<dyn Any> = self.job.take_if(|it| it.1)?.0;
        job.downcast().ok()
    }

    /// Answers the questions, on any thread but the command thread. Returns the volumes that could not be read.
    pub fn read(&mut self, files: &dyn Files) -> Vec<VolumeName> {
        if let Some((job, has_run @ false)) = &mut self.job {
            job.run();
            *has_run = true;
        }
        let mut unreadable = Vec::new();
        for (reader, questions) in std::mem::take(&mut self.questions) {
            let mut reading = Reading::of(&reader, files);
            let mut findings = Findings {
                through: reader.end,
                ..Findings::default()
            };
            for question in questions {
                if self.bytes + findings.bytes > BYTES_MAX {
                    findings.failure = Some(format!(
                        "a transaction reads at most {} MiB of old entries",
                        BYTES_MAX >> 20
                    ));
                } else if let Err(error) = findings.answer(question, &mut reading) {
                    findings.failure = Some(error.to_string());
                    unreadable.push(error.name);
                }
            }
            self.bytes += findings.bytes;
            self.findings.push(findings);
        }
        unreadable
    }

    pub(super) fn ask(&mut self, books: &Books<'_>, question: impl FnOnce() -> Question) {
        if !self.is_asking {
            return;
        }
        let end = (books.head.journal.last, books.head.journal.check);
        if let Some((_, questions)) = self.questions.iter_mut().find(|it| it.0.end == end) {
            return questions.push(question());
        }
        self.pin
            .get_or_insert_with(|| books.environment.unwritten.pin());
        let reader = EntryReader::lazy(books).map(|it| (it, vec![question()]));
        self.questions.extend(reader);
    }
}

impl Findings {
    fn answer(&mut self, question: Question, reading: &mut Reading<'_>) -> Result<(), ReadError> {
        let mut failure = None;
        // The command meets any other error of a walk again.
        let mut entry = |id| match self.entry(id, reading) {
            Ok(found) => found.ok_or(LedgerError::Archived),
            Err(error) => {
                failure = Some(error);
                Err(LedgerError::OnDisk)
            }
        };
        match question {
            Question::Entry(id) => drop(entry(id)),
            Question::Balance(trace, ms) => drop(trace.balance_at(ms, &mut entry)),
            Question::Page(trace, query) => drop(trace.page(query, &mut entry)),
            Question::Search(search) => {
                let mut hits = Hits::of(&search);
                failure = reading.search(&search, &mut hits).err();
                let (found, problem) = (hits.found, failure.as_ref().map(ReadError::to_string));
                for it in &found {
                    self.bytes += 2 * it.bytes.len();
                    self.entries.insert(it.id, Some(it.clone()));
                }
                self.searches.insert(search, (found, problem));
            }
            Question::Block(after) => {
                let block = reading.block_after(after)?;
                self.bytes += block.len();
                self.blocks.insert(after, block);
            }
        }
        failure.map_or(Ok(()), Err)
    }

    fn entry(
        &mut self,
        id: StreamId,
        reading: &mut Reading<'_>,
    ) -> Result<Option<Stored<'static>>, ReadError> {
        if let Some(known) = self.entries.get(&id) {
            return Ok(known.clone());
        }
        let found = reading.entry(id)?;
        self.bytes += found.as_ref().map_or(0, |it| it.bytes.len());
        self.entries.insert(id, found.clone());
        Ok(found)
    }
}
