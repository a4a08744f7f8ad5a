//! `ListValue`: a list of byte strings. Its `encoding_name` is `quicklist` at any size.
//!
//! A short list is one listpack. A longer one is a `Spine` of nodes. Each node is a listpack within
//! `list-max-listpack-size`, or a single element of at least the packed threshold. Nodes are not
//! compressed (`list-compress-depth` has no effect). The contents of a list never depend on its
//! node boundaries.
//!
//! Files: `limits` has the node size limits, `node` one node, `spine` the sequence of nodes, and
//! `iter` the iterator.

mod iter;
mod limits;
mod node;
mod spine;

use std::ops::Range;

use holdfast_formats::{Element, Listpack, parse_i64};

pub use iter::Iter;

use crate::relocate::{Mover, Reallocate};
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use limits::Limits;
use node::Node;
use spine::Spine;

/// An end of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// Where index 0 is.
    Front,
    /// Where the highest index is.
    Back,
}

/// A side of an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// Nearer to the front.
    Before,
    /// Nearer to the back.
    After,
}

/// Which of an element's occurrences to look for.
#[derive(Clone, Copy, Debug)]
pub struct Search {
    /// The search direction.
    pub direction: Direction,
    /// The number of matches to skip.
    pub skipped_count: usize,
    /// Occurrences to find at most.
    pub found_max: usize,
    /// Elements to compare at most.
    pub compared_max: usize,
}

/// A node as stored in RDB files.
#[derive(Clone, Copy, Debug)]
pub enum NodeBytes<'a> {
    /// A listpack of several elements.
    Packed(&'a Listpack),
    /// One large element.
    Plain(&'a [u8]),
}

/// A list of byte strings.
#[derive(Clone)]
pub struct ListValue {
    form: Form,
}

#[derive(Clone)]
enum Form {
    /// A single listpack, small enough for its header to hold the element count.
    Block(Listpack),
    Spine(Box<Spine>),
}

/// A loaded listpack above this size is split up. Its element count may not fit its header, and
/// would then take a full scan to find.
const BLOCK_BYTES_MAX: usize = 64 << 10;

impl ListValue {
    /// An empty list.
    #[must_use]
    pub fn new() -> Self {
        Self {
            form: Form::Block(Listpack::new()),
        }
    }

    /// How many elements there are.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.form {
            Form::Block(block) => block.len(),
            Form::Spine(spine) => spine.len(),
        }
    }

    /// Whether there is no element.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds an element at an end.
    pub fn push(&mut self, end: End, text: &[u8], encodings: &Encodings) {
        let limits = Limits::new(encodings);
        if let Form::Block(block) = &mut self.form
            && limits.accepts(block.len(), block.bytes_len(), text.len())
        {
            match end {
                End::Front => block.push_front(text),
                End::Back => block.push_back(text),
            };
            return;
        }
        self.spine_mut().push(end, text, &limits);
    }

    /// Removes the element at an end.
    pub fn pop(&mut self, end: End, encodings: &Encodings) -> Option<Vec<u8>> {
        let index = match end {
            End::Front => 0,
            End::Back => self.len().checked_sub(1)?,
        };
        let text = self.get(index)?.to_vec();
        match &mut self.form {
            Form::Block(block) => {
                block.remove_range(node::signed(index), 1);
            }
            Form::Spine(spine) => {
                spine.pop(end);
                self.make_small(&Limits::new(encodings));
            }
        }
        Some(text)
    }

    /// The element at `index`.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<Element<'_>> {
        match &self.form {
            Form::Block(block) => block.get(node::signed(index)),
            Form::Spine(spine) => spine.get(index),
        }
    }

    /// Replaces the element at `index`. Returns whether it existed.
    pub fn set(&mut self, index: usize, text: &[u8], encodings: &Encodings) -> bool {
        let limits = Limits::new(encodings);
        if let Form::Block(block) = &mut self.form
            && (index >= block.len() || node::replace(block, index, text, &limits))
        {
            return index < block.len();
        }
        let replaced = self.spine_mut().replace(index, text, &limits);
        self.make_small(&limits);
        replaced
    }

    /// Inserts an element at `index`, or appends it if the list is shorter.
    pub fn insert(&mut self, index: usize, text: &[u8], encodings: &Encodings) {
        let limits = Limits::new(encodings);
        match &mut self.form {
            Form::Block(block) if limits.accepts(block.len(), block.bytes_len(), text.len()) => {
                node::insert(block, index, text);
            }
            _ => self.spine_mut().insert(index, text, &limits),
        }
    }

    /// Inserts an element next to the first one equal to `pivot`. Returns whether that exists.
    pub fn insert_beside(
        &mut self,
        pivot: &[u8],
        side: Side,
        text: &[u8],
        encodings: &Encodings,
    ) -> bool {
        let matches = equals(pivot);
        let Some(index) = self.iter().position(matches) else {
            return false;
        };
        let index = match side {
            Side::Before => index,
            Side::After => index + 1,
        };
        self.insert(index, text, encodings);
        true
    }

    /// Removes the first `max` elements equal to `text`, in `direction`. Returns the number
    /// removed.
    pub fn remove_equal(
        &mut self,
        text: &[u8],
        max: usize,
        direction: Direction,
        encodings: &Encodings,
    ) -> usize {
        let limits = Limits::new(encodings);
        match &mut self.form {
            Form::Block(block) => node::remove_equal(block, text, max, direction),
            Form::Spine(spine) => {
                let removed = spine.remove_equal(text, max, direction, &limits);
                self.make_small(&limits);
                removed
            }
        }
    }

    /// Removes a range of elements. Indexes past the end are ignored.
    pub fn remove_range(&mut self, range: Range<usize>, encodings: &Encodings) {
        self.cut(range, encodings, &mut Spine::default());
    }

    fn cut(&mut self, range: Range<usize>, encodings: &Encodings, gone: &mut Spine) {
        let range = self.clamp(range);
        match &mut self.form {
            Form::Block(block) => {
                block.remove_range(node::signed(range.start), range.len());
            }
            Form::Spine(spine) => {
                let limits = Limits::new(encodings);
                spine.remove(range, &limits, gone);
                self.make_small(&limits);
            }
        }
    }

    /// Keeps only a range of elements. If many are removed, returns most of them, unordered, for
    /// lazy freeing.
    pub fn trim(&mut self, range: Range<usize>, encodings: &Encodings) -> Option<Self> {
        let (range, mut gone) = (self.clamp(range), Spine::default());
        self.cut(range.end..self.len(), encodings, &mut gone);
        self.cut(0..range.start, encodings, &mut gone);
        (gone.len() > 0).then(|| Self {
            form: Form::Spine(Box::new(gone)),
        })
    }

    /// Iterates over a range of elements, ignoring indexes past the end. `Backward` starts at the
    /// last of them.
    #[must_use]
    pub fn range(&self, range: Range<usize>, direction: Direction) -> Iter<'_> {
        let range = self.clamp(range);
        let first = match direction {
            Direction::Forward => range.start,
            Direction::Backward => range.end.saturating_sub(1),
        };
        match &self.form {
            Form::Block(block) => {
                let iter = node::iter_from(block, block.len(), first, direction);
                Iter::of_block(iter, range.len(), direction)
            }
            Form::Spine(spine) => Iter::of_spine(spine, first, range.len(), direction),
        }
    }

    /// All elements from the front.
    #[must_use]
    pub fn iter(&self) -> Iter<'_> {
        self.range(0..self.len(), Direction::Forward)
    }

    /// The indexes of an element's occurrences, in the order of the search.
    #[must_use]
    pub fn positions(&self, text: &[u8], search: &Search) -> Vec<usize> {
        let len = self.len();
        let mut matches = equals(text);
        self.range(0..len, search.direction)
            .take(search.compared_max)
            .enumerate()
            .filter(|&(_, element)| matches(element))
            .map(|(steps, _)| match search.direction {
                Direction::Forward => steps,
                Direction::Backward => len - 1 - steps,
            })
            .skip(search.skipped_count)
            .take(search.found_max)
            .collect()
    }

    /// The name that `OBJECT ENCODING` reports.
    #[must_use]
    pub fn encoding_name(&self) -> &'static str {
        "quicklist"
    }

    /// Whether all elements are in one listpack.
    pub(crate) const fn is_one_block(&self) -> bool {
        matches!(self.form, Form::Block(_))
    }

    /// The nodes as stored in RDB files, in order. An empty list has none.
    pub fn nodes(&self) -> impl Iterator<Item = NodeBytes<'_>> {
        let (block, spine) = match &self.form {
            Form::Block(block) => ((!block.is_empty()).then_some(block), None),
            Form::Spine(spine) => (None, Some(spine)),
        };
        let of_spine = spine
            .into_iter()
            .flat_map(|spine| spine.nodes())
            .map(|node| match node {
                Node::Packed { block, .. } => NodeBytes::Packed(block),
                Node::Plain(text) => NodeBytes::Plain(text),
            });
        block.into_iter().map(NodeBytes::Packed).chain(of_spine)
    }

    /// The number of nodes, which approximates the number of allocations. Decides on lazy freeing.
    #[must_use]
    pub fn weight(&self) -> usize {
        match &self.form {
            Form::Block(_) => 1,
            Form::Spine(spine) => spine.nodes_count(),
        }
    }

    /// Appends a loaded listpack as one node. An oversized one is split up, so that later changes
    /// need not move all of it.
    pub fn push_listpack(&mut self, block: Listpack, encodings: &Encodings) {
        if block.is_empty() {
            return;
        }
        if block.bytes_len() > BLOCK_BYTES_MAX {
            block
                .iter()
                .for_each(|element| self.push(End::Back, &element.to_vec(), encodings));
        } else if self.is_empty() {
            self.form = Form::Block(block);
        } else {
            self.spine_mut()
                .push_node(End::Back, Node::from_block(block));
        }
    }

    /// The heap size in bytes.
    #[must_use]
    pub fn allocated_bytes(&self) -> usize {
        match &self.form {
            Form::Block(block) => block.allocated_bytes(),
            Form::Spine(spine) => spine.allocated_bytes(),
        }
    }

    /// Returns the spine, converting a single listpack to one first.
    fn spine_mut(&mut self) -> &mut Spine {
        if let Form::Block(block) = &mut self.form {
            let mut spine = Spine::default();
            let block = std::mem::take(block);
            if !block.is_empty() {
                spine.push_node(End::Back, Node::from_block(block));
            }
            self.form = Form::Spine(Box::new(spine));
        }
        match &mut self.form {
            Form::Spine(spine) => spine,
            Form::Block(_) => unreachable!("the block was put into a spine above"),
        }
    }

    /// Converts a spine back to a single listpack once it is well below the node limits.
    fn make_small(&mut self, limits: &Limits) {
        let Form::Spine(spine) = &mut self.form else {
            return;
        };
        if let Some(block) = spine.take_small(limits) {
            self.form = Form::Block(block);
        }
    }

    fn clamp(&self, range: Range<usize>) -> Range<usize> {
        let end = range.end.min(self.len());
        range.start.min(end)..end
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        if let Form::Spine(spine) = &mut self.form {
            spine.unshare();
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match &mut self.form {
            Form::Block(block) => block.offer(mover),
            Form::Spine(spine) => {
                spine.offer(mover);
                spine.relocate(mover);
            }
        }
    }
}

impl Default for ListValue {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for ListValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

/// A predicate for equality with `text`, which is parsed as an integer only once.
fn equals(text: &[u8]) -> impl FnMut(Element<'_>) -> bool {
    let number = parse_i64(text);
    move |element| match element {
        Element::Text(other) => other == text,
        Element::Integer(value) => number == Some(value),
    }
}

#[cfg(test)]
mod tests;
