//! Evaluates a path one segment at a time, so that only nested filters use the stack. Every value
//! that it visits or keeps costs a step of the budget, which bounds both time and memory.

use smallvec::SmallVec;

use super::Segment;
use crate::error::JsonError;
use crate::values::json::object::Object;
use crate::values::json::{Budget, Location, Node, Step, Text};

/// A value that matches the segments so far.
#[derive(Clone, Copy, Debug)]
pub(super) struct Match<'d> {
    pub(super) node: &'d Node,
    /// Its position in the trail, counted from 1. The start of the search has 0.
    place: usize,
}

pub(super) type Matches<'d> = SmallVec<Match<'d>, 2>;

#[derive(Clone, Copy, Debug)]
pub(super) enum Edge<'d> {
    Index(usize),
    Name(&'d Text),
}

/// For each match, the place of its parent and the edge from there.
#[derive(Debug)]
pub(super) enum Trail<'d> {
    Unused,
    Kept(Vec<(usize, Edge<'d>)>),
}

/// One evaluation of a path on a document.
pub(super) struct Search<'d, 'b> {
    pub(super) root: &'d Node,
    pub(super) budget: &'b mut Budget,
}

impl<'d, 'b> Search<'d, 'b> {
    pub(super) fn new(root: &'d Node, budget: &'b mut Budget) -> Self {
        Self { root, budget }
    }

    /// What `segments` match, starting at `node`.
    pub(super) fn run(
        &mut self,
        segments: &[Segment],
        node: &'d Node,
        trail: &mut Trail<'d>,
    ) -> Result<Matches<'d>, JsonError> {
        let mut matches: Matches<'d> = SmallVec::from([Match { node, place: 0 }]);
        for segment in segments {
            if matches.is_empty() {
                break;
            }
            for parent in std::mem::take(&mut matches) {
                self.budget.spend(1)?;
                match segment {
                    Segment::Descendants => self.descend(parent, trail, &mut matches)?,
                    _ => self.pick(segment, parent.node, &mut |edge, node| {
                        matches.push(trail.extend(parent, edge, node));
                    })?,
                }
            }
        }
        Ok(matches)
    }

    /// Calls `keep` with each child of `parent` that the segment selects.
    fn pick(
        &mut self,
        segment: &Segment,
        parent: &'d Node,
        keep: &mut dyn FnMut(Edge<'d>, &'d Node),
    ) -> Result<(), JsonError> {
        match (segment, parent) {
            (Segment::Names(names), Node::Object(object)) => {
                for name in names {
                    self.budget.spend_bytes(name.len())?;
                    if let Some((name, node)) = object.member(name) {
                        keep(Edge::Name(name), node);
                    }
                }
            }
            (Segment::Indexes(indexes), Node::Array(array)) => {
                let indexes = indexes.iter().map(|index| clamp(*index, array.len()));
                self.pick_elements(parent, indexes, keep)?;
            }
            (&Segment::Slice { start, end, step }, Node::Array(array)) => {
                let range = clamp(start, array.len())..clamp(end, array.len());
                self.pick_elements(parent, range.step_by(step), keep)?;
            }
            (Segment::Children, _) => {
                self.budget.spend(parent.children_count().unwrap_or(0))?;
                children(parent).for_each(|(edge, node)| keep(edge, node));
            }
            (Segment::Filter(filter), _) => {
                for (edge, node) in children(parent) {
                    if self.passes(filter, node)? {
                        keep(edge, node);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn pick_elements(
        &mut self,
        parent: &'d Node,
        indexes: impl Iterator<Item = usize>,
        keep: &mut dyn FnMut(Edge<'d>, &'d Node),
    ) -> Result<(), JsonError> {
        for index in indexes {
            self.budget.spend(1)?;
            if let Some(node) = parent.as_array().and_then(|array| array.get(index)) {
                keep(Edge::Index(index), node);
            }
        }
        Ok(())
    }

    /// Adds `parent` and the containers in it, each before its own children.
    fn descend(
        &mut self,
        parent: Match<'d>,
        trail: &mut Trail<'d>,
        matches: &mut Matches<'d>,
    ) -> Result<(), JsonError> {
        matches.push(parent);
        for (edge, node) in children(parent.node) {
            self.budget.spend(1)?;
            if node.children_count().is_some() {
                self.descend(trail.extend(parent, edge, node), trail, matches)?;
            }
        }
        Ok(())
    }
}

impl<'d> Trail<'d> {
    fn extend(&mut self, parent: Match<'d>, edge: Edge<'d>, node: &'d Node) -> Match<'d> {
        let mut place = 0;
        if let Self::Kept(edges) = self {
            edges.push((parent.place, edge));
            place = edges.len();
        }
        Match { node, place }
    }

    pub(super) fn location(
        &self,
        found: &Match<'d>,
        budget: &mut Budget,
    ) -> Result<Location, JsonError> {
        let mut steps = Vec::new();
        let mut place = found.place;
        while let (Self::Kept(edges), 1..) = (self, place) {
            let (parent_place, edge) = edges[place - 1];
            let (step, bytes) = match edge {
                Edge::Index(index) => (Step::Index(index), 0),
                Edge::Name(name) => (Step::Name(name.clone()), name.len()),
            };
            budget.spend_bytes(bytes)?;
            steps.push(step);
            place = parent_place;
        }
        steps.reverse();
        Ok(Location(steps))
    }
}

/// The elements or members of a container; nothing for a scalar.
fn children(node: &Node) -> impl Iterator<Item = (Edge<'_>, &Node)> {
    let mut elements = node.as_array().map(|array| array.iter().enumerate());
    let mut members = node.as_object().map(Object::iter);
    std::iter::from_fn(move || match &mut elements {
        Some(elements) => elements
            .next()
            .map(|(index, node)| (Edge::Index(index), node)),
        None => members
            .as_mut()?
            .next()
            .map(|(name, node)| (Edge::Name(name), node)),
    })
}

/// A position from 0 to `len`. Negative indexes count from the end.
pub(crate) fn clamp(index: i64, len: usize) -> usize {
    let distance = usize::try_from(index.unsigned_abs()).unwrap_or(usize::MAX);
    match index < 0 {
        true => len.saturating_sub(distance),
        false => distance.min(len),
    }
}
