//! The errors of `Listpack::check`.

/// A listpack validation error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListpackError {
    /// The size in the header differs from the actual size, or is out of range.
    #[error("a listpack has {found} bytes, but its header says {stated}")]
    Size {
        /// The value in the header.
        stated: usize,
        /// The actual size in bytes.
        found: usize,
    },
    /// An entry does not decode, overruns the block, or its back length is wrong.
    #[error("bad listpack entry at byte {at}")]
    Entry {
        /// Offset in the block.
        at: usize,
    },
    /// The end byte is not the last byte.
    #[error("a listpack ends at byte {at} of {size}")]
    End {
        /// Offset of the end byte.
        at: usize,
        /// Size of the block.
        size: usize,
    },
    /// The stated count is not the number of entries.
    #[error("a listpack has {found} elements, but its header says {stated}")]
    Count {
        /// The value in the header.
        stated: usize,
        /// How many entries there are.
        found: usize,
    },
}
