//! A JSON array. Changes at either end take constant time, and it always knows its size.

use std::collections::VecDeque;
use std::ops::Range;

use super::Node;
use crate::relocate::{Mover, Reallocate};

/// The reference counts and the array's own fields.
const HEAD_BYTES: usize = 16 + size_of::<Array>();

/// The elements of an array.
#[derive(Clone, Debug, Default)]
pub(crate) struct Array {
    elements: VecDeque<Node>,
    /// The sum of the elements' sizes.
    elements_bytes: usize,
}

impl Array {
    pub(super) fn new(mut elements: Vec<Node>) -> Self {
        elements.shrink_to_fit();
        Self {
            elements_bytes: elements.iter().map(Node::bytes).sum(),
            elements: elements.into(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.elements.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        HEAD_BYTES + self.elements_bytes
    }

    pub(crate) fn get(&self, index: usize) -> Option<&Node> {
        self.elements.get(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Node> {
        self.elements.iter()
    }

    /// Lets `change` edit an element, if it exists.
    pub(super) fn update<R>(
        &mut self,
        index: usize,
        change: impl FnOnce(&mut Node) -> R,
    ) -> Option<R> {
        let element = self.elements.get_mut(index)?;
        self.elements_bytes -= element.bytes();
        let result = change(element);
        self.elements_bytes += element.bytes();
        Some(result)
    }

    /// Inserts before `index`, which is at most the length. It moves the shorter side.
    pub(crate) fn insert(&mut self, index: usize, nodes: &[Node]) {
        self.elements_bytes += nodes.iter().map(Node::bytes).sum::<usize>();
        let after_count = self.len() - index;
        self.elements.rotate_right(after_count);
        self.elements.extend(nodes.iter().map(Node::deep_copy));
        self.elements.rotate_left(after_count);
    }

    pub(crate) fn remove(&mut self, index: usize) -> Option<Node> {
        let removed = self.elements.remove(index)?;
        self.elements_bytes -= removed.bytes();
        self.release_room();
        Some(removed)
    }

    /// Removes elements in one pass. `indexes` ascend and exist.
    pub(crate) fn remove_all(&mut self, indexes: &[usize]) {
        let (Some(&first), Some(&last)) = (indexes.first(), indexes.last()) else {
            return;
        };
        let mut indexes = indexes.iter().peekable();
        let mut kept_end = first;
        for index in first..=last {
            if indexes.next_if_eq(&&index).is_none() {
                self.elements.swap(kept_end, index);
                kept_end += 1;
            }
        }
        self.remove_range(kept_end..last + 1);
    }

    /// Keeps only the elements in `range`, which lies within the array.
    pub(crate) fn trim(&mut self, range: Range<usize>) {
        self.remove_range(range.end..self.len());
        self.remove_range(0..range.start);
    }

    fn remove_range(&mut self, range: Range<usize>) {
        let removed = self.elements.drain(range);
        self.elements_bytes -= removed.map(|node| node.bytes()).sum::<usize>();
        self.release_room();
    }

    fn release_room(&mut self) {
        if self.len() < self.elements.capacity() / 4 {
            self.elements.shrink_to(self.len() * 2);
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        self.elements.iter_mut().for_each(Node::unshare);
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.elements.offer(mover);
        mover.each(&mut self.elements, Node::relocate);
    }
}
