//! The bytes of a JSON string or member name. They are always UTF-8.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use crate::relocate::{Mover, Reallocate};

/// What fits beside the length and the discriminant in 16 bytes.
const INLINE_BYTES_MAX: usize = 14;
/// The reference counts and the vector's header.
const SHARED_BYTES: usize = 40;

/// A string that is cheap to clone. It compares by its bytes.
#[derive(Clone, Debug)]
pub(crate) enum Text {
    Inline {
        len: u8,
        bytes: [u8; INLINE_BYTES_MAX],
    },
    Shared(Arc<Vec<u8>>),
}

impl Text {
    pub(crate) fn new(text: &[u8]) -> Self {
        let mut bytes = [0; INLINE_BYTES_MAX];
        match (bytes.get_mut(..text.len()), u8::try_from(text.len())) {
            (Some(start), Ok(len)) => {
                start.copy_from_slice(text);
                Self::Inline { len, bytes }
            }
            _ => Self::Shared(Arc::new(text.to_vec())),
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Inline { len, bytes } => &bytes[..usize::from(*len)],
            Self::Shared(bytes) => bytes,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.as_bytes().len()
    }

    pub(crate) fn append(&mut self, more: &[u8]) {
        match self {
            Self::Inline { .. } => *self = Self::new(&[self.as_bytes(), more].concat()),
            Self::Shared(bytes) => Arc::make_mut(bytes).extend_from_slice(more),
        }
    }

    /// Its memory, including the place that holds it.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Inline { .. } => size_of::<Self>(),
            Self::Shared(bytes) => size_of::<Self>() + SHARED_BYTES + bytes.len(),
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        if let Self::Shared(bytes) = self {
            Arc::make_mut(bytes);
        }
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        if let Self::Shared(bytes) = self
            && let Some(bytes) = mover.enter(bytes)
        {
            bytes.offer(mover);
        }
    }
}

impl Borrow<[u8]> for Text {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Text {
    fn eq(&self, other: &Self) -> bool {
        self.as_bytes() == other.as_bytes()
    }
}

impl Eq for Text {}

impl PartialOrd for Text {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Text {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_bytes().cmp(other.as_bytes())
    }
}
