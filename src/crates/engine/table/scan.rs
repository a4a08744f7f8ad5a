//! Incremental scans in hash order. A cursor stays valid when the table grows, shrinks or is
//! reloaded, and on another node with the same hash seed.

use hashbrown::HashTable;
use smallvec::SmallVec;

use super::{Hold, Shape, Table};

/// Bits of a scan position. A SCAN cursor is a hash slot and a position, and clients that keep
/// cursors in floating point numbers must not lose a bit: 14 + 39 = 53.
pub const POSITION_BITS: u32 = 39;

/// The position of an item in a scan: the first bits of its hash.
#[inline]
pub const fn position_of(hash: u64) -> u64 {
    hash >> (u64::BITS - POSITION_BITS)
}

/// The lowest hash with this position.
const fn hash_at(position: u64) -> u64 {
    position << (u64::BITS - POSITION_BITS)
}

impl<T, H: Hold<Item = T>> Table<T, H> {
    /// Visits about `count` items in position order, starting at `from`. Returns the next position,
    /// or `None` at the end. A full scan visits at least once every item that was present
    /// throughout. Items with the same position are visited together, even beyond `count`.
    pub fn scan(
        &self,
        from: u64,
        count: usize,
        rehash: impl Fn(&T) -> u64,
        visit: &mut dyn FnMut(&T),
    ) -> Option<u64> {
        if from >> POSITION_BITS != 0 {
            return None;
        }
        let segments = match &self.shape {
            Shape::One(items) => {
                return scan_segment(items, from, count.max(1), &rehash, visit).err();
            }
            Shape::Many(segments) => segments,
        };
        let mut left = count.max(1);
        let mut resume = None;
        for stretch in segments.in_order(hash_at(from)) {
            if left == 0 && !stretch.items.is_empty() {
                return resume;
            }
            match scan_segment(stretch.items, from, left, &rehash, visit) {
                Ok(visited) => left = left.saturating_sub(visited),
                Err(position) => return Some(position),
            }
            resume = stretch.next_hash.map(position_of);
        }
        None
    }

    /// The segment that starts exactly at `from`, and the position of the next one. This lets the
    /// caller visit a whole segment in any order without hashing its items.
    pub fn segment_at(&self, from: u64) -> Option<(&HashTable<T>, Option<u64>)> {
        match &self.shape {
            Shape::One(items) => (from == 0).then_some((items, None)),
            Shape::Many(segments) => segments
                .in_order(hash_at(from))
                .next()
                .filter(|stretch| position_of(stretch.first_hash) == from)
                .map(|stretch| (stretch.items, stretch.next_hash.map(position_of))),
        }
    }
}

/// Visits about `count` items of one segment. Returns `Ok` with the number visited if the segment
/// is finished, and otherwise `Err` with the position to resume at.
fn scan_segment<T>(
    items: &HashTable<T>,
    from: u64,
    count: usize,
    rehash: &impl Fn(&T) -> u64,
    visit: &mut dyn FnMut(&T),
) -> Result<usize, u64> {
    let mut found: SmallVec<[(u64, &T); 32]> = SmallVec::with_capacity(items.len());
    for item in items {
        let position = position_of(rehash(item));
        if position >= from {
            found.push((position, item));
        }
    }
    let last = count
        .checked_sub(1)
        .filter(|&last| last < found.len())
        .map(|last| {
            found
                .select_nth_unstable_by_key(last, |&(position, _)| position)
                .1
                .0
        });
    if let Some(last) = last {
        // Items beyond `count` may share the last position, and must be visited too.
        let after = found
            .iter()
            .map(|&(position, _)| position)
            .filter(|&at| at > last)
            .min();
        found.retain(|&mut (position, _)| position <= last);
        found.sort_unstable_by_key(|&(position, _)| position);
        found.iter().for_each(|(_, item)| visit(item));
        return after.map_or(Ok(found.len()), Err);
    }
    found.sort_unstable_by_key(|&(position, _)| position);
    found.iter().for_each(|(_, item)| visit(item));
    Ok(found.len())
}
