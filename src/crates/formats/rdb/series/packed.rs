//! Gorilla compression (Facebook, VLDB 2015): delta-of-delta timestamps and XORed values, with the
//! bit widths of RedisTimeSeries (`src/gorilla.c`).
//!
//! A timestamp is a unary width prefix, then the delta-of-delta. A single zero means no change. One
//! to five ones and a zero select 5, 8, 11, 15 or 32 bits. Six ones select 64 bits.
//!
//! A value is `0` if it is unchanged. Otherwise it is `1`, a window selector, and the XOR's bits
//! within that window. The selector is `0` for the previous window, or `1`, the number of leading
//! zeros (5 bits) and the width minus one (6 bits). The first sample is in the chunk header.

use super::SeriesSample;
use super::bits::{BitReader, BitWriter};

/// The delta-of-delta widths for prefixes of one to five ones.
const WIDTHS: [u32; 5] = [5, 8, 11, 15, 32];

/// The sizes of a window's leading-zeros and width fields.
const LEADING_BITS: u32 = 5;
const WIDTH_BITS: u32 = 6;
const LEADING_MAX: u32 = 31;

/// The range of meaningful bits in the XOR of two consecutive values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    /// The number of leading zeros.
    pub(super) leading: u32,
    /// The number of trailing zeros.
    pub(super) trailing: u32,
}

impl Window {
    /// The module's initial window, which has zero width.
    const NONE: Self = Self {
        leading: 32,
        trailing: 32,
    };

    fn of(difference: u64) -> Self {
        Self {
            leading: difference.leading_zeros().min(LEADING_MAX),
            trailing: difference.trailing_zeros(),
        }
    }

    const fn width(self) -> u32 {
        64_u32
            .saturating_sub(self.leading)
            .saturating_sub(self.trailing)
    }

    const fn holds(self, other: Self) -> bool {
        self.leading <= other.leading && self.trailing <= other.trailing
    }
}

/// The codec state: the previous sample, timestamp delta and XOR window.
#[derive(Clone, Copy, Debug)]
pub(super) struct State {
    pub(super) last: SeriesSample,
    pub(super) distance: i64,
    pub(super) window: Window,
}

impl State {
    pub(super) const fn new(first: SeriesSample) -> Self {
        Self {
            last: first,
            distance: 0,
            window: Window::NONE,
        }
    }

    /// Encodes a sample relative to the previous one.
    pub(super) fn write(&mut self, sample: SeriesSample, bits: &mut BitWriter) {
        let distance = sample.ms.wrapping_sub(self.last.ms).cast_signed();
        write_change(distance.wrapping_sub(self.distance), bits);
        self.distance = distance;
        let difference = sample.value.to_bits() ^ self.last.value.to_bits();
        self.write_difference(difference, bits);
        self.last = sample;
    }

    fn write_difference(&mut self, difference: u64, bits: &mut BitWriter) {
        if difference == 0 {
            return bits.push(0, 1);
        }
        bits.push(1, 1);
        let (old, new) = (self.window, Window::of(difference));
        let new_bits = new.width().saturating_add(LEADING_BITS + WIDTH_BITS);
        if old.holds(new) && old.width() < new_bits {
            bits.push(0, 1);
        } else {
            bits.push(1, 1);
            bits.push(new.leading.into(), LEADING_BITS);
            bits.push(new.width().saturating_sub(1).into(), WIDTH_BITS);
            self.window = new;
        }
        let shifted = difference.unbounded_shr(self.window.trailing);
        bits.push(shifted, self.window.width());
    }

    /// Decodes the next sample. `None` if it is malformed or its timestamp does not increase.
    pub(super) fn read(&mut self, bits: &mut BitReader<'_>) -> Option<SeriesSample> {
        self.distance = self.distance.wrapping_add(read_change(bits)?);
        let ms = self.last.ms.wrapping_add_signed(self.distance);
        if ms <= self.last.ms {
            return None;
        }
        let difference = self.read_difference(bits)?;
        let value = f64::from_bits(self.last.value.to_bits() ^ difference);
        self.last = SeriesSample { ms, value };
        Some(self.last)
    }

    fn read_difference(&mut self, bits: &mut BitReader<'_>) -> Option<u64> {
        if !bits.flag()? {
            return Some(0);
        }
        if bits.flag()? {
            let leading = u32::try_from(bits.take(LEADING_BITS)?).ok()?;
            let width = u32::try_from(bits.take(WIDTH_BITS)?).ok()?.checked_add(1)?;
            let trailing = 64_u32.checked_sub(leading)?.checked_sub(width)?;
            self.window = Window { leading, trailing };
        }
        let window = bits.take(self.window.width())?;
        Some(window.unbounded_shl(self.window.trailing))
    }
}

fn write_change(change: i64, bits: &mut BitWriter) {
    if change == 0 {
        return bits.push(0, 1);
    }
    for width in WIDTHS {
        bits.push(1, 1);
        if extended(change.cast_unsigned(), width) == change {
            bits.push(0, 1);
            return bits.push(change.cast_unsigned(), width);
        }
    }
    bits.push(1, 1);
    bits.push(change.cast_unsigned(), 64);
}

fn read_change(bits: &mut BitReader<'_>) -> Option<i64> {
    if !bits.flag()? {
        return Some(0);
    }
    for width in WIDTHS {
        if !bits.flag()? {
            return Some(extended(bits.take(width)?, width));
        }
    }
    Some(bits.take(64)?.cast_signed())
}

/// Sign-extends the lowest `width` bits.
const fn extended(bits: u64, width: u32) -> i64 {
    let unused = 64_u32.saturating_sub(width);
    bits.unbounded_shl(unused)
        .cast_signed()
        .unbounded_shr(unused)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected strings show the last written bit first.
    #[test]
    fn delta_of_delta_widths_match_the_module() {
        for (change, want) in [
            (0, "0"),
            (5, "0010101"),
            (-16, "1000001"),
            (16, "00010000011"),
            (-487, "110000110010111"),
        ] {
            let mut bits = BitWriter::default();
            write_change(change, &mut bits);
            let count = usize::try_from(bits.count()).expect("small");
            let bytes = bits.finish();
            let text: String = bytes
                .iter()
                .rev()
                .map(|byte| format!("{byte:08b}"))
                .collect();
            assert_eq!(&text[text.len() - count..], want, "{change}");
        }
    }
}
