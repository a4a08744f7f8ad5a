//! `StreamBuilder`: assembles a stream from the parts of an RDB value.
//!
//! Used by `saved`. Parts arrive in file order: nodes, metadata, then each group with its consumers
//! and pending entries.

use holdfast_formats::Listpack;
use holdfast_formats::rdb::{ReleasedEntry, StreamId, StreamMeta};

use super::group::{ConsumerId, Group, Pending};
use super::{Idempotence, StreamValue};

/// A stream that is being read.
#[derive(Debug, Default)]
pub struct StreamBuilder {
    stream: StreamValue,
    has_facts: bool,
    /// Whether the file stores the groups' read counters, as it does since RDB version 10.
    has_counters: bool,
    /// The group being read, with its consumers in the order in which they came.
    group: Option<(Box<[u8]>, Group, Vec<ConsumerId>)>,
}

impl StreamBuilder {
    /// Adds the next node. Returns whether it is valid.
    pub fn add_node(&mut self, master: StreamId, block: Listpack) -> bool {
        self.stream.0.entries.push_block(master, &block)
    }

    /// Sets the metadata. Returns whether it is consistent with the entries.
    pub fn set_facts(&mut self, meta: &StreamMeta) -> bool {
        self.has_facts = true;
        self.has_counters = meta.counters.is_some();
        let (added, max_deleted) = match meta.counters {
            Some(counters) => (counters.entries_added, counters.max_deleted_id),
            None => (meta.length, StreamId::MIN),
        };
        self.stream.set_ids(meta.last_id, Some(added), max_deleted);
        let last = self.stream.last().map_or(StreamId::MIN, |entry| entry.id);
        last <= meta.last_id
    }

    /// Starts the next group. Returns whether its name is new.
    pub fn begin_group(
        &mut self,
        name: &[u8],
        last_id: StreamId,
        entries_read: Option<u64>,
    ) -> bool {
        self.end_group();
        let entries_read = if self.has_counters {
            entries_read
        } else {
            self.stream.entries_read_at(last_id)
        };
        let is_new = self.stream.group(name).is_none();
        self.group = Some((name.into(), Group::new(last_id, entries_read), Vec::new()));
        is_new
    }

    /// The next consumer of the group.
    pub fn add_consumer(&mut self, name: &[u8], seen_ms: i64) -> bool {
        let Some((_, group, ids)) = &mut self.group else {
            return false;
        };
        let is_new = group.find_consumer(name).is_none();
        if is_new {
            ids.push(group.add_consumer(name, seen_ms));
        }
        is_new
    }

    /// The active time of the last consumer.
    pub(crate) fn set_active(&mut self, active_ms: i64) {
        if let Some((_, group, ids)) = &mut self.group
            && let Some(&id) = ids.last()
        {
            group.note_active(id, active_ms);
        }
    }

    /// The released entries of the group.
    pub(crate) fn add_released(&mut self, entries: &[ReleasedEntry]) {
        if let Some((_, group, _)) = &mut self.group {
            for entry in entries {
                group.release(entry.id, entry.deliveries);
            }
        }
    }

    /// Loads the idempotence state. Returns whether it is valid.
    pub(crate) fn set_producers(&mut self, bytes: &[u8]) -> bool {
        let parsed = Idempotence::parse(bytes);
        parsed
            .map(|state| *self.stream.idempotence_mut() = state)
            .is_some()
    }

    /// The next pending entry of the group, and which of its consumers has it.
    pub fn add_pending(
        &mut self,
        id: StreamId,
        delivered_ms: i64,
        deliveries: u64,
        consumer: usize,
    ) -> bool {
        let Some((_, group, ids)) = &mut self.group else {
            return false;
        };
        let Some(&consumer) = ids.get(consumer) else {
            return false;
        };
        let pending = Pending {
            delivered_ms,
            deliveries,
            consumer,
        };
        group.assign(id, pending);
        true
    }

    fn end_group(&mut self) {
        if let Some((name, group, _)) = self.group.take() {
            self.stream.put_group(&name, group);
        }
    }

    /// Returns the stream, or `None` if its metadata is missing.
    #[must_use]
    pub fn finish(mut self) -> Option<StreamValue> {
        self.end_group();
        self.has_facts.then_some(self.stream)
    }
}
