//! The logical digest of keys, which is equal on all nodes that have applied the same effects.
//! `DEBUG DIGEST`, the consistency check and tests use it.
//!
//! The digest covers the database, key, type, elements and expiry time. It ignores encodings, the
//! storage order of sets and hashes, and the access times of keys and consumers. Key digests are
//! summed, so a keyspace can be traversed in any order and in parts.

pub(crate) mod ranges;
pub mod streamed;

use std::fmt;
use std::hash::Hasher;

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{DecimalBuffer, Element};
use siphasher::sip128::{Hasher128, SipHasher13};

use crate::keyspace::{DatabaseIndex, Entry, Keyspace};
use crate::users::UserStore;
use crate::value::ValueRef;
use crate::values::bloom::{BloomFilter, Growth, Hashing};
use crate::values::direction::Direction;
use crate::values::json::Node;
use crate::values::stream::{self, Group, Pending, StreamValue};
use crate::values::string::IntegerText;
use crate::values::time_series::TimeSeries;
use crate::values::unordered::{Item, Kind, Unordered};

/// A digest of a set of keys; zero for the empty set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Digest(u128);

impl Digest {
    /// Removes the digest of a subset of the keys.
    #[must_use]
    pub const fn minus(self, other: Self) -> Self {
        Self(self.0.wrapping_sub(other.0))
    }

    /// Adds the digest of other keys.
    #[must_use]
    pub const fn plus(self, other: Self) -> Self {
        Self(self.0.wrapping_add(other.0))
    }
}

impl fmt::Display for Digest {
    /// Forty hexadecimal digits, as many as Redis prints.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:040x}", self.0)
    }
}

/// The digest of the ACL users and all keys, including expired keys that are still stored.
pub fn of_keyspace(keyspace: &Keyspace) -> Digest {
    of_keys(keyspace).plus(of_users(&keyspace.users))
}

/// The digest of all keys, without the users.
pub fn of_keys(keyspace: &Keyspace) -> Digest {
    (0..keyspace.stored_databases_count())
        .map(DatabaseIndex)
        .flat_map(|database| {
            keyspace
                .iter(database)
                .map(move |entry| of_entry(database, entry))
        })
        .fold(Digest::default(), Digest::plus)
}

/// The digest of the ACL users; zero if there are none.
pub fn of_users(users: &UserStore) -> Digest {
    unordered(users.iter(), |hash, (name, rules)| {
        hash.bytes(b"user");
        hash.bytes(name);
        hash.bytes(rules);
    })
}

/// The digest of the named key if it is stored, even if it has expired.
pub fn of_name(keyspace: &Keyspace, database: DatabaseIndex, name: &[u8]) -> Option<Digest> {
    let entry = keyspace.stored(database, keyspace.key(name))?;
    Some(of_entry(database, entry))
}

/// The digest of the keys of one hash slot in one database.
pub fn of_slot(keyspace: &Keyspace, database: DatabaseIndex, slot: u16) -> Digest {
    keyspace
        .iter_slot(database, slot)
        .map(|entry| of_entry(database, entry))
        .fold(Digest::default(), Digest::plus)
}

/// The digest of one key, including its database number.
pub fn of_entry(database: DatabaseIndex, entry: &Entry) -> Digest {
    let value = of_value(entry.value());
    of_key(database, entry.key(), entry.expires_at_ms(), value)
}

/// The digest of a key whose value has this digest.
pub fn of_key(
    database: DatabaseIndex,
    key: &[u8],
    expires_at_ms: Option<i64>,
    value: Digest,
) -> Digest {
    let mut hash = Hash::new();
    hash.number(database.0.into());
    hash.bytes(key);
    // The flag distinguishes a key without a TTL from one that expires at time 0.
    hash.number(u64::from(expires_at_ms.is_some()));
    hash.number(expires_at_ms.unwrap_or(0).cast_unsigned());
    hash.digest(value);
    hash.finish()
}

/// The digest of a value alone (`DEBUG DIGEST-VALUE`).
pub fn of_value(value: ValueRef<'_>) -> Digest {
    let mut hash = Hash::of_type(value.type_name());
    match value {
        ValueRef::String(string) => hash.bytes(string.bytes(&mut IntegerText::default())),
        ValueRef::List(list) => list.iter().for_each(|element| hash.element(element)),
        ValueRef::Set(set) => hash.digest(sum_of_items(Unordered::Set(set))),
        ValueRef::Hash(fields) => hash.digest(sum_of_items(Unordered::Hash(fields))),
        ValueRef::SortedSet(set) => hash.digest(sum_of_items(Unordered::SortedSet(set))),
        ValueRef::Stream(stream) => feed_stream(&mut hash, stream),
        ValueRef::Bloom(filter) => feed_bloom(&mut hash, filter),
        ValueRef::TimeSeries(series) => feed_time_series(&mut hash, series),
        ValueRef::Json(document) => feed_json(&mut hash, &document.root()),
    }
    hash.finish()
}

/// The digest of a collection whose items' digests have this sum.
fn of_unordered(kind: Kind, sum: Digest) -> Digest {
    let mut hash = Hash::of_type(kind.type_name());
    hash.digest(sum);
    hash.finish()
}

fn sum_of_items(items: Unordered<'_>) -> Digest {
    let mut sum = Digest::default();
    items.for_each(&mut |item| sum = sum.plus(of_item(item)));
    sum
}

fn of_item(item: Item<&[u8]>) -> Digest {
    let mut hash = Hash::new();
    feed_item(&mut hash, item);
    hash.finish()
}

#[inline(always)]
fn feed_item(hash: &mut Hash, item: Item<&[u8]>) {
    hash.bytes(item.name());
    match item {
        Item::Field(_, value, expires_at_ms) => {
            hash.bytes(value);
            if let Some(at_ms) = expires_at_ms {
                hash.number(at_ms.cast_unsigned());
            }
        }
        Item::Member(_, None) => {}
        Item::Member(_, Some(at_ms)) => hash.number(at_ms.cast_unsigned()),
        Item::Scored(_, score) => hash.number(score.to_bits()),
    }
}

/// Hashes a stream, except for the seen and active times of consumers and the order of pending
/// entries. Payloads for Redis 7.0 and followers of older versions lack those.
fn feed_stream(hash: &mut Hash, stream: &StreamValue) {
    feed_stream_ids(hash, stream);
    hash.number(stream.len());
    feed_stream_entries(hash, stream);
    feed_stream_state(hash, stream);
}

fn feed_stream_ids(hash: &mut Hash, stream: &StreamValue) {
    hash.id(stream.last_id());
    hash.id(stream.max_deleted_id());
    hash.number(stream.entries_added());
}

fn feed_stream_entries(hash: &mut Hash, stream: &StreamValue) {
    for entry in stream.range(StreamId::MIN, StreamId::MAX, Direction::Forward) {
        feed_stream_entry(hash, &entry);
    }
}

fn feed_stream_entry(hash: &mut Hash, entry: &stream::Entry<'_>) {
    hash.id(entry.id);
    hash.number(entry.len() as u64);
    for (field, value) in entry.pairs() {
        hash.element(field);
        hash.element(value);
    }
}

/// Hashes the groups and the producers.
fn feed_stream_state(hash: &mut Hash, stream: &StreamValue) {
    for (name, group) in stream.groups() {
        feed_group_head(hash, name, group);
        for consumer in group.consumers() {
            hash.bytes(&consumer.name);
        }
        hash.number(group.pending_count() as u64);
        for (id, pending) in group.pending_from(StreamId::MIN) {
            feed_pending(hash, group, id, pending);
        }
    }
    if let Some(state) = stream.idempotence().filter(|state| !state.is_default()) {
        hash.bytes(&state.to_state().to_bytes());
    }
}

fn feed_group_head(hash: &mut Hash, name: &[u8], group: &Group) {
    hash.bytes(name);
    hash.id(group.last_id);
    hash.number(u64::from(group.entries_read.is_some()));
    hash.number(group.entries_read.unwrap_or(0));
    hash.number(group.consumers_count() as u64);
}

fn feed_pending(hash: &mut Hash, group: &Group, id: StreamId, pending: Pending) {
    hash.id(id);
    hash.number(pending.delivered_ms.cast_unsigned());
    hash.number(pending.deliveries);
    match pending.is_released() {
        // This marker cannot collide with the length prefix of a consumer name.
        true => hash.number(u64::MAX),
        false => hash.bytes(&group.consumer(pending.consumer).name),
    }
}

/// The order of members counts, because clients see it.
fn feed_json(hash: &mut Hash, node: &Node) {
    hash.bytes(node.type_name().as_bytes());
    match node {
        Node::Null => {}
        Node::Bool(value) => hash.number((*value).into()),
        Node::Integer(number) => hash.bytes(&i128::from(*number).to_le_bytes()),
        Node::Unsigned(number) => hash.bytes(&i128::from(*number).to_le_bytes()),
        Node::Float(number) => hash.number(number.to_bits()),
        Node::String(text) => hash.bytes(text.as_bytes()),
        Node::Array(array) => {
            hash.number(array.len() as u64);
            array.iter().for_each(|node| feed_json(hash, node));
        }
        Node::Object(object) => {
            hash.number(object.len() as u64);
            for (name, node) in object.iter() {
                hash.bytes(name.as_bytes());
                feed_json(hash, node);
            }
        }
    }
}

fn feed_bloom(hash: &mut Hash, filter: &BloomFilter) {
    hash.number(match filter.growth() {
        Growth::Times(times) => times.into(),
        Growth::Never => 0,
    });
    if filter.hashing() == Hashing::Bits32 {
        hash.number(32);
    }
    for (shape, len, pages) in filter.parts() {
        hash.number(shape.capacity);
        hash.number(shape.error_rate.to_bits());
        hash.number(shape.bits);
        hash.number(len);
        pages.for_each(|page| hash.bytes(page));
    }
}

fn feed_time_series(hash: &mut Hash, series: &TimeSeries) {
    feed_series_head(hash, series);
    for sample in series.range(0, u64::MAX) {
        hash.number(sample.ms);
        hash.number(sample.value.to_bits());
    }
}

fn feed_series_head(hash: &mut Hash, series: &TimeSeries) {
    let settings = &series.settings;
    hash.number(settings.retention_ms);
    hash.number(settings.chunk_bytes.into());
    hash.number(settings.ignored_ms);
    hash.number(settings.ignored_difference.to_bits());
    hash.bytes(settings.duplicates.name().as_bytes());
    hash.number(series.labels.len() as u64);
    for (name, value) in &series.labels {
        hash.bytes(name);
        hash.bytes(value);
    }
    hash.bytes(series.source.as_deref().unwrap_or_default());
    hash.number(series.rules().len() as u64);
    for rule in series.rules() {
        hash.bytes(&rule.destination);
        hash.bytes(rule.aggregator.name().as_bytes());
        hash.number(rule.buckets.duration_ms);
        hash.number(rule.buckets.align_ms);
    }
}

fn unordered<T>(items: impl Iterator<Item = T>, feed: impl Fn(&mut Hash, T)) -> Digest {
    items
        .map(|item| {
            let mut hash = Hash::new();
            feed(&mut hash, item);
            hash.finish()
        })
        .fold(Digest::default(), Digest::plus)
}

/// Hashes a sequence of values. Byte strings are length-prefixed to keep the input unambiguous.
#[derive(Debug)]
struct Hash {
    state: SipHasher13,
    /// How many bytes of byte strings it has hashed.
    text_bytes: usize,
    /// If set, it selects the one window of a long byte string that is hashed.
    round: Option<u64>,
}

impl Hash {
    fn new() -> Self {
        // The key is fixed because nodes compare digests, and digests need no secrecy.
        Self {
            state: SipHasher13::new(),
            text_bytes: 0,
            round: None,
        }
    }

    fn of_type(name: &str) -> Self {
        let mut hash = Self::new();
        hash.bytes(name.as_bytes());
        hash
    }

    #[inline(always)]
    fn number(&mut self, number: u64) {
        self.state.write_u64(number.to_le());
    }

    #[inline]
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        let bytes = self
            .round
            .map_or(bytes, |round| ranges::window(bytes, round));
        self.text_bytes += bytes.len();
        self.state.write(bytes);
    }

    fn id(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.sequence);
    }

    fn element(&mut self, element: Element<'_>) {
        self.bytes(element.to_bytes(&mut DecimalBuffer::new()));
    }

    fn digest(&mut self, digest: Digest) {
        self.number(digest.0 as u64);
        self.number((digest.0 >> 64) as u64);
    }

    #[inline]
    fn finish(&self) -> Digest {
        Digest(self.state.finish128().as_u128())
    }
}
