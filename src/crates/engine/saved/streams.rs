//! Writes streams in the RDB layouts, and preserves newer stream state in snapshots.
//!
//! A snapshot holds a stream as Redis 7.0 does, with the released entries under the consumer with the
//! empty name. The rest is a [`StreamState`] in auxiliary fields, which Redis skips. They directly
//! precede the key, and their values are the pieces of one encoding.

use std::io::{self, Write};

use holdfast_formats::rdb::{
    RdbWriter, Refused, StreamCounters, StreamId, StreamLayout, StreamWriter, ValueWriter,
};

use super::field_deadlines::PIECE_BYTES;
use crate::values::stream::{Group, Idempotence, StreamValue};

/// The name of the auxiliary field.
pub const STREAM_STATE: &[u8] = b"hf-stream-state";

/// The oldest layout that holds all of a stream.
pub(super) fn full_layout(stream: &StreamValue) -> StreamLayout {
    if stream.has_newest_state() {
        StreamLayout::Four
    } else if stream.has_active_times() {
        StreamLayout::Three
    } else {
        StreamLayout::Two
    }
}

/// Writes as much of a stream as the layout holds.
pub(super) fn write<W: Write>(
    stream: &StreamValue,
    layout: StreamLayout,
    writer: ValueWriter<'_, W>,
) -> io::Result<()> {
    let mut writer = writer.stream_as(layout, stream.nodes_count())?;
    for (id, block) in stream.to_listpacks() {
        writer.node(id, &block)?;
    }
    write_after_nodes(stream, stream.len(), stream.first_id(), layout, writer)
}

/// Writes what follows the nodes, which held `length` entries from `first_id` on.
pub(super) fn write_after_nodes<W: Write>(
    stream: &StreamValue,
    length: u64,
    first_id: StreamId,
    layout: StreamLayout,
    mut writer: StreamWriter<'_, W>,
) -> io::Result<()> {
    let counters = StreamCounters {
        first_id,
        max_deleted_id: stream.max_deleted_id(),
        entries_added: stream.entries_added(),
    };
    let groups = stream.groups();
    writer.meta(length, stream.last_id(), counters, groups.len())?;
    for (name, group) in groups {
        if layout < StreamLayout::Four && group.released_count() > 0 {
            let mut older = group.clone();
            older.adopt_released();
            write_group(name, &older, &mut writer)?;
        } else {
            write_group(name, group, &mut writer)?;
        }
    }
    if layout == StreamLayout::Four {
        writer.producers(producers_of(stream).as_deref())?;
    }
    writer.finish();
    Ok(())
}

fn write_group<W: Write>(
    name: &[u8],
    group: &Group,
    writer: &mut StreamWriter<'_, W>,
) -> io::Result<()> {
    let pending_count = group.pending_count();
    writer.group(name, group.last_id, group.entries_read, pending_count)?;
    for (id, pending) in group.pending_from(StreamId::MIN) {
        writer.pending(id, pending.delivered_ms, pending.deliveries)?;
    }
    writer.consumers(group.consumers_count())?;
    for consumer in group.consumers() {
        let (active_ms, owned) = (consumer.active_ms(), consumer.pending_count());
        writer.consumer_active(&consumer.name, consumer.seen_ms, active_ms, owned)?;
        consumer
            .pending_from(StreamId::MIN)
            .try_for_each(|id| writer.owned(id))?;
    }
    writer.released(&group.released())
}

fn producers_of(stream: &StreamValue) -> Option<Vec<u8>> {
    Some(stream.idempotence()?.to_state().to_bytes())
}

/// Whether these bytes are a `ProducerState` that commands could have produced.
#[must_use]
pub fn is_producer_state(bytes: &[u8]) -> bool {
    Idempotence::parse(bytes).is_some()
}

/// Writes the auxiliary fields of a stream, if it needs any.
pub(super) fn write_state<W: Write>(
    stream: &StreamValue,
    writer: &mut RdbWriter<W>,
) -> io::Result<()> {
    let bytes = StreamState::of(stream).to_bytes();
    let mut pieces = bytes.chunks(PIECE_BYTES);
    pieces.try_for_each(|piece| writer.aux(STREAM_STATE, piece))
}

/// What a stream has beyond the layout of Redis 7.0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamState {
    /// An encoded `ProducerState`.
    pub producers: Option<Vec<u8>>,
    /// The groups that have any such state.
    pub groups: Vec<GroupState>,
}

/// What a consumer group has beyond the layout of Redis 7.0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupState {
    /// Its name.
    pub name: Vec<u8>,
    /// Consumers with their active times.
    pub active_ms: Vec<(Vec<u8>, i64)>,
    /// The released entries, in the order of their release.
    pub released: Vec<StreamId>,
    /// Whether the consumer with the empty name is only there to own them.
    pub has_placeholder: bool,
}

impl StreamState {
    pub(crate) fn of(stream: &StreamValue) -> Self {
        let groups = stream.groups().map(|(name, group)| GroupState {
            name: name.to_vec(),
            active_ms: group
                .consumers()
                .filter_map(|it| Some((it.name.to_vec(), it.recorded_active_ms()?)))
                .collect(),
            released: group.released(),
            has_placeholder: group.released_count() > 0 && group.find_consumer(b"").is_none(),
        });
        let groups = groups.filter(|it| !it.active_ms.is_empty() || !it.released.is_empty());
        Self {
            producers: producers_of(stream),
            groups: groups.collect(),
        }
    }

    /// The oldest layout that holds this state.
    pub(super) fn layout(&self) -> StreamLayout {
        let producers = self.producers.as_deref().and_then(Idempotence::parse);
        if producers.is_some_and(|state| !state.is_default())
            || self.groups.iter().any(|group| !group.released.is_empty())
        {
            StreamLayout::Four
        } else if self.groups.is_empty() {
            StreamLayout::Two
        } else {
            StreamLayout::Three
        }
    }

    /// The encoding of `docs/internals/formats.md`; empty if there is no state.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        if *self == Self::default() {
            return out;
        }
        put_text(&mut out, self.producers.as_deref().unwrap_or_default());
        put_number(&mut out, self.groups.len() as u64);
        for group in &self.groups {
            put_text(&mut out, &group.name);
            put_number(&mut out, group.active_ms.len() as u64);
            for (name, active_ms) in &group.active_ms {
                put_text(&mut out, name);
                put_number(&mut out, active_ms.cast_unsigned());
            }
            put_number(&mut out, group.released.len() as u64);
            for id in &group.released {
                put_number(&mut out, id.ms);
                put_number(&mut out, id.sequence);
            }
            put_number(&mut out, group.has_placeholder.into());
        }
        out
    }

    /// Decodes the joined values of a stream's fields. `None` if they are cut short or too long.
    #[must_use]
    pub fn parse(mut bytes: &[u8]) -> Option<Self> {
        let input = &mut bytes;
        let producers = Some(take_text(input)?).filter(|bytes| !bytes.is_empty());
        let groups = take_list(input, |input| {
            Some(GroupState {
                name: take_text(input)?,
                active_ms: take_list(input, |input| {
                    Some((take_text(input)?, take_number(input)?.cast_signed()))
                })?,
                released: take_list(input, |input| {
                    let (ms, sequence) = (take_number(input)?, take_number(input)?);
                    Some(StreamId { ms, sequence })
                })?,
                has_placeholder: take_number(input)? != 0,
            })
        })?;
        input.is_empty().then_some(Self { producers, groups })
    }

    /// Applies this state to the stream that follows the auxiliary fields.
    pub(super) fn give(&self, stream: &mut StreamValue) -> Result<(), Refused> {
        const FOREIGN: Refused = Refused("state that does not fit its stream");
        if let Some(bytes) = &self.producers {
            *stream.idempotence_mut() = Idempotence::parse(bytes).ok_or(FOREIGN)?;
        }
        for state in &self.groups {
            let group = stream.group_mut(&state.name).ok_or(FOREIGN)?;
            for (name, active_ms) in &state.active_ms {
                let consumer = group.find_consumer(name).ok_or(FOREIGN)?;
                group.note_active(consumer, *active_ms);
            }
            for &id in &state.released {
                let pending = group.pending(id).ok_or(FOREIGN)?;
                group.release(id, pending.deliveries);
            }
            if state.has_placeholder && group.remove_consumer(b"") != Some(0) {
                return Err(FOREIGN);
            }
        }
        Ok(())
    }
}

fn put_number(out: &mut Vec<u8>, number: u64) {
    out.extend_from_slice(&number.to_le_bytes());
}

fn put_text(out: &mut Vec<u8>, text: &[u8]) {
    put_number(out, text.len() as u64);
    out.extend_from_slice(text);
}

fn take_number(input: &mut &[u8]) -> Option<u64> {
    let (number, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(u64::from_le_bytes(*number))
}

fn take_text(input: &mut &[u8]) -> Option<Vec<u8>> {
    let len = usize::try_from(take_number(input)?).ok()?;
    let (text, rest) = input.split_at_checked(len)?;
    *input = rest;
    Some(text.to_vec())
}

/// Every item consumes input, so the input length bounds the work even for a forged count.
fn take_list<T>(input: &mut &[u8], item: impl Fn(&mut &[u8]) -> Option<T>) -> Option<Vec<T>> {
    (0..take_number(input)?).map(|_| item(input)).collect()
}
