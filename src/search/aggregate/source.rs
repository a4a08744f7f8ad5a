//! The columns of the first rows, and the cells that a document gives them. A stage never works on
//! a name that could not be looked for, since its total would be 0 and its filter would find nothing.

use smallvec::SmallVec;

use super::KEY;
use super::cell::{CELL_STEPS, Cell, Loaded};
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;
use crate::request::Request;
use crate::schema::{FieldKind, KeyType, Schema};

/// What is loaded into a column.
#[derive(Debug)]
pub(super) struct Source {
    /// A field, a JSONPath or a distance.
    pub(super) name: Vec<u8>,
    kind: Kind,
    /// Whether a stage uses it.
    is_used: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Key,
    Numeric,
    /// Any other indexed field.
    Text,
    /// A distance, or a value that is not indexed.
    Untyped,
    /// A hash field that is named like a JSONPath, or like a property such as Redis's `__score`.
    Unlikely,
    /// In JSON, a name that is neither indexed nor a path.
    Absent,
}

impl Source {
    pub(super) fn new(name: Vec<u8>, schema: &Schema, request: &Request<'_>) -> Self {
        let kind = match (schema.position(&name), schema.key_type) {
            _ if name == KEY => Kind::Key,
            (Some(at), _) if schema.fields[at].kind == FieldKind::Numeric => Kind::Numeric,
            (Some(_), _) => Kind::Text,
            _ if request.distance_names().any(|it| it == name) => Kind::Untyped,
            (None, KeyType::Json) if !name.starts_with(b"$") => Kind::Absent,
            (None, KeyType::Hash) if name.starts_with(b"$") || name.starts_with(b"__") => {
                Kind::Unlikely
            }
            (None, _) => Kind::Untyped,
        };
        Self {
            name,
            kind,
            is_used: false,
        }
    }

    /// Notes that a stage uses it.
    pub(super) fn require(&mut self) -> Result<(), SearchError> {
        self.is_used = true;
        match self.kind {
            Kind::Absent => Err(SearchError::NotInJson(excerpt(&self.name))),
            _ => Ok(()),
        }
    }

    /// Checks the cells that the documents have given it.
    pub(super) fn check<'c>(
        &self,
        mut cells: impl ExactSizeIterator<Item = &'c Cell>,
    ) -> Result<(), SearchError> {
        let is_doubtful = self.is_used && self.kind == Kind::Unlikely && cells.len() > 0;
        match is_doubtful && !cells.any(Cell::has_value) {
            true => Err(SearchError::NotInHashes(excerpt(&self.name))),
            false => Ok(()),
        }
    }

    /// Its cell before anything is loaded.
    pub(super) fn first_cell(&self, key: &[u8], budget: &mut Budget) -> Result<Cell, SearchError> {
        budget.spend(CELL_STEPS)?;
        match self.kind {
            Kind::Key => budget.spend_bytes(key.len()).map(|()| Cell::of_text(key)),
            _ => Ok(Cell::Missing),
        }
    }

    /// The cell for a value, with a number still as text.
    pub(super) fn cell(&self, value: Loaded<'_>) -> Cell {
        match value.text() {
            None => Cell::Null,
            Some(text) if self.kind == Kind::Text => Cell::of_text(text),
            Some(text) => Cell::Untyped(SmallVec::from_slice(text)),
        }
    }

    pub(super) fn is_number(&self, value: Loaded<'_>) -> bool {
        self.kind == Kind::Numeric || matches!(value, Loaded::Number(_))
    }
}
