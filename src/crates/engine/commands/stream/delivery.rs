//! XREADGROUP on one stream. It delivers new entries (with CLAIM, also idle pending entries), or
//! redelivers the consumer's own pending entries. Any read creates the consumer.

use holdfast_formats::rdb::StreamId;
use holdfast_resp::Reply;

use super::effects::{self, Clock, PendingBudget, Place, Position};
use super::reading::write_key;
use super::{counter, ids, write_entry, write_id_and_fields};
use crate::context::WriteContext;
use crate::error::CommandError;
use crate::keyspace::Key;
use crate::values::direction::Direction;
use crate::values::stream::{
    COUNTER_MAX, ConsumerId, Entry, Group as ConsumerGroup, Pending, StreamValue,
};

/// The group, consumer and options of an XREADGROUP.
pub(super) struct Reader<'a> {
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    /// New entries need no acknowledgement.
    pub(super) no_ack: bool,
    /// CLAIM: pending entries that have been idle for this long come first.
    pub(super) claim_idle_ms: Option<i64>,
    /// The limit for each stream.
    pub(super) count_max: usize,
}

/// What MAXCOUNT and MAXSIZE leave for the rest of a reply. Its first entry may be of any size.
pub(super) struct Room {
    count: usize,
    /// The length of the reply buffer at which it is full.
    end_bytes: usize,
    is_used: bool,
}

impl Room {
    pub(super) fn new(count: usize, bytes: usize, reply: &Reply) -> Self {
        Self {
            count,
            end_bytes: reply.len().saturating_add(bytes),
            is_used: false,
        }
    }

    pub(super) fn is_full(&self, reply: &Reply) -> bool {
        self.count == 0 || self.is_used && reply.len() >= self.end_bytes
    }

    /// Writes entries until it is full, and returns their number.
    pub(super) fn fill<T>(
        &mut self,
        reply: &mut Reply,
        mut entries: impl Iterator<Item = T>,
        mut write: impl FnMut(&mut Reply, T),
    ) -> usize {
        let count_before = self.count;
        while !self.is_full(reply)
            && let Some(entry) = entries.next()
        {
            write(reply, entry);
            (self.count, self.is_used) = (self.count - 1, true);
        }
        count_before - self.count
    }
}

/// Where a read starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum From {
    /// After this id.
    Id(StreamId),
    /// `>`: after the last one that the group has delivered.
    New,
}

fn idle_ms(pending: &Pending, now_ms: i64) -> i64 {
    now_ms.saturating_sub(pending.delivered_ms).max(0)
}

/// A pending entry after one more delivery.
fn delivered_again(before: Pending, consumer: ConsumerId, now_ms: i64) -> Pending {
    Pending {
        delivered_ms: now_ms,
        deliveries: before.deliveries.saturating_add(1).min(COUNTER_MAX),
        consumer,
    }
}

impl<'a> Reader<'a> {
    const fn place(&self, key: Key<'a>) -> Place<'a> {
        Place {
            key,
            group: self.group,
        }
    }

    /// Refuses a read that would log too much, before anything has been delivered.
    pub(super) fn check_effects(
        &self,
        context: &mut WriteContext<'_>,
        mut budget: PendingBudget,
        streams: &[(Key<'a>, From)],
    ) -> Result<(), CommandError> {
        let now_ms = context.now_ms();
        for &(key, from) in streams {
            let Some(stream) = context.get_mut::<StreamValue>(key)? else {
                continue;
            };
            let mut spend = |entries: &mut dyn Iterator<Item = StreamId>| {
                budget.spend(self.place(key), self.consumer, entries.take(self.count_max))
            };
            match from {
                From::New => {
                    let claimed = self.claimable(stream, now_ms).into_iter();
                    let new = self.unread(stream).take_while(|_| !self.no_ack);
                    spend(&mut claimed.map(|(id, _)| id).chain(new.map(|entry| entry.id)))?;
                }
                From::Id(after) => spend(&mut self.own(stream, after))?,
            }
        }
        Ok(())
    }

    /// The entries that the group has not delivered yet.
    fn unread<'s>(&self, stream: &'s StreamValue) -> impl Iterator<Item = Entry<'s>> + use<'s> {
        let group = stream.group(self.group);
        let last = stream.last().map(|last| last.id);
        let first = group
            .filter(|it| last > Some(it.last_id))
            .and_then(|it| it.last_id.next());
        let first = first.into_iter();
        first.flat_map(|first| stream.range(first, StreamId::MAX, Direction::Forward))
    }

    /// The consumer's pending entries after an id.
    fn own<'s>(
        &self,
        stream: &'s StreamValue,
        after: StreamId,
    ) -> impl Iterator<Item = StreamId> + use<'s> {
        let group = stream.group(self.group);
        let consumer = group.and_then(|it| Some(it.consumer(it.find_consumer(self.consumer)?)));
        let first = after.next().unwrap_or(StreamId::MAX);
        consumer
            .into_iter()
            .flat_map(move |it| it.pending_from(first))
    }

    /// The pending entries that CLAIM takes now. Those that are gone from the stream stay pending.
    fn claimable(&self, stream: &mut StreamValue, now_ms: i64) -> Vec<(StreamId, Pending)> {
        let Some(idle_ms_min) = self.claim_idle_ms else {
            return Vec::new();
        };
        if let Some(group) = stream.group_mut(self.group) {
            group.keep_claim_order();
        }
        let all = stream
            .group(self.group)
            .into_iter()
            .flat_map(ConsumerGroup::in_claim_order);
        all.take_while(|(_, pending)| idle_ms(pending, now_ms) >= idle_ms_min)
            .filter(|(id, _)| stream.get(*id).is_some())
            .take(self.count_max)
            .collect()
    }

    /// Schedules a blocking read with CLAIM to wake at the earliest time an entry can be claimable.
    pub(super) fn wake_when_claimable(&self, context: &mut WriteContext<'_>, key: Key<'_>) {
        let (Some(idle_ms_min), now_ms) = (self.claim_idle_ms, context.now_ms()) else {
            return;
        };
        let Ok(Some(stream)) = context.get::<StreamValue>(key) else {
            return;
        };
        let all = stream
            .group(self.group)
            .into_iter()
            .flat_map(ConsumerGroup::in_claim_order);
        let oldest = { all }.find(|(id, _)| stream.get(*id).is_some());
        // Future deliveries cannot become claimable sooner than a delivery made now.
        let since_ms = oldest.map_or(now_ms, |(_, pending)| pending.delivered_ms.min(now_ms));
        let (interest, at_ms) = (
            &mut context.keyspace.interest,
            since_ms.saturating_add(idle_ms_min),
        );
        interest.wake_at(context.database, key.bytes, at_ms);
    }

    /// Writes an entry. With CLAIM, adds its idle time and previous delivery count.
    fn write(&self, entry: &Entry<'_>, (idle_ms, deliveries): (i64, u64), reply: &mut Reply) {
        if self.claim_idle_ms.is_none() {
            return write_entry(reply, entry);
        }
        reply.array(4);
        write_id_and_fields(reply, entry);
        reply.integer(idle_ms);
        reply.integer(counter(deliveries));
    }

    /// Delivers claimable entries, then new entries. Returns whether there were any.
    pub(super) fn deliver(
        &self,
        context: &mut WriteContext<'_>,
        key: Key<'a>,
        room: &mut Room,
        reply: &mut Reply,
    ) -> bool {
        let (clock, place) = (Clock::of(context), self.place(key));
        let now_ms = clock.now_ms;
        let Ok(Some(stream)) = context.get_mut::<StreamValue>(key) else {
            return false;
        };
        let mut pending = self.claimable(stream, now_ms);
        let mut unread = self
            .unread(stream)
            .take(self.count_max - pending.len())
            .peekable();
        let found_any = !pending.is_empty() || unread.peek().is_some();
        let mut new = Vec::new();
        if found_any {
            write_key(reply, key);
            reply.array_of(|reply| {
                let claimed = pending
                    .iter()
                    .filter_map(|(id, it)| Some((stream.get(*id)?, it)));
                let claimed_count = room.fill(reply, claimed, |reply, (entry, before)| {
                    self.write(&entry, (idle_ms(before, now_ms), before.deliveries), reply);
                });
                pending.truncate(claimed_count);
                room.fill(reply, &mut unread, |reply, entry| {
                    self.write(&entry, (0, 0), reply);
                    new.push(entry.id);
                });
                pending.len() + new.len()
            });
        }
        drop(unread);
        stream.advance(self.group, &new);
        let Some(group) = stream.group_mut(self.group) else {
            return false;
        };
        let visit = clock.visit(group, self.consumer);
        for (_, entry) in &mut pending {
            *entry = delivered_again(*entry, visit.consumer, now_ms);
        }
        let first_delivery = Pending {
            delivered_ms: now_ms,
            deliveries: 1,
            consumer: visit.consumer,
        };
        pending.extend(
            new.iter()
                .filter(|_| !self.no_ack)
                .map(|&id| (id, first_delivery)),
        );
        for &(id, entry) in &pending {
            group.assign(id, entry);
            visit.note_active(group, now_ms);
        }
        let position = Position::of(group);
        visit.log(context, place, self.consumer, &pending);
        if found_any {
            context.changed_beside(key);
            effects::log_pending(context, place, self.consumer, &pending, position.last_id);
        }
        if !new.is_empty() {
            effects::log_position(context, place, position);
        }
        found_any
    }

    /// Redelivers the consumer's pending entries after an id. The stream appears in the reply even
    /// if there are none.
    pub(super) fn deliver_again(
        &self,
        context: &mut WriteContext<'_>,
        key: Key<'a>,
        after: StreamId,
        room: &mut Room,
        reply: &mut Reply,
    ) -> bool {
        let (clock, place) = (Clock::of(context), self.place(key));
        let Ok(Some(stream)) = context.get_mut::<StreamValue>(key) else {
            return false;
        };
        let (all, mut own) = (self.own(stream, after).take(self.count_max), Vec::new());
        write_key(reply, key);
        reply.array_of(|reply| {
            room.fill(reply, all, |reply, id| {
                if let Some(entry) = stream.get(id) {
                    write_entry(reply, &entry);
                    own.push(id);
                } else {
                    reply.array(2);
                    ids::write(reply, id);
                    reply.null_array();
                }
            })
        });
        let Some(group) = stream.group_mut(self.group) else {
            return true;
        };
        let visit = clock.visit(group, self.consumer);
        let mut pending = Vec::new();
        for id in own {
            if let Some(before) = group.pending(id) {
                let again = delivered_again(before, visit.consumer, clock.now_ms);
                group.assign(id, again);
                pending.push((id, again));
            }
        }
        visit.log(context, place, self.consumer, &pending);
        if !pending.is_empty() {
            context.changed_beside(key);
            effects::log_read_again(context, place, self.consumer, &pending);
        }
        true
    }
}
