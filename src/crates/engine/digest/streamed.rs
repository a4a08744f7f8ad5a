//! The streamed digest, which verifies a file without building its collections.
//!
//! It covers the same data as the logical digest, in the order of an RDB file. The two differ for a
//! stream, whose counters follow its entries there, and for fields or members with TTLs, which precede
//! the key in a snapshot. A value that is written as one packed block is compared by its bytes. The
//! digest is never stored, so its definition may change.

use holdfast_formats::DecimalBuffer;
use holdfast_formats::rdb::{Part, Refused, ReleasedEntry, StreamId, ValueSink};
use twox_hash::XxHash3_128;

use super::{
    Digest, Hash, feed_stream_entries, feed_stream_ids, feed_stream_state, of_item, of_unordered,
};
use crate::saved::{FIELD_DEADLINES, KeyPrefix, ValueBuilder, field_deadlines};
use crate::value::{Value, ValueRef};
use crate::values::encodings::Encodings;
use crate::values::stream::StreamValue;
use crate::values::string::StringRef;
use crate::values::unordered::{Item, Kind, Unordered};

/// Both digests of the same data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digests {
    /// What snapshots record and nodes compare.
    pub logical: Digest,
    /// What a [`StreamedDigest`] finds.
    pub streamed: Digest,
}

impl Digests {
    /// The digests of a value in memory.
    #[must_use]
    pub fn of_value(value: ValueRef<'_>) -> Self {
        if let Some(streamed) = of_packed(value) {
            let logical = super::of_value(value);
            return Self { logical, streamed };
        }
        if let Some(items) = Unordered::of(value) {
            let mut sums = ItemSums::new(items.kind());
            items.for_each(&mut |item| sums.add(item));
            return sums.finish();
        }
        let logical = super::of_value(value);
        let streamed = match value {
            ValueRef::Stream(stream) => {
                let mut entries = Hash::new();
                feed_stream_entries(&mut entries, stream);
                of_stream(entries.finish(), stream)
            }
            _ => logical,
        };
        Self { logical, streamed }
    }

    /// Adds the digests of other keys.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self {
            logical: self.logical.plus(other.logical),
            streamed: self.streamed.plus(other.streamed),
        }
    }

    pub(crate) fn map(self, convert: impl Fn(Digest) -> Digest) -> Self {
        let logical = convert(self.logical);
        let streamed = match self.streamed == self.logical {
            true => logical,
            false => convert(self.streamed),
        };
        Self { logical, streamed }
    }
}

/// Sums up the items of a hash, set or sorted set, in any order.
#[derive(Debug)]
pub(crate) struct ItemSums {
    kind: Kind,
    items: Digests,
    deadlines: Digest,
}

impl ItemSums {
    pub(crate) fn new(kind: Kind) -> Self {
        Self {
            kind,
            items: Digests::default(),
            deadlines: Digest::default(),
        }
    }

    pub(crate) fn add(&mut self, mut item: Item<&[u8]>) {
        let logical = of_item(item);
        let mut streamed = logical;
        if let Some(at_ms) = item.take_deadline() {
            streamed = of_item(item);
            self.deadlines = self.deadlines.plus(of_deadline(item.name(), at_ms));
        }
        self.items = self.items.plus(Digests { logical, streamed });
    }

    pub(crate) fn finish(&self) -> Digests {
        let mut digests = self.items.map(|sum| of_unordered(self.kind, sum));
        digests.streamed = digests.streamed.plus(self.deadlines);
        digests
    }
}

/// The streamed digest of a value that every file has as the block that it is in memory.
fn of_packed(value: ValueRef<'_>) -> Option<Digest> {
    let (kind, block) = match value {
        ValueRef::Set(set) => return Some(of_block(Kind::Set, set.as_intset()?.bytes())),
        ValueRef::Hash(hash) if !hash.ttls().any() => (Kind::Hash, hash.as_listpack()?),
        ValueRef::SortedSet(set) => (Kind::SortedSet, set.as_listpack()?),
        _ => return None,
    };
    (!block.is_disputed()).then(|| of_block(kind, block.bytes()))
}

fn of_block(kind: Kind, bytes: &[u8]) -> Digest {
    Digest(XxHash3_128::oneshot(bytes).wrapping_add(kind as u128))
}

fn of_deadline(field: &[u8], at_ms: i64) -> Digest {
    let mut hash = Hash::new();
    hash.bytes(field);
    hash.number(at_ms.cast_unsigned());
    hash.finish()
}

/// The digest of a stream whose entries have this digest. Those in `stream` are ignored.
pub(crate) fn of_stream(entries: Digest, stream: &StreamValue) -> Digest {
    let mut hash = Hash::of_type("stream");
    hash.digest(entries);
    feed_stream_ids(&mut hash, stream);
    feed_stream_state(&mut hash, stream);
    hash.finish()
}

/// Computes the streamed digest of one value from the parts that a reader hands over. A repeated
/// element is not refused, but changes the digest.
#[derive(Debug)]
pub struct StreamedDigest<'e> {
    encodings: &'e Encodings,
    elements: Elements,
    /// Builds a value that is a single part, or a stream without its entries.
    rest: ValueBuilder<'e>,
    stream_state: KeyPrefix,
    /// The sum of the field TTLs that preceded the key.
    deadlines: Digest,
}

#[derive(Debug)]
enum Elements {
    None,
    /// A string or a packed block.
    Whole(Digest),
    List(Hash),
    Unordered(ItemSums),
    /// The entries, and the id of the last one.
    Stream(Hash, StreamId),
}

impl<'e> StreamedDigest<'e> {
    /// Starts a value.
    #[must_use]
    pub fn new(encodings: &'e Encodings) -> Self {
        Self::after(KeyPrefix::default(), encodings)
    }

    /// Starts a value whose prefix has been read already, and has no field TTLs.
    pub(crate) fn after(stream_state: KeyPrefix, encodings: &'e Encodings) -> Self {
        Self {
            encodings,
            elements: Elements::None,
            rest: ValueBuilder::new(encodings),
            stream_state,
            deadlines: Digest::default(),
        }
    }

    /// Takes a field that [`KeyPrefix::has_field`] accepts.
    ///
    /// # Errors
    /// The field is malformed.
    pub fn prefix(&mut self, name: &[u8], value: Vec<u8>) -> Result<(), Refused> {
        if name != FIELD_DEADLINES {
            self.stream_state.take(name, value);
            return Ok(());
        }
        for (at_ms, field) in
            field_deadlines(&value).ok_or(Refused("a truncated hash field TTL"))?
        {
            self.deadlines = self.deadlines.plus(of_deadline(field, at_ms));
        }
        Ok(())
    }

    /// The digest, or `None` if the parts do not form a value.
    #[must_use]
    pub fn finish(self) -> Option<Digest> {
        let deadlines = self.deadlines;
        let digest = match &self.elements {
            Elements::None => Digests::of_value(self.into_rest()?.as_ref()).streamed,
            Elements::Whole(digest) => *digest,
            Elements::List(hash) => hash.finish(),
            Elements::Unordered(sums) => sums.finish().streamed,
            Elements::Stream(..) => {
                let (entries, stream) = self.into_stream()?;
                of_stream(entries, &stream)
            }
        };
        Some(digest.plus(deadlines))
    }

    /// The digest of a stream's entries, and the stream without them.
    pub(crate) fn into_stream(self) -> Option<(Digest, StreamValue)> {
        let Elements::Stream(hash, last_id) = &self.elements else {
            return None;
        };
        match (hash.finish(), *last_id, self.into_rest()?) {
            (entries, id, Value::Stream(rest)) if id <= rest.last_id() => Some((entries, rest)),
            _ => None,
        }
    }

    fn into_rest(mut self) -> Option<Value> {
        let mut value = self.rest.finish()?;
        let given = self.stream_state.give(&mut value, self.encodings.seed);
        given.ok().map(|()| value)
    }
}

impl Elements {
    /// `deadlines` is the sum of the field TTLs before the key.
    fn starting_with(part: &Part<'_>, deadlines: Digest) -> Self {
        match part {
            Part::HashPacked(_) if deadlines != Digest::default() => {
                Self::Unordered(ItemSums::new(Kind::Hash))
            }
            Part::HashPacked(block) => Self::Whole(of_block(Kind::Hash, block.bytes())),
            Part::ZsetPacked(block) => Self::Whole(of_block(Kind::SortedSet, block.bytes())),
            Part::SetIntset(block) => Self::Whole(of_block(Kind::Set, block.bytes())),
            Part::String(text) => {
                Self::Whole(super::of_value(ValueRef::String(StringRef::Whole(text))))
            }
            Part::ListElement(_) | Part::ListPacked(_) => Self::List(Hash::of_type("list")),
            Part::HashStart { .. } => Self::Unordered(ItemSums::new(Kind::Hash)),
            Part::SetStart { .. } => Self::Unordered(ItemSums::new(Kind::Set)),
            Part::ZsetStart { .. } => Self::Unordered(ItemSums::new(Kind::SortedSet)),
            Part::StreamNode { .. } | Part::StreamMeta(_) => {
                Self::Stream(Hash::new(), StreamId::MIN)
            }
            _ => Self::None,
        }
    }
}

impl ValueSink for StreamedDigest<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        if matches!(self.elements, Elements::None) {
            self.elements = Elements::starting_with(&part, self.deadlines);
        }
        match (&mut self.elements, part) {
            (Elements::Whole(_), _) => {}
            (Elements::List(hash), Part::ListElement(text)) => hash.bytes(text),
            (Elements::List(hash), Part::ListPacked(block)) => {
                block.iter().for_each(|element| hash.element(element));
            }
            (Elements::Unordered(sums), Part::HashPacked(block)) => {
                let (mut name_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
                let mut elements = block.iter();
                while let (Some(name), Some(value)) = (elements.next(), elements.next()) {
                    let (name, value) = (
                        name.to_bytes(&mut name_text),
                        value.to_bytes(&mut value_text),
                    );
                    sums.add(Item::Field(name, value, None));
                }
            }
            (Elements::Unordered(sums), part) => {
                item_of(&part).into_iter().for_each(|it| sums.add(it));
            }
            (Elements::Stream(hash, last_id), Part::StreamNode { master_id, entries }) => {
                let node = StreamValue::of_node(master_id, &entries)
                    .ok_or(Refused("an invalid stream node"))?;
                feed_stream_entries(hash, &node);
                *last_id = node.last().map_or(*last_id, |entry| entry.id);
            }
            (_, part) => return self.rest.part(part),
        }
        Ok(())
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.rest.released(entries)
    }
}

fn item_of<'p>(part: &Part<'p>) -> Option<Item<&'p [u8]>> {
    match *part {
        Part::HashField {
            field,
            value,
            expires_at_ms,
        } => Some(Item::Field(
            field,
            value,
            expires_at_ms.map(u64::cast_signed),
        )),
        Part::SetMember {
            member,
            expires_at_ms,
        } => Some(Item::Member(member, expires_at_ms.map(u64::cast_signed))),
        Part::ZsetMember { member, score } => Some(Item::Scored(member, score)),
        _ => None,
    }
}
