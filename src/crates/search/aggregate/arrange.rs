//! SORTBY and LIMIT of an aggregation.

use std::cmp::Ordering;
use std::ops::Range;

use smallvec::SmallVec;

use super::Row;
use super::cell::Cell;
use crate::error::SearchError;
use crate::limits::{Budget, COMPARED_BYTES};
use crate::search::Best;

#[derive(Debug, Default)]
pub(super) struct Arrangement {
    pub(super) keys: Vec<SortKey>,
    /// The ranks that are kept; `None` for all.
    pub(super) page: Option<Range<usize>>,
}

#[derive(Debug)]
pub(super) struct SortKey {
    pub(super) column: usize,
    pub(super) is_descending: bool,
}

/// A row that is being sorted.
struct Ranked<'a> {
    position: usize,
    row: Row<'a>,
    /// For each sort key, the number that stands in for an untyped amount.
    amounts: SmallVec<Option<Cell>, 1>,
}

impl Arrangement {
    pub(super) fn apply<'a>(
        &self,
        rows: Vec<Row<'a>>,
        budget: &mut Budget,
    ) -> Result<Vec<Row<'a>>, SearchError> {
        let page = self.page.clone().unwrap_or(0..usize::MAX);
        let ranks = page.start.min(rows.len())..page.end.min(rows.len());
        let mut best = Best::new(ranks, budget, |a: &Ranked<'a>, b| self.compare(a, b))?;
        for (position, row) in rows.into_iter().enumerate() {
            // The flat cost of a sort covers one short value and a short key.
            let key_steps = row.key.map_or(0, |it| it.len() / COMPARED_BYTES);
            let mut comparison_steps = self.keys.len().saturating_sub(1) + key_steps;
            let mut amounts = SmallVec::new();
            for cell in self.keys.iter().map(|it| &row.cells[it.column]) {
                budget.spend(2 * cell.steps())?;
                let mut amount = None;
                if matches!(cell, Cell::Untyped(_)) {
                    budget.spend(cell.parsing_steps())?;
                    amount = cell.to_amount().map(Cell::Number);
                }
                comparison_steps += amount.as_ref().unwrap_or(cell).comparison_steps();
                amounts.push(amount);
            }
            budget.spend(2 + comparison_steps * best.comparisons_count())?;
            best.offer(Ranked {
                position,
                row,
                amounts,
            });
        }
        Ok(best.into_sorted().into_iter().map(|it| it.row).collect())
    }

    /// As in a search, rows without a value come last, and ties are ordered by key in the direction
    /// of the sort. Groups have no key, and go by their positions.
    fn compare(&self, one: &Ranked<'_>, other: &Ranked<'_>) -> Ordering {
        let mut orders = self.keys.iter().enumerate().map(|(at, key)| {
            let [a, b] =
                [one, other].map(|it| it.amounts[at].as_ref().unwrap_or(&it.row.cells[key.column]));
            b.has_value()
                .cmp(&a.has_value())
                .then(key.directed(a.cmp(b)))
        });
        let [a, b] = [one, other].map(|it| (it.row.key, it.position));
        orders
            .find(|it| it.is_ne())
            .unwrap_or_else(|| match self.keys.last() {
                Some(key) => key.directed(a.cmp(&b)),
                None => a.1.cmp(&b.1),
            })
    }
}

impl SortKey {
    const fn directed(&self, order: Ordering) -> Ordering {
        if self.is_descending {
            order.reverse()
        } else {
            order
        }
    }
}
