//! `Entries`: gives a ledger's entries to a visitor in order, and names each gap between them.
//!
//! They come packed, in the blocks of LEDGER.ENTRIES. The feed supplies, as text, those that the ledger
//! has given to a journal archive, and all of a broken ledger.

use std::ops::ControlFlow;

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Steps;
use holdfast_ledger::journal::{Stored, Unpacked, entries_in};
use holdfast_ledger::volume::Volume;

use super::BROKEN;
use super::checksums::Checksums;
use super::source::{Place, Source, failure};
use crate::base::clock::now_ms;
use crate::base::progress::{Interrupt, Progress};
use crate::ops::journal::error::JournalError;
use crate::ops::journal::feed::{Before, End};
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;

/// The progress bar appears and moves after so many entries.
const PROGRESS_ENTRIES: u64 = 1 << 14;
/// By this factor, each step of a search for the entry before an id looks further back.
const LOOK_BACK_GROWTH: u64 = 8;

/// Takes an entry's id, its contents if a ledger has written it, and what is wrong with it.
pub(super) type Visitor<'v> =
    &'v mut dyn FnMut(StreamId, Option<&Unpacked<'_>>, Option<&'static str>) -> ControlFlow<()>;

pub(super) struct Entries<'e> {
    /// The last entry that was visited or skipped.
    pub(super) position: StreamId,
    checksums: Checksums,
    interrupt: &'e Interrupt,
}

/// A reply of LEDGER.ENTRIES.
struct Block<'b> {
    /// Whether the ledger lacks any entries.
    has_missing: bool,
    entries: Vec<Stored<'b>>,
    /// The ledger's last entry.
    last: StreamId,
}

/// One call of [`Entries::catch_up`].
struct Run<'r, 'e> {
    entries: &'r mut Entries<'e>,
    visit: Visitor<'r>,
    /// The ledger's last entry at the start, once that is known.
    goal: Option<StreamId>,
    visited_count: u64,
    /// The bar, and the time at its left end.
    progress: Option<(Progress, u64)>,
}

impl<'e> Entries<'e> {
    pub(super) const fn new(interrupt: &'e Interrupt) -> Self {
        Self {
            position: StreamId::MIN,
            checksums: Checksums::START,
            interrupt,
        }
    }

    /// Goes to the last entry up to `after`, or to the start if there is none.
    pub(super) fn go_to(
        &mut self,
        source: &mut Source<'_>,
        after: StreamId,
    ) -> Result<(), JournalError> {
        (self.position, self.checksums) = match last_until(source, after)? {
            Some(found) => found,
            None => {
                let (client, feed) = source.feed()?;
                match feed.last_until(client, after)? {
                    Before::Nothing => (StreamId::MIN, Checksums::START),
                    Before::Entry(id, words) => {
                        (id, Checksums::after(&Stored::of_words(id, &words)))
                    }
                    Before::Archived(id) => (id, Checksums::UNKNOWN),
                }
            }
        };
        Ok(())
    }

    pub(super) const fn go_past(&mut self, volume: &Volume) {
        (self.position, self.checksums) = (volume.last, Checksums::after_check(volume.check));
    }

    /// Visits at least the entries that exist now, unless the visitor stops.
    pub(super) fn catch_up(
        &mut self,
        source: &mut Source<'_>,
        visit: Visitor<'_>,
    ) -> Result<End, JournalError> {
        let mut run = Run {
            entries: self,
            visit,
            goal: None,
            visited_count: 0,
            progress: None,
        };
        loop {
            run.entries.interrupt.check()?;
            let end = match ask_after(source, run.entries.position)? {
                Some(reply) => run.take_block(source, &Block::parse(&reply)?)?,
                None => Some(run.take_text(source, StreamId::MAX)?),
            };
            if let Some(end) = end {
                return Ok(end);
            }
        }
    }
}

impl Run<'_, '_> {
    /// `None` if another block is needed.
    fn take_block(
        &mut self,
        source: &mut Source<'_>,
        block: &Block<'_>,
    ) -> Result<Option<End>, JournalError> {
        let (goal, first) = (*self.goal.get_or_insert(block.last), block.entries.first());
        let here = (self.entries.position, self.entries.checksums);
        if block.last < goal.max(here.0) {
            return Err(JournalError::Changed);
        }
        let has_gap = first.map_or(here.0 < goal, |it| !here.1.leads_to(it));
        if has_gap && block.has_missing {
            let end = self.take_text(source, first.map_or(StreamId::MAX, |it| it.id))?;
            if end == End::Stopped || first.is_none() {
                return Ok(Some(end));
            }
        } else if has_gap && (first.is_none() || last_until(source, here.0)? != Some(here)) {
            // The entry that was read last is gone, so the ledger has been restored.
            return Err(JournalError::Changed);
        }
        Ok(
            match block.entries.iter().try_for_each(|it| self.take(it)) {
                ControlFlow::Break(()) => Some(End::Stopped),
                ControlFlow::Continue(()) => {
                    (self.entries.position >= goal).then_some(End::Reached)
                }
            },
        )
    }

    /// Takes the entries before `next` from the feed.
    fn take_text(&mut self, source: &mut Source<'_>, next: StreamId) -> Result<End, JournalError> {
        let ((client, feed), mut is_at_next) = (source.feed()?, false);
        feed.go_to(self.entries.position);
        let end = feed.catch_up(client, &mut |id, words| {
            is_at_next = id >= next;
            match is_at_next {
                true => ControlFlow::Break(()),
                false => self.take(&Stored::of_words(id, words)),
            }
        })?;
        if end == End::Lost && next == StreamId::MAX {
            self.entries.position = feed.position();
        }
        Ok(if is_at_next { End::Reached } else { end })
    }

    fn take(&mut self, entry: &Stored<'_>) -> ControlFlow<()> {
        self.entries.position = entry.id;
        self.visited_count += 1;
        if self.visited_count.is_multiple_of(PROGRESS_ENTRIES) {
            self.show_progress(entry.id.ms);
        }
        let flow = entry.read(|unpacked| {
            let fault = self.entries.checksums.take(entry, unpacked);
            (self.visit)(entry.id, Some(unpacked), fault)
        });
        flow.unwrap_or_else(|| (self.visit)(entry.id, None, Some("it is no entry of a ledger")))
    }

    /// Only the times tell how far it is from an id to the end.
    fn show_progress(&mut self, ms: u64) {
        let (bar, start_ms) = self.progress.get_or_insert_with(|| {
            let end_ms = self.goal.map_or(now_ms().unsigned_abs(), |it| it.ms);
            let span_ms = end_ms.saturating_sub(ms);
            (
                Progress::of_span("Reading entries", span_ms, self.entries.interrupt),
                ms,
            )
        });
        // The next block or page notices a signal.
        drop(bar.at(ms - *start_ms));
    }
}

impl<'b> Block<'b> {
    fn parse(reply: &'b [u8]) -> Result<Self, JournalError> {
        let parse = || {
            let mut items = Nested(reply).items()?;
            Some(Self {
                has_missing: items.next()?.count()? > 0,
                entries: entries_in(items.next()?.bytes()?)?,
                last: items.next()?.id()?,
            })
        };
        parse().ok_or_else(JournalError::malformed)
    }
}

/// The ledger's last entry, and the steps of the clock, with those since then. `None` if only its head has any.
pub(super) fn clock_of_server(
    source: &mut Source<'_>,
) -> Result<Option<(StreamId, Steps)>, JournalError> {
    let reply = match source.place {
        Place::Server(..) => ask_after(source, StreamId::MAX)?,
        Place::Offline(_) => None,
    };
    Ok(reply.and_then(|reply| {
        let mut items = Nested(&reply).items()?.skip(2);
        Some((items.next()?.id()?, Steps::decode(items.next()?.bytes()?)?))
    }))
}

/// `None` if the ledger is broken, so that only the feed can give entries.
fn ask_after(source: &mut Source<'_>, after: StreamId) -> Result<Option<Vec<u8>>, JournalError> {
    match source.ask("LEDGER.ENTRIES", &[after.to_string().as_bytes()])? {
        Err(error) if code_of(&error) == BROKEN && source.feed().is_ok() => Ok(None),
        reply => reply.map(Some).map_err(failure),
    }
}

/// The last entry up to an id, or the start if there is none. `None` if only the feed can tell.
fn last_until(
    source: &mut Source<'_>,
    id: StreamId,
) -> Result<Option<(StreamId, Checksums)>, JournalError> {
    let start = (StreamId::MIN, Checksums::START);
    let Some(mut after) = id.previous() else {
        return Ok(Some(start));
    };
    let (mut found, mut back_ms) = (None, 1);
    loop {
        let Some(reply) = ask_after(source, after)? else {
            return Ok(None);
        };
        let block = Block::parse(&reply)?;
        let last = block.entries.iter().take_while(|it| it.id <= id).last();
        match last {
            Some(entry) => (after, found) = (entry.id, Some((entry.id, Checksums::after(entry)))),
            None if found.is_some() => return Ok(found),
            None if after == StreamId::MIN => return Ok((!block.has_missing).then_some(start)),
            None => {
                let ms = id.ms.min(block.last.ms).saturating_sub(back_ms);
                (after, back_ms) = (
                    StreamId { ms, sequence: 0 },
                    back_ms.saturating_mul(LOOK_BACK_GROWTH),
                );
            }
        }
    }
}
