//! GROUPBY and its reducers. No result depends on the order of the rows.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;

use smallvec::SmallVec;

use super::Row;
use super::cell::Cell;
use crate::decimal::Decimal;
use crate::error::{SearchError, excerpt};
use crate::limits::Budget;

/// What it costs to finish a reducer of one group.
const RESULT_STEPS: usize = 20;
/// What the division of AVG adds to that.
const MEAN_STEPS: usize = 60;
/// The significant digits of AVG: as many as a float preserves.
const MEAN_DIGITS: usize = 15;

#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) columns: Vec<usize>,
    pub(super) reducers: Vec<Reducer>,
}

#[derive(Debug)]
pub(super) struct Reducer {
    pub(super) function: Function,
    /// COUNT has none.
    pub(super) column: Option<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Function {
    Count,
    Sum,
    Min,
    Max,
    Avg,
}

impl Grouping {
    /// Whether it adds values up.
    pub(super) fn adds(&self) -> bool {
        self.reducers
            .iter()
            .any(|it| matches!(it.function, Function::Sum | Function::Avg))
    }

    /// The groups, in the order of their values.
    pub(super) fn apply<'a>(
        &self,
        rows: &[Row<'_>],
        budget: &mut Budget,
    ) -> Result<Vec<Row<'a>>, SearchError> {
        let null = Cell::Null;
        let mut groups = BTreeMap::<SmallVec<&Cell, 2>, Vec<&Row<'_>>>::new();
        for row in rows {
            let cells = self.columns.iter().map(|&it| &row.cells[it]);
            let cells = cells.map(|it| if it.has_value() { it } else { &null });
            let depth = 1 + groups.len().max(1).ilog2() as usize;
            budget.spend(2 + depth * cells.clone().map(Cell::steps).sum::<usize>())?;
            groups.entry(cells.collect()).or_default().push(row);
        }
        let mut results = Vec::new();
        for (values, members) in groups {
            let mut cells: Vec<Cell> = values.into_iter().cloned().collect();
            for reducer in &self.reducers {
                cells.push(reducer.reduce(&members, budget)?);
            }
            results.push(Row { key: None, cells });
        }
        Ok(results)
    }
}

impl Reducer {
    /// Rows without a value are skipped. Any other value must be a number, or a total would be wrong.
    fn reduce(&self, rows: &[&Row<'_>], budget: &mut Budget) -> Result<Cell, SearchError> {
        budget.spend(RESULT_STEPS)?;
        let Some(column) = self.column else {
            return Ok(number(&rows.len().to_string()));
        };
        let mut result = match self.function {
            Function::Min => Cell::Infinity,
            Function::Max => Cell::NegativeInfinity,
            _ => Cell::Number(Decimal::default()),
        };
        let mut count = 0_usize;
        budget.spend(rows.len())?;
        for row in rows.iter().filter(|it| it.cells[column].has_value()) {
            let cell = &row.cells[column];
            let refusal = || SearchError::NotANumber {
                value: excerpt(&cell.text().unwrap_or_default()),
                owner: row.key.map_or_else(|| "a group".to_owned(), excerpt),
            };
            budget.spend(cell.parsing_steps())?;
            let value = cell.to_number().ok_or_else(refusal)?;
            budget.spend(cell.steps().max(value.steps()) + result.steps())?;
            result = match (self.function, result, value) {
                (Function::Min, least, value) => least.min(value),
                (Function::Max, most, value) => most.max(value),
                (_, Cell::Number(sum), Cell::Number(value)) => Cell::Number(&sum + &value),
                _ => return Err(refusal()),
            };
            count += 1;
        }
        Ok(match (self.function, NonZeroUsize::new(count)) {
            (Function::Sum, _) => result,
            (_, None) => Cell::Null,
            (Function::Avg, Some(count)) if let Cell::Number(sum) = &result => {
                budget.spend(MEAN_STEPS)?;
                Cell::Number(sum.divided(count, MEAN_DIGITS))
            }
            _ => result,
        })
    }
}

fn number(printed: &str) -> Cell {
    Cell::number(printed.as_bytes()).expect("a printed number can be parsed")
}
