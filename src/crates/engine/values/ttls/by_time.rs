//! The elements of a table in the order of their deadlines, in about 12 bytes each. A B-tree of the
//! standard library would take 30, because deadlines arrive in order and leave its nodes half empty.

use std::collections::VecDeque;

use crate::relocate::{Mover, Reallocate};
use crate::table::{POSITION_BITS, position_of};

/// A full run is split. The rest is the room that a run may have unused.
const RUN_LEN_MAX: usize = 256;
const SPARE_LEN: usize = 8;

/// A deadline of 48 bits and the position of its element, big-endian so that it sorts by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark([u8; 11]);

impl Mark {
    pub(super) fn new(at_ms: i64, hash: u64) -> Self {
        let ms = u128::from(at_ms.clamp(0, (1 << 48) - 1).unsigned_abs());
        let number = ms << POSITION_BITS | u128::from(position_of(hash));
        Self(*number.to_be_bytes().last_chunk().expect("it has 16"))
    }

    pub(super) fn at_ms(self) -> i64 {
        (self.number() >> POSITION_BITS) as i64
    }

    pub(super) fn position(self) -> u64 {
        self.number() as u64 & ((1 << POSITION_BITS) - 1)
    }

    fn number(self) -> u128 {
        let mut bytes = [0; 16];
        bytes[16 - size_of::<Self>()..].copy_from_slice(&self.0);
        u128::from_be_bytes(bytes)
    }
}

/// Sorted marks, in runs of which none is empty. A mark may occur several times.
#[derive(Clone, Debug, Default)]
pub(super) struct ByTime(VecDeque<Vec<Mark>>);

impl ByTime {
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = Mark> {
        self.0.iter().flatten().copied()
    }

    pub(super) fn insert(&mut self, mark: Mark) {
        let nth = self.run_of(mark).min(self.0.len().saturating_sub(1));
        let Some(run) = self.0.get_mut(nth) else {
            return self.0.push_back(vec![mark]);
        };
        if run.len() == run.capacity() {
            run.reserve_exact(SPARE_LEN);
        }
        run.insert(run.partition_point(|&other| other < mark), mark);
        if run.len() == RUN_LEN_MAX {
            let later = run.split_off(RUN_LEN_MAX / 2);
            run.shrink_to_fit();
            self.0.insert(nth + 1, later);
        }
    }

    pub(super) fn remove(&mut self, mark: Mark) {
        let nth = self.run_of(mark);
        let run = &mut self.0[nth];
        run.remove(run.binary_search(&mark).expect("the mark was inserted"));
        if run.is_empty() {
            self.0.remove(nth);
        } else if run.len() + 2 * SPARE_LEN < run.capacity() {
            run.shrink_to_fit();
        }
    }

    /// The first run that does not end before `mark`.
    fn run_of(&self, mark: Mark) -> usize {
        self.0.partition_point(|run| run.last() < Some(&mark))
    }

    /// Offers its first run for defragmentation. Later ones are large, or are about to be replaced.
    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        if let Some(run) = self.0.front_mut() {
            run.offer(mover);
        }
    }
}
