//! One Bloom filter: an array of bits, some of which each item sets.
//!
//! The arithmetic matches `RedisBloom` (double hashing with 64-bit `MurmurHash2`, bit count not
//! rounded to a power of two), so dumps are interchangeable. The bits are stored in copy-on-write
//! pages.

use std::sync::Arc;

/// The maximum bit count: 512 MiB, like the longest string.
pub(super) const BITS_MAX: u64 = 1 << 32;
const PAGE_BYTES: usize = 64 << 10;
const PAGE_BITS: u64 = PAGE_BYTES as u64 * 8;

const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// How items are hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hashing {
    /// 32-bit hashes, used by filters from `RedisBloom` up to 1.1.0.
    Bits32,
    /// 64-bit hashes.
    Bits64,
}

/// The two hashes from which an item's bit positions are derived.
#[derive(Clone, Copy, Debug)]
pub(super) struct ItemHash {
    first: u64,
    step: u64,
}

impl ItemHash {
    pub(super) fn new(item: &[u8], hashing: Hashing) -> Self {
        match hashing {
            Hashing::Bits32 => {
                let first = murmur_32(item, 0x9747_b28c);
                Self {
                    first: first.into(),
                    step: murmur_32(item, first).into(),
                }
            }
            Hashing::Bits64 => {
                let first = murmur(item, 0xc6a4_a793_5bd1_e995);
                Self {
                    first,
                    step: murmur(item, first),
                }
            }
        }
    }
}

/// `MurmurHash64A`: Austin Appleby's, in the public domain.
fn murmur(bytes: &[u8], seed: u64) -> u64 {
    const MULTIPLIER: u64 = 0xc6a4_a793_5bd1_e995;
    const SHIFT: u32 = 47;
    let mut hash = seed ^ (bytes.len() as u64).wrapping_mul(MULTIPLIER);
    let (words, rest) = bytes.as_chunks::<8>();
    for word in words {
        let mut word = u64::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word ^= word >> SHIFT;
        hash = (hash ^ word.wrapping_mul(MULTIPLIER)).wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut word = [0; 8];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ hash >> SHIFT).wrapping_mul(MULTIPLIER);
    hash ^ hash >> SHIFT
}

/// `MurmurHash2`, also by Austin Appleby.
fn murmur_32(bytes: &[u8], seed: u32) -> u32 {
    const MULTIPLIER: u32 = 0x5bd1_e995;
    let mut hash = seed ^ bytes.len() as u32;
    let (words, rest) = bytes.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word ^= word >> 24;
        hash = hash.wrapping_mul(MULTIPLIER) ^ word.wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        let mut word = [0; 4];
        word[..rest.len()].copy_from_slice(rest);
        hash = (hash ^ u32::from_le_bytes(word)).wrapping_mul(MULTIPLIER);
    }
    hash = (hash ^ hash >> 13).wrapping_mul(MULTIPLIER);
    hash ^ hash >> 15
}

/// The parameters of a sub-filter.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Shape {
    /// The number of items that it is sized for.
    pub capacity: u64,
    /// The false positive rate at full capacity.
    pub error_rate: f64,
    /// How many bits each item sets.
    pub hashes: u64,
    /// Bits for each item.
    pub bits_per_item: f64,
    /// How many bits there are.
    pub bits: u64,
}

impl Shape {
    /// Sizes a filter. `None` if the arguments are invalid or it would be too large.
    pub fn new(capacity: u64, error_rate: f64) -> Option<Self> {
        if capacity == 0 || !(error_rate > 0.0 && error_rate < 1.0) {
            return None;
        }
        let bits_per_item = (error_rate.ln() / LN_2_SQUARED).abs();
        let bits = (capacity as f64 * bits_per_item).max(1.0);
        if bits > BITS_MAX as f64 {
            return None;
        }
        Some(Self {
            capacity,
            error_rate,
            hashes: hashes(bits_per_item),
            bits_per_item,
            bits: (bits as u64).next_multiple_of(64),
        })
    }

    /// Whether loaded parameters are consistent and within limits.
    pub fn is_sound(&self) -> bool {
        let is_rate = self.error_rate > 0.0 && self.error_rate < 1.0;
        is_rate
            && self.bits > 0
            && self.bits.is_multiple_of(8)
            && self.bits <= BITS_MAX
            && self.bits_per_item.is_finite()
            && self.hashes > 0
            && self.hashes == hashes(self.bits_per_item)
    }

    /// How many bytes the bits take.
    pub const fn bytes(&self) -> u64 {
        self.bits / 8
    }
}

/// The optimal number of hash functions.
fn hashes(bits_per_item: f64) -> u64 {
    (std::f64::consts::LN_2 * bits_per_item).ceil() as u64
}

#[derive(Clone, Debug)]
pub(super) struct Filter {
    shape: Shape,
    /// How many items were added.
    len: u64,
    pages: Vec<Arc<[u8]>>,
}

impl Filter {
    pub(super) fn new(shape: Shape) -> Self {
        let bytes = usize::try_from(shape.bytes()).expect("shapes are bounded");
        // Every page is allocated now, as it is after a restart, so that `maxmemory` counts it.
        let zeros = vec![0; bytes.min(PAGE_BYTES)];
        let starts = (0..bytes).step_by(PAGE_BYTES);
        let pages = starts
            .map(|start| Arc::from(&zeros[..PAGE_BYTES.min(bytes - start)]))
            .collect();
        Self {
            shape,
            len: 0,
            pages,
        }
    }

    /// Restores a filter with `len` items. `None` if `shape` is invalid or does not match `bits`.
    pub(super) fn from_bits(shape: Shape, len: u64, bits: &[u8]) -> Option<Self> {
        let fits = shape.is_sound() && bits.len() as u64 == shape.bytes();
        fits.then(|| Self {
            shape,
            len,
            pages: bits.chunks(PAGE_BYTES).map(Arc::from).collect(),
        })
    }

    pub(super) const fn shape(&self) -> &Shape {
        &self.shape
    }

    /// How many items were added.
    pub(super) const fn len(&self) -> u64 {
        self.len
    }

    /// Sets the item count from a dump header, which arrives before the bits.
    pub(super) const fn set_len(&mut self, len: u64) {
        self.len = len;
    }

    fn bits_of(&self, hash: ItemHash) -> impl Iterator<Item = (usize, usize, u8)> + use<> {
        let bits = self.shape.bits;
        (0..self.shape.hashes).map(move |nth| {
            let bit = hash.first.wrapping_add(nth.wrapping_mul(hash.step)) % bits;
            let byte = usize::try_from(bit % PAGE_BITS / 8).unwrap_or(0);
            let page = usize::try_from(bit / PAGE_BITS).unwrap_or(0);
            (page, byte, 1 << (bit % 8))
        })
    }

    /// Whether the item may be present. There are no false negatives.
    pub(super) fn contains(&self, hash: ItemHash) -> bool {
        self.bits_of(hash)
            .all(|(page, byte, mask)| self.pages[page][byte] & mask != 0)
    }

    /// Adds an item. Returns whether that changed anything.
    pub(super) fn add(&mut self, hash: ItemHash) -> bool {
        let mut is_new = false;
        for (page, byte, mask) in self.bits_of(hash) {
            if self.pages[page][byte] & mask == 0 {
                Arc::make_mut(&mut self.pages[page])[byte] |= mask;
                is_new = true;
            }
        }
        self.len += u64::from(is_new);
        is_new
    }

    /// The pages of the bit array, in order.
    pub(super) fn pages(&self) -> impl Iterator<Item = &[u8]> {
        self.pages.iter().map(|page| &page[..])
    }

    /// Reads up to `len_max` bytes of the bit array at a byte offset.
    pub(super) fn read(&self, from: u64, len_max: usize) -> Vec<u8> {
        let left = usize::try_from(self.shape.bytes().saturating_sub(from)).unwrap_or(usize::MAX);
        let mut bytes = Vec::with_capacity(left.min(len_max));
        let mut at = usize::try_from(from).unwrap_or(usize::MAX);
        while bytes.len() < len_max
            && let Some(page) = self.pages.get(at / PAGE_BYTES)
        {
            let piece = &page[(at % PAGE_BYTES).min(page.len())..];
            let piece = &piece[..piece.len().min(len_max - bytes.len())];
            if piece.is_empty() {
                break;
            }
            bytes.extend_from_slice(piece);
            at += piece.len();
        }
        bytes
    }

    /// Overwrites the bit array at a byte offset. Returns whether the bytes fit.
    pub(super) fn write(&mut self, from: u64, bytes: &[u8]) -> bool {
        let end = from.checked_add(bytes.len() as u64);
        if end.is_none_or(|end| end > self.shape.bytes()) {
            return false;
        }
        let (mut at, mut rest) = (usize::try_from(from).unwrap_or(usize::MAX), bytes);
        while !rest.is_empty() {
            let page = Arc::make_mut(&mut self.pages[at / PAGE_BYTES]);
            let room = &mut page[at % PAGE_BYTES..];
            let count = room.len().min(rest.len());
            room[..count].copy_from_slice(&rest[..count]);
            (at, rest) = (at + count, &rest[count..]);
        }
        true
    }

    /// The heap size in bytes. Pages that are shared count in full.
    pub(super) fn allocated_bytes(&self) -> usize {
        let pages: usize = self.pages.iter().map(|page| page.len()).sum();
        pages + self.pages.capacity() * size_of::<Arc<[u8]>>()
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub(super) fn weight(&self) -> usize {
        self.pages.len()
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        for page in &mut self.pages {
            Arc::make_mut(page);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(number: u32) -> ItemHash {
        ItemHash::new(&number.to_le_bytes(), Hashing::Bits64)
    }

    #[test]
    fn murmur_matches_the_reference_implementation() {
        // The expected values come from the reference implementation bundled with `RedisBloom`.
        for (text, want) in [
            (&b""[..], 0x1ab1_1ea5_a7b2_c56e_u64),
            (&b"a"[..], 0x4292_cee2_27b9_150a_u64),
            (&b"hello"[..], 0x5ba5_b8a5_9803_e699_u64),
            (&b"12345678"[..], 0x700b_ea34_3394_41c4_u64),
            (&b"hello world"[..], 0xbae8_fb35_317a_cde1_u64),
        ] {
            assert_eq!(murmur(text, 0xc6a4_a793_5bd1_e995), want, "{text:?}");
        }
    }

    #[test]
    fn bits_are_read_and_written_across_pages() {
        let shape = Shape::new(100_000, 0.001).expect("a filter");
        let mut filter = Filter::new(shape);
        assert!(shape.bytes() > 2 * PAGE_BYTES as u64 && filter.pages.len() > 2);
        for number in 0..1000_u32 {
            filter.add(hash(number));
        }
        let all = filter.read(0, usize::MAX / 2);
        assert_eq!(all.len() as u64, shape.bytes());
        assert_eq!(filter.read(65_000, 2000), all[65_000..67_000]);
        let mut copy = Filter::new(shape);
        for (number, piece) in all.chunks(50_001).enumerate() {
            assert!(copy.write(number as u64 * 50_001, piece));
        }
        assert!(!copy.write(shape.bytes(), b"x"));
        assert_eq!(copy.read(0, all.len()), all);
        let copy = Filter::from_bits(shape, 1000, &all).expect("its own bits");
        assert!(copy.contains(hash(999)));
        assert!(Filter::from_bits(shape, 1000, &all[1..]).is_none());
    }
}
