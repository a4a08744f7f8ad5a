//! `journal read`: prints a range of a stream from its files, and then from the server.
//!
//! A file is printed only after the next file or the mark has confirmed its hash. Without a server,
//! nothing confirms the last one. With a server, the files after the range are read too, for their
//! links, and those after the mark must equal the stream.

use std::io::Write;

use holdfast_engine::ledger;
use holdfast_formats::rdb::StreamId;

use super::client::Client;
use super::cursor::Cursor;
use super::error::JournalError;
use super::mark::Mark;
use super::{gone, rewound, set_aside};
use crate::base::clock::utc_text;
use crate::base::error::DoctorError;
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::progress::Interrupt;
use crate::base::report::shown_path;
use crate::base::stdio::{OUTPUT, has_reader_gone, note};
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::file::{File, Summary, loss_text};
use crate::inputs::journal::root;
use crate::ops::live::server::Endpoint;

pub(crate) struct Range<'k> {
    pub(crate) database: u64,
    pub(crate) key: &'k [u8],
    pub(crate) after: StreamId,
    /// Inclusive.
    pub(crate) until: StreamId,
}

/// The first and the last entry that were printed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Printed(Option<[StreamId; 2]>);

impl Printed {
    pub(crate) fn add(&mut self, id: StreamId) {
        self.0 = Some([self.0.map_or(id, |[first, _]| first), id]);
    }

    /// Says on standard error which moments were reached, if a bound is a time and not an entry.
    pub(crate) fn note(self, bounds: [StreamId; 2]) {
        let is_time = |id: &StreamId| id.sequence == u64::MAX && *id != StreamId::MAX;
        let time = |id: StreamId| utc_text(id.ms.try_into().unwrap_or(i64::MAX));
        match self.0.map(|ids| ids.map(time)) {
            _ if !bounds.iter().any(is_time) => {}
            Some([first, last]) => note(&format!("time: the entries are from {first} to {last}")),
            None => note("time: no entry is in that period"),
        }
    }
}

pub(crate) fn read(
    store: &dyn Store,
    live: Option<&Endpoint>,
    range: Range<'_>,
    out: &mut dyn Write,
    interrupt: &Interrupt,
) -> Result<Shortfall, JournalError> {
    let is_set_aside = set_aside::is_folder(store)?;
    let outcome = match root::exists(store) {
        _ if is_set_aside => Outcome::Good,
        Ok(true) => Outcome::Good,
        Ok(false) => return Err(JournalError::no_archive(store)),
        // The files do not depend on it.
        Err(error @ (BackupError::Missing { .. } | BackupError::Damaged { .. })) => {
            note(&format!("holdfast-doctor: {error}"));
            Outcome::Damaged
        }
        Err(error) => return Err(error.into()),
    };
    let client = live.map(|endpoint| Client::new(endpoint, range.database, interrupt));
    let chain = Chain::of(store, range.database, range.key);
    let bounds = [range.after, range.until];
    let mut reader = Reader {
        printed: Printed::default(),
        chain,
        range,
        first_number: 1,
        last_file: None,
        lacks: Vec::new(),
        out,
        interrupt,
    };
    let result = match client {
        Some(_) if is_set_aside => Err(JournalError::Refused(
            "no server continues files that were set aside; leave out --live".to_owned(),
        )),
        None if is_set_aside => reader.print_set_aside(),
        Some(mut client) => reader.print_live(&mut client),
        None => reader.print_archive(),
    };
    let result = result.and(reader.out.flush().map_err(output_error));
    let shortfall = Shortfall::from(outcome).with(reader.lacks);
    match result {
        Ok(()) => reader.printed.note(bounds),
        Err(JournalError::Store(BackupError::Doctor(error))) if has_reader_gone(&error) => {}
        Err(error) => {
            shortfall.say();
            return Err(error);
        }
    }
    Ok(shortfall)
}

struct Reader<'r> {
    chain: Chain<'r>,
    /// What is left to print.
    range: Range<'r>,
    first_number: u64,
    last_file: Option<Summary>,
    printed: Printed,
    /// Why entries of the range may be missing.
    lacks: Vec<String>,
    out: &'r mut dyn Write,
    interrupt: &'r Interrupt,
}

impl Reader<'_> {
    fn print_archive(&mut self) -> Result<(), JournalError> {
        let database = self.range.database;
        let unknown = || {
            JournalError::Refused(format!(
                "the archive has no such stream in database {database}"
            ))
        };
        let last = self.chain.numbers()?.pop().ok_or_else(unknown)?;
        let Range { after, until, .. } = self.range;
        self.print_files(last, None)?;
        let Some(end) = self.last_file.as_ref().map(|file| file.last_id) else {
            return Ok(());
        };
        // Without --until, the range ends with the archive.
        if (end < until && until < StreamId::MAX) || end.ms < after.ms {
            self.lacks.push(format!(
                "the archive ends at {end}, before the period does, so entries that are not archived yet are left out; add --live URL"
            ));
        }
        Ok(())
    }

    fn print_set_aside(&mut self) -> Result<(), JournalError> {
        let numbers = self.chain.numbers()?;
        let Some((&first, &last)) = numbers.first().zip(numbers.last()) else {
            return Err(JournalError::Refused(format!(
                "this folder has no such stream in database {}; an encrypted archive needs its key here too",
                self.range.database
            )));
        };
        note(&format!(
            "warning: these are only the files {first} to {last}, which --rewind has set aside"
        ));
        self.first_number = first;
        self.print_files(last, None)
    }

    /// Returns to the files whenever a run has moved the mark. Ends at the stream's present last id.
    fn print_live(&mut self, client: &mut Client<'_>) -> Result<(), JournalError> {
        let Range {
            key, after, until, ..
        } = self.range;
        let (mut mark, mut line) = (Mark::default(), Vec::new());
        let mut cursor = Cursor::new(key, after, until);
        let mut page = cursor.next_page(client)?;
        if page.state.mark.number == 0 {
            self.refuse_lost_mark(client)?;
        }
        let period = [after, until];
        if let Some(text) = rewound::find(client, &self.chain, key, &page.state.mark, period)? {
            return Err(JournalError::Refused(format!(
                "{text}; restore the stream, or run `journal archive --rewind`. Without --live, the files can be read"
            )));
        }
        // The file that counts a deletion can lie before the range that lacks the entry.
        let deleted_id = page.state.deleted_id;
        if StreamId::MIN < after && after < deleted_id {
            self.lacks.push(format!(
                "entries up to {deleted_id} were deleted from the stream, so this range may lack some; `check` counts the lost ones"
            ));
        }
        self.range.until = until.min(page.state.last_id.max(page.state.mark.id));
        cursor.until = self.range.until;
        loop {
            if page.state.mark != mark {
                if page.state.mark.number <= mark.number {
                    return Err(JournalError::Changed);
                }
                mark = page.state.mark.clone();
                self.print_files(mark.number, Some(&mark))?;
                if self.range.until < mark.id {
                    return Ok(());
                }
            } else if page.entries.is_empty() {
                break;
            }
            for entry in &page.entries {
                line.clear();
                entry.write_line(key, &mut line);
                self.print(entry.id, &line)?;
            }
            page = cursor.next_page(client)?;
        }
        let is_ledger = ledger::owner_of(key).is_some();
        match page.state.lost_since(
            self.last_file
                .as_ref()
                .map_or(0, |file| file.header.counted),
        ) {
            Some(0) => {}
            // A ledger moves only its oldest entries to volumes.
            Some(_) if is_ledger && page.state.first_id.is_some_and(|it| it <= after) => {}
            Some(count) if is_ledger => self.lacks.push(format!(
                "{count} entries have left the journal without being archived; \
                 the ledger keeps them in its volumes, and `ledger export` prints them"
            )),
            Some(lost) => self.lacks.push(loss_text(lost)),
            None => self
                .lacks
                .push(format!("an accepted gap follows {}", mark.id)),
        }
        Ok(())
    }

    /// A stream without a mark is complete if it still starts with the entry that the archive knows.
    fn refuse_lost_mark(&self, client: &mut Client<'_>) -> Result<(), JournalError> {
        if self.chain.numbers()?.is_empty() {
            return gone::verify_seen(client, &self.chain, self.range.key);
        }
        let page = Cursor::new(self.range.key, StreamId::MIN, StreamId::MAX).next_page(client)?;
        let mut line = Vec::new();
        if let Some(first) = page.entries.first() {
            first.write_line(self.range.key, &mut line);
        }
        match page.state.mark.number > 0
            || (!line.is_empty() && self.chain.load(1)?.lines().starts_with(&line))
        {
            true => Ok(()),
            false => Err(JournalError::Refused(format!(
                "the stream has lost its mark (the consumer group that records the archive position). \
                 {} in a run of `journal archive`. Without --live, the files can be read",
                gone::remedy(client, self.range.key)
            ))),
        }
    }

    fn print_files(&mut self, last: u64, mark: Option<&Mark>) -> Result<(), JournalError> {
        let (first, previous) = match self.last_file.take() {
            Some(previous) => (previous.number + 1, Some(previous)),
            None => match self.chain.seek(self.range.after, last)? {
                // No later file would show that this one is out of place.
                first if first == last && first > 1 && mark.is_none() => {
                    (first, self.chain.probe(first - 1)?)
                }
                first => (first.max(self.first_number), None),
            },
        };
        let mut file = self.load_after(previous.as_ref(), first)?;
        for number in first + 1..=last {
            let next = self.load_after(Some(&file.summary), number)?;
            self.print_file(&file)?;
            if next.summary.first_id > self.range.until {
                if file.summary.last_id < self.range.until {
                    self.note_loss(&next.summary);
                }
                let Some(mark) = mark else {
                    return Ok(());
                };
                self.out.flush().map_err(output_error)?;
                let newest = self.follow_links(self.chain.close(next), last)?;
                return mark.verify(&self.chain, &newest);
            }
            self.chain.close(std::mem::replace(&mut file, next));
        }
        if let Some(mark) = mark {
            mark.verify(&self.chain, &file.summary)?;
        }
        self.print_file(&file)?;
        self.last_file = Some(self.chain.close(file));
        Ok(())
    }

    /// Returns the file `last`. Stale files link to each other too, so only an unbroken chain up to
    /// the end shows that a range is good.
    fn follow_links(&self, mut file: Summary, last: u64) -> Result<Summary, JournalError> {
        while file.number < last {
            file = self
                .chain
                .close(self.load_after(Some(&file), file.number + 1)?);
        }
        Ok(file)
    }

    fn load_after(&self, previous: Option<&Summary>, number: u64) -> Result<File, JournalError> {
        self.interrupt.check()?;
        let file = self.chain.load(number)?;
        if let Some(previous) = previous {
            self.chain.verify_link(previous, &file.summary)?;
        }
        Ok(file)
    }

    fn print_file(&mut self, file: &File) -> Result<(), JournalError> {
        self.note_loss(&file.summary);
        file.entries()
            .try_for_each(|(id, line)| self.print(id, line))
    }

    fn note_loss(&mut self, file: &Summary) {
        if let Some(loss) = file.loss() {
            self.lacks.push(format!(
                "{} records {loss}",
                shown_path(&self.chain.path(file.number))
            ));
        }
    }

    fn print(&mut self, id: StreamId, line: &[u8]) -> Result<(), JournalError> {
        if self.range.after < id && id <= self.range.until {
            self.range.after = id;
            self.printed.add(id);
            self.out.write_all(line).map_err(output_error)?;
        }
        Ok(())
    }
}

fn output_error(error: std::io::Error) -> JournalError {
    DoctorError::io("write to", OUTPUT.as_ref())(error).into()
}
