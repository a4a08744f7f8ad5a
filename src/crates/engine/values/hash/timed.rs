//! A small hash with field TTLs: the listpack of a hash without them, and an array with the
//! deadline of each field.
//!
//! While it has few fields, those two are all of it, and it can share its key's allocation. With
//! more it has an [`Index`], so that no operation on one field walks the listpack.

use std::sync::OnceLock;

use holdfast_formats::{DecimalBuffer, Element, Listpack, ListpackRef, Position};

use super::plain::{PlainHash, pairs};
use super::{SetField, Ttl};
use crate::keyspace::{CompactBlock, CompactKind};
use crate::relocate::{Mover, Reallocate};
use crate::values::ttls::{NEVER, Time, Ttls, decode, encode};

/// About as many of the smallest fields as fit into a key's allocation.
pub(super) const UNINDEXED_LEN_MAX: usize = 48;

/// Fields, values and deadlines.
#[derive(Clone, Debug)]
pub(super) struct Timed {
    block: Listpack,
    /// The time under which the keyspace's expiry index lists the hash, then that of each field.
    times: Vec<Time>,
    index: Option<Box<Index>>,
}

/// One byte of a hash of each field's name, and where that name is.
#[derive(Clone, Debug)]
struct Index {
    tags: Vec<u8>,
    positions: Vec<Position>,
    /// The earliest deadline, once it has been asked for. Every read of the key does.
    first_ms: OnceLock<Option<i64>>,
}

impl Timed {
    /// Takes a listpack of distinct fields and their values, none of which has a deadline yet.
    pub(super) fn new(block: Listpack) -> Self {
        Self {
            times: vec![NEVER; 1 + block.len() / 2],
            index: Index::if_needed(block.view()),
            block,
        }
    }

    #[inline]
    pub(super) const fn view(&self) -> TimedRef<'_> {
        TimedRef::Own(self)
    }

    pub(super) fn as_mere_block(&self) -> Option<CompactBlock<'_>> {
        self.index.is_none().then(|| CompactBlock {
            kind: CompactKind::TimedHash,
            parts: [self.block.bytes(), self.times.as_flattened()],
        })
    }

    pub(super) fn set(&mut self, name: &[u8], value: &[u8], ttl: Ttl) -> SetField {
        let (nth, done) = match self.view().find(name) {
            Some((nth, at)) => {
                let old_bytes = self.block.bytes_len();
                let at = self.block.next(at).expect("each field has a value");
                self.block.replace(at, value);
                self.shift(nth + 1, old_bytes);
                (nth, SetField::Replaced)
            }
            None => (self.append(name, value), SetField::Added),
        };
        match ttl {
            Ttl::Kept => {}
            Ttl::Cleared => self.set_deadline_of(nth, None),
            Ttl::At(at_ms) => self.set_deadline_of(nth, Some(at_ms)),
        }
        done
    }

    /// Adds a field without a deadline, and returns its number.
    fn append(&mut self, name: &[u8], value: &[u8]) -> usize {
        let nth = self.times.len() - 1;
        self.block.append_pair(name, value);
        push(&mut self.times, NEVER);
        match &mut self.index {
            None => self.index = Index::if_needed(self.block.view()),
            Some(index) => {
                let at = self.block.seek(-2).expect("the pair was just added");
                push(&mut index.tags, tag_of(name));
                push(&mut index.positions, at);
            }
        }
        nth
    }

    /// Removes a field. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &[u8]) -> bool {
        let Some((nth, at)) = self.view().find(name) else {
            return false;
        };
        let old_bytes = self.block.bytes_len();
        self.block.remove_at(at, 2);
        self.times.remove(1 + nth);
        if let Some(index) = &mut self.index {
            index.tags.remove(nth);
            index.positions.remove(nth);
            index.first_ms.take();
        }
        self.shift(nth, old_bytes);
        if self.times.len() < self.times.capacity() / 2 {
            self.times.shrink_to_fit();
            self.index = Index::if_needed(self.block.view());
        }
        true
    }

    /// Updates the positions from field `nth` on, after a change before it.
    fn shift(&mut self, nth: usize, old_bytes: usize) {
        let new_bytes = self.block.bytes_len();
        if let Some(index) = self.index.as_mut().filter(|_| new_bytes != old_bytes) {
            for at in &mut index.positions[nth..] {
                *at = at.shifted(old_bytes, new_bytes);
            }
        }
    }

    /// Sets or removes the deadline of a field. Returns whether the field is there.
    pub(super) fn set_deadline(&mut self, name: &[u8], at_ms: Option<i64>) -> bool {
        let Some((nth, _)) = self.view().find(name) else {
            return false;
        };
        self.set_deadline_of(nth, at_ms);
        true
    }

    fn set_deadline_of(&mut self, nth: usize, at_ms: Option<i64>) {
        let old = std::mem::replace(&mut self.times[1 + nth], encode(at_ms));
        if let Some(index) = self.index.as_mut().filter(|_| old != encode(at_ms)) {
            index.first_ms.take();
        }
    }

    pub(super) fn set_noted_ms(&mut self, noted_ms: Option<i64>) {
        self.times[0] = encode(noted_ms);
    }

    /// Takes the fields and values, and leaves an empty listpack.
    pub(super) fn take_plain(&mut self) -> PlainHash {
        PlainHash::of_own_block(std::mem::take(&mut self.block))
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.block.offer(mover);
        self.times.offer(mover);
        if let Some(index) = &mut self.index {
            index.offer(mover);
            index.tags.offer(mover);
            index.positions.offer(mover);
        }
    }
}

impl Index {
    fn if_needed(block: ListpackRef<'_>) -> Option<Box<Self>> {
        (block.len() / 2 > UNINDEXED_LEN_MAX).then(|| {
            let mut text = DecimalBuffer::new();
            let tags = pairs(block).map(|(name, _)| tag_of(name.to_bytes(&mut text)));
            Box::new(Self {
                tags: exactly(block.len() / 2, tags),
                positions: exactly(block.len() / 2, block.positions().step_by(2)),
                first_ms: OnceLock::new(),
            })
        })
    }
}

/// A borrowed view of a [`Timed`].
#[derive(Clone, Copy, Debug)]
pub(super) enum TimedRef<'a> {
    /// The parts of [`Timed::as_mere_block`], joined.
    Inline(&'a [u8]),
    Own(&'a Timed),
}

impl<'a> TimedRef<'a> {
    pub(super) fn to_timed(self) -> Timed {
        Timed {
            block: self.block().to_listpack(),
            times: self.times().to_vec(),
            index: self.index().cloned().map(Box::new),
        }
    }

    #[inline]
    pub(super) fn block(self) -> ListpackRef<'a> {
        match self {
            Self::Inline(bytes) => ListpackRef::of_bytes(bytes),
            Self::Own(timed) => timed.block.view(),
        }
    }

    fn times(self) -> &'a [Time] {
        match self {
            Self::Inline(bytes) => bytes[self.block().bytes_len()..].as_chunks().0,
            Self::Own(timed) => &timed.times,
        }
    }

    fn index(self) -> Option<&'a Index> {
        match self {
            Self::Inline(_) => None,
            Self::Own(timed) => timed.index.as_deref(),
        }
    }

    /// The number of a field, and the position of its name.
    fn find(self, name: &[u8]) -> Option<(usize, Position)> {
        let block = self.block();
        let Some(index) = self.index() else {
            let at = block.find(name, 1)?;
            return Some((block.positions().position(|it| it == at)? / 2, at));
        };
        memchr::memchr_iter(tag_of(name), &index.tags)
            .map(|nth| (nth, index.positions[nth]))
            .find(|&(_, at)| block.element(at).is_some_and(|found| found == *name))
    }

    /// The value of a field.
    pub(super) fn get(self, name: &[u8]) -> Option<Element<'a>> {
        let at = match self.index() {
            None => self.block().find(name, 1)?,
            Some(_) => self.find(name)?.1,
        };
        self.block().iter_from(at).nth(1)
    }

    /// The value and the deadline of a field.
    pub(super) fn get_timed(self, name: &[u8]) -> Option<(Element<'a>, Option<i64>)> {
        let (nth, at) = self.find(name)?;
        Some((self.block().iter_from(at).nth(1)?, self.deadline_of(nth)))
    }

    /// The field with this number, and its value.
    pub(super) fn pair(self, nth: usize) -> Option<(Element<'a>, Element<'a>)> {
        let at = match self.index() {
            None => self.block().positions().nth(2 * nth)?,
            Some(index) => *index.positions.get(nth)?,
        };
        let mut elements = self.block().iter_from(at);
        elements.next().zip(elements.next())
    }

    /// The deadline of the field with this number.
    pub(super) fn deadline_of(self, nth: usize) -> Option<i64> {
        decode(self.times()[1 + nth])
    }

    #[inline]
    pub(super) fn ttls(self) -> Ttls<'a> {
        Ttls::of_array(self.times(), self.index().map(|index| &index.first_ms))
    }

    /// The names of up to `count_max` fields that are due, the earliest first.
    pub(super) fn due(self, now_ms: i64, count_max: usize) -> Vec<Box<[u8]>> {
        let numbers = self.ttls().due_numbers(now_ms);
        let pairs = numbers.filter_map(|nth| self.pair(nth));
        let names = pairs.map(|(name, _)| name.to_vec().into());
        names.take(count_max).collect()
    }

    /// The heap size in bytes, without the listpack.
    pub(super) fn allocated_bytes(self) -> usize {
        let of_index =
            |it: &Index| size_of::<Index>() + it.tags.len() + size_of_val(&*it.positions);
        size_of::<Timed>() + size_of_val(self.times()) + self.index().map_or(0, of_index)
    }
}

/// Needs no seed: names with equal tags cost no more than a walk of the listpack would.
fn tag_of(name: &[u8]) -> u8 {
    let add = |tag: u8, &byte: &u8| tag.wrapping_mul(31).wrapping_add(byte);
    name.iter().fold(0, add)
}

/// Appends an item. A full vector grows by an eighth, because doubling would waste too much.
fn push<T>(items: &mut Vec<T>, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(items.len() / 8 + 8);
    }
    items.push(item);
}

fn exactly<T>(count: usize, items: impl Iterator<Item = T>) -> Vec<T> {
    let mut all = Vec::with_capacity(count);
    all.extend(items);
    all
}
