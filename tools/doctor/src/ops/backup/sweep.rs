//! Reads the volumes of a backup back in turn, because one may lie there for years. It replaces each that is damaged,
//! in cold storage, or encrypted to other recipients than new objects are.
//!
//! The manifest has the position, so single runs and several uploaders share one pass.

use std::collections::BTreeSet;

use holdfast_ledger::volume::VolumeName;

use super::volumes::Copied;
use crate::base::progress::Interrupt;
use crate::base::stdio::note;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::manifest::Sweep;
use crate::inputs::backup::store::{Recipients, Store};
use crate::inputs::backup::volume_object;
use crate::inputs::volumes::Volumes;

/// A pass takes at most this long, and at most this part of the retention period.
const PASS_MS_MAX: u64 = 24 * 3600 * 1000;
const PASSES_PER_PERIOD_MIN: u64 = 4;
/// A small backup is read at this rate, which is about 1 MiB a minute.
const BYTES_PER_MS_MIN: u64 = 16;
/// A request counts as this much.
const REQUEST_BYTES: u64 = 64 << 10;

/// How much one round reads, whatever is due.
#[derive(Clone, Copy)]
pub(super) struct Round {
    bytes_min: u64,
    bytes_max: u64,
}

impl Round {
    /// The next run may be far off.
    pub(super) const ONLY: Self = Self {
        bytes_min: 256 << 20,
        bytes_max: u64::MAX,
    };
    /// New bases wait for it.
    pub(super) const ONE_OF_MANY: Self = Self {
        bytes_min: 0,
        bytes_max: 1 << 30,
    };

    /// Returns the volumes whose turn it is, and moves `sweep` past them. `stored` is sorted, and has sizes in bytes.
    pub(super) fn take(
        self,
        sweep: &mut Sweep,
        stored: &[(VolumeName, u64)],
        (now_ms, keep_ms): (u64, u64),
    ) -> BTreeSet<VolumeName> {
        let total: u64 = stored.iter().map(|it| it.1.max(REQUEST_BYTES)).sum();
        let pass_ms = PASS_MS_MAX
            .min(keep_ms / PASSES_PER_PERIOD_MIN)
            .min(total / BYTES_PER_MS_MIN);
        let last = sweep.last.parse::<VolumeName>().ok();
        let (earlier, later) = stored.split_at(stored.partition_point(|it| Some(it.0) <= last));
        let mut turn = BTreeSet::from_iter(sweep.unreadable());
        // A later time is from a clock that was ahead.
        let due_ms = Some(sweep.due_ms).filter(|it| *it <= now_ms + pass_ms);
        let mut due_ms = due_ms.unwrap_or(now_ms).max(now_ms.saturating_sub(pass_ms));
        let mut round_bytes = 0;
        for &(name, bytes) in later.iter().chain(earlier) {
            let (bytes, is_due) = (bytes.max(REQUEST_BYTES), due_ms <= now_ms);
            if round_bytes
                >= if is_due {
                    self.bytes_max
                } else {
                    self.bytes_min
                }
            {
                break;
            } else if is_due {
                due_ms += bytes.saturating_mul(pass_ms) / total;
            }
            round_bytes += bytes;
            turn.insert(name);
            (sweep.last, sweep.due_ms) = (name.to_string(), due_ms);
        }
        turn
    }
}

/// Returns the volumes that need to be replaced, and could not be.
///
/// Only the source's copy replaces an object, so a write that fails never costs the last one.
pub(super) fn read_back(
    turn: BTreeSet<VolumeName>,
    (store, source): (&dyn Store, &Volumes),
    copied: &mut Copied,
    interrupt: &Interrupt,
) -> Result<Vec<VolumeName>, BackupError> {
    let mut unreadable = Vec::new();
    for name in turn {
        interrupt.check()?;
        let fault = match volume_object::download_with_recipients(store, name) {
            Ok((_, Recipients::Current)) => {
                copied.verified_count += 1;
                continue;
            }
            Ok((_, Recipients::Other)) => None,
            // The next listing shows whether it has expired.
            Err(BackupError::Missing { .. }) => continue,
            Err(error) if error.ends_all_work() => return Err(error),
            Err(error) => Some(error),
        };
        let put = &mut |name, file: &[u8]| copied.put(store, name, file);
        match source.copy([name], interrupt, put) {
            Ok(lost) if lost.is_empty() => copied.replaced.extend(fault),
            // An intact object keeps its keys until the node has that volume again.
            Ok(_) => unreadable.extend(fault.map(|_| name)),
            Err(error) if error.ends_all_work() => return Err(error),
            Err(error) => {
                note(&format!("warning: {error}"));
                unreadable.push(name);
            }
        }
    }
    Ok(unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: u64 = 60_000;
    const START_MS: u64 = 1 << 40;

    /// The minutes that a pass takes with a round in each, and the most that one round reads.
    fn pass(round: Round, count: u128, bytes: u64, keep_minutes: u64, due_ms: u64) -> (u64, usize) {
        let stored = Vec::from_iter((0..count).map(|it| (VolumeName(it), bytes)));
        let mut sweep = Sweep::default();
        (sweep.last, sweep.due_ms) = (VolumeName(count / 2).to_string(), due_ms);
        let (mut read, mut minutes, mut most) = (BTreeSet::new(), 0, 0);
        while read.len() < stored.len() {
            let times = (START_MS + minutes * MINUTE_MS, keep_minutes * MINUTE_MS);
            let turn = round.take(&mut sweep, &stored, times);
            (minutes, most) = (minutes + 1, most.max(turn.len()));
            read.extend(turn);
        }
        (minutes, most)
    }

    #[test]
    fn a_pass_is_spread_over_a_day_or_a_quarter_of_the_retention() {
        let (month, follows) = (30 * 1440, Round::ONE_OF_MANY);
        assert_eq!(pass(follows, 2880, 4 << 20, month, START_MS), (1441, 2));
        assert_eq!(pass(follows, 2880, 4 << 20, 240, START_MS), (61, 48));
        assert_eq!(pass(follows, 5, 2000, month, START_MS), (2, 5));
        // After a change of the keys, and in single runs.
        assert_eq!(pass(follows, 2880, 4 << 20, month, 0), (12, 256));
        assert_eq!(pass(Round::ONLY, 2880, 4 << 20, month, 0), (1, 2880));
        assert_eq!(pass(Round::ONLY, 640, 4 << 20, month, START_MS), (10, 64));
        // A clock that was far ahead does not stop it.
        assert_eq!(pass(follows, 2880, 4 << 20, month, u64::MAX), (1441, 2));
    }
}
