//! The ledgers of one database, by name and by the times at which they need upkeep. Every node derives it
//! from the heads, whenever one is stored. It also counts their other keys.
//!
//! It may also list a head that was overwritten by another value.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use holdfast_ledger::{Due, JournalIndex};

use super::counts::SlotCounts;
use super::{Counts, DatabaseIndex, Key, Keyspace, Part};
use crate::hashing::hash_slot;
use crate::ledger::{KEY_PREFIX, due_of, is_volume_list, owner_of};

/// How long a ledger waits after its upkeep was not possible.
const RETRY_MS: i64 = 200;

/// When a ledger's first hold expires, from when the age of its oldest ids counts, when to convert it or to try it
/// again, and the negative size of its journal.
type Times = [Option<i64>; 4];

#[derive(Debug, Default)]
pub(super) struct LedgerIndex {
    by_name: BTreeMap<Arc<[u8]>, Times>,
    /// One for each of the [`Times`].
    queues: [BTreeSet<(i64, Arc<[u8]>)>; 4],
    /// The sum of the sizes in the last queue.
    journal_bytes: u64,
    /// The ledgers that have a key other than a head.
    owners: BTreeMap<Box<[u8]>, Owner>,
    /// The listed heads and those other keys. Most databases never have one.
    key_counts: Option<SlotCounts>,
    /// The keys that list volumes, also those of staged ledgers.
    volume_lists: BTreeSet<Box<[u8]>>,
}

#[derive(Debug, Default)]
struct Owner {
    keys_count: usize,
    /// What a call on this node has found wrong inside one of the keys. It ends with them.
    damage: Option<String>,
    journal_index: OnceCell<JournalIndex>,
}

impl LedgerIndex {
    pub(super) fn note(&mut self, name: &[u8], due: Due) {
        if owner_of(name).is_none() {
            self.list(name, times_of(due));
        }
    }

    /// Counts a new key, if it is of a ledger and not its head.
    #[inline]
    pub(super) fn note_key(&mut self, key: &[u8]) {
        if is_volume_list(key) {
            self.volume_lists.insert(key.into());
        }
        if key.starts_with(KEY_PREFIX)
            && let Some(name) = owner_of(key)
        {
            self.owners.entry(name.into()).or_default().keys_count += 1;
            self.key_counts_mut().increase(hash_slot(key));
        }
    }

    /// Notes that any key was removed.
    pub(super) fn forget_key(&mut self, key: &[u8]) {
        self.volume_lists.remove(key);
        let Some(name) = owner_of(key) else {
            return self.forget(key);
        };
        if let Some(owner) = self.owners.get_mut(name) {
            owner.keys_count -= 1;
            if owner.keys_count == 0 {
                self.owners.remove(name);
            }
            self.key_counts_mut().decrease(hash_slot(key));
        }
    }

    pub(super) const fn key_counts(&self) -> Option<&SlotCounts> {
        self.key_counts.as_ref()
    }

    fn key_counts_mut(&mut self) -> &mut SlotCounts {
        self.key_counts.get_or_insert_default()
    }

    #[inline]
    pub(super) fn has_keys_in(&self, slot: u16) -> bool {
        self.key_counts().is_some_and(|it| it.of(slot) > 0)
    }

    /// Lists a ledger under these times only.
    fn list(&mut self, name: &[u8], times: Times) {
        let known = self.by_name.get_key_value(name);
        if known.is_some_and(|it| *it.1 == times) {
            return;
        }
        let before = known.map(|it| *it.1).unwrap_or_default();
        let size_of = |times: Times| times[3].map_or(0, i64::unsigned_abs);
        let others_bytes = self.journal_bytes.wrapping_sub(size_of(before));
        self.journal_bytes = others_bytes.wrapping_add(size_of(times));
        let name = known.map_or_else(|| name.into(), |it| Arc::clone(it.0));
        for ((queue, before_ms), due_ms) in self.queues.iter_mut().zip(before).zip(times) {
            if let Some(ms) = before_ms {
                queue.remove(&(ms, Arc::clone(&name)));
            }
            queue.extend(due_ms.map(|ms| (ms, Arc::clone(&name))));
        }
        if self.by_name.insert(Arc::clone(&name), times).is_none() {
            self.key_counts_mut().increase(hash_slot(&name));
        }
    }

    fn forget(&mut self, name: &[u8]) {
        if self.by_name.contains_key(name) {
            self.list(name, Times::default());
            self.by_name.remove(name);
            self.key_counts_mut().decrease(hash_slot(name));
        }
    }

    /// Adds the index of other keys.
    pub(super) fn merge(&mut self, mut other: Self) {
        self.by_name.append(&mut other.by_name);
        self.journal_bytes = self.journal_bytes.wrapping_add(other.journal_bytes);
        self.volume_lists.append(&mut other.volume_lists);
        for (own, theirs) in self.queues.iter_mut().zip(&mut other.queues) {
            own.append(theirs);
        }
        for (name, owner) in other.owners {
            self.owners.entry(name).or_default().keys_count += owner.keys_count;
        }
        if let Some(counts) = &other.key_counts {
            self.key_counts_mut().add(counts);
        }
    }
}

#[inline]
fn times_of(due: Due) -> Times {
    // Only the first four bits of the size count, so that most calls leave the queues alone.
    let shift = (due.journal_bytes | 8).ilog2() - 3;
    let size = 0_i64.saturating_sub_unsigned(due.journal_bytes >> shift << shift);
    [
        due.deadline_ms,
        due.ids_ms,
        due.is_old.then_some(0),
        Some(size),
    ]
}

impl Keyspace {
    /// Whether a key of a database may be the head of a ledger.
    #[inline]
    pub fn may_have_ledgers(&self, database: DatabaseIndex) -> bool {
        let database = self.databases.get(database.0 as usize);
        database.is_some_and(|it| !it.ledgers.by_name.is_empty())
    }

    pub(crate) fn is_listed_as_ledger(&self, database: DatabaseIndex, key: &[u8]) -> bool {
        let database = self.databases.get(database.0 as usize);
        database.is_some_and(|it| it.ledgers.by_name.contains_key(key))
    }

    /// Replaces a head in place, if the index lists the new one as it does the old. Returns whether it did.
    #[inline]
    pub(crate) fn overwrite_head(
        &mut self,
        database: DatabaseIndex,
        key: Key<'_>,
        head: &[u8],
    ) -> bool {
        let overwrite = |old: &mut Vec<u8>| {
            let is_listed_alike = Due::of(old).map(times_of) == Due::of(head).map(times_of);
            is_listed_alike.then(|| head.clone_into(old))
        };
        let entry = self.read_mut(database, key, Counts::AsWriter, Part::All);
        entry.and_then(|it| it.edit_string(overwrite)?).is_some()
    }

    /// The names after `after` for which a key other than a head exists, in order.
    pub fn ledger_names(
        &self,
        database: DatabaseIndex,
        after: &[u8],
    ) -> impl Iterator<Item = &[u8]> {
        let later = (Bound::Excluded(after), Bound::Unbounded);
        let names = self
            .database(database)
            .ledgers
            .owners
            .range::<[u8], _>(later);
        names.map(|it| &**it.0)
    }

    /// Remembers on this node what a call has found wrong with a ledger, until its keys are removed.
    pub fn note_ledger_damage(&mut self, database: DatabaseIndex, name: &[u8], problem: &str) {
        if let Some(owner) = self.database_mut(database).ledgers.owners.get_mut(name) {
            owner.damage = Some(problem.to_owned());
        }
    }

    pub(crate) fn noted_ledger_damage(&self, database: DatabaseIndex, name: &[u8]) -> Option<&str> {
        let owner = self.database(database).ledgers.owners.get(name)?;
        owner.damage.as_deref()
    }

    /// It lasts as long as the ledger's keys.
    pub(crate) fn journal_index(&self, database: DatabaseIndex, name: &[u8]) -> JournalIndex {
        let owner = self.database(database).ledgers.owners.get(name);
        owner.map_or_default(|it| it.journal_index.get_or_init(JournalIndex::default).clone())
    }

    /// The keys that may list volumes, in any database.
    pub fn volume_lists(&self) -> impl Iterator<Item = (DatabaseIndex, &[u8])> {
        let databases = (0..).map(DatabaseIndex).zip(&self.databases);
        databases.flat_map(|(index, it)| {
            it.ledgers
                .volume_lists
                .iter()
                .map(move |key| (index, &**key))
        })
    }

    /// Whether a hold of a ledger may expire.
    pub fn has_expiring_holds(&self) -> bool {
        self.databases
            .iter()
            .any(|it| !it.ledgers.queues[0].is_empty())
    }

    /// A ledger with a hold that has expired, with ids to forget, in an old format, or with a full journal.
    pub(crate) fn first_due_ledger(&self) -> Option<(DatabaseIndex, &[u8])> {
        let limits = self.ledger_limits();
        let mut databases = (0..self.served_databases_count()).map(DatabaseIndex);
        databases.find_map(|database| {
            let mut queues = self.database(database).ledgers.queues.iter().zip(limits);
            let due = queues.find_map(|(queue, limit)| queue.first().filter(|it| it.0 <= limit));
            Some((database, &*due?.1))
        })
    }

    /// About what all journals take in memory, except for those that are postponed.
    pub fn journal_bytes(&self) -> u64 {
        let sizes = self.databases.iter().map(|it| it.ledgers.journal_bytes);
        sizes.fold(0, u64::saturating_add)
    }

    /// The largest of those: a little less than its size, and its ledger.
    pub(crate) fn largest_journal(&self) -> Option<(u64, DatabaseIndex, &[u8])> {
        let largest_in = |database| {
            let (size, name) = self.database(database).ledgers.queues[3].first()?;
            Some((size.unsigned_abs(), database, &**name))
        };
        let databases = (0..self.served_databases_count()).map(DatabaseIndex);
        databases.filter_map(largest_in).max_by_key(|it| it.0)
    }

    /// Indexes a ledger by its head again, but not as due before [`RETRY_MS`] have passed. Until then, a journal of
    /// `full_bytes` or more is left out.
    pub(crate) fn postpone_ledger(
        &mut self,
        database: DatabaseIndex,
        name: &[u8],
        full_bytes: u64,
    ) {
        let head = self.stored(database, self.key(name));
        let Some(mut times) = head.and_then(|it| due_of(it.value())).map(times_of) else {
            return self.database_mut(database).ledgers.forget(name);
        };
        let limits = self.ledger_limits();
        if times[3]
            .take_if(|size| size.unsigned_abs() >= full_bytes)
            .is_some()
        {
            times[2] = Some(0);
        }
        for (time, limit) in times[..3].iter_mut().zip(limits) {
            *time = time.map(|ms| ms.max(limit + RETRY_MS));
        }
        self.database_mut(database).ledgers.list(name, times);
    }

    /// The latest times that are due now.
    const fn ledger_limits(&self) -> [i64; 4] {
        let forgotten_ms = self.now_ms.saturating_sub(self.options.ledger.id_ms) - 1;
        let size = -self.options.ledger.journal_bytes.cast_signed();
        [self.now_ms, forgotten_ms, self.now_ms, size]
    }
}
