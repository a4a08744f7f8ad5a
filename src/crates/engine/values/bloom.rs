//! Scalable Bloom filters: a chain of sub-filters with growing capacity and falling error rate.
//!
//! There are no false negatives, and the sub-filters' error rates add up to at most the configured
//! rate. Records and dumps use the formats of `RedisBloom` (see `saved`).

mod filter;
mod saved;

use crate::value::{Collection, Value, ValueRef, own_allocations};
use filter::{Filter, ItemHash};
pub use filter::{Hashing, Shape};

/// The ratio of a sub-filter's error rate to that of its predecessor.
const TIGHTENING: f64 = 0.5;

/// What a filter does when it is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It adds a sub-filter with this multiple of the last one's capacity.
    Times(u32),
    /// It rejects new items.
    Never,
}

/// A Bloom filter.
#[derive(Clone, Debug)]
pub struct BloomFilter {
    filters: Vec<Filter>,
    growth: Growth,
    hashing: Hashing,
}

/// The result of adding an item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// The item was added.
    New,
    /// The item was already present, or is a false positive.
    Known,
    /// There is no room for it, and the filter does not grow.
    Full,
    /// The next filter would be too large.
    TooLarge,
}

impl BloomFilter {
    /// Creates an empty filter. `None` if the parameters are invalid or it would be too large.
    pub fn new(capacity: u64, error_rate: f64, growth: Growth) -> Option<Self> {
        let rate = match growth {
            Growth::Times(_) => error_rate * TIGHTENING,
            Growth::Never => error_rate,
        };
        let shape = Shape::new(capacity, rate)?;
        Some(Self {
            filters: vec![Filter::new(shape)],
            growth,
            hashing: Hashing::Bits64,
        })
    }

    /// Whether the item may be present. There are no false negatives.
    pub fn contains(&self, item: &[u8]) -> bool {
        self.has_hash(ItemHash::new(item, self.hashing))
    }

    fn has_hash(&self, hash: ItemHash) -> bool {
        self.filters.iter().rev().any(|it| it.contains(hash))
    }

    /// Adds an item.
    pub fn add(&mut self, item: &[u8]) -> Added {
        let hash = ItemHash::new(item, self.hashing);
        if self.has_hash(hash) {
            return Added::Known;
        }
        let last = self.filters.last().expect("there is always one");
        if last.len() >= last.shape().capacity {
            let Growth::Times(times) = self.growth else {
                return Added::Full;
            };
            let capacity = last.shape().capacity.saturating_mul(times.into());
            let Some(shape) = Shape::new(capacity, last.shape().error_rate * TIGHTENING) else {
                return Added::TooLarge;
            };
            self.filters.push(Filter::new(shape));
        }
        let last = self.filters.last_mut().expect("there is always one");
        if last.add(hash) {
            Added::New
        } else {
            Added::Known
        }
    }

    /// How it grows.
    pub const fn growth(&self) -> Growth {
        self.growth
    }

    /// How its items are hashed.
    pub const fn hashing(&self) -> Hashing {
        self.hashing
    }

    /// How many items were added.
    pub fn items_count(&self) -> u64 {
        self.filters
            .iter()
            .fold(0, |sum, filter| sum.saturating_add(filter.len()))
    }

    /// The total capacity of the sub-filters.
    pub fn capacity(&self) -> u64 {
        self.filters
            .iter()
            .fold(0, |sum, it| sum.saturating_add(it.shape().capacity))
    }

    /// The number of sub-filters.
    pub const fn filters_count(&self) -> usize {
        self.filters.len()
    }

    /// The size that Redis reports for such a filter.
    pub fn stated_bytes(&self) -> u64 {
        const HEAD_BYTES: u64 = 32;
        const FILTER_BYTES: u64 = 64;
        let filters = self.filters.iter();
        HEAD_BYTES
            + filters
                .map(|it| FILTER_BYTES + it.shape().bytes())
                .sum::<u64>()
    }

    /// The parameters, item count and bit array pages of each sub-filter.
    pub fn parts(&self) -> impl Iterator<Item = (&Shape, u64, impl Iterator<Item = &[u8]>)> {
        let filters = self.filters.iter();
        filters.map(|filter| (filter.shape(), filter.len(), filter.pages()))
    }

    /// The heap size in bytes.
    pub fn allocated_bytes(&self) -> usize {
        let filters = self
            .filters
            .iter()
            .map(Filter::allocated_bytes)
            .sum::<usize>();
        size_of::<Self>() + self.filters.capacity() * size_of::<Filter>() + filters
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub fn weight(&self) -> usize {
        self.filters.iter().map(Filter::weight).sum()
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        self.filters.iter_mut().for_each(Filter::unshare);
    }
}

impl Collection for BloomFilter {
    fn empty() -> Self {
        let smallest = Self::new(1, 0.01, Growth::Never);
        smallest.expect("one item is not too many")
    }

    own_allocations!(Bloom);

    fn into_value(self) -> Value {
        Value::Bloom(Box::new(self))
    }

    /// An empty filter keeps its key.
    fn has_no_elements(_: &Self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
