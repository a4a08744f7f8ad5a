//! Finds out which of a series of ascending ids are pending in any group, without asking every
//! group about every id.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

use holdfast_formats::rdb::StreamId;

use super::Group;

/// A position in the pending entries of several groups.
pub(super) struct PendingCursor<'a> {
    groups: Vec<&'a Group>,
    /// The pending id that each group has advanced to, with the group's index.
    positions: BinaryHeap<Reverse<(StreamId, usize)>>,
}

impl<'a> PendingCursor<'a> {
    pub(super) fn new(groups: impl Iterator<Item = &'a Group>) -> Self {
        let groups: Vec<_> = groups.filter(|group| group.pending_count() > 0).collect();
        let firsts = groups.iter().enumerate().filter_map(|(index, group)| {
            Some(Reverse((group.next_pending(StreamId::MIN)?, index)))
        });
        Self {
            positions: firsts.collect(),
            groups,
        }
    }

    /// Whether `id` is pending. It must be larger than in the previous call.
    pub(super) fn contains(&mut self, id: StreamId) -> bool {
        while let Some(mut lowest) = self.positions.peek_mut() {
            let Reverse((position, index)) = *lowest;
            if position >= id {
                return position == id;
            }
            match self.groups[index].next_pending(id) {
                // The group stays on top, since it is likely to hold the next id too.
                Some(next) if next == id => return true,
                Some(next) => *lowest = Reverse((next, index)),
                None => _ = PeekMut::pop(lowest),
            }
        }
        false
    }
}
