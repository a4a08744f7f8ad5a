//! Room on the disk for snapshots: what the log leaves to them, and what goes when it is full.
//!
//! Why: only a snapshot makes the log shorter, and it takes room itself. A log that had taken the last of the disk would
//! keep writes refused until somebody makes room. What always holds: the newest snapshot, and the log behind it, stay.

use std::sync::atomic::Ordering;

use tracing::warn;

use crate::node::core::Core;

/// What a snapshot may need beyond the size that is expected of it, as a part of that, and in bytes.
const MARGIN_DIVISOR: u64 = 8;
const MARGIN_BYTES: u64 = 1 << 20;

/// How much data there is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Amount {
    pub(crate) memory_bytes: u64,
    pub(crate) keys_count: u64,
}

/// What the last snapshot took, to expect the next one by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Measure {
    /// Size of its file.
    pub(crate) file_bytes: u64,
    /// What it is made of; `None` for one of which that is not known yet.
    pub(crate) amount: Option<Amount>,
}

impl Measure {
    /// The size of a snapshot of so much data: it grows as keys and values do, and is smaller than what it is made of. Without
    /// that bound, many small keys behind a few large ones would be expected to be as large.
    fn expected_bytes(self, now: Amount) -> u64 {
        let then = self.amount.unwrap_or(now);
        let grown = |now: u64, then: u64| {
            let grown = u128::from(self.file_bytes) * u128::from(now) / u128::from(then.max(1));
            u64::try_from(grown).unwrap_or(u64::MAX)
        };
        let grown =
            grown(now.memory_bytes, then.memory_bytes).max(grown(now.keys_count, then.keys_count));
        self.file_bytes.max(grown.min(now.memory_bytes))
    }
}

impl Core {
    pub(crate) fn amount(&self) -> Amount {
        Amount {
            memory_bytes: crate::node::tasks::eviction::counted_bytes(self) as u64,
            keys_count: self.keyspace.keys_count(),
        }
    }

    /// Tells the log what snapshots will need, and lets go of older ones on a full disk. Called some times a second.
    pub(crate) fn make_room_for_snapshots(&mut self) {
        if self.replication.raft().is_disk_full() {
            self.let_go_of_older_snapshots();
        }
        let now = self.amount();
        let expected = match &mut self.snapshots.measure {
            Some(measure) => {
                measure.amount.get_or_insert(now);
                measure.expected_bytes(now)
            }
            // A file is smaller than what it is made of.
            None => now.memory_bytes,
        };
        let expected = expected + expected / MARGIN_DIVISOR + MARGIN_BYTES;
        let needed = match &self.snapshots.underway {
            None => expected,
            // What the one in progress still needs, and the next one beyond what is let go of then.
            Some(underway) => {
                let written = underway.progress.bytes_written.load(Ordering::Relaxed);
                let released = self.snapshots.measure.map_or(0, |last| last.file_bytes);
                let next = expected.saturating_sub(released);
                expected.saturating_sub(written).saturating_add(next)
            }
        };
        self.replication.raft().leave_room_for_snapshot(needed);
    }

    /// Keeps the newest snapshot and the log behind it, which are all that a start needs.
    pub(crate) fn let_go_of_older_snapshots(&mut self) {
        let generations = &mut self.snapshots.generations;
        if generations.len() < 2 {
            return;
        }
        let older = generations.len() - 1;
        generations.drain(..older);
        if let Some(index) = generations.front().map(|newest| newest.index) {
            warn!(
                index,
                "the disk is full: the newest snapshot and the log behind it stay, older ones go"
            );
            self.forget(index, Some(index));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_expected_to_grow_with_the_data_and_not_to_shrink() {
        let amount = |memory_bytes, keys_count| Amount {
            memory_bytes,
            keys_count,
        };
        let measure = Measure {
            file_bytes: 1000,
            amount: Some(amount(2000, 10)),
        };
        assert_eq!(measure.expected_bytes(amount(4000, 10)), 2000);
        assert_eq!(measure.expected_bytes(amount(3500, 30)), 3000);
        assert_eq!(measure.expected_bytes(amount(2500, 1_000_000)), 2500);
        assert_eq!(measure.expected_bytes(amount(10, 1)), 1000);
    }
}
