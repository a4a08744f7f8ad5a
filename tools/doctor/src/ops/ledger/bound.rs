//! `Bound`: an end of a period. After a clock was set back, an entry's id no longer starts
//! with its time, so a time is placed by the steps of the clock that the ledger's head lists.

use holdfast_formats::rdb::StreamId;
use holdfast_ledger::Moment;

use super::source::Source;
use crate::ops::journal::error::JournalError;
use crate::ops::journal::reply::Nested;
use crate::ops::live::nodes::code_of;

#[derive(Clone, Copy)]
pub(super) enum Bound {
    Entry(StreamId),
    Time(Moment),
    /// The user may not read the head. It is right unless the journal shows a clock that was set back.
    UncheckedTime(Moment),
}

impl Bound {
    pub(super) fn of(source: &mut Source<'_>, id: StreamId) -> Result<Self, JournalError> {
        let Some(ms) = time_in(id) else {
            return Ok(Self::Entry(id));
        };
        let name = source.name;
        let find = |head| Moment::in_ledger(ms, name, head).map_err(JournalError::Refused);
        match &source.ask("GET", &[])? {
            Ok(reply) => find(Nested(reply).bytes().unwrap_or_default()).map(Self::Time),
            Err(error) if code_of(error) == "NOPERM" => find(b"").map(Self::UncheckedTime),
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

/// An id with the highest sequence number stands for its millisecond.
pub(super) fn time_in(id: StreamId) -> Option<i64> {
    id.ms.try_into().ok().filter(|_| id.sequence == u64::MAX)
}
