//! A large table: many `hashbrown` tables (segments) and a directory that indexes them. Only
//! [`super::Table`] uses it.
//!
//! The directory has one entry for each value of the leading `depth` bits of a hash, and doubles by
//! duplicating each entry. Each segment has its own `depth`, and all directory entries that start
//! with its `prefix` point to it. The prefixes of the segments cover every hash exactly once.

use hashbrown::HashTable;

use super::row::Row;
use super::{Hold, add, below, double, inner_hash, random_of, room_in, shrink_if_sparse, take};

/// The maximum directory depth. Segments at this depth grow instead of splitting. Reaching it takes
/// billions of items.
const DEPTH_MAX: u8 = 24;

#[derive(Clone)]
pub(super) struct Segments<H> {
    len: usize,
    /// The global depth: the number of leading hash bits that index the directory.
    depth: u8,
    directory: Vec<u32>,
    segments: Row<Segment<H>>,
    /// How many segments have each depth: when none is as deep as the directory, it is halved.
    count_by_depth: [u32; DEPTH_MAX as usize + 1],
}

#[derive(Clone)]
struct Segment<H> {
    items: H,
    /// The first `depth` bits of its items' hashes, as a number.
    prefix: u32,
    depth: u8,
}

/// One segment and its hash range.
pub(super) struct Stretch<'a, T> {
    pub(super) items: &'a HashTable<T>,
    /// The lowest hash of the range.
    pub(super) first_hash: u64,
    /// The lowest hash of the next range; `None` for the last range.
    pub(super) next_hash: Option<u64>,
}

impl<T, H: Hold<Item = T>> Segments<H> {
    /// Two buddy segments merge when they hold fewer items than this in total. It is a quarter of a
    /// segment's capacity, so alternating inserts and removals do not split and merge repeatedly.
    const MERGED_ITEMS_MAX: usize = room_in(H::SLOTS_MAX) / 4;

    /// Makes one table the only segment.
    pub(super) fn from_one(items: HashTable<T>) -> Self {
        let mut count_by_depth = [0; DEPTH_MAX as usize + 1];
        count_by_depth[0] = 1;
        Self {
            len: items.len(),
            depth: 0,
            directory: vec![0],
            segments: Row::of(Segment {
                items: H::hold(items),
                prefix: 0,
                depth: 0,
            }),
            count_by_depth,
        }
    }

    /// Takes the segment if only one remains.
    pub(super) fn take_only_segment(&mut self) -> Option<HashTable<T>> {
        (self.segments.len() == 1).then(|| self.segments[0].items.take())
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// The segment that an item with this hash is in.
    #[inline]
    pub(super) fn of(&self, hash: u64) -> &HashTable<T> {
        self.segments[self.index_of(hash)].items.items()
    }

    /// The first bits of the hash that all items of its segment have in common.
    #[inline]
    pub(super) fn prefix_of(&self, hash: u64) -> u32 {
        self.segments[self.index_of(hash)].prefix
    }

    #[inline]
    pub(super) fn of_mut(&mut self, hash: u64) -> &mut HashTable<T> {
        self.held_mut(hash).items_mut()
    }

    /// Like `of_mut`, but a shared segment stays shared.
    #[inline]
    pub(super) fn held_mut(&mut self, hash: u64) -> &mut H {
        let index = self.index_of(hash);
        &mut self.segments[index].items
    }

    #[inline]
    fn index_of(&self, hash: u64) -> usize {
        self.directory[first_bits(hash, self.depth)] as usize
    }

    pub(super) fn add(&mut self, hash: u64, item: T, rehash: impl Fn(&T) -> u64) -> &mut T {
        self.len += 1;
        add(self.of_mut(hash), hash, item, rehash)
    }

    /// Doubles the segment of this hash, or splits it if it has the maximum size.
    pub(super) fn grow(&mut self, hash: u64, rehash: &impl Fn(&T) -> u64) {
        let index = self.index_of(hash);
        let segment = &mut self.segments[index];
        if segment.items.items().num_buckets() >= H::SLOTS_MAX && segment.depth < DEPTH_MAX {
            self.split(index, rehash);
        } else {
            double(segment.items.items_mut(), rehash);
        }
    }

    pub(super) fn remove(
        &mut self,
        hash: u64,
        eq: impl FnMut(&T) -> bool,
        rehash: &impl Fn(&T) -> u64,
    ) -> Option<T> {
        let index = self.index_of(hash);
        let removed = take(self.segments[index].items.items_mut(), hash, eq)?;
        self.len -= 1;
        if self.segments[index].items.items().len() < Self::MERGED_ITEMS_MAX
            && !self.merge(index, rehash)
        {
            shrink_if_sparse(self.segments[index].items.items_mut(), rehash);
        }
        Some(removed)
    }

    /// Moves the items whose next bit is set from one segment to a new one.
    fn split(&mut self, index: usize, rehash: &impl Fn(&T) -> u64) {
        if self.segments[index].depth == self.depth {
            self.directory = self
                .directory
                .iter()
                .flat_map(|&leads| [leads; 2])
                .collect();
            self.depth += 1;
        }
        let segment = &mut self.segments[index];
        self.count_by_depth[usize::from(segment.depth)] -= 1;
        segment.depth += 1;
        segment.prefix <<= 1;
        let (depth, prefix) = (segment.depth, segment.prefix | 1);
        self.count_by_depth[usize::from(depth)] += 2;

        let items = segment.items.take();
        // Leave spare capacity, or each half would be full at once and have to resize again.
        let (mut low, mut high) = (
            HashTable::with_capacity(items.len()),
            HashTable::with_capacity(items.len()),
        );
        for item in items {
            let hash = rehash(&item);
            let side = if first_bits(hash, depth) == prefix as usize {
                &mut high
            } else {
                &mut low
            };
            side.insert_unique(inner_hash(hash), item, |item| inner_hash(rehash(item)));
        }
        segment.items = H::hold(low);
        let added = self.segments.len();
        self.segments.push(Segment {
            items: H::hold(high),
            prefix,
            depth,
        });
        self.lead(prefix, depth, added);
    }

    /// Merges a segment with its buddy if they have the same depth and are sparse. Returns whether
    /// it did.
    fn merge(&mut self, index: usize, rehash: &impl Fn(&T) -> u64) -> bool {
        let segment = &self.segments[index];
        let (prefix, depth) = (segment.prefix, segment.depth);
        if depth == 0 {
            return false;
        }
        let other = self.directory[((prefix ^ 1) as usize) << (self.depth - depth)] as usize;
        let joined_len = segment.items.items().len() + self.segments[other].items.items().len();
        if self.segments[other].depth != depth || joined_len >= Self::MERGED_ITEMS_MAX {
            return false;
        }
        let moved = self.segments[other].items.take();
        let segment = &mut self.segments[index];
        for item in moved {
            let hash = rehash(&item);
            add(segment.items.items_mut(), hash, item, rehash);
        }
        segment.prefix >>= 1;
        segment.depth -= 1;
        self.count_by_depth[usize::from(depth)] -= 2;
        self.count_by_depth[usize::from(depth - 1)] += 1;
        self.lead(prefix >> 1, depth - 1, index);
        self.drop_segment(other);
        self.halve_directory();
        true
    }

    /// Removes a segment that no directory entry points to. The last segment takes its index.
    fn drop_segment(&mut self, index: usize) {
        self.segments.swap_remove(index);
        if let Some(moved) = self.segments.get(index) {
            self.lead(moved.prefix, moved.depth, index);
        }
    }

    fn halve_directory(&mut self) {
        while self.depth > 0 && self.count_by_depth[usize::from(self.depth)] == 0 {
            self.directory = self.directory.iter().copied().step_by(2).collect();
            self.depth -= 1;
        }
    }

    /// Points all directory entries with this prefix to `index`.
    fn lead(&mut self, prefix: u32, depth: u8, index: usize) {
        let index = u32::try_from(index).expect("there are at most 2^24 segments");
        let spread = self.depth - depth;
        let first = (prefix as usize) << spread;
        self.directory[first..first + (1 << spread)].fill(index);
    }

    pub(super) fn random(&self, random: &mut dyn FnMut() -> u64) -> Option<&T> {
        if self.len == 0 {
            return None;
        }
        // Rejection sampling: treating every segment as having the maximum number of buckets makes
        // all items equally likely. Merging keeps about one bucket in ten occupied.
        const DRAWS_MAX: usize = 1024;
        let drawn = (0..DRAWS_MAX).find_map(|_| {
            let random = random();
            let segment = &self.segments[below(random >> 32, self.segments.len())];
            let items = segment.items.items();
            let slot = below(random, items.num_buckets().max(H::SLOTS_MAX));
            (slot < items.num_buckets()).then(|| items.get_bucket(slot))?
        });
        drawn.or_else(|| {
            let sparse = self.tables().find(|items| !items.is_empty())?;
            random_of(sparse, random)
        })
    }

    /// All segments' tables, unordered.
    pub(super) fn tables<'s>(&'s self) -> impl Iterator<Item = &'s HashTable<T>>
    where
        T: 's,
    {
        self.segments.iter().map(|segment| segment.items.items())
    }

    /// Like `tables`, but mutable.
    pub(super) fn tables_mut<'s>(&'s mut self) -> impl Iterator<Item = &'s mut HashTable<T>>
    where
        T: 's,
    {
        self.segments
            .iter_mut()
            .map(|segment| segment.items.items_mut())
    }

    pub(super) fn into_tables(self) -> Vec<HashTable<T>> {
        let segments = self.segments.into_iter();
        segments.map(|mut segment| segment.items.take()).collect()
    }

    /// The segments in the order of their items' hashes, from the one that holds `hash` on.
    pub(super) fn in_order<'s>(&'s self, hash: u64) -> impl Iterator<Item = Stretch<'s, T>>
    where
        T: 's,
    {
        let mut at = Some(first_bits(hash, self.depth));
        std::iter::from_fn(move || {
            let index = *self.directory.get(at?)?;
            let segment = &self.segments[index as usize];
            let spare_bits = self.depth - segment.depth;
            let first = (segment.prefix as usize) << spare_bits;
            let next = first + (1 << spare_bits);
            at = (next < self.directory.len()).then_some(next);
            let hash_of = |prefix: usize| (prefix as u64) << (u64::BITS - u32::from(self.depth));
            Some(Stretch {
                items: segment.items.items(),
                first_hash: hash_of(first),
                next_hash: at.map(hash_of),
            })
        })
    }

    /// The size of the directory and the segment metadata.
    pub(super) fn own_bytes(&self) -> usize {
        size_of::<Self>()
            + self.directory.capacity() * size_of::<u32>()
            + self.segments.allocated_bytes()
    }

    #[cfg(test)]
    pub(super) fn check(&self, rehash: impl Fn(&T) -> u64) {
        assert_eq!(self.directory.len(), 1 << self.depth);
        let mut count_by_depth = [0; DEPTH_MAX as usize + 1];
        let mut len = 0;
        for (at, segment) in self.segments.iter().enumerate() {
            count_by_depth[usize::from(segment.depth)] += 1;
            len += segment.items.items().len();
            for item in segment.items.items() {
                assert_eq!(
                    first_bits(rehash(item), segment.depth),
                    segment.prefix as usize
                );
            }
            let leading = self
                .directory
                .iter()
                .filter(|&&to| to as usize == at)
                .count();
            assert_eq!(leading, 1 << (self.depth - segment.depth), "segment {at}");
        }
        assert_eq!((count_by_depth, len), (self.count_by_depth, self.len));
    }
}

/// The first `count` bits of a hash as a number.
#[inline]
const fn first_bits(hash: u64, count: u8) -> usize {
    // Two shifts, because a shift by all 64 bits is not defined.
    (hash >> 1 >> (63 - count)) as usize
}
