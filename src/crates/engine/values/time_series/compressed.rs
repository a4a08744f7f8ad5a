//! Gorilla compression (Facebook, VLDB 2015): timestamps as delta-of-delta, and values as the XOR
//! with their predecessor.
//!
//! Timestamps strictly increase, and the encoding is lossless. The window of significant XOR bits
//! is reused or replaced, whichever takes fewer bits.
//!
//! The bits depend only on the samples. Marks, which are never stored, let reads and edits start near their time.

use std::ops::RangeInclusive;

use super::Sample;
use super::bits::{BitReader, BitWriter};

/// The delta-of-delta encodings: prefix, prefix length and width. A larger value takes 64 bits.
const WIDTHS: [(u64, u8, u8); 3] = [(0b10, 2, 7), (0b110, 3, 12), (0b1110, 4, 20)];
const WIDE_MARK: (u64, u8) = (0b1111, 4);

/// The widths of a new window's two fields: its leading zero count and its length.
const LEADING_BITS: u8 = 5;
const LENGTH_BITS: u8 = 6;
const LEADING_MAX: u8 = (1 << LEADING_BITS) - 1;
/// The distance between two marks. They add about 8 % to the size.
const MARK_BITS: usize = 8 * 512;

/// What the next sample is relative to.
#[derive(Clone, Copy, Debug)]
struct State {
    last: Sample,
    distance: u64,
    window: Window,
}

/// The range of significant bits in the XOR of two values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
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

/// A place between two samples, from which decoding can start.
#[derive(Clone, Copy, Debug)]
struct Mark {
    state: State,
    /// The number of samples and of bits before it.
    len: u32,
    at: u32,
}

/// Compressed samples; at least one.
#[derive(Clone, Debug)]
pub(super) struct Compressed {
    first: Sample,
    len: u32,
    state: State,
    bits: BitWriter,
    marks: Vec<Mark>,
}

impl Compressed {
    pub(super) const fn new(first: Sample) -> Self {
        Self {
            first,
            len: 1,
            state: State::new(first),
            bits: BitWriter::new(),
            marks: Vec::new(),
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
            bits: BitReader::new(bits, 0),
            left: len - 1,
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
        self.bits.allocated_bytes() + self.marks.capacity() * size_of::<Mark>()
    }

    pub(super) fn shrink(&mut self) {
        self.bits.shrink();
        self.marks.shrink_to_fit();
    }

    /// Adds a sample that is later than the last one.
    pub(super) fn push(&mut self, sample: Sample) {
        assert!(
            sample.ms > self.state.last.ms,
            "a sample at {} behind one at {}",
            sample.ms,
            self.state.last.ms
        );
        if self.bits.len() >= self.marks.last().map_or(0, |it| it.at as usize) + MARK_BITS
            && let Ok(at) = u32::try_from(self.bits.len())
        {
            self.marks.push(Mark {
                state: self.state,
                len: self.len,
                at,
            });
        }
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

    /// The samples from a time on.
    pub(super) fn iter_from(&self, ms: u64) -> impl Iterator<Item = Sample> + Clone {
        let first = (self.first.ms >= ms).then_some(self.first);
        first.into_iter().chain(self.reader_at(ms))
    }

    /// The times at which [`Self::iter_from`] starts without skipping a sample, ascending.
    pub(super) fn marked_times(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.marks.iter().map(|it| it.state.last.ms + 1)
    }

    /// A reader that is behind the first sample and all others before a time.
    fn reader_at(&self, ms: u64) -> Reader<'_> {
        let start = Mark {
            state: State::new(self.first),
            len: 1,
            at: 0,
        };
        let before = &self.marks[..self.marks.partition_point(|it| it.state.last.ms < ms)];
        let mark = before.last().unwrap_or(&start);
        let mut reader = Reader {
            state: mark.state,
            bits: BitReader::new(self.bits.bytes(), mark.at as usize),
            left: self.len - mark.len,
        };
        let mut ahead = reader.clone();
        while ahead.next().is_some_and(|it| it.ms < ms) {
            reader = ahead.clone();
        }
        reader
    }

    /// A copy in which `new` stands for the samples at these times. `None` if it would be empty.
    ///
    /// The bits before the change are copied. So are those after it, once the encoder is in the same state again.
    pub(super) fn spliced(&self, times: &RangeInclusive<u64>, new: Option<Sample>) -> Option<Self> {
        let mut reader = self.reader_at(*times.start());
        let mut copy = (self.first.ms < *times.start()).then(|| self.before(&reader));
        for sample in new
            .into_iter()
            .chain((self.first.ms > *times.end()).then_some(self.first))
        {
            Self::push_to(&mut copy, sample);
        }
        while let Some(sample) = reader.find(|it| it.ms > *times.end()) {
            let copy = Self::push_to(&mut copy, sample);
            let [one, other] = [copy.state, reader.state].map(|it| (it.distance, it.window));
            if one == other {
                copy.append_rest(self, &reader);
                break;
            }
        }
        copy
    }

    fn push_to(samples: &mut Option<Self>, sample: Sample) -> &mut Self {
        if let Some(samples) = samples {
            samples.push(sample);
        }
        samples.get_or_insert(Self::new(sample))
    }

    /// The samples that a reader has passed.
    fn before(&self, reader: &Reader<'_>) -> Self {
        let mut bits = BitWriter::new();
        bits.extend_from(&self.bits, 0..reader.bits.at);
        let marks = self.marks.iter().copied();
        Self {
            first: self.first,
            len: self.len - reader.left,
            state: reader.state,
            bits,
            marks: marks
                .take_while(|it| (it.at as usize) < reader.bits.at)
                .collect(),
        }
    }

    /// Adds what a reader of `other` has left. It must be in the state of this encoder.
    fn append_rest(&mut self, other: &Self, reader: &Reader<'_>) {
        let (from, to) = (reader.bits.at, self.bits.len());
        self.len += reader.left;
        self.state = other.state;
        self.bits.extend_from(&other.bits, from..other.bits.len());
        self.marks.extend(other.marks.iter().filter_map(|mark| {
            Some(Mark {
                state: mark.state,
                at: u32::try_from((mark.at as usize).checked_sub(from)? + to).ok()?,
                len: self.len - (other.len - mark.len),
            })
        }));
        self.marks
            .dedup_by(|next, kept| ((next.at - kept.at) as usize) < MARK_BITS / 2);
    }
}

/// Decodes the samples after the first.
#[derive(Clone, Debug)]
struct Reader<'a> {
    state: State,
    bits: BitReader<'a>,
    /// The number of samples that follow.
    left: u32,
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
        self.left = self.left.checked_sub(1)?;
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn an_edit_gives_the_bits_of_a_new_encoding_and_keeps_the_marks_right() {
        let mut state = 7_u64;
        let mut below = move |bound: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            (state >> 20) % bound
        };
        let encode = |model: &BTreeMap<u64, f64>| {
            let mut samples = None;
            for (&ms, &value) in model {
                Compressed::push_to(&mut samples, Sample { ms, value });
            }
            samples.unwrap()
        };
        for divisor in [1.0, 10.0] {
            let mut model =
                BTreeMap::from_iter((5..800).map(|it| (it * 10, below(999) as f64 / divisor)));
            let mut samples = encode(&model);
            for _ in 0..1000 {
                let from = [below(8200), below(80)][usize::from(below(9) == 0)];
                let new = (below(3) > 0).then(|| Sample {
                    ms: from,
                    value: below(999) as f64 / divisor,
                });
                let times = from..=from + new.map_or(below(30), |_| 0);
                model.retain(|ms, _| !times.contains(ms));
                model.extend(new.map(|it| (it.ms, it.value)));
                samples = samples.spliced(&times, new).unwrap();
                let want = encode(&model);
                assert_eq!(
                    (samples.bits(), samples.len(), samples.last()),
                    (want.bits(), want.len(), want.last())
                );
                let marks_max = 1 + 2 * samples.bits.len() / MARK_BITS;
                assert!((1..=marks_max).contains(&samples.marks.len()));
                let from = below(8200);
                let read = samples.iter_from(from).map(|it| (it.ms, it.value));
                assert!(read.eq(model.range(from..).map(|it| (*it.0, *it.1))));
            }
        }
    }
}
