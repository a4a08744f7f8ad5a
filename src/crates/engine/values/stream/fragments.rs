//! Takes a stream apart into small streams, and puts it together again.
//!
//! The entries come first. Each group follows with its consumers, its pending entries and its released
//! ones. A fragment repeats the groups and consumers that its pending entries belong to. Idempotent ids
//! come last.

use holdfast_formats::rdb::StreamId;

use super::group::{Consumer, ConsumerId, Group, Pending};
use super::{Idempotence, Stream, StreamValue};

/// What a group, a consumer, a pending entry or an id adds to the size of a fragment, besides its name.
const RECORD_BYTES: usize = 64;

type Emit<'e, E> = &'e mut dyn FnMut(&StreamValue) -> Result<(), E>;

impl StreamValue {
    /// Its counters, groups and producers.
    #[must_use]
    pub fn without_entries(&self) -> Self {
        let mut rest = self.only_counters();
        rest.0.groups.clone_from(&self.0.groups);
        rest.0.idempotence.clone_from(&self.0.idempotence);
        rest
    }

    fn only_counters(&self) -> Self {
        Self(Box::new(Stream {
            last_id: self.0.last_id,
            max_deleted_id: self.0.max_deleted_id,
            entries_added: self.0.entries_added,
            ..Stream::default()
        }))
    }

    /// Calls `emit` with fragments of about `bytes_max` in RDB form.
    pub(crate) fn for_each_fragment<E>(
        &self,
        bytes_max: usize,
        emit: Emit<'_, E>,
    ) -> Result<(), E> {
        let mut next = NextFragment {
            fragment: self.only_counters(),
            bytes: 0,
            bytes_max,
            emit,
        };
        for (master, node) in self.0.entries.nodes() {
            let fragment = next.with_room_for(node.listpack_bytes())?;
            fragment.0.entries.insert(master, node.clone());
        }
        for (name, group) in self.groups() {
            next.with_room_for(RECORD_BYTES + name.len())?
                .group_like(name, group);
            for consumer in group.consumers() {
                let fragment = next.with_room_for(RECORD_BYTES + consumer.name.len())?;
                fragment.group_like(name, group).consumer_like(consumer);
            }
            for (id, pending) in group.owned_then_released() {
                let bytes = RECORD_BYTES + group.consumer(pending.consumer).name.len();
                next.with_room_for(bytes)?
                    .group_like(name, group)
                    .copy_pending(group, id, pending);
            }
        }
        if let Some(state) = self.idempotence() {
            for (producer, ids) in state.producers() {
                for (id, entry) in ids {
                    let fragment = next.with_room_for(RECORD_BYTES + producer.len() + id.len())?;
                    fragment.idempotence_like(state).record(producer, id, entry);
                }
            }
            next.fragment.idempotence_like(state);
        }
        (next.emit)(&next.fragment)
    }

    /// Adds the next fragment. Returns whether its ids fit; if not, the stream must be dropped.
    pub(crate) fn add_fragment(&mut self, fragment: &Self) -> bool {
        let (to, from) = (&mut *self.0, &*fragment.0);
        for (master, node) in from.entries.nodes() {
            let last = to.entries.nodes().next_back();
            let last_id = last.map(|(master, node)| node.last_id(master).max(master));
            if last_id >= Some(master) {
                return false;
            }
            to.entries.insert(master, node.clone());
        }
        (to.last_id, to.max_deleted_id) = (from.last_id, from.max_deleted_id);
        to.entries_added = from.entries_added;
        if let Some(state) = fragment.idempotence() {
            for (producer, ids) in state.producers() {
                ids.for_each(|(id, entry)| {
                    self.idempotence_like(state).record(producer, id, entry);
                });
            }
            self.idempotence_like(state);
        }
        for (name, from) in fragment.groups() {
            let group = self.group_like(name, from);
            for consumer in from.consumers() {
                group.consumer_like(consumer);
            }
            for (id, pending) in from.owned_then_released() {
                group.copy_pending(from, id, pending);
            }
        }
        self.last().is_none_or(|entry| entry.id <= self.last_id())
    }

    /// Its idempotence state, after taking the settings and the counters of `other`.
    fn idempotence_like(&mut self, other: &Idempotence) -> &mut Idempotence {
        let state = self.idempotence_mut();
        state.set_window(other.window());
        (state.added_count, state.duplicates_count) = (other.added_count, other.duplicates_count);
        state
    }

    /// The group of this name. A new one starts at the position of `other`.
    fn group_like(&mut self, name: &[u8], other: &Group) -> &mut Group {
        let new = || Box::new(Group::new(other.last_id, other.entries_read));
        self.0.groups.entry(name.into()).or_insert_with(new)
    }
}

impl Group {
    fn owned_then_released(&self) -> impl Iterator<Item = (StreamId, Pending)> {
        let owned = self
            .pending_from(StreamId::MIN)
            .filter(|(_, it)| !it.is_released());
        let released = self.released().into_iter();
        owned.chain(released.filter_map(|id| Some((id, self.pending(id)?))))
    }

    /// The consumer with the name of `other`. A new one gets its times.
    fn consumer_like(&mut self, other: &Consumer) -> ConsumerId {
        self.find_consumer(&other.name).unwrap_or_else(|| {
            let id = self.add_consumer(&other.name, other.seen_ms);
            if let Some(active_ms) = other.recorded_active_ms() {
                self.note_active(id, active_ms);
            }
            id
        })
    }

    fn copy_pending(&mut self, from: &Self, id: StreamId, mut pending: Pending) {
        if !pending.is_released() {
            pending.consumer = self.consumer_like(from.consumer(pending.consumer));
        }
        self.assign(id, pending);
    }
}

/// The fragment that is being filled.
struct NextFragment<'e, E> {
    fragment: StreamValue,
    bytes: usize,
    bytes_max: usize,
    emit: Emit<'e, E>,
}

impl<E> NextFragment<'_, E> {
    fn with_room_for(&mut self, bytes: usize) -> Result<&mut StreamValue, E> {
        if self.bytes > 0 && self.bytes + bytes > self.bytes_max {
            (self.emit)(&self.fragment)?;
            (self.fragment, self.bytes) = (self.fragment.only_counters(), 0);
        }
        self.bytes += bytes;
        Ok(&mut self.fragment)
    }
}
