//! Translates expiry times between the wall clock and the log's time.
//!
//! The keyspace, the log and snapshots hold them in the log's time, which a step of the wall clock
//! does not move. Clients, other servers and their files use wall time. While the two clocks agree,
//! nothing here changes a value.

use holdfast_formats::rdb::{self, Compression, DumpWriter};

use super::{ClockRecord, ClockRecords};
use crate::saved::{self, ValueBuilder};
use crate::values::encodings::Encodings;

/// No RDB type below this one has field TTLs.
const FIRST_TYPE_WITH_FIELD_TTLS: u8 = 22;

impl ClockRecord {
    /// The stored expiry time for one in wall time. A positive one stays positive, since 0 means
    /// "no TTL" to RESTORE.
    #[must_use]
    #[inline]
    pub fn stored_deadline(self, wall_ms: i64) -> i64 {
        match self.differs_at(wall_ms) && wall_ms > 0 {
            true => self.log_ms_at(wall_ms).max(1),
            false => wall_ms,
        }
    }

    /// The inverse of [`Self::stored_deadline`]. While the log's time runs slow, it lacks one
    /// millisecond in twenty, and gives the one before.
    #[must_use]
    #[inline]
    pub fn shown_deadline(self, stored_ms: i64) -> i64 {
        match stored_ms > 0 {
            true => self.wall_ms_at(stored_ms).max(1),
            false => stored_ms,
        }
    }

    /// The log's time when `real_ms` have passed since `log_ms`. `None` on overflow.
    #[must_use]
    #[inline]
    pub fn log_ms_after(self, log_ms: i64, real_ms: i64) -> Option<i64> {
        if !self.differs_at(log_ms) || real_ms <= 0 {
            return log_ms.checked_add(real_ms);
        }
        let wall_ms = self.wall_ms_at(log_ms).checked_add(real_ms)?;
        Some(self.log_ms_at(wall_ms).max(log_ms.saturating_add(1)))
    }

    /// The real time from `log_ms` until a stored expiry time.
    #[must_use]
    #[inline]
    pub fn remaining_ms(self, log_ms: i64, stored_ms: i64) -> i64 {
        let (end_ms, now_ms) = (self.wall_ms_at(stored_ms), self.wall_ms_at(log_ms));
        end_ms.saturating_sub(now_ms).max(0)
    }

    /// The record that applies to the keys of a snapshot whose field [`super::FIELD`] has this value.
    #[must_use]
    pub fn of_snapshot(field: &[u8]) -> Option<Self> {
        Some(ClockRecords::parse(field)?.last())
    }
}

/// A DUMP payload with its field TTLs translated. `None` if that changes nothing, or if the payload
/// is invalid.
#[must_use]
pub fn translate_payload(
    payload: &[u8],
    encodings: &Encodings,
    translate: impl Fn(i64) -> i64,
) -> Option<Vec<u8>> {
    if *payload.first()? < FIRST_TYPE_WITH_FIELD_TTLS {
        return None;
    }
    let mut builder = ValueBuilder::new(encodings);
    rdb::restore(payload, &mut builder).ok()?;
    let value = builder.finish()?.as_ref().with_deadlines(translate)?;
    let mut writer = DumpWriter::new(Compression::None);
    saved::write_value(value.as_ref(), writer.value()).expect("writing to memory does not fail");
    Some(writer.finish())
}

/// The moment at which a command runs, on both clocks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) log_ms: i64,
    pub(crate) clock: ClockRecord,
}

impl Now {
    /// What TIME shows. Generated stream ids and sample times have this time.
    #[inline]
    pub(crate) fn wall_ms(self) -> i64 {
        self.clock.wall_ms_at(self.log_ms)
    }

    /// The stored expiry time for a TTL. `None` on overflow.
    #[inline]
    pub(crate) fn deadline_in(self, ttl_ms: i64) -> Option<i64> {
        self.clock.log_ms_after(self.log_ms, ttl_ms)
    }

    /// The TTL for a stored expiry time.
    #[inline]
    pub(crate) fn ttl_ms(self, stored_ms: i64) -> i64 {
        self.clock.remaining_ms(self.log_ms, stored_ms)
    }
}

#[cfg(test)]
mod tests;
