//! Writes values in the type codes of a given RDB version, and reports what that version cannot
//! hold.
//!
//! It uses the plain encodings, which every server from that version on loads and compacts by its
//! own settings.

use std::borrow::Cow;
use std::io::{self, Write};

use holdfast_engine::saved::{self, Beyond};
use holdfast_engine::value::ValueRef;
use holdfast_formats::rdb::{
    FileVersion, RELEASED_ENTRIES, StreamCounters, StreamId, StreamLayout, ValueWriter,
};

use crate::model::stored::{decode_payload, payload_of};
use crate::model::{Field, Member, Stream, Value, entries};

/// The RDB version that passes values to the engine without loss.
const NATIVE: FileVersion = FileVersion::Redis(17);

/// A part of a value that an RDB version cannot hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// Hash field TTLs.
    FieldDeadlines,
    /// Set member TTLs.
    MemberDeadlines,
    /// The protection of a key from eviction.
    Blessing,
    /// How many entries a stream ever had, its largest deleted id, and how much its groups have read.
    StreamCounters,
    /// When consumers last read something.
    ConsumerActivity,
    /// The idempotent ids of a stream, and its settings for them.
    Producers,
    /// The released state (XNACK) of pending entries.
    ReleasedEntries,
}

impl Loss {
    /// Its key in `Losses` and in JSON reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::FieldDeadlines => "when fields of hashes expire",
            Self::MemberDeadlines => "TTLs of set members, so these members will never expire",
            Self::Blessing => "the protection of keys from eviction (BLESS)",
            Self::StreamCounters => "counters of streams and their groups, which servers estimate",
            Self::ConsumerActivity => "when consumers of streams last read something",
            Self::Producers => "what streams remember of their producers (IDMP)",
            Self::ReleasedEntries => RELEASED_ENTRIES,
        }
    }
}

/// Serializes a value in memory, without loss.
///
/// # Panics
/// Never: writing to memory cannot fail.
pub fn native(value: &Value, writer: ValueWriter<'_, io::Empty>) {
    write(value, NATIVE, writer).expect("memory takes every write");
}

/// Writes a value, and returns the parts that `version` cannot hold.
///
/// # Errors
/// If a write fails.
pub fn write<W: Write>(
    value: &Value,
    version: FileVersion,
    mut writer: ValueWriter<'_, W>,
) -> io::Result<Vec<Loss>> {
    let mut losses = Vec::new();
    match value {
        Value::String(bytes) => writer.string(bytes)?,
        Value::List(elements) => {
            writer.list_elements(elements.len())?;
            elements
                .iter()
                .try_for_each(|element| writer.element(element))?;
        }
        Value::Set(members) => losses = write_set(members, version, &mut writer)?,
        Value::Hash(fields) => losses = write_hash(fields, version, &mut writer)?,
        Value::Zset(members) => {
            writer.zset_pairs(members.len())?;
            let mut scored = members.iter().rev();
            scored.try_for_each(|(member, score)| writer.scored(member, *score))?;
        }
        Value::Stream(stream) => return write_stream(stream, version, writer),
        Value::Module { id, payload } => writer.module(*id, payload)?,
    }
    writer.finish();
    Ok(losses)
}

/// Like [`write`], for a collection in the engine and a version from 10 on.
pub(super) fn write_stored<W: Write>(
    value: ValueRef<'_>,
    version: FileVersion,
    writer: ValueWriter<'_, W>,
) -> io::Result<Vec<Loss>> {
    let mut losses = Vec::new();
    match (saved::beyond_stock(value), version) {
        (None, _) => saved::write_stock_value(value, writer)?,
        (Some(Beyond::FieldDeadlines), FileVersion::Valkey(_)) => {
            saved::write_value_for_valkey(value, writer)?;
        }
        (Some(Beyond::MemberDeadlines), FileVersion::Redis(..17) | FileVersion::Valkey(_)) => {
            saved::write_stock_value(value, writer)?;
            losses.push(Loss::MemberDeadlines);
        }
        (Some(Beyond::FieldDeadlines), FileVersion::Redis(12..))
        | (_, FileVersion::Redis(14..)) => saved::write_value(value, writer)?,
        _ => {
            saved::write_stock_value(value, writer)?;
            if let ValueRef::Stream(stream) = value
                && let Value::Stream(rest) =
                    decode_payload(&payload_of(ValueRef::Stream(&stream.without_entries())))
            {
                losses.extend(newest_losses(&rest));
            } else {
                losses.push(Loss::FieldDeadlines);
            }
        }
    }
    Ok(losses)
}

fn write_set<W: Write>(
    members: &[Member],
    version: FileVersion,
    writer: &mut ValueWriter<'_, W>,
) -> io::Result<Vec<Loss>> {
    let deadline = |member: &Member| member.expires_at_ms.map(signed);
    let first_ms = members.iter().filter_map(deadline).min();
    if let (Some(first_ms), FileVersion::Redis(17..)) = (first_ms, version) {
        writer.expiring_members(members.len(), first_ms)?;
        members
            .iter()
            .try_for_each(|it| writer.expiring_member(&it.name, deadline(it)))?;
        return Ok(Vec::new());
    }
    writer.set_members(members.len())?;
    members.iter().try_for_each(|it| writer.member(&it.name))?;
    Ok(Vec::from_iter(first_ms.map(|_| Loss::MemberDeadlines)))
}

fn write_hash<W: Write>(
    fields: &[Field],
    version: FileVersion,
    writer: &mut ValueWriter<'_, W>,
) -> io::Result<Vec<Loss>> {
    let deadline = |field: &Field| field.expires_at_ms.map(signed);
    let Some(first_ms) = fields.iter().filter_map(deadline).min() else {
        writer.hash_pairs(fields.len())?;
        fields
            .iter()
            .try_for_each(|field| writer.pair(&field.name, &field.value))?;
        return Ok(Vec::new());
    };
    match version {
        FileVersion::Redis(12..) => writer.expiring_pairs(fields.len(), first_ms)?,
        FileVersion::Valkey(_) => writer.expiring_pairs_of_valkey(fields.len())?,
        FileVersion::Redis(_) => {
            writer.hash_pairs(fields.len())?;
            fields
                .iter()
                .try_for_each(|field| writer.pair(&field.name, &field.value))?;
            return Ok(vec![Loss::FieldDeadlines]);
        }
    }
    fields
        .iter()
        .try_for_each(|field| writer.expiring_pair(&field.name, &field.value, deadline(field)))?;
    Ok(Vec::new())
}

/// An expiry time as the RDB writer takes it.
fn signed(at_ms: u64) -> i64 {
    i64::try_from(at_ms).unwrap_or(i64::MAX)
}

fn write_stream<W: Write>(
    stream: &Stream,
    version: FileVersion,
    writer: ValueWriter<'_, W>,
) -> io::Result<Vec<Loss>> {
    let layout = match version {
        FileVersion::Redis(..10) => StreamLayout::One,
        FileVersion::Redis(10) => StreamLayout::Two,
        FileVersion::Redis(14..) if stream.has_newest_state() => StreamLayout::Four,
        _ => StreamLayout::Three,
    };
    let mut writer = writer.stream_as(layout, stream.nodes.len())?;
    for (master, block) in &stream.nodes {
        writer.node(*master, block)?;
    }
    let counters = stream
        .meta
        .counters
        .unwrap_or_else(|| estimated_counters(stream));
    let groups = stream.groups.len();
    writer.meta(stream.meta.length, stream.meta.last_id, counters, groups)?;
    for group in &stream.groups {
        let group = match layout {
            StreamLayout::Four => Cow::Borrowed(group),
            _ => group.as_stock(),
        };
        let (pending, nobody) = (group.pending.len(), group.nobody());
        writer.group(&group.name, group.last_id, group.entries_read, pending)?;
        for one in &group.pending {
            let is_released = Some(one.consumer) == nobody;
            let delivered_ms = if is_released { 0 } else { one.delivered_ms };
            writer.pending(one.id, delivered_ms, one.deliveries)?;
        }
        let consumers_count = nobody.unwrap_or(group.consumers.len());
        writer.consumers(consumers_count)?;
        for (number, consumer) in group.consumers.iter().enumerate().take(consumers_count) {
            let owned = group.pending.iter().filter(|one| one.consumer == number);
            let active_ms = consumer.active_ms.unwrap_or(consumer.seen_ms);
            let count = owned.clone().count();
            writer.consumer_active(&consumer.name, consumer.seen_ms, active_ms, count)?;
            owned
                .map(|one| one.id)
                .try_for_each(|id| writer.owned(id))?;
        }
        writer.released(&group.released())?;
    }
    writer.producers(stream.producers.as_deref())?;
    writer.finish();
    Ok(losses_of(stream, layout))
}

/// The stream state that `layout` cannot hold.
fn losses_of(stream: &Stream, layout: StreamLayout) -> Vec<Loss> {
    let mut consumers = stream.groups.iter().flat_map(|group| &group.consumers);
    let has_activity = consumers.any(|consumer| consumer.active_ms.is_some());
    let mut losses = Vec::new();
    if layout == StreamLayout::One && stream.meta.counters.is_some() {
        losses.push(Loss::StreamCounters);
    }
    if layout < StreamLayout::Three && has_activity {
        losses.push(Loss::ConsumerActivity);
    }
    if layout < StreamLayout::Four {
        losses.extend(newest_losses(stream));
    }
    losses
}

/// The stream state that is lost in formats older than Redis 8.8.
pub(super) fn newest_losses(stream: &Stream) -> impl Iterator<Item = Loss> {
    let producers = stream.producers.is_some().then_some(Loss::Producers);
    let released = stream.has_released().then_some(Loss::ReleasedEntries);
    producers.into_iter().chain(released)
}

/// The counters that servers assume for a stream saved without them.
fn estimated_counters(stream: &Stream) -> StreamCounters {
    StreamCounters {
        first_id: entries(stream)
            .next()
            .map_or(StreamId::default(), |entry| entry.id),
        max_deleted_id: StreamId::default(),
        entries_added: stream.meta.length,
    }
}
