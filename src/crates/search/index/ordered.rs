//! Documents in the order of a value, and then of their keys. That is the order of a result, so a
//! first page is read from its front. The entries lie in short blocks, so a range is counted by blocks.

use std::ops::RangeInclusive;

use super::documents::Documents;
use super::{Id, shrink};

pub(crate) const BLOCK_LEN_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Ordered<V> {
    /// None is empty.
    blocks: Vec<Vec<(V, Id)>>,
    len: usize,
}

impl<V: Ord> Ordered<V> {
    /// Adds an entry, unless it is there.
    pub(super) fn insert(&mut self, value: V, id: Id, documents: &Documents) {
        let (number, Err(at)) = self.find(&value, id, documents) else {
            return;
        };
        if self.blocks.is_empty() {
            self.blocks.push(Vec::new());
        }
        self.len += 1;
        let block = &mut self.blocks[number];
        block.insert(at, (value, id));
        if block.len() == BLOCK_LEN_MAX {
            let upper = block.split_off(BLOCK_LEN_MAX / 2);
            block.shrink_to_fit();
            self.blocks.insert(number + 1, upper);
        }
    }

    /// Removes an entry, if it is there. The document must still have its key.
    pub(super) fn remove(&mut self, value: &V, id: Id, documents: &Documents) {
        let (number, Ok(at)) = self.find(value, id, documents) else {
            return;
        };
        self.len -= 1;
        let block = &mut self.blocks[number];
        block.remove(at);
        shrink(block);
        if block.is_empty() {
            self.blocks.remove(number);
            shrink(&mut self.blocks);
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = Id> {
        self.blocks.iter().flatten().map(|it| it.1)
    }

    /// The entries in a range, block by block.
    pub(super) fn between(
        &self,
        range: &RangeInclusive<V>,
    ) -> impl DoubleEndedIterator<Item = &[(V, Id)]> + use<'_, V> {
        let (first, start) = self.position(|it| it.0 < *range.start());
        let (last, end) = self.position(|it| it.0 <= *range.end());
        (first..=last).filter_map(move |number| {
            let block = self.blocks.get(number)?;
            let start = if number == first { start } else { 0 };
            block.get(start..if number == last { end } else { block.len() })
        })
    }

    /// The block of an entry, and where it is or belongs in that block.
    fn find(&self, value: &V, id: Id, documents: &Documents) -> (usize, Result<usize, usize>) {
        let key = documents.key(id);
        let (number, at) = self.position(|it| {
            let by_key = || documents.key(it.1).cmp(key);
            it.0.cmp(value).then_with(by_key).is_lt()
        });
        let entry = self.blocks.get(number).and_then(|it| it.get(at));
        let is_there = entry.is_some_and(|it| it.1 == id && it.0 == *value);
        (number, if is_there { Ok(at) } else { Err(at) })
    }

    /// The block and place of the first entry that is not before, or the end of the last block.
    fn position(&self, is_before: impl Fn(&(V, Id)) -> bool) -> (usize, usize) {
        let Some((_, others)) = self.blocks.split_last() else {
            return (0, 0);
        };
        let number = others.partition_point(|it| it.last().is_some_and(&is_before));
        (number, self.blocks[number].partition_point(is_before))
    }
}
