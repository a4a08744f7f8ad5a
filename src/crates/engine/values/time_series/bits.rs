//! Sequential bit streams, most significant bit first.

#[derive(Clone, Debug, Default)]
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
        let mut left = count;
        while left > 0 {
            if self.used == 8 {
                self.bytes.push(0);
                self.used = 0;
            }
            let take = left.min(8 - self.used);
            let piece = (bits >> (left - take)) as u8 & (0xff >> (8 - take));
            if let Some(last) = self.bytes.last_mut() {
                *last |= piece << (8 - self.used - take);
            }
            self.used += take;
            left -= take;
        }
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
    at: usize,
}

impl<'a> BitReader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, at: 0 }
    }

    /// Reads `count` bits. `None` if fewer remain.
    pub(super) fn take(&mut self, count: u8) -> Option<u64> {
        let mut number = 0;
        let mut left = usize::from(count);
        while left > 0 {
            let byte = *self.bytes.get(self.at / 8)?;
            let used = self.at % 8;
            let take = left.min(8 - used);
            let piece = byte << used >> (8 - take);
            number = number << take | u64::from(piece);
            self.at += take;
            left -= take;
        }
        Some(number)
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
        let mut reader = BitReader::new(writer.bytes());
        for (bits, count) in pieces {
            assert_eq!(reader.take(count), Some(bits), "{count} bits");
        }
        assert_eq!(reader.take(9), None);
    }
}
