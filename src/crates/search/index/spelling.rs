//! The key of a dictionary. It orders like its bytes, but mostly without a call of `memcmp`.

use std::cmp::Ordering;

use super::Bytes;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Spelling(Bytes);

impl Spelling {
    pub(super) fn new(bytes: &[u8]) -> Self {
        Self(Bytes::from(bytes))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}

impl Ord for Spelling {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let head = |it: &Self| it.0.first_chunk().copied().map(u64::from_be_bytes);
        match (head(self), head(other)) {
            (Some(one), Some(two)) => one.cmp(&two).then_with(|| self.0.cmp(&other.0)),
            _ => self.0.iter().cmp(&other.0),
        }
    }
}

impl PartialOrd for Spelling {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_orders_like_its_bytes(
            start in vec(any::<u8>(), 0..12),
            ends in [vec(any::<u8>(), 0..12), vec(any::<u8>(), 0..12)],
        ) {
            let [one, other] = ends.map(|end| [&start[..], &end].concat());
            assert_eq!(Spelling::new(&one).cmp(&Spelling::new(&other)), one.cmp(&other));
        }
    }
}
