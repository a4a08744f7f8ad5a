//! The limits on documents and paths. They apply when the leader executes a command, and never to
//! replay or to loading a snapshot.

use super::path::Regexes;
use crate::error::JsonError;

/// The deepest nesting that any setting allows and any stored document has.
pub const DEPTH_MAX: usize = 256;

/// Comparing, copying or printing this many bytes costs one step.
const STEP_BYTES: usize = 32;

/// The values of the `holdfast-json-*` options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The memory of one document, as `JSON.DEBUG MEMORY` reports it.
    pub bytes_max: usize,
    /// Nested arrays and objects in a document, and nested filters in a path.
    pub depth_max: usize,
    /// The work of all paths of one command.
    pub path_steps_max: usize,
}

impl Limits {
    /// Accepts whatever any setting could have accepted.
    pub const WIDEST: Self = Self {
        bytes_max: usize::MAX,
        depth_max: DEPTH_MAX,
        path_steps_max: usize::MAX,
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bytes_max: 512 << 20,
            // The deepest that RedisJSON loads.
            depth_max: 127,
            path_steps_max: 10_000_000,
        }
    }
}

/// What the paths of one command may still use. A step is about one visited value.
#[derive(Debug)]
pub(crate) struct Budget {
    pub(super) depth_max: usize,
    pub(super) steps_left: usize,
    /// The patterns that are paid for already.
    pub(super) regexes: Regexes,
}

impl Budget {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            depth_max: limits.depth_max.min(DEPTH_MAX),
            steps_left: limits.path_steps_max,
            regexes: Regexes::default(),
        }
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), JsonError> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left = left.ok_or(JsonError::TooManySteps)?;
        Ok(())
    }

    /// Lets `work` use at most `steps_max` of the steps. Returns how many it has used, or `None` if
    /// it needed more than that.
    pub(crate) fn lend<T>(
        &mut self,
        steps_max: usize,
        work: impl FnOnce(&mut Self) -> Result<T, JsonError>,
    ) -> Result<Option<(T, usize)>, JsonError> {
        let lent = self.steps_left.min(steps_max);
        let kept = std::mem::replace(&mut self.steps_left, lent) - lent;
        let result = work(self);
        let used = lent - self.steps_left;
        self.steps_left += kept;
        match result {
            Err(JsonError::TooManySteps) if kept > 0 => Ok(None),
            result => result.map(|it| Some((it, used))),
        }
    }

    /// Pays for one operation on this many bytes.
    pub(crate) fn spend_bytes(&mut self, bytes: usize) -> Result<(), JsonError> {
        self.spend(1 + bytes / STEP_BYTES)
    }
}
