//! Picks the nearest neighbours, and the page of results. Ties are ordered by key, in the direction
//! of SORTBY.

use std::borrow::Cow;

use roaring::RoaringBitmap;

use super::Search;
use super::best::Best;
use super::score::Scores;
use crate::error::SearchError;
use crate::index::{Column, Id, sort_value, sorts_in_lower_case};
use crate::limits::COMPARED_BYTES;
use crate::query::Probe;
use crate::request::{Order, Request};
use crate::value::ordinal;

/// What it costs to compare a document with the best so far.
const OFFER_STEPS: usize = 3;
/// One step reads a cache line of a vector.
const COMPONENTS_PER_STEP: usize = 16;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortValue<'a> {
    Number(i64),
    Text(Cow<'a, [u8]>),
}

impl<'a> Search<'a, '_> {
    pub(super) fn nearest(
        &mut self,
        probe: &Probe,
        count: usize,
        within: &RoaringBitmap,
    ) -> Result<RoaringBitmap, SearchError> {
        let documents = &self.index.documents;
        let ranks = 0..count.min(within.len() as usize);
        let mut best = Best::new(ranks, self.budget, |a: &(i64, Id), b| {
            a.0.cmp(&b.0)
                .then_with(|| documents.key(a.1).cmp(documents.key(b.1)))
        })?;
        self.budget
            .spend(documents.comparison_steps(within) * best.comparisons_count())?;
        self.scan(probe, within, |id, distance| {
            best.offer((ordinal(distance.into()), id));
        })?;
        Ok(best.into_sorted().into_iter().map(|it| it.1).collect())
    }

    /// Visits the candidates that have a vector, with its distance from the probe.
    pub(super) fn scan(
        &mut self,
        probe: &Probe,
        within: &RoaringBitmap,
        mut visit: impl FnMut(Id, f32),
    ) -> Result<(), SearchError> {
        let vectors = self.vectors(probe.field);
        self.budget
            .spend_each(within.len().min(vectors.len()), steps_of(probe))?;
        let measure = |(id, vector)| visit(id, vectors.metric.distance(&probe.vector, vector));
        if within.len() == self.index.live.len() {
            vectors.iter().for_each(measure);
        } else {
            self.budget.spend_each(within.len(), 2)?;
            within
                .iter()
                .filter_map(|id| Some((id, vectors.of(id)?)))
                .for_each(measure);
        }
        Ok(())
    }

    pub(super) fn distance(&mut self, probe: &Probe, id: Id) -> Result<Option<f32>, SearchError> {
        self.budget.spend(steps_of(probe))?;
        let vectors = self.vectors(probe.field);
        Ok(vectors
            .of(id)
            .map(|it| vectors.metric.distance(&probe.vector, it)))
    }

    /// The page must start within the matches.
    pub(super) fn page(
        &mut self,
        request: &Request<'_>,
        matches: &RoaringBitmap,
        scores: &Scores,
    ) -> Result<Vec<Id>, SearchError> {
        self.budget.spend_each(matches.len(), OFFER_STEPS)?;
        let (total, documents) = (matches.len() as usize, &self.index.documents);
        let (start, end) = (request.page.start, request.page.end.min(total));
        if request.order == Order::Any {
            return Ok(matches.iter().take(end).skip(start).collect());
        }
        // The last pages are the first ones of the opposite order.
        let is_from_end = total - end < start;
        let ranks = if is_from_end {
            total - end..total - start
        } else {
            start..end
        };
        let mut best = Best::new(ranks, self.budget, |a: &(Option<SortValue<'_>>, Id), b| {
            let (a, b) = if is_from_end { (b, a) } else { (a, b) };
            let missing_last = a.0.is_none().cmp(&b.0.is_none());
            let (a, b) = if request.is_descending {
                (b, a)
            } else {
                (a, b)
            };
            missing_last
                .then_with(|| a.0.cmp(&b.0))
                .then_with(|| documents.key(a.1).cmp(documents.key(b.1)))
        })?;
        let comparisons_count = best.comparisons_count();
        self.budget
            .spend(documents.comparison_steps(matches) * comparisons_count)?;
        for (position, id) in matches.iter().enumerate() {
            let value = match request.order {
                Order::Any | Order::Key => None,
                Order::Score => Some(SortValue::Number(-ordinal(scores.at(position)))),
                Order::Field(field) => self.first_value(field, id)?,
                Order::Distance(probe) => {
                    let distance = self.distance(&self.probes[probe], id)?;
                    distance.map(|it| SortValue::Number(ordinal(it.into())))
                }
            };
            if let Some(SortValue::Text(text)) = &value {
                self.budget
                    .spend(text.len() / COMPARED_BYTES * comparisons_count)?;
            }
            best.offer((value, id));
        }
        let ids = best.into_sorted().into_iter().map(|it| it.1);
        Ok(if is_from_end {
            ids.rev().collect()
        } else {
            ids.collect()
        })
    }

    fn first_value(
        &mut self,
        position: usize,
        id: Id,
    ) -> Result<Option<SortValue<'a>>, SearchError> {
        let Column::Terms(terms) = &self.index.columns[position] else {
            return Ok(self.numbers(position).of(id).next().map(SortValue::Number));
        };
        let schema = &self.index.schema;
        let (encoded, field) = (terms.value(id), &schema.fields[position]);
        let step_bytes = if sorts_in_lower_case(schema, field) {
            8
        } else {
            64
        };
        self.budget.spend(1 + encoded.len() / step_bytes)?;
        Ok(sort_value(encoded, schema, field).map(SortValue::Text))
    }
}

fn steps_of(probe: &Probe) -> usize {
    2 + probe.vector.len() / COMPONENTS_PER_STEP
}
