//! `ListpackRef`: a borrowed view of a listpack.
//!
//! Made by `Listpack::view`, and by the engine for blocks that share an allocation with their key.

use super::entry::Needle;
use super::iter::{self, Iter, Positions};
use super::{
    COUNT_UNKNOWN, EMPTY_BYTES, Element, HEADER_BYTES, LISTPACK_BYTES_MAX, Listpack, Position,
    entry, stored_count,
};
use crate::block;
use crate::integer::size_from_u32;

/// A borrowed, read-only listpack.
#[derive(Clone, Copy)]
pub struct ListpackRef<'a> {
    /// The encoded bytes, possibly followed by unrelated ones.
    block: &'a [u8],
}

impl<'a> ListpackRef<'a> {
    /// Wraps bytes that came from a `Listpack`, without validation. Other bytes are safe to pass,
    /// but yield meaningless elements.
    #[inline(always)]
    #[must_use]
    pub const fn of_bytes(block: &'a [u8]) -> Self {
        Self { block }
    }

    /// Copies the view into an owned listpack.
    #[must_use]
    pub fn to_listpack(self) -> Listpack {
        Listpack {
            block: block::from_bytes(self.bytes()),
        }
    }

    /// The encoded bytes, as stored in RDB files and DUMP payloads.
    #[inline]
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.block.get(..self.used()).unwrap_or(&[])
    }

    /// The size of `bytes`.
    #[inline]
    #[must_use]
    pub fn bytes_len(self) -> usize {
        self.used()
    }

    /// How many elements there are. Constant time up to 65,534 of them.
    #[inline]
    #[must_use]
    pub fn len(self) -> usize {
        match stored_count(self.block) {
            COUNT_UNKNOWN => self.positions().count(),
            count => usize::from(count),
        }
    }

    /// Whether there is no element.
    #[inline]
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.used() == EMPTY_BYTES
    }

    /// Whether `elements` more elements, totalling `text_bytes`, fit within `LISTPACK_BYTES_MAX`.
    /// Check this before adding client input.
    #[must_use]
    pub fn has_room_for(self, text_bytes: usize, elements: usize) -> bool {
        // At most five bytes of length and five of back length come with each text.
        let overhead = elements.saturating_mul(10);
        self.used()
            .saturating_add(text_bytes)
            .saturating_add(overhead)
            <= LISTPACK_BYTES_MAX
    }

    /// The element at `index`; a negative index counts from the end.
    #[must_use]
    pub fn get(self, index: i64) -> Option<Element<'a>> {
        self.element(self.seek(index)?)
    }

    /// The position of the element at `index`; a negative index counts from the end.
    #[must_use]
    pub fn seek(self, index: i64) -> Option<Position> {
        let steps = usize::try_from(index.unsigned_abs()).ok()?;
        let count = stored_count(self.block);
        if count == COUNT_UNKNOWN {
            return if index >= 0 {
                self.positions().nth(steps)
            } else {
                self.positions().rev().nth(steps.saturating_sub(1))
            };
        }
        let count = usize::from(count);
        let from_start = if index >= 0 {
            steps
        } else {
            count.checked_sub(steps)?
        };
        let from_end = count.checked_sub(from_start)?.checked_sub(1)?;
        if from_start <= from_end {
            self.positions().nth(from_start)
        } else {
            self.positions().rev().nth(from_end)
        }
    }

    /// The element at `position`.
    #[inline]
    #[must_use]
    pub fn element(self, position: Position) -> Option<Element<'a>> {
        let rest = self.block.get(position.offset()..self.end())?;
        entry::decode(rest).map(|(element, _)| element)
    }

    /// The position of the first element.
    #[inline]
    #[must_use]
    pub fn first(self) -> Option<Position> {
        self.at_or_end(HEADER_BYTES)
    }

    /// The position of the last element.
    #[inline]
    #[must_use]
    pub fn last(self) -> Option<Position> {
        self.before(self.end())
    }

    /// The position of the element after `position`.
    #[inline]
    #[must_use]
    pub fn next(self, position: Position) -> Option<Position> {
        let at = position.offset();
        let entry = self.entry_bytes_at(at)?;
        self.at_or_end(at.saturating_add(entry))
    }

    /// The position of the element before `position`.
    #[inline]
    #[must_use]
    pub fn prev(self, position: Position) -> Option<Position> {
        self.before(position.offset())
    }

    /// The position of the first element equal to `needle`. Skips `skip` elements after each
    /// comparison, so 1 searches only the fields of field-value pairs.
    #[inline]
    #[must_use]
    pub fn find(self, needle: &[u8], skip: usize) -> Option<Position> {
        self.find_from(self.first()?, needle, skip)
    }

    /// As `find`, from `position` on; that element is compared first.
    #[must_use]
    pub fn find_from(self, position: Position, needle: &[u8], skip: usize) -> Option<Position> {
        let needle = Needle::new(needle);
        let mut rest = self.block.get(position.offset()..self.end())?;
        let end = self.end();
        loop {
            if needle.is_at(rest)? {
                return Some(Position::new(end.saturating_sub(rest.len())));
            }
            for _ in 0..=skip {
                rest = rest.get(entry::entry_bytes(rest)?..)?;
            }
        }
    }

    /// A double-ended iterator over the elements.
    #[inline]
    #[must_use]
    pub fn iter(self) -> Iter<'a> {
        Iter::new(self.block, HEADER_BYTES, self.end())
    }

    /// The elements from `position` on.
    #[inline]
    #[must_use]
    pub fn iter_from(self, position: Position) -> Iter<'a> {
        Iter::new(self.block, position.offset().max(HEADER_BYTES), self.end())
    }

    /// A double-ended iterator over the positions of the elements.
    #[inline]
    #[must_use]
    pub fn positions(self) -> Positions<'a> {
        Positions::new(self.iter())
    }

    /// How many bytes are in use, end byte included.
    #[inline(always)]
    pub(super) fn used(self) -> usize {
        self.block
            .first_chunk()
            .map_or(0, |chunk| size_from_u32(u32::from_le_bytes(*chunk)))
    }

    /// Offset of the end byte.
    #[inline(always)]
    pub(super) fn end(self) -> usize {
        self.used().saturating_sub(1)
    }

    #[inline(always)]
    pub(super) fn at_or_end(self, offset: usize) -> Option<Position> {
        (offset < self.end()).then(|| Position::new(offset))
    }

    #[inline(always)]
    pub(super) fn clamp(self, position: Position) -> usize {
        position.offset().min(self.end())
    }

    #[inline(always)]
    pub(super) fn entry_bytes_at(self, offset: usize) -> Option<usize> {
        entry::entry_bytes(self.block.get(offset..self.end())?)
    }

    /// Offset after the element at `position`.
    #[inline(always)]
    pub(super) fn after(self, position: Position) -> usize {
        let at = self.clamp(position);
        at.saturating_add(self.entry_bytes_at(at).unwrap_or(0))
    }

    #[inline]
    fn before(self, offset: usize) -> Option<Position> {
        iter::entry_before(self.block, offset).map(Position::new)
    }
}

impl std::fmt::Debug for ListpackRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
