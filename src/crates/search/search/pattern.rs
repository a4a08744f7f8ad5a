//! Filtered prefixes, suffixes and infixes. It reads either the dictionary or the values of the
//! candidates, whichever is less work.

use std::collections::BTreeSet;

use memchr::memmem::Finder;
use roaring::RoaringBitmap;

use super::Search;
use super::filter::{Filtered, select};
use crate::error::SearchError;
use crate::index::{Id, Term, Terms, for_each_term};
use crate::limits::Budget;
use crate::query::Match;
use crate::schema::Field;
use crate::value::strings;

/// About what it costs to compare a term of the dictionary and to collect its documents.
const TERM_STEPS: usize = 10;
/// What it costs to keep a word for scoring.
const EXPANSION_STEPS: usize = 40;

pub(super) struct Pattern {
    pub(super) fields: Vec<usize>,
    part: Finder<'static>,
    mode: Match,
}

impl Pattern {
    pub(super) fn new(fields: &[usize], part: &[u8], mode: Match) -> Self {
        Self {
            fields: fields.to_vec(),
            part: Finder::new(part).into_owned(),
            mode,
        }
    }

    /// The terms that may match. Only a prefix avoids reading the whole dictionary.
    pub(super) fn range<'t>(&self, terms: &'t Terms) -> impl Iterator<Item = (&'t [u8], &'t Term)> {
        terms.starting_with(if self.mode == Match::Prefix {
            self.part.needle()
        } else {
            &[]
        })
    }

    /// A stopword matches only if it is spelled out: `the*` finds it, and `th*` does not.
    fn matches(&self, term: &[u8], is_stopword: impl FnOnce() -> bool) -> bool {
        let part = self.part.needle();
        let has_part = match self.mode {
            Match::Prefix => term.starts_with(part),
            Match::Suffix => term.ends_with(part),
            _ => self.part.find(term).is_some(),
        };
        has_part && (term == part || !is_stopword())
    }

    /// Visits the matching terms of a dictionary. `visit` returns the steps that it took.
    fn in_dictionary(
        &self,
        terms: &Terms,
        budget: &mut Budget,
        mut visit: impl FnMut(&[u8], &Term) -> usize,
    ) -> Result<(), SearchError> {
        for (text, term) in self.range(terms) {
            budget.spend(4 + text.len() / 16)?;
            if self.matches(text, || term.is_stopword()) {
                budget.spend(visit(text, term))?;
            }
        }
        Ok(())
    }
}

impl Search<'_, '_> {
    pub(super) fn with_pattern(&mut self, pattern: &Pattern, within: &RoaringBitmap) -> Filtered {
        let mut found = RoaringBitmap::new();
        for &field in &pattern.fields {
            if self.prefers_dictionary(pattern, field, within)? {
                pattern.in_dictionary(self.terms(field), self.budget, |_, term| {
                    term.postings.collect(within, &mut found)
                })?;
            } else {
                found |= select(within, |id| {
                    Ok(self.in_value(pattern, field, id, |_| {})? > 0)
                })?;
            }
        }
        Ok(found)
    }

    /// Words that match the pattern, among them all those that the candidates have.
    pub(super) fn expansions(
        &mut self,
        pattern: &Pattern,
        within: &RoaringBitmap,
    ) -> Result<BTreeSet<Vec<u8>>, SearchError> {
        let mut words = BTreeSet::new();
        for &field in &pattern.fields {
            if self.prefers_dictionary(pattern, field, within)? {
                pattern.in_dictionary(self.terms(field), self.budget, |word, _| {
                    words.insert(word.to_vec());
                    EXPANSION_STEPS
                })?;
            } else {
                for id in within {
                    let count = self.in_value(pattern, field, id, |word| {
                        words.insert(word.to_vec());
                    })?;
                    self.budget.spend(count * EXPANSION_STEPS)?;
                }
            }
        }
        Ok(words)
    }

    /// It always does for NOINDEX, whose dictionary is empty.
    fn prefers_dictionary(
        &mut self,
        pattern: &Pattern,
        field: usize,
        within: &RoaringBitmap,
    ) -> Result<bool, SearchError> {
        let terms = self.terms(field);
        let mean_bytes = terms.values_bytes / self.index.documents_count().max(1);
        let steps = value_steps(&self.index.schema.fields[field], mean_bytes);
        let count_max = within.len() as usize * steps / TERM_STEPS;
        if terms.len() <= count_max || pattern.mode != Match::Prefix {
            return Ok(terms.len() <= count_max);
        }
        let count = pattern.range(terms).take(count_max + 1).count();
        self.budget.spend(count)?;
        Ok(count <= count_max)
    }

    /// Visits and counts the matching terms of one document.
    fn in_value(
        &mut self,
        pattern: &Pattern,
        position: usize,
        id: Id,
        mut visit: impl FnMut(&[u8]),
    ) -> Result<usize, SearchError> {
        let schema = &self.index.schema;
        let (field, value) = (&schema.fields[position], self.terms(position).value(id));
        self.budget.spend(value_steps(field, value.len()))?;
        let mut count = 0;
        for string in strings(value, schema.key_type) {
            for_each_term(string, field, |term| {
                if pattern.matches(term, || field.is_text() && schema.is_stopword(term)) {
                    visit(term);
                    count += 1;
                }
            });
        }
        Ok(count)
    }
}

/// What it costs to split a value into its terms, and to compare them.
const fn value_steps(field: &Field, bytes: usize) -> usize {
    3 + if field.is_text() {
        bytes / 2
    } else {
        bytes / 12
    }
}
