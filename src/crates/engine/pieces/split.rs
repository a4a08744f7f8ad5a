//! Decodes a collection as a series of fragments: values of the same type with some of its elements.
//!
//! A small value is its own last fragment. A stream's last fragment has its counters and groups.

use std::collections::BTreeMap;

use holdfast_formats::rdb::{
    Part, Refused, ReleasedEntry, StreamCounters, StreamId, StreamMeta, ValueSink,
};

use super::{ELEMENT_BYTES, WHOLE_BYTES_MAX};
use crate::saved::{KeyPrefix, ValueBuilder};
use crate::value::Value;
use crate::values::encodings::Encodings;
use crate::values::unordered::Unordered;

const INVALID: Refused = Refused("an invalid value");

/// A sink that holds one fragment at a time. It does not notice an element that is in two of them.
pub struct Splitter<'s> {
    encodings: &'s Encodings,
    builder: ValueBuilder<'s>,
    bytes: usize,
    prefix: KeyPrefix,
    /// The TTLs from the prefix whose fields are still to come. `None` before the first fragment.
    deadlines: Option<BTreeMap<Box<[u8]>, i64>>,
    /// The first entry of a stream, once a fragment has taken it.
    first_id: Option<StreamId>,
    /// The metadata of such a stream, if the file is too old to have its counters.
    uncounted: Option<StreamMeta>,
    emit: &'s mut dyn FnMut(Value) -> Result<(), Refused>,
}

impl<'s> Splitter<'s> {
    /// `prefix` has the fields before the key. `emit` gets all fragments but the last.
    pub fn new(
        encodings: &'s Encodings,
        prefix: KeyPrefix,
        emit: &'s mut dyn FnMut(Value) -> Result<(), Refused>,
    ) -> Self {
        Self {
            encodings,
            builder: ValueBuilder::new(encodings),
            bytes: 0,
            prefix,
            deadlines: None,
            first_id: None,
            uncounted: None,
            emit,
        }
    }

    /// The last fragment.
    ///
    /// # Errors
    /// The value is invalid, or does not match its prefix.
    pub fn finish(mut self) -> Result<Value, Refused> {
        let mut value = self.take()?;
        self.prefix.give(&mut value, self.encodings.seed)?;
        match self.deadlines.is_none_or(|it| it.is_empty()) {
            true => Ok(value),
            false => Err(Refused("a TTL for a field or member that does not exist")),
        }
    }

    /// Ends the fragment before this element.
    fn split_before(&mut self, next: &Part<'_>) -> Result<(), Refused> {
        if self.deadlines.is_none() {
            self.deadlines = Some(self.prefix.take_deadlines()?);
        }
        if let Part::StreamNode { .. } = next {
            let (length, last_id, counters) = (0, StreamId::MAX, None);
            self.builder.part(Part::StreamMeta(StreamMeta {
                length,
                last_id,
                counters,
            }))?;
        }
        let fragment = self.take()?;
        match &fragment {
            Value::SortedSet(_) => self.builder.part(Part::ZsetStart { count_hint: 0 })?,
            Value::Stream(stream) => {
                self.first_id = self.first_id.or(stream.first().map(|it| it.id));
            }
            _ => {}
        }
        (self.emit)(fragment)
    }

    fn take(&mut self) -> Result<Value, Refused> {
        self.bytes = 0;
        let builder = std::mem::replace(&mut self.builder, ValueBuilder::new(self.encodings));
        let mut value = builder.finish().ok_or(INVALID)?;
        if let (Some(items), Some(deadlines)) = (Unordered::of(value.as_ref()), &mut self.deadlines)
            && !deadlines.is_empty()
        {
            let mut found = Vec::new();
            items.for_each(&mut |item| found.extend(deadlines.remove_entry(*item.name())));
            for (name, at_ms) in found {
                let elements = value.as_expiring().ok_or(INVALID)?;
                elements.set_deadline(&name, Some(at_ms), self.encodings.seed);
            }
        }
        Ok(value)
    }

    /// Adds the counters that a stream lacks before RDB version 10. The builder would estimate them
    /// from the last fragment alone.
    fn estimate_counters(&mut self, part: &mut Part<'_>, first_id: StreamId) {
        match (part, self.uncounted) {
            (Part::StreamMeta(meta), _) if meta.counters.is_none() => {
                self.uncounted = Some(*meta);
                meta.counters = Some(StreamCounters {
                    first_id,
                    max_deleted_id: StreamId::MIN,
                    entries_added: meta.length,
                });
            }
            (
                Part::StreamGroup {
                    last_id,
                    entries_read,
                    ..
                },
                Some(meta),
            ) => {
                *entries_read = match *last_id {
                    id if id == meta.last_id => Some(meta.length),
                    id => (id <= first_id).then_some((id == first_id).into()),
                };
            }
            _ => {}
        }
    }
}

impl ValueSink for Splitter<'_> {
    fn part(&mut self, mut part: Part<'_>) -> Result<(), Refused> {
        if let Some(bytes) = element_bytes(&part) {
            if self.bytes > WHOLE_BYTES_MAX {
                self.split_before(&part)?;
            }
            self.bytes += bytes + ELEMENT_BYTES;
        } else if let Part::ZsetStart { count_hint } = &mut part {
            *count_hint = (*count_hint).min(WHOLE_BYTES_MAX / ELEMENT_BYTES);
        } else if let Some(first_id) = self.first_id {
            self.estimate_counters(&mut part, first_id);
        }
        self.builder.part(part)
    }

    fn released(&mut self, entries: &[ReleasedEntry]) -> bool {
        self.builder.released(entries)
    }
}

impl std::fmt::Debug for Splitter<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Splitter").finish_non_exhaustive()
    }
}

/// The size of a part with which a fragment can begin.
fn element_bytes(part: &Part<'_>) -> Option<usize> {
    match part {
        Part::ListElement(it)
        | Part::SetMember { member: it, .. }
        | Part::ZsetMember { member: it, .. } => Some(it.len()),
        Part::HashField { field, value, .. } => Some(field.len() + value.len()),
        Part::ListPacked(block) | Part::StreamNode { entries: block, .. } => {
            Some(block.bytes_len())
        }
        _ => None,
    }
}
