//! Turns a query into a plan: patterns and stems become the terms that the index has, and an
//! intersection starts with its rarest operand.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use memchr::memmem::Finder;

use super::Search;
use crate::error::SearchError;
use crate::index::Term;
use crate::query::{Match, Node};
use crate::text;

/// A range with at least this many numbers counts as matching everything.
const COUNTED_MAX: usize = 64;
/// What it costs to keep a term that a pattern matches.
const EXPANSION_STEPS: usize = 40;

pub(super) struct Plan<'a> {
    pub(super) step: Step<'a>,
    /// About how many documents match. Steps that examine each candidate have the highest value.
    estimate: u64,
}

/// Terms that are scored as one, each with its field.
pub(super) type Group<'a> = Vec<(usize, &'a Term)>;

pub(super) enum Step<'a> {
    And(Vec<Plan<'a>>),
    Or(Vec<Plan<'a>>),
    Not(Box<Plan<'a>>),
    /// Any term of any group.
    Terms(Vec<Group<'a>>),
    Phrase {
        field: usize,
        words: Vec<&'a Term>,
        whole: Option<Vec<u8>>,
    },
    Range {
        field: usize,
        ordinals: RangeInclusive<i64>,
    },
    Missing {
        field: usize,
    },
    Near {
        probe: usize,
        radius: f32,
    },
}

impl<'a> Search<'a, '_> {
    pub(super) fn plan(&mut self, node: &Node) -> Result<Plan<'a>, SearchError> {
        let step = match *node {
            Node::And(ref operands) => {
                let mut plans = self.plan_all(operands)?;
                plans.sort_by_key(|it| it.estimate);
                Step::And(plans)
            }
            Node::Or(ref operands) => Step::Or(self.plan_all(operands)?),
            Node::Not(ref operand) => Step::Not(Box::new(self.plan(operand)?)),
            Node::Term {
                ref fields,
                ref text,
                mode,
            } => Step::Terms(match mode {
                Match::Exact => vec![self.exact(fields, text)],
                Match::Stem => self.forms(fields, text),
                _ => self.expansions(fields, text, mode)?,
            }),
            Node::Phrase {
                ref fields,
                ref words,
                ref whole,
            } => Step::Or(
                fields
                    .iter()
                    .filter_map(|&it| self.phrase(it, words, whole.as_deref()))
                    .collect(),
            ),
            Node::Range {
                field,
                ref ordinals,
            } => Step::Range {
                field,
                ordinals: ordinals.clone(),
            },
            Node::Missing { field } => Step::Missing { field },
            Node::Near { probe, radius } => Step::Near { probe, radius },
        };
        Ok(self.estimated(step))
    }

    fn plan_all(&mut self, nodes: &[Node]) -> Result<Vec<Plan<'a>>, SearchError> {
        nodes.iter().map(|node| self.plan(node)).collect()
    }

    fn estimated(&self, step: Step<'a>) -> Plan<'a> {
        let everything = u64::from(u32::MAX);
        let estimate = match &step {
            Step::And(plans) => plans.first().map_or(everything, |it| it.estimate),
            Step::Or(plans) => plans
                .iter()
                .map(|it| it.estimate)
                .fold(0, u64::saturating_add),
            Step::Terms(groups) => groups.iter().flatten().map(|it| it.1.postings.len()).sum(),
            Step::Phrase { words, .. } => {
                words.iter().map(|it| it.postings.len()).min().unwrap_or(0)
            }
            Step::Range { field, ordinals } => {
                match self
                    .numbers(*field)
                    .between(ordinals)
                    .take(COUNTED_MAX)
                    .count()
                {
                    COUNTED_MAX => everything,
                    count => count as u64,
                }
            }
            Step::Not(_) | Step::Missing { .. } => everything,
            Step::Near { .. } => u64::MAX,
        };
        Plan { step, estimate }
    }

    fn exact(&self, fields: &[usize], text: &[u8]) -> Group<'a> {
        let in_field = |&field: &usize| Some((field, self.terms(field).get(text)?));
        fields.iter().filter_map(in_field).collect()
    }

    /// The word, the inflections of its stem, and the stem. As in Redis, an inflected word is in
    /// two groups, so its exact form scores higher than its relatives.
    fn forms(&self, fields: &[usize], word: &[u8]) -> Vec<Group<'a>> {
        let mut stemmed = fields.to_vec();
        stemmed.retain(|&it| self.index.schema.fields[it].is_stemmed());
        let stem = text::stem(word);
        let mut inflections = Vec::new();
        for &field in &stemmed {
            let terms = self
                .terms(field)
                .inflections_of(stem.as_deref().unwrap_or(word));
            inflections.extend(terms.map(|term| (field, term)));
        }
        let mut groups = vec![self.exact(fields, word), inflections];
        let stem = stem.filter(|it| !self.index.schema.is_stopword(it));
        groups.extend(stem.map(|stem| self.exact(&stemmed, &stem)));
        groups
    }

    /// Every term that a pattern matches. Only a prefix avoids reading the whole dictionary.
    fn expansions(
        &mut self,
        fields: &[usize],
        part: &[u8],
        mode: Match,
    ) -> Result<Vec<Group<'a>>, SearchError> {
        let prefix = if mode == Match::Prefix { part } else { &[] };
        let finder = Finder::new(part);
        let mut groups = BTreeMap::<&[u8], Group<'a>>::new();
        for &field in fields {
            for (text, term) in self.terms(field).starting_with(prefix) {
                self.budget.spend(4 + text.len() / 16)?;
                let is_match = match mode {
                    _ if term.is_stopword() => text == part,
                    Match::Suffix => text.ends_with(part),
                    Match::Infix => finder.find(text).is_some(),
                    _ => true,
                };
                if is_match {
                    self.budget.spend(EXPANSION_STEPS)?;
                    groups.entry(text).or_default().push((field, term));
                }
            }
        }
        Ok(groups.into_values().collect())
    }

    /// `None` if the field lacks one of the words.
    fn phrase(&self, field: usize, words: &[Vec<u8>], whole: Option<&[u8]>) -> Option<Plan<'a>> {
        let words = words.iter().map(|word| self.terms(field).get(word));
        let words = words.collect::<Option<_>>()?;
        Some(self.estimated(Step::Phrase {
            field,
            words,
            whole: whole.map(<[u8]>::to_vec),
        }))
    }
}
