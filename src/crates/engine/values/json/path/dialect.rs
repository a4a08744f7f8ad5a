//! Evaluates the path of a write as another JSON module does, for the replay of its commands.

use std::slice;

use super::select::{Search, Trail};
use super::{Filter, Operator, Path, Segment, Term};
use crate::error::JsonError;
use crate::values::json::{Budget, Location, Node, Text};

/// Whose rules a path follows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathDialect {
    Native,
    /// A filter on a scalar tests the scalar itself. A term with several values counts as missing.
    ScalarFilters,
    /// In addition, a filter on an object takes a member's position for its name, and so misses it.
    NoMemberFilters,
    /// Another implementation. Only the cases on which implementations agree have a result.
    Foreign,
}

type Located<'d> = Vec<(Location, &'d Node)>;

impl Path {
    /// Like [`Self::locate`]. `None` if the dialect's result is not known.
    pub(crate) fn locate_in<'d>(
        &self,
        dialect: PathDialect,
        root: &'d Node,
        budget: &mut Budget,
    ) -> Result<Option<Located<'d>>, JsonError> {
        if dialect == PathDialect::Native
            || dialect != PathDialect::Foreign && !has_filter(&self.segments)
        {
            return self.locate(root, budget).map(Some);
        }
        let mut walk = Walk {
            search: Search::new(root, budget),
            dialect,
            is_known: true,
        };
        let mut matches = vec![(Location::default(), root)];
        for segment in &self.segments {
            for (location, node) in std::mem::take(&mut matches) {
                walk.step(segment, location, node, &mut matches)?;
            }
        }
        Ok(walk.is_known.then_some(matches))
    }

    /// Whether a name outside the filters contains this byte.
    pub(crate) fn has_name_with(&self, byte: u8) -> bool {
        let has_byte = |name: &Text| name.as_bytes().contains(&byte);
        let mut segments = self.segments.iter();
        segments.any(|it| matches!(it, Segment::Names(names) if names.iter().any(has_byte)))
    }

    /// Whether it ends with a name that some object at the rest of the path may lack.
    pub(crate) fn misses_last_name(&self, root: &Node, budget: &mut Budget) -> bool {
        let Some((Segment::Names(names), rest)) = self.segments.split_last() else {
            return false;
        };
        let parents = Search::new(root, budget).run(rest, root, &mut Trail::Unused);
        !parents.is_ok_and(|parents| {
            let mut objects = parents.iter().filter_map(|it| it.node.as_object());
            objects.all(|object| names.iter().all(|name| object.get(name).is_some()))
        })
    }
}

fn has_filter(segments: &[Segment]) -> bool {
    segments.iter().any(|it| matches!(it, Segment::Filter(_)))
}

struct Walk<'d, 'b> {
    search: Search<'d, 'b>,
    dialect: PathDialect,
    is_known: bool,
}

impl<'d> Walk<'d, '_> {
    fn step(
        &mut self,
        segment: &Segment,
        at: Location,
        node: &'d Node,
        out: &mut Located<'d>,
    ) -> Result<(), JsonError> {
        if self.dialect == PathDialect::Foreign {
            self.is_known &= match (segment, node.as_array()) {
                (Segment::Filter(_), None) => false,
                (Segment::Indexes(indexes), Some(array)) => {
                    indexes.iter().all(|index| *index >= -(array.len() as i64))
                }
                _ => true,
            };
        }
        match segment {
            Segment::Descendants => {
                let children = self.select(&Segment::Children, &at, node)?;
                out.push((at, node));
                for (location, child) in children {
                    self.step(segment, location, child, out)?;
                }
            }
            Segment::Filter(filter) if node.children_count().is_none() => {
                out.extend(self.passes(filter, node)?.then_some((at, node)));
            }
            Segment::Filter(filter) => {
                let children = self.select(&Segment::Children, &at, node)?;
                for (position, child) in children.into_iter().enumerate() {
                    match (self.passes(filter, child.1)?, self.dialect, node) {
                        (false, ..) => {}
                        (_, PathDialect::NoMemberFilters, Node::Object(object)) => {
                            let mistaken = Text::new(position.to_string().as_bytes());
                            self.is_known &= object.get(&mistaken).is_none();
                        }
                        _ => out.push(child),
                    }
                }
            }
            _ => out.extend(self.select(segment, &at, node)?),
        }
        Ok(())
    }

    /// What one segment matches by the native rules.
    fn select(
        &mut self,
        segment: &Segment,
        at: &Location,
        node: &'d Node,
    ) -> Result<Located<'d>, JsonError> {
        let mut trail = Trail::Kept(Vec::new());
        let matches = self
            .search
            .run(slice::from_ref(segment), node, &mut trail)?;
        let located = matches.iter().map(|found| {
            self.search.budget.spend(at.depth())?;
            let below = trail.location(found, self.search.budget)?;
            Ok((Location([&at.0[..], &below.0].concat()), found.node))
        });
        located.collect()
    }

    fn passes(&mut self, filter: &Filter, current: &'d Node) -> Result<bool, JsonError> {
        let (operands, deciding) = match filter {
            Filter::Or(operands) => (operands, true),
            Filter::And(operands) => (operands, false),
            Filter::Exists(term) => return Ok(self.value(term, current)?.is_some()),
            Filter::Compare(left, operator, right) => {
                let pair = self.value(left, current)?.zip(self.value(right, current)?);
                let is_negated = *operator == Operator::NotEqual;
                if self.dialect == PathDialect::Foreign && is_negated {
                    self.is_known &= pair
                        .as_ref()
                        .is_some_and(|(left, right)| left.compare(right).is_some());
                }
                return pair.map_or(Ok(is_negated), |_| self.search.passes(filter, current));
            }
        };
        for operand in operands {
            if self.passes(operand, current)? == deciding {
                return Ok(deciding);
            }
        }
        Ok(!deciding)
    }

    /// The value of a term, if it has exactly one.
    fn value(&mut self, term: &Term, current: &'d Node) -> Result<Option<Node>, JsonError> {
        let (segments, start) = match term {
            Term::Literal(node) => return Ok(Some(node.clone())),
            Term::Current(segments) => (segments, current),
            Term::Root(segments) => (segments, self.search.root),
        };
        let values = self.search.run(segments, start, &mut Trail::Unused)?;
        self.is_known &=
            !has_filter(segments) && (values.len() < 2 || self.dialect != PathDialect::Foreign);
        Ok((values.len() == 1).then(|| values[0].node.clone()))
    }
}
