//! FT.AGGREGATE. Each match of a query becomes a row, and the rows pass through stages. Values come
//! from the keys, because the index has numbers only as floats.
//!
//! | file | job |
//! |---|---|
//! | `parse` | the arguments |
//! | `source` | what is loaded |
//! | `cell` | the values in a row |
//! | `group` | GROUPBY and its reducers |
//! | `condition` | FILTER |
//! | `arrange` | SORTBY and LIMIT |

mod arrange;
mod cell;
mod condition;
mod group;
mod parse;
mod source;

use std::borrow::Cow;
use std::collections::BTreeSet;

use smallvec::SmallVec;

use crate::error::{SearchError, excerpt};
use crate::index::Index;
use crate::limits::Budget;
use crate::request::Request;
use crate::search::Hit;
use arrange::Arrangement;
pub use cell::Loaded;
use cell::{CELL_STEPS, Cell};
use condition::Condition;
use group::Grouping;
use source::Source;

/// The property that is the key of a document.
const KEY: &[u8] = b"__key";

/// One aggregation of an index.
#[derive(Debug)]
pub struct Aggregation<'a> {
    /// The search that supplies the rows. Its content is everything after `LOAD *`.
    pub request: Request<'a>,
    /// WITHCURSOR.
    pub has_cursor: bool,
    /// What the first rows have.
    sources: Vec<Source>,
    /// Those of their columns that a reducer uses.
    reduced: BTreeSet<usize>,
    stages: Vec<Stage>,
    /// The columns of the last rows.
    names: Vec<Vec<u8>>,
}

#[derive(Debug)]
enum Stage {
    Group(Grouping),
    Filter(Condition),
    Arrange(Arrangement),
}

/// The result of an aggregation.
#[derive(Debug)]
pub struct Table<'a> {
    /// The number of rows before the last LIMIT.
    pub total: usize,
    /// In order.
    pub rows: Vec<Row<'a>>,
    /// The sources that a stage relies on and that no match has. Unless another document of the
    /// index has each of them, the rows stem from a misspelled name.
    pub unseen: Vec<Vec<u8>>,
}

/// A document or a group.
#[derive(Debug)]
pub struct Row<'a> {
    /// The key of the document.
    pub key: Option<&'a [u8]>,
    cells: Vec<Cell>,
}

impl Aggregation<'_> {
    /// What must be loaded of each document, each with its column.
    pub fn sources(&self) -> impl Iterator<Item = (usize, &[u8])> {
        let sources = self.sources.iter().map(|it| &it.name[..]).enumerate();
        sources.filter(|it| it.1 != KEY)
    }

    /// Checks that a column may have only the first of a path's several matches in a document.
    ///
    /// # Errors
    /// A reducer uses the column, and its result would lack the other matches.
    pub fn allow_first_match(&self, column: usize, key: &[u8]) -> Result<(), SearchError> {
        match self.reduced.contains(&column) {
            true => Err(SearchError::SeveralMatches(excerpt(key))),
            false => Ok(()),
        }
    }

    /// Runs it on the index for whose schema it was parsed. `load` passes on what a document has of
    /// [`Self::sources`], and pays for each value's bytes before that.
    ///
    /// # Errors
    /// The budget does not suffice, a total would be doubtful, or `load` fails.
    pub fn run<'i, E: From<SearchError>>(
        &self,
        index: &'i Index,
        budget: &mut Budget,
        mut load: impl FnMut(&Hit<'_>, &mut Budget, &mut dyn FnMut(usize, Loaded<'_>)) -> Result<(), E>,
    ) -> Result<Table<'i>, E> {
        if self
            .stages
            .iter()
            .any(|it| matches!(it, Stage::Group(it) if it.adds()))
        {
            require_complete(index, budget)?;
        }
        let found = index.search(&self.request, budget)?;
        let mut rows = Vec::with_capacity(found.hits.len());
        for hit in found.hits {
            let mut cells = Vec::with_capacity(self.sources.len());
            for source in &self.sources {
                cells.push(source.first_cell(hit.key, budget)?);
            }
            let mut numbers = SmallVec::<usize, 8>::new();
            load(&hit, budget, &mut |column, value| {
                cells[column] = self.sources[column].cell(value);
                numbers.extend(self.sources[column].is_number(value).then_some(column));
            })?;
            for column in numbers {
                budget.spend(cells[column].parsing_steps())?;
                if let Some(number) = cells[column].to_number() {
                    budget.spend(number.steps() - CELL_STEPS)?;
                    cells[column] = number;
                }
            }
            rows.push(Row {
                key: Some(hit.key),
                cells,
            });
        }
        let mut unseen = Vec::new();
        for (column, source) in self.sources.iter().enumerate() {
            if source.is_unseen(&rows, column) {
                unseen.push(source.name.clone());
            }
            source.infer_text(&mut rows, column, budget)?;
        }
        let mut total = found.total;
        for stage in &self.stages {
            let before = rows.len();
            rows = match stage {
                Stage::Group(grouping) => grouping.apply(&rows, budget),
                Stage::Filter(condition) => condition.apply(rows, budget),
                Stage::Arrange(arrangement) => arrangement.apply(rows, budget),
            }?;
            total = if matches!(stage, Stage::Arrange(_)) {
                before
            } else {
                rows.len()
            };
        }
        Ok(Table {
            total,
            rows,
            unseen,
        })
    }

    /// The names and values that a row of the result has. `None` stands for null.
    pub fn pairs<'r>(
        &'r self,
        row: &'r Row<'_>,
    ) -> impl Iterator<Item = (&'r [u8], Option<Cow<'r, [u8]>>)> {
        let pairs = self.names.iter().zip(&row.cells);
        pairs
            .filter(|it| *it.1 != Cell::Missing)
            .map(|(name, cell)| (&name[..], cell.text()))
    }
}

/// Nothing tells whether a key that is left out of the index would match the query.
fn require_complete(index: &Index, budget: &mut Budget) -> Result<(), SearchError> {
    budget.spend(4 * index.failures().len())?;
    match index.failures().min_by_key(|it| it.0) {
        Some((key, field)) => Err(SearchError::LeftOut {
            key: excerpt(key),
            field: excerpt(&field.name),
        }),
        None => Ok(()),
    }
}
