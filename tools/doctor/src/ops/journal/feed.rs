//! `Feed`: gives a stream's entries to a visitor in order, from the archive and then from the server.
//!
//! It returns to the files whenever a run has moved the mark past its position. It does not notice
//! lost entries, so it is for streams whose entries link to each other, as a ledger's do.

use std::ops::ControlFlow;

use holdfast_formats::rdb::StreamId;

use super::client::Client;
use super::cursor::{self, Cursor};
use super::error::JournalError;
use super::mark::Mark;
use super::state::State;
use super::{gone, rewound};
use crate::inputs::backup::store::Store;
use crate::inputs::journal::chain::Chain;
use crate::inputs::journal::file::Summary;
use crate::inputs::journal::{line, root};

/// Takes an entry's id, and its names and values.
pub(crate) type Visitor<'v> = &'v mut dyn FnMut(StreamId, &[&[u8]]) -> ControlFlow<()>;

pub(crate) struct Feed<'f> {
    key: &'f [u8],
    chain: Option<Chain<'f>>,
    /// The id of the last entry that was visited or skipped.
    position: StreamId,
    last_file: Option<Summary>,
}

/// The last entry up to some id.
pub(crate) enum Before {
    Nothing,
    /// Its id, and its names and values.
    Entry(StreamId, Vec<Vec<u8>>),
    /// An entry of the archive, which was not given. No entry has been lost since.
    Archived(StreamId),
}

/// Why a `catch_up` has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    Reached,
    Stopped,
    /// The stream's last entries, up to the feed's position, are gone.
    Lost,
}

impl<'f> Feed<'f> {
    pub(crate) fn new(
        client: &Client<'_>,
        key: &'f [u8],
        store: Option<&'f dyn Store>,
    ) -> Result<Self, JournalError> {
        if let Some(store) = store
            && !root::exists(store)?
        {
            return Err(JournalError::no_archive(store));
        }
        Ok(Self {
            key,
            chain: store.map(|store| Chain::of(store, client.database, key)),
            position: StreamId::MIN,
            last_file: None,
        })
    }

    pub(crate) const fn position(&self) -> StreamId {
        self.position
    }

    /// Describes the first file with entries in this period that the stream does not have.
    pub(crate) fn find_rewound(
        &self,
        client: &mut Client<'_>,
        period: [StreamId; 2],
    ) -> Result<Option<String>, JournalError> {
        let Some(chain) = &self.chain else {
            return Ok(None);
        };
        let mark = State::read(client, self.key)?.mark;
        rewound::find(client, chain, self.key, &mark, period)
    }

    /// Lets the next `catch_up` begin after this id.
    pub(crate) fn go_to(&mut self, position: StreamId) {
        // A visitor may have stopped within the last file.
        if self.position != position
            || self
                .last_file
                .as_ref()
                .is_some_and(|it| position < it.last_id)
        {
            (self.position, self.last_file) = (position, None);
        }
    }

    pub(crate) fn last_until(
        &self,
        client: &mut Client<'_>,
        after: StreamId,
    ) -> Result<Before, JournalError> {
        let (key, end) = (self.key, after.to_string());
        let newest: [&[u8]; 6] = [b"XREVRANGE", key, end.as_bytes(), b"-", b"COUNT", b"1"];
        let replies = client.ask(key, &[&newest, &State::command(key)], usize::MAX)?;
        let (entries, info) = cursor::parse(&replies).ok_or_else(JournalError::malformed)?;
        let state = State::parse(info)?;
        let found = match (entries.first(), &self.chain) {
            (Some(it), _) => Some((it.id, it.words().skip(1).map(<[u8]>::to_vec).collect())),
            _ if state.mark.number == 0 => None,
            (None, Some(chain)) => {
                let before = after.previous().unwrap_or(after);
                let file = chain.load(chain.seek(before, state.mark.number)?)?;
                let last = file.entries().take_while(|(id, _)| *id <= after).last();
                last.map(|(id, line)| (id, line::words_of(line)))
            }
            (None, None) if after < state.mark.id || state.may_have_lost_entries() => {
                return Err(needs_archive(&state.mark));
            }
            (None, None) => return Ok(Before::Archived(state.mark.id)),
        };
        Ok(found.map_or(Before::Nothing, |(id, words)| Before::Entry(id, words)))
    }

    /// Visits at least the entries that exist now, unless the visitor stops.
    pub(crate) fn catch_up(
        &mut self,
        client: &mut Client<'_>,
        visit: Visitor<'_>,
    ) -> Result<End, JournalError> {
        // It is read before the first page, so that an empty page proves a loss.
        let state = State::read(client, self.key)?;
        if state.last_id < self.position {
            return Err(JournalError::Changed);
        }
        let mut cursor = Cursor::new(self.key, self.position, StreamId::MAX);
        while self.position < state.last_id {
            let page = cursor.next_page(client)?;
            if self.position < page.state.mark.id {
                if self.read_files(client, &page.state.mark, visit)?.is_break() {
                    return Ok(End::Stopped);
                }
            } else if page.entries.is_empty() {
                self.position = state.last_id;
                return Ok(End::Lost);
            }
            let position = self.position;
            for entry in page.entries.iter().filter(|it| it.id > position) {
                self.position = entry.id;
                if visit(entry.id, &entry.words().skip(1).collect::<Vec<_>>()).is_break() {
                    return Ok(End::Stopped);
                }
            }
        }
        Ok(End::Reached)
    }

    /// A stream without a mark continues the archive only if no run has trimmed it yet.
    pub(crate) fn check_archive(&self, client: &mut Client<'_>) -> Result<(), JournalError> {
        let Some(chain) = &self.chain else {
            return Ok(());
        };
        if State::read(client, self.key)?.mark.number > 0 {
            return Ok(());
        }
        let Some(&number) = chain.numbers()?.first() else {
            return gone::verify_seen(client, chain, self.key);
        };
        let archived = chain.load(number)?.entries().next().map(|(id, _)| id);
        let oldest: [&[u8]; 6] = [b"XRANGE", self.key, b"-", b"+", b"COUNT", b"1"];
        let replies = client.ask(self.key, &[&oldest, &State::command(self.key)], usize::MAX)?;
        let (entries, info) = cursor::parse(&replies).ok_or_else(JournalError::malformed)?;
        let state = State::parse(info)?;
        let problem = match state.removed_count {
            _ if state.mark.number > 0 => return Ok(()),
            0 if entries.first().map(|it| it.id) == archived => return Ok(()),
            0 => {
                "the journal does not begin with the archived entries: the ledger was deleted and opened again, or the \
                  archive is another's; see docs/undo.md#restore-a-ledger"
            }
            _ => {
                "the journal has lost its mark (the consumer group that records the archive position); \
                  a run of `journal archive` gives the remedy"
            }
        };
        Err(JournalError::Refused(problem.to_owned()))
    }

    /// Visits the entries up to the mark. The next file or the mark confirms each visited file.
    fn read_files(
        &mut self,
        client: &Client<'_>,
        mark: &Mark,
        visit: Visitor<'_>,
    ) -> Result<ControlFlow<()>, JournalError> {
        let chain = self.chain.as_ref().ok_or_else(|| needs_archive(mark))?;
        let first = match &self.last_file {
            Some(file) if file.number >= mark.number => return Err(JournalError::Changed),
            Some(file) => file.number + 1,
            None => chain.seek(self.position, mark.number)?,
        };
        let mut flow = ControlFlow::Continue(());
        for number in first..=mark.number {
            client.interrupt.check()?;
            let file = chain.load(number)?;
            if let Some(previous) = &self.last_file {
                chain.verify_link(previous, &file.summary)?;
            }
            if flow.is_break() {
                break;
            }
            if number == mark.number {
                mark.verify(chain, &file.summary)?;
            }
            let position = self.position;
            let mut unread = file.entries().filter(|(id, _)| *id > position);
            flow = unread.try_for_each(|(id, line)| {
                self.position = id;
                let words = line::words_of(line);
                visit(id, &words.iter().map(Vec::as_slice).collect::<Vec<_>>())
            });
            drop(unread);
            self.last_file = Some(chain.close(file));
        }
        Ok(flow)
    }
}

fn needs_archive(mark: &Mark) -> JournalError {
    JournalError::Refused(format!(
        "the journal's entries up to {} have been archived; give their location with --archive",
        mark.id
    ))
}
