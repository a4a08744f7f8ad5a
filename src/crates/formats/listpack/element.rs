//! `Element`: one listpack value, stored as a string or as an integer.
//!
//! Elements are equal if their text is equal, regardless of their encoding.

use super::entry::Encoded;
use crate::integer::{DecimalBuffer, decimal_len, parse_i64};

/// A listpack element. This crate always encodes canonical decimal text as an integer.
#[derive(Clone, Copy, Debug)]
pub enum Element<'a> {
    /// Bytes that are not the canonical text of an `i64`.
    Text(&'a [u8]),
    /// A number; its bytes are its canonical decimal text.
    Integer(i64),
}

impl<'a> Element<'a> {
    /// The element's bytes; an integer is written into `buffer`.
    #[inline]
    #[must_use]
    pub fn to_bytes<'b>(self, buffer: &'b mut DecimalBuffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match self {
            Self::Text(text) => text,
            Self::Integer(value) => buffer.format(value),
        }
    }

    /// A copy of the element's bytes.
    #[must_use]
    pub fn to_vec(self) -> Vec<u8> {
        self.to_bytes(&mut DecimalBuffer::new()).to_vec()
    }

    /// The number, if the bytes are the canonical text of one.
    #[inline]
    #[must_use]
    pub fn as_integer(self) -> Option<i64> {
        match self {
            // A listpack from another writer may store a number as text.
            Self::Text(text) => parse_i64(text),
            Self::Integer(value) => Some(value),
        }
    }

    /// What it takes in a listpack made by [`super::Listpack::from_elements`].
    #[inline(always)]
    #[must_use]
    pub fn encoded_bytes(self) -> usize {
        Encoded::verbatim(self).len()
    }

    /// How many bytes `to_bytes` gives.
    #[must_use]
    pub fn bytes_len(self) -> usize {
        match self {
            Self::Text(text) => text.len(),
            Self::Integer(value) => decimal_len(value),
        }
    }
}

impl PartialEq<[u8]> for Element<'_> {
    #[inline]
    fn eq(&self, other: &[u8]) -> bool {
        match *self {
            Self::Text(text) => text == other,
            Self::Integer(value) => parse_i64(other) == Some(value),
        }
    }
}

impl PartialEq for Element<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (*self, *other) {
            (Self::Text(one), Self::Text(two)) => one == two,
            (Self::Integer(one), Self::Integer(two)) => one == two,
            // A listpack from another writer may store a number as text.
            (Self::Text(text), Self::Integer(value)) | (Self::Integer(value), Self::Text(text)) => {
                parse_i64(text) == Some(value)
            }
        }
    }
}

impl Eq for Element<'_> {}
