//! The value types, and typed access to them for handlers.

mod encoding;

use std::ops::DerefMut;

use crate::hashing::HashSeed;
use crate::keyspace::{CompactMut, Entry};
use crate::relocate::{Mover, Reallocate};
use crate::values::bloom::BloomFilter;
use crate::values::hash::{HashRef, HashValue};
use crate::values::json::Document;
use crate::values::list::ListValue;
use crate::values::set::{SetRef, SetValue};
use crate::values::sorted_set::{SortedSet, SortedSetRef};
use crate::values::stream::StreamValue;
use crate::values::string::{StringRef, StringValue};
use crate::values::time_series::TimeSeries;
use crate::values::ttls::{Expiring, Ttls};
use crate::values::unordered::Unordered;

/// An owned value.
#[derive(Clone, Debug)]
pub enum Value {
    /// A string.
    String(StringValue),
    /// A list.
    List(ListValue),
    /// A set.
    Set(SetValue),
    /// A hash.
    Hash(HashValue),
    /// A sorted set.
    SortedSet(SortedSet),
    /// A stream.
    Stream(StreamValue),
    /// A Bloom filter.
    Bloom(Box<BloomFilter>),
    /// A time series.
    TimeSeries(Box<TimeSeries>),
    /// A JSON document.
    Json(Box<Document>),
}

/// A borrowed view of a value.
#[derive(Clone, Copy, Debug)]
pub enum ValueRef<'a> {
    /// A string.
    String(StringRef<'a>),
    /// A list.
    List(&'a ListValue),
    /// A set.
    Set(SetRef<'a>),
    /// A hash.
    Hash(HashRef<'a>),
    /// A sorted set.
    SortedSet(SortedSetRef<'a>),
    /// A stream.
    Stream(&'a StreamValue),
    /// A Bloom filter.
    Bloom(&'a BloomFilter),
    /// A time series.
    TimeSeries(&'a TimeSeries),
    /// A JSON document.
    Json(&'a Document),
}

impl Value {
    /// Borrows the value.
    #[inline]
    pub fn as_ref(&self) -> ValueRef<'_> {
        match self {
            Self::String(value) => ValueRef::String(value.as_ref()),
            Self::List(value) => ValueRef::List(value),
            Self::Set(value) => ValueRef::Set(value.as_ref()),
            Self::Hash(value) => ValueRef::Hash(value.as_ref()),
            Self::SortedSet(value) => ValueRef::SortedSet(value.as_ref()),
            Self::Stream(value) => ValueRef::Stream(value),
            Self::Bloom(value) => ValueRef::Bloom(value),
            Self::TimeSeries(value) => ValueRef::TimeSeries(value),
            Self::Json(value) => ValueRef::Json(value),
        }
    }

    /// The value, if its elements can have TTLs.
    pub fn as_expiring(&mut self) -> Option<&mut dyn Expiring> {
        match self {
            Self::Hash(hash) => Some(hash),
            Self::Set(set) => Some(set),
            _ => None,
        }
    }

    /// Copies the parts that it shares with a clone. Two keys must not share memory: a node that
    /// loads them from a snapshot would need more than `maxmemory` has counted.
    pub(crate) fn unshare(&mut self) {
        match self {
            Self::String(_) => {}
            Self::List(value) => value.unshare(),
            Self::Set(value) => value.unshare(),
            Self::Hash(value) => value.unshare(),
            Self::SortedSet(value) => value.unshare(),
            Self::Stream(value) => value.unshare(),
            Self::Bloom(value) => value.unshare(),
            Self::TimeSeries(value) => value.unshare(),
            Self::Json(value) => value.unshare(),
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match self {
            Self::String(StringValue::Integer(_)) => {}
            Self::String(StringValue::Whole(bytes) | StringValue::Edited(bytes)) => {
                bytes.offer(mover);
            }
            Self::List(value) => value.relocate(mover),
            Self::Set(value) => value.relocate(mover),
            Self::Hash(value) => value.relocate(mover),
            Self::SortedSet(value) => value.relocate(mover),
            Self::Stream(value) => value.relocate(mover),
            Self::Bloom(value) => value.offer(mover),
            Self::TimeSeries(value) => value.offer(mover),
            Self::Json(value) => {
                value.offer(mover);
                value.relocate(mover);
            }
        }
    }
}

impl<'a> ValueRef<'a> {
    /// The name that `TYPE` answers.
    pub const fn type_name(self) -> &'static str {
        match self {
            Self::String(_) => "string",
            Self::List(_) => "list",
            Self::Set(_) => "set",
            Self::Hash(_) => "hash",
            Self::SortedSet(_) => "zset",
            Self::Stream(_) => "stream",
            Self::Bloom(_) => "MBbloom--",
            Self::TimeSeries(_) => "TSDB-TYPE",
            Self::Json(_) => "ReJSON-RL",
        }
    }

    /// The name of its encoding in Redis 7.0.
    pub fn encoding_name(self) -> &'static str {
        match self {
            Self::String(value) => value.encoding_name(),
            Self::List(value) => value.encoding_name(),
            Self::Set(value) => value.encoding_name(),
            Self::Hash(value) => value.encoding_name(),
            Self::SortedSet(value) => value.encoding_name(),
            Self::Stream(value) => value.encoding_name(),
            // Redis reports this encoding for all module values.
            Self::Bloom(_) | Self::TimeSeries(_) | Self::Json(_) => "raw",
        }
    }

    /// The bytes of its allocations.
    pub fn allocated_bytes(self) -> usize {
        match self {
            Self::String(value) => value.allocated_bytes(),
            Self::List(value) => value.allocated_bytes(),
            Self::Set(value) => value.allocated_bytes(),
            Self::Hash(value) => value.allocated_bytes(),
            Self::SortedSet(value) => value.allocated_bytes(),
            Self::Stream(value) => value.allocated_bytes(),
            Self::Bloom(value) => value.allocated_bytes(),
            Self::TimeSeries(value) => value.allocated_bytes(),
            Self::Json(value) => value.allocated_bytes(),
        }
    }

    /// The approximate number of allocations to free. It decides whether to free the value lazily.
    pub fn weight(self) -> usize {
        match self {
            Self::String(_) => 1,
            Self::List(value) => value.weight(),
            Self::Set(value) => value.weight(),
            Self::Hash(value) => value.weight(),
            Self::SortedSet(value) => value.weight(),
            Self::Stream(value) => value.weight(),
            Self::Bloom(value) => value.weight(),
            Self::TimeSeries(value) => value.weight(),
            Self::Json(value) => value.weight(),
        }
    }

    /// A copy that owns its contents.
    pub fn to_value(self) -> Value {
        match self {
            Self::String(value) => Value::String(value.to_value()),
            Self::List(value) => Value::List(value.clone()),
            Self::Set(value) => Value::Set(value.to_value()),
            Self::Hash(value) => Value::Hash(value.to_value()),
            Self::SortedSet(value) => Value::SortedSet(value.to_value()),
            Self::Stream(value) => Value::Stream(value.clone()),
            Self::Bloom(value) => Value::Bloom(Box::new(value.clone())),
            Self::TimeSeries(value) => Value::TimeSeries(Box::new(value.clone())),
            Self::Json(value) => Value::Json(Box::new(value.clone())),
        }
    }

    /// The deadlines of its fields or members.
    #[inline]
    pub fn ttls(self) -> Ttls<'a> {
        Unordered::of(self).map_or_default(Unordered::ttls)
    }

    /// Visits the fields or members that expire, with their deadlines, in no particular order.
    pub fn for_each_deadline(self, mut visit: impl FnMut(&[u8], i64)) {
        if let Some(items) = Unordered::of(self).filter(|it| it.ttls().any()) {
            items.for_each(&mut |mut item| {
                if let Some(at_ms) = item.take_deadline() {
                    visit(item.name(), at_ms);
                }
            });
        }
    }

    /// A copy with the TTLs of its fields or members translated. `None` if that changes none.
    #[must_use]
    pub fn with_deadlines(self, translate: impl Fn(i64) -> i64) -> Option<Value> {
        let mut copy = None;
        self.for_each_deadline(|name, at_ms| {
            let translated_ms = translate(at_ms);
            if translated_ms != at_ms
                && let Some(copy) = copy.get_or_insert_with(|| self.to_value()).as_expiring()
            {
                // Only a value's first TTL needs the seed.
                copy.set_deadline(name, Some(translated_ms), HashSeed::default());
            }
        });
        copy
    }

    /// A copy without the fields or members that have expired at `now_ms`. `None` if none has.
    pub(crate) fn without_due(self, now_ms: i64) -> Option<Value> {
        let mut copy = self.ttls().is_any_due(now_ms).then(|| self.to_value())?;
        copy.as_expiring()?.take_due(now_ms, usize::MAX);
        Some(copy)
    }
}

/// A value type with elements. Its key is created with the first element and deleted with the last,
/// except that an empty stream persists.
pub trait Collection: Sized {
    /// A borrowed view of the collection.
    type Ref<'a>: Copy
    where
        Self: 'a;
    /// Mutable access to a stored collection.
    type Mut<'a>: DerefMut<Target = Self>
    where
        Self: 'a;

    /// Creates an empty collection.
    fn empty() -> Self;
    /// Borrows the collection if the value has this type.
    fn of(value: ValueRef<'_>) -> Option<Self::Ref<'_>>;
    /// Mutably borrows the collection if the value has this type.
    fn of_mut(value: &mut Value) -> Option<&mut Self>;
    /// Mutable access to the entry's collection if it has this type.
    fn edit(entry: &mut Entry) -> Option<Self::Mut<'_>>;
    /// Wraps the collection in a [`Value`].
    fn into_value(self) -> Value;
    /// Whether no element is left.
    fn has_no_elements(found: Self::Ref<'_>) -> bool;
}

/// Implements `of` and `of_mut` for one variant of [`Value`].
macro_rules! variant {
    ($variant:ident) => {
        fn of(value: ValueRef<'_>) -> Option<Self::Ref<'_>> {
            match value {
                ValueRef::$variant(found) => Some(found),
                _ => None,
            }
        }

        fn of_mut(value: &mut Value) -> Option<&mut Self> {
            match value {
                Value::$variant(found) => Some(found),
                _ => None,
            }
        }
    };
}

pub(crate) use variant;

/// Implements the [`Collection`] accessors for a type that is always allocated separately.
macro_rules! own_allocations {
    ($variant:ident) => {
        type Ref<'a> = &'a Self;
        type Mut<'a> = &'a mut Self;

        $crate::value::variant!($variant);

        fn edit(entry: &mut $crate::keyspace::Entry) -> Option<&mut Self> {
            Self::of_mut(entry.own_value_mut()?)
        }
    };
}

pub(crate) use own_allocations;

/// Implements the [`Collection`] accessors for a type whose small values share the key's
/// allocation.
macro_rules! shared_allocation {
    ($variant:ident, $view:ident) => {
        type Ref<'a> = $view<'a>;
        type Mut<'a> = CompactMut<'a, Self>;

        variant!($variant);

        fn edit(entry: &mut Entry) -> Option<CompactMut<'_, Self>> {
            CompactMut::of(entry)
        }
    };
}

macro_rules! collection {
    ($type:ty, $variant:ident, $found:ty, $how:ident!($($names:ident),*)) => {
        impl Collection for $type {
            $how!($($names),*);

            fn empty() -> Self {
                Self::new()
            }

            fn into_value(self) -> Value {
                Value::$variant(self)
            }

            fn has_no_elements(found: $found) -> bool {
                found.is_empty()
            }
        }
    };
}

collection!(ListValue, List, &Self, own_allocations!(List));
collection!(SetValue, Set, SetRef<'_>, shared_allocation!(Set, SetRef));
collection!(StreamValue, Stream, &Self, own_allocations!(Stream));
collection!(
    HashValue,
    Hash,
    HashRef<'_>,
    shared_allocation!(Hash, HashRef)
);
collection!(
    SortedSet,
    SortedSet,
    SortedSetRef<'_>,
    shared_allocation!(SortedSet, SortedSetRef)
);
