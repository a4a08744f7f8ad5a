//! `Listpack`: a list of short byte strings and integers in one block of bytes.
//!
//! The engine keeps small hashes, sets, sorted sets and list nodes in it; RDB files and DUMP
//! payloads hold the same bytes, and stream nodes too. Layout: u32 total size, u16 count (65,535 =
//! "walk to count"), entries (`entry`), an end byte.
//!
//! Invariant: `bytes()` is well formed, because every block is either built here or validated by
//! `check`. A position is valid until the next change at or before it.

mod back_length;
mod builder;
mod element;
mod entry;
mod error;
mod iter;
mod view;

pub use builder::ListpackBuilder;
pub use element::Element;
use entry::{END, Encoded};
pub use error::ListpackError;
pub use iter::{Iter, Positions};
pub use view::ListpackRef;

use crate::block;
use crate::integer::size_from_u32;

/// Size and count at the start of a block.
const HEADER_BYTES: usize = 6;
const EMPTY_BYTES: usize = 7;
/// The stored count that means "too many to store".
const COUNT_UNKNOWN: u16 = u16::MAX;
/// The maximum size of a listpack, the same as in Redis.
pub const LISTPACK_BYTES_MAX: usize = 1 << 30;

/// The byte offset of an element in its listpack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(u32);

impl Position {
    /// Where the element is after a change before it took the listpack from `old_bytes` to
    /// `new_bytes`.
    #[inline]
    #[must_use]
    pub fn shifted(self, old_bytes: usize, new_bytes: usize) -> Self {
        let offset = self.offset().saturating_add(new_bytes);
        Self::new(offset.saturating_sub(old_bytes))
    }

    #[inline(always)]
    fn new(offset: usize) -> Self {
        Self(u32::try_from(offset).unwrap_or(u32::MAX))
    }

    #[inline(always)]
    fn offset(self) -> usize {
        size_from_u32(self.0)
    }
}

/// An owned listpack. It takes 16 bytes plus one allocation, rounded up to a size class.
#[derive(Clone)]
pub struct Listpack {
    /// The encoded bytes, then spare capacity. The header gives the used length.
    block: Box<[u8]>,
}

impl Listpack {
    /// Creates an empty listpack.
    #[must_use]
    pub fn new() -> Self {
        let empty: [u8; EMPTY_BYTES] = [7, 0, 0, 0, 0, 0, END];
        Self {
            block: block::from_bytes(&empty),
        }
    }

    /// A listpack of these elements, each stored as the kind that it is.
    ///
    /// # Panics
    /// If it would exceed `LISTPACK_BYTES_MAX`.
    #[must_use]
    pub fn from_elements(elements: &[Element<'_>]) -> Self {
        let bytes = elements.iter().map(|it| it.encoded_bytes());
        let mut builder = ListpackBuilder::new(bytes.fold(EMPTY_BYTES, usize::saturating_add));
        elements.iter().for_each(|&element| builder.push(element));
        builder.finish()
    }

    /// Validates untrusted bytes in full and copies them. Short back lengths are padded.
    ///
    /// # Errors
    /// If the size, an entry, the end byte or the count is invalid.
    pub fn from_bytes_checked(bytes: &[u8]) -> Result<Self, ListpackError> {
        let block = match Self::check(bytes) {
            Ok(_) => block::from_bytes(bytes),
            Err(error) => Self::pad(bytes, error)?,
        };
        Ok(Self { block })
    }

    /// Like `from_bytes_checked`, but takes ownership of the bytes.
    ///
    /// # Errors
    /// Same as `from_bytes_checked`.
    pub fn from_vec_checked(bytes: Vec<u8>) -> Result<Self, ListpackError> {
        let block = match Self::check(&bytes) {
            Ok(_) => block::from_vec(bytes),
            Err(error) => Self::pad(&bytes, error)?,
        };
        Ok(Self { block })
    }

    /// Converts bytes that have failed `check` with `error` only for their short back lengths.
    #[cold]
    fn pad(bytes: &[u8], error: ListpackError) -> Result<Box<[u8]>, ListpackError> {
        if !matches!(error, ListpackError::Entry { .. }) {
            return Err(error);
        }
        let padded = back_length::pad(bytes).ok_or(error)?;
        Self::check(&padded)?;
        Ok(block::from_vec(padded))
    }

    /// The size of the header.
    pub(crate) const HEADER_BYTES: usize = HEADER_BYTES;

    /// Splits the first element off `rest`, without validating its back length.
    pub(crate) fn first_entry(rest: &[u8]) -> Option<(Element<'_>, &[u8])> {
        let (element, size) = entry::decode(rest)?;
        let after = rest.get(size.checked_add(entry::back_bytes(size))?..)?;
        Some((element, after))
    }

    /// Whether the first entry of `rest` has the right back length.
    pub(crate) fn starts_intact(rest: &[u8]) -> bool {
        check_entry(rest).is_some()
    }

    /// Validates untrusted bytes without copying them, and returns the element count. Back lengths
    /// must be padded.
    ///
    /// # Errors
    /// Same as `from_bytes_checked`.
    pub fn check(bytes: &[u8]) -> Result<usize, ListpackError> {
        let size = bytes.len();
        let stated = bytes
            .first_chunk()
            .map_or(0, |chunk| size_from_u32(u32::from_le_bytes(*chunk)));
        if stated != size || !(EMPTY_BYTES..=LISTPACK_BYTES_MAX).contains(&size) {
            return Err(ListpackError::Size {
                stated,
                found: size,
            });
        }
        let mut at = HEADER_BYTES;
        let mut count = 0usize;
        loop {
            let rest = bytes.get(at..).unwrap_or(&[]);
            if rest.first() == Some(&END) {
                break;
            }
            let entry = check_entry(rest).ok_or(ListpackError::Entry { at })?;
            at = at.saturating_add(entry);
            count = count.saturating_add(1);
        }
        if at.saturating_add(1) != size {
            return Err(ListpackError::End { at, size });
        }
        match stored_count(bytes) {
            COUNT_UNKNOWN => Ok(count),
            stated if usize::from(stated) == count => Ok(count),
            stated => Err(ListpackError::Count {
                stated: usize::from(stated),
                found: count,
            }),
        }
    }

    /// A borrowed, read-only view.
    #[inline(always)]
    #[must_use]
    pub fn view(&self) -> ListpackRef<'_> {
        ListpackRef::of_bytes(&self.block)
    }

    /// The encoded bytes, as stored in RDB files and DUMP payloads.
    #[inline]
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.view().bytes()
    }

    /// The size of `bytes`.
    #[inline]
    #[must_use]
    pub fn bytes_len(&self) -> usize {
        self.view().bytes_len()
    }

    /// The requested allocation size, for memory accounting.
    #[inline]
    #[must_use]
    pub fn allocated_bytes(&self) -> usize {
        self.block.len()
    }

    /// How many elements there are. Constant time up to 65,534 of them.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.view().len()
    }

    /// Whether there is no element.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.view().is_empty()
    }

    /// Whether `elements` more elements, totalling `text_bytes`, fit within `LISTPACK_BYTES_MAX`.
    /// Check this before adding client input.
    #[must_use]
    pub fn has_room_for(&self, text_bytes: usize, elements: usize) -> bool {
        self.view().has_room_for(text_bytes, elements)
    }

    /// Adds an element at the end.
    ///
    /// # Panics
    /// If the listpack would exceed `LISTPACK_BYTES_MAX`. This applies to every method that adds
    /// data; see `has_room_for`.
    #[inline]
    pub fn push_back(&mut self, text: &[u8]) -> Position {
        self.put(self.end(), 0, &Encoded::text(text), 1)
    }

    /// Adds an integer at the end, without going through its text.
    #[inline]
    pub fn push_back_integer(&mut self, value: i64) -> Position {
        self.put(self.end(), 0, &Encoded::integer(value), 1)
    }

    /// Adds an element of another block at the end.
    #[inline]
    pub fn push_back_element(&mut self, element: Element<'_>) -> Position {
        self.put(self.end(), 0, &Encoded::element(element), 1)
    }

    /// Adds an element at the start.
    #[inline]
    pub fn push_front(&mut self, text: &[u8]) -> Position {
        self.put(HEADER_BYTES, 0, &Encoded::text(text), 1)
    }

    /// Appends two elements, such as a field and its value, with at most one reallocation.
    pub fn append_pair(&mut self, first: &[u8], second: &[u8]) {
        let (first, second) = (Encoded::text(first), Encoded::text(second));
        let at = self.end();
        let both = first.len().saturating_add(second.len());
        self.open_gap(at, 0, both);
        let middle = at.saturating_add(first.len());
        if let Some(gap) = self.block.get_mut(at..middle) {
            first.write(gap);
        }
        if let Some(gap) = self.block.get_mut(middle..at.saturating_add(both)) {
            second.write(gap);
        }
        self.recount(0, 2);
    }

    /// Adds all elements of `other` at the end, by copying its entries as they are.
    pub fn merge(&mut self, other: &Self) {
        let Some(entries) = other.block.get(HEADER_BYTES..other.end()) else {
            return;
        };
        let at = self.end();
        self.open_gap(at, 0, entries.len());
        if let Some(gap) = self.block.get_mut(at..at.saturating_add(entries.len())) {
            gap.copy_from_slice(entries);
        }
        match stored_count(&other.block) {
            COUNT_UNKNOWN => self.set_stored_count(COUNT_UNKNOWN),
            count => self.recount(0, usize::from(count)),
        }
    }

    /// Adds an element before the one at `position`, and returns its position.
    #[inline]
    pub fn insert_before(&mut self, position: Position, text: &[u8]) -> Position {
        self.put(self.clamp(position), 0, &Encoded::text(text), 1)
    }

    /// Adds an element after the one at `position`, and returns its position.
    #[inline]
    pub fn insert_after(&mut self, position: Position, text: &[u8]) -> Position {
        let after = self.view().after(position);
        self.put(after, 0, &Encoded::text(text), 1)
    }

    /// Replaces the element at `position` with `text`. The position stays valid.
    #[inline]
    pub fn replace(&mut self, position: Position, text: &[u8]) -> Position {
        let at = self.clamp(position);
        let old = self.view().after(position).saturating_sub(at);
        self.put(at, old, &Encoded::text(text), usize::from(old == 0))
    }

    /// As `replace`, with an integer.
    #[inline]
    pub fn replace_integer(&mut self, position: Position, value: i64) -> Position {
        let at = self.clamp(position);
        let old = self.view().after(position).saturating_sub(at);
        self.put(at, old, &Encoded::integer(value), usize::from(old == 0))
    }

    /// Removes the element at `position`, and returns the position of its successor, if any.
    #[inline]
    pub fn remove(&mut self, position: Position) -> Option<Position> {
        self.remove_at(position, 1);
        self.view().at_or_end(position.offset())
    }

    /// Removes up to `count` elements from `position` on, and returns the number removed.
    pub fn remove_at(&mut self, position: Position, count: usize) -> usize {
        let from = self.clamp(position);
        let mut to = from;
        let mut removed = 0usize;
        while removed < count {
            let Some(entry) = self.view().entry_bytes_at(to) else {
                break;
            };
            to = to.saturating_add(entry);
            removed = removed.saturating_add(1);
        }
        if removed > 0 {
            self.open_gap(from, to.saturating_sub(from), 0);
            self.recount(removed, 0);
        }
        removed
    }

    /// Removes up to `count` elements from `index` on (negative: from the end), and returns the
    /// number removed.
    pub fn remove_range(&mut self, index: i64, count: usize) -> usize {
        match self.seek(index) {
            Some(position) => self.remove_at(position, count),
            None => 0,
        }
    }

    /// The element at `index`; a negative index counts from the end.
    #[must_use]
    pub fn get(&self, index: i64) -> Option<Element<'_>> {
        self.view().get(index)
    }

    /// The position of the element at `index`; a negative index counts from the end.
    #[must_use]
    pub fn seek(&self, index: i64) -> Option<Position> {
        self.view().seek(index)
    }

    /// The element at `position`.
    #[inline]
    #[must_use]
    pub fn element(&self, position: Position) -> Option<Element<'_>> {
        self.view().element(position)
    }

    /// The position of the first element.
    #[inline]
    #[must_use]
    pub fn first(&self) -> Option<Position> {
        self.view().first()
    }

    /// The position of the last element.
    #[inline]
    #[must_use]
    pub fn last(&self) -> Option<Position> {
        self.view().last()
    }

    /// The position of the element after `position`.
    #[inline]
    #[must_use]
    pub fn next(&self, position: Position) -> Option<Position> {
        self.view().next(position)
    }

    /// The position of the element before `position`.
    #[inline]
    #[must_use]
    pub fn prev(&self, position: Position) -> Option<Position> {
        self.view().prev(position)
    }

    /// The position of the first element equal to `needle`. Skips `skip` elements after each
    /// comparison, so 1 searches only the fields of field-value pairs.
    #[inline]
    #[must_use]
    pub fn find(&self, needle: &[u8], skip: usize) -> Option<Position> {
        self.view().find(needle, skip)
    }

    /// As `find`, from `position` on; that element is compared first.
    #[must_use]
    pub fn find_from(&self, position: Position, needle: &[u8], skip: usize) -> Option<Position> {
        self.view().find_from(position, needle, skip)
    }

    /// A double-ended iterator over the elements.
    #[inline]
    #[must_use]
    pub fn iter(&self) -> Iter<'_> {
        self.view().iter()
    }

    /// A double-ended iterator over the positions of the elements.
    #[inline]
    #[must_use]
    pub fn positions(&self) -> Positions<'_> {
        self.view().positions()
    }

    #[inline(always)]
    fn used(&self) -> usize {
        self.view().used()
    }

    #[inline(always)]
    fn end(&self) -> usize {
        self.view().end()
    }

    #[inline(always)]
    fn clamp(&self, position: Position) -> usize {
        self.view().clamp(position)
    }

    /// Replaces `removed` bytes at `at` with `entry`, and increases the element count by `added`.
    #[inline]
    fn put(&mut self, at: usize, removed: usize, entry: &Encoded<'_>, added: usize) -> Position {
        self.open_gap(at, removed, entry.len());
        if let Some(gap) = self.block.get_mut(at..at.saturating_add(entry.len())) {
            entry.write(gap);
        }
        self.recount(0, added);
        Position::new(at)
    }

    /// Replaces `removed` bytes at `at` with a gap of `added` bytes, and updates the stored size.
    fn open_gap(&mut self, at: usize, removed: usize, added: usize) {
        let used = self.used();
        let after = used.saturating_sub(removed).saturating_add(added);
        assert!(
            after <= LISTPACK_BYTES_MAX,
            "a listpack of {after} bytes passes its limit"
        );
        block::grow(&mut self.block, after);
        self.block
            .copy_within(at.saturating_add(removed)..used, at.saturating_add(added));
        self.set_stored_size(after);
        block::shrink(&mut self.block, after);
    }

    #[inline(always)]
    fn set_stored_size(&mut self, bytes: usize) {
        if let Some(size) = self.block.first_chunk_mut() {
            *size = u32::try_from(bytes).unwrap_or(u32::MAX).to_le_bytes();
        }
    }

    /// Updates the stored element count, unless it is `COUNT_UNKNOWN`.
    #[inline]
    fn recount(&mut self, removed: usize, added: usize) {
        let stored = stored_count(&self.block);
        if stored == COUNT_UNKNOWN {
            return;
        }
        let count = usize::from(stored)
            .saturating_sub(removed)
            .saturating_add(added);
        self.set_stored_count(u16::try_from(count).unwrap_or(COUNT_UNKNOWN));
    }

    #[inline(always)]
    fn set_stored_count(&mut self, count: u16) {
        if let Some([_, _, _, _, low, high]) = self.block.first_chunk_mut() {
            [*low, *high] = count.to_le_bytes();
        }
    }
}

/// Compares the encoded bytes and ignores spare capacity.
impl PartialEq for Listpack {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Listpack {}

impl Default for Listpack {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for Listpack {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<'a> IntoIterator for &'a Listpack {
    type Item = Element<'a>;
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

#[inline(always)]
fn stored_count(block: &[u8]) -> u16 {
    match block.first_chunk() {
        Some(&[_, _, _, _, low, high]) => u16::from_le_bytes([low, high]),
        None => 0,
    }
}

/// The size of the first entry in `rest`, if it decodes, fits before the end byte and has a correct
/// back length.
#[inline(always)]
fn check_entry(rest: &[u8]) -> Option<usize> {
    // Any bytes are valid data, so they need no decoding.
    let data = entry::data_bytes(rest)?;
    if let (Ok(short @ 0..=127), Some(&[back, _, ..])) = (u8::try_from(data), rest.get(data..)) {
        return (back == short).then_some(data.saturating_add(1));
    }
    let entry = data.checked_add(entry::back_bytes(data))?;
    // At least the end byte must follow.
    if entry >= rest.len() {
        return None;
    }
    let stated = entry::decode_back(rest.get(data..entry)?)?;
    (stated == (data, entry.checked_sub(data)?)).then_some(entry)
}

#[cfg(test)]
mod tests;
