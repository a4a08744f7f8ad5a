//! The clocks of other nodes, as reported in their latest handshakes.
//!
//! A new leader continues the log's time from them. See "Leader clock" in
//! `docs/internals/invariants.md`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::state::lease::Clock;

/// The error of a [`LogTime`] grows by the time that passes, divided by this.
const DRIFT_DIVISOR: u64 = 20;
/// A handshake that takes longer measures no clock.
const MEASUREMENT_MAX: Duration = Duration::from_secs(1);
/// An older measurement no longer counts, because the clock of a stopped node may have been corrected.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_mins(1);
/// A time and its age are each rounded down to milliseconds.
const ROUNDING: Duration = Duration::from_millis(2);

/// What a node takes the log's time to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogTime {
    /// In Unix milliseconds.
    pub ms: i64,
    /// How far that may be from the time of the leader that it comes from. `None` if it comes from
    /// no leader, but is a guess by the node's wall clock.
    pub error_ms: Option<u64>,
}

impl LogTime {
    /// The same clock, `elapsed` later.
    #[must_use]
    pub fn after(self, elapsed: Duration) -> Self {
        let ms = millis(elapsed);
        Self {
            ms: self.ms.saturating_add_unsigned(ms),
            error_ms: self
                .error_ms
                .map(|it| it.saturating_add(ms / DRIFT_DIVISOR)),
        }
    }
}

/// The clocks of this node and its peers. Clones share them.
#[derive(Clone, Debug)]
pub struct PeerClocks {
    own_ms: fn() -> i64,
    /// Measures the age of readings.
    clock: Clock,
    readings: Arc<Mutex<Readings>>,
}

#[derive(Debug, Default)]
struct Readings {
    own: Option<(LogTime, Duration)>,
    peers: BTreeMap<u64, Reading>,
    measured: BTreeMap<u64, Measurement>,
}

/// A peer's wall clock showed `wall_ms` at some time between `asked` and `answered`.
#[derive(Clone, Copy, Debug)]
struct Measurement {
    wall_ms: i64,
    asked: Duration,
    answered: Duration,
}

impl Measurement {
    fn ms_at(self, now: Duration) -> Option<RangeInclusive<i64>> {
        let after = |age| self.wall_ms.saturating_add_unsigned(millis(age));
        let age = now.saturating_sub(self.answered);
        (age <= MEASUREMENT_AGE_MAX)
            .then(|| after(age)..=after(now.saturating_sub(self.asked) + ROUNDING))
    }
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    wall_ms: i64,
    log_time: LogTime,
    at: Duration,
}

impl PeerClocks {
    /// Starts with no peers. `own_ms` reads the local wall clock, in Unix milliseconds.
    #[must_use]
    pub fn new(own_ms: fn() -> i64) -> Self {
        Self {
            own_ms,
            clock: Clock::start(),
            readings: Arc::default(),
        }
    }

    /// The estimated current time on each peer's wall clock, in Unix milliseconds.
    #[must_use]
    pub fn others_ms(&self) -> Vec<i64> {
        let now_of = |it: &Reading| it.wall_ms.saturating_add_unsigned(millis(self.age(it.at)));
        self.lock().peers.values().map(now_of).collect()
    }

    /// The earliest and the latest time that the wall clock of node `id` shows now, unless it has
    /// stepped since this node last called it. `None` unless it has answered promptly in the last minute.
    #[must_use]
    pub fn measured_ms(&self, id: u64) -> Option<RangeInclusive<i64>> {
        self.lock().measured.get(&id)?.ms_at(self.clock.now())
    }

    /// What each peer takes the log's time to be now.
    #[must_use]
    pub fn log_times(&self) -> Vec<LogTime> {
        let now_of = |it: &Reading| it.log_time.after(self.age(it.at));
        self.lock().peers.values().map(now_of).collect()
    }

    /// Sets what this node's handshakes say about the log's time.
    pub fn announce(&self, now: LogTime) {
        self.lock().own = Some((now, self.clock.now()));
    }

    pub(crate) fn own_ms(&self) -> i64 {
        (self.own_ms)()
    }

    pub(crate) fn own_log_time(&self) -> Option<LogTime> {
        let (time, at) = self.lock().own?;
        Some(time.after(self.age(at)))
    }

    /// Records the clocks in a message from node `id` that arrived `at` that time. A node that has yet
    /// to estimate the log's time would lead by its wall clock.
    pub(crate) fn heard(&self, id: u64, wall_ms: i64, log_time: Option<LogTime>, at: Duration) {
        let by_wall_clock = LogTime {
            ms: wall_ms,
            error_ms: None,
        };
        let reading = Reading {
            wall_ms,
            log_time: log_time.unwrap_or(by_wall_clock),
            at,
        };
        self.lock().peers.insert(id, reading);
    }

    /// The monotonic clock, for [`Self::heard`] and [`Self::measure`].
    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Records the wall clock in the answer of node `id` to a call that began at `asked`.
    pub(crate) fn measure(&self, id: u64, wall_ms: i64, asked: Duration) {
        let answered = self.clock.now();
        if answered.saturating_sub(asked) <= MEASUREMENT_MAX {
            let measurement = Measurement {
                wall_ms,
                asked,
                answered,
            };
            self.lock().measured.insert(id, measurement);
        }
    }

    fn age(&self, at: Duration) -> Duration {
        self.clock.now().saturating_sub(at)
    }

    fn lock(&self) -> MutexGuard<'_, Readings> {
        self.readings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A time that has travelled for at most `delay`. It stays a lower bound.
pub(super) fn received(time: LogTime, delay: Duration) -> LogTime {
    LogTime {
        error_ms: time.error_ms.map(|it| it.saturating_add(millis(delay))),
        ..time
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_measurement_no_longer_counts() {
        let measurement = Measurement {
            wall_ms: 5000,
            asked: Duration::ZERO,
            answered: Duration::from_secs(1),
        };
        let at = |seconds| measurement.ms_at(Duration::from_secs(seconds));
        assert_eq!(at(61), Some(65_000..=66_002));
        assert_eq!(at(62), None);
    }
}
