//! Reads an early page of many matches from an order that the index keeps, instead of ranking them all.

use std::ops::RangeInclusive;

use super::Search;
use super::matches::Matches;
use super::plan::Plan;
use crate::error::SearchError;
use crate::index::{Column, Id};
use crate::request::{Order, Request};
use crate::schema::Flag;

/// A walk ends after this many visits for each match, where ranking would have been as quick.
const VISITS_PER_MATCH_MAX: usize = 2;

type Ids<'a> = Box<dyn DoubleEndedIterator<Item = Id> + 'a>;

impl<'a> Search<'a, '_> {
    /// The page, which must start within the matches. `None` if they have to be ranked.
    pub(super) fn walk(
        &mut self,
        request: &Request<'_>,
        plan: &Plan<'_>,
        matches: &Matches<'_>,
    ) -> Result<Option<Vec<Id>>, SearchError> {
        let (total, mut documents_count) = (matches.len(), self.index.documents_count());
        let field = request.sort_field();
        let bounds = field.and_then(|it| bounds_of(plan, it));
        if let (Some(_), Matches::Range(..)) = (bounds, matches) {
            documents_count = total;
        }
        let (start, end) = (request.page.start, request.page.end.min(total));
        let visits_max = (total * VISITS_PER_MATCH_MAX).min(self.budget.steps_left());
        if end.saturating_mul(documents_count) / total > visits_max {
            return Ok(None);
        }
        let Some(mut ids) = self.in_order_of(request.order, plan, bounds) else {
            return Ok(None);
        };
        if request.is_descending {
            ids = Box::new(ids.rev());
        }
        let visits = ids.take(visits_max).zip(1..);
        let found = visits.filter(|it| matches.contains(it.0));
        let (mut page, mut visits_count) = (Vec::new(), 0);
        for (id, visit) in found.take(end).skip(start) {
            page.push(id);
            visits_count = visit;
        }
        // The rest of the page is too far away, or has no value. The ranking pays for these visits.
        if page.len() < end - start {
            return Ok(None);
        }
        self.budget.spend(visits_count)?;
        Ok(Some(page))
    }

    /// The documents that have a value for this order, ascending.
    fn in_order_of(
        &self,
        order: Order,
        plan: &Plan<'_>,
        bounds: Option<&RangeInclusive<i64>>,
    ) -> Option<Ids<'a>> {
        let index = self.index;
        match order {
            Order::Key => Some(Box::new(index.by_key.ids())),
            Order::Score if !self.has_words(plan) => Some(Box::new(index.by_key.ids())),
            Order::Field(field) => match &index.columns[field] {
                Column::Numbers(numbers) if numbers.is_single_valued() => {
                    let bounds = bounds.unwrap_or(&(i64::MIN..=i64::MAX));
                    Some(Box::new(numbers.between(bounds)))
                }
                Column::Terms(terms) if index.schema.fields[field].has(Flag::Sortable) => {
                    Some(Box::new(terms.sorted.ids()))
                }
                _ => None,
            },
            _ => None,
        }
    }
}

/// A range of this field in which every match has a number.
fn bounds_of<'p>(plan: &'p Plan<'_>, position: usize) -> Option<&'p RangeInclusive<i64>> {
    match plan {
        Plan::Range { field, ordinals } if *field == position => Some(ordinals),
        Plan::And(operands) => operands.iter().find_map(|it| bounds_of(it, position)),
        _ => None,
    }
}
