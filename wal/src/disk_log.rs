//! One group's state as the records on disk describe it, with a sparse index of its entries.
//!
//! Recovery and the writer apply the same records in the same order.
//!
//! Invariant: reading forward from an index point finds every entry up to the next point, and the first occurrence is
//! the valid one.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::record::Checkpoint;
use crate::{LogPosition, Lsn};

/// A point of the sparse index: the frame that holds the entry `first_index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct IndexPoint {
    first_index: u64,
    frame: Lsn,
}

/// The frame at which a read starts, and the index at which it must stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReadSpan {
    pub(crate) frame: Lsn,
    pub(crate) until: u64,
}

/// Frames closer together than this share an index point.
const POINT_DISTANCE_BYTES: u64 = 64 << 10;

/// One group in the stream.
#[derive(Debug, Default)]
pub(crate) struct DiskLog {
    checkpoint: Checkpoint,
    points: VecDeque<IndexPoint>,
    /// Set by a truncation. The next entry replaces an older one and needs its own index point to hide it.
    needs_point: bool,
    /// Entries up to this index lie before the first frame that was replayed, and have no index points.
    missing_until: Option<u64>,
    /// The last purge that went past the end of the log. The entries just before it were never written.
    resumed_after: Option<u64>,
}

impl DiskLog {
    /// The checkpoint for a segment that begins now.
    pub(crate) fn checkpoint(&self) -> &Checkpoint {
        &self.checkpoint
    }

    /// Gives the next entry an index point, so that a purge up to it frees every earlier segment.
    pub(crate) fn begin_segment(&mut self) {
        self.needs_point = true;
    }

    /// The index after which the log last continued from a snapshot, if its segments record that.
    pub(crate) fn resumed_after(&self) -> Option<u64> {
        self.resumed_after
    }

    /// Starts from the first segment's checkpoint.
    pub(crate) fn start_from(&mut self, checkpoint: Checkpoint) {
        self.missing_until = checkpoint.first_index.and(checkpoint.last_index);
        self.checkpoint = checkpoint;
    }

    /// The index that the next entry must have; `None` if any will do.
    pub(crate) fn next_index(&self) -> Option<u64> {
        self.checkpoint
            .last_index
            .map(|last| last.saturating_add(1))
    }

    pub(crate) fn entry(&mut self, index: u64, frame: Lsn) {
        let close = self
            .points
            .back()
            .is_some_and(|point| frame.0.saturating_sub(point.frame.0) < POINT_DISTANCE_BYTES);
        if !close || self.needs_point {
            self.points.push_back(IndexPoint {
                first_index: index,
                frame,
            });
            self.needs_point = false;
        }
        self.checkpoint.first_index.get_or_insert(index);
        self.checkpoint.last_index = Some(index);
    }

    pub(crate) fn state(&mut self, state: Bytes) {
        self.checkpoint.state = Some(state);
    }

    pub(crate) fn hint(&mut self, hint: Bytes) {
        self.checkpoint.committed_hint = Some(hint);
    }

    pub(crate) fn truncate_after(&mut self, index: Option<u64>) {
        if self.checkpoint.last_index <= index || self.checkpoint.first_index.is_none() {
            return;
        }
        self.needs_point = true;
        if index < self.checkpoint.first_index {
            self.empty();
            return;
        }
        self.checkpoint.last_index = index;
        while self
            .points
            .back()
            .is_some_and(|point| Some(point.first_index) > index)
        {
            self.points.pop_back();
        }
        self.missing_until = self.missing_until.min(index);
    }

    pub(crate) fn purge(&mut self, upto: LogPosition) {
        if self
            .checkpoint
            .purged
            .is_some_and(|purged| purged.index >= upto.index)
        {
            return;
        }
        self.checkpoint.purged = Some(upto);
        if self.checkpoint.last_index < Some(upto.index) {
            self.resumed_after = Some(upto.index);
        }
        if self
            .checkpoint
            .last_index
            .is_none_or(|last| last <= upto.index)
        {
            self.empty();
            return;
        }
        let next = upto.index.saturating_add(1);
        self.checkpoint.first_index = self.checkpoint.first_index.max(Some(next));
        self.missing_until = self.missing_until.filter(|until| *until > upto.index);
        while self
            .points
            .get(1)
            .is_some_and(|second| second.first_index <= next)
        {
            self.points.pop_front();
        }
    }

    /// Removes all entries and keeps the purged position.
    fn empty(&mut self) {
        self.checkpoint.first_index = None;
        self.checkpoint.last_index = self.checkpoint.purged.map(|purged| purged.index);
        self.missing_until = None;
        self.points.clear();
    }

    /// Adds the index points of the skipped frames. `earlier` is the result of replaying those.
    pub(crate) fn prepend(&mut self, mut earlier: Self) {
        self.resumed_after = self.resumed_after.max(earlier.resumed_after);
        earlier.truncate_after(self.missing_until.take());
        if let Some(purged) = self.checkpoint.purged {
            earlier.purge(purged);
        }
        earlier.points.append(&mut self.points);
        self.points = earlier.points;
    }

    /// The last entry that the first replayed checkpoint names and no purge covers. It is lost, unless recovery has
    /// skipped its segment.
    pub(crate) fn missing_until(&self) -> Option<u64> {
        self.missing_until
    }

    /// The group needs nothing before this frame.
    pub(crate) fn first_needed(&self) -> Option<Lsn> {
        match self.missing_until {
            Some(_) => Some(Lsn(0)),
            None => self.points.front().map(|point| point.frame),
        }
    }

    /// Where the entry with this index is found.
    pub(crate) fn place_of(&self, index: u64) -> Option<ReadSpan> {
        let after = self
            .points
            .partition_point(|point| point.first_index <= index);
        let point = self.points.get(after.checked_sub(1)?)?;
        let until = self
            .points
            .get(after)
            .map_or(u64::MAX, |next| next.first_index);
        Some(ReadSpan {
            frame: point.frame,
            until,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FAR: u64 = POINT_DISTANCE_BYTES;

    #[test]
    fn an_entry_that_replaces_a_truncated_one_is_found_in_its_own_frame() {
        let mut log = DiskLog::default();
        for (index, frame) in [(1, 0), (2, 0), (3, 4096), (4, FAR), (5, FAR)] {
            log.entry(index, Lsn(frame));
        }
        log.truncate_after(Some(2));
        log.entry(3, Lsn(FAR + 4096));
        assert_eq!(
            log.place_of(2),
            Some(ReadSpan {
                frame: Lsn(0),
                until: 3
            })
        );
        assert_eq!(
            log.place_of(3),
            Some(ReadSpan {
                frame: Lsn(FAR + 4096),
                until: u64::MAX
            })
        );
        assert_eq!(log.next_index(), Some(4));
    }

    #[test]
    fn a_purge_releases_the_frames_before_the_next_entry() {
        let mut log = DiskLog::default();
        for index in 1..=4 {
            log.entry(index, Lsn(index * FAR));
        }
        log.purge(LogPosition { index: 2, term: 1 });
        assert_eq!(log.first_needed(), Some(Lsn(3 * FAR)));
        log.purge(LogPosition { index: 9, term: 1 });
        assert_eq!(log.first_needed(), None);
        assert_eq!(log.next_index(), Some(10));
    }

    #[test]
    fn entries_before_the_first_segment_are_missed_until_a_purge_covers_them() {
        let mut log = DiskLog::default();
        let purged = Some(LogPosition { index: 3, term: 1 });
        let (first_index, last_index) = (Some(4), Some(9));
        let checkpoint = Checkpoint {
            purged,
            first_index,
            last_index,
            ..Checkpoint::default()
        };
        log.start_from(checkpoint.clone());
        assert_eq!(log.missing_until(), Some(9));
        log.truncate_after(Some(6));
        assert_eq!(log.missing_until(), Some(6));
        log.purge(LogPosition { index: 6, term: 1 });
        assert_eq!(log.missing_until(), None);
        log.start_from(checkpoint);
        log.truncate_after(Some(3));
        assert_eq!((log.missing_until(), log.next_index()), (None, Some(4)));
    }

    #[test]
    fn a_truncation_before_the_first_entry_leaves_a_log_that_may_start_anywhere() {
        let mut log = DiskLog::default();
        log.entry(5, Lsn(0));
        log.truncate_after(Some(4));
        assert_eq!((log.next_index(), log.first_needed()), (None, None));
    }
}
