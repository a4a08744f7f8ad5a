//! The seeded source of all random choices in a simulation.

/// A small generator; equal seeds give equal numbers.
#[derive(Clone, Debug)]
pub(crate) struct Chance(u64);

impl Chance {
    /// Creates a generator from a seed.
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// A generator of its own for a part of a run, so that no other part changes its numbers.
    pub(crate) fn named(seed: u64, name: &str) -> Self {
        Self(Self(seed).number() ^ u64::from(crc32fast::hash(name.as_bytes()))).fork()
    }

    /// Derives a generator that is unaffected by later draws from this one.
    pub(crate) fn fork(&mut self) -> Self {
        Self(self.number())
    }

    /// A random `u64`.
    pub(crate) fn number(&mut self) -> u64 {
        // A step of splitmix64, published by Steele, Lea and Flood.
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number below `limit`, which is at least 1.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        self.number() % limit.max(1)
    }

    /// A number from `first` to `last`.
    pub(crate) fn between(&mut self, first: u64, last: u64) -> u64 {
        first + self.below(last.saturating_sub(first) + 1)
    }

    /// True with the given probability.
    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// A random element, or `None` if the slice is empty.
    pub(crate) fn one_of<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        let index = usize::try_from(self.below(all.len() as u64)).unwrap_or(0);
        all.get(index).copied()
    }

    /// A random element of a table, which is not empty.
    pub(crate) fn any<T: Copy>(&mut self, all: &[T]) -> T {
        self.one_of(all).expect("no table is empty")
    }

    /// Shuffles the slice.
    pub(crate) fn shuffle<T>(&mut self, all: &mut [T]) {
        for last in (1..all.len()).rev() {
            let other = usize::try_from(self.below(last as u64 + 1)).unwrap_or(0);
            all.swap(last, other);
        }
    }
}
