//! The column of a TAG or TEXT field: an inverted index from terms, which are tags or words, to
//! documents. It keeps each document's value, to sort by it and to find its terms again.
//!
//! Stopwords are terms too, so that a query can ask for them. They have no stem and no score.

use std::borrow::Cow;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;

use super::documents::Documents;
use super::id_pool::IdPool;
use super::ordered::Ordered;
use super::paged::Paged;
use super::postings::Postings;
use super::sequence::{self, GAP, STOPWORD, Sequence};
use super::spelling::Spelling;
use super::{Bytes, Id};
use crate::schema::{Field, FieldKind, Flag, KeyType, Schema};
use crate::text;
use crate::value::strings;

#[derive(Debug, Default)]
pub(crate) struct Terms {
    values: Paged<Bytes>,
    /// The sum of the lengths of the values.
    pub(crate) values_bytes: usize,
    /// Only in a SORTABLE field: the documents by their [`sort_value`].
    pub(crate) sorted: Ordered<Bytes>,
    dictionary: BTreeMap<Spelling, Term>,
    numbers: IdPool,
    /// The stem and the word, for each word that differs from its stem.
    inflections: BTreeSet<(Bytes, Bytes)>,
    /// Only in a TEXT field.
    sequences: Paged<Sequence>,
    /// The documents with a text that has no word, such as `-`.
    pub(crate) wordless: RoaringBitmap,
    /// The sum of the scored lengths of the sequences.
    pub(crate) words_count: usize,
}

#[derive(Debug)]
pub(crate) struct Term {
    pub(crate) number: u32,
    pub(crate) postings: Postings,
}

impl Term {
    pub(crate) const fn is_stopword(&self) -> bool {
        sequence::is_stopword(self.number)
    }
}

impl Terms {
    pub(super) fn set(
        &mut self,
        id: Id,
        encoded: &[u8],
        schema: &Schema,
        field: &Field,
        documents: &Documents,
    ) {
        if self.value(id) == encoded {
            return;
        }
        let before = self.values.replace(id, Bytes::from(encoded));
        self.values_bytes = self.values_bytes + encoded.len() - before.len();
        if field.has(Flag::Sortable) {
            let value_of = |it| sort_value(it, schema, field).map(|it| Bytes::from(&*it));
            if let Some(value) = value_of(&before) {
                self.sorted.remove(&value, id, documents);
            }
            if let Some(value) = value_of(encoded) {
                self.sorted.insert(value, id, documents);
            }
        }
        if field.has(Flag::NoIndex) {
            return;
        }
        for string in strings(&before, schema.key_type) {
            for_each_term(string, field, |term| self.remove(id, term, field));
        }
        self.wordless.remove(id);
        let mut sequence = Vec::new();
        for string in strings(encoded, schema.key_type) {
            if !sequence.is_empty() {
                sequence.push(GAP);
            }
            let start = sequence.len();
            for_each_term(string, field, |term| {
                let number = self.add(id, term, schema, field);
                sequence.extend(field.is_text().then_some(number));
            });
            if field.is_text() && sequence.len() == start && !string.is_empty() {
                self.wordless.insert(id);
            }
        }
        if field.is_text() {
            let sequence = Sequence::new(sequence);
            self.words_count += sequence.scored_len;
            self.words_count -= self.sequences.replace(id, sequence).scored_len;
        }
    }

    /// Returns the number of the term.
    fn add(&mut self, id: Id, term: &[u8], schema: &Schema, field: &Field) -> u32 {
        let entry = self.dictionary.entry(Spelling::new(term));
        let entry = entry.and_modify(|known| known.postings.insert(id));
        let added = entry.or_insert_with(|| {
            let mut number = self.numbers.take();
            assert!(number < GAP, "memory ends before 2^31 terms");
            if field.is_text() && schema.is_stopword(term) {
                number |= STOPWORD;
            } else {
                self.inflections.extend(inflection(term, field));
            }
            Term {
                number,
                postings: Postings::One(id),
            }
        });
        added.number
    }

    fn remove(&mut self, id: Id, term: &[u8], field: &Field) {
        if let Entry::Occupied(mut known) = self.dictionary.entry(Spelling::new(term))
            && known.get_mut().postings.remove(id)
        {
            self.numbers.give_back(known.remove().number & !STOPWORD);
            if let Some(inflection) = inflection(term, field) {
                self.inflections.remove(&inflection);
            }
        }
    }

    /// A document's encoded value.
    pub(crate) fn value(&self, id: Id) -> &[u8] {
        self.values.get(id)
    }

    pub(crate) fn sequence(&self, id: Id) -> &Sequence {
        self.sequences.get(id)
    }

    /// The number of different terms.
    pub(crate) fn len(&self) -> usize {
        self.dictionary.len()
    }

    pub(crate) fn get(&self, term: &[u8]) -> Option<&Term> {
        self.dictionary.get(&Spelling::new(term))
    }

    pub(crate) fn starting_with<'a>(
        &'a self,
        prefix: &[u8],
    ) -> impl Iterator<Item = (&'a [u8], &'a Term)> {
        self.dictionary
            .range(Spelling::new(prefix)..)
            .map(|(text, term)| (text.bytes(), term))
            .take_while(move |it| it.0.starts_with(prefix))
    }

    /// The words that have this stem and differ from it.
    pub(crate) fn inflections_of<'a>(&'a self, stem: &[u8]) -> impl Iterator<Item = &'a Term> {
        let from_stem = self.inflections.range((Bytes::from(stem), Bytes::new())..);
        from_stem
            .take_while(move |it| it.0[..] == *stem)
            .filter_map(|(_, word)| self.get(word))
    }
}

pub(crate) fn for_each_term(string: &[u8], field: &Field, mut visit: impl FnMut(&[u8])) {
    let mut visit = |term: Cow<'_, [u8]>| {
        if !term.is_empty() || field.has(Flag::IndexEmpty) {
            visit(&term);
        }
    };
    match field.kind {
        _ if string.is_empty() => visit(Cow::Borrowed(string)),
        FieldKind::Tag { separator: None } => visit(field.normalize(string)),
        FieldKind::Tag {
            separator: Some(separator),
        } => {
            let tags = string.split(|&byte| byte == separator);
            tags.map(|tag| field.normalize(tag.trim_ascii()))
                .for_each(visit);
        }
        _ => text::words(string).for_each(visit),
    }
}

/// What SORTBY compares of an encoded value.
pub(crate) fn sort_value<'a>(
    encoded: &'a [u8],
    schema: &Schema,
    field: &Field,
) -> Option<Cow<'a, [u8]>> {
    let first = strings(encoded, schema.key_type).next()?;
    Some(if sorts_in_lower_case(schema, field) {
        text::lowercase(first)
    } else {
        first.into()
    })
}

pub(crate) fn sorts_in_lower_case(schema: &Schema, field: &Field) -> bool {
    schema.key_type == KeyType::Hash
        && field.has(Flag::Sortable)
        && !field.has(Flag::Unnormalized)
        && !field.has(Flag::CaseSensitive)
}

fn inflection(word: &[u8], field: &Field) -> Option<(Bytes, Bytes)> {
    if !field.is_stemmed() {
        return None;
    }
    Some((Bytes::from(text::stem(word)?.as_slice()), Bytes::from(word)))
}
