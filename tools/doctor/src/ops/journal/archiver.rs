//! `Archiver`: archives one stream, a file at a time.
//!
//! 1. Verify the file that the mark names.
//! 2. Create the next file if it is absent, and read it back. If it exists, it must equal the
//!    stream's next entries.
//! 3. Move the mark and trim, unless the mark or the file's last entry has changed.
//!
//! No file is ever replaced, so runs may be killed or overlap without a lock.

use std::collections::BTreeSet;

use holdfast_formats::rdb::StreamId;

use super::archive::{OnMismatch, Options, Tally};
use super::client::Client;
use super::cursor::{Cursor, Entry};
use super::destination::Destination;
use super::error::JournalError;
use super::mark::{Mark, Move, Moved, Trim};
use super::state::State;
use crate::base::outcome::Outcome;
use crate::base::report::{printable, shown_path};
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::file::{File, Header, Summary, loss_text};

/// Maximum number of steps in a row in which no run moves the mark.
const ATTEMPTS_MAX: usize = 16;

pub(super) struct Archiver<'a, 'e> {
    client: &'a mut Client<'e>,
    destination: &'a Destination<'a>,
    options: &'a Options,
    key: &'a [u8],
    tally: &'a mut Tally,
    chain: Chain<'a>,
    /// The last file that this run has verified.
    verified: Option<Summary>,
    /// The groups that were reported as overtaken.
    overtaken: BTreeSet<Vec<u8>>,
}

enum Step {
    Done,
    Again,
}

/// The file after the mark.
enum Next {
    Absent,
    /// It equals the stream up to this entry.
    Equal(Summary, Entry),
    Different,
}

impl<'a, 'e> Archiver<'a, 'e> {
    pub(super) fn new(
        client: &'a mut Client<'e>,
        destination: &'a Destination<'a>,
        options: &'a Options,
        key: &'a [u8],
        tally: &'a mut Tally,
    ) -> Self {
        let chain = Chain::of(&*destination.store, client.database, key);
        Self {
            client,
            destination,
            options,
            key,
            tally,
            chain,
            verified: None,
            overtaken: BTreeSet::new(),
        }
    }

    /// Archives the entries up to `due` that the stream has now.
    pub(super) fn run(mut self, due: StreamId) -> Result<(), JournalError> {
        let mut state = State::read(self.client, self.key)?;
        let (until, mut attempts) = (due.min(state.last_id), 0);
        while attempts < ATTEMPTS_MAX {
            self.tally.show_progress(self.key, state.mark.id, until);
            let refusal = match self.step(&state, until) {
                Ok(Step::Done) => return Ok(()),
                Ok(Step::Again)
                | Err(JournalError::Changed | JournalError::Store(BackupError::Conflict { .. })) => {
                    None
                }
                Err(refusal @ JournalError::Refused(_)) => Some(refusal),
                Err(error) => return Err(error),
            };
            let before = std::mem::replace(&mut state, State::read(self.client, self.key)?);
            match refusal {
                _ if before.mark != state.mark => attempts = 0,
                Some(refusal) => return Err(refusal),
                None => attempts += 1,
            }
        }
        Err(JournalError::Changed)
    }

    fn step(&mut self, state: &State, until: StreamId) -> Result<Step, JournalError> {
        let mark = &state.mark;
        if state.last_id < mark.id {
            return Err(JournalError::Refused(format!(
                "its last id is below its mark at {}, as after XSETID, so new entries would count as archived",
                mark.id
            )));
        }
        let first_due = self.first_entry(mark, until)?;
        if first_due.is_none() && self.options.on_mismatch == OnMismatch::Refuse {
            return self.finish(state);
        }
        let previous = self.marked_file(mark)?;
        let (file, last) = match (self.next_file(mark, previous.as_ref())?, first_due) {
            (Next::Equal(file, last), _) => (file, last),
            (Next::Absent, Some(first)) => self.write_file(state, previous, &first, until)?,
            (Next::Absent, None) => return self.finish(state),
            (Next::Different, _) => return self.resolve_mismatch(mark).map(|()| Step::Again),
        };
        if let Some(lost @ 1..) = file.header.lost {
            self.report_loss(&loss_text(lost));
        }
        if self
            .move_mark(mark, &Mark::at(&file), file.header.counted, Some(&last))?
            .is_first
        {
            self.tally.files_count += 1;
            self.tally.entries_count += file.entries_count;
        }
        self.verified = Some(file);
        Ok(Step::Again)
    }

    /// With no entry due, trims what a group had kept, and reports a loss that no file records yet.
    fn finish(&mut self, state: &State) -> Result<Step, JournalError> {
        let mark = &state.mark;
        let trimmable = match self.options.trim {
            Trim::All => mark.id,
            _ => mark.id.min(state.acknowledged_id),
        };
        let can_trim = state.first_id.is_some_and(|first| first <= trimmable);
        if (can_trim || state.may_have_lost_entries())
            && let Some(file) = self.marked_file(mark)?
        {
            let counted = file.header.counted;
            let mut lost = state.lost_since(counted);
            if can_trim {
                self.move_mark(mark, mark, counted, None)?;
                let trimmed = State::read(self.client, self.key)?;
                lost = trimmed
                    .lost_since(counted)
                    .filter(|_| trimmed.mark == *mark);
            }
            if let Some(lost @ 1..) = lost {
                self.report_loss(&loss_text(lost));
            }
        }
        Ok(Step::Done)
    }

    /// Verifies the file that the mark names, if it names one.
    fn marked_file(&self, mark: &Mark) -> Result<Option<Summary>, JournalError> {
        let refused = |what: &str| {
            let path = shown_path(&self.chain.path(mark.number));
            JournalError::Refused(format!("its mark names {path}, which {what}"))
        };
        let file = match &self.verified {
            _ if mark.number == 0 => return Ok(None),
            Some(file) if file.number == mark.number => file.clone(),
            _ => match self.chain.load(mark.number) {
                Err(BackupError::Missing { .. }) => {
                    return Err(refused(
                        "is missing; check --to, and whether the key was renamed",
                    ));
                }
                loaded => loaded?.summary,
            },
        };
        if file.hash != mark.hash {
            return Err(refused(
                "has another hash; the file was changed, or the archive is another server's",
            ));
        }
        mark.verify_id(&file).map(|()| Some(file))
    }

    fn next_file(&mut self, mark: &Mark, previous: Option<&Summary>) -> Result<Next, JournalError> {
        let (number, rewinds) = (
            mark.number + 1,
            self.options.on_mismatch == OnMismatch::Rewind,
        );
        // A listing grows with the archive, so an ordinary step makes none.
        let has_later = (number == 1 || rewinds) && self.chain.numbers()?.last() > Some(&number);
        let file = match self.chain.load(number) {
            Err(BackupError::Missing { .. }) if has_later => return Ok(Next::Different),
            Err(BackupError::Missing { .. }) => return Ok(Next::Absent),
            Err(BackupError::Damaged { .. }) if rewinds => return Ok(Next::Different),
            loaded => loaded?,
        };
        if previous.is_none_or(|previous| file.summary.follows(previous))
            && let Some(last) = self.compare(mark, &file)?
        {
            self.destination.store.sync(&self.chain.name(number))?;
            return Ok(Next::Equal(file.summary, last));
        }
        Ok(Next::Different)
    }

    /// Returns the file's last entry, if it has exactly the stream's entries after the mark.
    fn compare(&mut self, mark: &Mark, file: &File) -> Result<Option<Entry>, JournalError> {
        let (key, mut rest, mut line) = (self.key, Some(file.lines()), Vec::new());
        let last = self.visit(mark, file.summary.last_id, |entry| {
            line.clear();
            entry.write_line(key, &mut line);
            rest = rest.and_then(|rest| rest.strip_prefix(&line[..]));
            rest.is_some()
        })?;
        Ok(last.filter(|_| rest.is_some_and(<[u8]>::is_empty)))
    }

    fn write_file(
        &mut self,
        state: &State,
        previous: Option<Summary>,
        first: &Entry,
        until: StreamId,
    ) -> Result<(Summary, Entry), JournalError> {
        let mark = &state.mark;
        self.destination.prepare()?;
        if mark.number == 0 {
            // From now on the group keeps the entries, even if all others acknowledge them.
            self.move_mark(mark, mark, 0, Some(first))?;
        }
        let (key, file_bytes) = (self.key, self.options.file_bytes);
        let (mut lines, mut count) = (Vec::new(), 0);
        let last = self.visit(mark, until, |entry| {
            entry.write_line(key, &mut lines);
            count += 1;
            lines.len() < file_bytes
        })?;
        let last = last.ok_or(JournalError::Changed)?;
        // The state is older than the lines, so no entry counts as both lost and archived.
        let before = previous.as_ref().map_or(0, |file| file.header.counted);
        let lost = state.lost_since(before);
        let header = Header {
            previous: previous.map(|file| file.hash),
            counted: lost.map_or(state.removed_count, |lost| before + lost) + count,
            lost,
        };
        Ok((self.chain.create(mark.number + 1, &header, lines)?, last))
    }

    fn resolve_mismatch(&mut self, mark: &Mark) -> Result<(), JournalError> {
        let number = mark.number + 1;
        let advice = match (self.options.on_mismatch, mark.number) {
            (OnMismatch::Rewind, _) => {
                let folder = self.destination.set_aside(&self.chain, number)?;
                let (key, folder) = (printable(self.key), shown_path(&folder));
                note(&format!(
                    "{key}: moved file {number} and all later ones to {folder}"
                ));
                return Ok(());
            }
            (OnMismatch::AcceptGap, 0) => return self.accept_gap(mark),
            (_, 0) => {
                "The stream has no mark. After DEL or a flush, restore it or use --accept-gap. After a restore from before the first run, use --rewind"
            }
            _ => "After a restore to an earlier moment, use --rewind",
        };
        let path = shown_path(&self.chain.path(number));
        Err(JournalError::Refused(format!(
            "{path} does not hold the stream's next entries. {advice}"
        )))
    }

    /// Marks a new stream at the last file of its predecessor.
    fn accept_gap(&mut self, old: &Mark) -> Result<(), JournalError> {
        let number = self.chain.numbers()?.pop().ok_or(JournalError::Changed)?;
        let new = Mark {
            is_gap: true,
            ..Mark::at(&self.chain.load(number)?.summary)
        };
        let first = self.first_entry(old, StreamId::MAX)?;
        let first = first.filter(|first| first.id > new.id).ok_or_else(|| {
            JournalError::Refused(format!(
                "--accept-gap needs a stream whose first entry is above {}, where the archive ends",
                new.id
            ))
        })?;
        self.destination.store.sync(&self.chain.name(number))?;
        self.move_mark(old, &new, 0, Some(&first))?;
        note(&format!(
            "{}: accepted a gap between {} and {}",
            printable(self.key),
            new.id,
            first.id
        ));
        Ok(())
    }

    fn first_entry(&mut self, mark: &Mark, until: StreamId) -> Result<Option<Entry>, JournalError> {
        self.visit(mark, until, |_| false)
    }

    /// Passes the entries after the mark to `wants_more`, and returns the last that it has got.
    fn visit(
        &mut self,
        mark: &Mark,
        until: StreamId,
        mut wants_more: impl FnMut(&Entry) -> bool,
    ) -> Result<Option<Entry>, JournalError> {
        let (mut cursor, mut last) = (Cursor::new(self.key, mark.id, until), None);
        loop {
            let mut page = cursor.next_page(self.client)?;
            if page.state.mark != *mark {
                return Err(JournalError::Changed);
            }
            if let Some(entry) = page.entries.iter().find(|entry| !wants_more(entry)) {
                return Ok(Some(entry.clone()));
            }
            match page.entries.pop() {
                None => return Ok(last),
                entry => last = entry,
            }
        }
    }

    fn move_mark(
        &mut self,
        old: &Mark,
        new: &Mark,
        counted: u64,
        witness: Option<&Entry>,
    ) -> Result<Moved, JournalError> {
        let is_of_own_file = new.number > 0 && !new.is_gap;
        let trim = if is_of_own_file {
            self.options.trim
        } else {
            Trim::Nothing
        };
        let moved = Move {
            old,
            new,
            counted,
            witness,
            trim,
        }
        .run(self.client, self.key)?;
        self.tally.trimmed_count += moved.trimmed_count;
        for (group, after) in &moved.overtaken {
            if self.overtaken.insert(group.clone()) {
                let group = printable(group);
                self.report_loss(&format!("trimmed entries that the group {group} has not read or acknowledged; `journal read --after {after}` has them"));
            }
        }
        Ok(moved)
    }

    fn report_loss(&mut self, what: &str) {
        self.tally.report(
            Outcome::Damaged,
            &format!("{}: {what}", printable(self.key)),
        );
    }
}
