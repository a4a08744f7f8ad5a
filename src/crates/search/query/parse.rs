//! Parses operators by recursive descent. The precedence is Redis's, tightest first:
//!
//! | dialect | order |
//! |---|---|
//! | 1 | a run of bare words, union, `@field:`, intersection, `-` |
//! | 2 | `@field:` and `-`, intersection, union |

use super::scanner::Parser;
use super::words::negative_number_len;
use super::{Dialect, Node, Query, Syntax};
use crate::error::SearchError;
use crate::limits::Budget;
use crate::schema::Schema;
use crate::text;

/// What a node costs to parse and to plan. It also bounds the memory of a query.
pub(super) const NODE_STEPS: usize = 100;

/// `None` stands for a part that has only bare stopwords, which its operator leaves out.
pub(super) type Parsed = Result<Option<Node>, SearchError>;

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
        keeps_stopwords: false,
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
            None => self.field_condition(&fields),
        }
    }

    /// A field that is named always gets a condition: if it has only stopwords, they count.
    fn field_condition(&mut self, fields: &[usize]) -> Parsed {
        if self.peek() == Some(b'@') {
            return Err(self.error());
        }
        let start = self.at;
        if let Some(node) = self.field_operand(fields)? {
            return Ok(Some(node));
        }
        (self.at, self.keeps_stopwords) = (start, true);
        let node = self.field_operand(fields);
        self.keeps_stopwords = false;
        node
    }
}

pub(super) fn join(mut operands: Vec<Node>, operator: fn(Vec<Node>) -> Node) -> Option<Node> {
    match operands.len() {
        0 | 1 => operands.pop(),
        _ => Some(operator(operands)),
    }
}
