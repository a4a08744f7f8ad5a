//! Converts values to and from their form in RDB files and DUMP payloads, for DUMP, RESTORE and
//! snapshots.
//!
//! Small values are written and read as the same packed blocks that they use in memory. Reading
//! rejects any value that commands could not have produced.

mod copier;
mod field_deadlines;
mod key_prefix;
mod snapshot_value;
mod streams;

use std::io::{self, Write};

use holdfast_formats::rdb::{
    ARRAY_ID, BITMAP_ID, JSON_ID, JSON_TYPE, JSON_VERSIONS, LONG_BITMAP_ID, PATH_HASH_ID, Part,
    Refused, ReleasedEntry, StreamLayout, ValueSink, ValueWriter, bitmap_string, json_payload,
    json_text, module_version,
};
use holdfast_formats::{DecimalBuffer, Element, Listpack};

pub use copier::ValueCopier;
pub(crate) use field_deadlines::DeadlineChunk;
pub use field_deadlines::{
    ArrivingDeadlines, FIELD_DEADLINES, field_deadlines, write_field_deadlines,
};

pub use key_prefix::{KeyPrefix, write_key_prefix};
pub use snapshot_value::SnapshotValue;
pub use streams::{GroupState, STREAM_STATE, StreamState, is_producer_state};

use crate::options::{Compatibility, DumpFormat};
use crate::value::{Collection, Value, ValueRef};
use crate::values::bloom::BloomFilter;
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use crate::values::hash::{HashRef, HashValue, SetField, Ttl};
use crate::values::json::Document;
use crate::values::list::{End, ListValue, NodeBytes};
use crate::values::set::{SetRef, SetValue};
use crate::values::sorted_set::{SortedSet, SortedSetBuilder, SortedSetRef};
use crate::values::stream::StreamBuilder;
use crate::values::string::{IntegerText, StringValue};
use crate::values::time_series::TimeSeries;
use crate::values::ttls::Expiring as _;

/// A feature of a key that Redis 7.0 does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Beyond {
    /// Hash field TTLs, added in Redis 7.4.
    FieldDeadlines,
    /// Set member TTLs, added in Redis 8.12.
    MemberDeadlines,
    /// A key's protection from eviction, added in Redis 8.12. It is no part of the value.
    Blessing,
    /// A stream's released entries or idempotent producers: Redis has both since 8.8.
    StreamState,
    /// A Bloom filter, which needs Redis Stack or Redis 8.
    Bloom,
    /// A time series, which needs Redis Stack or Redis 8.
    TimeSeries,
    /// A JSON document, which needs Redis Stack or Redis 8.
    Json,
}

/// The feature of this value that Redis 7.0 does not support, if any.
#[must_use]
pub fn beyond_stock(value: ValueRef<'_>) -> Option<Beyond> {
    match value {
        ValueRef::Hash(hash) if hash.ttls().any() => Some(Beyond::FieldDeadlines),
        ValueRef::Set(set) if set.ttls().any() => Some(Beyond::MemberDeadlines),
        ValueRef::Stream(stream) if stream.has_newest_state() => Some(Beyond::StreamState),
        ValueRef::Bloom(_) => Some(Beyond::Bloom),
        ValueRef::TimeSeries(_) => Some(Beyond::TimeSeries),
        ValueRef::Json(_) => Some(Beyond::Json),
        _ => None,
    }
}

/// Writes a value with all its state. A hash with field TTLs uses the encoding of Redis 7.4, a set
/// with member TTLs that of Redis 8.12, and a time series Holdfast's own.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_value<W: Write>(
    value: ValueRef<'_>,
    mut writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    match value {
        ValueRef::Hash(hash) if hash.ttls().any() => {
            writer.expiring_pairs(hash.len(), hash.ttls().first().unwrap_or(0))?;
            write_expiring_fields(hash, &mut writer)?;
            writer.finish();
            Ok(())
        }
        ValueRef::Set(set) if let Some(first_ms) = set.ttls().first() => {
            writer.expiring_members(set.len(), first_ms)?;
            let mut text = DecimalBuffer::new();
            for member in set.in_order() {
                let member = member.to_bytes(&mut text);
                writer.expiring_member(member, set.deadline(member))?;
            }
            writer.finish();
            Ok(())
        }
        ValueRef::Stream(stream) => streams::write(stream, streams::full_layout(stream), writer),
        _ => write_stock_value(value, writer),
    }
}

/// Like [`write_value`], but writes a time series in the encoding of Redis's module.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_value_for_redis<W: Write>(
    key: &[u8],
    value: ValueRef<'_>,
    mut writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    let ValueRef::TimeSeries(series) = value else {
        return write_value(value, writer);
    };
    let (id, record) = series.to_stock(key);
    writer.module(id, &record)?;
    writer.finish();
    Ok(())
}

/// Writes a value for Valkey 9, which has its own encoding of hash field TTLs.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_value_for_valkey<W: Write>(
    value: ValueRef<'_>,
    mut writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    match value {
        ValueRef::Hash(hash) if hash.ttls().any() => {
            writer.expiring_pairs_of_valkey(hash.len())?;
            write_expiring_fields(hash, &mut writer)?;
            writer.finish();
            Ok(())
        }
        ValueRef::Stream(stream) if stream.has_active_times() => {
            streams::write(stream, StreamLayout::Three, writer)
        }
        _ => write_stock_value(value, writer),
    }
}

/// Writes the value at `key` as DUMP does in compatibility mode 7. As in Redis, a time series is
/// written without its compaction rules.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_dumped_value<W: Write>(
    key: &[u8],
    value: ValueRef<'_>,
    writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    write_dumped_value_as(Compatibility::Seven, DumpFormat::Redis, key, value, writer)
}

/// Like [`write_dumped_value`], for either mode. Mode 7 omits the active times of a stream's
/// consumers if they alone would make the payload unreadable by Redis 7.0.
pub(crate) fn write_dumped_value_as<W: Write>(
    compatibility: Compatibility,
    format: DumpFormat,
    key: &[u8],
    value: ValueRef<'_>,
    writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    match value {
        ValueRef::TimeSeries(series) => {
            let mut alone = series.clone();
            alone.untie();
            write_value_for_redis(key, ValueRef::TimeSeries(&alone), writer)
        }
        ValueRef::Hash(_) if format == DumpFormat::Valkey => write_value_for_valkey(value, writer),
        ValueRef::Stream(stream) if !compatibility.is_eight() && !stream.has_newest_state() => {
            write_stock_value(value, writer)
        }
        _ => write_value(value, writer),
    }
}

/// Writes a value in Redis 7.0's format, without the data that [`write_key_prefix`] writes.
///
/// # Errors
/// Writing to the underlying stream fails.
pub fn write_stock_value<W: Write>(
    value: ValueRef<'_>,
    mut writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    match value {
        ValueRef::String(string) => writer.string(string.bytes(&mut IntegerText::default()))?,
        ValueRef::List(list) => write_list(list, &mut writer)?,
        ValueRef::Set(set) => write_set(set, &mut writer)?,
        ValueRef::Hash(hash) => write_hash(hash, &mut writer)?,
        ValueRef::SortedSet(set) => write_sorted_set(set, &mut writer)?,
        ValueRef::Stream(stream) => return streams::write(stream, StreamLayout::Two, writer),
        ValueRef::Bloom(filter) => writer.module(BloomFilter::MODULE_ID, &filter.to_record())?,
        ValueRef::Json(document) => writer.module(JSON_ID, &json_payload(&document.to_text()))?,
        ValueRef::TimeSeries(series) => {
            writer.module(TimeSeries::MODULE_ID, &series.to_record())?;
        }
    }
    writer.finish();
    Ok(())
}

fn write_list<W: Write>(list: &ListValue, writer: &mut ValueWriter<'_, W>) -> io::Result<()> {
    let written_count = |node: NodeBytes<'_>| match node {
        NodeBytes::Packed(block) => block.isolate_disputed().map_or(1, |nodes| nodes.len()),
        NodeBytes::Plain(_) => 1,
    };
    writer.list_nodes(list.nodes().map(written_count).sum())?;
    for node in list.nodes() {
        match node {
            NodeBytes::Packed(block) => match block.isolate_disputed() {
                Some(nodes) => nodes.iter().try_for_each(|node| writer.packed_node(node))?,
                None => writer.packed_node(block)?,
            },
            NodeBytes::Plain(element) => writer.plain_node(element)?,
        }
    }
    Ok(())
}

fn write_set<W: Write>(set: SetRef<'_>, writer: &mut ValueWriter<'_, W>) -> io::Result<()> {
    if let Some(integers) = set.as_intset() {
        return writer.intset(&integers);
    }
    writer.set_members(set.len())?;
    let mut text = DecimalBuffer::new();
    set.in_order()
        .try_for_each(|member| writer.member(member.to_bytes(&mut text)))
}

fn write_hash<W: Write>(hash: HashRef<'_>, writer: &mut ValueWriter<'_, W>) -> io::Result<()> {
    if let Some(block) = hash.as_listpack() {
        return writer.hash_packed(block);
    }
    writer.hash_pairs(hash.len())?;
    let (mut field_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
    hash.in_order().try_for_each(|(field, value)| {
        writer.pair(
            field.to_bytes(&mut field_text),
            value.to_bytes(&mut value_text),
        )
    })
}

fn write_expiring_fields<W: Write>(
    hash: HashRef<'_>,
    writer: &mut ValueWriter<'_, W>,
) -> io::Result<()> {
    let (mut field_text, mut value_text) = (DecimalBuffer::new(), DecimalBuffer::new());
    hash.in_order_timed().try_for_each(|(field, value, at_ms)| {
        let field = field.to_bytes(&mut field_text);
        writer.expiring_pair(field, value.to_bytes(&mut value_text), at_ms)
    })
}

fn write_sorted_set<W: Write>(
    set: SortedSetRef<'_>,
    writer: &mut ValueWriter<'_, W>,
) -> io::Result<()> {
    if let Some(block) = set.as_listpack() {
        return writer.zset_packed(block);
    }
    writer.zset_pairs(set.len())?;
    let mut text = DecimalBuffer::new();
    set.range(0..set.len(), Direction::Backward)
        .try_for_each(|(member, score)| writer.scored(member.to_bytes(&mut text), score))
}

/// Builds one value from the parts that a reader hands over.
#[derive(Debug)]
pub struct ValueBuilder<'e> {
    encodings: &'e Encodings,
    state: State,
    /// Whether streams keep active times, producers and released entries.
    keeps_stream_state: bool,
}

#[derive(Debug)]
enum State {
    Nothing,
    Value(Value),
    Scored(SortedSetBuilder),
    Stream(StreamBuilder),
}

const MIXED: Refused = Refused("parts of different types in one value");
const TWICE: Refused = Refused("a duplicate element");

impl<'e> ValueBuilder<'e> {
    /// Creates an empty builder. `encodings` selects the encoding of small collections.
    pub const fn new(encodings: &'e Encodings) -> Self {
        Self {
            encodings,
            state: State::Nothing,
            keeps_stream_state: true,
        }
    }

    /// Makes it drop a stream's active times and producers, and give released entries to a consumer
    /// with the empty name.
    pub(crate) const fn drop_stream_state(&mut self) {
        self.keeps_stream_state = false;
    }

    /// The value, or `None` if there were no parts or they do not form a valid value.
    pub fn finish(self) -> Option<Value> {
        match self.state {
            State::Nothing => None,
            State::Value(Value::Hash(mut hash)) if !hash.as_ref().ttls().any() => {
                hash.forget_deadlines();
                Some(Value::Hash(hash))
            }
            State::Value(value) => Some(value),
            State::Scored(elements) => elements.finish(self.encodings).map(Value::SortedSet),
            State::Stream(builder) => builder.finish().map(Value::Stream),
        }
    }

    fn add(&mut self, part: Part<'_>, encodings: &Encodings) -> Result<(), Refused> {
        match part {
            Part::String(bytes) => self.whole(Value::String(StringValue::from_bytes(bytes))),
            Part::ListElement(element) => {
                self.collection::<ListValue>()?
                    .push(End::Back, element, encodings);
                Ok(())
            }
            Part::ListPacked(block) => {
                self.collection::<ListValue>()?
                    .push_listpack(block, encodings);
                Ok(())
            }
            Part::SetStart { .. } => self.collection::<SetValue>().map(|_| ()),
            Part::SetMember {
                member,
                expires_at_ms,
            } => self.add_member(member, expires_at_ms),
            Part::SetIntset(integers) => {
                self.whole(Value::Set(SetValue::from_intset(integers, encodings)))
            }
            Part::SetPacked(block) => self.add_members(&block),
            Part::HashStart { count_hint } if matches!(self.state, State::Nothing) => {
                self.whole(Value::Hash(HashValue::for_loading(count_hint)))
            }
            Part::HashStart { .. } => self.collection::<HashValue>().map(|_| ()),
            Part::HashField {
                field,
                value,
                expires_at_ms,
            } => self.add_field(field, value, expires_at_ms),
            Part::HashPacked(block) => {
                self.whole(Value::Hash(HashValue::from_listpack(block, encodings)))
            }
            Part::ZsetStart { count_hint } => {
                if !matches!(self.state, State::Nothing) {
                    return Err(MIXED);
                }
                self.state = State::Scored(SortedSetBuilder::new(count_hint, encodings.seed));
                Ok(())
            }
            Part::ZsetMember { member, score } => self.add_scored(member, score),
            Part::ZsetPacked(block) => {
                let set = SortedSet::from_listpack(block, encodings).ok_or(TWICE)?;
                self.whole(Value::SortedSet(set))
            }
            Part::StreamNode { .. }
            | Part::StreamMeta(_)
            | Part::StreamGroup { .. }
            | Part::StreamConsumer { .. }
            | Part::StreamPending { .. }
            | Part::StreamProducers(_) => self.stream_part(part),
            Part::Module { id, payload } => {
                let value = read_module(id, payload)?;
                self.whole(value)
            }
            // Nothing of the value itself is lost.
            Part::NotKept(_) => Ok(()),
        }
    }

    /// The collection that is being built. The first call creates it.
    fn collection<C: Collection>(&mut self) -> Result<&mut C, Refused> {
        if matches!(self.state, State::Nothing) {
            self.state = State::Value(C::empty().into_value());
        }
        match &mut self.state {
            State::Value(value) => C::of_mut(value).ok_or(MIXED),
            _ => Err(MIXED),
        }
    }

    /// Accepts a value that arrives in a single part.
    fn whole(&mut self, value: Value) -> Result<(), Refused> {
        if !matches!(self.state, State::Nothing) {
            return Err(MIXED);
        }
        self.state = State::Value(value);
        Ok(())
    }

    fn add_member(&mut self, member: &[u8], at_ms: Option<u64>) -> Result<(), Refused> {
        let (at_ms, encodings) = (signed(at_ms)?, self.encodings);
        let set = self.collection::<SetValue>()?;
        set.add(member, encodings).ok_or(TWICE)?;
        if at_ms.is_some() {
            set.set_deadline(member, at_ms, encodings.seed);
        }
        Ok(())
    }

    fn add_field(&mut self, field: &[u8], value: &[u8], at_ms: Option<u64>) -> Result<(), Refused> {
        let at_ms = signed(at_ms)?;
        let encodings = self.encodings;
        let hash = self.collection::<HashValue>()?;
        match hash.set_with(field, value, at_ms.map_or(Ttl::Kept, Ttl::At), encodings) {
            SetField::Added => Ok(()),
            SetField::Replaced => Err(TWICE),
        }
    }

    fn add_scored(&mut self, member: &[u8], score: f64) -> Result<(), Refused> {
        match &mut self.state {
            State::Scored(elements) => {
                elements.add(member, score);
                Ok(())
            }
            _ => Err(MIXED),
        }
    }

    /// The stream that is being built. The first call creates it.
    fn stream(&mut self) -> Result<&mut StreamBuilder, Refused> {
        if matches!(self.state, State::Nothing) {
            self.state = State::Stream(StreamBuilder::default());
        }
        match &mut self.state {
            State::Stream(builder) => Ok(builder),
            _ => Err(MIXED),
        }
    }

    fn stream_part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        let keeps_state = self.keeps_stream_state;
        let stream = self.stream()?;
        match part {
            Part::StreamNode { master_id, entries } => {
                let is_node = stream.add_node(master_id, entries);
                is_node.ok_or(Refused("an invalid stream node"))
            }
            Part::StreamMeta(meta) => {
                let agrees = stream.set_facts(&meta);
                agrees.ok_or(Refused("a stream with an entry above its last id"))
            }
            Part::StreamGroup {
                name,
                last_id,
                entries_read,
            } => {
                let is_new = stream.begin_group(name, last_id, entries_read);
                is_new.ok_or(TWICE)
            }
            Part::StreamProducers(bytes) => {
                let is_valid = !keeps_state || stream.set_producers(bytes);
                is_valid.ok_or(Refused("invalid IDMP state of a stream"))
            }
            Part::StreamConsumer {
                name,
                seen_ms,
                active_ms,
            } => {
                let is_new = stream.add_consumer(name, seen_ms);
                if let Some(active_ms) = active_ms.filter(|_| keeps_state) {
                    stream.set_active(active_ms);
                }
                is_new.ok_or(TWICE)
            }
            Part::StreamPending {
                id,
                delivered_ms,
                deliveries,
                consumer,
            } => {
                let is_known = stream.add_pending(id, delivered_ms, deliveries, consumer);
                is_known.ok_or(Refused("a pending entry without a consumer"))
            }
            _ => Err(MIXED),
        }
    }

    fn add_members(&mut self, block: &Listpack) -> Result<(), Refused> {
        let mut text = DecimalBuffer::new();
        block
            .iter()
            .try_for_each(|member: Element<'_>| self.add_member(member.to_bytes(&mut text), None))
    }
}

fn signed(at_ms: Option<u64>) -> Result<Option<i64>, Refused> {
    let at_ms = at_ms.map(i64::try_from).transpose();
    at_ms.map_err(|_| Refused("an expiry time out of range"))
}

/// Types of modules that this server has built in.
const HERE: [&[u8; 9]; 3] = [b"MBbloom--", b"TSDB-TYPE", &JSON_TYPE];
const UNKNOWN: &str = "a value of a module that is not known here";

/// Unsupported module types, with their descriptions for error messages.
const ABSENT: [(&[u8; 9], &str); 5] = [
    (b"MBbloomCF", "a cuckoo filter of the module RedisBloom"),
    (b"CMSk-TYPE", "a count-min sketch of the module RedisBloom"),
    (b"TopK-TYPE", "a top-k list of the module RedisBloom"),
    (b"TDIS-TYPE", "a t-digest of the module RedisBloom"),
    (b"vectorset", "a vector set of Redis 8"),
];

/// Decodes a value of a built-in module type. A Roaring bitmap becomes a string.
fn read_module(id: u64, payload: &[u8]) -> Result<Value, Refused> {
    if id == BITMAP_ID {
        let bytes = bitmap_string(payload).ok_or(Refused("an invalid Roaring bitmap"))?;
        return Ok(Value::String(StringValue::from_bytes(&bytes)));
    }
    if let Some(series) = TimeSeries::of_module(id, payload)? {
        return Ok(Value::TimeSeries(Box::new(series)));
    }
    if let Some(version) = module_version(id, *b"MBbloom--") {
        let filter = BloomFilter::from_record(version, payload);
        let filter = filter.ok_or(Refused(
            "a Bloom filter that is too large, or in another form than it says",
        ))?;
        return Ok(Value::Bloom(Box::new(filter)));
    }
    if let Some(version) = module_version(id, JSON_TYPE) {
        let document = Document::from_text(&json_text(version, payload)?);
        let refused = Refused("a JSON document that is malformed or nested too deeply");
        return Ok(document.map_err(|_| refused)?.into_value());
    }
    Err(Refused(absent_module(id).unwrap_or(UNKNOWN)))
}

/// Describes the module type with this id if it is unsupported.
pub fn absent_module(id: u64) -> Option<&'static str> {
    match id {
        ARRAY_ID => return Some("an array of Redis 8.8"),
        BITMAP_ID => return None,
        LONG_BITMAP_ID => return Some("a Roaring bitmap of more than 512 MiB"),
        PATH_HASH_ID => return Some("a path hash of Valkey 9.2"),
        _ => {}
    }
    if module_version(id, JSON_TYPE).is_some_and(|version| !JSON_VERSIONS.contains(&version)) {
        return Some("a JSON document in an unknown encoding version");
    }
    let is_type = |name: &[u8; 9]| module_version(id, *name).is_some();
    if HERE.into_iter().any(is_type) {
        return None;
    }
    let named = ABSENT.into_iter().find(|(name, _)| is_type(name));
    Some(named.map_or(UNKNOWN, |(_, words)| words))
}

impl ValueSink for ValueBuilder<'_> {
    fn part(&mut self, part: Part<'_>) -> Result<(), Refused> {
        self.add(part, self.encodings)
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        match &mut self.state {
            State::Stream(stream) if self.keeps_stream_state => {
                stream.add_released(entries);
                true
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use holdfast_formats::rdb::module_id;

    use super::*;

    #[test]
    fn other_forms_of_module_values_are_refused_by_name() {
        for (name, version, word) in [
            (b"TSDB-TYPE", 10, "time series"),
            (b"MBbloom--", 5, "Bloom filter"),
            (b"ReJSON-RL", 3, "JSON document"),
            (b"graphdata", 1, "module"),
        ] {
            let refused = read_module(module_id(*name, version), b"").expect_err("not ours");
            assert!(refused.0.contains(word), "{refused:?}");
        }
    }
}
