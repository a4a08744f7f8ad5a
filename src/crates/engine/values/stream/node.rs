//! `Node`: some successive entries of a stream in one block of [`Tokens`].
//!
//! It has the contents of a Redis stream node in fewer bytes, and `listpack` converts between the
//! two. The block is a row of frames. A frame starts with its size and flags, and ends with its
//! size in reverse byte order, for backward iteration.
//!
//! The first frame is the header: the fields and values of the first entry. Each further frame is
//! an entry: its id relative to the master id, then its fields. An entry with the header's field
//! names omits them, and each value that equals the header's takes one byte.
//!
//! Ids increase. Deletion only sets a flag, and `Entries` drops a node that has no live entry.

mod listpack;

use std::mem::discriminant;
use std::sync::Arc;

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{Element, LISTPACK_BYTES_MAX, class_bytes, parse_i64};
use smallvec::SmallVec;

use super::tokens::{Reader, Tokens, number_bytes, read_number, write_number};
use crate::relocate::{Mover, Reallocate};
use crate::values::direction::Direction;

/// Entry flags, as in Redis. They are the low bits of a frame's first byte.
const DELETED: u8 = 1;
const SAME_FIELDS: u8 = 1 << 1;
const FLAGS: u8 = DELETED | SAME_FIELDS;
const FLAGS_BITS: u32 = FLAGS.count_ones();

/// Upper bounds on an entry's metadata elements and on an element's overhead in a listpack.
const ELEMENTS_BESIDE: usize = 16;
const BYTES_BESIDE_ELEMENT: usize = 10;

/// A new node gets no more room than this in advance.
const RESERVED_BYTES_MAX: usize = 4096;

/// The reference counts of an `Arc`.
const COUNTS_BYTES: usize = 2 * size_of::<usize>();

/// A field and its value.
pub type Pair<'a> = (Element<'a>, Element<'a>);

/// One entry of a stream.
#[derive(Clone, Debug)]
pub struct Entry<'a> {
    /// Its id.
    pub id: StreamId,
    fields: Fields<'a>,
}

impl<'a> Entry<'a> {
    /// How many fields it has.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.fields.left
    }

    /// Whether it has no field; commands make no such entry.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Its fields with their values, in the order in which they were given.
    pub fn pairs(&self) -> impl Iterator<Item = Pair<'a>> + use<'a> {
        self.fields.clone()
    }
}

/// An iterator over the fields of an entry.
#[derive(Clone, Debug)]
struct Fields<'a> {
    /// The fields of the node's header, if this entry has their names.
    shared: Option<Reader<'a>>,
    own: Reader<'a>,
    left: usize,
}

impl<'a> Fields<'a> {
    /// Reads what [`counted_pairs`] has written.
    fn counted(mut own: Reader<'a>) -> Self {
        let left = own.number() as usize;
        Self {
            shared: None,
            own,
            left,
        }
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = Pair<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Pair<'a>> {
        self.left = self.left.checked_sub(1)?;
        let Some(shared) = &mut self.shared else {
            return Some((self.own.element()?, self.own.element()?));
        };
        let (name, repeated) = (shared.element()?, shared.element()?);
        Some((name, self.own.element().unwrap_or(repeated)))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Fields<'_> {}

/// A live or deleted entry with the offset of its frame.
#[derive(Clone, Debug)]
struct Placed<'a> {
    at: usize,
    flags: u8,
    entry: Entry<'a>,
}

impl Placed<'_> {
    const fn is_deleted(&self) -> bool {
        self.flags & DELETED != 0
    }
}

/// Some successive entries. [`LISTPACK_BYTES_MAX`] keeps its sizes and counts within 32 bits.
#[derive(Clone, Default)]
pub(super) struct Node {
    /// The frames, then spare room. Shared with clones of the stream until one of them changes it.
    block: Arc<[u8]>,
    used_bytes: u32,
    /// What the header and the entries would take in a listpack.
    elements_bytes: u32,
    living: u32,
    deleted: u32,
}

impl Node {
    /// A node with one entry, whose id is the master id. It gets the room that a `full` one before it has needed, since it
    /// would otherwise move a dozen times while it fills.
    pub(super) fn holding(fields: &[&[u8]], full: Option<&Self>) -> Self {
        let pairs = pairs_of(fields);
        let mut node = Self::with_header(&pairs);
        node.append(StreamId::MIN, StreamId::MIN, SAME_FIELDS, &pairs);
        if let Some(bytes) = full
            .map(|it| it.used().len().min(RESERVED_BYTES_MAX))
            .filter(|&it| it > node.block.len())
        {
            node.reallocate(bytes);
        }
        node
    }

    fn with_header(pairs: &[Pair<'_>]) -> Self {
        let (mut node, mut tokens) = (Self::default(), Tokens::default());
        counted_pairs(&mut tokens, pairs);
        node.push_frame(0, &tokens);
        node.elements_bytes = listpack::header_bytes(pairs);
        node
    }

    pub(super) fn allocated_bytes(&self) -> usize {
        COUNTS_BYTES + self.block.len()
    }

    /// Whether an entry with these fields fits within the maximum listpack size.
    pub(super) fn has_room_for(&self, text_bytes: usize, fields: &[&[u8]]) -> bool {
        let beside_bytes = (fields.len() + ELEMENTS_BESIDE) * BYTES_BESIDE_ELEMENT;
        self.listpack_bytes() + text_bytes + beside_bytes <= LISTPACK_BYTES_MAX
    }

    /// The number of live entries.
    pub(super) fn living(&self) -> u64 {
        self.living.into()
    }

    /// How many entries there are, deleted ones included.
    pub(super) fn entries_count(&self) -> u64 {
        (self.living + self.deleted).into()
    }

    /// Adds an entry, whose id is above all others.
    pub(super) fn push(&mut self, master: StreamId, id: StreamId, fields: &[&[u8]]) {
        let pairs = pairs_of(fields);
        let names = pairs.iter().map(|(name, _)| *name);
        let is_same = names.eq(self.header().0.map(|(name, _)| name));
        self.append(master, id, if is_same { SAME_FIELDS } else { 0 }, &pairs);
    }

    fn append(&mut self, master: StreamId, id: StreamId, flags: u8, pairs: &[Pair<'_>]) {
        let mut tokens = Tokens::default();
        entry_tokens(&mut tokens, master, id, flags, pairs, self.header().0);
        self.push_frame(flags, &tokens);
        self.count_entry(master, id, flags, pairs);
    }

    fn count_entry(&mut self, master: StreamId, id: StreamId, flags: u8, pairs: &[Pair<'_>]) {
        self.elements_bytes += listpack::entry_bytes(master, id, flags, pairs.iter().copied());
        match flags & DELETED {
            0 => self.living += 1,
            _ => self.deleted += 1,
        }
    }

    fn push_frame(&mut self, flags: u8, tokens: &Tokens<'_>) {
        let start = self.used().len();
        let end = start + frame_bytes(tokens.bytes() as u64);
        if end > self.block.len() {
            self.reallocate(end);
        }
        write_frame(
            &mut Arc::make_mut(&mut self.block)[start..end],
            flags,
            tokens,
        );
        self.used_bytes = u32::try_from(end).expect("a node fits in a listpack");
    }

    /// Moves the frames to a block with room for at least this many bytes.
    fn reallocate(&mut self, bytes: usize) {
        self.block = block_with(self.used(), bytes);
    }

    /// Removes the last entry. It must be live, and not the only one.
    pub(super) fn pop(&mut self, master: StreamId) {
        let Placed { at, flags, entry } = self.last(master);
        self.elements_bytes -= listpack::entry_bytes(master, entry.id, flags, entry.fields);
        self.used_bytes = at as u32;
        self.living -= 1;
        if at <= self.block.len() / 2 {
            self.reallocate(at);
        }
    }

    /// Marks an entry as deleted. Returns whether it was live.
    pub(super) fn remove(&mut self, master: StreamId, id: StreamId) -> bool {
        let found = self
            .walk(master, Direction::Forward)
            .find(|placed| placed.entry.id >= id)
            .filter(|placed| placed.entry.id == id && !placed.is_deleted())
            .map(|placed| placed.at);
        let Some(at) = found else {
            return false;
        };
        self.mark(&[at]);
        true
    }

    /// Marks the first live entries as deleted, up to `count` of them and only those with an id
    /// below `end`. Returns the number removed.
    pub(super) fn remove_first(&mut self, master: StreamId, count: u64, end: StreamId) -> u64 {
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let marked: Vec<usize> = self
            .walk(master, Direction::Forward)
            .take_while(|placed| placed.entry.id < end)
            .filter(|placed| !placed.is_deleted())
            .take(count)
            .map(|placed| placed.at)
            .collect();
        self.mark(&marked);
        marked.len() as u64
    }

    fn mark(&mut self, frames: &[usize]) {
        let block = Arc::make_mut(&mut self.block);
        for &at in frames {
            block[at] |= DELETED;
            self.living -= 1;
            self.deleted += 1;
        }
    }

    /// The id of the last entry, deleted or not.
    pub(super) fn last_id(&self, master: StreamId) -> StreamId {
        self.last(master).entry.id
    }

    fn last(&self, master: StreamId) -> Placed<'_> {
        let last = self.walk(master, Direction::Backward).next();
        last.expect("a node holds an entry")
    }

    /// The live entries with an id from `from` to `to`.
    pub(super) fn range(
        &self,
        master: StreamId,
        from: StreamId,
        to: StreamId,
        direction: Direction,
    ) -> impl Iterator<Item = Entry<'_>> {
        self.walk(master, direction)
            .skip_while(move |placed| match direction {
                Direction::Forward => placed.entry.id < from,
                Direction::Backward => placed.entry.id > to,
            })
            .take_while(move |placed| (from..=to).contains(&placed.entry.id))
            .filter(|placed| !placed.is_deleted())
            .map(|placed| placed.entry)
    }

    fn walk(&self, master: StreamId, direction: Direction) -> Walk<'_> {
        let (header, front) = self.header();
        Walk {
            frames: self.used(),
            front,
            master,
            header,
            direction,
        }
    }

    /// The fields of the header, and the offset of the first entry.
    fn header(&self) -> (Fields<'_>, usize) {
        let mut reader = Reader(&self.block);
        let size = reader.number() >> FLAGS_BITS;
        (Fields::counted(reader), frame_bytes(size))
    }

    fn used(&self) -> &[u8] {
        &self.block[..self.used_bytes as usize]
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        Arc::make_mut(&mut self.block);
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.block.offer(mover);
    }
}

/// An iterator over all entries of a node, including deleted ones.
struct Walk<'a> {
    /// The entries that are left are `frames[front..]`.
    frames: &'a [u8],
    front: usize,
    master: StreamId,
    header: Fields<'a>,
    direction: Direction,
}

impl<'a> Iterator for Walk<'a> {
    type Item = Placed<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Placed<'a>> {
        let frames = self.frames;
        let at = match self.direction {
            _ if self.front == frames.len() => return None,
            Direction::Forward => self.front,
            Direction::Backward => frames.len() - frame_bytes(read_number(frames.iter().rev())),
        };
        let mut own = Reader(&frames[at..]);
        let head = own.number();
        match self.direction {
            Direction::Forward => self.front += frame_bytes(head >> FLAGS_BITS),
            Direction::Backward => self.frames = &frames[..at],
        }
        let flags = head as u8 & FLAGS;
        let id = StreamId {
            ms: self.master.ms.wrapping_add(own.number()),
            sequence: self.master.sequence ^ own.number(),
        };
        let fields = match flags & SAME_FIELDS {
            0 => Fields::counted(own),
            _ => Fields {
                shared: Some(self.header.own),
                own,
                left: self.header.left,
            },
        };
        let entry = Entry { id, fields };
        Some(Placed { at, flags, entry })
    }
}

/// The size of a frame around tokens of this size.
const fn frame_bytes(size: u64) -> usize {
    number_bytes(size << FLAGS_BITS) + size as usize + number_bytes(size)
}

/// A block that starts with `frames`, and has room for at least this many bytes.
fn block_with(frames: &[u8], bytes: usize) -> Arc<[u8]> {
    let bytes = class_bytes(COUNTS_BYTES + bytes) - COUNTS_BYTES;
    let mut block: Arc<[u8]> = std::iter::repeat_n(0, bytes).collect();
    Arc::make_mut(&mut block)[..frames.len()].copy_from_slice(frames);
    block
}

/// Fills a frame that has the size for these tokens.
#[inline]
fn write_frame(frame: &mut [u8], flags: u8, tokens: &Tokens<'_>) {
    let size = tokens.bytes() as u64;
    let tail = tokens.write(write_number(frame, size << FLAGS_BITS | u64::from(flags)));
    write_number(tail, size);
    tail.reverse();
}

fn entry_tokens<'a, 'h>(
    tokens: &mut Tokens<'a>,
    master: StreamId,
    id: StreamId,
    flags: u8,
    pairs: &[Pair<'a>],
    header: impl Iterator<Item = Pair<'h>>,
) {
    tokens.number(id.ms.wrapping_sub(master.ms));
    // The sequence restarts with each millisecond, so a difference could be negative.
    tokens.number(id.sequence ^ master.sequence);
    if flags & SAME_FIELDS == 0 {
        return counted_pairs(tokens, pairs);
    }
    for (&(_, value), (_, first)) in pairs.iter().zip(header) {
        // Another writer may have stored an equal number as text, which has another size.
        match discriminant(&value) == discriminant(&first) && value == first {
            true => tokens.repeat(),
            false => tokens.element(value),
        }
    }
}

fn counted_pairs<'a>(tokens: &mut Tokens<'a>, pairs: &[Pair<'a>]) {
    tokens.number(pairs.len() as u64);
    for &(name, value) in pairs {
        tokens.element(name);
        tokens.element(value);
    }
}

#[inline]
fn pairs_of<'a>(fields: &[&'a [u8]]) -> SmallVec<Pair<'a>, 8> {
    let element = |text| parse_i64(text).map_or(Element::Text(text), Element::Integer);
    let mut pairs = SmallVec::new();
    for &[name, value] in fields.as_chunks().0 {
        pairs.push((element(name), element(value)));
    }
    pairs
}
