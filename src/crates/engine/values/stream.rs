//! `StreamValue`: entries with rising ids, and the consumer groups that read them.
//!
//! The last id is never below the id of an entry. The contents of a stream do not depend on its
//! node boundaries. An empty stream keeps its key.
//!
//! Files: `node` is one block of entries, encoded as `tokens`. `entries` works on all `nodes`.
//! `id_map` is a copy-on-write sorted map. `trim` has the trim options, `group` consumers and
//! pending entries, and `progress` read counters and lag. `idempotence` deduplicates XADD.
//! `builder` loads streams, and `fragments` takes large ones apart.

mod builder;
mod entries;
mod fragments;
mod group;
mod id_map;
mod idempotence;
mod node;
mod nodes;
mod pending_cursor;
mod progress;
mod tokens;
mod trim;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_formats::rdb::StreamId;
use holdfast_formats::{LISTPACK_BYTES_MAX, Listpack};

pub use builder::StreamBuilder;
pub(crate) use group::{COUNTER_MAX, NEVER_ACTIVE};
pub use group::{Consumer, ConsumerId, Group, Pending};
pub(crate) use idempotence::Idempotence;
pub use idempotence::Window;
pub use node::{Entry, Pair};
pub use trim::{Bound, Trim};

use crate::relocate::{Mover, Reallocate};
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use entries::Entries;
use pending_cursor::PendingCursor;

/// The approximate map overhead of a group, excluding its own allocations.
const BYTES_PER_GROUP: usize = 2 * size_of::<Group>();

/// A stream. It is boxed so that it does not enlarge `Value`.
#[derive(Clone, Default)]
pub struct StreamValue(Box<Stream>);

#[derive(Clone, Default)]
struct Stream {
    entries: Entries,
    last_id: StreamId,
    max_deleted_id: StreamId,
    entries_added: u64,
    /// Boxed, because the map allocates room for eleven values at once.
    groups: BTreeMap<Box<[u8]>, Box<Group>>,
    idempotence: Option<Arc<Idempotence>>,
}

/// The counters of a stream before an entry is appended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct End {
    last_id: StreamId,
    entries_added: u64,
}

impl StreamValue {
    /// A stream without entries.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A stream that holds only the entries of one stored node, if that is valid.
    pub(crate) fn of_node(master: StreamId, block: &Listpack) -> Option<Self> {
        let mut stream = Self::new();
        stream.0.entries.push_block(master, block).then_some(stream)
    }

    // ---- looking -------------------------------------------------------------------------------

    /// How many entries there are.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.0.entries.length()
    }

    /// Whether there is no entry.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The last id assigned. Its entry may have been removed.
    #[must_use]
    pub fn last_id(&self) -> StreamId {
        self.0.last_id
    }

    /// The largest id of an entry that was deleted by its id.
    #[must_use]
    pub fn max_deleted_id(&self) -> StreamId {
        self.0.max_deleted_id
    }

    /// How many entries were ever added.
    #[must_use]
    pub fn entries_added(&self) -> u64 {
        self.0.entries_added
    }

    /// The id of the first entry, 0-0 if there is none.
    #[must_use]
    pub fn first_id(&self) -> StreamId {
        self.first().map_or(StreamId::MIN, |entry| entry.id)
    }

    /// The first entry.
    #[must_use]
    pub fn first(&self) -> Option<Entry<'_>> {
        self.0.entries.edge(Direction::Forward)
    }

    /// The last entry.
    #[must_use]
    pub fn last(&self) -> Option<Entry<'_>> {
        self.0.entries.edge(Direction::Backward)
    }

    /// The entry with this id.
    #[must_use]
    pub fn get(&self, id: StreamId) -> Option<Entry<'_>> {
        self.0.entries.get(id)
    }

    /// The entries with an id from `from` to `to`; `Backward` begins at the last of them.
    pub fn range(
        &self,
        from: StreamId,
        to: StreamId,
        direction: Direction,
    ) -> impl Iterator<Item = Entry<'_>> {
        self.0.entries.range(from, to, direction)
    }

    /// The id of the entry that so many precede.
    pub(crate) fn id_at(&self, position: u64) -> Option<StreamId> {
        self.0.entries.id_at(position)
    }

    /// A stream that shares the entries, and has no groups.
    pub(crate) fn entries_alone(&self) -> Self {
        Self::of_entries(self.0.entries.clone())
    }

    fn of_entries(entries: Entries) -> Self {
        let mut stream = Self::new();
        stream.0.entries = entries;
        stream
    }

    /// The generated id of an entry added at `now_ms`. `None` if the ids are exhausted.
    #[must_use]
    pub fn next_id(last: StreamId, now_ms: i64) -> Option<StreamId> {
        let ms = u64::try_from(now_ms).unwrap_or(0);
        if ms > last.ms {
            Some(StreamId { ms, sequence: 0 })
        } else {
            last.next()
        }
    }

    /// Whether an entry with these fields fits in a listpack.
    #[must_use]
    pub fn can_hold(fields: &[&[u8]]) -> bool {
        /// Upper bounds of the encoding overhead per element and per entry.
        const BESIDE_ELEMENT: usize = 10;
        const BESIDE_ENTRY: usize = 256;
        // A node's first entry stores its field names in the header, and its values after it.
        let texts: usize = fields.iter().map(|text| text.len() + BESIDE_ELEMENT).sum();
        texts.saturating_add(BESIDE_ENTRY) <= LISTPACK_BYTES_MAX
    }

    // ---- changing ------------------------------------------------------------------------------

    /// Appends an entry. `fields` alternates names and values.
    ///
    /// # Panics
    /// If the id is not above the last one. Callers check that first.
    pub fn append(&mut self, id: StreamId, fields: &[&[u8]], encodings: &Encodings) {
        let stream = &mut *self.0;
        assert!(id > stream.last_id, "{id} after {}", stream.last_id);
        stream.entries.push(id, fields, encodings);
        stream.last_id = id;
        stream.entries_added = stream.entries_added.saturating_add(1);
    }

    /// What [`Self::append`] changes besides the entries.
    pub(crate) fn end(&self) -> End {
        End {
            last_id: self.0.last_id,
            entries_added: self.0.entries_added,
        }
    }

    /// Undoes the last change, which was one [`Self::append`] at `end`.
    pub(crate) fn undo_append(&mut self, end: End) {
        let stream = &mut *self.0;
        assert!(stream.last_id > end.last_id, "nothing was appended");
        stream.entries.pop();
        (stream.last_id, stream.entries_added) = (end.last_id, end.entries_added);
    }

    /// Deletes an entry. Returns whether it existed.
    pub fn remove(&mut self, id: StreamId) -> bool {
        let removed = self.0.entries.remove(id);
        if removed {
            self.0.max_deleted_id = self.0.max_deleted_id.max(id);
        }
        removed
    }

    /// Removes entries from the front. Returns their number.
    pub fn trim(&mut self, trim: &Trim) -> u64 {
        self.0.entries.trim(trim)
    }

    /// Trims the entries up to an id, and returns them as a stream without groups.
    pub(crate) fn split_off_front(&mut self, last: StreamId) -> Self {
        Self::of_entries(self.0.entries.split_off_front(last))
    }

    /// The entries that a trim with DELREF takes.
    pub(crate) fn to_trim(&self, trim: &Trim) -> Vec<StreamId> {
        self.0.entries.to_trim(trim, StreamId::MAX, |_| true)
    }

    /// The entries that a trim with ACKED takes.
    pub(crate) fn acknowledged_to_trim(&self, trim: &Trim) -> Vec<StreamId> {
        let read_by_all = self.groups().map(|(_, group)| group.last_id).min();
        let last = read_by_all.unwrap_or(StreamId::MAX);
        let mut pending = PendingCursor::new(self.0.groups.values().map(Box::as_ref));
        self.0
            .entries
            .to_trim(trim, last, |id| !pending.contains(id))
    }

    /// Removes an entry as a trim does, leaving `max_deleted_id` unchanged. Returns whether it
    /// existed.
    pub(crate) fn trim_entry(&mut self, id: StreamId) -> bool {
        self.0.entries.remove(id)
    }

    /// Sets the last id and the counters, as XSETID does. The caller has checked that `last_id` is
    /// not below the id of an entry.
    pub fn set_ids(&mut self, last_id: StreamId, added: Option<u64>, max_deleted: StreamId) {
        self.0.last_id = last_id;
        self.0.entries_added = added.unwrap_or(self.0.entries_added);
        if max_deleted != StreamId::MIN {
            self.0.max_deleted_id = max_deleted;
        }
    }

    // ---- groups --------------------------------------------------------------------------------

    /// The groups by name.
    pub fn groups(&self) -> impl ExactSizeIterator<Item = (&[u8], &Group)> {
        self.0
            .groups
            .iter()
            .map(|(name, group)| (name.as_ref(), group.as_ref()))
    }

    /// A group.
    #[must_use]
    pub fn group(&self, name: &[u8]) -> Option<&Group> {
        self.0.groups.get(name).map(Box::as_ref)
    }

    /// Mutable access to a group.
    pub fn group_mut(&mut self, name: &[u8]) -> Option<&mut Group> {
        self.0.groups.get_mut(name).map(Box::as_mut)
    }

    /// Adds a group, replacing any of the same name.
    pub fn put_group(&mut self, name: &[u8], group: Group) {
        self.0.groups.insert(name.into(), Box::new(group));
    }

    /// Removes a group.
    pub fn remove_group(&mut self, name: &[u8]) -> Option<Group> {
        self.0.groups.remove(name).map(|group| *group)
    }

    /// Mutable access to the groups, in name order.
    pub(crate) fn groups_mut(&mut self) -> impl Iterator<Item = (&[u8], &mut Group)> {
        let groups = self.0.groups.iter_mut();
        groups.map(|(name, group)| (name.as_ref(), group.as_mut()))
    }

    /// Whether a group has yet to read or to acknowledge an id.
    pub(crate) fn is_referenced(&self, id: StreamId) -> bool {
        self.groups()
            .any(|(_, group)| group.last_id < id || group.pending(id).is_some())
    }

    /// Advances a group's last id and read counter over the entries that it has just read.
    pub fn advance(&mut self, name: &[u8], ids: &[StreamId]) {
        for &id in ids {
            let Some(group) = self.group(name).filter(|group| id > group.last_id) else {
                continue;
            };
            let entries_read = self.entries_read_after(group, id);
            if let Some(group) = self.group_mut(name) {
                group.last_id = id;
                group.entries_read = entries_read;
            }
        }
    }

    // ---- state of newer servers ------------------------------------------------------------------

    /// The idempotence state, if the stream ever had a producer or an idempotence setting.
    pub(crate) fn idempotence(&self) -> Option<&Idempotence> {
        self.0.idempotence.as_deref()
    }

    /// Mutable access to the idempotence state, which is created on demand.
    pub(crate) fn idempotence_mut(&mut self) -> &mut Idempotence {
        Arc::make_mut(self.0.idempotence.get_or_insert_default())
    }

    /// Whether it has released entries or idempotent producers, which need Redis 8.8.
    pub(crate) fn has_newest_state(&self) -> bool {
        self.idempotence().is_some_and(|state| !state.is_default())
            || self.groups().any(|(_, group)| group.released_count() > 0)
    }

    /// Whether a consumer has a recorded active time, which needs Redis 7.2.
    pub(crate) fn has_active_times(&self) -> bool {
        let mut consumers = self.groups().flat_map(|(_, group)| group.consumers());
        consumers.any(|consumer| consumer.recorded_active_ms().is_some())
    }

    /// Reduces it to what servers before Redis 8.6 hold: it forgets its producers, and a consumer with
    /// the empty name gets the released entries.
    pub fn forget_newest_state(&mut self) {
        self.0.idempotence = None;
        self.groups_mut()
            .for_each(|(_, group)| group.adopt_released());
    }

    // ---- storing -------------------------------------------------------------------------------

    /// The nodes as stored in RDB files, by master id.
    pub(crate) fn to_listpacks(&self) -> impl Iterator<Item = (StreamId, Listpack)> {
        self.0.entries.to_listpacks()
    }

    /// The id at which the node of this number starts, unless that is after `last`.
    pub(crate) fn node_start(&self, number: usize, last: StreamId) -> Option<StreamId> {
        self.0.entries.node_start(number, last)
    }

    /// How many nodes there are.
    #[must_use]
    pub fn nodes_count(&self) -> usize {
        self.0.entries.nodes_count()
    }

    /// The name that `OBJECT ENCODING` reports.
    #[must_use]
    pub fn encoding_name(&self) -> &'static str {
        "stream"
    }

    /// The heap size in bytes. The size of maps is estimated.
    #[must_use]
    pub fn allocated_bytes(&self) -> usize {
        let groups = self.groups();
        let of_groups: usize = groups
            .map(|(name, group)| name.len() + BYTES_PER_GROUP + group.allocated_bytes())
            .sum();
        let of_producers = self.idempotence().map_or(0, Idempotence::allocated_bytes);
        size_of::<Stream>() + self.0.entries.allocated_bytes() + of_groups + of_producers
    }

    /// The approximate number of allocations, which decides on lazy freeing.
    #[must_use]
    pub fn weight(&self) -> usize {
        let of_groups: usize = self
            .groups()
            .map(|(_, group)| 1 + group.pending_count() + group.consumers_count())
            .sum();
        1 + self.nodes_count() + of_groups + self.idempotence().map_or(0, Idempotence::ids_count)
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        self.0.entries.unshare();
        self.groups_mut().for_each(|(_, group)| group.unshare());
        if let Some(idempotence) = &mut self.0.idempotence {
            Arc::make_mut(idempotence).unshare();
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        self.0.offer(mover);
        self.0.entries.relocate(mover);
    }
}

impl std::fmt::Debug for StreamValue {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let entries = self.range(StreamId::MIN, StreamId::MAX, Direction::Forward);
        f.debug_map()
            .entries(entries.map(|entry| (entry.id, entry.pairs().collect::<Vec<_>>())))
            .finish()
    }
}

#[cfg(test)]
mod tests;
