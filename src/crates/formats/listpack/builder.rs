//! `ListpackBuilder`: writes a new listpack from front to back.

use super::entry::{END, Encoded};
use super::{EMPTY_BYTES, Element, HEADER_BYTES, LISTPACK_BYTES_MAX, Listpack};
use crate::block;

/// A listpack that lacks its header and its end byte.
#[derive(Debug)]
pub struct ListpackBuilder {
    bytes: Vec<u8>,
    count: usize,
}

impl ListpackBuilder {
    /// Starts a listpack that will take about this many bytes.
    #[must_use]
    pub fn new(expected_bytes: usize) -> Self {
        let mut bytes = Vec::with_capacity(block::class_bytes(expected_bytes.max(EMPTY_BYTES)));
        bytes.resize(HEADER_BYTES, 0);
        Self { bytes, count: 0 }
    }

    /// Adds an element, stored as the kind that it is.
    #[inline(always)]
    pub fn push(&mut self, element: Element<'_>) {
        self.count = self.count.saturating_add(1);
        match element {
            Element::Integer(number) if let Ok(small @ 0..=127) = u8::try_from(number) => {
                self.bytes.extend_from_slice(&[small, 1]);
            }
            _ => Encoded::verbatim(element).append_to(&mut self.bytes),
        }
    }

    /// The listpack.
    ///
    /// # Panics
    /// If it exceeds `LISTPACK_BYTES_MAX`.
    #[must_use]
    pub fn finish(mut self) -> Listpack {
        self.bytes.push(END);
        let size = self.bytes.len();
        assert!(
            size <= LISTPACK_BYTES_MAX,
            "a listpack of {size} bytes passes its limit"
        );
        let block = block::from_vec(self.bytes);
        let mut listpack = Listpack { block };
        listpack.set_stored_size(size);
        listpack.recount(0, self.count);
        listpack
    }
}
