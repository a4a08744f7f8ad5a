//! Visits items in hash order, which depends only on the items and the hash seed, and not on how the
//! table has grown or shrunk. Replies and cursors are therefore the same on every node.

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

/// The lowest hash with this position. A lookup uses no other bits, so it finds all items there.
pub(crate) const fn hash_at(position: u64) -> u64 {
    position << (u64::BITS - POSITION_BITS)
}

impl<T, H: Hold<Item = T>> Table<T, H> {
    /// The items for which `hash_of` returns their hash, in the order of a scan. It sorts one segment
    /// at a time, so the time is linear and the memory is bounded. `warm` prefetches an item.
    pub(crate) fn in_order<'t>(
        &'t self,
        warm: impl Fn(&T),
        hash_of: impl Fn(&'t T) -> Option<u64>,
    ) -> impl Iterator<Item = &'t T> {
        self.in_order_from(0, warm, hash_of).map(|(_, item)| item)
    }

    /// Like [`Self::in_order`], with the hashes. It starts with the segment of the position `from`.
    pub(crate) fn in_order_from<'t>(
        &'t self,
        from: u64,
        warm: impl Fn(&T),
        hash_of: impl Fn(&'t T) -> Option<u64>,
    ) -> impl Iterator<Item = (u64, &'t T)> {
        self.segments_from(from).flat_map(move |items| {
            items.iter().for_each(&warm);
            let mut found: SmallVec<(u64, &T), 32> = SmallVec::with_capacity(items.len());
            found.extend(items.iter().filter_map(|item| Some((hash_of(item)?, item))));
            found.sort_unstable_by_key(|&(hash, _)| hash);
            found
        })
    }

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
        let mut left = count.max(1);
        for items in self.segments_from(from) {
            match scan_segment(items, from, left, &rehash, visit) {
                Ok(visited) => left = left.saturating_sub(visited),
                Err(position) => return Some(position),
            }
        }
        None
    }

    /// The segment of this position, and all later ones.
    fn segments_from(&self, from: u64) -> impl Iterator<Item = &HashTable<T>> {
        let (one, many) = match &self.shape {
            Shape::One(items) => (Some(items), None),
            Shape::Many(segments) => (None, Some(segments.in_order(hash_at(from)))),
        };
        let many = many.into_iter().flatten().map(|stretch| stretch.items);
        one.into_iter().chain(many)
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
/// is finished, and otherwise `Err` with the position of the next item.
fn scan_segment<T>(
    items: &HashTable<T>,
    from: u64,
    count: usize,
    rehash: &impl Fn(&T) -> u64,
    visit: &mut dyn FnMut(&T),
) -> Result<usize, u64> {
    let mut found: SmallVec<(u64, &T), 32> = SmallVec::with_capacity(items.len());
    let hashed = items.iter().map(|item| (rehash(item), item));
    found.extend(hashed.filter(|&(hash, _)| position_of(hash) >= from));
    let mut next = None;
    if count < found.len() {
        // Items beyond `count` may share the last position, and must be visited too.
        let end = count.checked_sub(1).map_or(0, |last| {
            let (_, (hash, _), _) = found.select_nth_unstable_by_key(last, |&(hash, _)| hash);
            position_of(*hash) + 1
        });
        let positions = found.iter().map(|&(hash, _)| position_of(hash));
        next = positions.filter(|&position| position >= end).min();
        found.retain(|&(hash, _)| position_of(hash) < end);
    }
    found.sort_unstable_by_key(|&(hash, _)| hash);
    found.iter().for_each(|(_, item)| visit(item));
    next.map_or(Ok(found.len()), Err)
}
