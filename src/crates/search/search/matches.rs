//! All that a query matches. If the index has that set as it is, it is neither copied nor listed.

use std::borrow::Cow;
use std::ops::RangeInclusive;

use roaring::RoaringBitmap;

use super::Search;
use super::plan::Plan;
use crate::error::SearchError;
use crate::index::{BLOCK_LEN_MAX, Id, Numbers, Postings};

pub(super) enum Matches<'a> {
    Listed(Cow<'a, RoaringBitmap>),
    /// A range of a single-valued field, and the number of its documents.
    Range(&'a Numbers, RangeInclusive<i64>, usize),
}

impl Matches<'_> {
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Listed(ids) => ids.len() as usize,
            Self::Range(.., count) => *count,
        }
    }

    pub(super) fn contains(&self, id: Id) -> bool {
        match self {
            Self::Listed(ids) => ids.contains(id),
            Self::Range(numbers, ordinals, _) => numbers.of(id).any(|it| ordinals.contains(&it)),
        }
    }
}

impl<'a> Search<'a, '_> {
    pub(super) fn matches(&mut self, plan: &Plan<'a>) -> Result<Matches<'a>, SearchError> {
        let live = &self.index.live;
        match plan {
            Plan::And(operands) if operands.is_empty() => {
                return Ok(Matches::Listed(Cow::Borrowed(live)));
            }
            Plan::And(operands) | Plan::Or(operands) if operands.len() == 1 => {
                return self.matches(&operands[0]);
            }
            Plan::Terms(groups) => {
                let mut terms = groups.iter().flatten().map(|it| &it.1.postings);
                if let (Some(Postings::Many { ids, .. }), None) = (terms.next(), terms.next()) {
                    return Ok(Matches::Listed(Cow::Borrowed(ids)));
                }
            }
            Plan::Range { field, ordinals } if self.numbers(*field).is_single_valued() => {
                let numbers = self.numbers(*field);
                let count = numbers.count_between(ordinals);
                self.budget.spend(count / BLOCK_LEN_MAX)?;
                return Ok(Matches::Range(numbers, ordinals.clone(), count));
            }
            _ => {}
        }
        Ok(Matches::Listed(Cow::Owned(self.filter(plan, live)?)))
    }

    /// The ids of the matches of `plan`, for work that visits each of them.
    pub(super) fn list<'m>(
        &mut self,
        plan: &Plan<'_>,
        matches: &'m Matches<'_>,
    ) -> Result<Cow<'m, RoaringBitmap>, SearchError> {
        match matches {
            Matches::Listed(ids) => Ok(Cow::Borrowed(ids)),
            Matches::Range(..) => self.filter(plan, &self.index.live).map(Cow::Owned),
        }
    }
}
