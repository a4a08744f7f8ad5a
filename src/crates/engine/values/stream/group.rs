//! `Group`: a consumer group, its consumers, and the entries that they have not acknowledged.
//!
//! Each pending entry belongs to one consumer of the group, or to `NOBODY` after XNACK, and is in
//! that owner's list. Consumers are listed in name order.

use holdfast_formats::rdb::StreamId;

use super::id_map::IdMap;

/// The largest read counter or delivery count that a command stores. Effects carry them as signed
/// numbers, so a follower could not reproduce a larger one.
pub(crate) const COUNTER_MAX: u64 = i64::MAX.unsigned_abs();

/// Identifies a consumer. Valid only within its group, and until the consumer is removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerId(u32);

impl ConsumerId {
    /// The owner of released entries. It has the empty name, and is not listed among the consumers.
    const NOBODY: Self = Self(u32::MAX);
}

/// The active time of a consumer that has never been given an entry.
pub(crate) const NEVER_ACTIVE: i64 = -1;

/// A consumer.
#[derive(Clone, Debug)]
pub struct Consumer {
    /// Its name.
    pub name: Box<[u8]>,
    /// When it was last seen, in Unix milliseconds. Local to this node, and not part of effects or
    /// digests.
    pub seen_ms: i64,
    /// When it was last given an entry. Effects and snapshots carry it, but old data may
    /// lack it. Like `seen_ms`, it is not in digests.
    active_ms: Option<i64>,
    pending: IdMap<()>,
}

impl Consumer {
    fn new(name: &[u8], seen_ms: i64) -> Self {
        Self {
            name: name.into(),
            seen_ms,
            active_ms: None,
            pending: IdMap::new(),
        }
    }

    /// Its active time, if that was recorded.
    pub(crate) const fn recorded_active_ms(&self) -> Option<i64> {
        self.active_ms
    }

    /// Its active time. Without a record it is the time when it was last seen, as in Redis.
    pub(crate) fn active_ms(&self) -> i64 {
        self.active_ms.unwrap_or(self.seen_ms)
    }

    /// The entries that it has not acknowledged, starting at an id.
    pub fn pending_from(&self, from: StreamId) -> impl Iterator<Item = StreamId> + '_ {
        let pending = self.pending.range(from, StreamId::MAX);
        pending.map(|(id, ())| id)
    }

    /// How many entries it has not acknowledged.
    #[must_use]
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// When it was delivered last, in milliseconds since 1970.
    pub delivered_ms: i64,
    /// How often it was delivered.
    pub deliveries: u64,
    /// The consumer that owns it.
    pub consumer: ConsumerId,
}

impl Pending {
    /// Whether XNACK has taken it from its consumer.
    pub(crate) fn is_released(&self) -> bool {
        self.consumer == ConsumerId::NOBODY
    }
}

/// A pending entry with an assignment number, which breaks ties between delivery times.
#[derive(Clone, Copy, Debug)]
struct Assigned {
    pending: Pending,
    number: u64,
}

impl Assigned {
    /// Its key in the claim order: released entries first, then the longest idle.
    fn rank(&self) -> StreamId {
        let ms = self.pending.delivered_ms.max(0).unsigned_abs();
        StreamId {
            ms: ms + u64::from(!self.pending.is_released()),
            sequence: self.number,
        }
    }
}

/// A consumer group.
#[derive(Clone, Debug)]
pub struct Group {
    /// The last id that it has delivered.
    pub last_id: StreamId,
    /// How many entries of the stream it has read, where that is known.
    pub entries_read: Option<u64>,
    pending: IdMap<Assigned>,
    assignments_count: u64,
    /// The pending ids by rank. Only groups that XREADGROUP CLAIM has read on this node pay for it.
    claim_order: Option<IdMap<StreamId>>,
    /// The owner of released entries, created by the first XNACK.
    nobody: Option<Box<Consumer>>,
    /// Indexed by `ConsumerId`. Vacant positions are reused.
    consumers: Vec<Option<Consumer>>,
    by_name: Vec<ConsumerId>,
}

impl Group {
    /// Creates a group whose last delivered id is `last_id`.
    #[must_use]
    pub const fn new(last_id: StreamId, entries_read: Option<u64>) -> Self {
        Self {
            last_id,
            entries_read,
            pending: IdMap::new(),
            assignments_count: 0,
            claim_order: None,
            nobody: None,
            consumers: Vec::new(),
            by_name: Vec::new(),
        }
    }

    // ---- consumers -----------------------------------------------------------------------------

    /// The consumers by name.
    pub fn consumers(&self) -> impl Iterator<Item = &Consumer> {
        self.by_name.iter().map(|&id| self.consumer(id))
    }

    /// How many consumers there are.
    #[must_use]
    pub fn consumers_count(&self) -> usize {
        self.by_name.len()
    }

    /// A consumer of this group.
    #[must_use]
    pub fn consumer(&self, id: ConsumerId) -> &Consumer {
        let found = match id {
            ConsumerId::NOBODY => self.nobody.as_deref(),
            _ => self.consumers.get(id.0 as usize).and_then(Option::as_ref),
        };
        found.expect("ids of consumers are those of this group")
    }

    fn consumer_mut(&mut self, id: ConsumerId) -> &mut Consumer {
        if id == ConsumerId::NOBODY {
            return self
                .nobody
                .get_or_insert_with(|| Box::new(Consumer::new(b"", 0)));
        }
        let found = self.consumers.get_mut(id.0 as usize);
        let found = found.and_then(Option::as_mut);
        found.expect("ids of consumers are those of this group")
    }

    /// The consumer of this name.
    #[must_use]
    pub fn find_consumer(&self, name: &[u8]) -> Option<ConsumerId> {
        let at = self.place_of(name).ok()?;
        self.by_name.get(at).copied()
    }

    /// Adds a consumer. Its name must be unused.
    pub fn add_consumer(&mut self, name: &[u8], seen_ms: i64) -> ConsumerId {
        let consumer = Consumer::new(name, seen_ms);
        let free = self.consumers.iter().position(Option::is_none);
        let at = free.unwrap_or(self.consumers.len());
        if free.is_none() {
            self.consumers.push(None);
        }
        let id = ConsumerId(u32::try_from(at).expect("memory ends before so many consumers"));
        let place = self.place_of(name);
        let place = place.expect_err("the caller has looked for the name");
        self.consumers[at] = Some(consumer);
        self.by_name.insert(place, id);
        id
    }

    /// Updates a consumer's seen time.
    pub fn see(&mut self, id: ConsumerId, seen_ms: i64) {
        self.consumer_mut(id).seen_ms = seen_ms;
    }

    /// Records a consumer's active time, which never falls.
    pub(crate) fn note_active(&mut self, id: ConsumerId, active_ms: i64) {
        let consumer = self.consumer_mut(id);
        consumer.active_ms = consumer.active_ms.max(Some(active_ms.max(NEVER_ACTIVE)));
    }

    /// Removes a consumer with its pending entries. Returns the number removed.
    pub fn remove_consumer(&mut self, name: &[u8]) -> Option<usize> {
        let place = self.place_of(name).ok()?;
        let id = self.by_name.remove(place);
        let consumer = self.consumers.get_mut(id.0 as usize)?.take()?;
        for (entry, ()) in consumer.pending.range(StreamId::MIN, StreamId::MAX) {
            self.remove_pending(entry);
        }
        Some(consumer.pending.len())
    }

    fn place_of(&self, name: &[u8]) -> Result<usize, usize> {
        self.by_name
            .binary_search_by(|&id| self.consumer(id).name.as_ref().cmp(name))
    }

    // ---- pending entries -----------------------------------------------------------------------

    /// The pending entries up to an id, the last one first.
    pub(crate) fn pending_back_from(
        &self,
        last: StreamId,
    ) -> impl Iterator<Item = (StreamId, Pending)> {
        let pending = self.pending.range(StreamId::MIN, last).rev();
        pending.map(|(id, entry)| (id, entry.pending))
    }

    /// The pending entries starting at an id.
    pub fn pending_from(
        &self,
        from: StreamId,
    ) -> impl DoubleEndedIterator<Item = (StreamId, Pending)> {
        let pending = self.pending.range(from, StreamId::MAX);
        pending.map(|(id, entry)| (id, entry.pending))
    }

    /// How many entries are pending.
    #[must_use]
    pub fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// The delivery state of a pending entry.
    #[must_use]
    pub fn pending(&self, id: StreamId) -> Option<Pending> {
        self.pending.get(id).map(|entry| entry.pending)
    }

    /// Makes an entry pending, or gives it to another consumer.
    pub fn assign(&mut self, id: StreamId, pending: Pending) {
        let number = self.assignments_count;
        self.assignments_count += 1;
        let assigned = Assigned { pending, number };
        let before = self.pending.insert(id, assigned);
        if let Some(order) = &mut self.claim_order {
            if let Some(before) = before {
                order.remove(before.rank());
            }
            order.insert(assigned.rank(), id);
        }
        if let Some(before) = before.map(|before| before.pending)
            && before.consumer != pending.consumer
        {
            self.consumer_mut(before.consumer).pending.remove(id);
        }
        self.consumer_mut(pending.consumer).pending.insert(id, ());
    }

    /// Acknowledges an entry. Returns whether it was pending.
    pub fn acknowledge(&mut self, id: StreamId) -> bool {
        let Some(pending) = self.remove_pending(id) else {
            return false;
        };
        self.consumer_mut(pending.consumer).pending.remove(id);
        true
    }

    /// Acknowledges ascending ids, and adds those that were pending to `gone`. It skips the others
    /// without a lookup for each.
    pub(crate) fn acknowledge_ascending(&mut self, mut ids: &[StreamId], gone: &mut Vec<StreamId>) {
        while let Some((&id, rest)) = ids.split_first() {
            if self.acknowledge(id) {
                gone.push(id);
                ids = rest;
            } else if let Some(next) = self.next_pending(id) {
                ids = &rest[rest.partition_point(|&id| id < next)..];
            } else {
                break;
            }
        }
    }

    /// The first pending id at or after `from`.
    pub(crate) fn next_pending(&self, from: StreamId) -> Option<StreamId> {
        self.pending_from(from).next().map(|(id, _)| id)
    }

    /// Takes an entry out of all lists but its owner's.
    fn remove_pending(&mut self, id: StreamId) -> Option<Pending> {
        let removed = self.pending.remove(id)?;
        if let Some(order) = &mut self.claim_order {
            order.remove(removed.rank());
        }
        Some(removed.pending)
    }

    /// Makes an entry pending without a consumer, after those that were released before.
    pub(crate) fn release(&mut self, id: StreamId, deliveries: u64) {
        let pending = Pending {
            delivered_ms: 0,
            deliveries,
            consumer: ConsumerId::NOBODY,
        };
        self.assign(id, pending);
    }

    /// How many pending entries are released.
    pub(crate) fn released_count(&self) -> usize {
        self.nobody.as_deref().map_or(0, Consumer::pending_count)
    }

    /// The released entries, in the order of their release.
    pub(crate) fn released(&self) -> Vec<StreamId> {
        let nobody = self.nobody.iter();
        let mut ids: Vec<_> = nobody
            .flat_map(|it| it.pending_from(StreamId::MIN))
            .collect();
        ids.sort_by_cached_key(|&id| self.pending.get(id).map(|entry| entry.number));
        ids
    }

    /// Gives the released entries to the consumer with the empty name, which is the closest that
    /// servers without XNACK can hold. They can still be claimed at once.
    pub(crate) fn adopt_released(&mut self) {
        for id in self.released() {
            let found = self.find_consumer(b"");
            let consumer = found.unwrap_or_else(|| self.add_consumer(b"", 0));
            if let Some(pending) = self.pending(id) {
                self.assign(
                    id,
                    Pending {
                        consumer,
                        ..pending
                    },
                );
            }
        }
    }

    /// Starts to keep the order that [`Self::in_claim_order`] needs.
    pub(crate) fn keep_claim_order(&mut self) {
        if self.claim_order.is_none() {
            let mut order = IdMap::new();
            for (id, entry) in self.pending.range(StreamId::MIN, StreamId::MAX) {
                order.insert(entry.rank(), id);
            }
            self.claim_order = Some(order);
        }
    }

    /// Whether XREADGROUP CLAIM has read the group, so that one may be blocked on it.
    pub(crate) const fn has_claim_order(&self) -> bool {
        self.claim_order.is_some()
    }

    /// The pending entries as XREADGROUP CLAIM takes them, once [`Self::keep_claim_order`] was called.
    pub(crate) fn in_claim_order(&self) -> impl Iterator<Item = (StreamId, Pending)> {
        let order = self.claim_order.iter();
        let ids = order.flat_map(|order| order.range(StreamId::MIN, StreamId::MAX));
        ids.filter_map(|(_, &id)| Some((id, self.pending(id)?)))
    }

    /// The heap size in bytes, roughly.
    pub(super) fn allocated_bytes(&self) -> usize {
        let of_consumer = size_of::<Option<Consumer>>() + size_of::<ConsumerId>();
        let consumers = self.consumers().chain(self.nobody.as_deref());
        let order = self.claim_order.as_ref().map_or(0, IdMap::allocated_bytes);
        let inside: usize = consumers
            .map(|consumer| consumer.name.len() + consumer.pending.allocated_bytes())
            .sum();
        self.pending.allocated_bytes() + self.consumers.len() * of_consumer + inside + order
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        self.pending.unshare();
        self.claim_order.iter_mut().for_each(IdMap::unshare);
        let consumers = self.consumers.iter_mut().flatten();
        for consumer in consumers.chain(self.nobody.as_deref_mut()) {
            consumer.pending.unshare();
        }
    }
}
