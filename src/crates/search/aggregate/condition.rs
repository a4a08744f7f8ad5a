//! FILTER: comparisons of properties, strings and numbers, with `&&`, `||`, `!(...)` and groups.

use std::cmp::Ordering;

use super::Row;
use super::cell::{AMOUNT_STEPS, Cell};
use super::parse::Columns;
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;
use crate::query::len_until;
use crate::text;

type Test = fn(&Cell, &Cell) -> bool;

/// Values that cannot be compared are only unequal.
const COMPARISONS: [(&str, Test); 6] = [
    ("==", |a, b| compare(a, b).is_some_and(Ordering::is_eq)),
    ("!=", |a, b| compare(a, b).is_none_or(Ordering::is_ne)),
    ("<=", |a, b| compare(a, b).is_some_and(Ordering::is_le)),
    (">=", |a, b| compare(a, b).is_some_and(Ordering::is_ge)),
    ("<", |a, b| compare(a, b).is_some_and(Ordering::is_lt)),
    (">", |a, b| compare(a, b).is_some_and(Ordering::is_gt)),
];

/// What a byte costs to parse. It also bounds the memory of a condition.
const BYTE_STEPS: usize = 10;

#[derive(Debug)]
pub(super) enum Condition {
    Any(Vec<Self>),
    All(Vec<Self>),
    Not(Box<Self>),
    Comparison(Test, [Operand; 2]),
}

#[derive(Debug)]
pub(super) enum Operand {
    Column(usize),
    Literal(Cell),
}

impl Condition {
    pub(super) fn parse(
        text: &[u8],
        columns: &mut Columns,
        budget: &mut Budget,
    ) -> Result<Self, SearchError> {
        budget.spend(text.len() * BYTE_STEPS)?;
        let mut parser = Parser {
            rest: text,
            columns,
        };
        let condition = parser.union(budget.depth_max)?;
        match parser.rest {
            [] => Ok(condition),
            _ => Err(parser.error()),
        }
    }

    pub(super) fn apply<'a>(
        &self,
        rows: Vec<Row<'a>>,
        budget: &mut Budget,
    ) -> Result<Vec<Row<'a>>, SearchError> {
        let kept = |row| {
            self.holds(&row, budget)
                .map(|it| it.then_some(row))
                .transpose()
        };
        rows.into_iter().filter_map(kept).collect()
    }

    fn holds(&self, row: &Row<'_>, budget: &mut Budget) -> Result<bool, SearchError> {
        budget.spend(1)?;
        match self {
            Self::Any(operands) => operands
                .iter()
                .map(|it| it.holds(row, budget))
                .find(|it| *it != Ok(false))
                .unwrap_or(Ok(false)),
            Self::All(operands) => operands
                .iter()
                .map(|it| it.holds(row, budget))
                .find(|it| *it != Ok(true))
                .unwrap_or(Ok(true)),
            Self::Not(operand) => Ok(!operand.holds(row, budget)?),
            Self::Comparison(test, operands) => {
                let [one, other] = operands.each_ref().map(|it| match it {
                    Operand::Column(column) => &row.cells[*column],
                    Operand::Literal(cell) => cell,
                });
                for cell in [one, other] {
                    let is_parsed = may_be_amounts(one, other) && cell.looks_like_amount();
                    let amount_steps = AMOUNT_STEPS * usize::from(is_parsed);
                    budget.spend(cell.steps() + amount_steps + cell.parsing_steps())?;
                }
                Ok(test(one, other))
            }
        }
    }
}

/// The order of SORTBY: text goes by its bytes, and untyped amounts come before other text.
fn compare(one: &Cell, other: &Cell) -> Option<Ordering> {
    match (one.string(), other.string()) {
        (Some(a), Some(b)) if may_be_amounts(one, other) => {
            Some(match (one.to_amount(), other.to_amount()) {
                (Some(a), Some(b)) => a.cmp(&b),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => a.cmp(b),
            })
        }
        (Some(a), Some(b)) => Some(a.cmp(b)),
        _ => Some(one.to_number()?.cmp(&other.to_number()?)),
    }
}

/// Whether both are strings, and at least one is untyped.
const fn may_be_amounts(one: &Cell, other: &Cell) -> bool {
    matches!(
        (one, other),
        (Cell::Untyped(_), Cell::Untyped(_) | Cell::Text(_)) | (Cell::Text(_), Cell::Untyped(_))
    )
}

struct Parser<'a> {
    rest: &'a [u8],
    columns: &'a mut Columns,
}

impl<'a> Parser<'a> {
    fn union(&mut self, depth_left: usize) -> Result<Condition, SearchError> {
        let mut any = Vec::new();
        while any.is_empty() || self.accept("||") {
            let mut all = Vec::new();
            while all.is_empty() || self.accept("&&") {
                all.push(self.primary(depth_left)?);
            }
            any.push(Condition::All(all));
        }
        Ok(Condition::Any(any))
    }

    fn primary(&mut self, depth_left: usize) -> Result<Condition, SearchError> {
        if self.accept("!(") {
            return Ok(Condition::Not(Box::new(self.group(depth_left)?)));
        }
        if self.accept("(") {
            return self.group(depth_left);
        }
        let left = self.operand()?;
        let comparison = COMPARISONS.iter().find(|it| self.accept(it.0));
        let test = comparison.ok_or_else(|| self.error())?.1;
        Ok(Condition::Comparison(test, [left, self.operand()?]))
    }

    fn group(&mut self, depth_left: usize) -> Result<Condition, SearchError> {
        let inner = self.union(depth_left.checked_sub(1).ok_or(SearchError::TooDeep)?)?;
        self.accept(")")
            .then_some(inner)
            .ok_or_else(|| self.error())
    }

    fn operand(&mut self) -> Result<Operand, SearchError> {
        if self.accept("@") {
            let name = text::unescape(self.take(text::word_len(self.rest)));
            return self.columns.operand(&name).map(Operand::Column);
        }
        let (len, literal) = match self.rest {
            [quote @ (b'"' | b'\''), inside @ ..]
                if let Some(len) = len_until(inside, &[*quote]) =>
            {
                (len + 2, Cell::of_text(&text::unescape(&inside[..len])))
            }
            rest => {
                let len = len_until(rest, b" \t\r\n)&|<>=!").unwrap_or(rest.len());
                (len, Cell::number(&rest[..len]).ok_or_else(|| self.error())?)
            }
        };
        self.take(len);
        Ok(Operand::Literal(literal))
    }

    /// Skips spaces, and consumes `symbol` if it follows.
    fn accept(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let after = self.rest.strip_prefix(symbol.as_bytes());
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn take(&mut self, len: usize) -> &'a [u8] {
        self.rest.split_off(..len).unwrap_or_default()
    }

    fn error(&self) -> SearchError {
        match self.rest {
            [] => SearchError::BadValue("FILTER"),
            rest => SearchError::Unsupported(format!("'{}' in FILTER", excerpt(rest))),
        }
    }
}
