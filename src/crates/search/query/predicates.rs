//! Parses the conditions on one field that is not TEXT.

use std::ops::RangeInclusive;

use super::parse::{NODE_STEPS, join};
use super::scanner::{Parser, len_until};
use super::{Match, Node};
use crate::arguments::parse_float;
use crate::error::SearchError;
use crate::schema::{FieldKind, Flag};
use crate::text;
use crate::value::ordinal;

impl Parser<'_> {
    /// What follows `@field`, unless that is text.
    pub(super) fn predicate(&mut self, field: usize) -> Result<Option<Node>, SearchError> {
        if self.accept_all(&[":", "{"]) {
            self.tags(field)
        } else if self.accept_all(&[":", "[", "VECTOR_RANGE"]) {
            self.vector_range(field).map(Some)
        } else if self.accept_all(&[":", "["]) {
            self.interval(field).map(Some)
        } else {
            let mut operators = ["==", "!=", "<=", ">=", "<", ">"].into_iter();
            let operator = operators.find(|it| self.accept(it));
            operator.map(|it| self.comparison(field, it)).transpose()
        }
    }

    /// What follows `ismissing(@`.
    pub(super) fn missing(&mut self) -> Result<Node, SearchError> {
        let field = self.field()?;
        self.schema.fields[field].require(Flag::IndexMissing)?;
        self.expect(")")?;
        Ok(Node::Missing { field })
    }

    fn tags(&mut self, position: usize) -> Result<Option<Node>, SearchError> {
        let field = &self.schema.fields[position];
        if !matches!(field.kind, FieldKind::Tag { .. }) {
            return Err(field.lacks("TAG"));
        }
        let mut tags = Vec::new();
        while tags.is_empty() || self.accept("|") {
            self.budget.spend(NODE_STEPS)?;
            let mut mode = if self.accept("*") {
                Match::Suffix
            } else {
                Match::Exact
            };
            let tag = self.tag()?;
            if self.accept_adjacent("*") {
                mode = mode.with_open_end();
            }
            tags.push(self.term(&[position], field.normalize(&tag).into_owned(), mode)?);
        }
        self.expect("}")?;
        Ok(join(tags, Node::Or))
    }

    fn tag(&mut self) -> Result<Vec<u8>, SearchError> {
        self.refuse_wildcard()?;
        if self.is_at_quote() {
            return self.quoted().map(text::unescape);
        }
        if self.accept_adjacent("$") {
            return self.parameter().map(<[u8]>::to_vec);
        }
        let len = len_until(self.rest(), b"{|}*").filter(|&len| len > 0);
        let len = len.ok_or_else(|| self.error())?;
        let trimmed = self.rest()[..len].trim_ascii_end();
        // The first of the trimmed spaces may be escaped.
        let backslashes = trimmed.iter().rev().take_while(|&&byte| byte == b'\\');
        Ok(text::unescape(
            self.take(trimmed.len() + backslashes.count() % 2),
        ))
    }

    /// `low high]` or `value]`. A `(` excludes its bound.
    fn interval(&mut self, field: usize) -> Result<Node, SearchError> {
        let excludes_low = self.accept("(");
        let low = self.ordinal()? + i64::from(excludes_low);
        if !excludes_low && self.accept("]") {
            return self.range(field, low..=low);
        }
        self.accept(",");
        let excludes_high = self.accept("(");
        let high = self.ordinal()? - i64::from(excludes_high);
        self.expect("]")?;
        self.range(field, low..=high)
    }

    fn comparison(&mut self, field: usize, operator: &str) -> Result<Node, SearchError> {
        let at = self.ordinal()?;
        let (below, above) = (i64::MIN..=at - 1, at + 1..=i64::MAX);
        match operator {
            "==" => self.range(field, at..=at),
            "<=" => self.range(field, i64::MIN..=at),
            ">=" => self.range(field, at..=i64::MAX),
            "<" => self.range(field, below),
            ">" => self.range(field, above),
            _ => Ok(Node::Not(Box::new(self.range(field, at..=at)?))),
        }
    }

    fn ordinal(&mut self) -> Result<i64, SearchError> {
        let (sign, text) = match self.accept("-$") {
            true => (-1, self.parameter()?),
            false => (1, self.operand()?),
        };
        let number = parse_float(text).ok_or(SearchError::BadValue("a numeric range"))?;
        Ok(sign * ordinal(number))
    }

    fn range(&self, field: usize, ordinals: RangeInclusive<i64>) -> Result<Node, SearchError> {
        match &self.schema.fields[field] {
            other if other.kind != FieldKind::Numeric => Err(other.lacks("NUMERIC")),
            unindexed if unindexed.has(Flag::NoIndex) => Ok(Node::Or(Vec::new())),
            _ => Ok(Node::Range { field, ordinals }),
        }
    }
}
