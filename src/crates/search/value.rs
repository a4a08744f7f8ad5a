//! Which values fit which type of field, and the encoding in which an index keeps them.
//!
//! Numbers and the components of a vector are little-endian. Each string ends with [`STRING_END`].

use smallvec::SmallVec;

use crate::arguments::parse_float;
use crate::schema::{FieldKind, KeyType};

/// JSON strings are UTF-8, and so never contain this byte. A hash field may, but is only one string.
const STRING_END: u8 = 0xff;

/// The value of a hash field, or one of the values that a JSONPath selects.
#[derive(Clone, Copy, Debug)]
pub enum Scalar<'a> {
    /// The value of a hash field, which is read as the type of the field.
    Untyped(&'a [u8]),
    /// A JSON string.
    String(&'a [u8]),
    /// A JSON number.
    Number(f64),
    /// A JSON Boolean.
    Boolean(bool),
    /// JSON's null, or an empty array: the field exists, but has no value.
    Null,
    /// Anything else. It fits no field.
    Other,
}

/// Collects what one document has in one field.
#[derive(Debug)]
pub struct FieldValue<'a> {
    kind: &'a FieldKind,
    encoded: SmallVec<u8, 128>,
    exists: bool,
    has_null: bool,
    has_misfit: bool,
}

impl<'a> FieldValue<'a> {
    pub(crate) fn new(kind: &'a FieldKind) -> Self {
        Self {
            kind,
            encoded: SmallVec::new(),
            exists: false,
            has_null: false,
            has_misfit: false,
        }
    }

    /// Adds a value, or the next component of a vector.
    pub fn push(&mut self, scalar: Scalar<'_>) {
        use FieldKind::{Numeric, Tag, Text, Vector};
        self.exists = true;
        match (self.kind, scalar) {
            (_, Scalar::Null) => self.has_null = true,
            (Tag { .. } | Text { .. }, Scalar::Untyped(text) | Scalar::String(text)) => {
                self.encoded.extend_from_slice_copy(text);
                self.encoded.push(STRING_END);
            }
            (Tag { .. }, Scalar::Boolean(true)) => self.push(Scalar::String(b"true")),
            (Tag { .. }, Scalar::Boolean(false)) => self.push(Scalar::String(b"false")),
            (Numeric, Scalar::Untyped(text)) => {
                self.push(parse_float(text).map_or(Scalar::Other, Scalar::Number));
            }
            // JSON keeps an exact amount only as a string.
            (Numeric, Scalar::String(text)) => {
                let number = parse_float(text).filter(|it| it.is_finite());
                self.push(number.map_or(Scalar::Other, Scalar::Number));
            }
            (Numeric, Scalar::Number(number)) => self.encoded.extend(number.to_le_bytes()),
            (Vector(_), Scalar::Untyped(blob @ [_, ..])) => {
                self.encoded.extend_from_slice_copy(blob);
            }
            (Vector(_), Scalar::Number(it)) => self.encoded.extend((it as f32).to_le_bytes()),
            _ => self.has_misfit = true,
        }
    }

    pub(crate) fn fits(&self) -> bool {
        match self.kind {
            _ if self.has_misfit => false,
            FieldKind::Vector(it) => {
                self.encoded.is_empty()
                    || (!self.has_null && is_vector(&self.encoded, it.dimensions))
            }
            _ => true,
        }
    }

    /// `None` if the document lacks the field.
    pub(crate) fn encoded(&self) -> Option<&[u8]> {
        self.exists.then_some(&self.encoded[..])
    }
}

pub(crate) fn strings(mut encoded: &[u8], key_type: KeyType) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = match key_type {
            KeyType::Hash => encoded.len().checked_sub(1)?,
            KeyType::Json => memchr::memchr(STRING_END, encoded)?,
        };
        encoded.split_off(..=len)?.get(..len)
    })
}

pub(crate) fn numbers(encoded: &[u8]) -> impl Iterator<Item = f64> {
    encoded
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(f64::from_le_bytes)
}

pub(crate) fn components(encoded: &[u8]) -> impl Iterator<Item = f32> {
    encoded
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(f32::from_le_bytes)
}

pub(crate) fn is_vector(encoded: &[u8], dimensions: usize) -> bool {
    encoded.len() == dimensions * size_of::<f32>() && components(encoded).all(f32::is_finite)
}

/// Maps numbers to integers in the same order, without gaps. Both zeros map to 0.
pub(crate) fn ordinal(number: f64) -> i64 {
    let magnitude = number.abs().to_bits().cast_signed();
    if number < 0.0 { -magnitude } else { magnitude }
}
