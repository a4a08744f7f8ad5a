//! The times of entries, and which entries precede a moment, also after the clock was wrong.
//!
//! An entry's id has its time. Ids must rise, so after a clock was set back, the time goes into the
//! sequence number until the clock has caught up. The head lists the *steps* of the clock. Between two
//! of them, the times of the entries never fall.

use holdfast_formats::rdb::StreamId;

use crate::error::LedgerError;
use crate::format::codec::{Reader, Writer};
use crate::format::head::{Head, read_step, write_step};

/// Clocks that differ by no more than this count as equal.
pub(crate) const TOLERANCE_MS: i64 = 1000;
/// How many steps a ledger remembers. The smallest goes first.
const STEPS_MAX: usize = 32;
/// A step is the correction of an earlier one only within this many times its size. Two small
/// opposite ones that are months apart have nothing to do with each other.
const FAULT_MS_PER_STEP_MS: i64 = 1000;

/// A sequence number that holds a time has this many values for each millisecond.
pub const SEQUENCES_PER_MS: u64 = 1_000_000;
/// The times that it can hold. The first is far above the entries of any millisecond.
const DISPLACED_MS_MIN: u64 = 1_000_000_000;
const DISPLACED_MS_MAX: u64 = i64::MAX as u64 / SEQUENCES_PER_MS - 1;

/// When an entry of a ledger was written, in Unix milliseconds.
#[must_use]
pub const fn time_of(entry: StreamId) -> u64 {
    match entry.sequence / SEQUENCES_PER_MS {
        ms @ DISPLACED_MS_MIN.. => ms,
        _ => entry.ms,
    }
}

pub(crate) fn signed_time_of(entry: StreamId) -> i64 {
    i64::try_from(time_of(entry)).unwrap_or(i64::MAX)
}

/// The id of the entry after `last`. `None` if there is none. If the clock is a little behind and has
/// not jumped, the entry keeps the last one's time.
pub(crate) fn next_entry(last: StreamId, wall_ms: i64, steps: &[Step]) -> Option<StreamId> {
    let ms = u64::try_from(wall_ms).unwrap_or(0);
    if ms > last.ms {
        return Some(StreamId { ms, sequence: 0 });
    }
    let sequence = ms.clamp(DISPLACED_MS_MIN, DISPLACED_MS_MAX) * SEQUENCES_PER_MS;
    let has_jumped = steps.last().is_some_and(|step| step.last == last);
    let tolerance_ms = if has_jumped { 0 } else { TOLERANCE_MS };
    if signed_time_of(last) > wall_ms.saturating_add(tolerance_ms) {
        let ms = last.ms.checked_add(1)?;
        return Some(StreamId { ms, sequence });
    }
    let next = last.next()?;
    match ms > time_of(last) {
        true => Some(next.max(StreamId { sequence, ..last })),
        false => Some(next),
    }
}

/// A jump of the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The last entry before it.
    pub(crate) last: StreamId,
    pub(crate) before_ms: i64,
    pub(crate) after_ms: i64,
    /// If it has corrected a clock that was wrong for an unknown time: no entry that may have a wrong
    /// time was really written before this.
    pub(crate) sure_until_ms: i64,
}

impl Step {
    pub(crate) const fn size_ms(self) -> i64 {
        self.after_ms.saturating_sub(self.before_ms)
    }

    pub(crate) fn add_to(self, steps: &mut Vec<Self>) {
        let size = |&at: &usize| steps[at].size_ms().unsigned_abs();
        if steps.len() >= STEPS_MAX
            && let Some(smallest) = (0..steps.len()).min_by_key(size)
        {
            steps.remove(smallest);
        }
        steps.push(self);
    }

    /// The position of the earlier step that has made the clock wrong until this one.
    fn cause_in(self, earlier: &[Self]) -> Option<usize> {
        let fault_ms_max = self.size_ms().saturating_abs();
        let fault_ms_max = fault_ms_max.saturating_mul(FAULT_MS_PER_STEP_MS);
        let mut error_ms = self.size_ms();
        earlier.iter().rposition(|step| {
            error_ms = error_ms.saturating_add(step.size_ms());
            error_ms.saturating_abs() <= TOLERANCE_MS
                && self.after_ms.saturating_sub(step.before_ms) <= fault_ms_max
        })
    }
}

/// A ledger's steps, by which a reader of its journal finds moments. Without any, the clock counts as right.
#[derive(Debug, Default)]
pub struct Steps(pub(crate) Vec<Step>);

impl Steps {
    /// Those that a head lists.
    #[must_use]
    pub fn in_head(name: &[u8], head: &[u8]) -> Self {
        Self(Head::decode(head, name).unwrap_or_default().steps)
    }

    /// As LEDGER.ENTRIES gives them.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut writer = Writer::default();
        self.0.iter().for_each(|it| write_step(it, &mut writer));
        writer.0
    }

    /// The inverse of [`Self::encode`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut reader = Reader(bytes);
        let steps = std::iter::from_fn(|| (!reader.0.is_empty()).then(|| read_step(&mut reader)));
        steps.collect::<Option<_>>().map(Self)
    }

    /// The end of a millisecond.
    ///
    /// # Errors
    /// If the clock was wrong then.
    pub fn moment(&self, ms: i64) -> Result<Moment, LedgerError> {
        Moment::find(ms, &self.0)
    }
}

/// The end of a millisecond, as a place in the journal.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    ms: i64,
    /// Only the entries after the first, and up to the second, are placed by their times.
    run: (StreamId, StreamId),
}

impl Moment {
    /// The present clock is taken to be right.
    pub(crate) fn find(ms: i64, mut steps: &[Step]) -> Result<Self, LedgerError> {
        let mut until = StreamId::MAX;
        while let [earlier @ .., step] = steps {
            if ms >= step.after_ms {
                let run = (step.last, until);
                return Ok(Self { ms, run });
            }
            let cause = step.cause_in(earlier);
            let sure_until_ms = match cause.map(|at| earlier[at]) {
                Some(cause) if cause.last == step.last => i64::MAX,
                Some(cause) => cause.before_ms,
                None => step.sure_until_ms,
            };
            if ms >= sure_until_ms {
                return Err(LedgerError::WrongClock(sure_until_ms, step.after_ms));
            }
            let first = cause.unwrap_or(earlier.len());
            (until, steps) = (steps[first].last, &steps[..first]);
        }
        let run = (StreamId::MIN, until);
        Ok(Self { ms, run })
    }

    /// An id up to which the moment precedes no entry.
    #[must_use]
    pub fn passed_id(self) -> StreamId {
        let (ms, sequence) = (u64::try_from(self.ms).unwrap_or(0), u64::MAX);
        StreamId { ms, sequence }.clamp(self.run.0.min(self.run.1), self.run.1)
    }

    /// Whether an entry was written after it.
    #[must_use]
    pub fn precedes(self, entry: StreamId) -> bool {
        entry > self.run.1 || entry > self.run.0 && signed_time_of(entry) > self.ms
    }
}
