//! Counts how often a plan's current move has been aborted, so that the plan can give up.
//!
//! An outage costs at most the attempt that it interrupts, because no later one gets past its offer.

use crate::shards::moves::ABORTED_AT;

/// A plan fails once the same move has been aborted this often.
const ABORTS_MAX: u32 = 10;
/// How many refusals in a row fail a SHARD MOVE. Other plans wait for the operator.
const REFUSALS_MAX: u32 = 3;
/// The pause between two attempts doubles this often.
const DOUBLINGS_MAX: u32 = 4;

/// The errors that count: an abort after the offer, a busy script, a full disk and full memory.
/// Other shards report an error only as text, and may wrap it in their own.
const COUNTED: [&str; 4] = [ABORTED_AT, "BUSY ", "MISCONF ", "below its maxmemory"];

/// The failures since a plan last made progress under this leader.
#[derive(Debug, Default)]
pub(super) struct Failures {
    pub(super) plan_id: u64,
    pub(super) refusals_count: u32,
    pub(super) aborts_count: u32,
    /// A move has been requested, and its outcome has not been seen.
    pub(super) is_outcome_due: bool,
}

impl Failures {
    /// Why the plan fails now, if it does. `note` describes the last failure.
    pub(super) fn reason_to_give_up(&self, note: &str) -> Option<String> {
        let count = self.aborts_count;
        if count >= ABORTS_MAX {
            return Some(format!("{note}; gave up after attempt {count}"));
        }
        (self.refusals_count >= REFUSALS_MAX).then(|| note.to_owned())
    }

    /// How many poll periods to wait after an abort. Each attempt costs a copy and a write pause.
    pub(super) fn backoff(&self) -> u32 {
        1 << self.aborts_count.saturating_sub(1).min(DOUBLINGS_MAX)
    }
}

/// Whether a move's error counts towards [`ABORTS_MAX`].
pub(super) fn is_counted(error: &str) -> bool {
    COUNTED.iter().any(|part| error.contains(part))
}
