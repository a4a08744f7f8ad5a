//! What a stream has beyond the layout of Redis 7.0: entries that XNACK has released, and idempotent
//! producers.
//!
//! The released entries of a group belong to its last consumer, which has the empty name and was seen at
//! [`NEVER_SEEN`]. Their `delivered_ms` is their place in the order of release. Forms that lack them get
//! [`Group::as_stock`] instead.

use std::borrow::Cow;

use holdfast_engine::saved::StreamState;
use holdfast_formats::rdb::{ReleasedEntry, StreamId};

use super::value::{Consumer, Group, Pending, Stream};

const NEVER_SEEN: i64 = i64::MIN;

impl Stream {
    /// Whether it has state that only Redis 8.8 and Holdfast can hold.
    pub(crate) fn has_newest_state(&self) -> bool {
        self.producers.is_some() || self.has_released()
    }

    pub(crate) fn has_released(&self) -> bool {
        self.groups.iter().any(|group| group.nobody().is_some())
    }

    /// Applies the state that precedes a stream in a snapshot. `None` if it does not match. Active
    /// times are ignored, like access times in a replay, so that they alone never make a conversion
    /// lossy.
    pub(super) fn complete(&mut self, state: StreamState) -> Option<()> {
        let default = holdfast_formats::rdb::ProducerState::default().to_bytes();
        self.producers = state.producers.filter(|bytes| *bytes != default);
        for state in state.groups {
            let group = self.groups.iter_mut().find(|it| it.name == state.name)?;
            group.release(&state.released, state.has_placeholder)?;
        }
        Some(())
    }

    /// Clears the active times of all consumers.
    pub(crate) fn forget_active_times(&mut self) {
        for consumer in self.groups.iter_mut().flat_map(|it| &mut it.consumers) {
            consumer.active_ms = None;
        }
    }
}

impl Group {
    /// The index of the sentinel consumer that owns the released entries, if there are any.
    pub(crate) fn nobody(&self) -> Option<usize> {
        let last = self.consumers.len().checked_sub(1)?;
        (self.consumers[last].seen_ms == NEVER_SEEN).then_some(last)
    }

    /// The released entries, in the order of their release.
    pub(crate) fn released(&self) -> Vec<StreamId> {
        let nobody = self.nobody();
        let released = self.pending.iter().filter(|it| Some(it.consumer) == nobody);
        let mut released: Vec<&Pending> = released.collect();
        released.sort_by_key(|one| one.delivered_ms);
        released.iter().map(|one| one.id).collect()
    }

    /// Adds released entries after all consumers. The caller sorts the pending entries afterwards.
    pub(super) fn add_released(&mut self, entries: &[ReleasedEntry]) {
        let consumer = self.consumers.len();
        self.consumers.push(Consumer {
            name: Vec::new(),
            seen_ms: NEVER_SEEN,
            active_ms: None,
        });
        self.pending
            .extend(entries.iter().zip(0..).map(|(entry, place)| Pending {
                id: entry.id,
                delivered_ms: place,
                deliveries: entry.deliveries,
                consumer,
            }));
    }

    /// The inverse of [`Self::as_stock`]; `None` if the ids are not pending. With
    /// `has_placeholder`, the consumer with the empty name is removed, and must own no other
    /// entries.
    pub(super) fn release(&mut self, ids: &[StreamId], has_placeholder: bool) -> Option<()> {
        const TAKEN: usize = usize::MAX;
        if ids.is_empty() {
            return Some(());
        }
        let mut entries = Vec::new();
        for &id in ids {
            let at = self.pending.binary_search_by_key(&id, |one| one.id).ok()?;
            let one = self
                .pending
                .get_mut(at)
                .filter(|one| one.consumer != TAKEN)?;
            one.consumer = TAKEN;
            let deliveries = one.deliveries;
            entries.push(ReleasedEntry { id, deliveries });
        }
        self.pending.retain(|one| one.consumer != TAKEN);
        if has_placeholder {
            let gone = self.consumers.iter().position(|it| it.name.is_empty())?;
            self.consumers.remove(gone);
            for one in &mut self.pending {
                if one.consumer == gone {
                    return None;
                }
                one.consumer -= usize::from(one.consumer > gone);
            }
        }
        self.add_released(&entries);
        self.pending.sort_by_key(|one| one.id);
        Some(())
    }

    /// The group as servers without XNACK hold it: the consumer with the empty name owns the released
    /// entries, and they can be claimed at once.
    pub(crate) fn as_stock(&self) -> Cow<'_, Self> {
        let Some(nobody) = self.nobody() else {
            return Cow::Borrowed(self);
        };
        let mut group = self.clone();
        let unnamed = group.consumers.iter().position(|it| it.name.is_empty());
        let owner = unnamed.unwrap_or(nobody);
        group.consumers[nobody].seen_ms = 0;
        group
            .consumers
            .truncate(nobody + usize::from(owner == nobody));
        for one in group.pending.iter_mut().filter(|it| it.consumer == nobody) {
            (one.consumer, one.delivered_ms) = (owner, 0);
        }
        Cow::Owned(group)
    }
}
