//! Parses bit offsets, and grows a string to include one.

use std::ops::RangeInclusive;

use crate::context::WriteContext;
use crate::error::CommandError;
use crate::keyspace::{Key, Keyspace, Mode};
use crate::number::parse_i64;

/// Parses a bit offset. The maximum string length limits it, even for reads. That limit is a
/// per-node setting, so replay ignores it.
pub(super) fn read(keyspace: &Keyspace, text: &[u8]) -> Result<u64, CommandError> {
    checked(keyspace, parse_i64(text))
}

/// Parses a bit offset, or `#index`, which counts fields of `bits` bits.
pub(super) fn read_counted(
    keyspace: &Keyspace,
    text: &[u8],
    bits: u32,
) -> Result<u64, CommandError> {
    match text.strip_prefix(b"#") {
        // As in Redis, the product wraps on overflow before the range check.
        Some(text) => checked(
            keyspace,
            parse_i64(text).map(|index| index.wrapping_mul(bits.into())),
        ),
        None => read(keyspace, text),
    }
}

fn checked(keyspace: &Keyspace, position: Option<i64>) -> Result<u64, CommandError> {
    let position = position.and_then(|position| u64::try_from(position).ok());
    let is_allowed = |position: &u64| {
        keyspace.mode() == Mode::Replay || position >> 3 < keyspace.string_bytes_max
    };
    position.filter(is_allowed).ok_or(CommandError::BitOffset)
}

/// Pads the string with zeros to include the `written` bits, then calls `edit`. The second argument
/// of `edit` is true if the string was created or extended.
pub(super) fn edit_with_room<R>(
    context: &mut WriteContext<'_>,
    key: Key<'_>,
    written: impl Iterator<Item = RangeInclusive<u64>> + Clone,
    edit: impl FnOnce(&mut [u8], bool) -> R,
) -> Result<R, CommandError> {
    let last_bit = written.clone().map(|bits| *bits.end()).max().unwrap_or(0);
    let bytes_min = usize::try_from(last_bit >> 3).map_err(|_| CommandError::BitOffset)? + 1;
    let byte_of = |bit: &u64| (bit >> 3) as usize;
    let ranges = written.map(|bits| byte_of(bits.start())..byte_of(bits.end()) + 1);
    context.edit_string(key, ranges, |bytes| {
        let grows = bytes.len() < bytes_min;
        if grows {
            bytes.resize(bytes_min, 0);
        }
        edit(bytes, grows)
    })
}
