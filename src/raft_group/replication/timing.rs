//! Measures how long batches take to execute and to commit, for the metrics. The clock is read
//! twice per batch, and never per command.

use std::time::Instant;

use holdfast_wal::Durations;

use super::{InFlight, Replication};
use crate::platform::clock;

/// The times of the batches that this node has executed.
#[derive(Debug, Default)]
pub(crate) struct BatchTimes {
    /// From the start of the time slice that opened a batch until its seal. A batch that no client
    /// has opened, or that was opened in the middle of a time slice, is not measured.
    pub(crate) execute: Durations,
    /// From the seal until the commit.
    pub(crate) commit: Durations,
    opened_at: Option<Instant>,
}

impl BatchTimes {
    /// Ends the execution of the open batch. Returns the time of the seal.
    pub(super) fn on_seal(&mut self) -> Instant {
        let now = clock::now();
        if let Some(opened_at) = self.opened_at.take() {
            self.execute
                .record(now.saturating_duration_since(opened_at));
        }
        now
    }

    /// A sole voter learns of a commit twice. Only the first time counts.
    pub(super) fn on_commit(&mut self, batch: &mut InFlight) {
        if let Some(sealed_at) = batch.sealed_at.take() {
            self.commit.record(clock::elapsed(sealed_at));
        }
    }
}

impl Replication {
    /// Called when a connection's time slice begins, which may open a batch.
    pub(crate) fn begin_time_slice(&mut self, now: Instant) {
        if self.effects.is_empty() {
            self.times.opened_at = Some(now);
        }
    }

    /// Called when the time slice has ended.
    pub(crate) fn end_time_slice(&mut self) {
        if self.effects.is_empty() {
            self.times.opened_at = None;
        }
    }

    pub(crate) const fn batch_times(&self) -> &BatchTimes {
        &self.times
    }
}
