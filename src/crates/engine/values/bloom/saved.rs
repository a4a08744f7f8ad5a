//! Serialization of Bloom filters: the `RedisBloom` RDB record, and BF.SCANDUMP chunks.
//!
//! Input is untrusted. An inconsistent header is rejected.

use holdfast_formats::rdb::{ModuleReader, ModuleWriter, module_id};

use super::filter::{Filter, Shape};
use super::{BloomFilter, Growth, Hashing};

/// The record version to write, as in `RedisBloom` since 2.2. Release 1.1.1 wrote 3, and 1.0.0
/// wrote 1.
const VERSION: u16 = 4;
/// The first record version with an options field.
const VERSION_OPTIONS: u16 = 2;
/// The expansion factor of records that do not store one.
const EARLY_GROWTH: u64 = 2;

/// Bits are not rounded up to a power of two.
const NOT_ROUNDED: u32 = 1;
/// Items are hashed to 64 bits.
const HASH_64: u32 = 4;
/// The filter does not grow.
const NO_SCALING: u32 = 8;

/// The maximum number of sub-filters in a dump. No filter grows beyond it: each sub-filter halves the
/// error rate, and the smallest positive `f64` is 2^-1074.
const FILTERS_MAX: u64 = 1075;

/// The size of a dump's fixed header, and of each sub-filter description after it.
const HEAD_BYTES: usize = 20;
const FILTER_BYTES: usize = 53;

impl BloomFilter {
    /// The module type's id and version, as Redis writes them.
    pub const MODULE_ID: u64 = module_id(*b"MBbloom--", VERSION);

    fn options(&self) -> u32 {
        let scaling = match self.growth {
            Growth::Times(_) => 0,
            Growth::Never => NO_SCALING,
        };
        let hashing = match self.hashing {
            Hashing::Bits32 => 0,
            Hashing::Bits64 => HASH_64,
        };
        NOT_ROUNDED | hashing | scaling
    }

    fn growth_number(&self) -> u32 {
        match self.growth {
            Growth::Times(times) => times,
            Growth::Never => 0,
        }
    }

    fn from_filters(filters: Vec<Filter>, options: u64, growth: u64) -> Option<Self> {
        let options = u32::try_from(options).ok()?;
        let is_known = options & !(NOT_ROUNDED | HASH_64 | NO_SCALING) == 0;
        let hashing = match options & HASH_64 {
            0 => Hashing::Bits32,
            _ => Hashing::Bits64,
        };
        let growth = match options & NO_SCALING {
            0 => Growth::Times(u32::try_from(growth).ok().filter(|&times| times > 0)?),
            _ => Growth::Never,
        };
        (is_known && !filters.is_empty()).then_some(Self {
            filters,
            growth,
            hashing,
        })
    }

    /// Encodes the filter as a `RedisBloom` RDB record.
    pub fn to_record(&self) -> Vec<u8> {
        let mut writer = ModuleWriter::default();
        writer.unsigned(self.items_count());
        writer.unsigned(self.filters.len() as u64);
        writer.unsigned(self.options().into());
        writer.unsigned(self.growth_number().into());
        for filter in &self.filters {
            let shape = filter.shape();
            writer.unsigned(shape.capacity);
            writer.double(shape.error_rate);
            writer.unsigned(shape.hashes);
            writer.double(shape.bits_per_item);
            writer.unsigned(shape.bits);
            // The log2 of the bit count, or 0 if that is not rounded to a power of two.
            writer.unsigned(0);
            writer.string(&filter.read(0, usize::MAX));
            writer.unsigned(filter.len());
        }
        writer.finish()
    }

    /// Decodes a `RedisBloom` RDB record. `None` if it is invalid or the version is unknown.
    pub fn from_record(version: u16, record: &[u8]) -> Option<Self> {
        if !(1..=VERSION).contains(&version) {
            return None;
        }
        let mut reader = ModuleReader::new(record);
        let len = reader.unsigned()?;
        let count = reader.unsigned()?;
        let options = match version {
            VERSION_OPTIONS.. => reader.unsigned()?,
            _ => 0,
        };
        let growth = match version {
            VERSION.. => reader.unsigned()?,
            _ => EARLY_GROWTH,
        };
        let mut filters = Vec::new();
        for _ in 0..count {
            let mut shape = Shape {
                capacity: reader.unsigned()?,
                error_rate: reader.double()?,
                hashes: reader.unsigned()?,
                bits_per_item: reader.double()?,
                bits: reader.unsigned()?,
            };
            shape.bits = bits_in_use(shape.bits, reader.unsigned()?)?;
            let bits = reader.string()?;
            filters.push(Filter::from_bits(shape, reader.unsigned()?, &bits)?);
        }
        reader.finish()?;
        let filter = Self::from_filters(filters, options, growth)?;
        (filter.items_count() == len).then_some(filter)
    }

    /// The first chunk of a dump: everything except the bit arrays.
    pub fn dump_head(&self) -> Vec<u8> {
        let mut head = Vec::with_capacity(HEAD_BYTES + FILTER_BYTES * self.filters.len());
        head.extend(self.items_count().to_le_bytes());
        head.extend(
            u32::try_from(self.filters.len())
                .unwrap_or(u32::MAX)
                .to_le_bytes(),
        );
        head.extend(self.options().to_le_bytes());
        head.extend(self.growth_number().to_le_bytes());
        for filter in &self.filters {
            let shape = filter.shape();
            head.extend(shape.bytes().to_le_bytes());
            head.extend(shape.bits.to_le_bytes());
            head.extend(filter.len().to_le_bytes());
            head.extend(shape.error_rate.to_le_bytes());
            head.extend(shape.bits_per_item.to_le_bytes());
            head.extend(
                u32::try_from(shape.hashes)
                    .unwrap_or(u32::MAX)
                    .to_le_bytes(),
            );
            head.extend(shape.capacity.to_le_bytes());
            head.push(0);
        }
        head
    }

    /// How many bytes [`Self::from_dump_head`] may allocate for this chunk.
    pub fn bytes_of_dump_head(head: &[u8]) -> u64 {
        let rest = head.get(HEAD_BYTES..).unwrap_or_default();
        let filters = rest.as_chunks::<FILTER_BYTES>().0.iter();
        filters
            .map_while(|it| Some(read_filter(it)?.0.bytes()))
            .sum()
    }

    /// Creates a zeroed filter from the first chunk of a dump. `None` if the chunk is invalid.
    pub fn from_dump_head(head: &[u8]) -> Option<Self> {
        let (start, mut rest) = head.split_first_chunk::<HEAD_BYTES>()?;
        let mut start = Bytes(start);
        let (len, count) = (start.u64()?, start.u32()?);
        let (options, growth) = (start.u32()?, start.u32()?);
        if u64::from(count) > FILTERS_MAX {
            return None;
        }
        let (mut filters, mut total) = (Vec::new(), 0_u64);
        for _ in 0..count {
            let (one, behind) = rest.split_first_chunk::<FILTER_BYTES>()?;
            let (shape, filter_len) = read_filter(one)?;
            total = total.checked_add(shape.bits)?;
            if total > 2 * super::filter::BITS_MAX {
                return None;
            }
            let mut filter = Filter::new(shape);
            filter.set_len(filter_len);
            filters.push(filter);
            rest = behind;
        }
        let filter = Self::from_filters(filters, options.into(), growth.into())?;
        (rest.is_empty() && filter.items_count() == len).then_some(filter)
    }

    /// Maps a byte offset in the concatenated bit arrays to a sub-filter and an offset in it.
    fn place(&self, mut position: u64) -> Option<(usize, u64)> {
        for (number, filter) in self.filters.iter().enumerate() {
            if position < filter.shape().bytes() {
                return Some((number, position));
            }
            position -= filter.shape().bytes();
        }
        None
    }

    /// Reads up to `len_max` bytes of the bit arrays at a byte offset. `None` at the end.
    pub fn dump_bits(&self, position: u64, len_max: usize) -> Option<Vec<u8>> {
        let (number, from) = self.place(position)?;
        Some(self.filters.get(number)?.read(from, len_max))
    }

    /// Overwrites the bit arrays at a byte offset. Returns whether the bytes fit one sub-filter.
    pub fn load_bits(&mut self, position: u64, bytes: &[u8]) -> bool {
        let place = self.place(position);
        place.is_some_and(|(number, from)| self.filters[number].write(from, bytes))
    }
}

fn read_filter(bytes: &[u8]) -> Option<(Shape, u64)> {
    let mut bytes = Bytes(bytes);
    let (size, bits, len) = (bytes.u64()?, bytes.u64()?, bytes.u64()?);
    let error_rate = f64::from_bits(bytes.u64()?);
    let bits_per_item = f64::from_bits(bytes.u64()?);
    let hashes = bytes.u32()?.into();
    let capacity = bytes.u64()?;
    let [logarithm] = *bytes.0 else {
        return None;
    };
    let shape = Shape {
        capacity,
        error_rate,
        hashes,
        bits_per_item,
        bits: bits_in_use(bits, logarithm.into())?,
    };
    let is_sound = shape.is_sound() && shape.bytes() == size;
    is_sound.then_some((shape, len))
}

/// The effective bit count. Filters from before `RedisBloom` 2.2 round it to a power of two. Their
/// stored logarithm takes precedence, and the count may be missing.
fn bits_in_use(bits: u64, logarithm: u64) -> Option<u64> {
    match u32::try_from(logarithm).ok()? {
        0 => Some(bits),
        logarithm => 1_u64.checked_shl(logarithm),
    }
}

/// A reader of little-endian integers.
struct Bytes<'a>(&'a [u8]);

impl Bytes<'_> {
    fn u64(&mut self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*number))
    }

    fn u32(&mut self) -> Option<u32> {
        let (number, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_le_bytes(*number))
    }
}
