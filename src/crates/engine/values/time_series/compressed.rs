//! Gorilla compression (Facebook, VLDB 2015): timestamps as delta-of-delta, and values as the XOR
//! with their predecessor.
//!
//! Timestamps strictly increase, and the encoding is lossless. The window of significant XOR bits
//! is reused or replaced, whichever takes fewer bits.

use super::Sample;
use super::bits::{BitReader, BitWriter};

/// The delta-of-delta encodings: prefix, prefix length and width. A larger value takes 64 bits.
const WIDTHS: [(u64, u8, u8); 3] = [(0b10, 2, 7), (0b110, 3, 12), (0b1110, 4, 20)];
const WIDE_MARK: (u64, u8) = (0b1111, 4);

/// The widths of a new window's two fields: its leading zero count and its length.
const LEADING_BITS: u8 = 5;
const LENGTH_BITS: u8 = 6;
const LEADING_MAX: u8 = (1 << LEADING_BITS) - 1;

/// What the next sample is relative to.
#[derive(Clone, Copy, Debug)]
struct State {
    last: Sample,
    distance: u64,
    window: Window,
}

/// The range of significant bits in the XOR of two values.
#[derive(Clone, Copy, Debug, Default)]
struct Window {
    leading: u8,
    /// 0 before the first window.
    len: u8,
}

impl Window {
    fn of(difference: u64) -> Self {
        let leading = (difference.leading_zeros() as u8).min(LEADING_MAX);
        Self {
            leading,
            len: 64 - leading - difference.trailing_zeros() as u8,
        }
    }

    const fn trailing(self) -> u8 {
        64 - self.leading - self.len
    }

    fn holds(self, other: Self) -> bool {
        self.len > 0 && self.leading <= other.leading && self.trailing() <= other.trailing()
    }
}

impl State {
    const fn new(first: Sample) -> Self {
        Self {
            last: first,
            distance: 0,
            window: Window { leading: 0, len: 0 },
        }
    }
}

/// Compressed samples; at least one.
#[derive(Clone, Debug)]
pub(super) struct Compressed {
    first: Sample,
    len: u32,
    state: State,
    bits: BitWriter,
}

impl Compressed {
    pub(super) const fn new(first: Sample) -> Self {
        Self {
            first,
            len: 1,
            state: State::new(first),
            bits: BitWriter::new(),
        }
    }

    /// Decodes the output of [`Self::bits`]. `None` unless it holds `len` samples with increasing
    /// timestamps.
    pub(super) fn from_bits(first: Sample, len: u32, bits: &[u8]) -> Option<Self> {
        // Each sample takes two bits at least.
        if len == 0 || usize::try_from(len).ok()? - 1 > bits.len().saturating_mul(4) {
            return None;
        }
        let mut reader = Reader {
            state: State::new(first),
            bits: BitReader::new(bits),
        };
        let mut samples = Self::new(first);
        for _ in 1..len {
            samples.push(reader.next()?);
        }
        (samples.bits.bytes() == bits).then_some(samples)
    }

    pub(super) const fn first(&self) -> Sample {
        self.first
    }

    pub(super) const fn last(&self) -> Sample {
        self.state.last
    }

    pub(super) const fn len(&self) -> u32 {
        self.len
    }

    pub(super) fn bits(&self) -> &[u8] {
        self.bits.bytes()
    }

    pub(super) const fn allocated_bytes(&self) -> usize {
        self.bits.allocated_bytes()
    }

    pub(super) fn shrink(&mut self) {
        self.bits.shrink();
    }

    /// Adds a sample that is later than the last one.
    pub(super) fn push(&mut self, sample: Sample) {
        assert!(
            sample.ms > self.state.last.ms,
            "a sample at {} behind one at {}",
            sample.ms,
            self.state.last.ms
        );
        self.push_time(sample.ms);
        self.push_value(sample.value);
        self.len += 1;
    }

    fn push_time(&mut self, ms: u64) {
        let distance = ms - self.state.last.ms;
        let change = distance.wrapping_sub(self.state.distance).cast_signed();
        if change == 0 {
            self.bits.push(0, 1);
        } else if let Some((mark, mark_bits, width)) = WIDTHS
            .into_iter()
            .find(|&(_, _, width)| (-(1 << (width - 1))..1 << (width - 1)).contains(&change))
        {
            self.bits.push(mark, mark_bits);
            self.bits.push(change.cast_unsigned(), width);
        } else {
            self.bits.push(WIDE_MARK.0, WIDE_MARK.1);
            self.bits.push(change.cast_unsigned(), 64);
        }
        self.state.distance = distance;
        self.state.last.ms = ms;
    }

    fn push_value(&mut self, value: f64) {
        let difference = value.to_bits() ^ self.state.last.value.to_bits();
        self.state.last.value = value;
        if difference == 0 {
            return self.bits.push(0, 1);
        }
        let (old, new) = (self.state.window, Window::of(difference));
        self.bits.push(1, 1);
        let is_kept = old.holds(new) && old.len <= new.len + LEADING_BITS + LENGTH_BITS;
        let window = if is_kept { old } else { new };
        self.bits.push(u64::from(!is_kept), 1);
        if !is_kept {
            self.bits.push(window.leading.into(), LEADING_BITS);
            self.bits.push(u64::from(window.len - 1), LENGTH_BITS);
        }
        self.bits.push(difference >> window.trailing(), window.len);
        self.state.window = window;
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Sample> + Clone {
        let reader = Reader {
            state: State::new(self.first),
            bits: BitReader::new(self.bits.bytes()),
        };
        let others = usize::try_from(self.len - 1).unwrap_or(usize::MAX);
        std::iter::once(self.first).chain(reader.take(others))
    }
}

/// Decodes the samples after the first.
#[derive(Clone, Debug)]
struct Reader<'a> {
    state: State,
    bits: BitReader<'a>,
}

impl Reader<'_> {
    fn change(&mut self) -> Option<i64> {
        if !self.bits.flag()? {
            return Some(0);
        }
        for (_, _, width) in WIDTHS {
            if !self.bits.flag()? {
                let bits = self.bits.take(width)?;
                // Sign-extend.
                return Some((bits << (64 - width)).cast_signed() >> (64 - width));
            }
        }
        Some(self.bits.take(64)?.cast_signed())
    }

    fn difference(&mut self) -> Option<u64> {
        if !self.bits.flag()? {
            return Some(0);
        }
        if self.bits.flag()? {
            let leading = self.bits.take(LEADING_BITS)? as u8;
            let len = self.bits.take(LENGTH_BITS)? as u8 + 1;
            if leading + len > 64 {
                return None;
            }
            self.state.window = Window { leading, len };
        }
        let window = self.state.window;
        if window.len == 0 {
            return None;
        }
        Some(self.bits.take(window.len)? << window.trailing())
    }
}

impl Iterator for Reader<'_> {
    type Item = Sample;

    fn next(&mut self) -> Option<Sample> {
        let change = self.change()?;
        let distance = self.state.distance.checked_add_signed(change)?;
        let ms = self.state.last.ms.checked_add(distance)?;
        if distance == 0 {
            return None;
        }
        let difference = self.difference()?;
        let value = f64::from_bits(self.state.last.value.to_bits() ^ difference);
        self.state.distance = distance;
        self.state.last = Sample { ms, value };
        Some(self.state.last)
    }
}
