//! Clock records, which relate the log's time to the leader's wall clock.
//!
//! The leader's time approaches its wall clock at a fixed rate, so one record describes all later
//! times. The leader logs another only when the last one no longer predicts its wall clock.
//! Point-in-time recovery reads all records, and `deadlines` the newest.

mod deadlines;

use std::fmt;

pub(crate) use deadlines::Now;
pub use deadlines::translate_payload;

use crate::control::CLOCK;
use crate::effects::Effects;
use crate::keyspace::{DatabaseIndex, Keyspace};

/// The snapshot field that holds the [`ClockRecords`].
pub const FIELD: &str = "hf-clock";
/// The leader's time runs this much faster or slower until it meets the wall clock. Stored records
/// depend on this value.
pub const SLEW_PERCENT: i64 = 5;
const _: () = assert!(SLEW_PERCENT < 100, "a slewed clock must still advance");
/// A snapshot holds this many records. Older ones are found in older snapshots and in the log.
const RECORDS_MAX: usize = 256;
/// No valid time is larger, so arithmetic on a record cannot overflow.
const TIME_MS_MAX: u64 = 1 << 53;

/// Both clocks at one instant, in Unix milliseconds. The default says that they agree.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockRecord {
    /// The leader's time.
    pub log_ms: i64,
    /// The leader's wall clock.
    pub wall_ms: i64,
    /// How far the wall clock has jumped since the previous record. Negative is backwards.
    pub step_ms: i64,
}

impl ClockRecord {
    /// Parses `log:wall:step`.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = text.splitn(3, |byte| *byte == b':');
        let mut number = || {
            crate::number::parse_i64(parts.next()?).filter(|it| it.unsigned_abs() <= TIME_MS_MAX)
        };
        Some(Self {
            log_ms: number()?,
            wall_ms: number()?,
            step_ms: number()?,
        })
    }

    /// The wall time at a later log time. It never falls as `log_ms` rises.
    #[must_use]
    #[inline]
    pub fn wall_ms_at(self, log_ms: i64) -> i64 {
        if !self.differs_at(log_ms) {
            return log_ms;
        }
        let offset_ms = self.wall_ms - self.log_ms;
        let rate_percent = 100 + SLEW_PERCENT * offset_ms.signum();
        let elapsed_ms = log_ms.saturating_sub(self.log_ms).max(0);
        let slewed_ms = elapsed_ms.saturating_mul(SLEW_PERCENT) / rate_percent;
        log_ms.saturating_add(offset_ms - offset_ms.clamp(-slewed_ms, slewed_ms))
    }

    /// The last log time at which the wall clock shows at most `wall_ms`.
    #[must_use]
    pub fn log_ms_at(self, wall_ms: i64) -> i64 {
        let offset_ms = self.wall_ms - self.log_ms;
        let elapsed_ms = wall_ms.saturating_sub(self.wall_ms).max(0);
        let slewed_ms = elapsed_ms.saturating_mul(SLEW_PERCENT) / 100;
        let near_ms = wall_ms.saturating_sub(offset_ms - offset_ms.clamp(-slewed_ms, slewed_ms));
        // Both directions round, so a neighbor may be the exact inverse.
        let mut neighbors = (-2..=2).rev().map(|ms| near_ms.saturating_add(ms));
        let found = neighbors.find(|log_ms| self.wall_ms_at(*log_ms) <= wall_ms);
        found.unwrap_or(near_ms)
    }

    /// Whether the two clocks have yet to meet at this log time.
    #[must_use]
    #[inline]
    pub const fn differs_at(self, log_ms: i64) -> bool {
        let offset_ms = self.wall_ms - self.log_ms;
        let log_ms_per_slewed = 100 / SLEW_PERCENT + offset_ms.signum();
        offset_ms != 0 && log_ms.saturating_sub(self.log_ms) < offset_ms.abs() * log_ms_per_slewed
    }
}

impl fmt::Display for ClockRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.log_ms, self.wall_ms, self.step_ms)
    }
}

/// Consecutive records, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockRecords(Vec<ClockRecord>);

impl ClockRecords {
    /// Parses records that are separated by spaces.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let records = text.split(|byte| *byte == b' ').map(ClockRecord::parse);
        records.collect::<Option<_>>().map(Self)
    }

    /// The records.
    #[must_use]
    pub fn as_slice(&self) -> &[ClockRecord] {
        &self.0
    }

    /// The newest record, or the default.
    #[must_use]
    pub fn last(&self) -> ClockRecord {
        self.0.last().copied().unwrap_or_default()
    }

    /// Whether a snapshot with these records has all that apply from `log_ms` on.
    #[must_use]
    pub fn reach_back_to(&self, log_ms: i64) -> bool {
        self.0.len() < RECORDS_MAX || self.0.first().is_some_and(|it| it.log_ms <= log_ms)
    }

    /// What the leader's wall clock showed at a log time.
    #[must_use]
    pub fn wall_ms_at(&self, log_ms: i64) -> i64 {
        let record = self.0.iter().rfind(|record| record.log_ms <= log_ms);
        record.map_or(log_ms, |record| record.wall_ms_at(log_ms))
    }

    /// The latest time that the leader's wall clock has shown up to a log time.
    pub(crate) fn peak_wall_ms(&self, log_ms: i64) -> i64 {
        let before_steps = self.0.iter().map(|record| record.wall_ms - record.step_ms);
        before_steps.fold(self.wall_ms_at(log_ms), i64::max)
    }

    /// Appends a record, and keeps all earlier ones.
    pub fn push(&mut self, record: ClockRecord) {
        self.0.push(record);
    }

    /// Appends a record to the replicated state, which is bounded.
    pub(crate) fn apply(&mut self, record: ClockRecord) {
        if self.0.len() >= RECORDS_MAX {
            self.0.remove(0);
        }
        self.push(record);
    }
}

impl fmt::Display for ClockRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records: Vec<String> = self.0.iter().map(ClockRecord::to_string).collect();
        f.write_str(&records.join(" "))
    }
}

/// On the leader, logs [`Keyspace::wall_clock`] unless the log has it. Returns whether it did.
pub fn log_if_new(keyspace: &mut Keyspace, effects: &mut Effects) -> bool {
    let record = unlogged(keyspace);
    record.inspect(|it| log(keyspace, effects, *it)).is_some()
}

/// [`Keyspace::wall_clock`] with the step that has led to it, unless the log has it.
pub(crate) fn unlogged(keyspace: &Keyspace) -> Option<ClockRecord> {
    let (record, last) = (keyspace.wall_clock, keyspace.clock_records.last());
    let is_new = (record.log_ms, record.wall_ms) != (last.log_ms, last.wall_ms);
    is_new.then(|| ClockRecord {
        step_ms: record.wall_ms - last.wall_ms_at(record.log_ms),
        ..record
    })
}

/// On the leader, logs a record.
pub fn log(keyspace: &mut Keyspace, effects: &mut Effects, record: ClockRecord) {
    keyspace.clock_records.apply(record);
    keyspace.dirty.mark_batch();
    effects.push(DatabaseIndex(0), &[CLOCK, record.to_string().as_bytes()]);
}
