//! `Ownership`: which slots one shard has owned, and when. All times are wall times.
//!
//! It reads the log from a base on, and replays no key.

use holdfast_engine::batch::BatchId;
use holdfast_engine::slots::moves::Step;
use holdfast_engine::slots::{self, SlotMap};
use holdfast_files::leading_fields;

use crate::base::error::DoctorError;
use crate::base::progress::{Interrupt, Progress};
use crate::inputs::aof::command_names::is_flush;
use crate::inputs::log::snapshot_position::position_in;
use crate::inputs::timeline::batch_cursor::{Batch, BatchCursor};
use crate::inputs::timeline::batches::{Chain, follow_slots, for_each_change, move_step};
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Base, Next, Timeline};

pub(super) struct Ownership<'t> {
    pub(super) timeline: &'t dyn Timeline,
    pub(super) clock: &'t WallClock,
    pub(super) interrupt: &'t Interrupt,
    /// Oldest first, and never empty. Gaps and the time before cluster mode have none.
    pub(super) spans: Vec<Span>,
    /// Why the log ends early.
    pub(super) damage: Option<String>,
    /// Nothing before this time has been read.
    since_ms: i64,
}

/// A part of the log in which the slot map stays the same.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) map: SlotMap,
    pub(super) first_index: u64,
    pub(super) last_index: u64,
    /// Whether entries may be missing before it.
    pub(super) begins_at_base: bool,
    /// The state is known at each time from `first_ms` to `until_ms`. At the end of the log that
    /// excludes the last millisecond, which may have had another batch.
    pub(super) first_ms: i64,
    pub(super) until_ms: i64,
    /// No write up to `first_index` is later.
    pub(super) written_ms: i64,
    /// The index of the last event that could change keys which the shard gave away before it: an
    /// arrival of slots, a flush or a gap. One replay serves all spans with the same barrier.
    pub(super) barrier: u64,
}

/// Where the reading stands.
#[derive(Default)]
struct Position {
    base_index: u64,
    index: u64,
    map: Option<SlotMap>,
    written_ms: i64,
    barrier: u64,
}

impl<'t> Ownership<'t> {
    /// Reads from the last base before `since_ms`, or else from as early as possible.
    pub(super) fn read(
        timeline: &'t dyn Timeline,
        since_ms: i64,
        interrupt: &'t Interrupt,
    ) -> Result<Self, DoctorError> {
        let mut read = Self {
            timeline,
            clock: WallClock::of(timeline, interrupt)?,
            interrupt,
            spans: Vec::new(),
            damage: None,
            since_ms: i64::MIN,
        };
        let (horizon, bases) = (timeline.horizon(interrupt)?, timeline.bases()?);
        let mut start = None;
        for base in bases.iter().rev() {
            let time_ms = read.clock.wall_ms(base.time_ms);
            if time_ms < since_ms
                && let Some(found) = read.open(base)?
            {
                (start, read.since_ms) = (Some(found), time_ms);
                break;
            }
        }
        let mut reached = read.read_from(start.unwrap_or_default(), horizon)?;
        for base in &bases {
            if base.index > reached
                && let Some(after_gap) = read.open(base)?
            {
                reached = read.read_from(after_gap, horizon)?;
            }
        }
        if read.spans.is_empty() {
            let what = "this is not the history of a shard; use `restore` or --import instead of `recover`";
            return Err(read.failed(read.damage.clone().unwrap_or_else(|| what.to_owned())));
        }
        if timeline.is_current() && !timeline.is_live() && read.damage.is_none() {
            read.damage = read.uncommitted_after(reached)?;
        }
        Ok(read)
    }

    /// A node that was killed may have acknowledged entries that it has not recorded as committed.
    fn uncommitted_after(&self, index: u64) -> Result<Option<String>, DoctorError> {
        let mut entries = self.timeline.entries(index + 1)?;
        while let Next::Entry(_) = entries.next(self.interrupt)? {}
        let count = entries.take_uncommitted().len();
        let what =
            format!("its last {count} entries are not recorded as committed, and were omitted");
        Ok((count > 0).then(|| self.failed(what).to_string()))
    }

    /// Reads again from an earlier base, unless `since_ms` is covered.
    pub(super) fn reach_back(&mut self, since_ms: i64) -> Result<(), DoctorError> {
        if since_ms < self.since_ms {
            *self = Self::read(self.timeline, since_ms, self.interrupt)?;
        }
        Ok(())
    }

    /// `None` if the base is gone or damaged.
    fn open(&self, base: &Base) -> Result<Option<(Position, BatchId)>, DoctorError> {
        let fetched = self.timeline.fetch(base, self.interrupt)?;
        Ok(fetched.and_then(|fetched| {
            let [map] = leading_fields(fetched.path(), [slots::FIELD]);
            let position = Position {
                base_index: base.index,
                index: base.index,
                map: map.and_then(|text| SlotMap::parse(&text)),
                written_ms: self.clock.wall_ms(base.time_ms),
                barrier: base.index,
            };
            Some((position, position_in(&fetched.file)?.batch))
        }))
    }

    /// Reads up to the next gap, and returns the index of the last batch.
    fn read_from(
        &mut self,
        (mut at, last): (Position, BatchId),
        horizon: u64,
    ) -> Result<u64, DoctorError> {
        self.begin_span(&at, at.written_ms);
        let mut batches = BatchCursor::open(self.timeline, at.index + 1, Chain::after(last))?;
        let progress = Progress::of_entries("Reading the history", self.interrupt);
        loop {
            let batch = batches.next(horizon, self.interrupt)?;
            self.damage = match batches.check_is_complete() {
                Err(newer @ DoctorError::Unsupported { .. }) => return Err(newer),
                checked => checked.err().map(|error| error.to_string()),
            };
            match batch.filter(|_| self.damage.is_none()) {
                Some(batch) => self.add(&mut at, &batch),
                None => return Ok(at.index),
            }
            progress.at(at.index)?;
        }
    }

    fn add(&mut self, at: &mut Position, batch: &Batch) {
        let time_ms = self.clock.wall_ms(batch.time_ms);
        let open = self.spans.last_mut().filter(|_| at.map.is_some());
        let step = follow_slots(&batch.body, &mut at.map);
        at.index = batch.index;
        if has_write(batch) {
            at.written_ms = time_ms;
        }
        if let (Some(span), Some(map)) = (open, &at.map) {
            let is_same = span.map == *map;
            let is_regrouped =
                !is_same && step != Some(Step::Give) && !span.map.own_ranges().eq(map.own_ranges());
            if is_regrouped
                || has_change(batch, |words| words.first().is_some_and(|it| is_flush(it)))
            {
                at.barrier = at.index;
            }
            // The clock may have stepped back.
            (span.first_ms, span.until_ms) = (span.first_ms.min(time_ms), time_ms - 1);
            if is_same {
                (span.last_index, span.barrier) = (at.index, at.barrier);
                return;
            }
        }
        self.begin_span(at, time_ms);
    }

    fn begin_span(&mut self, at: &Position, time_ms: i64) {
        let Some(map) = at.map.clone() else {
            return;
        };
        // A group can be a deployment of its own before it joins one.
        if self
            .spans
            .last()
            .is_some_and(|it| it.map.deployment != map.deployment)
        {
            self.spans.clear();
        }
        self.spans.push(Span {
            map,
            first_index: at.index,
            last_index: at.index,
            begins_at_base: at.index == at.base_index,
            first_ms: time_ms,
            until_ms: time_ms - 1,
            written_ms: at.written_ms,
            barrier: at.barrier,
        });
    }

    pub(super) fn last(&self) -> &Span {
        self.spans
            .last()
            .expect("`read` refuses a history without spans")
    }

    pub(super) fn shard(&self) -> u32 {
        self.last().map.shard
    }

    pub(super) fn at(&self, time_ms: i64) -> Option<&Span> {
        self.spans
            .iter()
            .rfind(|span| (span.first_ms..=span.until_ms).contains(&time_ms))
    }

    pub(super) fn failed(&self, what: String) -> DoctorError {
        let path = self.timeline.location().to_path_buf();
        DoctorError::NothingDone { path, what }
    }
}

pub(super) fn has_write(batch: &Batch) -> bool {
    has_change(batch, |words| move_step(words).is_none())
}

fn has_change(batch: &Batch, is_wanted: impl Fn(&[&[u8]]) -> bool) -> bool {
    let stop = &mut |_, words: &[&[u8]]| if is_wanted(words) { Err(()) } else { Ok(()) };
    for_each_change(&batch.body, stop).is_err()
}
