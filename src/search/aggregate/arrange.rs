//! SORTBY and LIMIT of an aggregation.

use std::cmp::Ordering;
use std::ops::Range;

use super::Row;
use crate::error::SearchError;
use crate::limits::Budget;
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

impl Arrangement {
    pub(super) fn apply<'a>(
        &self,
        rows: Vec<Row<'a>>,
        budget: &mut Budget,
    ) -> Result<Vec<Row<'a>>, SearchError> {
        let page = self.page.clone().unwrap_or(0..usize::MAX);
        let ranks = page.start.min(rows.len())..page.end.min(rows.len());
        let mut best = Best::new(ranks, budget, |a: &(usize, Row<'a>), b| self.compare(a, b))?;
        for (position, row) in rows.into_iter().enumerate() {
            let steps = self.keys.iter().map(|it| row.cells[it.column].steps());
            budget.spend(2 + 2 * steps.sum::<usize>())?;
            best.offer((position, row));
        }
        Ok(best.into_sorted().into_iter().map(|it| it.1).collect())
    }

    /// As in a search, rows without a value come last, and ties are ordered by key in the direction
    /// of the sort. Groups have no key, and go by their positions.
    fn compare(&self, one: &(usize, Row<'_>), other: &(usize, Row<'_>)) -> Ordering {
        let mut orders = self.keys.iter().map(|key| {
            let (a, b) = (&one.1.cells[key.column], &other.1.cells[key.column]);
            b.has_value()
                .cmp(&a.has_value())
                .then(key.directed(a.cmp(b)))
        });
        orders
            .find(|it| it.is_ne())
            .unwrap_or_else(|| match self.keys.last() {
                Some(key) => key.directed((one.1.key, one.0).cmp(&(other.1.key, other.0))),
                None => one.0.cmp(&other.0),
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
