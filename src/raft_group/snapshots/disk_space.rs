//! Disk space for snapshots: how much the log must leave free, and what is deleted on a full disk.
//!
//! Only a snapshot shortens the log, and it needs space itself. If the log filled the disk, writes
//! would be refused until an operator freed some. The newest snapshot and the log after it are
//! never deleted.

use std::path::Path;

use tracing::warn;

use super::purge;
use crate::raft_group::RaftGroup;

/// The margin on the expected size of a snapshot: this fraction of it, plus a fixed amount.
const MARGIN_DIVISOR: u64 = 8;
const MARGIN_BYTES: u64 = 1 << 20;

/// The amount of data in the keyspace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DataSize {
    pub(crate) memory_bytes: u64,
    pub(crate) keys_count: u64,
}

/// The size of the last snapshot, from which the next one is estimated.
#[derive(Clone, Copy, Debug)]
pub(super) struct SizeSample {
    pub(super) file_bytes: u64,
    /// The data that it holds. For a loaded snapshot this is measured later.
    pub(super) data: Option<DataSize>,
}

impl SizeSample {
    /// The expected size of a snapshot of this data. It grows with keys and with memory, but not
    /// beyond the memory: otherwise many small keys added to a few large ones would count as large.
    fn expected_bytes(self, now: DataSize) -> u64 {
        let then = self.data.unwrap_or(now);
        let scaled = |now: u64, then: u64| {
            let scaled = u128::from(self.file_bytes) * u128::from(now) / u128::from(then.max(1));
            u64::try_from(scaled).unwrap_or(u64::MAX)
        };
        let scaled = scaled(now.memory_bytes, then.memory_bytes)
            .max(scaled(now.keys_count, then.keys_count));
        self.file_bytes.max(scaled.min(now.memory_bytes))
    }
}

/// Tells the log how much space to leave for snapshots, and for the volumes that they need. Called by the cron task.
pub(crate) fn reserve(group: &mut RaftGroup, dir: &Path, now: DataSize) {
    if group.raft().is_disk_full() {
        keep_newest_only(group, dir);
    }
    let snapshots = &mut group.snapshots;
    let expected = match &mut snapshots.last_size {
        Some(sample) => {
            sample.data.get_or_insert(now);
            sample.expected_bytes(now)
        }
        // A snapshot is smaller than the data in memory.
        None => now.memory_bytes,
    };
    let expected = expected + expected / MARGIN_DIVISOR + MARGIN_BYTES;
    let needed = match &snapshots.capture {
        None => expected,
        // The rest of the one in progress, plus the next one, less the one that is deleted by then.
        Some(capture) => {
            let released = snapshots.last_size.map_or(0, |last| last.file_bytes);
            let rest = expected.saturating_sub(capture.bytes_written());
            rest.saturating_add(expected.saturating_sub(released))
        }
    };
    let needed = needed.saturating_add(group.unwritten_volume_bytes());
    group.raft().leave_room_for_snapshot(needed);
}

/// Deletes everything but the newest snapshot and the log after it, which are all that a restart
/// needs. Does nothing during a reload, which may need them; [`reserve`] comes back afterwards.
pub(super) fn keep_newest_only(group: &mut RaftGroup, dir: &Path) {
    if group.is_reloading() {
        return;
    }
    let (generations, damaged) = (&mut group.snapshots.generations, &group.snapshots.damaged);
    if generations.len() < 2
        || generations
            .back()
            .is_some_and(|it| damaged.contains(&it.index))
    {
        return;
    }
    generations.drain(..generations.len() - 1);
    if let Some(index) = generations.front().map(|newest| newest.index) {
        warn!(
            index,
            "the disk is full: deleting all snapshots but the newest, and the log before it"
        );
        purge(group, dir, index, Some(index));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_expected_to_grow_with_the_data_and_not_to_shrink() {
        let data = |memory_bytes, keys_count| DataSize {
            memory_bytes,
            keys_count,
        };
        let sample = SizeSample {
            file_bytes: 1000,
            data: Some(data(2000, 10)),
        };
        assert_eq!(sample.expected_bytes(data(4000, 10)), 2000);
        assert_eq!(sample.expected_bytes(data(3500, 30)), 3000);
        assert_eq!(sample.expected_bytes(data(2500, 1_000_000)), 2500);
        assert_eq!(sample.expected_bytes(data(10, 1)), 1000);
    }
}
