//! Picks the nearest neighbours, and the page of results. Ties are ordered by key.

use std::borrow::Cow;
use std::cmp::{Ordering, Reverse};

use roaring::RoaringBitmap;

use super::Search;
use super::score::Scores;
use crate::error::SearchError;
use crate::index::{Column, Id, Index};
use crate::query::Probe;
use crate::request::{Order, Request};
use crate::schema::{Flag, KeyType};
use crate::text;
use crate::value::{ordinal, strings};

/// What it costs to compare a document with the best so far.
const OFFER_STEPS: usize = 5;
/// What it costs to sort a document that is kept.
const KEEP_STEPS: usize = 50;
/// One step reads a cache line of a vector.
const COMPONENTS_PER_STEP: usize = 16;

/// Documents without a value come last in both directions.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortValue<'a> {
    Number(i64),
    Ascending(Cow<'a, [u8]>),
    Descending(Reverse<Cow<'a, [u8]>>),
    Missing,
}

impl<'a> Search<'a, '_> {
    pub(super) fn nearest(
        &mut self,
        probe: &Probe,
        count: usize,
        within: &RoaringBitmap,
    ) -> Result<RoaringBitmap, SearchError> {
        let mut best = self.best(count, within)?;
        self.scan(probe, within, |id, distance| {
            best.offer(ordinal(distance.into()), id);
        })?;
        Ok(best.into_sorted().collect())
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

    pub(super) fn page(
        &mut self,
        request: &Request<'_>,
        matches: &RoaringBitmap,
        scores: &Scores,
    ) -> Result<Vec<Id>, SearchError> {
        self.budget.spend_each(matches.len(), OFFER_STEPS)?;
        let mut best = self.best(request.page.end, matches)?;
        for id in matches {
            let value = match request.order {
                Order::Score => Some(SortValue::Number(ordinal(scores.of(id)))),
                Order::Field(field) => self.first_value(field, id)?,
                Order::Distance(probe) => {
                    let distance = self.distance(&self.probes[probe], id)?;
                    distance.map(|it| SortValue::Number(ordinal(it.into())))
                }
            };
            let value = match value.unwrap_or(SortValue::Missing) {
                SortValue::Number(number) if request.is_descending => SortValue::Number(-number),
                SortValue::Ascending(text) if request.is_descending => {
                    SortValue::Descending(Reverse(text))
                }
                value => value,
            };
            best.offer(value, id);
        }
        Ok(best.into_sorted().skip(request.page.start).collect())
    }

    fn first_value(
        &mut self,
        position: usize,
        id: Id,
    ) -> Result<Option<SortValue<'a>>, SearchError> {
        let Column::Terms(terms) = &self.index.columns[position] else {
            return Ok(self.numbers(position).of(id).next().map(SortValue::Number));
        };
        self.budget.spend(terms.value(id).len() / 8)?;
        let (key_type, field) = (
            self.index.schema.key_type,
            &self.index.schema.fields[position],
        );
        let ignores_case = key_type == KeyType::Hash
            && field.has(Flag::Sortable)
            && !field.has(Flag::Unnormalized)
            && !field.has(Flag::CaseSensitive);
        let first = strings(terms.value(id), key_type).next();
        Ok(first.map(|it| {
            SortValue::Ascending(if ignores_case {
                text::lowercase(it)
            } else {
                it.into()
            })
        }))
    }

    fn best<V>(&mut self, count: usize, among: &RoaringBitmap) -> Result<Best<'a, V>, SearchError> {
        let count = count.min(among.len() as usize);
        self.budget.spend(count * KEEP_STEPS)?;
        Ok(Best {
            index: self.index,
            count,
            kept: Vec::new(),
            bound: None,
        })
    }
}

fn steps_of(probe: &Probe) -> usize {
    2 + probe.vector.len() / COMPONENTS_PER_STEP
}

/// The `count` documents with the lowest values, found in linear time.
struct Best<'a, V> {
    index: &'a Index,
    count: usize,
    kept: Vec<(V, Id)>,
    /// The best document that was dropped. Only better ones are kept.
    bound: Option<(V, Id)>,
}

impl<V: Ord> Best<'_, V> {
    fn offer(&mut self, value: V, id: Id) {
        let (offered, index) = ((value, id), self.index);
        if self
            .bound
            .as_ref()
            .is_some_and(|it| compare(index, &offered, it).is_gt())
        {
            return;
        }
        self.kept.push(offered);
        if self.kept.len() > 2 * self.count + 64 {
            self.kept
                .select_nth_unstable_by(self.count, |a, b| compare(index, a, b));
            self.bound = self.kept.drain(self.count..).next();
        }
    }

    fn into_sorted(mut self) -> impl Iterator<Item = Id> {
        self.kept.sort_unstable_by(|a, b| compare(self.index, a, b));
        self.kept.into_iter().take(self.count).map(|it| it.1)
    }
}

fn compare<V: Ord>(index: &Index, one: &(V, Id), other: &(V, Id)) -> Ordering {
    let key = |id| index.documents.key(id);
    one.0
        .cmp(&other.0)
        .then_with(|| key(one.1).cmp(key(other.1)))
}
