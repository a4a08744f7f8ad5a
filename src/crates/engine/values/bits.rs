//! Strings as arrays of bits. Bit 0 is the highest bit of the first byte, as in Redis.
//!
//! Used by the bitmap commands. Bits past the end of a string read as zero. Nothing here grows a
//! string: the caller must do that before writing.

mod overflow;

use std::ops::RangeInclusive;

use fearless_simd::{Level, dispatch};

pub use overflow::Overflow;

/// The bit at a position.
pub fn get(bytes: &[u8], position: u64) -> bool {
    byte_at(bytes, position >> 3) & mask_of(position) != 0
}

/// Sets the bit at a position inside the string. Returns its old value.
///
/// # Panics
/// If the position is past the end.
pub fn set(bytes: &mut [u8], position: u64, bit: bool) -> bool {
    let byte = usize::try_from(position >> 3)
        .ok()
        .and_then(|at| bytes.get_mut(at))
        .expect("the caller made room for the bit");
    let was = *byte & mask_of(position) != 0;
    if bit {
        *byte |= mask_of(position);
    } else {
        *byte &= !mask_of(position);
    }
    was
}

fn byte_at(bytes: &[u8], at: u64) -> u8 {
    usize::try_from(at)
        .ok()
        .and_then(|at| bytes.get(at).copied())
        .unwrap_or(0)
}

fn mask_of(position: u64) -> u8 {
    0x80 >> (position & 7)
}

/// How many bits are set in the whole string.
pub fn count(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks::<8>();
    let in_rest: u32 = rest.iter().map(|byte| byte.count_ones()).sum();
    u64::from(in_rest) + dispatch!(Level::new(), _ => count_in_words(words))
}

#[inline(always)] // So that it is compiled for each set of vector instructions.
fn count_in_words(words: &[[u8; 8]]) -> u64 {
    let mut count = 0;
    for word in words {
        count += u64::from(u64::from_ne_bytes(*word).count_ones());
    }
    count
}

fn word_of(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(bytes.try_into().expect("the caller cuts eight bytes"))
}

/// How many bits are set in a range of bits that lies inside the string.
pub fn count_between(bytes: &[u8], bits: &RangeInclusive<u64>) -> u64 {
    let (whole, outside) = cover(bytes, bits);
    count(whole)
        - outside
            .into_iter()
            .map(|byte| u64::from(byte.count_ones()))
            .sum::<u64>()
}

/// The bytes that contain a bit range, and the bits of the first and last byte that are outside it.
fn cover<'a>(bytes: &'a [u8], bits: &RangeInclusive<u64>) -> (&'a [u8], [u8; 2]) {
    let (first, last) = (*bits.start(), *bits.end());
    if first > last {
        return (&[], [0; 2]);
    }
    let index = |bit: u64| usize::try_from(bit >> 3).unwrap_or(usize::MAX);
    let whole = bytes.get(index(first)..=index(last)).unwrap_or_default();
    let before = !(0xff >> (first & 7));
    let behind = 0x7f >> (last & 7);
    (
        whole,
        [
            byte_at(bytes, first >> 3) & before,
            byte_at(bytes, last >> 3) & behind,
        ],
    )
}

/// The position of the first bit of this value in a range of bits that lies inside the string.
pub fn position(bytes: &[u8], bits: &RangeInclusive<u64>, bit: bool) -> Option<u64> {
    let (mut at, last) = (*bits.start(), *bits.end());
    while at <= last {
        let byte = byte_at(bytes, at >> 3);
        // Invert the byte when searching for 0, and clear the bits before the range.
        let wanted = if bit { byte } else { !byte } & (0xff >> (at & 7));
        if wanted != 0 {
            let found = (at & !7) + u64::from(wanted.leading_zeros());
            return (found <= last).then_some(found);
        }
        at = skip_words(bytes, (at & !7) + 8, bit);
    }
    None
}

/// Skips 64-bit words that do not contain `bit`. `from` must be byte-aligned.
fn skip_words(bytes: &[u8], from: u64, bit: bool) -> u64 {
    let barren = if bit { 0 } else { u64::MAX };
    let start = usize::try_from(from >> 3).unwrap_or(usize::MAX);
    let rest = bytes.get(start..).unwrap_or_default();
    let words = rest
        .as_chunks::<8>()
        .0
        .iter()
        .take_while(|&word| word_of(word) == barren)
        .count();
    from + words as u64 * 64
}

/// An integer type of BITFIELD, such as `i16` or `u7`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// Whether it is signed (two's complement).
    pub is_signed: bool,
    /// Its width: at most 64, and 63 without a sign, so that any value is an `i64`.
    pub bits: u32,
}

impl Field {
    /// Reads the field at a bit offset, most significant bit first.
    pub fn get(self, bytes: &[u8], position: u64) -> i64 {
        let raw = self.window(bytes, position) << (position & 7);
        let top = u64::try_from(raw >> 64).expect("the window is 72 bits at the top");
        let unused = 64 - self.bits;
        if self.is_signed {
            top.cast_signed() >> unused
        } else {
            (top >> unused).cast_signed()
        }
    }

    /// Writes the low bits of `value` at a bit offset.
    ///
    /// # Panics
    /// If the field does not lie inside the string.
    pub fn set(self, bytes: &mut [u8], position: u64, value: i64) {
        for at in 0..u64::from(self.bits) {
            let weight = u64::from(self.bits) - 1 - at;
            set(bytes, position + at, (value >> weight) & 1 != 0);
        }
    }

    /// The nine bytes that cover any field at this offset, in the high bits of the result.
    fn window(self, bytes: &[u8], position: u64) -> u128 {
        let first = position >> 3;
        (0..9).fold(0, |window, at| {
            let byte = byte_at(bytes, first.saturating_add(at));
            window | u128::from(byte) << (120 - 8 * at)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &[u8] = b"\x00\xff\x0f\xf0\x00\x00\x00\x00\x00\x00\x00\x00\x00\x01\xff\xff";

    fn bits(bytes: &[u8]) -> Vec<bool> {
        (0..bytes.len() as u64 * 8)
            .map(|at| get(bytes, at))
            .collect()
    }

    #[test]
    fn range_count_and_search_match_a_bitwise_scan() {
        let all = bits(TEXT);
        for start in 0..all.len() {
            for end in start..all.len() {
                let range = start as u64..=end as u64;
                let slow = all[start..=end].iter().filter(|&&bit| bit).count() as u64;
                assert_eq!(count_between(TEXT, &range), slow, "{range:?}");
                for bit in [false, true] {
                    let slow = all[start..=end].iter().position(|&found| found == bit);
                    let slow = slow.map(|at| (start + at) as u64);
                    assert_eq!(position(TEXT, &range, bit), slow, "{bit} in {range:?}");
                }
            }
        }
        assert_eq!(count(TEXT), 33);
    }

    #[test]
    fn bits_past_the_end_are_zero() {
        assert!(!get(b"\xff", 8));
        assert!(!get(b"\xff", u64::MAX));
        let field = Field {
            is_signed: false,
            bits: 16,
        };
        assert_eq!(field.get(b"\xff", 0), 0xff00);
        assert_eq!(field.get(b"\xff", 4), 0xf000);
        assert_eq!(field.get(b"", u64::MAX), 0);
    }

    #[test]
    fn fields_of_any_width_are_read_as_they_were_written() {
        for width in 1..=64 {
            for position in [0, 1, 7, 8, 13, 64] {
                for is_signed in [true, false] {
                    let field = Field {
                        is_signed,
                        bits: width,
                    };
                    if width == 64 && !is_signed {
                        continue;
                    }
                    for background in [0x00, 0xff] {
                        let mut bytes = vec![background; 17];
                        let before = bits(&bytes);
                        let value = 0x5a5a_1234_8765_f0f1_i64 >> (64 - width);
                        field.set(&mut bytes, position, value);
                        let unused = 64 - width;
                        let read = if is_signed {
                            value << unused >> unused
                        } else {
                            ((value.cast_unsigned() << unused) >> unused).cast_signed()
                        };
                        assert_eq!(field.get(&bytes, position), read, "{field:?} at {position}");
                        let inside = position..position + u64::from(width);
                        for (at, bit) in bits(&bytes).into_iter().enumerate() {
                            let is_inside = inside.contains(&(at as u64));
                            assert!(is_inside || bit == before[at], "bit {at} is not its own");
                        }
                    }
                }
            }
        }
    }
}
