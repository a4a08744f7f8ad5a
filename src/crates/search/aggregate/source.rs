//! The columns of the first rows, and the cells that a document gives them. A stage never works on
//! a name that could not be looked for, since its total would be 0 and its filter would find nothing.

use smallvec::SmallVec;

use super::cell::{AMOUNT_STEPS, CELL_STEPS, Cell, Loaded};
use super::{KEY, Row};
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
    /// Whether a reducer or a comparison does.
    pub(super) is_operand: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Key,
    Numeric,
    /// Any other indexed field.
    Text,
    Distance,
    /// A value that is not indexed.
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
            _ if request.distance_names().any(|it| it == name) => Kind::Distance,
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
            is_operand: false,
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

    /// Whether its name may be a mistake, given the cells that the matches have given it.
    pub(super) fn is_unseen(&self, rows: &[Row<'_>], column: usize) -> bool {
        let must_exist = match self.kind {
            Kind::Untyped => self.is_operand,
            Kind::Unlikely => self.is_used,
            _ => false,
        };
        must_exist && !rows.is_empty() && rows.iter().all(|it| it.cells[column] == Cell::Missing)
    }

    /// Makes text of an untyped operand that is an amount in no row. A loaded date such as
    /// `2024-12-31` is then below `'2025'`, although amounts come before other text.
    pub(super) fn infer_text(
        &self,
        rows: &mut [Row<'_>],
        column: usize,
        budget: &mut Budget,
    ) -> Result<(), SearchError> {
        if !self.is_operand || !matches!(self.kind, Kind::Untyped | Kind::Unlikely) {
            return Ok(());
        }
        for cell in rows.iter().map(|it| &it.cells[column]) {
            if cell.looks_like_amount() {
                budget.spend(AMOUNT_STEPS + cell.parsing_steps())?;
            }
            if matches!(cell, Cell::Number(_)) || cell.to_amount().is_some() {
                return Ok(());
            }
        }
        for cell in rows.iter_mut().map(|it| &mut it.cells[column]) {
            if let Cell::Untyped(text) = cell {
                *cell = Cell::Text(std::mem::take(text));
            }
        }
        Ok(())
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
            Some(text) => Cell::Untyped(SmallVec::from(text)),
        }
    }

    pub(super) fn is_number(&self, value: Loaded<'_>) -> bool {
        self.kind == Kind::Numeric || matches!(value, Loaded::Number(_))
    }
}
