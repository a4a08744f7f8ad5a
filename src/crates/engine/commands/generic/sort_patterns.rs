//! SORT's BY and GET patterns. They name a key or a hash field, with `*` replaced by the element.

use holdfast_formats::Element;

use crate::context::ReadContext;
use crate::value::ValueRef;
use crate::values::hash::UnexpiredFields;
use crate::values::string::IntegerText;

/// A parsed BY or GET pattern.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// A pattern without `*`, which names no key.
    Nothing,
    /// `before*after`, or `before*after->field`.
    Key {
        before: &'a [u8],
        after: &'a [u8],
        field: Option<&'a [u8]>,
    },
}

impl<'a> Pattern<'a> {
    pub(super) fn new(text: &'a [u8]) -> Self {
        if text == b"#" {
            return Self::Element;
        }
        let Some(star) = text.iter().position(|&byte| byte == b'*') else {
            return Self::Nothing;
        };
        let (before, after) = (&text[..star], &text[star + 1..]);
        let arrow = after.windows(2).position(|pair| pair == b"->");
        match arrow.filter(|&at| at + 2 < after.len()) {
            Some(at) => Self::Key {
                before,
                after: &after[..at],
                field: Some(&after[at + 2..]),
            },
            None => Self::Key {
                before,
                after,
                field: None,
            },
        }
    }

    /// Substitutes `element` into the pattern and looks up the value.
    pub(super) fn look_up(self, context: &ReadContext<'_>, element: &[u8]) -> Option<Vec<u8>> {
        let (before, after, field) = match self {
            Self::Element => return Some(element.to_vec()),
            Self::Nothing => return None,
            Self::Key {
                before,
                after,
                field,
            } => (before, after, field),
        };
        let name = [before, element, after].concat();
        match (context.value(context.key(&name))?, field) {
            (ValueRef::String(string), None) => {
                Some(string.bytes(&mut IntegerText::default()).to_vec())
            }
            (ValueRef::Hash(hash), Some(field)) => {
                let fields = UnexpiredFields::new(hash, context.keyspace.expiry_ms());
                fields.get(field).map(Element::to_vec)
            }
            _ => None,
        }
    }
}
