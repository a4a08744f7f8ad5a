//! Ordering and formatting of stream ids.
//!
//! `StreamId` is defined in `part`. Ids are ordered by time, then by sequence number.

use std::fmt;

use holdfast_resp::DecimalText;
use smallvec::SmallVec;

use super::part::StreamId;

impl StreamId {
    /// The smallest id, which no entry has.
    pub const MIN: Self = Self { ms: 0, sequence: 0 };
    /// The largest id.
    pub const MAX: Self = Self {
        ms: u64::MAX,
        sequence: u64::MAX,
    };

    /// Its text, which is faster than [`fmt::Display`].
    #[must_use]
    pub fn text(self) -> SmallVec<u8, 40> {
        let (Ok(ms), Ok(sequence)) = (i64::try_from(self.ms), i64::try_from(self.sequence)) else {
            return self.to_string().into_bytes().into();
        };
        let mut text = SmallVec::from(DecimalText::new().format(ms));
        text.push(b'-');
        text.extend_from_slice_copy(DecimalText::new().format(sequence));
        text
    }

    /// The inverse of [`Self::text`]. Commands accept more forms.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let (ms, sequence) = str::from_utf8(text).ok()?.split_once('-')?;
        let (ms, sequence) = (ms.parse().ok()?, sequence.parse().ok()?);
        Some(Self { ms, sequence })
    }

    /// The id right after this one.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match (self.ms, self.sequence) {
            (u64::MAX, u64::MAX) => None,
            (ms, u64::MAX) => Some(Self {
                ms: ms.wrapping_add(1),
                sequence: 0,
            }),
            (ms, sequence) => Some(Self {
                ms,
                sequence: sequence.wrapping_add(1),
            }),
        }
    }

    /// The id right before this one.
    #[must_use]
    pub const fn previous(self) -> Option<Self> {
        match (self.ms, self.sequence) {
            (0, 0) => None,
            (ms, 0) => Some(Self {
                ms: ms.wrapping_sub(1),
                sequence: u64::MAX,
            }),
            (ms, sequence) => Some(Self {
                ms,
                sequence: sequence.wrapping_sub(1),
            }),
        }
    }
}

impl fmt::Display for StreamId {
    /// As clients see it: `1526919030474-55`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_and_previous_carry_and_stop_at_the_bounds() {
        let id = |ms, sequence| StreamId { ms, sequence };
        for (one, two) in [
            (id(0, 0), id(0, 1)),
            (id(5, 7), id(5, 8)),
            (id(5, u64::MAX), id(6, 0)),
        ] {
            assert_eq!(one.next(), Some(two), "{one}");
            assert_eq!(two.previous(), Some(one), "{two}");
        }
        assert_eq!(StreamId::MAX.next(), None);
        assert_eq!(StreamId::MIN.previous(), None);
        assert_eq!(id(5, 7).to_string(), "5-7");
    }
}
