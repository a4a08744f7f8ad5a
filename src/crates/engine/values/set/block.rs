//! The members of a small set in one block of bytes.
//!
//! They are sorted by hash, which is the order in which a table is read. No reply, cursor or file
//! therefore shows whether a set is a block or a table, and nodes need not agree on it.
//!
//! The block has a header, then a [`Head`] for each member, then the members' bytes. The header is
//! the hash seed, the number of members, and the [`Peaks`]. Once a member has had a TTL, an array for
//! [`Ttls::of_array`] follows the members.

use super::Peaks;
use crate::hashing::HashSeed;
use crate::relocate::{Mover, Reallocate};
use crate::table::position_of;
use crate::values::ttls::{NEVER, Time, Ttls, decode, encode};

/// The first byte of a member's hash, and its length.
type Head = [u8; 2];

const COUNT_AT: usize = size_of::<HashSeed>();
const PEAK_COUNT_AT: usize = COUNT_AT + 1;
const PEAK_MEMBER_BYTES_AT: usize = COUNT_AT + 2;
const HEADER_BYTES: usize = COUNT_AT + 3;

/// The limits include every set that Redis packs by default. They bound what a change has to move.
pub(super) const COUNT_MAX: usize = 128;
const BYTES_MAX: usize = 9 * 1024;

/// How much more than it needs a block allocates, so that not every new member moves it.
const SPARE_BYTES: usize = 64;

/// An owned block of members.
#[derive(Clone, Debug)]
pub(super) struct Block(Vec<u8>);

impl Block {
    pub(super) fn new(seed: HashSeed) -> Self {
        let mut header = [0; HEADER_BYTES];
        header[..COUNT_AT].copy_from_slice(&seed.0.to_le_bytes());
        BlockRef(&header).to_block()
    }

    #[inline]
    pub(super) fn view(&self) -> BlockRef<'_> {
        BlockRef(&self.0)
    }

    /// Adds a member. Returns whether it is new, or `None` if it is new and does not fit.
    pub(super) fn add(&mut self, member: &[u8]) -> Option<bool> {
        let (view, seed) = (self.view(), self.view().seed());
        let hash = seed.hash(member);
        let (mut nth, mut at, alike) = view.with_tag(tag_of(hash));
        for other in alike {
            if other == member {
                return Some(false);
            }
            if seed.hash(other) < hash {
                (nth, at) = (nth + 1, at + other.len());
            }
        }
        let member_bytes = u8::try_from(member.len()).ok()?;
        if view.len() == COUNT_MAX || self.0.len() + member.len() > BYTES_MAX {
            return None;
        }
        if !view.times().is_empty() {
            self.insert(view.time_at(1 + nth), &NEVER);
        }
        self.insert(at, member);
        self.insert(head_at(nth), &[tag_of(hash), member_bytes]);
        let header = &mut self.0[..HEADER_BYTES];
        header[COUNT_AT] += 1;
        header[PEAK_COUNT_AT] = header[PEAK_COUNT_AT].max(header[COUNT_AT]);
        header[PEAK_MEMBER_BYTES_AT] = header[PEAK_MEMBER_BYTES_AT].max(member_bytes);
        Some(true)
    }

    fn insert(&mut self, at: usize, bytes: &[u8]) {
        let end = self.0.len();
        if end + bytes.len() > self.0.capacity() {
            self.0.reserve_exact(bytes.len() + SPARE_BYTES);
        }
        self.0.extend_from_slice(bytes);
        self.0.copy_within(at..end, at + bytes.len());
        self.0[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Removes a member. Returns whether it existed.
    pub(super) fn remove(&mut self, member: &[u8]) -> bool {
        let Some((nth, at)) = self.view().find(member) else {
            return false;
        };
        if !self.view().times().is_empty() {
            let time_at = self.view().time_at(1 + nth);
            self.0.drain(time_at..time_at + size_of::<Time>());
        }
        self.0.drain(at..at + member.len());
        self.0.drain(head_at(nth)..head_at(nth + 1));
        self.0[COUNT_AT] -= 1;
        if self.0.len() + SPARE_BYTES < self.0.capacity() / 2 {
            self.0.shrink_to_fit();
        }
        true
    }

    /// Sets the time with this number in [`BlockRef::times`].
    pub(super) fn set_time(&mut self, number: usize, at_ms: Option<i64>) {
        if self.view().times().is_empty() {
            if at_ms.is_none() {
                return;
            }
            self.insert(self.0.len(), &NEVER.repeat(1 + self.view().len()));
        }
        let at = self.view().time_at(number);
        self.0[at..at + size_of::<Time>()].copy_from_slice(&encode(at_ms));
    }

    pub(super) fn forget_times(&mut self) {
        self.0.truncate(self.view().time_at(0));
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.0.offer(mover);
    }
}

/// A borrowed view of the bytes of a [`Block`].
#[derive(Clone, Copy, Debug)]
pub(super) struct BlockRef<'a>(pub(super) &'a [u8]);

impl<'a> BlockRef<'a> {
    pub(super) fn to_block(self) -> Block {
        let mut bytes = Vec::with_capacity(self.0.len() + SPARE_BYTES);
        bytes.extend_from_slice(self.0);
        Block(bytes)
    }

    pub(super) fn seed(self) -> HashSeed {
        let bytes = self.0.first_chunk().expect("a block has a header");
        HashSeed(u64::from_le_bytes(*bytes))
    }

    pub(super) fn len(self) -> usize {
        self.0[COUNT_AT].into()
    }

    pub(super) fn peaks(self) -> Peaks {
        Peaks {
            count: self.0[PEAK_COUNT_AT].into(),
            member_bytes: self.0[PEAK_MEMBER_BYTES_AT].into(),
        }
    }

    /// The number of a member, and the offset of its bytes.
    pub(super) fn find(self, member: &[u8]) -> Option<(usize, usize)> {
        let (mut nth, mut at, alike) = self.with_tag(tag_of(self.seed().hash(member)));
        for other in alike {
            if other == member {
                return Some((nth, at));
            }
            (nth, at) = (nth + 1, at + other.len());
        }
        None
    }

    /// The members from the one with this number on.
    pub(super) fn iter_from(self, nth: usize) -> impl Iterator<Item = &'a [u8]> {
        members(&self.heads()[nth..], &self.0[self.offset_of(nth)..])
    }

    /// Visits the same members and returns the same position as [`crate::table::Table::scan`].
    pub(super) fn scan(self, from: u64, count: usize, visit: impl FnMut(&[u8])) -> Option<u64> {
        if from == 0 && count >= self.len() {
            self.iter_from(0).for_each(visit);
            return None;
        }
        let hashed = self.iter_from(0).map(|it| (self.seed().hash(it), it));
        visit_page(hashed, from, count, visit)
    }

    /// Empty unless a member has had a TTL.
    pub(super) fn times(self) -> &'a [Time] {
        self.0[self.time_at(0)..].as_chunks().0
    }

    fn time_at(self, number: usize) -> usize {
        self.offset_of(self.len()) + number * size_of::<Time>()
    }

    pub(super) fn ttls(self) -> Ttls<'a> {
        Ttls::of_array(self.times(), None)
    }

    /// The deadline of the member with this number.
    pub(super) fn deadline_of(self, nth: usize) -> Option<i64> {
        decode(*self.times().get(1 + nth)?)
    }

    /// The members that have a deadline, with it.
    pub(super) fn deadlines(self) -> impl Iterator<Item = (&'a [u8], i64)> {
        let timed = self.iter_from(0).zip(self.times().iter().skip(1));
        timed.filter_map(|(member, &time)| Some((member, decode(time)?)))
    }

    /// The members that have expired at `now_ms`, the earliest first.
    pub(super) fn due(self, now_ms: i64) -> impl Iterator<Item = &'a [u8]> {
        let numbers = self.ttls().due_numbers(now_ms);
        numbers.filter_map(move |nth| self.iter_from(nth).next())
    }

    /// The members with this tag, after the number and the offset at which they start.
    #[inline]
    fn with_tag(self, tag: u8) -> (usize, usize, impl Iterator<Item = &'a [u8]>) {
        let nth = self.heads().partition_point(|&[other, _]| other < tag);
        let (heads, at) = (&self.heads()[nth..], self.offset_of(nth));
        let count = heads.iter().take_while(|&&[other, _]| other == tag).count();
        (nth, at, members(&heads[..count], &self.0[at..]))
    }

    fn heads(self) -> &'a [Head] {
        self.0[HEADER_BYTES..head_at(self.len())].as_chunks().0
    }

    fn offset_of(self, nth: usize) -> usize {
        // A sum of 16 bits takes few vector instructions, and `BYTES_MAX` keeps it from wrapping.
        let add = |sum: u16, &head: &Head| sum.wrapping_add(u16::from_le_bytes(head) >> u8::BITS);
        head_at(self.len()) + usize::from(self.heads()[..nth].iter().fold(0, add))
    }
}

/// Visits a page of a scan, given the members with their hashes in that order.
pub(super) fn visit_page<'a>(
    hashed: impl Iterator<Item = (u64, &'a [u8])>,
    from: u64,
    count: usize,
    mut visit: impl FnMut(&[u8]),
) -> Option<u64> {
    let (mut left, mut last) = (count.max(1), None);
    for (hash, member) in hashed {
        let position = position_of(hash);
        if left == 0 && last != Some(position) {
            return Some(position);
        }
        if position >= from {
            visit(member);
            (left, last) = (left.saturating_sub(1), Some(position));
        }
    }
    None
}

fn members<'a>(heads: &'a [Head], mut bytes: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    heads.iter().map(move |&[_, len]| {
        let member;
        (member, bytes) = bytes.split_at(len.into());
        member
    })
}

const fn head_at(nth: usize) -> usize {
    HEADER_BYTES + nth * size_of::<Head>()
}

const fn tag_of(hash: u64) -> u8 {
    hash.to_be_bytes()[0]
}
