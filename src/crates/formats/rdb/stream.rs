//! Reading streams: nodes of entries, counters, consumer groups.
//!
//! Called by `value` for type codes 15, 19, 21, 26 and 27. The sink can rely on these checks: ids
//! strictly increase, each node's counts match its entries, the reported length is the number of
//! live entries, and each pending entry has exactly one consumer in its group or is released.

use std::collections::HashMap;
use std::io::Read;

use super::codes::ENTRIES_READ_UNKNOWN;
use super::input::Input;
use super::part::{Part, ReleasedEntry, StreamCounters, StreamId, StreamMeta};
use super::stream_producers::ProducerState;
use super::value::{Receiver, read_listpack};
use crate::error::FormatError;
use crate::listpack::{Element, Iter as ListpackIter, Listpack};

/// Which of the four layouts a stream has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamLayout {
    /// Entries and groups only.
    One,
    /// With counters and groups' read counts.
    Two,
    /// With consumers' active times.
    Three,
    /// With producers' idempotence state.
    Four,
}

/// The `Part::NotKept` of a group with pending entries that have no consumer. A sink that does not
/// take them in `ValueSink::released` gets them as those of a consumer with the empty name, which is
/// how XPENDING of Redis shows them.
pub const RELEASED_ENTRIES: &str =
    "that pending entries were released by XNACK: a consumer with an empty name owns them";

/// The `Part::NotKept` of a stream whose stored length is not the number of its entries.
pub const WRONG_STREAM_LENGTH: &str =
    "a stored stream length that differs from the number of entries";

/// Whether each group ends with the ids of its released entries (type 27).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Released {
    Listed,
    Absent,
}

/// Stream entry flags.
const ENTRY_DELETED: i64 = 1;
const ENTRY_SAME_FIELDS: i64 = 2;

/// A pending entry before its consumer is known.
struct Pending {
    id: StreamId,
    delivered_ms: i64,
    deliveries: u64,
    consumer: Option<usize>,
}

/// Reads a stream from its first node on.
pub(super) fn read<R: Read>(
    input: &mut Input<R>,
    layout: StreamLayout,
    released: Released,
    nodes: u64,
    receiver: &mut Receiver<'_>,
) -> Result<(), FormatError> {
    let length = read_nodes(input, nodes, receiver)?;
    let stated = read_meta(input, layout)?;
    if stated.length != length {
        // Redis 5 release candidates miscounted while trimming, so servers accept a wrong length.
        receiver.part(input.position(), Part::NotKept(WRONG_STREAM_LENGTH))?;
    }
    let meta = StreamMeta { length, ..stated };
    receiver.part(input.position(), Part::StreamMeta(meta))?;
    let groups = input.length()?;
    for _ in 0..groups {
        read_group(input, layout, released, receiver)?;
    }
    if layout == StreamLayout::Four {
        read_producers(input, receiver)?;
    }
    Ok(())
}

pub(super) fn read_meta<R: Read>(
    input: &mut Input<R>,
    layout: StreamLayout,
) -> Result<StreamMeta, FormatError> {
    Ok(StreamMeta {
        length: input.length()?,
        last_id: read_id(input)?,
        counters: match layout {
            StreamLayout::One => None,
            _ => Some(StreamCounters {
                first_id: read_id(input)?,
                max_deleted_id: read_id(input)?,
                entries_added: input.length()?,
            }),
        },
    })
}

/// Passes all nodes to the sink, and returns the number of live entries.
fn read_nodes<R: Read>(
    input: &mut Input<R>,
    nodes: u64,
    receiver: &mut Receiver<'_>,
) -> Result<u64, FormatError> {
    receiver.0.nodes(nodes);
    let (mut length, mut last) = (0u64, None);
    for _ in 0..nodes {
        let node = read_node(input, last, receiver)?;
        last = Some(node.last_id);
        length = length.saturating_add(node.length);
    }
    Ok(length)
}

/// Reads a node whose ids are above `last`.
pub(super) fn read_node<R: Read>(
    input: &mut Input<R>,
    last: Option<StreamId>,
    receiver: &mut Receiver<'_>,
) -> Result<NodeSummary, FormatError> {
    let mut blob = input.take_scratch();
    input.string(&mut blob)?;
    let master_id =
        raw_id(&blob).ok_or_else(|| input.corrupt("a stream node with an invalid id"))?;
    input.keep_scratch(blob);
    let entries = read_listpack(input, receiver)?;
    let node = check_node(&entries, master_id)
        .filter(|node| node.in_order && last < Some(node.first_id))
        .ok_or_else(|| input.corrupt("a stream node with invalid or unordered entries"))?;
    receiver.part(input.position(), Part::StreamNode { master_id, entries })?;
    Ok(node)
}

/// A summary of a stream node's entries.
#[derive(Clone, Copy, Debug)]
pub struct NodeSummary {
    /// How many are not deleted.
    pub length: u64,
    /// The lowest id, deleted or not.
    pub first_id: StreamId,
    /// The highest id, deleted or not.
    pub last_id: StreamId,
    in_order: bool,
}

/// Validates a node's entries. `None` if they are malformed or contradict its counts.
fn check_node(entries: &Listpack, master_id: StreamId) -> Option<NodeSummary> {
    let mut elements = entries.iter();
    let count = next_count(&mut elements)?;
    let deleted = next_count(&mut elements)?;
    let master_fields = next_count(&mut elements)?;
    skip(&mut elements, master_fields)?;
    if next_integer(&mut elements)? != 0 {
        return None;
    }
    let mut node = NodeSummary {
        length: 0,
        first_id: StreamId::default(),
        last_id: StreamId::default(),
        in_order: true,
    };
    let mut deleted_found = 0u64;
    let mut previous: Option<StreamId> = None;
    while let Some(flags) = elements.next() {
        let flags = integer(flags)?;
        let id = StreamId {
            ms: master_id
                .ms
                .wrapping_add_signed(next_integer(&mut elements)?),
            sequence: master_id
                .sequence
                .wrapping_add_signed(next_integer(&mut elements)?),
        };
        let body = if flags & ENTRY_SAME_FIELDS != 0 {
            skip(&mut elements, master_fields)?;
            master_fields.checked_add(3)?
        } else {
            let pairs = next_count(&mut elements)?;
            skip(&mut elements, pairs.checked_mul(2)?)?;
            pairs.checked_mul(2)?.checked_add(4)?
        };
        if next_count(&mut elements)? != body {
            return None;
        }
        if flags & ENTRY_DELETED != 0 {
            deleted_found = deleted_found.checked_add(1)?;
        } else {
            node.length = node.length.checked_add(1)?;
        }
        node.in_order &= previous < Some(id);
        node.first_id = if previous.is_none() {
            id
        } else {
            node.first_id
        };
        node.last_id = id;
        previous = Some(id);
    }
    (previous.is_some() && node.length == count && deleted_found == deleted).then_some(node)
}

fn integer(element: Element<'_>) -> Option<i64> {
    match element {
        Element::Integer(value) => Some(value),
        Element::Text(_) => None,
    }
}

fn next_integer(elements: &mut ListpackIter<'_>) -> Option<i64> {
    integer(elements.next()?)
}

fn next_count(elements: &mut ListpackIter<'_>) -> Option<u64> {
    u64::try_from(next_integer(elements)?).ok()
}

/// Skips `count` elements, or fails. The listpack's size bounds the work for a forged count.
fn skip(elements: &mut ListpackIter<'_>, count: u64) -> Option<()> {
    for _ in 0..count {
        elements.next()?;
    }
    Some(())
}

pub(super) fn read_group<R: Read>(
    input: &mut Input<R>,
    layout: StreamLayout,
    released: Released,
    receiver: &mut Receiver<'_>,
) -> Result<(), FormatError> {
    let mut name = Vec::new();
    input.string(&mut name)?;
    let last_id = read_id(input)?;
    let entries_read = match layout {
        StreamLayout::One => None,
        _ => Some(input.length()?).filter(|count| *count != ENTRIES_READ_UNKNOWN),
    };
    let group = Part::StreamGroup {
        name: &name,
        last_id,
        entries_read,
    };
    receiver.part(input.position(), group)?;

    let mut pending = read_pending(input)?;
    let consumers = input.length()?;
    let mut names = HashMap::new();
    for _ in 0..consumers {
        let consumer = names.len();
        input.string(&mut name)?;
        let seen_ms = input.i64_le()?;
        let active_ms = match layout {
            StreamLayout::One | StreamLayout::Two => None,
            StreamLayout::Three | StreamLayout::Four => Some(input.i64_le()?),
        };
        let part = Part::StreamConsumer {
            name: &name,
            seen_ms,
            active_ms,
        };
        receiver.part(input.position(), part)?;
        if names.insert(name.clone(), consumer).is_some() {
            return Err(input.corrupt("a duplicate stream consumer"));
        }
        read_owned(input, &mut pending, consumer, |_| ())?;
    }
    if released == Released::Listed {
        read_released(input, &mut pending, &names, receiver)?;
    }
    for entry in pending {
        let consumer = entry
            .consumer
            .ok_or_else(|| input.corrupt("a pending entry without a consumer"))?;
        let part = Part::StreamPending {
            id: entry.id,
            delivered_ms: entry.delivered_ms,
            deliveries: entry.deliveries,
            consumer,
        };
        receiver.part(input.position(), part)?;
    }
    Ok(())
}

/// Reads the ids of a group's released entries. Those that the sink takes leave `pending`.
fn read_released<R: Read>(
    input: &mut Input<R>,
    pending: &mut Vec<Pending>,
    names: &HashMap<Vec<u8>, usize>,
    receiver: &mut Receiver<'_>,
) -> Result<(), FormatError> {
    const NOBODY: usize = usize::MAX;
    let mut entries = Vec::new();
    read_owned(input, pending, NOBODY, |entry| {
        entries.push(ReleasedEntry {
            id: entry.id,
            deliveries: entry.deliveries,
        });
    })?;
    if entries.is_empty() {
        return Ok(());
    }
    if receiver.0.released(&entries) {
        pending.retain(|entry| entry.consumer != Some(NOBODY));
        return Ok(());
    }
    let unnamed = names.get(&Vec::new()).copied();
    for entry in pending.iter_mut().filter(|it| it.consumer == Some(NOBODY)) {
        entry.consumer = Some(unnamed.unwrap_or(names.len()));
    }
    receiver.part(input.position(), Part::NotKept(RELEASED_ENTRIES))?;
    if unnamed.is_some() {
        return Ok(());
    }
    let part = Part::StreamConsumer {
        name: b"",
        seen_ms: 0,
        active_ms: None,
    };
    receiver.part(input.position(), part)
}

/// Reads a list of ids, assigns those pending entries to `consumer`, and calls `each` on them.
fn read_owned<R: Read>(
    input: &mut Input<R>,
    pending: &mut [Pending],
    consumer: usize,
    mut each: impl FnMut(&Pending),
) -> Result<(), FormatError> {
    let owned = input.length()?;
    let mut next = 0;
    for _ in 0..owned {
        let id = read_raw_id(input)?;
        // A consumer gets successive entries together.
        let found = match pending.get(next) {
            Some(entry) if entry.id == id => Some(next),
            _ => pending.binary_search_by_key(&id, |entry| entry.id).ok(),
        };
        next = found.unwrap_or(0).saturating_add(1);
        let entry = found
            .and_then(|index| pending.get_mut(index))
            .filter(|entry| entry.consumer.is_none())
            .ok_or_else(|| {
                input.corrupt(
                    "a consumer's pending entry that its group lacks, or that is assigned twice",
                )
            })?;
        entry.consumer = Some(consumer);
        each(entry);
    }
    Ok(())
}

/// A group's pending entries, in ascending id order.
fn read_pending<R: Read>(input: &mut Input<R>) -> Result<Vec<Pending>, FormatError> {
    let count = input.length()?;
    let mut pending = Vec::with_capacity(input.believable(count, 25));
    for _ in 0..count {
        pending.push(Pending {
            id: read_raw_id(input)?,
            delivered_ms: input.i64_le()?,
            deliveries: input.length()?,
            consumer: None,
        });
    }
    pending.sort_by_key(|entry| entry.id);
    if !pending.array_windows().all(|[one, two]| one.id != two.id) {
        return Err(input.corrupt("a duplicate pending entry"));
    }
    Ok(pending)
}

/// Reads the idempotent producer state of Redis 8.6. The default state is not passed to the sink.
fn read_producers<R: Read>(
    input: &mut Input<R>,
    receiver: &mut Receiver<'_>,
) -> Result<(), FormatError> {
    let state = ProducerState::read(input)?;
    if state == ProducerState::default() {
        return Ok(());
    }
    receiver.part(input.position(), Part::StreamProducers(&state.to_bytes()))
}

/// An id as two lengths.
fn read_id<R: Read>(input: &mut Input<R>) -> Result<StreamId, FormatError> {
    Ok(StreamId {
        ms: input.length()?,
        sequence: input.length()?,
    })
}

/// An id as sixteen bytes.
fn read_raw_id<R: Read>(input: &mut Input<R>) -> Result<StreamId, FormatError> {
    Ok(StreamId {
        ms: u64::from_be_bytes(input.array()?),
        sequence: u64::from_be_bytes(input.array()?),
    })
}

fn raw_id(blob: &[u8]) -> Option<StreamId> {
    let (ms, rest) = blob.split_first_chunk()?;
    let (sequence, rest) = rest.split_first_chunk()?;
    rest.is_empty().then(|| StreamId {
        ms: u64::from_be_bytes(*ms),
        sequence: u64::from_be_bytes(*sequence),
    })
}
