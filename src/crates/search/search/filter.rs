//! Finds the documents that match a plan. Each step looks only among the candidates that the steps
//! before it have left, so a selective query costs little in a large index.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;

use super::Search;
use super::plan::Plan;
use crate::error::SearchError;
use crate::index::{Id, Term};
use crate::text;
use crate::value::strings;

pub(super) type Filtered = Result<RoaringBitmap, SearchError>;

/// Copying or combining this many bytes of bitmaps costs one step.
const STEP_BYTES: usize = 16;

impl Search<'_, '_> {
    pub(super) fn filter(&mut self, plan: &Plan<'_>, within: &RoaringBitmap) -> Filtered {
        let mut found = RoaringBitmap::new();
        match plan {
            _ if within.is_empty() => {}
            Plan::And(operands) => {
                let mut left = Cow::Borrowed(within);
                for operand in self.in_order(operands, within.len())? {
                    left = Cow::Owned(self.filter(operand, &left)?);
                }
                self.spend_on(&left)?;
                found = left.into_owned();
            }
            Plan::Or(operands) => {
                for operand in operands {
                    if let Plan::Terms(groups) = operand {
                        self.collect(groups.iter().flatten(), within, &mut found)?;
                    } else {
                        let own = self.filter(operand, within)?;
                        if !own.is_empty() {
                            found |= own;
                            self.spend_on(&found)?;
                        }
                    }
                }
            }
            Plan::Not(operand) => {
                self.spend_on(within)?;
                found = within - self.filter(operand, within)?;
            }
            Plan::Missing { field } => {
                self.spend_on(within)?;
                found = within - &self.index.present[*field];
            }
            Plan::Terms(groups) => self.collect(groups.iter().flatten(), within, &mut found)?,
            Plan::Pattern(pattern) => found = self.with_pattern(pattern, within)?,
            Plan::Phrase {
                field,
                words,
                whole,
            } => {
                let candidates = self.with_all(*field, words, within)?;
                found = match whole {
                    Some(whole) => self.with_value(*field, whole, &candidates)?,
                    None => self.with_phrase(*field, words, &candidates)?,
                };
            }
            Plan::Range { field, ordinals } => found = self.in_range(*field, ordinals, within)?,
            Plan::Near { probe, radius } => {
                self.scan(&self.probes[*probe], within, |id, distance| {
                    if distance <= *radius {
                        found.insert(id);
                    }
                })?;
            }
        }
        Ok(found)
    }

    fn spend_on(&mut self, ids: &RoaringBitmap) -> Result<(), SearchError> {
        self.budget.spend(ids.serialized_size() / STEP_BYTES)
    }

    /// Adds the candidates that have any of the terms to `found`.
    pub(super) fn collect<'t>(
        &mut self,
        terms: impl IntoIterator<Item = &'t (usize, &'t Term)>,
        within: &RoaringBitmap,
        found: &mut RoaringBitmap,
    ) -> Result<(), SearchError> {
        for (_, term) in terms {
            self.budget.spend(term.postings.collect(within, found))?;
        }
        Ok(())
    }

    /// The candidates that have all of the words. If there are none, those that have none.
    fn with_all(&mut self, field: usize, words: &[&Term], within: &RoaringBitmap) -> Filtered {
        if words.is_empty() {
            self.spend_on(within)?;
            return Ok(within & &self.terms(field).wordless);
        }
        let mut rarest_first = words.to_vec();
        rarest_first.sort_by_key(|it| it.postings.len());
        let mut candidates = Cow::Borrowed(within);
        for word in rarest_first {
            let mut left = RoaringBitmap::new();
            self.collect(&[(field, word)], &candidates, &mut left)?;
            candidates = Cow::Owned(left);
        }
        Ok(candidates.into_owned())
    }

    fn with_phrase(&mut self, field: usize, words: &[&Term], within: &RoaringBitmap) -> Filtered {
        let phrase: Vec<u32> = words.iter().map(|it| it.number).collect();
        let terms = self.terms(field);
        select(within, |id| {
            terms.sequence(id).has_phrase(&phrase, self.budget)
        })
    }

    fn with_value(&mut self, field: usize, whole: &[u8], within: &RoaringBitmap) -> Filtered {
        let (terms, key_type) = (self.terms(field), self.index.schema.key_type);
        select(within, |id| {
            self.budget.spend(2 + terms.value(id).len() / 128)?;
            // No character is more than three times as long as its lower case.
            for string in
                strings(terms.value(id), key_type).filter(|it| it.len() <= 3 * whole.len())
            {
                self.budget.spend(2 + string.len() / 8)?;
                if text::lowercase(string) == whole {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    /// Reads the range if that is clearly shorter than the list of candidates, and otherwise
    /// checks each candidate.
    fn in_range(
        &mut self,
        field: usize,
        ordinals: &RangeInclusive<i64>,
        within: &RoaringBitmap,
    ) -> Filtered {
        let numbers = self.numbers(field);
        let listed_max = within.len() as usize / 8;
        let mut ids: Vec<Id> = Vec::new();
        for id in numbers.between(ordinals).take(listed_max) {
            self.budget.spend(1)?;
            ids.push(id);
        }
        if ids.len() < listed_max {
            self.budget.spend(5 * ids.len())?;
            ids.sort_unstable();
            return Ok(ids.into_iter().filter(|&id| within.contains(id)).collect());
        }
        select(within, |id| {
            let mut own = numbers.of(id);
            self.budget.spend(1 + own.size_hint().0)?;
            Ok(own.any(|it| ordinals.contains(&it)))
        })
    }
}

/// Examines each candidate.
pub(super) fn select(
    within: &RoaringBitmap,
    mut is_match: impl FnMut(Id) -> Result<bool, SearchError>,
) -> Filtered {
    let mut ids = Vec::new();
    for id in within {
        ids.extend(is_match(id)?.then_some(id));
    }
    Ok(ids.into_iter().collect())
}
