//! JSONPath in RedisJSON's dialect.
//!
//! The JSONPath crates (`serde_json_path`, `jsonpath-rust`) implement RFC 9535, whose results
//! differ. The RFC has no `=~`, no `$.[0]` and no names such as `$.a-b` or `$.1`. It forbids
//! comparing a wildcard's matches, and matches nothing for a negative index before the start. The
//! crates also cannot bound their work or their recursion.

mod dialect;
mod filter;
mod parse;
mod regex;
mod select;

use super::{Budget, Location, Node, Text};
use crate::error::JsonError;
pub(crate) use dialect::PathDialect;
pub(super) use regex::Regexes;
pub(crate) use select::clamp;
use select::{Search, Trail};

/// A parsed path.
#[derive(Debug)]
pub(crate) struct Path {
    segments: Vec<Segment>,
}

/// Maps each value that matched so far to further values.
#[derive(Debug)]
enum Segment {
    /// `.a` or `['a','b']`.
    Names(Vec<Text>),
    /// `[0,-1]`.
    Indexes(Vec<i64>),
    /// `[start:end:step]`.
    Slice { start: i64, end: i64, step: usize },
    /// `.*` or `[*]`.
    Children,
    /// `[?filter]`.
    Filter(Box<Filter>),
    /// `..`: the value and all containers in it. Another segment always follows.
    Descendants,
}

#[derive(Debug)]
enum Filter {
    Or(Vec<Self>),
    And(Vec<Self>),
    Exists(Term),
    Compare(Term, Operator, Term),
}

#[derive(Debug)]
enum Term {
    Literal(Node),
    /// `@` and what follows it.
    Current(Vec<Segment>),
    /// `$` and what follows it.
    Root(Vec<Segment>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Matches,
}

impl Path {
    /// Parses a path that starts with `$`.
    pub(crate) fn parse(text: &[u8], budget: &mut Budget) -> Result<Self, JsonError> {
        budget.spend(text.len())?;
        let segments = parse::segments(text, budget.depth_max)?;
        Ok(Self { segments })
    }

    /// The values that match, in RedisJSON's order. A value can match more than once.
    pub(crate) fn select<'d>(
        &self,
        root: &'d Node,
        budget: &mut Budget,
    ) -> Result<Vec<&'d Node>, JsonError> {
        let matches = Search::new(root, budget).run(&self.segments, root, &mut Trail::Unused)?;
        Ok(matches.iter().map(|found| found.node).collect())
    }

    /// Like [`Self::select`], with the location of each value.
    pub(crate) fn locate<'d>(
        &self,
        root: &'d Node,
        budget: &mut Budget,
    ) -> Result<Vec<(Location, &'d Node)>, JsonError> {
        let mut trail = Trail::Kept(Vec::new());
        let matches = Search::new(root, budget).run(&self.segments, root, &mut trail)?;
        let located = matches.iter();
        located
            .map(|found| Ok((trail.location(found, budget)?, found.node)))
            .collect()
    }

    /// The names that lead to a value outside of which the path reads nothing.
    pub(super) fn confining_names(&self) -> impl Iterator<Item = &Text> {
        let is_confined = !reads_root(&self.segments);
        self.segments
            .iter()
            .map_while(move |segment| match segment {
                Segment::Names(names) if is_confined && names.len() == 1 => names.first(),
                _ => None,
            })
    }

    /// Whether it consists of single names and single indexes.
    pub(crate) fn is_static(&self) -> bool {
        self.segments.iter().all(|segment| match segment {
            Segment::Names(names) => names.len() == 1,
            Segment::Indexes(indexes) => indexes.len() == 1,
            _ => false,
        })
    }

    /// Splits a path that ends with a name into the parent's path and that name.
    pub(crate) fn into_parent_and_name(mut self) -> Option<(Self, Text)> {
        match self.segments.pop()? {
            Segment::Names(mut names) => Some((self, names.pop()?)),
            _ => None,
        }
    }
}

/// Whether a filter in these segments refers to `$`.
fn reads_root(segments: &[Segment]) -> bool {
    segments
        .iter()
        .any(|it| matches!(it, Segment::Filter(filter) if filter.reads_root()))
}

impl Filter {
    fn reads_root(&self) -> bool {
        let in_term = |term: &Term| match term {
            Term::Literal(_) => false,
            Term::Current(segments) => reads_root(segments),
            Term::Root(_) => true,
        };
        match self {
            Self::Or(operands) | Self::And(operands) => operands.iter().any(Self::reads_root),
            Self::Exists(term) => in_term(term),
            Self::Compare(left, _, right) => in_term(left) || in_term(right),
        }
    }
}
