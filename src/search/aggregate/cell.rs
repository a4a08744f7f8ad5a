//! The values in the rows of an aggregation.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::arguments::parse_float;
use crate::decimal::Decimal;

/// A value of a document, as a reply has it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Loaded<'a> {
    /// JSON's null.
    Null,
    /// The text of a JSON number, or of a distance.
    Number(&'a [u8]),
    /// Anything else.
    Text(&'a [u8]),
}

impl<'a> Loaded<'a> {
    /// `None` for null.
    #[must_use]
    pub const fn text(self) -> Option<&'a [u8]> {
        match self {
            Self::Null => None,
            Self::Number(text) | Self::Text(text) => Some(text),
        }
    }
}

/// The variants are in ascending order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell {
    NegativeInfinity,
    Number(Decimal),
    Infinity,
    Text(SmallVec<[u8; 24]>),
    Null,
    Missing,
}

impl Cell {
    pub(super) fn new(value: Loaded<'_>) -> Self {
        match value {
            Loaded::Null => Self::Null,
            Loaded::Number(text) if let Some(number) = Self::number(text) => number,
            Loaded::Number(text) | Loaded::Text(text) => Self::Text(SmallVec::from_slice(text)),
        }
    }

    pub(super) fn number(text: &[u8]) -> Option<Self> {
        Decimal::parse(text)
            .map(Self::Number)
            .or_else(|| match parse_float(text)? {
                f64::INFINITY => Some(Self::Infinity),
                f64::NEG_INFINITY => Some(Self::NegativeInfinity),
                _ => None,
            })
    }

    /// The number that it is, or that its text spells.
    pub(super) fn to_number(&self) -> Option<Self> {
        match self {
            Self::Text(text) => Self::number(text),
            _ => self.has_value().then(|| self.clone()),
        }
    }

    pub(super) const fn has_value(&self) -> bool {
        !matches!(self, Self::Null | Self::Missing)
    }

    pub(super) fn text(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Self::NegativeInfinity => Some(Cow::Borrowed(b"-inf")),
            Self::Number(number) => Some(Cow::Owned(number.to_string().into_bytes())),
            Self::Infinity => Some(Cow::Borrowed(b"inf")),
            Self::Text(text) => Some(Cow::Borrowed(text)),
            Self::Null | Self::Missing => None,
        }
    }

    /// What it costs to copy, compare or add it. This also bounds the memory of the rows.
    pub(super) fn steps(&self) -> usize {
        3 + match self {
            Self::Number(number) => number.width() / 4,
            Self::Text(text) => text.len() / 16,
            _ => 0,
        }
    }
}
