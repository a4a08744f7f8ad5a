//! Readers and writers for Redis's data formats.
//!
//! The engine stores small values as a `Listpack` or an `Intset`, and uses `rdb` for snapshots,
//! DUMP and RESTORE. Input is untrusted: it never causes a panic, or an allocation sized by an
//! unchecked length.
//!
//! | module | job |
//! |---|---|
//! | `integer` | the canonical decimal form of an `i64` |
//! | `listpack` | a packed list of short strings and integers |
//! | `intset` | a packed, sorted set of integers |
//! | `lzf` | the compression of RDB strings |
//! | `rdb` | reads and writes RDB files and DUMP payloads |
//! | `aof` | reads and writes append-only files and their manifest |
//! | `error` | read errors |
//! | `crc64` | the checksum of RDB files and DUMP payloads |
#![cfg_attr(
    not(test),
    deny(
        clippy::indexing_slicing,
        clippy::as_conversions,
        clippy::arithmetic_side_effects
    )
)]

pub mod aof;
mod block;
mod crc64;
mod error;
mod integer;
mod intset;
mod listpack;
mod lzf;
pub mod rdb;
#[cfg(test)]
mod samples;

pub use block::class_bytes;
pub use crc64::{crc64, crc64_joined};
pub use error::FormatError;
pub use integer::{DecimalBuffer, decimal_len, parse_i64};
pub use intset::{Intset, IntsetError, IntsetRef};
pub use listpack::{
    Element, Iter as ListpackIter, LISTPACK_BYTES_MAX, Listpack, ListpackBuilder, ListpackError,
    ListpackRef, Position, Positions as ListpackPositions,
};
pub use lzf::{Compressor as LzfCompressor, LzfError, decompress as lzf_decompress};
