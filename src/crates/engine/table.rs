//! A hash table without long resize pauses: no insert or removal moves more than about a thousand
//! items, whatever the size of the table.
//!
//! The keyspace (one table per hash slot), hashes, sets and sorted sets use it. A small table is a
//! single `hashbrown` table. Above [`Hold::SLOTS_MAX`] slots it becomes [`Segments`]: many such
//! tables, indexed by a directory on the leading bits of the hash (extendible hashing). The caller
//! computes each item's 64-bit hash, and passes the same function as `rehash` to operations that
//! may move items.
//!
//! Invariants: the leading bits of an item's hash determine its segment, and a scan visits items in
//! the order of those bits, regardless of earlier resizes.

mod relocate;
mod row;
mod scan;
mod segments;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use hashbrown::HashTable;

pub(crate) use relocate::BucketCursor;
pub(crate) use scan::hash_at;
pub use scan::{POSITION_BITS, position_of};
use segments::Segments;

/// A table shrinks when fewer than one in this many buckets is occupied.
const SLOTS_PER_ITEM_MAX: usize = 8;

/// A table with at most this many buckets never shrinks, because the saving is negligible.
const SLOTS_KEPT: usize = 16;

/// A hash table whose items contain their keys. `H` stores each segment of a large table.
#[derive(Clone)]
pub struct Table<T, H = HashTable<T>> {
    shape: Shape<T, H>,
}

/// A table with copy-on-write segments. A clone increments one reference count per segment. The
/// first change to a shared segment copies its items, at most 224.
pub type SharedTable<T> = Table<T, Arc<HashTable<T>>>;

#[derive(Clone)]
enum Shape<T, H> {
    One(HashTable<T>),
    Many(Box<Segments<H>>),
}

/// The storage of one segment: owned, or shared with clones of the table.
pub trait Hold: Sized {
    /// The item type.
    type Item;
    /// The bucket count at which a segment splits instead of doubling.
    const SLOTS_MAX: usize;
    /// Wraps a segment.
    fn hold(items: HashTable<Self::Item>) -> Self;
    /// The segment.
    fn items(&self) -> &HashTable<Self::Item>;
    /// Mutable access to the segment. A shared segment is copied first.
    fn items_mut(&mut self) -> &mut HashTable<Self::Item>;
    /// Takes the segment and leaves an empty one.
    fn take(&mut self) -> HashTable<Self::Item>;
}

impl<T> Hold for HashTable<T> {
    type Item = T;
    /// 896 items. A split costs some 50-100 µs.
    const SLOTS_MAX: usize = 1024;

    fn hold(items: Self) -> Self {
        items
    }

    #[inline]
    fn items(&self) -> &Self {
        self
    }

    #[inline]
    fn items_mut(&mut self) -> &mut Self {
        self
    }

    fn take(&mut self) -> Self {
        std::mem::take(self)
    }
}

impl<T: Clone> Hold for Arc<HashTable<T>> {
    type Item = T;
    /// 224 items. Just after a snapshot starts, most writes hit a shared segment and must copy it,
    /// so segments must be small.
    const SLOTS_MAX: usize = 256;

    fn hold(items: HashTable<T>) -> Self {
        Self::new(items)
    }

    #[inline]
    fn items(&self) -> &HashTable<T> {
        self
    }

    #[inline]
    fn items_mut(&mut self) -> &mut HashTable<T> {
        Self::make_mut(self)
    }

    fn take(&mut self) -> HashTable<T> {
        Self::unwrap_or_clone(std::mem::take(self))
    }
}

impl<T, H: Hold<Item = T>> Table<T, H> {
    /// A table without items and without an allocation.
    pub const fn new() -> Self {
        Self {
            shape: Shape::One(HashTable::new()),
        }
    }

    /// An empty table with capacity for `count` items, up to one segment.
    pub(crate) fn with_capacity(count: usize) -> Self {
        Self {
            shape: Shape::One(HashTable::with_capacity(count.min(room_in(H::SLOTS_MAX)))),
        }
    }

    /// How many items there are.
    pub fn len(&self) -> usize {
        match &self.shape {
            Shape::One(items) => items.len(),
            Shape::Many(segments) => segments.len(),
        }
    }

    /// Whether there is no item.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The item with this hash that `eq` accepts.
    #[inline]
    pub fn get(&self, hash: u64, eq: impl FnMut(&T) -> bool) -> Option<&T> {
        self.segment_of(hash).find(inner_hash(hash), eq)
    }

    /// Like [`Table::get`], but mutable. The item's hash must not change.
    #[inline]
    pub fn get_mut(&mut self, hash: u64, eq: impl FnMut(&T) -> bool) -> Option<&mut T> {
        let items = match &mut self.shape {
            Shape::One(items) => items,
            Shape::Many(segments) => segments.of_mut(hash),
        };
        items.find_mut(inner_hash(hash), eq)
    }

    /// Loads the start of this hash's probe sequence into the CPU cache, without branching on it.
    #[inline]
    pub(crate) fn warm(&self, hash: u64) {
        let items = self.segment_of(hash);
        let first = inner_hash(hash) as usize & (items.num_buckets() - 1);
        std::hint::black_box(items.get_bucket(first).is_some());
    }

    /// Whether this hash's segment must grow before the next insert. See [`Table::insert_paced`].
    #[inline]
    fn is_due_to_grow(&self, hash: u64, number: u16) -> bool {
        let (items, prefix) = match &self.shape {
            Shape::One(items) => (items, 0),
            Shape::Many(segments) => (segments.of(hash), segments.prefix_of(hash)),
        };
        let room = room_in(items.num_buckets());
        // Fibonacci hashing spreads consecutive numbers evenly over the 32-bit range.
        let spread = (prefix + u32::from(number)).wrapping_mul(0x9e37_79b9);
        items.len() + below(spread.into(), room / 4) >= room
            || items.len() == items.capacity() && !is_worn(items)
    }

    /// Doubles the segment of this hash, or splits it.
    #[cold]
    fn grow(&mut self, hash: u64, rehash: &impl Fn(&T) -> u64) {
        if let Shape::One(items) = &mut self.shape
            && items.num_buckets() >= H::SLOTS_MAX
        {
            self.shape = Shape::Many(Box::new(Segments::from_one(std::mem::take(items))));
        }
        match &mut self.shape {
            Shape::One(items) => double(items, rehash),
            Shape::Many(segments) => segments.grow(hash, rehash),
        }
    }

    #[inline]
    fn segment_of(&self, hash: u64) -> &HashTable<T> {
        match &self.shape {
            Shape::One(items) => items,
            Shape::Many(segments) => segments.of(hash),
        }
    }

    /// Inserts an item. The caller must have checked that it is absent.
    #[inline]
    pub fn insert_unique(&mut self, hash: u64, item: T, rehash: impl Fn(&T) -> u64) -> &mut T {
        self.insert_paced(hash, item, 0, |_| (), rehash)
    }

    /// Like [`Table::insert_unique`], for items that are expensive to rehash.
    ///
    /// Resizes are staggered, so that tables that fill at the same rate do not all rehash at once.
    /// A segment grows at a point in the last quarter of its capacity, derived from its prefix and
    /// the table's `number`. The only segment of table 0 grows when full. Before a resize, `warm`
    /// prefetches each item's key, so that the cache misses overlap.
    #[inline]
    pub(crate) fn insert_paced(
        &mut self,
        hash: u64,
        item: T,
        number: u16,
        warm: impl Fn(&T),
        rehash: impl Fn(&T) -> u64,
    ) -> &mut T {
        // Split at most once per insert, to bound latency. If all items land in one half, that half
        // may exceed its size limit.
        if self.is_due_to_grow(hash, number) {
            self.segment_of(hash).iter().for_each(warm);
            self.grow(hash, &rehash);
        }
        match &mut self.shape {
            Shape::One(items) => add(items, hash, item, rehash),
            Shape::Many(segments) => segments.add(hash, item, rehash),
        }
    }

    /// Removes and returns the item with this hash that `eq` accepts.
    #[inline]
    pub fn remove(
        &mut self,
        hash: u64,
        eq: impl FnMut(&T) -> bool,
        rehash: impl Fn(&T) -> u64,
    ) -> Option<T> {
        match &mut self.shape {
            Shape::One(items) => {
                let removed = take(items, hash, eq)?;
                shrink_if_sparse(items, &rehash);
                Some(removed)
            }
            Shape::Many(segments) => {
                let removed = segments.remove(hash, eq, &rehash)?;
                if let Some(items) = segments.take_only_segment() {
                    self.shape = Shape::One(items);
                }
                Some(removed)
            }
        }
    }

    /// Every item, unordered.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.tables().flat_map(HashTable::iter)
    }

    /// The items of the segments that are not those of another table, such as an earlier clone.
    pub(crate) fn not_shared_with<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a T> {
        let shared: BTreeSet<_> = other
            .tables()
            .map(|it| std::ptr::from_ref(it).addr())
            .collect();
        let own = self
            .tables()
            .filter(move |&it| !shared.contains(&std::ptr::from_ref(it).addr()));
        own.flat_map(HashTable::iter)
    }

    /// A random item, uniform to within 0.1%.
    pub fn random(&self, random: &mut dyn FnMut() -> u64) -> Option<&T> {
        match &self.shape {
            Shape::One(items) => random_of(items, random),
            Shape::Many(segments) => segments.random(random),
        }
    }

    /// The bytes allocated for the table, excluding the items' own allocations.
    pub fn allocated_bytes(&self) -> usize {
        let tables: usize = self.tables().map(HashTable::allocation_size).sum();
        match &self.shape {
            Shape::One(_) => tables,
            Shape::Many(segments) => tables + segments.own_bytes(),
        }
    }

    fn tables(&self) -> impl Iterator<Item = &HashTable<T>> {
        let (one, many) = match &self.shape {
            Shape::One(items) => (Some(items), None),
            Shape::Many(segments) => (None, Some(segments.tables())),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        if let Shape::Many(segments) = &mut self.shape {
            // Mutable access copies a shared segment.
            segments.tables_mut().for_each(|_| ());
        }
    }
}

impl<T, H: Hold<Item = T>> Default for Table<T, H> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T, H: Hold<Item = T>> IntoIterator for Table<T, H> {
    type Item = T;
    type IntoIter = IntoIter<T>;

    fn into_iter(self) -> IntoIter<T> {
        let (now, later) = match self.shape {
            Shape::One(items) => (items, Vec::new()),
            Shape::Many(segments) => (HashTable::new(), segments.into_tables()),
        };
        IntoIter {
            now: now.into_iter(),
            later: later.into_iter(),
        }
    }
}

/// An owning, unordered iterator over a table. It frees each segment once that is consumed.
pub struct IntoIter<T> {
    now: hashbrown::hash_table::IntoIter<T>,
    later: std::vec::IntoIter<HashTable<T>>,
}

impl<T> Iterator for IntoIter<T> {
    type Item = T;

    fn next(&mut self) -> Option<T> {
        loop {
            if let Some(item) = self.now.next() {
                return Some(item);
            }
            self.now = self.later.next()?.into_iter();
        }
    }
}

impl<T, H: Hold<Item = T>> fmt::Debug for Table<T, H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("len", &self.len()).finish()
    }
}

/// The hash used within a segment. `hashbrown` takes the bucket from the low bits and a tag from
/// the top seven. The items of a segment share their top bits, so the halves are swapped.
#[inline]
const fn inner_hash(hash: u64) -> u64 {
    hash.rotate_left(32)
}

/// Whether a full table has so many tombstones that it should be rehashed instead of grown.
#[inline]
fn is_worn<T>(items: &HashTable<T>) -> bool {
    // `hashbrown` rehashes in place only below half capacity. Above that, it would double a table
    // whose item count is constant.
    items.len() < room_in(items.num_buckets()) / 4 * 3
}

/// The capacity of a `hashbrown` table with this many buckets.
const fn room_in(slots: usize) -> usize {
    if slots < 8 { slots - 1 } else { slots / 8 * 7 }
}

/// Adds an item to a segment.
#[inline]
fn add<T>(items: &mut HashTable<T>, hash: u64, item: T, rehash: impl Fn(&T) -> u64) -> &mut T {
    if items.len() == items.capacity() && is_worn(items) {
        clean(items, &rehash);
    }
    items
        .insert_unique(inner_hash(hash), item, |item| inner_hash(rehash(item)))
        .into_mut()
}

/// Doubles the number of buckets.
fn double<T>(items: &mut HashTable<T>, rehash: &impl Fn(&T) -> u64) {
    let left = room_in(items.num_buckets()) - items.len();
    items.reserve(left + 1, |item| inner_hash(rehash(item)));
}

/// Rebuilds a table at the same size to remove its tombstones.
#[cold]
fn clean<T>(items: &mut HashTable<T>, rehash: &impl Fn(&T) -> u64) {
    let room = room_in(items.num_buckets());
    for item in std::mem::replace(items, HashTable::with_capacity(room)) {
        let hash = inner_hash(rehash(&item));
        items.insert_unique(hash, item, |item| inner_hash(rehash(item)));
    }
}

#[inline]
fn take<T>(items: &mut HashTable<T>, hash: u64, eq: impl FnMut(&T) -> bool) -> Option<T> {
    let found = items.find_entry(inner_hash(hash), eq).ok()?;
    Some(found.remove().0)
}

#[inline]
fn shrink_if_sparse<T>(items: &mut HashTable<T>, rehash: &impl Fn(&T) -> u64) {
    let slots = items.num_buckets();
    if slots > SLOTS_KEPT && items.len() < slots / SLOTS_PER_ITEM_MAX {
        // Leave capacity for twice the items, so that the next insert or removal does not resize.
        items.shrink_to(items.len() * 2, |item| inner_hash(rehash(item)));
    }
}

/// Picks a uniformly random item by rejection sampling of buckets.
fn random_of<'a, T>(items: &'a HashTable<T>, random: &mut dyn FnMut() -> u64) -> Option<&'a T> {
    if items.is_empty() {
        return None;
    }
    // At least one bucket in 16 is occupied, so this many attempts practically never all fail.
    const DRAWS_MAX: usize = 256;
    let drawn = (0..DRAWS_MAX).find_map(|_| {
        let slot = below(random(), items.num_buckets());
        items.get_bucket(slot)
    });
    drawn.or_else(|| items.iter().next())
}

/// Maps the low 32 bits of `random` to `0..bound`. `bound` must be below 2^32.
#[inline]
fn below(random: u64, bound: usize) -> usize {
    (((random & 0xffff_ffff) * bound as u64) >> 32) as usize
}

#[cfg(test)]
mod tests;
