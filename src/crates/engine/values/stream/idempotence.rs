//! `Idempotence`: the ids by which a stream recognizes a producer's repeated XADD.
//!
//! An idempotent id expires `duration_seconds` after the time in its entry's id, but not before the
//! ids that its producer recorded earlier. Readers pass over expired ids. Only [`Idempotence::expire`]
//! removes them, with a time that the leader has logged, so all nodes hold the same ones.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use holdfast_formats::rdb::{ProducerState, StreamId};

/// The approximate overhead of an id and of a producer, excluding their names.
const BYTES_PER_ID: usize = 112;
const BYTES_PER_PRODUCER: usize = 640;

type Name = Arc<[u8]>;

/// The limits on the age and number of idempotent ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// `IDMP-DURATION`.
    pub duration_seconds: u64,
    /// `IDMP-MAXSIZE`: the limit for each producer.
    pub ids_max: u64,
}

impl Default for Window {
    /// The default that RDB files and effects assume. It is part of their formats.
    fn default() -> Self {
        let state = ProducerState::default();
        Self {
            duration_seconds: state.duration_seconds,
            ids_max: state.ids_max,
        }
    }
}

/// The idempotent ids of one stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Idempotence {
    window: Window,
    /// Copy-on-write. Every producer has at least one id.
    producers: BTreeMap<Name, Arc<Producer>>,
    /// The producers by the time of their oldest id.
    by_age: BTreeSet<(u64, Name)>,
    ids_count: usize,
    bytes: usize,
    pub(crate) added_count: u64,
    pub(crate) duplicates_count: u64,
}

#[derive(Clone, Debug, Default)]
struct Producer {
    /// Oldest first.
    order: VecDeque<(Name, StreamId)>,
    ids: BTreeMap<Name, StreamId>,
    bytes: usize,
}

impl Idempotence {
    pub(crate) const fn window(&self) -> Window {
        self.window
    }

    /// Sets the window. A change discards all ids.
    pub(crate) fn set_window(&mut self, window: Window) {
        if window != self.window {
            *self = Self {
                window,
                added_count: self.added_count,
                duplicates_count: self.duplicates_count,
                ..Self::default()
            };
        }
    }

    /// Whether a stream without this state would be the same.
    pub(crate) fn is_default(&self) -> bool {
        self.window == Window::default()
            && (self.ids_count, self.added_count, self.duplicates_count) == (0, 0, 0)
    }

    /// The newest entry time whose ids have expired by `now_ms`, if any id has.
    pub(crate) fn expired_through_ms(&self, now_ms: i64) -> Option<u64> {
        let now_ms = u64::try_from(now_ms).ok()?;
        let through_ms = now_ms.checked_sub(self.window.duration_seconds * 1000)?;
        let (oldest_ms, _) = self.by_age.first()?;
        (*oldest_ms <= through_ms).then_some(through_ms)
    }

    /// The entry that an idempotent id has added, even if that id has expired.
    pub(crate) fn stored(&self, producer: &[u8], id: &[u8]) -> Option<StreamId> {
        self.producers.get(producer)?.ids.get(id).copied()
    }

    /// The entry that an unexpired idempotent id has added.
    pub(crate) fn find(&self, producer: &[u8], id: &[u8], now_ms: i64) -> Option<StreamId> {
        let entry = self.stored(producer, id)?;
        let Some(through_ms) = self.expired_through_ms(now_ms).filter(|ms| entry.ms <= *ms) else {
            return Some(entry);
        };
        let mut expired = self.producers.get(producer)?.expired(through_ms);
        expired.all(|other| other != id).then_some(entry)
    }

    /// How many producers have unexpired ids, and how many those are.
    pub(crate) fn tracked(&self, now_ms: i64) -> (usize, usize) {
        let (mut producers_count, mut ids_count) = (self.producers.len(), self.ids_count);
        if let Some(through_ms) = self.expired_through_ms(now_ms) {
            let due = self.by_age.iter().take_while(|(ms, _)| *ms <= through_ms);
            for producer in due.filter_map(|(_, name)| self.producers.get(name)) {
                let expired_count = producer.expired(through_ms).count();
                ids_count -= expired_count;
                producers_count -= usize::from(expired_count == producer.order.len());
            }
        }
        (producers_count, ids_count)
    }

    /// Records an id as the producer's newest, and drops its oldest if over the limit.
    pub(crate) fn record(&mut self, producer: &[u8], id: &[u8], entry: StreamId) {
        let ids_max = self.window.ids_max;
        self.edit(producer, |producer| {
            producer.remove(id);
            producer.push(id, entry);
            if producer.order.len() as u64 > ids_max {
                producer.remove_at(0);
            }
        });
        self.added_count = self.added_count.saturating_add(1);
    }

    /// Removes one id.
    pub(crate) fn forget(&mut self, producer: &[u8], id: &[u8]) {
        self.edit(producer, |producer| producer.remove(id));
    }

    /// Removes the ids that have expired with the entry time `through_ms`.
    pub(crate) fn expire(&mut self, through_ms: u64) {
        while let Some((_, name)) = self.by_age.first().filter(|(ms, _)| *ms <= through_ms) {
            self.edit(&Arc::clone(name), |producer| {
                while producer.oldest_ms().is_some_and(|ms| ms <= through_ms) {
                    producer.remove_at(0);
                }
            });
        }
    }

    /// Changes a producer, which exists only while it has ids, and updates the index and the totals.
    fn edit(&mut self, name: &[u8], change: impl FnOnce(&mut Producer)) {
        let found = self.producers.remove_entry(name);
        let (name, mut producer) = found.unwrap_or_else(|| (name.into(), Arc::default()));
        if let Some(oldest_ms) = producer.oldest_ms() {
            self.by_age.remove(&(oldest_ms, Arc::clone(&name)));
            self.ids_count -= producer.order.len();
            self.bytes -= BYTES_PER_PRODUCER + name.len() + producer.bytes;
        }
        change(Arc::make_mut(&mut producer));
        if let Some(oldest_ms) = producer.oldest_ms() {
            self.by_age.insert((oldest_ms, Arc::clone(&name)));
            self.ids_count += producer.order.len();
            self.bytes += BYTES_PER_PRODUCER + name.len() + producer.bytes;
            self.producers.insert(name, producer);
        }
    }

    /// How many ids are stored, expired ones included.
    pub(crate) const fn ids_count(&self) -> usize {
        self.ids_count
    }

    pub(super) const fn allocated_bytes(&self) -> usize {
        size_of::<Self>() + self.bytes
    }

    /// The producers by name, each with its ids and their entries, oldest first.
    pub(crate) fn producers(
        &self,
    ) -> impl Iterator<Item = (&[u8], impl Iterator<Item = (&[u8], StreamId)>)> {
        let producers = self.producers.iter();
        producers.map(|(name, it)| (&**name, it.order.iter().map(|(id, entry)| (&**id, *entry))))
    }

    /// Converts to the stored form.
    pub(crate) fn to_state(&self) -> ProducerState {
        let producers = self.producers().map(|(name, ids)| {
            let ids = ids.map(|(id, entry)| (id.to_vec(), entry));
            (name.to_vec(), ids.collect())
        });
        ProducerState {
            duration_seconds: self.window.duration_seconds,
            ids_max: self.window.ids_max,
            producers: producers.collect(),
            added_count: self.added_count,
            duplicates_count: self.duplicates_count,
        }
    }

    /// Decodes the stored form. `None` if commands could not have produced it.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let state = ProducerState::parse(bytes).filter(ProducerState::has_valid_settings)?;
        let mut loaded = Self::default();
        loaded.set_window(Window {
            duration_seconds: state.duration_seconds,
            ids_max: state.ids_max,
        });
        for (producer, ids) in &state.producers {
            for (id, entry) in ids {
                if loaded.stored(producer, id).is_some() {
                    return None;
                }
                loaded.record(producer, id, *entry);
            }
        }
        loaded.added_count = state.added_count;
        loaded.duplicates_count = state.duplicates_count;
        Some(loaded)
    }

    /// Copies the parts that it shares with a clone.
    pub(super) fn unshare(&mut self) {
        self.by_age.clear();
        for (name, mut producer) in std::mem::take(&mut self.producers) {
            let name = Name::from(&*name);
            Arc::make_mut(&mut producer).unshare();
            if let Some(oldest_ms) = producer.oldest_ms() {
                self.by_age.insert((oldest_ms, Arc::clone(&name)));
            }
            self.producers.insert(name, producer);
        }
    }
}

impl Producer {
    fn oldest_ms(&self) -> Option<u64> {
        self.order.front().map(|(_, entry)| entry.ms)
    }

    fn expired(&self, through_ms: u64) -> impl Iterator<Item = &[u8]> {
        let due = self.order.iter();
        due.take_while(move |(_, entry)| entry.ms <= through_ms)
            .map(|(id, _)| &**id)
    }

    fn push(&mut self, id: &[u8], entry: StreamId) {
        let id = Name::from(id);
        self.bytes += BYTES_PER_ID + id.len();
        self.ids.insert(Arc::clone(&id), entry);
        self.order.push_back((id, entry));
    }

    fn remove(&mut self, id: &[u8]) {
        if self.ids.contains_key(id)
            && let Some(at) = self.order.iter().position(|(other, _)| **other == *id)
        {
            self.remove_at(at);
        }
    }

    fn remove_at(&mut self, at: usize) {
        if let Some((id, _)) = self.order.remove(at) {
            self.bytes -= BYTES_PER_ID + id.len();
            self.ids.remove(&id);
        }
    }

    fn unshare(&mut self) {
        for (id, _) in &mut self.order {
            *id = Name::from(&**id);
            if let Some(entry) = self.ids.remove(&**id) {
                self.ids.insert(Arc::clone(id), entry);
            }
        }
    }
}
