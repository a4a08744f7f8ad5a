//! Where the records of UUIDv7 ids are kept, and which have been forgotten.
//!
//! Records that were made during one period form a *generation*, a hash that is deleted whole.
//! Invariant: the time in an id that had a record is in the range of a generation, or in a forgotten range.

use crate::format::occasion::Occasion;
use crate::format::part::GENERATIONS_MAX;

/// A generation takes new records for this share of the time that ids are remembered.
const GENERATIONS_PER_PERIOD: i64 = 7;
/// How many forgotten ranges are told apart.
const FORGOTTEN_MAX: usize = 4;

/// The oldest and the newest time in some ids.
pub(crate) type Times = (i64, i64);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Generations {
    /// Oldest first.
    pub(crate) kept: Vec<Generation>,
    /// Sorted by their start. One time for all would not do: after a week of a clock that was far ahead,
    /// it would cover the ids of the corrected clock.
    pub(crate) forgotten: Vec<Times>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Generation {
    pub(crate) number: u8,
    /// This and the next are in the log's time.
    pub(crate) started_ms: i64,
    /// Its age counts from here: its last change, or the newest time in its ids.
    pub(crate) changed_ms: i64,
    pub(crate) ids_ms: Times,
}

impl Generations {
    /// The numbers of those that may have an id of this time.
    pub(crate) fn covering(&self, time_ms: i64) -> impl Iterator<Item = u8> {
        let covering = self
            .kept
            .iter()
            .filter(move |it| covers(it.ids_ms, time_ms));
        covering.map(|it| it.number)
    }

    /// Whether an id of this time that has no record is refused. So are those before a forgotten range, unless
    /// that lies in the future.
    pub(crate) fn is_too_old(&self, time_ms: i64, now: &Occasion<'_>) -> bool {
        let refuses =
            |&times: &Times| covers(times, time_ms) || (time_ms..now.wall_ms).contains(&times.1);
        self.forgotten.iter().any(refuses)
    }

    /// Whether an id of this time may have had a record.
    pub(crate) fn has_forgotten(&self, time_ms: i64) -> bool {
        self.forgotten.iter().any(|&it| covers(it, time_ms))
    }

    /// No later id is too old.
    pub(crate) fn forgotten_ms_max(&self) -> Option<i64> {
        self.forgotten.iter().map(|it| it.1).max()
    }

    /// Notes a new record. Returns the number of its generation, and whether that is new.
    pub(crate) fn add(&mut self, time_ms: i64, now: &Occasion<'_>) -> (u8, bool) {
        // Ids of a wrong clock stay apart from the others, so that no range spans both.
        let takes_it = |it: &Generation| {
            let (oldest_ms, newest_ms) = it.ids_ms;
            let near = (
                oldest_ms.saturating_sub(now.id_ms),
                newest_ms.saturating_add(now.id_ms),
            );
            now.log_ms.saturating_sub(it.started_ms) <= now.id_ms / GENERATIONS_PER_PERIOD
                && covers(near, time_ms)
        };
        let is_free = |number: &u8| self.kept.iter().all(|it| it.number != *number);
        let open = self.kept.iter().rposition(takes_it);
        let new = open.map_or_else(|| (0..GENERATIONS_MAX).find(is_free), |_| None);
        self.kept.extend(new.map(|number| Generation {
            number,
            started_ms: now.log_ms,
            changed_ms: now.log_ms,
            ids_ms: (time_ms, time_ms),
        }));
        let at = open.unwrap_or(self.kept.len() - 1);
        let chosen = &mut self.kept[at];
        let ahead_ms = time_ms.saturating_sub(now.wall_ms).max(0);
        chosen.changed_ms = chosen.changed_ms.max(now.log_ms.saturating_add(ahead_ms));
        chosen.ids_ms = (chosen.ids_ms.0.min(time_ms), chosen.ids_ms.1.max(time_ms));
        (chosen.number, new.is_some())
    }

    /// The time from which the age of the oldest counts.
    pub(crate) fn changed_ms_min(&self) -> Option<i64> {
        self.kept.iter().map(|it| it.changed_ms).min()
    }

    /// One that is old enough by both clocks.
    pub(crate) fn first_due(&self, now: &Occasion<'_>) -> Option<&Generation> {
        self.kept.iter().find(|it| {
            it.changed_ms < now.log_ms.saturating_sub(now.id_ms)
                && it.ids_ms.1 < now.wall_ms.saturating_sub(now.id_ms)
        })
    }

    /// Adds a forgotten range. If there are too many, the two nearest become one.
    pub(crate) fn forget(&mut self, times: Times) {
        let ranges = &mut self.forgotten;
        ranges.insert(ranges.partition_point(|it| *it < times), times);
        let gap_before = |&at: &usize| ranges[at].0.saturating_sub(ranges[at - 1].1);
        if ranges.len() > FORGOTTEN_MAX
            && let Some(at) = (1..ranges.len()).min_by_key(gap_before)
        {
            let (_, newest_ms) = ranges.remove(at);
            ranges[at - 1].1 = ranges[at - 1].1.max(newest_ms);
        }
    }
}

fn covers((oldest_ms, newest_ms): Times, time_ms: i64) -> bool {
    (oldest_ms..=newest_ms).contains(&time_ms)
}
