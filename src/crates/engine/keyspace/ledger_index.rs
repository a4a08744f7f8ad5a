//! The ledgers of one database, by name and by the times at which they need upkeep. Every node derives it
//! from the heads, whenever one is stored.
//!
//! It may also list a head that was overwritten by another value.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use super::{DatabaseIndex, Keyspace};
use crate::ledger::LEVEL;
use crate::ledger::head::Due;

/// How long a ledger waits after its upkeep was not possible.
const RETRY_MS: i64 = 200;

/// When a ledger's first hold expires, from when the age of its oldest ids counts, and when to convert it.
type Times = [Option<i64>; 3];

#[derive(Debug, Default)]
pub(super) struct LedgerIndex {
    by_name: BTreeMap<Arc<[u8]>, Times>,
    /// One for each of the [`Times`].
    queues: [BTreeSet<(i64, Arc<[u8]>)>; 3],
}

impl LedgerIndex {
    pub(super) fn note(&mut self, name: &[u8], due: Due) {
        self.list(name, times_of(due));
    }

    /// Lists a ledger under these times only.
    fn list(&mut self, name: &[u8], times: Times) {
        let known = self.by_name.get_key_value(name);
        if known.is_some_and(|it| *it.1 == times) {
            return;
        }
        let before = known.map(|it| *it.1).unwrap_or_default();
        let name = known.map_or_else(|| name.into(), |it| Arc::clone(it.0));
        for ((queue, before_ms), due_ms) in self.queues.iter_mut().zip(before).zip(times) {
            if let Some(ms) = before_ms {
                queue.remove(&(ms, Arc::clone(&name)));
            }
            queue.extend(due_ms.map(|ms| (ms, Arc::clone(&name))));
        }
        self.by_name.insert(name, times);
    }

    pub(super) fn forget(&mut self, name: &[u8]) {
        self.list(name, Times::default());
        self.by_name.remove(name);
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (name, times) in other.by_name {
            self.list(&name, times);
        }
    }
}

fn times_of(due: Due) -> Times {
    [due.deadline_ms, due.ids_ms, due.is_old.then_some(0)]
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

    /// The keys after `after` that may be the head of a ledger, in order.
    pub fn ledger_names(
        &self,
        database: DatabaseIndex,
        after: &[u8],
    ) -> impl Iterator<Item = &[u8]> {
        let later = (Bound::Excluded(after), Bound::Unbounded);
        let names = self
            .database(database)
            .ledgers
            .by_name
            .range::<[u8], _>(later);
        names.map(|it| &**it.0)
    }

    /// Whether a hold of a ledger may expire.
    pub fn has_expiring_holds(&self) -> bool {
        self.databases
            .iter()
            .any(|it| !it.ledgers.queues[0].is_empty())
    }

    /// A ledger with a hold that has expired, with ids to forget, or in an old format.
    pub(crate) fn first_due_ledger(&self) -> Option<(DatabaseIndex, &[u8])> {
        let limits = self.ledger_limits();
        let mut databases = (0..self.served_databases_count()).map(DatabaseIndex);
        databases.find_map(|database| {
            let mut queues = self.database(database).ledgers.queues.iter().zip(limits);
            let due =
                queues.find_map(|(queue, limit)| queue.first().filter(|it| Some(it.0) <= limit));
            Some((database, &*due?.1))
        })
    }

    /// Indexes a ledger by its head again, but not as due before [`RETRY_MS`] have passed.
    pub(crate) fn postpone_ledger(&mut self, database: DatabaseIndex, name: &[u8]) {
        let head = self.stored(database, self.key(name));
        let Some(mut times) = head.and_then(|it| Due::of(it.value())).map(times_of) else {
            return self.database_mut(database).ledgers.forget(name);
        };
        for (time, limit) in times.iter_mut().zip(self.ledger_limits()) {
            *time = time.map(|ms| limit.map_or(ms, |it| ms.max(it + RETRY_MS)));
        }
        self.database_mut(database).ledgers.list(name, times);
    }

    /// The latest times that are due now.
    fn ledger_limits(&self) -> Times {
        let forgotten_ms = self.now_ms.saturating_sub(self.options.ledger.id_ms) - 1;
        let converted_ms = (self.format_level >= LEVEL).then_some(self.now_ms);
        [Some(self.now_ms), Some(forgotten_ms), converted_ms]
    }
}
