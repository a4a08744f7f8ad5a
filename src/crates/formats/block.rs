//! Growing and shrinking a boxed block of bytes with little slack.
//!
//! Used by `Listpack` and `Intset`, whose headers record the used length. They can therefore use a
//! `Box<[u8]>` (16 bytes) instead of a `Vec` (24), which matters with millions of small values.

/// The allocation size for a block of `bytes`.
///
/// Small blocks round up to a multiple of 16: most never grow, and the others grow in place within
/// the allocator's size class. Medium blocks use the size classes of mimalloc and jemalloc, four
/// per doubling, so the next few elements need no reallocation. Large blocks use eight steps per
/// doubling to waste less memory. A constant step would make growth quadratic.
#[inline]
#[must_use]
pub fn class_bytes(bytes: usize) -> usize {
    let steps_log = match bytes {
        0..=1024 => return bytes.checked_next_multiple_of(16).unwrap_or(bytes),
        1025..=4096 => 2,
        _ => 3,
    };
    bytes
        .saturating_sub(1)
        .checked_ilog2()
        .and_then(|log| 1usize.checked_shl(log.saturating_sub(steps_log)))
        .and_then(|step| bytes.checked_next_multiple_of(step))
        .unwrap_or(bytes)
}

/// A block of exactly `class_bytes(bytes.len())` that begins with `bytes`.
pub(crate) fn from_bytes(bytes: &[u8]) -> Box<[u8]> {
    let size = class_bytes(bytes.len());
    let mut block = Vec::with_capacity(size);
    block.extend_from_slice(bytes);
    block.resize(size, 0);
    block.into_boxed_slice()
}

/// Like `from_bytes`, but does not reallocate if the capacity already equals the size class.
pub(crate) fn from_vec(mut bytes: Vec<u8>) -> Box<[u8]> {
    let size = class_bytes(bytes.len());
    bytes.reserve_exact(size.saturating_sub(bytes.len()));
    bytes.resize(size, 0);
    bytes.into_boxed_slice()
}

/// Makes `block` large enough for `used` bytes, if it is not.
#[inline]
pub(crate) fn grow(block: &mut Box<[u8]>, used: usize) {
    if used > block.len() {
        reallocate(block, class_bytes(used));
    }
}

/// Shrinks `block` once it is half empty. The hysteresis keeps a value whose size fluctuates from
/// reallocating on every change.
#[inline]
pub(crate) fn shrink(block: &mut Box<[u8]>, used: usize) {
    if used <= block.len() / 2 && block.len() > 16 {
        reallocate(block, class_bytes(used));
    }
}

fn reallocate(block: &mut Box<[u8]>, size: usize) {
    let mut bytes = std::mem::take(block).into_vec();
    if size > bytes.len() {
        bytes.reserve_exact(size.saturating_sub(bytes.len()));
        bytes.resize(size, 0);
    } else {
        bytes.truncate(size);
    }
    *block = bytes.into_boxed_slice();
}
