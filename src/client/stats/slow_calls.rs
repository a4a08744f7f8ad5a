//! [`SlowCalls`], which is kept for each command and for the whole node.

use std::cell::Cell;

/// The totals of the calls that have entered the slow log, for INFO.
#[derive(Debug, Default)]
pub(crate) struct SlowCalls {
    count: Cell<u64>,
    micros_sum: Cell<u64>,
    micros_max: Cell<u64>,
}

impl SlowCalls {
    pub(super) fn note(&self, micros: u64) {
        self.count.set(self.count.get() + 1);
        self.micros_sum.set(self.micros_sum.get() + micros);
        self.micros_max.set(self.micros_max.get().max(micros));
    }

    pub(crate) fn reset(&self) {
        for counter in [&self.count, &self.micros_sum, &self.micros_max] {
            counter.set(0);
        }
    }

    pub(crate) const fn count(&self) -> u64 {
        self.count.get()
    }

    pub(crate) fn sum_ms(&self) -> f64 {
        self.micros_sum.get() as f64 / 1000.0
    }

    pub(crate) fn max_ms(&self) -> f64 {
        self.micros_max.get() as f64 / 1000.0
    }
}
