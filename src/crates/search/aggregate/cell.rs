//! The values in the rows of an aggregation.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::arguments::parse_float;
use crate::decimal::Decimal;
use crate::limits::COMPARED_BYTES;

/// What any cell costs.
pub(super) const CELL_STEPS: usize = 3;
/// That includes parsing a number of up to this length. Words such as `infinity` are shorter.
const SHORT_BYTES_MAX: usize = 24;
/// What it costs to find out whether a short text is an amount.
pub(super) const AMOUNT_STEPS: usize = 12;

/// A value of a document, as a reply has it.
#[derive(Clone, Copy, Debug)]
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
    /// A key, a quoted string, or a value of a TAG or TEXT field.
    Text(SmallVec<u8, 24>),
    /// Text whose type the schema does not give, so it may be an amount.
    Untyped(SmallVec<u8, 24>),
    Null,
    Missing,
}

impl Cell {
    pub(super) fn of_text(text: &[u8]) -> Self {
        Self::Text(SmallVec::from(text))
    }

    pub(super) fn number(text: &[u8]) -> Option<Self> {
        Decimal::parse(Some(text).filter(|it| may_be_number(it))?)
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
            Self::Text(text) | Self::Untyped(text) => Self::number(text),
            _ => self.has_value().then(|| self.clone()),
        }
    }

    /// The decimal number that its text spells. Words such as `Infinity` remain text.
    pub(super) fn to_amount(&self) -> Option<Decimal> {
        let text = self.string().filter(|_| self.looks_like_amount());
        Decimal::parse(text.filter(|it| may_be_number(it))?)
    }

    /// Its text, unless it is a number or has no value.
    pub(super) fn string(&self) -> Option<&[u8]> {
        match self {
            Self::Text(text) | Self::Untyped(text) => Some(text),
            _ => None,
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
            Self::Text(text) | Self::Untyped(text) => Some(Cow::Borrowed(text)),
            Self::Null | Self::Missing => None,
        }
    }

    /// What it costs to copy, compare or add it. This also bounds the memory of the rows.
    pub(super) fn steps(&self) -> usize {
        CELL_STEPS
            + match self {
                Self::Number(number) => number.width() / 4,
                Self::Text(text) | Self::Untyped(text) => text.len() / 16,
                _ => 0,
            }
    }

    /// What its length adds to the cost of reading it as a number.
    pub(super) fn parsing_steps(&self) -> usize {
        let text = self.string().filter(|it| may_be_number(it));
        text.map_or(0, |it| it.len().saturating_sub(SHORT_BYTES_MAX))
    }

    /// Whether a comparison may have to parse it.
    pub(super) fn looks_like_amount(&self) -> bool {
        let first = self.string().and_then(<[u8]>::first);
        first.is_some_and(|it| it.is_ascii_digit() || b"+-.".contains(it))
    }

    /// What its length adds to the cost of one comparison in a sort.
    pub(super) fn comparison_steps(&self) -> usize {
        match self {
            Self::Number(number) => number.digits_count() / SHORT_BYTES_MAX * 4,
            _ => self.string().map_or(0, |it| it.len() / COMPARED_BYTES),
        }
    }
}

/// Looks only at the start, so that a long text costs nothing.
fn may_be_number(text: &[u8]) -> bool {
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || b"+-.eE".contains(byte);
    text.len() <= SHORT_BYTES_MAX || text[..SHORT_BYTES_MAX].iter().all(is_numeric)
}
