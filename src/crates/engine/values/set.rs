//! Sets: an intset while the members are few and all integers, otherwise a block (`block`) while
//! they are few, and a hash table after that. Clients cannot tell a block from a table.
//! Members can have TTLs (`expiring`, `timed`).

mod block;
mod expiring;
mod timed;
mod unexpired;

use holdfast_formats::{DecimalBuffer, Element, Intset, IntsetRef, parse_i64};

use super::encodings::Encodings;
use crate::hashing::HashSeed;
use crate::keyspace::{Compact, CompactBlock, CompactKind};
use crate::options::Options;
use crate::packed::Packed;
use crate::relocate::{Mover, Reallocate};
use crate::table::{POSITION_BITS, SharedTable};
use block::{Block, BlockRef};
use timed::TimedTable;
pub(crate) use unexpired::UnexpiredMembers;

/// A set.
#[derive(Clone, Debug)]
pub struct SetValue(Inner);

#[derive(Clone, Debug)]
enum Inner {
    Integers(Intset),
    Block(Block),
    Table(Box<Members>),
    Timed(Box<TimedTable>),
}

/// Members in a table.
#[derive(Clone, Debug)]
struct Members {
    table: SharedTable<Member>,
    seed: HashSeed,
    /// Bytes of the members' own allocations.
    bytes: usize,
    peaks: Peaks,
}

/// The high-water marks of member count and member length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Peaks {
    count: u32,
    member_bytes: u32,
}

impl Peaks {
    fn raise(&mut self, count: usize, member: &[u8]) {
        let raised = |peak: u32, now: usize| peak.max(u32::try_from(now).unwrap_or(u32::MAX));
        self.count = raised(self.count, count);
        self.member_bytes = raised(self.member_bytes, member.len());
    }
}

type Member = Packed<()>;

impl Members {
    fn new(seed: HashSeed) -> Self {
        Self {
            table: SharedTable::new(),
            seed,
            bytes: 0,
            peaks: Peaks::default(),
        }
    }

    fn of_block(block: BlockRef<'_>) -> Self {
        let mut members = Self::new(block.seed());
        members.table = SharedTable::with_capacity(block.len());
        members.peaks = block.peaks();
        for member in block.iter_from(0) {
            members.add(member);
        }
        members
    }

    fn contains(&self, text: &[u8]) -> bool {
        self.table
            .get(self.seed.hash(text), |member| member.bytes() == text)
            .is_some()
    }

    fn add(&mut self, text: &[u8]) -> bool {
        let hash = self.seed.hash(text);
        if self
            .table
            .get(hash, |member| member.bytes() == text)
            .is_some()
        {
            return false;
        }
        let member = Packed::new((), &[text]);
        self.bytes += member.allocated_bytes();
        let seed = self.seed;
        let rehash = |member: &Packed<()>| seed.hash(member.bytes());
        self.table
            .insert_paced(hash, member, 0, Packed::warm, rehash);
        self.peaks.raise(self.table.len(), text);
        true
    }

    fn remove(&mut self, text: &[u8]) -> bool {
        let seed = self.seed;
        let is_it = |member: &Member| member.bytes() == text;
        let removed = self
            .table
            .remove(seed.hash(text), is_it, |member| seed.hash(member.bytes()));
        if let Some(member) = &removed {
            self.bytes -= member.allocated_bytes();
        }
        removed.is_some()
    }

    fn allocated_bytes(&self) -> usize {
        self.table.allocated_bytes() + self.bytes
    }
}

impl Default for SetValue {
    fn default() -> Self {
        Self::new()
    }
}

impl SetValue {
    /// A set without members.
    pub fn new() -> Self {
        Self(Inner::Integers(Intset::new()))
    }

    /// A set from ordered integers, in a table if there are too many.
    pub fn from_intset(integers: Intset, encodings: &Encodings) -> Self {
        let is_small = integers.len() <= encodings.set_max_intset_entries;
        let mut set = Self(Inner::Integers(integers));
        if !is_small {
            set.convert(encodings.seed);
        }
        set
    }

    /// A borrowed view.
    #[inline]
    pub fn as_ref(&self) -> SetRef<'_> {
        SetRef(match &self.0 {
            Inner::Integers(integers) => View::Integers(integers.view()),
            Inner::Block(block) => View::Block(block.view()),
            Inner::Table(members) => View::Table(members),
            Inner::Timed(table) => View::Timed(table),
        })
    }

    /// Adds a member. Returns whether it is new.
    pub fn add(&mut self, member: &[u8], encodings: &Encodings) -> bool {
        if let Inner::Integers(integers) = &mut self.0
            && let Some(integer) = parse_i64(member)
        {
            let is_new = integers.add(integer);
            // Without a change nothing is logged, and other nodes would keep the intset.
            if is_new && integers.len() > encodings.set_max_intset_entries {
                self.convert(encodings.seed);
            }
            return is_new;
        }
        self.add_text(member, encodings.seed)
    }

    fn add_text(&mut self, member: &[u8], seed: HashSeed) -> bool {
        loop {
            match &mut self.0 {
                Inner::Integers(_) => self.convert(seed),
                Inner::Block(block) => match block.add(member) {
                    Some(is_new) => return is_new,
                    None if block.view().times().is_empty() => {
                        self.0 = Inner::Table(Box::new(Members::of_block(block.view())));
                    }
                    None => self.0 = Inner::Timed(Box::new(TimedTable::of_block(block.view()))),
                },
                Inner::Table(members) => return members.add(member),
                Inner::Timed(table) => return table.add(member),
            }
        }
    }

    /// Ends the intset encoding, however few the members are.
    pub(crate) fn convert(&mut self, seed: HashSeed) {
        let mut texts = Self(match self.as_ref().len() {
            0..=block::COUNT_MAX => Inner::Block(Block::new(seed)),
            _ => Inner::Table(Box::new(Members::new(seed))),
        });
        let mut text = DecimalBuffer::new();
        for member in self.as_ref().iter() {
            texts.add_text(member.to_bytes(&mut text), seed);
        }
        *self = texts;
    }

    /// Removes a member. Returns whether it existed.
    pub fn remove(&mut self, member: &[u8]) -> bool {
        match &mut self.0 {
            Inner::Integers(integers) => {
                parse_i64(member).is_some_and(|integer| integers.remove(integer))
            }
            Inner::Block(block) => block.remove(member),
            Inner::Table(members) => members.remove(member),
            Inner::Timed(table) => table.deadlines.remove(member) || table.lasting.remove(member),
        }
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        match &mut self.0 {
            Inner::Integers(_) | Inner::Block(_) => {}
            Inner::Table(members) => members.table.unshare(),
            Inner::Timed(table) => {
                table.lasting.table.unshare();
                table.deadlines.unshare();
            }
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match &mut self.0 {
            Inner::Integers(block) => block.offer(mover),
            Inner::Block(block) => block.relocate(mover),
            Inner::Table(members) => {
                members.offer(mover);
                members.table.relocate(mover);
            }
            Inner::Timed(table) => {
                table.offer(mover);
                table.lasting.table.relocate(mover);
                if mover.within_value.is_none() {
                    table.deadlines.relocate(mover);
                }
            }
        }
    }
}

impl Compact for SetValue {
    fn as_mere_block(&self) -> Option<CompactBlock<'_>> {
        match &self.0 {
            Inner::Integers(integers) => Some(CompactKind::Intset.with(integers.bytes())),
            Inner::Block(block) => Some(CompactKind::Set.with(block.view().0)),
            Inner::Table(_) | Inner::Timed(_) => None,
        }
    }

    fn copy_of(found: SetRef<'_>) -> Self {
        found.to_value()
    }
}

/// A borrowed view of a set. A small set may share an allocation with its key.
#[derive(Clone, Copy, Debug)]
pub struct SetRef<'a>(View<'a>);

#[derive(Clone, Copy, Debug)]
enum View<'a> {
    Integers(IntsetRef<'a>),
    Block(BlockRef<'a>),
    Table(&'a Members),
    Timed(&'a TimedTable),
}

impl<'a> SetRef<'a> {
    /// A view of the bytes of a [`CompactKind::Intset`].
    #[inline]
    pub(crate) const fn of_intset(bytes: &'a [u8]) -> Self {
        Self(View::Integers(IntsetRef::of_bytes(bytes)))
    }

    /// A view of the bytes of a [`CompactKind::Set`].
    #[inline]
    pub(crate) const fn of_block(bytes: &'a [u8]) -> Self {
        Self(View::Block(BlockRef(bytes)))
    }

    /// A copy that owns its contents.
    pub fn to_value(self) -> SetValue {
        SetValue(match self.0 {
            View::Integers(integers) => Inner::Integers(integers.to_intset()),
            View::Block(block) => Inner::Block(block.to_block()),
            View::Table(members) => Inner::Table(Box::new(members.clone())),
            View::Timed(table) => Inner::Timed(Box::new(table.clone())),
        })
    }

    /// The intset, if the set uses that encoding.
    pub const fn as_intset(self) -> Option<IntsetRef<'a>> {
        match self.0 {
            View::Integers(integers) => Some(integers),
            View::Block(_) | View::Table(_) | View::Timed(_) => None,
        }
    }

    /// Number of members.
    pub fn len(self) -> usize {
        match self.0 {
            View::Integers(integers) => integers.len(),
            View::Block(block) => block.len(),
            View::Timed(table) => table.len(),
            View::Table(members) => members.table.len(),
        }
    }

    /// Whether there is no member.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether it has this member.
    pub fn contains(self, member: &[u8]) -> bool {
        match self.0 {
            View::Integers(integers) => {
                parse_i64(member).is_some_and(|integer| integers.contains(integer))
            }
            View::Block(block) => block.find(member).is_some(),
            View::Table(members) => members.contains(member),
            View::Timed(table) => table.deadline_of(member).is_some(),
        }
    }

    /// All members: integers in order, others in no order.
    pub fn iter(self) -> impl Iterator<Item = Element<'a>> {
        let of_timed = |table: &'a TimedTable| {
            let lasting = table.lasting.table.iter().map(Packed::bytes);
            lasting.chain(table.deadlines.iter().map(|(member, _)| member))
        };
        self.iter_by(|_| true, |members| members.table.iter(), of_timed)
    }

    /// Like [`Self::iter`], but slower, and in an order that is the same on every node.
    pub(crate) fn in_order(self) -> impl Iterator<Item = Element<'a>> {
        self.in_order_where(|_| true)
    }

    /// Like [`Self::in_order`], but sorts only the members that `keeps` accepts.
    pub(crate) fn in_order_where(
        self,
        keeps: impl Fn(Element<'_>) -> bool + Copy,
    ) -> impl Iterator<Item = Element<'a>> {
        let of_table = move |members: &'a Members| {
            members.table.in_order(Packed::warm, move |member| {
                let text = member.bytes();
                keeps(Element::Text(text)).then(|| members.seed.hash(text))
            })
        };
        // The box keeps the iterators of all other sets small.
        let of_timed = |table: &'a TimedTable| Box::new(table.in_order(0).map(|(_, it)| it));
        self.iter_by(keeps, of_table, of_timed)
    }

    /// The members that `of_table` yields for a plain table, and otherwise those that `keeps` accepts.
    fn iter_by<I: Iterator<Item = &'a Member>, T: Iterator<Item = &'a [u8]>>(
        self,
        keeps: impl Fn(Element<'_>) -> bool,
        of_table: impl Fn(&'a Members) -> I,
        of_timed: impl Fn(&'a TimedTable) -> T,
    ) -> impl Iterator<Item = Element<'a>> {
        let (integers, block, members, timed) = match self.0 {
            View::Integers(integers) => (Some(integers), None, None, None),
            View::Block(block) => (None, Some(block.iter_from(0)), None, None),
            View::Table(members) => (None, None, Some(of_table(members)), None),
            View::Timed(table) => (None, None, None, Some(of_timed(table))),
        };
        let integers = integers.map(|it| (0..it.len()).filter_map(move |nth| it.get(nth)));
        let in_table = members.into_iter().flatten();
        (integers.into_iter().flatten().map(Element::Integer))
            .chain(block.into_iter().flatten().map(Element::Text))
            .chain(timed.into_iter().flatten().map(Element::Text))
            .filter(move |&member| keeps(member))
            .chain(in_table.map(|member| Element::Text(member.bytes())))
    }

    /// Visits about `count` members from a cursor; `None` once all have been visited. An array of
    /// integers is visited as a whole.
    pub fn scan(self, from: u64, count: usize, visit: &mut dyn FnMut(Element<'_>)) -> Option<u64> {
        match self.0 {
            View::Integers(integers) => {
                integers.iter().map(Element::Integer).for_each(visit);
                None
            }
            View::Block(block) => block.scan(from, count, |member| visit(Element::Text(member))),
            View::Table(members) => {
                let seed = members.seed;
                let rehash = |member: &Member| seed.hash(member.bytes());
                members.table.scan(from, count, rehash, &mut |member| {
                    visit(Element::Text(member.bytes()));
                })
            }
            View::Timed(_) if from >> POSITION_BITS != 0 => None,
            View::Timed(table) => block::visit_page(table.in_order(from), from, count, |it| {
                visit(Element::Text(it));
            }),
        }
    }

    /// A uniformly random member.
    pub fn random(self, random: &mut dyn FnMut() -> u64) -> Option<Element<'a>> {
        let mut nth = || usize::try_from(random().checked_rem(self.len() as u64)?).ok();
        match self.0 {
            View::Integers(integers) => integers.get(nth()?).map(Element::Integer),
            View::Block(block) => block.iter_from(nth()?).next().map(Element::Text),
            View::Table(members) => Some(Element::Text(members.table.random(random)?.bytes())),
            View::Timed(table) => Some(Element::Text(match nth()? < table.deadlines.len() {
                true => table.deadlines.table().random(random)?.bytes(),
                false => table.lasting.table.random(random)?.bytes(),
            })),
        }
    }

    /// The name that `OBJECT ENCODING` reports.
    pub const fn encoding_name(self) -> &'static str {
        match self.0 {
            View::Integers(_) => "intset",
            View::Block(_) | View::Table(_) | View::Timed(_) => "hashtable",
        }
    }

    /// Whether to report the encoding as `listpack`. Redis 8.8 uses one for a set that has never
    /// exceeded the limits.
    pub(crate) fn counts_as_listpack(self, options: &Options) -> bool {
        let peaks = match self.0 {
            View::Integers(_) => return false,
            View::Block(block) => block.peaks(),
            View::Table(members) => members.peaks,
            View::Timed(table) => table.lasting.peaks,
        };
        options.compatibility.is_eight()
            && peaks.count as usize <= options.set_max_listpack_entries
            && peaks.member_bytes as usize <= options.set_max_listpack_value
    }

    /// Whether Redis 8.8 would load it as a listpack. Unlike [`Self::counts_as_listpack`], this is
    /// the same on every node.
    pub(crate) fn fits_listpack(self, options: &Options) -> bool {
        let is_short = |member: Element<'_>| member.bytes_len() <= options.set_max_listpack_value;
        options.compatibility.is_eight()
            && self.len() <= options.set_max_listpack_entries
            && self.iter().all(is_short)
    }

    /// The heap size in bytes.
    pub fn allocated_bytes(self) -> usize {
        match self.0 {
            View::Integers(integers) => integers.bytes().len(),
            View::Block(block) => block.0.len(),
            View::Table(members) => size_of::<Members>() + members.allocated_bytes(),
            View::Timed(TimedTable { lasting, deadlines }) => {
                size_of::<TimedTable>() + lasting.allocated_bytes() + deadlines.allocated_bytes()
            }
        }
    }

    /// The number of allocations, as a measure of the cost of freeing it.
    pub fn weight(self) -> usize {
        match self.0 {
            View::Integers(_) | View::Block(_) => 1,
            View::Table(_) | View::Timed(_) => self.len(),
        }
    }
}

#[cfg(test)]
mod tests;
