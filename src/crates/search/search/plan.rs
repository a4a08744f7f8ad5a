//! Turns a query into a plan: its words and their stems become the terms that the index has.

use std::ops::RangeInclusive;

use super::Search;
use super::pattern::Pattern;
use crate::index::Term;
use crate::query::{Match, Node};
use crate::text;

/// Terms that are scored as one, each with its field.
pub(super) type Group<'a> = Vec<(usize, &'a Term)>;

pub(super) enum Plan<'a> {
    And(Vec<Plan<'a>>),
    Or(Vec<Plan<'a>>),
    Not(Box<Plan<'a>>),
    /// Any term of any group.
    Terms(Vec<Group<'a>>),
    Pattern(Box<Pattern>),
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
    pub(super) fn plan(&self, node: &Node) -> Plan<'a> {
        let all = |nodes: &[Node]| nodes.iter().map(|it| self.plan(it)).collect();
        match *node {
            Node::And(ref operands) => Plan::And(all(operands)),
            Node::Or(ref operands) => Plan::Or(all(operands)),
            Node::Not(ref operand) => Plan::Not(Box::new(self.plan(operand))),
            Node::Term {
                ref fields,
                ref text,
                mode,
            } => match mode {
                Match::Exact => Plan::Terms(vec![self.exact(fields, text)]),
                Match::Stem => Plan::Terms(self.forms(fields, text)),
                _ => Plan::Pattern(Box::new(Pattern::new(fields, text, mode))),
            },
            Node::Phrase {
                ref fields,
                ref words,
                ref whole,
            } => Plan::Or(
                fields
                    .iter()
                    .filter_map(|&it| self.phrase(it, words, whole.as_deref()))
                    .collect(),
            ),
            Node::Range {
                field,
                ref ordinals,
            } => Plan::Range {
                field,
                ordinals: ordinals.clone(),
            },
            Node::Missing { field } => Plan::Missing { field },
            Node::Near { probe, radius } => Plan::Near { probe, radius },
        }
    }

    pub(super) fn exact(&self, fields: &[usize], text: &[u8]) -> Group<'a> {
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

    /// `None` if the field lacks one of the words.
    fn phrase(&self, field: usize, words: &[Vec<u8>], whole: Option<&[u8]>) -> Option<Plan<'a>> {
        let words = words.iter().map(|word| self.terms(field).get(word));
        let words = words.collect::<Option<_>>()?;
        Some(Plan::Phrase {
            field,
            words,
            whole: whole.map(<[u8]>::to_vec),
        })
    }
}
