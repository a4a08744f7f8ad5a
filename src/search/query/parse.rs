//! Parses operators and text by recursive descent. The precedence is Redis's, tightest first:
//!
//! | dialect | order |
//! |---|---|
//! | 1 | a run of bare words, union, `@field:`, intersection, `-` |
//! | 2 | `@field:` and `-`, intersection, union |

use super::scanner::Parser;
use super::{Dialect, Match, Node, Query, Syntax};
use crate::error::SearchError;
use crate::limits::Budget;
use crate::schema::{Flag, Schema};
use crate::text;

/// What a node costs to parse and to plan. It also bounds the memory of a query.
pub(super) const NODE_STEPS: usize = 100;

/// `None` stands for a part that has only stopwords, which its operator leaves out.
type Parsed = Result<Option<Node>, SearchError>;

pub(crate) fn parse(
    query: &[u8],
    schema: &Schema,
    syntax: &Syntax<'_>,
    budget: &mut Budget,
) -> Result<Query, SearchError> {
    budget.spend(query.len() * 4)?;
    let mut parser = Parser {
        query,
        at: 0,
        depth: 0,
        schema,
        syntax,
        budget,
        probes: Vec::new(),
    };
    let positions = 0..schema.fields.len();
    let fields: Vec<usize> = positions
        .filter(|&it| schema.fields[it].is_text())
        .collect();
    let filter = match parser.peek() {
        Some(_) => parser.expression(&fields)?,
        None => None,
    };
    let nearest = parser.nearest()?;
    if parser.peek().is_some() {
        return Err(parser.error());
    }
    Ok(Query {
        filter: filter.unwrap_or(Node::Or(Vec::new())),
        nearest,
        probes: parser.probes,
    })
}

/// `fields` are the TEXT fields in which words are looked for.
impl Parser<'_> {
    fn expression(&mut self, fields: &[usize]) -> Parsed {
        match self.syntax.dialect {
            Dialect::One => self.intersection(b"", |it| it.field_operand(fields)),
            Dialect::Two => self.union(|it| it.intersection(b"", |it| it.unary(fields))),
        }
    }

    /// What `@field:` applies to.
    fn field_operand(&mut self, fields: &[usize]) -> Parsed {
        match self.syntax.dialect {
            Dialect::One => self.union(|it| it.unary(fields)),
            Dialect::Two => self.unary(fields),
        }
    }

    /// What `-` applies to.
    fn negated_operand(&mut self, fields: &[usize]) -> Parsed {
        match self.syntax.dialect {
            Dialect::One => self.intersection(b"-\"", |it| it.field_operand(fields)),
            Dialect::Two => self.unary(fields),
        }
    }

    fn union(&mut self, operand: impl Fn(&mut Self) -> Parsed) -> Parsed {
        let mut operands = Vec::from_iter(operand(self)?);
        while self.peek().is_some() && self.accept("|") {
            operands.extend(operand(self)?);
        }
        Ok(join(operands, Node::Or))
    }

    /// Reads operands up to the end of the group, or up to one that starts with a byte of `ends`.
    fn intersection(&mut self, ends: &[u8], operand: impl Fn(&mut Self) -> Parsed) -> Parsed {
        let mut operands = Vec::from_iter(operand(self)?);
        while self
            .peek()
            .is_some_and(|it| !b"|)=".contains(&it) && !ends.contains(&it))
        {
            operands.extend(operand(self)?);
        }
        Ok(join(operands, Node::And))
    }

    /// Every recursion passes here.
    fn unary(&mut self, fields: &[usize]) -> Parsed {
        if self.depth > self.budget.depth_max {
            return Err(SearchError::TooDeep);
        }
        self.budget.spend(NODE_STEPS)?;
        self.depth += 1;
        let node = self.primary(fields)?;
        self.depth -= 1;
        self.attributes(match node {
            Some(Node::Near { probe, .. }) => Some(probe),
            _ => None,
        })?;
        Ok(node)
    }

    fn primary(&mut self, fields: &[usize]) -> Parsed {
        match self.peek() {
            Some(b'%') => Err(SearchError::Unsupported("fuzzy matching (%)".into())),
            Some(b'~') => Err(SearchError::Unsupported("an optional term (~)".into())),
            _ if self.accept("(") => {
                let inner = self.expression(fields)?;
                self.expect(")")?;
                Ok(inner)
            }
            _ if negative_number_len(self.rest()) == 0 && self.accept("-") => Ok(self
                .negated_operand(fields)?
                .map(|it| Node::Not(Box::new(it)))),
            _ if self.accept("@") => self.in_field(),
            _ if self.accept_all(&["ismissing", "(", "@"]) => self.missing().map(Some),
            _ if self.syntax.dialect == Dialect::One && self.is_at_bare_word() => {
                let mut words = Vec::new();
                while self.peek().is_some() && self.is_at_bare_word() {
                    words.extend(self.text(fields)?);
                }
                Ok(join(words, Node::And))
            }
            _ => self.text(fields),
        }
    }

    fn is_at_bare_word(&self) -> bool {
        let (word, after) = self.rest().split_at(text::word_len(self.rest()));
        !word.is_empty() && !after.starts_with(b"*") && !after.starts_with(b"(@")
    }

    /// What follows an `@`.
    fn in_field(&mut self) -> Parsed {
        let mut fields = vec![self.field()?];
        if let Some(node) = self.predicate(fields[0])? {
            return Ok(Some(node));
        }
        while self.accept("|") {
            fields.push(self.field()?);
        }
        self.expect(":")?;
        fields.sort_unstable();
        fields.dedup();
        let mut named = fields.iter().map(|&it| &self.schema.fields[it]);
        match named.find(|it| !it.is_text()) {
            Some(other) => Err(other.lacks("TEXT")),
            None => self.field_operand(&fields),
        }
    }

    /// A word or a phrase, with any `*` before and after it, or `*` alone.
    fn text(&mut self, fields: &[usize]) -> Parsed {
        self.budget.spend(NODE_STEPS * fields.len().max(1))?;
        self.refuse_wildcard()?;
        let mut mode = match self.accept_adjacent("*") {
            true => Match::Suffix,
            false => self.syntax.word_mode,
        };
        let is_parameter = self.rest().starts_with(b"$");
        let word = if self.is_at_quote() {
            let quoted = self.quoted()?;
            if mode != Match::Suffix && !self.rest().starts_with(b"*") {
                return self.phrase(fields, quoted);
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
        let word = text::lowercase(&word).into_owned();
        // A parameter is a user's input, which must not be able to remove its condition.
        if !is_parameter && mode == self.syntax.word_mode && self.schema.is_stopword(&word) {
            return Ok(None);
        }
        self.term(fields, word, mode).map(Some)
    }

    fn phrase(&mut self, fields: &[usize], quoted: &[u8]) -> Parsed {
        let mut words = Vec::new();
        for word in text::words(quoted).filter(|it| !self.schema.is_stopword(it)) {
            self.budget.spend(NODE_STEPS * fields.len().max(1))?;
            words.push(word.into_owned());
        }
        match words.len() {
            0 if !quoted.is_empty() => Ok(None),
            0 | 1 => self.term(fields, words.concat(), Match::Exact).map(Some),
            _ => Ok(Some(Node::Phrase {
                fields: fields.to_vec(),
                words,
            })),
        }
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

pub(super) fn join(mut operands: Vec<Node>, operator: fn(Vec<Node>) -> Node) -> Option<Node> {
    match operands.len() {
        0 | 1 => operands.pop(),
        _ => Some(operator(operands)),
    }
}

/// As in Redis, `-7` is a word. Otherwise `user-7` would match every user but that one.
fn negative_number_len(text: &[u8]) -> usize {
    let after_sign = text.strip_prefix(b"-").unwrap_or_default();
    match &after_sign[..text::word_len(after_sign)] {
        word @ [_, ..] if word.iter().all(u8::is_ascii_digit) => 1 + word.len(),
        _ => 0,
    }
}
