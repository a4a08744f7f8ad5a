//! One view of hashes, sets and sorted sets: named items, which can be visited in ranges of SCAN
//! positions. Digests and snapshots use it.

use holdfast_formats::{DecimalBuffer, Element};

use super::hash::HashRef;
use super::set::SetRef;
use super::sorted_set::SortedSetRef;
use super::ttls::Ttls;
use crate::value::ValueRef;

/// A collection whose items are found by name.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Unordered<'a> {
    Hash(HashRef<'a>),
    Set(SetRef<'a>),
    SortedSet(SortedSetRef<'a>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Hash,
    Set,
    SortedSet,
}

/// A field or a member. `Text` holds its bytes, or says where they are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Item<Text> {
    /// Name, value and expiry time.
    Field(Text, Text, Option<i64>),
    /// Name and expiry time.
    Member(Text, Option<i64>),
    Scored(Text, f64),
}

pub(crate) type Visitor<'v> = &'v mut dyn FnMut(Item<&[u8]>);

impl<'a> Unordered<'a> {
    pub(crate) const fn of(value: ValueRef<'a>) -> Option<Self> {
        match value {
            ValueRef::Hash(hash) => Some(Self::Hash(hash)),
            ValueRef::Set(set) => Some(Self::Set(set)),
            ValueRef::SortedSet(set) => Some(Self::SortedSet(set)),
            _ => None,
        }
    }

    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Hash(_) => Kind::Hash,
            Self::Set(_) => Kind::Set,
            Self::SortedSet(_) => Kind::SortedSet,
        }
    }

    pub(crate) fn len(self) -> usize {
        match self {
            Self::Hash(hash) => hash.len(),
            Self::Set(set) => set.len(),
            Self::SortedSet(set) => set.len(),
        }
    }

    /// Whether it is one block, which [`Self::scan`] visits whole and in no order.
    pub(crate) fn is_packed(self) -> bool {
        match self {
            Self::Hash(hash) => hash.as_listpack().is_some(),
            Self::Set(set) => set.as_intset().is_some(),
            Self::SortedSet(set) => set.as_listpack().is_some(),
        }
    }

    pub(crate) fn ttls(self) -> Ttls<'a> {
        match self {
            Self::Hash(hash) => hash.ttls(),
            Self::Set(set) => set.ttls(),
            Self::SortedSet(_) => Ttls::default(),
        }
    }

    /// The deadline of an item. `None` if there is no such item.
    pub(crate) fn deadline_of(self, name: &[u8]) -> Option<Option<i64>> {
        match self {
            Self::Hash(hash) => Some(hash.get_timed(name)?.1),
            Self::Set(set) => set.get_timed(name),
            Self::SortedSet(set) => set.score(name).map(|_| None),
        }
    }

    /// A copy of the named item.
    pub(crate) fn get(self, name: &[u8]) -> Option<Item<Box<[u8]>>> {
        match self {
            Self::Hash(hash) => {
                let (value, at_ms) = hash.get_timed(name)?;
                Some(Item::Field(name.into(), value.to_vec().into(), at_ms))
            }
            Self::Set(set) => Some(Item::Member(name.into(), set.get_timed(name)?)),
            Self::SortedSet(set) => Some(Item::Scored(name.into(), set.score(name)?)),
        }
    }

    pub(crate) fn for_each(self, visit: Visitor<'_>) {
        match self {
            Self::Hash(hash) if self.is_packed() => hash
                .in_order_timed()
                .for_each(|(name, value, at_ms)| field(name, value, |_| at_ms, visit)),
            Self::Hash(hash) => hash
                .iter()
                .for_each(|(name, value)| field(name, value, |it| hash.deadline(it), visit)),
            Self::Set(set) => set.iter().for_each(members(set, visit)),
            Self::SortedSet(set) => set.iter().for_each(|it| scored(it.0, it.1, visit)),
        }
    }

    /// Visits about `count` items in position order. Returns the next position, if there is one.
    pub(crate) fn scan(self, from: u64, count: usize, visit: Visitor<'_>) -> Option<u64> {
        match self {
            Self::Hash(hash) => hash.scan(from, count, &mut |name, value| {
                field(name, value, |it| hash.deadline(it), visit);
            }),
            Self::Set(set) => set.scan(from, count, &mut members(set, visit)),
            Self::SortedSet(set) => set.scan(from, count, &mut |name, it| scored(name, it, visit)),
        }
    }
}

fn field(
    name: Element<'_>,
    value: Element<'_>,
    deadline: impl Fn(&[u8]) -> Option<i64>,
    visit: Visitor<'_>,
) {
    let (mut name_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
    let (name, value) = (
        name.to_bytes(&mut name_text),
        value.to_bytes(&mut value_text),
    );
    visit(Item::Field(name, value, deadline(name)));
}

fn members(set: SetRef<'_>, visit: Visitor<'_>) -> impl FnMut(Element<'_>) {
    let (is_timed, mut text) = (set.is_timed(), DecimalBuffer::new());
    move |name| {
        let name = name.to_bytes(&mut text);
        let at_ms = if is_timed { set.deadline(name) } else { None };
        visit(Item::Member(name, at_ms));
    }
}

fn scored(name: Element<'_>, score: f64, visit: Visitor<'_>) {
    visit(Item::Scored(
        name.to_bytes(&mut DecimalBuffer::new()),
        score,
    ));
}

impl Kind {
    /// The name that `TYPE` answers.
    pub(crate) const fn type_name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
        }
    }
}

impl<Text> Item<Text> {
    pub(crate) const fn name(&self) -> &Text {
        let (Self::Field(name, ..) | Self::Member(name, _) | Self::Scored(name, _)) = self;
        name
    }

    /// Removes its expiry time, and returns it.
    pub(crate) const fn take_deadline(&mut self) -> Option<i64> {
        match self {
            Self::Field(_, _, at_ms) | Self::Member(_, at_ms) => at_ms.take(),
            Self::Scored(..) => None,
        }
    }

    pub(crate) fn map<'s, New>(&'s self, mut convert: impl FnMut(&'s Text) -> New) -> Item<New> {
        match self {
            Self::Field(name, value, at_ms) => Item::Field(convert(name), convert(value), *at_ms),
            Self::Member(name, at_ms) => Item::Member(convert(name), *at_ms),
            Self::Scored(name, score) => Item::Scored(convert(name), *score),
        }
    }
}

impl<Text: AsRef<[u8]>> Item<Text> {
    /// The length of its name and value.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Field(name, value, _) => name.as_ref().len() + value.as_ref().len(),
            Self::Member(name, _) | Self::Scored(name, _) => name.as_ref().len(),
        }
    }
}
