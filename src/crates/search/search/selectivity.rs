//! Orders the operands of an intersection: first those that leave few candidates, and then the
//! others by what they cost per candidate.

use super::Search;
use super::plan::Plan;
use crate::error::SearchError;

/// Ranges and patterns must be counted. The limit rises until some operand stays below it, so that
/// counting costs little more than reading the rarest operand.
const COUNT_LIMITS: [u64; 4] = [64, 512, 4096, 32_768];
/// The estimate of what has not been counted to its end.
const UNKNOWN: u64 = u64::MAX;

impl Search<'_, '_> {
    pub(super) fn in_order<'p, 't>(
        &mut self,
        operands: &'p [Plan<'t>],
        candidates_count: u64,
    ) -> Result<Vec<&'p Plan<'t>>, SearchError> {
        let many = candidates_count / 8;
        let mut estimates: Vec<_> = operands.iter().map(|it| (many, it)).collect();
        for limit in COUNT_LIMITS
            .into_iter()
            .filter(|&it| it <= candidates_count)
        {
            for (estimate, operand) in &mut estimates {
                *estimate = self.estimate(operand, limit.min(many))?.min(many);
            }
            if estimates.iter().any(|it| it.0 <= limit) {
                break;
            }
        }
        estimates.sort_by_cached_key(|&(estimate, operand)| (estimate, effort(operand)));
        Ok(estimates.into_iter().map(|it| it.1).collect())
    }

    /// An upper bound on the number of matches.
    fn estimate(&mut self, plan: &Plan<'_>, limit: u64) -> Result<u64, SearchError> {
        self.budget.spend(4)?;
        match plan {
            Plan::And(operands) => operands.iter().try_fold(UNKNOWN, |least, it| {
                Ok(least.min(self.estimate(it, limit.min(least))?))
            }),
            Plan::Or(operands) => operands.iter().try_fold(0, |sum: u64, it| {
                Ok(sum.saturating_add(self.estimate(it, limit.saturating_sub(sum))?))
            }),
            Plan::Terms(groups) => Ok(groups.iter().flatten().map(|it| it.1.postings.len()).sum()),
            Plan::Phrase { words, .. } => Ok(words
                .iter()
                .map(|it| it.postings.len())
                .min()
                .unwrap_or(UNKNOWN)),
            Plan::Range { field, ordinals } => {
                self.sum_of_few(self.numbers(*field).between(ordinals).map(|_| 1), limit)
            }
            Plan::Pattern(pattern) => pattern.fields.iter().try_fold(0, |sum: u64, &field| {
                let counts = pattern
                    .range(self.terms(field))
                    .map(|it| it.1.postings.len());
                Ok(sum.saturating_add(self.sum_of_few(counts, limit.saturating_sub(sum))?))
            }),
            Plan::Not(_) | Plan::Missing { .. } | Plan::Near { .. } => Ok(UNKNOWN),
        }
    }

    /// The sum, if there are at most `limit` counts.
    fn sum_of_few(
        &mut self,
        mut counts: impl Iterator<Item = u64>,
        limit: u64,
    ) -> Result<u64, SearchError> {
        let mut sum = 0;
        for count in counts.by_ref().take(limit as usize) {
            self.budget.spend(1)?;
            sum += count;
        }
        Ok(counts.next().map_or(sum, |_| UNKNOWN))
    }
}

/// Ranks a plan by its cost per candidate.
fn effort(plan: &Plan<'_>) -> u8 {
    match plan {
        Plan::And(operands) | Plan::Or(operands) => operands.iter().map(effort).max().unwrap_or(0),
        Plan::Not(operand) => effort(operand),
        Plan::Terms(_) | Plan::Missing { .. } => 0,
        Plan::Range { .. } => 1,
        Plan::Pattern(_) => 2,
        Plan::Phrase { .. } => 3,
        Plan::Near { .. } => 4,
    }
}
