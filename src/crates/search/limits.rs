//! The limits on indexes and searches. A search runs on the command thread, so its work is counted
//! in steps of a few nanoseconds each.

use crate::error::SearchError;

/// What a millisecond of TIMEOUT is worth.
const STEPS_PER_MS: usize = 200_000;

/// How many bytes one step copies or hashes. This also bounds the memory of a search.
const COPIED_BYTES: usize = 16;
/// How many bytes one step compares.
pub(crate) const COMPARED_BYTES: usize = 128;

/// The values of the `holdfast-search-*` options. They never apply to stored definitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    #[inline]
    pub fn spend(&mut self, steps: usize) -> Result<(), SearchError> {
        if steps > self.steps_left {
            return Err(self.refusal());
        }
        self.steps_left -= steps;
        Ok(())
    }

    /// Pays for copying or hashing some bytes.
    ///
    /// # Errors
    /// The budget is used up.
    #[inline]
    pub fn spend_bytes(&mut self, bytes: usize) -> Result<(), SearchError> {
        self.spend(bytes / COPIED_BYTES)
    }

    /// Pays for comparing a name with `count` others.
    ///
    /// # Errors
    /// The budget is used up.
    pub fn spend_comparisons(&mut self, name: &[u8], count: usize) -> Result<(), SearchError> {
        self.spend(count.saturating_mul(COMPARED_BYTES + name.len()) / COMPARED_BYTES)
    }

    /// The limit for work whose cost shows only while it runs.
    #[must_use]
    pub const fn steps_left(&self) -> usize {
        self.steps_left
    }

    /// The error for work that needs more than is left.
    #[must_use]
    pub const fn refusal(&self) -> SearchError {
        SearchError::TooManySteps(self.source)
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
