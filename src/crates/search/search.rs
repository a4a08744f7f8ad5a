//! Runs a search. It returns the whole result or fails: all work is paid from a [`Budget`].
//!
//! | file | job |
//! |---|---|
//! | `plan` | looks the terms up |
//! | `selectivity` | orders the operands of intersections |
//! | `filter`, `pattern` | find the documents that match |
//! | `matches` | the result as a set, which may be a part of the index |
//! | `walk` | reads an early page from an order that the index keeps |
//! | `score` | BM25 |
//! | `rank`, `best` | the nearest neighbours, and the order of the results |

mod best;
mod filter;
mod matches;
mod pattern;
mod plan;
mod rank;
mod score;
mod selectivity;
mod walk;

use std::borrow::Cow;

use crate::error::SearchError;
use crate::index::{Column, Id, Index, Numbers, Terms, Vectors};
use crate::limits::Budget;
use crate::query::Probe;
use crate::request::{Order, Request};
pub(crate) use best::Best;
use matches::Matches;
use score::Scores;

/// The result of a search.
#[derive(Debug, PartialEq)]
pub struct Found<'a> {
    /// The number of documents that match.
    pub total: usize,
    /// Those within LIMIT, in order.
    pub hits: Vec<Hit<'a>>,
}

/// A document that matches.
#[derive(Debug, PartialEq)]
pub struct Hit<'a> {
    /// Its key.
    pub key: &'a [u8],
    /// Its score, if the request asks for scores.
    pub score: f64,
    /// One for each of [`Request::distance_names`]; `None` if it has no vector there.
    pub distances: Vec<Option<f32>>,
}

/// A search that is running.
struct Search<'a, 'r> {
    index: &'a Index,
    probes: &'r [Probe],
    budget: &'r mut Budget,
}

impl Index {
    /// Runs a request, which must have been parsed for the schema of this index.
    ///
    /// # Errors
    /// The budget does not suffice.
    pub fn search(
        &self,
        request: &Request<'_>,
        budget: &mut Budget,
    ) -> Result<Found<'_>, SearchError> {
        let query = &request.query;
        let mut search = Search {
            index: self,
            probes: &query.probes,
            budget,
        };
        let plan = search.plan(&query.filter);
        let mut matches = search.matches(&plan)?;
        if let Some((probe, count)) = query.nearest {
            let within = search.list(&plan, &matches)?;
            let nearest = search.nearest(&query.probes[probe], count, &within)?;
            matches = Matches::Listed(Cow::Owned(nearest));
        }
        let total = matches.len();
        let mut hits = Vec::new();
        if request.page.start < request.page.end.min(total) {
            let mut scores = Scores::default();
            if request.has_scores || request.order == Order::Score {
                scores = search.scores(&plan, &matches)?;
            }
            let page = if let Some(page) = search.walk(request, &plan, &matches)? {
                page
            } else {
                let ids = search.list(&plan, &matches)?;
                search.page(request, &ids, &scores)?
            };
            for id in page {
                hits.push(search.hit(id, &scores)?);
            }
        }
        Ok(Found { total, hits })
    }
}

impl<'a> Search<'a, '_> {
    fn hit(&mut self, id: Id, scores: &Scores) -> Result<Hit<'a>, SearchError> {
        self.budget.spend(self.probes.len())?;
        let named = self.probes.iter().filter(|it| it.name.is_some());
        Ok(Hit {
            key: self.index.documents.key(id),
            score: scores.of(id),
            distances: named
                .map(|it| self.distance(it, id))
                .collect::<Result<_, _>>()?,
        })
    }

    fn terms(&self, field: usize) -> &'a Terms {
        match &self.index.columns[field] {
            Column::Terms(terms) => terms,
            _ => unreachable!("the parser checks the types of fields"),
        }
    }

    fn numbers(&self, field: usize) -> &'a Numbers {
        match &self.index.columns[field] {
            Column::Numbers(numbers) => numbers,
            _ => unreachable!("the parser checks the types of fields"),
        }
    }

    fn vectors(&self, field: usize) -> &'a Vectors {
        match &self.index.columns[field] {
            Column::Vectors(vectors) => vectors,
            _ => unreachable!("the parser checks the types of fields"),
        }
    }
}
