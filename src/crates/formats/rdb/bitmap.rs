//! Roaring bitmaps of Redis 8.12 (type 33).
//!
//! A bitmap is handed over like a module's value, because its string may be millions of times
//! larger. The payload is the RDB encoding: the length of that string, then the set bits in the
//! portable 64-bit format of Roaring.

use std::io::Read;

use roaring::RoaringTreemap;

use super::input::Input;
use super::module_values::module_id;
use super::output::{put_length, put_plain_string};
use super::part::Part;
use super::value::{Content, Receiver};
use crate::error::FormatError;

/// The id with which `Part::Module` carries a bitmap that fits into a string.
pub const BITMAP_ID: u64 = module_id(*b"rdb-roars", 0);
/// The id of a longer one.
pub const LONG_BITMAP_ID: u64 = module_id(*b"rdb-roars", 1);

const STRING_BYTES_MAX: u64 = 512 << 20;
/// Redis numbers bits with an `i64`.
const BITMAP_BYTES_MAX: u64 = i64::MAX.unsigned_abs() / 8;

/// The length of the string of a payload of [`BITMAP_ID`].
#[must_use]
pub fn bitmap_bytes(payload: &[u8]) -> Option<u64> {
    let mut input = Input::resume(payload, u64::try_from(payload.len()).ok(), 0);
    input.length().ok()
}

/// The string with the bits of a payload of [`BITMAP_ID`]. `None` if it is no such payload.
#[must_use]
pub fn bitmap_string(payload: &[u8]) -> Option<Vec<u8>> {
    let mut input = Input::resume(payload, u64::try_from(payload.len()).ok(), 0);
    let bytes = input.length().ok().filter(|it| *it <= STRING_BYTES_MAX)?;
    let bits = decode(&input.owned_string().ok()?, bytes)?;
    let mut string = vec![0; usize::try_from(bytes).ok()?];
    for (_, bits) in bits.bitmaps() {
        let mut bits = bits.iter();
        while let Some(run) = bits.next_range() {
            set_bits(&mut string, *run.start(), *run.end())?;
        }
    }
    Some(string)
}

/// Sets the bits from `first` through `last`. Bit 0 is the highest bit of the first byte.
fn set_bits(string: &mut [u8], first: u32, last: u32) -> Option<()> {
    let bytes = usize::try_from(first / 8).ok()?..=usize::try_from(last / 8).ok()?;
    let (head, tail) = (u8::MAX >> (first % 8), !(0x7f >> (last % 8)));
    match string.get_mut(bytes)? {
        [] => {}
        [only] => *only |= head & tail,
        [start, middle @ .., end] => {
            *start |= head;
            middle.fill(u8::MAX);
            *end |= tail;
        }
    }
    Some(())
}

pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<Content, FormatError> {
    let (bytes, bits) = (input.length()?, input.owned_string()?);
    decode(&bits, bytes).ok_or_else(|| input.corrupt(BAD_BITMAP))?;
    let mut payload = Vec::new();
    put_length(&mut payload, bytes);
    put_plain_string(&mut payload, &bits);
    let id = match bytes {
        ..=STRING_BYTES_MAX => BITMAP_ID,
        _ => LONG_BITMAP_ID,
    };
    let payload = &payload;
    receiver.part(input.position(), Part::Module { id, payload })?;
    Ok(Content::Some)
}

/// Corruption reason: an invalid bitmap. Redis rejects it without deep validation.
pub const BAD_BITMAP: &str = "a bad Roaring bitmap";

/// `None` unless `encoded` is one bitmap, whose bits lie within a length of `bytes`.
fn decode(mut encoded: &[u8], bytes: u64) -> Option<RoaringTreemap> {
    let bits = RoaringTreemap::deserialize_from(&mut encoded).ok()?;
    let fits = bytes <= BITMAP_BYTES_MAX && bits.max().is_none_or(|last| last / 8 < bytes);
    (fits && encoded.is_empty()).then_some(bits)
}
