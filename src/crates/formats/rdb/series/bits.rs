//! Bit streams, least significant bit first.

#[derive(Debug, Default)]
pub(super) struct BitWriter {
    bytes: Vec<u8>,
    /// Pending bits that do not fill a byte yet.
    rest: u128,
    rest_bits: u32,
}

impl BitWriter {
    /// Adds the lowest `count` bits of a number, the lowest of them first.
    pub(super) fn push(&mut self, bits: u64, count: u32) {
        let bits = u128::from(lowest(bits, count));
        self.rest |= bits.unbounded_shl(self.rest_bits);
        self.rest_bits = self.rest_bits.saturating_add(count);
        while let Some(left) = self.rest_bits.checked_sub(8) {
            self.bytes.extend(self.rest.to_le_bytes().first());
            self.rest >>= 8;
            self.rest_bits = left;
        }
    }

    /// How many bits there are.
    pub(super) fn count(&self) -> u64 {
        let whole = u64::try_from(self.bytes.len()).unwrap_or(u64::MAX);
        whole
            .saturating_mul(8)
            .saturating_add(self.rest_bits.into())
    }

    /// Returns the bytes, padding the last one with zero bits.
    pub(super) fn finish(mut self) -> Vec<u8> {
        if self.rest_bits > 0 {
            self.bytes.extend(self.rest.to_le_bytes().first());
        }
        self.bytes
    }
}

#[derive(Debug)]
pub(super) struct BitReader<'a> {
    bytes: &'a [u8],
    /// The offset of the next bit.
    at: u64,
}

impl<'a> BitReader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// How many bits were read.
    pub(super) const fn position(&self) -> u64 {
        self.at
    }

    /// Reads `count` bits, at most 64. `None` if too few remain.
    pub(super) fn take(&mut self, count: u32) -> Option<u64> {
        let unread = self.bytes.get(usize::try_from(self.at / 8).ok()?..)?;
        let mut window = [0; 16];
        for (to, from) in window.iter_mut().zip(unread) {
            *to = *from;
        }
        let used = u32::try_from(self.at % 8).ok()?;
        let there = u32::try_from(unread.len().min(window.len())).ok()?;
        if used.checked_add(count)? > there.checked_mul(8)? {
            return None;
        }
        self.at = self.at.checked_add(count.into())?;
        let shifted = u128::from_le_bytes(window).unbounded_shr(used);
        let (low, _) = shifted
            .to_le_bytes()
            .split_first_chunk()
            .map(|(low, rest)| (*low, rest))?;
        Some(lowest(u64::from_le_bytes(low), count))
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)? == 1)
    }
}

/// The lowest `count` bits of a number.
fn lowest(bits: u64, count: u32) -> u64 {
    bits & !u64::MAX.unbounded_shl(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bits_round_trip_at_every_width() {
        let mut writer = BitWriter::default();
        let mut state = 88_172_645_463_325_252_u64;
        let mut pieces = Vec::new();
        for _ in 0..2000 {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            let count = u32::try_from(state % 65).expect("small");
            let bits = state.rotate_left(9);
            writer.push(bits, count);
            pieces.push((lowest(bits, count), count));
        }
        let total: u64 = pieces.iter().map(|(_, count)| u64::from(*count)).sum();
        assert_eq!(writer.count(), total);
        let bytes = writer.finish();
        let mut reader = BitReader::new(&bytes);
        for (bits, count) in pieces {
            assert_eq!(reader.take(count), Some(bits), "{count} bits");
        }
        assert_eq!(reader.position(), total);
        assert_eq!(reader.take(8), None);
    }

    #[test]
    fn the_first_bit_is_the_lowest() {
        let mut writer = BitWriter::default();
        writer.push(1, 1);
        writer.push(0b10, 2);
        assert_eq!(writer.finish(), [0b101]);
    }
}
