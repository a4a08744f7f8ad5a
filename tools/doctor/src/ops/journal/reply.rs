//! `Nested`: a view into a RESP2 reply. An accessor returns `None` for a value of another type.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::{ReplyScanner, Token};

use crate::inputs::journal::line::parse_id;

/// The encoded bytes of one value.
#[derive(Clone, Copy)]
pub(crate) struct Nested<'r>(pub(crate) &'r [u8]);

impl<'r> Nested<'r> {
    /// Splits values that follow each other.
    pub(crate) fn sequence(mut rest: &'r [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || {
            let bytes = ReplyScanner::default().scan(rest).ok()??;
            rest.split_off(..bytes).map(Self)
        })
    }

    pub(crate) fn items(mut self) -> Option<impl Iterator<Item = Self>> {
        matches!(Token::take(&mut self.0), Ok(Token::Array(_))).then(|| Self::sequence(self.0))
    }

    pub(super) fn first(self) -> Option<Self> {
        self.items()?.next()
    }

    /// Looks up a name in an array of names and values.
    pub(crate) fn field(self, name: &str) -> Option<Self> {
        let mut items = self.items()?;
        while items.next()?.bytes()? != name.as_bytes() {
            items.next()?;
        }
        items.next()
    }

    pub(crate) fn bytes(mut self) -> Option<&'r [u8]> {
        match Token::take(&mut self.0) {
            Ok(Token::Bulk(bytes) | Token::Simple(bytes)) => Some(bytes),
            _ => None,
        }
    }

    pub(crate) fn count(mut self) -> Option<u64> {
        match Token::take(&mut self.0) {
            Ok(Token::Integer(count)) => count.try_into().ok(),
            _ => None,
        }
    }

    pub(crate) fn id(self) -> Option<StreamId> {
        parse_id(self.bytes()?)
    }
}
