//! `Moment`: the time of a rebuilt state, and the changes on both sides of it. They let the user
//! check that the mistake is on the right side.

use serde::Serialize;

use super::target::Rebuilt;
use crate::base::clock::{local_text, utc_text};
use crate::base::error::DoctorError;
use crate::inputs::timeline::batch_cursor::{Batch, BatchCursor};
use crate::inputs::timeline::batches::{Chain, for_each_change};
use crate::inputs::timeline::wall_clock::WallClock;
use crate::ops::history::{Change, Filter, Format, Length};

/// Each search for the last change starts this many times further back.
const SEARCH_STEP: u64 = 8;

#[derive(Debug, Default, Serialize)]
pub(crate) struct Moment {
    time_ms: Option<i64>,
    utc: Option<String>,
    local: Option<String>,
    /// As `history` prints them.
    last_change_before: Option<String>,
    pub(crate) first_change_after: Option<String>,
    /// The last wall time before that change.
    #[serde(skip)]
    pub(crate) last_ms: Option<i64>,
    /// The index of the last change before the moment.
    #[serde(skip)]
    pub(crate) last_index: Option<u64>,
    /// Whether the log is known to have no change after the moment.
    #[serde(skip)]
    pub(crate) is_newest: bool,
}

impl Moment {
    /// `asked_ms` is the time that the user gave.
    pub(crate) fn of(state: &Rebuilt<'_>, asked_ms: Option<i64>) -> Result<Self, DoctorError> {
        let clock = WallClock::of(state.timeline, state.interrupt)?;
        let flush_ms = state
            .next_batch
            .as_ref()
            .map(|batch| clock.wall_ms(batch.time_ms));
        let last_ms = state.restored.time_ms.map(|it| clock.wall_ms(it));
        let time_ms = flush_ms.or(asked_ms).or(last_ms);
        let mut moment = Self {
            time_ms,
            utc: time_ms.map(utc_text),
            local: time_ms.map(local_text),
            ..Self::default()
        };
        let (next_index, mut back) = (state.restored.last_index + 1, 0);
        // The state does not depend on these entries, so it is no error if they are gone.
        while moment
            .search(state, clock, next_index.saturating_sub(back).max(1))
            .is_ok()
            && moment.last_change_before.is_none()
            && back < next_index
        {
            back = back.saturating_mul(SEARCH_STEP).max(1);
        }
        Ok(moment)
    }

    fn search(
        &mut self,
        state: &Rebuilt<'_>,
        clock: &WallClock,
        first: u64,
    ) -> Result<(), DoctorError> {
        // An earlier search may have begun inside the next batch, and missed it.
        self.is_newest = false;
        let included_count = state.next_batch.as_ref().map_or(0, |it| it.changes_count);
        let boundary = (state.restored.last_index + 1, included_count);
        let mut batches = BatchCursor::open(state.timeline, first, Chain::default())?;
        while let Some(batch) = batches.next(u64::MAX, state.interrupt)? {
            // The nearest change may be in a gap.
            match batches.resumed_at.take() {
                Some(index) if index > boundary.0 => return Ok(()),
                Some(_) => (self.last_change_before, self.last_index) = (None, None),
                None => {}
            }
            for (position, line) in lines_of(&batch, clock.wall_ms(batch.time_ms))
                .into_iter()
                .enumerate()
            {
                if (batch.index, position) >= boundary {
                    self.first_change_after = Some(line);
                    self.last_ms = Some(clock.wall_ms(batch.time_ms) - 1);
                    return batches.check_is_complete();
                }
                (self.last_change_before, self.last_index) = (Some(line), Some(batch.index));
            }
        }
        batches.check_is_complete()?;
        self.is_newest = true;
        Ok(())
    }

    pub(crate) fn to_text(&self) -> String {
        let (Some(utc), Some(local)) = (&self.utc, &self.local) else {
            return String::new();
        };
        let [before, after] = [&self.last_change_before, &self.first_change_after]
            .map(|line| line.as_deref().unwrap_or("none found"));
        format!(
            "the chosen moment is {utc}, or {local} in local time\nlast change before it: {before}\nfirst change after it: {after}\n"
        )
    }
}

/// Explains a state without keys, if the first change of any key comes after it.
pub(crate) fn why_too_early(state: &Rebuilt<'_>) -> Result<Option<String>, DoctorError> {
    let any_key = Filter {
        pattern: Some(b"*".to_vec()),
        ..Filter::default()
    };
    let mut batches = BatchCursor::open(state.timeline, 1, Chain::default())?;
    while let Some(batch) = batches.next(u64::MAX, state.interrupt)? {
        let found = for_each_change(&batch.body, &mut |database, words| {
            any_key
                .select(database.into(), words)
                .map_or(Ok(()), |_| Err(()))
        });
        if found.is_err() {
            let clock = WallClock::of(state.timeline, state.interrupt)?;
            let time = utc_text(clock.wall_ms(batch.time_ms));
            let why = format!(
                "this time is before the first write, which was at {time}, so the state has no keys; give a later time, or none"
            );
            return Ok((batch.index > state.restored.last_index).then_some(why));
        }
    }
    Ok(None)
}

/// The lines that `history` prints for a batch.
fn lines_of(batch: &Batch, wall_ms: i64) -> Vec<String> {
    let mut lines = Vec::new();
    let Ok(_) = for_each_change(&batch.body, &mut |database, words| {
        if Filter::default().select(database.into(), words).is_some() {
            let change = Change {
                author: None,
                index: batch.index,
                time_ms: wall_ms,
                database,
                words,
                keys: &[],
            };
            lines.push(change.line(Format::Text, Length::Short));
        }
        Ok::<(), !>(())
    });
    lines
}
