//! `Archiver`: archives one stream, a file at a time.
//!
//! 1. Verify the file that the mark names.
//! 2. Create the next file if it is absent, and read it back. If it exists, it and all later ones
//!    must equal the stream's next entries.
//! 3. Move the mark and trim, unless the mark or the file's last entry has changed.
//!
//! No file is ever replaced, so runs may be killed or overlap without a lock.

mod identity;

use std::collections::BTreeSet;

use holdfast_formats::rdb::StreamId;

pub(super) use self::identity::Evidence;
use super::archive::{OnMismatch, Options, Tally};
use super::client::Client;
use super::cursor::{Cursor, Entry};
use super::destination::Destination;
use super::error::JournalError;
use super::listing::Listed;
use super::mark::{Mark, Move, Moved, Trim};
use super::state::State;
use super::{gone, lagging, set_aside};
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
    listed: Listed,
    tally: &'a mut Tally,
    chain: Chain<'a>,
    /// The last file that this run has verified.
    verified: Option<Summary>,
    /// The groups that were reported as overtaken.
    overtaken: BTreeSet<String>,
}

enum Step {
    Done,
    Again,
}

/// The files after the mark, which a killed run or a restore leaves.
enum Later {
    Absent,
    /// They equal the stream up to this entry.
    Equal(Vec<Summary>, Entry),
    DifferentFrom(u64),
}

impl<'a, 'e> Archiver<'a, 'e> {
    pub(super) fn new(
        client: &'a mut Client<'e>,
        destination: &'a Destination<'a>,
        options: &'a Options,
        (key, listed): (&'a [u8], Listed),
        tally: &'a mut Tally,
    ) -> Self {
        let chain = Chain::of(&*destination.store, client.database, key);
        Self {
            client,
            destination,
            options,
            key,
            listed,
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
                "its last id is below the last archived id {}, as after XSETID, so new entries would count as archived; raise it with XSETID",
                mark.id
            )));
        }
        let first_due = self.first_entry(mark, until)?;
        // A deleted or rewound stream must be reported while the history can still restore it.
        let is_idle = first_due.is_none() && self.options.on_mismatch == OnMismatch::Refuse;
        if is_idle && self.is_at_last_file(mark)? {
            return self.finish(state);
        }
        let previous = self.marked_file(mark)?;
        match (self.later_files(mark, previous.as_ref(), until)?, first_due) {
            (Later::Equal(files, last), _) => self.advance(mark, &files, &last)?,
            (Later::Absent, Some(first)) => {
                self.verify_seen(state)?;
                let (file, last) = self.write_file(state, previous, &first, until)?;
                self.advance(mark, &[file], &last)?;
            }
            (Later::Absent, None) => return self.finish(state),
            (Later::DifferentFrom(number), _) => self.resolve_mismatch(mark, number)?,
        }
        Ok(Step::Again)
    }

    /// Moves the mark past verified files, which end with the entry `last`.
    fn advance(
        &mut self,
        mark: &Mark,
        files: &[Summary],
        last: &Entry,
    ) -> Result<(), JournalError> {
        let losses = files.iter().filter_map(|file| file.header.lost);
        for lost in losses.filter(|lost| *lost > 0) {
            self.report_loss(&loss_text(lost));
        }
        let newest = files.last().expect("one of them has the last entry");
        let moved = self.move_mark(mark, &Mark::at(newest), newest.header.counted, Some(last))?;
        if moved.is_first {
            self.tally.files_count += files.len() as u64;
            self.tally.entries_count += files.iter().map(|file| file.entries_count).sum::<u64>();
        }
        self.verified = Some(newest.clone());
        Ok(())
    }

    /// With no entry due, trims what a group had kept, and reports a loss that no file records yet
    /// and the groups that still keep entries.
    fn finish(&mut self, state: &State) -> Result<Step, JournalError> {
        self.verify_seen(state)?;
        self.record_seen(state)?;
        let mark = &state.mark;
        if mark.number == 0 && state.removed_count > 0 {
            self.report_loss(&loss_text(state.removed_count));
        }
        let trimmable = match self.options.trim {
            Trim::All => mark.id,
            _ => state
                .groups
                .iter()
                .map(|(_, id)| *id)
                .fold(mark.id, Ord::min),
        };
        let can_trim = state.first_id.is_some_and(|first| first <= trimmable);
        let mut trimmed = None;
        if (can_trim || state.may_have_lost_entries())
            && let Some(file) = self.marked_file(mark)?
        {
            let counted = file.header.counted;
            let mut lost = state.lost_since(counted);
            if can_trim {
                self.move_mark(mark, mark, counted, None)?;
                let trimmed = trimmed.insert(State::read(self.client, self.key)?);
                lost = trimmed
                    .lost_since(counted)
                    .filter(|_| trimmed.mark == *mark);
            }
            if let Some(lost @ 1..) = lost {
                self.report_loss(&loss_text(lost));
            }
        }
        lagging::warn(self.client, self.key, trimmed.as_ref().unwrap_or(state))?;
        Ok(Step::Done)
    }

    /// Verifies the file that the mark names, if it names one.
    fn marked_file(&self, mark: &Mark) -> Result<Option<Summary>, JournalError> {
        let refused = |what: &str| {
            let path = shown_path(&self.chain.path(mark.number));
            JournalError::Refused(format!(
                "the stream records {path} as its last archived file, but that file {what}"
            ))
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
                loaded => self.chain.close(loaded?),
            },
        };
        if file.hash != mark.hash {
            return Err(refused(
                "has a different hash; it was changed, or the archive belongs to another server",
            ));
        }
        mark.verify_id(&file).map(|()| Some(file))
    }

    /// Compares all of them before the mark moves, so that a refused stream stays unchanged.
    fn later_files(
        &mut self,
        mark: &Mark,
        marked: Option<&Summary>,
        until: StreamId,
    ) -> Result<Later, JournalError> {
        let rewinds = self.options.on_mismatch == OnMismatch::Rewind;
        // A listing grows with the archive, so an ordinary step makes none.
        let last_listed = match mark.number == 0 || rewinds {
            true => self.chain.numbers()?.pop(),
            false => None,
        };
        let (mut files, mut last) = (Vec::<Summary>::new(), None);
        for number in mark.number + 1.. {
            let different = Ok(Later::DifferentFrom(number));
            let file = match self.chain.load(number) {
                Err(BackupError::Missing { .. }) if last_listed > Some(number) => return different,
                Err(BackupError::Missing { .. }) => break,
                Err(BackupError::Damaged { .. }) if rewinds => return different,
                loaded => loaded?,
            };
            let previous = files.last().or(marked);
            let after = previous.map_or(StreamId::MIN, |previous| previous.last_id);
            self.tally.show_progress(self.key, after, until);
            last = self.compare(mark, after, &file)?;
            if last.is_none() || previous.is_some_and(|previous| !file.summary.follows(previous)) {
                return different;
            }
            self.destination.store.sync(&self.chain.name(number))?;
            files.push(self.chain.close(file));
        }
        let Some(last) = last else {
            return Ok(Later::Absent);
        };
        Ok(match self.first_undone_loss(mark, marked, &files)? {
            Some(number) => Later::DifferentFrom(number),
            None => Later::Equal(files, last),
        })
    }

    /// The first later file that counts more lost entries than the stream lacks, as after a restore.
    /// The surplus would hide as many future losses.
    fn first_undone_loss(
        &mut self,
        mark: &Mark,
        marked: Option<&Summary>,
        later: &[Summary],
    ) -> Result<Option<u64>, JournalError> {
        // This state is newer than the files, so without a restore it has all their losses.
        let state = State::read(self.client, self.key)?;
        if state.mark != *mark {
            return Err(JournalError::Changed);
        }
        let before = marked.filter(|_| !mark.is_gap);
        let mut counted = state
            .removed_count
            .max(before.map_or(0, |it| it.header.counted));
        let undone = later.iter().find(|file| {
            counted += file.entries_count;
            file.header.counted > counted
        });
        Ok(undone.map(|file| file.number))
    }

    /// Returns the file's last entry, if it has exactly the stream's entries that follow `after`.
    fn compare(
        &mut self,
        mark: &Mark,
        after: StreamId,
        file: &File,
    ) -> Result<Option<Entry>, JournalError> {
        let (key, mut rest, mut line) = (self.key, Some(file.lines()), Vec::new());
        let last = self.visit(
            mark,
            Cursor::new(key, after, file.summary.last_id),
            |entry| {
                line.clear();
                entry.write_line(key, &mut line);
                rest = rest.and_then(|rest| rest.strip_prefix(&line[..]));
                rest.is_some()
            },
        )?;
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
        let (mut lines, mut count) = (self.chain.buffer(file_bytes), 0);
        let last = self.visit(mark, Cursor::new(key, mark.id, until), |entry| {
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

    fn resolve_mismatch(&mut self, mark: &Mark, number: u64) -> Result<(), JournalError> {
        match (self.options.on_mismatch, number) {
            (OnMismatch::Rewind, _) => {
                if number == 1 && !self.starts_like_archive(mark)? {
                    self.report_loss("it is a new stream, so all its archived files are set aside and `journal read` no longer shows them; \
                     after DEL or a flush, --accept-gap would have kept them");
                }
                self.set_aside(number)
            }
            (OnMismatch::AcceptGap, 1) => self.accept_gap(mark),
            _ => Err(self.mismatch(number)),
        }
    }

    fn set_aside(&self, number: u64) -> Result<(), JournalError> {
        let contents = set_aside::contents(&self.chain, number)?;
        let folder = self.destination.set_aside(&self.chain, number)?;
        let command = set_aside::read_command(&folder, self.chain.database, self.key);
        let (key, folder) = (printable(self.key), shown_path(&folder));
        note(&format!(
            "{key}: moved file {number} and all later ones to {folder}. They hold {contents}, \
                     and may be the only copy. Read them with: {command}"
        ));
        Ok(())
    }

    fn mismatch(&mut self, number: u64) -> JournalError {
        let advice = match number {
            1 => format!(
                "The stream has no mark (the consumer group that records the archive position). {}. \
                 After a restore from before the first run, use --rewind. \
                 After XGROUP DESTROY, create the mark again as the manual's page on journal archives shows",
                gone::remedy(self.client, self.key)
            ),
            _ => "After a restore to an earlier moment, or if entries of that file were deleted from the stream, use --rewind".to_owned(),
        };
        let path = shown_path(&self.chain.path(number));
        JournalError::Refused(format!(
            "{path} does not hold the stream's next entries, or counts a loss that was undone. {advice}"
        ))
    }

    fn starts_like_archive(&mut self, mark: &Mark) -> Result<bool, JournalError> {
        let first_id = self.first_entry(mark, StreamId::MAX)?.map(|entry| entry.id);
        Ok(self
            .chain
            .probe(1)?
            .is_none_or(|file| Some(file.first_id) == first_id))
    }

    /// The mark at the last file of a new stream's predecessor, and the entry that follows it.
    fn gap(&mut self, old: &Mark) -> Result<(Mark, Entry), JournalError> {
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
        Ok((new, first))
    }

    fn accept_gap(&mut self, old: &Mark) -> Result<(), JournalError> {
        let (new, first) = self.gap(old)?;
        self.destination.store.sync(&self.chain.name(new.number))?;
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
        self.visit(mark, Cursor::new(self.key, mark.id, until), |_| false)
    }

    /// Passes entries to `wants_more` while the mark stays, and returns the last that it has got.
    fn visit(
        &mut self,
        mark: &Mark,
        mut cursor: Cursor<'_>,
        mut wants_more: impl FnMut(&Entry) -> bool,
    ) -> Result<Option<Entry>, JournalError> {
        let mut last = None;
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
        for (group, after) in lagging::overtaken(self.client, self.key, &moved)? {
            if self.overtaken.insert(group.clone()) {
                self.report_loss(&format!("trimmed entries that {group} has not read or acknowledged; `journal read --after {after}` has them"));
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
