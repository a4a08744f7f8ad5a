//! Okapi BM25, which Redis calls BM25STD. Only words score, and no stopwords. An occurrence counts
//! with the weight of its field, both in a word's frequency and in a document's length.

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use super::Search;
use super::matches::Matches;
use super::plan::Plan;
use crate::error::SearchError;
use crate::index::{Id, Term, Terms};

/// How quickly repeating a word stops raising the score.
const K1: f64 = 1.2;
/// How much the length of a document lowers its score.
const B: f64 = 0.75;

/// Scores in the order of their ids. It is empty for a query without words.
#[derive(Default)]
pub(super) struct Scores(Vec<(Id, f64)>);

impl Scores {
    pub(super) fn of(&self, id: Id) -> f64 {
        self.at(self.position(id, 0))
    }

    /// The score of the match at a position.
    pub(super) fn at(&self, position: usize) -> f64 {
        self.0.get(position).map_or(0.0, |it| it.1)
    }

    /// The position of a match, which is at least `from`. Ids differ, which bounds the search.
    fn position(&self, id: Id, from: usize) -> usize {
        let rest = &self.0[from..];
        let distance_max = rest.first().map_or(0, |it| (id - it.0) as usize);
        from + rest[..distance_max.min(rest.len())].partition_point(|it| it.0 < id)
    }
}

impl Search<'_, '_> {
    pub(super) fn scores(
        &mut self,
        plan: &Plan<'_>,
        matches: &Matches<'_>,
    ) -> Result<Scores, SearchError> {
        let mut scores = Scores::default();
        if self.has_words(plan) {
            let matches = &*self.list(plan, matches)?;
            self.budget.spend_each(matches.len(), 1)?;
            scores.0.extend(matches.iter().map(|id| (id, 0.0)));
            self.add_plan(plan, matches, &mut scores)?;
        }
        Ok(scores)
    }

    pub(super) fn has_words(&self, plan: &Plan<'_>) -> bool {
        match plan {
            Plan::And(operands) | Plan::Or(operands) => {
                operands.iter().any(|it| self.has_words(it))
            }
            Plan::Terms(groups) => {
                let first = groups.iter().flatten().next();
                first.is_some_and(|it| self.index.schema.fields[it.0].is_text())
            }
            Plan::Pattern(pattern) => pattern
                .fields
                .iter()
                .any(|&it| self.index.schema.fields[it].is_text()),
            _ => matches!(plan, Plan::Phrase { .. }),
        }
    }

    /// Adds what `plan` contributes to the scores of documents that match it.
    fn add_plan(
        &mut self,
        plan: &Plan<'_>,
        matches: &RoaringBitmap,
        scores: &mut Scores,
    ) -> Result<(), SearchError> {
        match plan {
            _ if !self.has_words(plan) => Ok(()),
            Plan::And(operands) => operands
                .iter()
                .try_for_each(|it| self.add_plan(it, matches, scores)),
            Plan::Or(operands) => operands.iter().try_for_each(|operand| {
                let own = self.filter(operand, matches)?;
                self.add_plan(operand, &own, scores)
            }),
            Plan::Terms(groups) => groups
                .iter()
                .try_for_each(|it| self.add_group(it, matches, scores)),
            Plan::Pattern(pattern) => {
                self.expansions(pattern, matches)?
                    .iter()
                    .try_for_each(|word| {
                        self.add_group(&self.exact(&pattern.fields, word), matches, scores)
                    })
            }
            Plan::Phrase { field, words, .. } => words
                .iter()
                .try_for_each(|&word| self.add_group(&[(*field, word)], matches, scores)),
            _ => Ok(()),
        }
    }

    fn add_group(
        &mut self,
        group: &[(usize, &Term)],
        matches: &RoaringBitmap,
        scores: &mut Scores,
    ) -> Result<(), SearchError> {
        if group.iter().all(|it| it.1.is_stopword()) {
            return Ok(());
        }
        let index = self.index;
        let mut holders = RoaringBitmap::new();
        self.collect(group, &index.live, &mut holders)?;
        let (all_count, holders_count) = (index.live.len() as f64, holders.len() as f64);
        let rarity = ((all_count - holders_count + 0.5) / (holders_count + 0.5)).ln_1p();
        let fields = index.schema.fields.iter().enumerate();
        let texts: SmallVec<(&Terms, f64), 4> = fields
            .filter(|it| it.1.is_text())
            .map(|(at, field)| (self.terms(at), field.weight()))
            .collect();
        let mean_length = weighted_sum(&texts, |terms| terms.words_count) / all_count;
        let mut at = 0;
        for id in holders & matches {
            let mut frequency = 0.0;
            for &(field, term) in group {
                let sequence = self.terms(field).sequence(id);
                self.budget.spend(2 + sequence.len() / 32)?;
                frequency +=
                    sequence.count(term.number) as f64 * index.schema.fields[field].weight();
            }
            self.budget.spend(texts.len())?;
            let length = weighted_sum(&texts, |terms| terms.sequence(id).scored_len);
            at = scores.position(id, at);
            if frequency > 0.0 {
                let damping = K1 * (1.0 - B + B * length / mean_length);
                scores.0[at].1 += rarity * frequency * (K1 + 1.0) / (frequency + damping);
            }
        }
        Ok(())
    }
}

/// Sums a number of words over the TEXT fields, each with its weight.
fn weighted_sum(texts: &[(&Terms, f64)], count: impl Fn(&Terms) -> usize) -> f64 {
    texts
        .iter()
        .map(|(terms, weight)| count(terms) as f64 * weight)
        .sum()
}
