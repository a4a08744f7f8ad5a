//! Keeps the search indexes equal to the keys. Every change notes its key, whether it comes from a
//! command, replay, a rollback, expiry or eviction. The noted keys are indexed at the end of each
//! command, and before each search. See "Search indexes" in `docs/internals/invariants.md`.

use smallvec::SmallVec;

use super::budget::Budget;
use super::database::place_of;
use super::{DatabaseIndex, Discarded, Entry, Key, KeyHash, Keyspace, Mode, Part};
use crate::effects::Effects;
use crate::search::{Build, DATABASE, Definition, IndexStatus, Maintained};

/// How many noted keys keep their room between commands.
const NOTED_KEPT_MAX: usize = 64;
/// A step ends early if its documents have more than this size on average. Indexing 64 KiB of text
/// takes about 6 ms.
const BYTES_PER_DOCUMENT: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Indexes {
    /// Ordered by name.
    all: Vec<Maintained>,
    noted: Vec<Noted>,
}

/// A key that may have changed since it was indexed.
#[derive(Debug)]
struct Noted {
    name: SmallVec<u8, 64>,
    place: KeyHash,
    is_ttl_only: bool,
}

const fn budget_for(count: usize) -> Budget {
    Budget {
        count,
        bytes: count.saturating_mul(BYTES_PER_DOCUMENT),
    }
}

impl Indexes {
    fn position(&self, name: &[u8]) -> Result<usize, usize> {
        self.all
            .binary_search_by(|it| it.definition.name().cmp(name))
    }
}

impl Keyspace {
    /// Whether any search index exists.
    #[inline]
    pub fn has_indexes(&self) -> bool {
        !self.indexes.all.is_empty()
    }

    /// The definitions of the search indexes, ordered by name, without those whose build has failed.
    pub fn index_definitions(&self) -> impl ExactSizeIterator<Item = &Definition> {
        let usable = self.indexes().filter(|it| !it.build.has_failed());
        Vec::from_iter(usable.map(|it| &it.definition)).into_iter()
    }

    pub(crate) fn indexes(&self) -> impl ExactSizeIterator<Item = &Maintained> {
        self.indexes.all.iter()
    }

    pub(crate) fn indexes_mut(&mut self) -> impl Iterator<Item = &mut Maintained> {
        self.indexes.all.iter_mut()
    }

    /// The state of each search index, ordered by name.
    pub fn index_statuses(&self) -> impl Iterator<Item = IndexStatus<'_>> {
        self.indexes.all.iter().map(Maintained::status)
    }

    /// The names of the indexes that [`Self::build_index`] has yet to complete.
    pub fn unbuilt_indexes(&self) -> impl Iterator<Item = &[u8]> {
        let unbuilt = self
            .indexes
            .all
            .iter()
            .filter(|it| it.build_position.is_some());
        unbuilt.map(|it| it.definition.name())
    }

    /// Whether an index is unbuilt that came with a snapshot, or was marked as recovered.
    pub fn is_recovering_indexes(&self) -> bool {
        let mut all = self.indexes.all.iter();
        all.any(|it| it.is_recovered && it.build_position.is_some())
    }

    /// Marks the present indexes as recovered, unlike a new one that all nodes build at once.
    pub fn mark_indexes_recovered(&mut self) {
        for index in &mut self.indexes.all {
            index.is_recovered = true;
        }
    }

    pub(crate) fn index(&self, name: &[u8]) -> Option<&Maintained> {
        Some(&self.indexes.all[self.indexes.position(name).ok()?])
    }

    /// Makes the current reply depend on the definitions, and on every change of an indexed key.
    pub(crate) fn observe_indexes(&mut self) {
        self.update_indexes();
        self.observed.depend_on(self.dirty.need_of_indexes());
    }

    // ---- definitions ---------------------------------------------------------------------------

    /// Adds an empty index, in place of any with the same name. It logs nothing.
    pub fn create_index(&mut self, definition: Definition) {
        self.drop_index(definition.name());
        let (Ok(at) | Err(at)) = self.indexes.position(definition.name());
        self.indexes.all.insert(at, Maintained::new(definition));
    }

    pub(crate) fn drop_index(&mut self, name: &[u8]) {
        if let Ok(at) = self.indexes.position(name) {
            self.discarded
                .push(Discarded::index(self.indexes.all.remove(at)));
        }
        self.note_index_change();
    }

    /// Applies the leader's decision on an index. It logs nothing.
    pub(crate) fn set_index_build(&mut self, name: &[u8], build: Build) {
        if let Build::Failed(definition) = &build {
            self.create_index(definition.clone());
        }
        if let Ok(at) = self.indexes.position(name) {
            let index = &mut self.indexes.all[at];
            index.build_position = index.build_position.filter(|_| !build.has_failed());
            index.build = build;
        }
        self.note_index_change();
    }

    fn note_index_change(&mut self) {
        self.changes_count += 1;
        if self.mode == Mode::Execute {
            self.dirty.mark_indexes();
        }
    }

    pub(super) fn replace_indexes(&mut self, indexes: Indexes) {
        let old = std::mem::replace(&mut self.indexes, indexes);
        self.mark_indexes_recovered();
        self.discarded
            .extend(old.all.into_iter().map(Discarded::index));
    }

    /// Whether flushing a database would remove anything.
    pub(crate) fn has_contents(&self, database: DatabaseIndex) -> bool {
        self.len(database) > 0 || database == DATABASE && self.has_indexes()
    }

    // ---- contents ------------------------------------------------------------------------------

    /// Notes a key that is about to change.
    pub(super) fn note_for_indexes(
        &mut self,
        database: DatabaseIndex,
        key: Key<'_>,
        part: &Part<'_, '_>,
    ) {
        let Indexes { all, noted } = &mut self.indexes;
        if database != DATABASE || !all.iter().any(|it| it.follows(key.bytes)) {
            return;
        }
        let is_ttl_only = matches!(part, Part::Ttl);
        match noted.last_mut() {
            Some(last) if last.name[..] == *key.bytes => last.is_ttl_only &= is_ttl_only,
            _ => noted.push(Noted {
                name: SmallVec::from(key.bytes),
                place: key.place,
                is_ttl_only,
            }),
        }
    }

    /// Indexes the noted keys. Their changes must be complete, and marked as dirty.
    #[inline]
    pub fn update_indexes(&mut self) {
        if !self.indexes.noted.is_empty() {
            self.index_noted_keys();
        }
    }

    #[cold]
    fn index_noted_keys(&mut self) {
        let Indexes { all, noted } = &mut self.indexes;
        for Noted {
            name,
            place,
            is_ttl_only,
        } in noted.drain(..)
        {
            let key = Key {
                bytes: &name,
                place,
            };
            let entry = self.databases[DATABASE.0 as usize].find(key);
            for index in all.iter_mut().filter(|it| it.follows(&name)) {
                match is_ttl_only {
                    true => index.update_ttl(key, entry),
                    false => index.update(key, entry),
                }
            }
            self.dirty
                .raise_indexes_to(self.dirty.need(DATABASE, place.hash));
        }
        noted.shrink_to(NOTED_KEPT_MAX);
    }

    /// Continues the build of an index with about `count` keys, or fewer if they are large.
    pub fn build_index(&mut self, name: &[u8], count: usize) {
        // An index copies its values, so their size stands in for a measurement.
        self.continue_build(name, count, |index| index.read_bytes.cast_signed());
    }

    /// Like [`Self::build_index`], and measures the index with `allocated`, the bytes of this thread.
    pub fn build_index_measured(&mut self, name: &[u8], count: usize, allocated: fn() -> isize) {
        self.continue_build(name, count, |_| allocated());
    }

    fn continue_build(&mut self, name: &[u8], count: usize, meter: impl Fn(&Maintained) -> isize) {
        let Ok(at) = self.indexes.position(name) else {
            return;
        };
        let index = &mut self.indexes.all[at];
        let Some(from) = index.build_position else {
            return;
        };
        let database = &self.databases[DATABASE.0 as usize];
        let bytes_before = meter(index);
        index.build_position = database.scan_within(from, &mut budget_for(count), &mut |entry| {
            let bytes = entry.key();
            if !index.definition.covers(bytes) {
                return 0;
            }
            let place = place_of(self.seed, bytes);
            index.update(Key { bytes, place }, Some(entry));
            let entry_bytes = entry.budget_bytes();
            index.visited_bytes += entry_bytes;
            entry_bytes
        });
        let added_bytes = meter(index).wrapping_sub(bytes_before);
        index.growth.record(index.visited_bytes, added_bytes);
        // The scan may have seen uncommitted changes that were never noted.
        self.dirty.raise_indexes_to(self.dirty.need_of_all());
    }

    // ---- expiry --------------------------------------------------------------------------------

    fn may_log_expiry(&self) -> bool {
        !self.hides_only && self.has_room_for_expiry()
    }

    /// The keys that [`Self::expire_indexed`] has to handle before this index can be searched.
    pub fn overdue_in_index(&self, name: &[u8]) -> impl Iterator<Item = &[u8]> {
        self.index(name).into_iter().flat_map(|it| {
            let hidden = it.hidden.iter().take_while(|_| self.may_log_expiry());
            it.index
                .overdue(self.expiry_ms())
                .chain(hidden.map(|key| &**key))
        })
    }

    /// Whether one call of [`Self::expire_indexed`] would leave overdue keys.
    pub fn has_expiry_backlog(&self, name: &[u8], count_max: usize) -> bool {
        let count = self.overdue_in_step(name, count_max);
        self.overdue_in_index(name).nth(count).is_some()
    }

    fn overdue_in_step(&self, name: &[u8], count_max: usize) -> usize {
        let mut budget = budget_for(count_max);
        for key in self.overdue_in_index(name) {
            if budget.is_spent() {
                break;
            }
            budget.spend(
                1,
                self.stored(DATABASE, self.key(key))
                    .map_or(0, Entry::budget_bytes),
            );
        }
        count_max - budget.count
    }

    /// Removes the expired parts of up to `count_max` keys of an index, or fewer if they are large,
    /// and logs that. A node that only hides them takes them out of the index instead.
    pub fn expire_indexed(&mut self, effects: &mut Effects, name: &[u8], count_max: usize) {
        self.update_indexes();
        let Ok(at) = self.indexes.position(name) else {
            return;
        };
        let overdue: Vec<Box<[u8]>> = self
            .overdue_in_index(name)
            .take(self.overdue_in_step(name, count_max))
            .map(Box::from)
            .collect();
        for bytes in &overdue {
            let key = self.key(bytes);
            if !self.may_log_expiry() {
                let entry = self.databases[DATABASE.0 as usize].find(key);
                self.indexes.all[at].hide_expired(key, entry, self.now_ms);
            } else {
                self.note_for_indexes(DATABASE, key, &Part::All);
                self.expire_if_due(effects, DATABASE, key);
            }
        }
        self.update_indexes();
    }
}
