//! One key with its value, expiry time and access clock, behind a single pointer.
//!
//! Most keys hold a short string, or a small hash, set or sorted set. Key, value and expiry time
//! then share one allocation with an eight-byte header ([`CompactHead`]). Any other key has a
//! [`RoomyHead`] with a separate value.
//!
//! A compact entry stores the key, then the string (an integer as eight bytes) or the collection's
//! block, then the expiry time (eight bytes) if there is one.

mod compact_mut;

use std::cell::Cell;

use holdfast_formats::ListpackRef;

pub use compact_mut::CompactMut;

use crate::ledger::due_of;
use crate::packed::{Kind, Packed, PackedEither};
use crate::relocate::{Mover, Reallocate};
use crate::value::{Collection, Value, ValueRef};
use crate::values::hash::{HashRef, HashValue};
use crate::values::set::{SetRef, SetValue};
use crate::values::sorted_set::SortedSetRef;
use crate::values::string::{StringRef, StringValue};
use crate::values::ttls::Expiring;

/// Starts every record of ONCE. The last byte is the version of the record's format.
pub const ONCE_RECORD_TAG: &[u8] = b"\xffONCE1";

/// Longer strings get a separate allocation, which an overwrite releases.
const COMPACT_STRING_BYTES_MAX: usize = 16 * 1024;

/// Larger blocks get a separate allocation, because every change copies an inline one.
const COMPACT_BLOCK_BYTES_MAX: usize = 1024;

/// The size of an integer value or an expiry time.
const NUMBER_BYTES: usize = 8;

/// A key with its value, expiry time and access clock.
#[derive(Debug)]
pub struct Entry(PackedEither<CompactHead, RoomyHead>);

#[derive(Debug)]
struct CompactHead {
    access: Cell<u32>,
    shape: Shape,
}

#[derive(Debug)]
struct RoomyHead {
    access: Cell<u32>,
    deadline: Deadline,
    value: Value,
}

/// An optional expiry time in Unix milliseconds, packed into eight bytes.
#[derive(Clone, Copy, Debug)]
struct Deadline(i64);

impl Deadline {
    /// The sentinel for no TTL. It is never a valid time.
    const NEVER: i64 = i64::MIN;

    fn new(expires_at_ms: Option<i64>) -> Self {
        Self(expires_at_ms.unwrap_or(Self::NEVER))
    }

    fn at_ms(self) -> Option<i64> {
        (self.0 != Self::NEVER).then_some(self.0)
    }
}

/// The type of the value in a compact entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactKind {
    /// A string.
    Bytes = 0,
    /// An integer-encoded string.
    Integer = 1,
    /// The listpack of a hash.
    Hash = 2,
    /// The listpack of a sorted set.
    SortedSet = 3,
    /// The listpack of a hash, and the TTLs of its fields.
    TimedHash = 4,
    /// A set of integers.
    Intset = 5,
    /// The members of any other set.
    Set = 6,
}

impl CompactKind {
    /// A block of this kind that is in one piece.
    pub(crate) const fn with(self, bytes: &[u8]) -> CompactBlock<'_> {
        CompactBlock {
            kind: self,
            parts: [bytes, &[]],
        }
    }
}

/// The entire state of a small collection. An entry stores the parts joined.
#[derive(Clone, Copy, Debug)]
pub struct CompactBlock<'a> {
    pub(crate) kind: CompactKind,
    pub(crate) parts: [&'a [u8]; 2],
}

/// A collection that is one block of bytes while it is small, and then shares its key's allocation.
pub trait Compact: Collection {
    /// The block, if the collection is no more than that.
    fn as_mere_block(&self) -> Option<CompactBlock<'_>>;
    /// A copy that owns its contents.
    fn copy_of(found: Self::Ref<'_>) -> Self;
}

/// The layout of a compact entry: key length, value kind and whether it has an expiry time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shape(u32);

impl Shape {
    const KEY_BYTES_MAX: usize = (1 << Self::KIND_SHIFT) - 1;
    const HAS_DEADLINE: u32 = 1 << 31;
    const KIND_SHIFT: u32 = 28;
    const KIND_MASK: u32 = 7 << Self::KIND_SHIFT;

    fn of_key(key: &[u8]) -> Option<Self> {
        let len = u32::try_from(key.len()).ok()?;
        (key.len() <= Self::KEY_BYTES_MAX).then_some(Self(len))
    }

    const fn with_deadline(self, is_there: bool) -> Self {
        Self(if is_there {
            self.0 | Self::HAS_DEADLINE
        } else {
            self.0 & !Self::HAS_DEADLINE
        })
    }

    const fn with_kind(self, kind: CompactKind) -> Self {
        Self(self.0 & !Self::KIND_MASK | (kind as u32) << Self::KIND_SHIFT)
    }

    const fn kind(self) -> CompactKind {
        match (self.0 & Self::KIND_MASK) >> Self::KIND_SHIFT {
            1 => CompactKind::Integer,
            2 => CompactKind::Hash,
            3 => CompactKind::SortedSet,
            4 => CompactKind::TimedHash,
            5 => CompactKind::Intset,
            6 => CompactKind::Set,
            _ => CompactKind::Bytes,
        }
    }

    const fn has_deadline(self) -> bool {
        self.0 & Self::HAS_DEADLINE != 0
    }

    const fn key_len(self) -> usize {
        (self.0 & !(Self::HAS_DEADLINE | Self::KIND_MASK)) as usize
    }

    const fn deadline_len(self) -> usize {
        if self.has_deadline() { NUMBER_BYTES } else { 0 }
    }
}

/// A value to store at a key.
#[derive(Debug)]
pub(crate) enum Contents<'a> {
    /// A borrowed string.
    String(StringRef<'a>),
    /// An owned value.
    Value(Value),
}

impl From<Value> for Contents<'_> {
    fn from(value: Value) -> Self {
        Self::Value(value)
    }
}

impl Contents<'_> {
    /// Whether an index of its database may list it, apart from that of the keys' TTLs.
    #[inline]
    pub(super) fn may_be_indexed(&self) -> bool {
        match self {
            Self::String(string) => due_of(ValueRef::String(*string)).is_some(),
            Self::Value(Value::Hash(_) | Value::Set(_) | Value::TimeSeries(_)) => true,
            Self::Value(value) => due_of(value.as_ref()).is_some(),
        }
    }

    /// The compact representation of the value, if it has one.
    fn compact(&self) -> Option<CompactValue<'_>> {
        let string = match self {
            Self::String(string) => *string,
            Self::Value(Value::String(string)) => string.as_ref(),
            Self::Value(Value::Hash(hash)) => return CompactValue::of(hash),
            Self::Value(Value::Set(set)) => return CompactValue::of(set),
            Self::Value(Value::SortedSet(set)) => return CompactValue::of(set),
            Self::Value(_) => return None,
        };
        match string {
            StringRef::Integer(integer) => Some(CompactValue::Integer(integer.to_le_bytes())),
            StringRef::Whole(bytes) if bytes.len() <= COMPACT_STRING_BYTES_MAX => {
                Some(CompactValue::Bytes(bytes))
            }
            // An edited string is likely to be edited again, so it keeps its own buffer.
            StringRef::Whole(_) | StringRef::Edited(_) => None,
        }
    }

    fn into_value(self) -> Value {
        match self {
            Self::String(string) => Value::String(string.to_value()),
            Self::Value(value) => value,
        }
    }
}

#[derive(Clone, Copy)]
enum CompactValue<'a> {
    Integer([u8; NUMBER_BYTES]),
    Bytes(&'a [u8]),
    Block(CompactBlock<'a>),
}

impl<'a> CompactValue<'a> {
    /// Wraps a collection's block if it is small enough to store inline.
    fn of(collection: &'a impl Compact) -> Option<Self> {
        let block = collection.as_mere_block()?;
        let [first, second] = block.parts;
        (first.len() + second.len() <= COMPACT_BLOCK_BYTES_MAX).then_some(Self::Block(block))
    }

    fn parts(&self) -> [&[u8]; 2] {
        match self {
            Self::Integer(bytes) => [bytes, &[]],
            Self::Bytes(bytes) => [bytes, &[]],
            Self::Block(block) => block.parts,
        }
    }

    const fn kind(&self) -> CompactKind {
        match self {
            Self::Integer(_) => CompactKind::Integer,
            Self::Bytes(_) => CompactKind::Bytes,
            Self::Block(block) => block.kind,
        }
    }
}

impl Entry {
    /// The bit of [`Self::access`] that protects a key from eviction.
    pub const BLESSED: u32 = 1 << 31;

    /// A key with a value.
    pub(crate) fn new(
        key: &[u8],
        contents: Contents<'_>,
        expires_at_ms: Option<i64>,
        access: u32,
    ) -> Self {
        if let Some(value) = contents.compact()
            && let Some(shape) = Shape::of_key(key)
        {
            let deadline = expires_at_ms.map(i64::to_le_bytes);
            let head = CompactHead {
                access: Cell::new(access),
                shape: shape
                    .with_kind(value.kind())
                    .with_deadline(deadline.is_some()),
            };
            let deadline = deadline.as_ref().map_or(&[][..], |bytes| bytes);
            let [first, second] = value.parts();
            let packed = Packed::new(head, &[key, first, second, deadline]);
            return Self(PackedEither::first(packed));
        }
        Self::roomy(key, contents.into_value(), expires_at_ms, access)
    }

    /// A copy with the expiry times of the key and its fields translated. `None` if that changes none.
    #[must_use]
    pub fn with_deadlines(&self, translate: impl Fn(i64) -> i64) -> Option<Self> {
        let expires_at_ms = self.expires_at_ms().map(&translate);
        let value = self
            .value()
            .with_deadlines(translate)
            .or_else(|| (expires_at_ms != self.expires_at_ms()).then(|| self.value().to_value()))?;
        Some(Self::roomy(self.key(), value, expires_at_ms, self.access()))
    }

    fn roomy(key: &[u8], value: Value, expires_at_ms: Option<i64>, access: u32) -> Self {
        let head = RoomyHead {
            access: Cell::new(access),
            deadline: Deadline::new(expires_at_ms),
            value,
        };
        Self(PackedEither::second(Packed::new(head, &[key])))
    }

    fn roomy_head(&self) -> Option<&RoomyHead> {
        self.0.as_second().map(|(head, _)| head)
    }

    /// The key.
    #[inline]
    pub fn key(&self) -> &[u8] {
        if let Some(compact) = self.0.as_first() {
            let len = compact.header().shape.key_len();
            return compact.bytes().get(..len).unwrap_or_default();
        }
        self.0.as_second().map_or(&[], |(_, key)| key)
    }

    /// When it expires, in milliseconds since 1970.
    #[inline]
    pub fn expires_at_ms(&self) -> Option<i64> {
        match self.0.as_first() {
            Some(compact) => {
                if !compact.header().shape.has_deadline() {
                    return None;
                }
                compact
                    .bytes()
                    .last_chunk()
                    .map(|at| i64::from_le_bytes(*at))
            }
            None => self.roomy_head()?.deadline.at_ms(),
        }
    }

    /// Whether the key has expired.
    #[inline]
    pub fn is_expired(&self, now_ms: i64) -> bool {
        self.expires_at_ms()
            .is_some_and(|deadline| deadline <= now_ms)
    }

    /// Whether it is a record of ONCE. Only the contents tell, because nothing else survives
    /// snapshots, slot moves and older releases.
    pub(super) fn is_once_record(&self) -> bool {
        self.expires_at_ms().is_some()
            && matches!(
                self.string(),
                Some(StringRef::Whole(bytes) | StringRef::Edited(bytes))
                    if bytes.starts_with(ONCE_RECORD_TAG)
            )
    }

    /// Whether the key or any of its fields or members has a TTL.
    pub fn has_deadline(&self) -> bool {
        self.expires_at_ms().is_some() || self.value().ttls().any()
    }

    /// When the key or the first of its fields or members expires.
    pub fn first_expiry_ms(&self) -> Option<i64> {
        let of_elements = self.value().ttls().first();
        self.expires_at_ms().into_iter().chain(of_elements).min()
    }

    /// The value.
    #[inline]
    pub fn value(&self) -> ValueRef<'_> {
        if let Some(compact) = self.0.as_first() {
            return compact_value(compact);
        }
        let head = self.roomy_head();
        head.expect("an entry is compact or roomy").value.as_ref()
    }

    fn access_cell(&self) -> &Cell<u32> {
        match self.0.as_first() {
            Some(compact) => &compact.header().access,
            None => {
                let head = self.roomy_head();
                &head.expect("an entry is compact or roomy").access
            }
        }
    }

    /// The 24-bit access clock, whose meaning depends on the eviction policy, and [`Self::BLESSED`].
    pub fn access(&self) -> u32 {
        self.access_cell().get()
    }

    /// Sets the access clock. Takes `&self` because reads update it too.
    pub fn set_access(&self, access: u32) {
        let cell = self.access_cell();
        cell.set(cell.get() & Self::BLESSED | access & !Self::BLESSED);
    }

    /// Whether BLESS protects it from eviction.
    #[inline]
    pub fn is_blessed(&self) -> bool {
        self.access() & Self::BLESSED != 0
    }

    pub(super) fn toggle_blessing(&self) {
        self.access_cell().update(|access| access ^ Self::BLESSED);
    }

    /// Changes the value in place, if its elements can have TTLs.
    pub(crate) fn edit_expiring<R>(
        &mut self,
        edit: impl FnOnce(&mut dyn Expiring) -> R,
    ) -> Option<R> {
        if let ValueRef::Set(_) = self.value() {
            return Some(edit(&mut *self.collection_mut::<SetValue>()?));
        }
        Some(edit(&mut *self.collection_mut::<HashValue>()?))
    }

    /// A collection that can be changed in place, if it is of this type.
    pub(crate) fn collection_mut<C: Collection>(&mut self) -> Option<C::Mut<'_>> {
        C::edit(self)
    }

    /// Whether the value shares the key's allocation.
    fn is_compact(&self) -> bool {
        self.0.as_first().is_some()
    }

    /// The value, unless the entry is compact.
    pub(crate) fn own_value_mut(&mut self) -> Option<&mut Value> {
        Some(&mut self.0.second_header_mut()?.value)
    }

    pub(crate) fn set_expires_at_ms(&mut self, expires_at_ms: Option<i64>) {
        if let Some(compact) = self.0.as_first_mut() {
            let shape = compact.header().shape;
            let kept_len = compact.len() - shape.deadline_len();
            match expires_at_ms {
                Some(at) => compact.replace_tail(kept_len, &[&at.to_le_bytes()]),
                None => compact.resize(kept_len),
            }
            compact.header_mut().shape = shape.with_deadline(expires_at_ms.is_some());
        } else if let Some(head) = self.0.second_header_mut() {
            head.deadline = Deadline::new(expires_at_ms);
        }
    }

    /// Replaces only the value. Returns the old value unless the entry was compact.
    pub(crate) fn replace(&mut self, contents: Contents<'_>) -> Option<Value> {
        if let Some(value) = contents.compact()
            && self.set_compact(value)
        {
            return None;
        }
        let roomy_stays = contents.compact().is_none();
        match self.0.second_header_mut() {
            Some(head) if roomy_stays => {
                Some(std::mem::replace(&mut head.value, contents.into_value()))
            }
            _ => {
                let fresh = Self::new(self.key(), contents, self.expires_at_ms(), self.access());
                std::mem::replace(self, fresh).into_own_value()
            }
        }
    }

    /// Stores an integer. In the common case the value is already one, and is overwritten in place.
    pub(crate) fn set_integer(&mut self, integer: i64) {
        if let Some(compact) = self.0.as_first_mut()
            && let shape = compact.header().shape
            && shape.kind() == CompactKind::Integer
            && let Some(behind_key) = compact.bytes_mut().get_mut(shape.key_len()..)
            && let Some(bytes) = behind_key.first_chunk_mut()
        {
            *bytes = integer.to_le_bytes();
        } else {
            self.replace(Contents::String(StringRef::Integer(integer)));
        }
    }

    /// Replaces the value of a compact entry. Returns `false` if the entry is not compact.
    fn set_compact(&mut self, value: CompactValue<'_>) -> bool {
        let Some(compact) = self.0.as_first_mut() else {
            return false;
        };
        let shape = compact.header().shape;
        let deadline: Option<[u8; NUMBER_BYTES]> = shape
            .has_deadline()
            .then(|| compact.bytes().last_chunk().copied())
            .flatten();
        let deadline = deadline.as_ref().map_or(&[][..], |bytes| bytes);
        let [first, second] = value.parts();
        compact.replace_tail(shape.key_len(), &[first, second, deadline]);
        compact.header_mut().shape = shape.with_kind(value.kind());
        true
    }

    /// Changes the bytes of a string in place.
    pub(crate) fn edit_string<R>(&mut self, edit: impl FnOnce(&mut Vec<u8>) -> R) -> Option<R> {
        if self.is_compact() {
            let value = Value::String(self.string()?.to_value());
            let roomy = Self::roomy(self.key(), value, self.expires_at_ms(), self.access());
            *self = roomy;
        }
        let head = self.0.second_header_mut();
        let Value::String(string) = &mut head.expect("it was made roomy").value else {
            return None;
        };
        let mut bytes = match std::mem::replace(string, StringValue::Integer(0)) {
            StringValue::Integer(integer) => integer.to_string().into_bytes(),
            StringValue::Whole(bytes) | StringValue::Edited(bytes) => bytes,
        };
        let result = edit(&mut bytes);
        *string = StringValue::Edited(bytes);
        Some(result)
    }

    /// The string, if it is one.
    pub fn string(&self) -> Option<StringRef<'_>> {
        match self.value() {
            ValueRef::String(string) => Some(string),
            _ => None,
        }
    }

    /// Prefetches the key.
    #[inline]
    pub(super) fn warm_key(&self) {
        self.0.warm(1);
    }

    /// Prefetches the key and about 100 bytes of an inline value.
    #[inline]
    pub(super) fn warm(&self) {
        self.0.warm(3);
    }

    /// The first byte of a string value. Reading it loads the start of the string into the CPU
    /// cache.
    pub(super) fn first_byte(&self) -> u8 {
        match self.string() {
            Some(StringRef::Whole(bytes) | StringRef::Edited(bytes)) => {
                bytes.first().copied().unwrap_or_default()
            }
            _ => 0,
        }
    }

    /// Returns the owned value, unless the entry is compact.
    fn into_own_value(self) -> Option<Value> {
        match self.0.into_kind() {
            Kind::First(_) => None,
            Kind::Second(roomy) => Some(roomy.into_header().value),
        }
    }

    /// Takes the value out.
    pub(crate) fn into_value(self) -> Value {
        match self.0.into_kind() {
            Kind::First(compact) => compact_value(&compact).to_value(),
            Kind::Second(roomy) => roomy.into_header().value,
        }
    }

    /// The bytes of its own allocation and of its value's.
    pub fn allocated_bytes(&self) -> usize {
        match self.0.as_first() {
            Some(compact) => compact.allocated_bytes(),
            None => {
                let head_bytes = size_of::<RoomyHead>() + size_of::<u32>();
                head_bytes + self.key().len() + self.value().allocated_bytes()
            }
        }
    }

    pub(super) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.0.offer(mover);
        if let Some(value) = self.own_value_mut() {
            value.relocate(mover);
        }
    }
}

#[inline]
fn value_bytes(compact: &Packed<CompactHead>) -> &[u8] {
    let shape = compact.header().shape;
    let end = compact.len() - shape.deadline_len();
    let bytes = compact.bytes().get(shape.key_len()..end);
    bytes.expect("the key and the deadline are inside the entry")
}

#[inline]
fn compact_value(compact: &Packed<CompactHead>) -> ValueRef<'_> {
    let bytes = value_bytes(compact);
    match (compact.header().shape.kind(), bytes.first_chunk()) {
        (CompactKind::Integer, Some(integer)) => {
            ValueRef::String(StringRef::Integer(i64::from_le_bytes(*integer)))
        }
        (CompactKind::Hash, _) => {
            ValueRef::Hash(HashRef::of_listpack(ListpackRef::of_bytes(bytes)))
        }
        (CompactKind::SortedSet, _) => {
            ValueRef::SortedSet(SortedSetRef::of_listpack(ListpackRef::of_bytes(bytes)))
        }
        (CompactKind::TimedHash, _) => ValueRef::Hash(HashRef::of_timed(bytes)),
        (CompactKind::Intset, _) => ValueRef::Set(SetRef::of_intset(bytes)),
        (CompactKind::Set, _) => ValueRef::Set(SetRef::of_block(bytes)),
        _ => ValueRef::String(StringRef::Whole(bytes)),
    }
}

#[cfg(test)]
mod tests;
