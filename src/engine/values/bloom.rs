//! Bloom filters that grow: a row of filters, each larger and stricter than the one before, so that
//! all together keep the rate that was asked for.
//!
//! What always holds: an item that was added is found; the sum of the filters' rates is at most the
//! configured one; records and dumps are those of Redis's Bloom filters (`saved`).

mod filter;
mod saved;

use crate::value::{Collection, Value, ValueRef, own_allocations};
use filter::{Filter, ItemHash};
pub use filter::{Hashing, Shape};

/// Each further filter has this share of the rate of the one before.
const TIGHTENING: f64 = 0.5;

/// What a filter does when it is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Growth {
    /// It gets another filter of so many times the size.
    Times(u32),
    /// It takes no more.
    Never,
}

/// A Bloom filter.
#[derive(Clone, Debug)]
pub struct BloomFilter {
    filters: Vec<Filter>,
    growth: Growth,
    hashing: Hashing,
}

/// What became of an item that was to be added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// It was not there.
    New,
    /// It was there, or something that looks the same.
    Known,
    /// There is no room for it, and the filter does not grow.
    Full,
    /// The next filter would be too large.
    TooLarge,
}

impl BloomFilter {
    /// A filter for so many items at this rate; none if that is too large.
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

    /// Whether the item may be in it; if not, then it is not.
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

    /// For how many items there is room before it grows.
    pub fn capacity(&self) -> u64 {
        self.filters
            .iter()
            .fold(0, |sum, it| sum.saturating_add(it.shape().capacity))
    }

    /// How many filters it consists of.
    pub const fn filters_count(&self) -> usize {
        self.filters.len()
    }

    /// The bytes that Redis says of such a filter.
    pub fn stated_bytes(&self) -> u64 {
        const HEAD_BYTES: u64 = 32;
        const FILTER_BYTES: u64 = 64;
        let filters = self.filters.iter();
        HEAD_BYTES
            + filters
                .map(|it| FILTER_BYTES + it.shape().bytes())
                .sum::<u64>()
    }

    /// The bits of all filters, piece by piece, each filter's with its facts and its number of items.
    pub fn parts(&self) -> impl Iterator<Item = (&Shape, u64, impl Iterator<Item = &[u8]>)> {
        let filters = self.filters.iter();
        filters.map(|filter| (filter.shape(), filter.len(), filter.pages()))
    }

    /// The bytes of its allocations.
    pub fn allocated_bytes(&self) -> usize {
        let filters = self
            .filters
            .iter()
            .map(Filter::allocated_bytes)
            .sum::<usize>();
        size_of::<Self>() + self.filters.capacity() * size_of::<Filter>() + filters
    }

    /// How many allocations freeing it takes.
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

    /// A filter stays, whatever is in it.
    fn has_no_elements(_: &Self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
