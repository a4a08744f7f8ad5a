//! A JSON document: a tree that keeps member order and the difference between integers and floats.
//!
//! Containers and long strings are reference-counted and copied on write. Cloning a document, as a
//! snapshot does, takes constant time. The next write copies only the containers on its path, and
//! shares their other children.
//!
//! No document nests deeper than [`DEPTH_MAX`], so recursion over one cannot overflow the stack.

mod array;
mod limits;
mod location;
mod node;
mod object;
mod parse;
mod path;
mod precision;
mod print;
mod text;

pub(crate) use limits::Budget;
pub use limits::{DEPTH_MAX, Limits};
pub(crate) use location::{Location, Step};
pub(crate) use node::Node;
pub(crate) use parse::{first_value, parse};
pub(crate) use path::{Path, PathDialect, clamp};
pub(crate) use precision::Precision;
pub(crate) use print::{Layout, Printer};
pub(crate) use text::Text;

use crate::error::JsonError;
use crate::value::{Collection, Value, ValueRef, own_allocations};

/// The average size of one allocation in a document.
const ALLOCATION_BYTES: usize = 128;

/// The value of a JSON key.
#[derive(Clone, Debug, Default)]
pub struct Document {
    pub(crate) root: Node,
}

impl Document {
    /// Parses stored text. No configured limit applies.
    ///
    /// # Errors
    /// The text is not JSON in UTF-8, or nests deeper than [`DEPTH_MAX`].
    pub fn from_text(text: &[u8]) -> Result<Self, JsonError> {
        let root = parse(text, Limits::WIDEST, None)?;
        Ok(Self { root })
    }

    /// The compact text, from which [`Self::from_text`] makes the same document.
    #[must_use]
    pub fn to_text(&self) -> Vec<u8> {
        self.root.to_text()
    }

    /// An estimate of its memory that depends only on its contents.
    #[must_use]
    pub fn allocated_bytes(&self) -> usize {
        self.root.bytes()
    }

    /// Roughly how many allocations it has.
    #[must_use]
    pub fn weight(&self) -> usize {
        1 + self.root.bytes() / ALLOCATION_BYTES
    }
}

impl Collection for Document {
    fn empty() -> Self {
        Self::default()
    }

    own_allocations!(Json);

    fn into_value(self) -> Value {
        Value::Json(Box::new(self))
    }

    /// An empty array or object is a document too.
    fn has_no_elements(_: &Self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests;
