//! HyperLogLog cardinality estimation. The value is a string in Redis's format, so clients can copy
//! it with GET and SET.
//!
//! The string has a header of [`HEADER_BYTES`] (`HYLL`, the encoding, three unused bytes, the
//! cached cardinality) and 16,384 registers. They are run-length encoded while that is short, then
//! take six bits each. The string is untrusted, and corruption is reported as an error.
//!
//! Files: `registers` has the unpacked registers and the estimator, `sparse` and `dense` the
//! encodings, and `murmur` the hash function.
//!
//! Source: the specification of the format and Ertl's estimator, as Redis 7.0 documents them.

mod dense;
mod murmur;
mod registers;
mod sparse;

pub use registers::{Registers, estimate_of};
pub use sparse::{Run, runs};

/// The size of the header.
pub const HEADER_BYTES: usize = 16;

/// How many registers there are.
pub const REGISTERS_COUNT: usize = 1 << INDEX_BITS;

/// Bits of a hash that choose the register; the others make its rank.
const INDEX_BITS: u32 = 14;
/// The largest rank: that of a hash whose other bits are all zero.
const RANK_MAX: usize = 64 - INDEX_BITS as usize + 1;
const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
/// The position of the cached cardinality, which is little-endian.
const COUNT: std::ops::Range<usize> = 8..16;
/// The flag in the last byte of the cached cardinality that marks it as stale.
const STALE: u8 = 0x80;

/// How the registers are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Six bits each.
    Dense,
    /// Run-length encoded.
    Sparse,
}

/// The string does not decode to exactly 16,384 registers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Corrupt;

/// An empty HyperLogLog.
pub fn empty() -> Vec<u8> {
    // With room for the first few elements.
    let mut bytes = Vec::with_capacity(2 * HEADER_BYTES);
    bytes.extend_from_slice(MAGIC);
    bytes.push(1);
    bytes.resize(HEADER_BYTES, 0);
    sparse::push_zeros(&mut bytes, REGISTERS_COUNT);
    bytes
}

/// The encoding, if the bytes look like a HyperLogLog.
pub fn encoding(bytes: &[u8]) -> Option<Encoding> {
    if bytes.len() < HEADER_BYTES || !bytes.starts_with(MAGIC) {
        return None;
    }
    match bytes.get(ENCODING_AT)? {
        0 if bytes.len() == dense::STRING_BYTES => Some(Encoding::Dense),
        1 => Some(Encoding::Sparse),
        _ => None,
    }
}

/// Adds an element, and returns whether a register changed. Converts a sparse string to dense if it
/// would exceed `sparse_bytes_max`, header included.
///
/// # Errors
/// The runs are corrupt; nothing was changed.
///
/// # Panics
/// If [`encoding`] returns `None`.
pub fn add(bytes: &mut Vec<u8>, element: &[u8], sparse_bytes_max: usize) -> Result<bool, Corrupt> {
    let hash = murmur::hash(element);
    let index = hash & (REGISTERS_COUNT as u64 - 1);
    // A sentinel bit bounds the count of trailing zeros.
    let rank = (hash >> INDEX_BITS | 1 << (64 - INDEX_BITS)).trailing_zeros() + 1;
    let index = usize::try_from(index).expect("an index has 14 bits");
    let rank = u8::try_from(rank).expect("a rank is at most 51");
    raise(bytes, index, rank, sparse_bytes_max)
}

/// Raises a register to a rank. Returns whether it was lower.
///
/// # Errors
/// The runs are corrupt; nothing was changed.
///
/// # Panics
/// If [`encoding`] returns `None`.
pub fn raise(
    bytes: &mut Vec<u8>,
    index: usize,
    rank: u8,
    sparse_bytes_max: usize,
) -> Result<bool, Corrupt> {
    if known_encoding(bytes) == Encoding::Dense {
        return Ok(dense::raise(&mut bytes[HEADER_BYTES..], index, rank));
    }
    match sparse::raise(bytes, index, rank, sparse_bytes_max)? {
        sparse::Raised::No => Ok(false),
        sparse::Raised::Yes => {
            mark_stale(bytes);
            Ok(true)
        }
        sparse::Raised::TooLong => {
            make_dense(bytes)?;
            Ok(dense::raise(&mut bytes[HEADER_BYTES..], index, rank))
        }
    }
}

/// Stores `registers` in the string. None of them may be lower than the stored register.
///
/// # Errors
/// The runs are corrupt; some registers may have been raised.
///
/// # Panics
/// If [`encoding`] returns `None`.
pub fn raise_all(
    bytes: &mut Vec<u8>,
    registers: &Registers,
    sparse_bytes_max: usize,
) -> Result<(), Corrupt> {
    for (index, &rank) in registers.all().iter().enumerate() {
        if known_encoding(bytes) == Encoding::Dense {
            bytes.truncate(HEADER_BYTES);
            dense::push_all(bytes, registers);
            return Ok(());
        }
        if rank > 0 {
            raise(bytes, index, rank, sparse_bytes_max)?;
        }
    }
    Ok(())
}

/// Converts the string to the dense encoding. Returns whether it was sparse.
///
/// # Errors
/// The runs are corrupt; nothing was changed.
///
/// # Panics
/// If [`encoding`] returns `None`.
pub fn make_dense(bytes: &mut Vec<u8>) -> Result<bool, Corrupt> {
    if known_encoding(bytes) == Encoding::Dense {
        return Ok(false);
    }
    let mut registers = Registers::default();
    registers.merge(bytes)?;
    bytes.truncate(HEADER_BYTES);
    bytes[ENCODING_AT] = 0;
    dense::push_all(bytes, &registers);
    Ok(true)
}

fn known_encoding(bytes: &[u8]) -> Encoding {
    encoding(bytes).expect("the caller has asked for the encoding")
}

/// The cached cardinality, unless it is stale.
pub fn last_count(bytes: &[u8]) -> Option<u64> {
    let count = bytes.get(COUNT)?;
    let is_stale = count.last()? & STALE != 0;
    (!is_stale).then(|| u64::from_le_bytes(count.try_into().expect("the range has eight bytes")))
}

/// The offset and the bytes to write in order to cache a cardinality.
pub fn count_bytes(count: u64) -> (usize, [u8; 8]) {
    (COUNT.start, count.to_le_bytes())
}

/// Marks the cached cardinality as stale.
///
/// # Panics
/// If there is no header.
pub fn mark_stale(bytes: &mut [u8]) {
    bytes[COUNT.end - 1] |= STALE;
}

#[cfg(test)]
mod tests;
