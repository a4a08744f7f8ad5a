//! `Bound`: an end of a period. After a clock was set back, an entry's id no longer starts
//! with its time, so a time is placed by the steps of the clock.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::{Moment, Steps, time_of};

use super::entries::clock_of_server;
use super::source::Source;
use crate::base::clock::now_ms;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;

/// Clocks that are this close count as equal.
const SKEW_MS_MAX: i64 = 60_000;

#[derive(Clone, Copy)]
pub(super) enum Bound {
    Entry(StreamId),
    Time(Moment),
    /// The server is of release 0.8.0, and the user may not read the head. It is right unless the journal shows a clock that was set back.
    UncheckedTime(Moment),
}

impl Bound {
    pub(super) fn of(source: &mut Source<'_>, id: StreamId) -> Result<Self, JournalError> {
        let Some(ms) = time_in(id) else {
            return Ok(Self::Entry(id));
        };
        let find = |steps: Steps| {
            steps
                .moment(ms)
                .map_err(|it| JournalError::Refused(it.to_string()))
        };
        if let Some((last, steps)) = clock_of_server(source)? {
            check_clocks_agree(ms, last, &steps)?;
            return find(steps).map(Self::Time);
        }
        match &source.ask("GET", &[])? {
            Ok(reply) => find(Steps::in_head(
                source.name,
                Nested(reply).bytes().unwrap_or_default(),
            ))
            .map(Self::Time),
            Err(error) if code_of(error) == "NOPERM" => {
                find(Steps::default()).map(Self::UncheckedTime)
            }
            Err(error) => Err(JournalError::Refused(error.clone())),
        }
    }

    pub(super) const fn is_unchecked(self) -> bool {
        matches!(self, Self::UncheckedTime(_))
    }

    pub(super) fn precedes(self, entry: StreamId) -> bool {
        match self {
            Self::Entry(id) => id < entry,
            Self::Time(moment) | Self::UncheckedTime(moment) => moment.precedes(entry),
        }
    }

    /// An id up to which it precedes no entry.
    pub(super) fn passed_id(self) -> StreamId {
        match self {
            Self::Entry(id) => id,
            Self::Time(moment) | Self::UncheckedTime(moment) => moment.passed_id(),
        }
    }
}

/// A leader whose clock is still ahead knows of no step, and has booked the entries of a recent period after it.
/// Only this machine's clock can show that. It has no say about earlier times, or about those in its own future.
fn check_clocks_agree(ms: i64, last: StreamId, steps: &Steps) -> Result<(), JournalError> {
    let (now_ms, last_ms) = (now_ms(), i64::try_from(time_of(last)).unwrap_or(i64::MAX));
    let (ahead_ms, soon_ms) = (last_ms - now_ms, now_ms + SKEW_MS_MAX);
    let is_ahead =
        ahead_ms > SKEW_MS_MAX && steps.moment(soon_ms).is_ok_and(|it| it.precedes(last));
    match is_ahead && (now_ms - ahead_ms..soon_ms).contains(&ms) {
        true => Err(JournalError::Refused(format!(
            "the ledger's last entry is {} s ahead of this machine's clock, so the period may lack entries; correct the clock that is wrong",
            ahead_ms / 1000
        ))),
        false => Ok(()),
    }
}

/// An id with the highest sequence number stands for its millisecond.
pub(super) fn time_in(id: StreamId) -> Option<i64> {
    id.ms.try_into().ok().filter(|_| id.sequence == u64::MAX)
}
