//! Parses words, phrases and patterns in TEXT fields.
//!
//! What is quoted, escaped or a parameter is a user's input. It always remains a condition, and a
//! value that equals it always matches, so neither it nor its negation can widen a query.

use std::borrow::Cow;

use super::parse::{NODE_STEPS, Parsed};
use super::scanner::Parser;
use super::{Match, Node};
use crate::error::SearchError;
use crate::schema::Flag;
use crate::text;

impl Parser<'_> {
    /// A word or a phrase, with any `*` before and after it, or `*` alone.
    pub(super) fn text(&mut self, fields: &[usize]) -> Parsed {
        self.budget.spend(NODE_STEPS * fields.len().max(1))?;
        self.refuse_wildcard()?;
        let start = self.at;
        let mut mode = match self.accept_adjacent("*") {
            true => Match::Suffix,
            false => self.syntax.word_mode,
        };
        let word = if self.is_at_quote() {
            let quoted = self.quoted()?;
            if mode != Match::Suffix && !self.rest().starts_with(b"*") {
                return self.phrase(fields, quoted).map(Some);
            }
            text::unescape(quoted)
        } else if self.accept_adjacent("$") {
            self.parameter()?.to_vec()
        } else if let len @ 1.. = negative_number_len(self.rest()) {
            self.take(len).to_vec()
        } else if mode == Match::Suffix && text::word_len(self.rest()) == 0 {
            return Ok(Some(Node::And(Vec::new())));
        } else {
            self.word()?
        };
        if self.accept_adjacent("*") {
            mode = mode.with_open_end();
        }
        let is_bare = self.query[start..self.at] == word;
        let word = text::lowercase(&word).into_owned();
        if mode == self.syntax.word_mode && self.schema.is_stopword(&word) {
            if is_bare && !self.keeps_stopwords {
                return Ok(None);
            }
            mode = Match::Exact;
        }
        let whole = match is_bare || word.iter().copied().all(text::is_word_byte) {
            true => None,
            false => Some(self.whole_value(fields, &word)?),
        };
        Ok(Some(either(self.term(fields, word, mode)?, whole)))
    }

    fn phrase(&mut self, fields: &[usize], quoted: &[u8]) -> Result<Node, SearchError> {
        let words = self.words(fields, quoted)?;
        let node = match words.len() {
            0 if !quoted.is_empty() => return self.whole_value(fields, quoted),
            0 | 1 => self.term(fields, words.concat(), Match::Exact)?,
            _ => Node::Phrase {
                fields: fields.to_vec(),
                words,
                whole: None,
            },
        };
        let whole = quoted
            .contains(&b'\\')
            .then(|| self.whole_value(fields, &text::unescape(quoted)));
        Ok(either(node, whole.transpose()?))
    }

    fn whole_value(&mut self, fields: &[usize], value: &[u8]) -> Result<Node, SearchError> {
        self.budget.spend(value.len() * fields.len() / 8)?;
        Ok(Node::Phrase {
            fields: fields.to_vec(),
            words: self.words(fields, value)?,
            whole: Some(text::lowercase(value).into_owned()),
        })
    }

    fn words(&mut self, fields: &[usize], text: &[u8]) -> Result<Vec<Vec<u8>>, SearchError> {
        let steps = NODE_STEPS * fields.len().max(1);
        let paid = |word: Cow<'_, [u8]>| self.budget.spend(steps).map(|()| word.into_owned());
        text::words(text).map(paid).collect()
    }

    pub(super) fn term(
        &self,
        fields: &[usize],
        text: Vec<u8>,
        mode: Match,
    ) -> Result<Node, SearchError> {
        if let ([], &[field]) = (&text[..], fields) {
            self.schema.fields[field].require(Flag::IndexEmpty)?;
        }
        Ok(Node::Term {
            fields: fields.to_vec(),
            text,
            mode,
        })
    }
}

fn either(one: Node, other: Option<Node>) -> Node {
    match other {
        Some(other) => Node::Or(vec![one, other]),
        None => one,
    }
}

/// As in Redis, `-7` is a word. Otherwise `user-7` would match every user but that one.
pub(super) fn negative_number_len(text: &[u8]) -> usize {
    let after_sign = text.strip_prefix(b"-").unwrap_or_default();
    match &after_sign[..text::word_len(after_sign)] {
        word @ [_, ..] if word.iter().all(u8::is_ascii_digit) => 1 + word.len(),
        _ => 0,
    }
}
