//! The limits on indexes and searches. A search runs on the command thread, so its work is counted
//! in steps of a few nanoseconds each.

use crate::error::SearchError;

/// What a millisecond of TIMEOUT is worth.
const STEPS_PER_MS: usize = 200_000;

/// The values of the `holdfast-search-*` options. They never apply to stored definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// The number of indexes.
    pub indexes_max: usize,
    /// The number of fields of an index, and of its prefixes.
    pub fields_max: usize,
    /// The nesting of a query.
    pub depth_max: usize,
    /// The work of one search.
    pub steps_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            indexes_max: 32,
            fields_max: 50,
            depth_max: 64,
            steps_max: 50 * STEPS_PER_MS,
        }
    }
}

/// What one search may still use.
#[derive(Debug)]
pub struct Budget {
    pub(crate) depth_max: usize,
    steps_left: usize,
    /// The setting that the steps come from.
    source: &'static str,
}

impl Budget {
    /// A full budget.
    #[must_use]
    pub const fn new(limits: Limits) -> Self {
        Self {
            depth_max: limits.depth_max,
            steps_left: limits.steps_max,
            source: "holdfast-search-steps-max",
        }
    }

    /// Pays for some work.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn spend(&mut self, steps: usize) -> Result<(), SearchError> {
        if steps > self.steps_left {
            return Err(SearchError::TooManySteps(self.source));
        }
        self.steps_left -= steps;
        Ok(())
    }

    /// Pays `steps` for each of `count` documents.
    pub(crate) fn spend_each(&mut self, count: u64, steps: usize) -> Result<(), SearchError> {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        self.spend(count.saturating_mul(steps))
    }

    /// Applies TIMEOUT, which can only lower the budget. 0 stands for none.
    pub(crate) fn limit_to_ms(&mut self, timeout_ms: usize) {
        let steps = timeout_ms.saturating_mul(STEPS_PER_MS);
        if (1..self.steps_left).contains(&steps) {
            (self.steps_left, self.source) = (steps, "its TIMEOUT");
        }
    }
}
