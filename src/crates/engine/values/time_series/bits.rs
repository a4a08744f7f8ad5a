//! Sequential bit streams, most significant bit first.

use std::ops::Range;

#[derive(Clone, Debug)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// The number of bits used in the last byte, or 8 if there is no byte.
    used: u8,
}

impl BitWriter {
    pub(super) const fn new() -> Self {
        Self {
            bytes: Vec::new(),
            used: 8,
        }
    }

    /// Adds the lowest `count` bits of a number, the highest of them first.
    pub(super) fn push(&mut self, bits: u64, count: u8) {
        if count == 0 {
            return;
        }
        let free = 8 - self.used;
        let aligned = bits << (64 - count);
        if let Some(last) = self.bytes.last_mut() {
            *last |= (aligned >> 56).unbounded_shr(self.used.into()) as u8;
        }
        let added = count.saturating_sub(free).div_ceil(8);
        self.bytes.extend(
            (aligned << free)
                .to_be_bytes()
                .into_iter()
                .take(added.into()),
        );
        self.used = self.used + count - 8 * added;
    }

    /// Adds a range of the bits of another stream.
    pub(super) fn extend_from(&mut self, other: &Self, range: Range<usize>) {
        let mut reader = BitReader::new(&other.bytes, range.start);
        let mut take = |count: usize| {
            reader
                .take(count as u8)
                .expect("the range is within the stream")
        };
        // Once the last byte is full, whole words need no shift here.
        let head = range.len().min((8 - self.used).into());
        self.push(take(head), head as u8);
        let (words, tail) = ((range.len() - head) / 64, (range.len() - head) % 64);
        self.bytes.reserve(8 * words + 8);
        (0..words).for_each(|_| self.bytes.extend_from_slice(&take(64).to_be_bytes()));
        self.push(take(tail), tail as u8);
    }

    /// The number of bits.
    pub(super) const fn len(&self) -> usize {
        self.bytes.len() * 8 + self.used as usize - 8
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) const fn allocated_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn shrink(&mut self) {
        self.bytes.shrink_to_fit();
    }
}

#[derive(Clone, Debug)]
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    /// The next bit.
    pub(super) at: usize,
}

impl<'a> BitReader<'a> {
    pub(super) const fn new(bytes: &'a [u8], at: usize) -> Self {
        Self { bytes, at }
    }

    /// Reads `count` bits. `None` if fewer remain.
    #[inline]
    pub(super) fn take(&mut self, count: u8) -> Option<u64> {
        let end = self.at + usize::from(count);
        if end > self.bytes.len() * 8 {
            return None;
        }
        let rest = &self.bytes[self.at / 8..];
        let window = rest
            .first_chunk()
            .copied()
            .unwrap_or_else(|| std::array::from_fn(|index| rest.get(index).copied().unwrap_or(0)));
        let aligned = (u128::from_be_bytes(window) << (self.at % 8) >> 64) as u64;
        self.at = end;
        Some(aligned.unbounded_shr(64 - u32::from(count)))
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)? == 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_round_trip_at_any_width() {
        let mut writer = BitWriter::new();
        let mut state = 88_172_645_463_325_252_u64;
        let mut pieces = Vec::new();
        for _ in 0..2000 {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            let count = (state % 65) as u8;
            let bits =
                state.rotate_left(9) & u64::MAX.checked_shr(64 - u32::from(count)).unwrap_or(0);
            writer.push(bits, count);
            pieces.push((bits, count));
        }
        let mut reader = BitReader::new(writer.bytes(), 0);
        for (bits, count) in pieces {
            assert_eq!(reader.take(count), Some(bits), "{count} bits");
        }
        assert_eq!(reader.take(9), None);
    }
}
