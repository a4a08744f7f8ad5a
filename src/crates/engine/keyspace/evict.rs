//! Eviction under memory pressure. Every eviction is logged as a DEL. Before a command that may
//! allocate, the server calls [`Keyspace::evict_one`] until enough memory is free.
//!
//! As Redis documents, LRU, LRM and LFU sample a few random keys each time and keep the best candidates
//! in a small pool. This approximates the exact order at the cost of a few lookups. `volatile-ttl`
//! needs no sampling, because the expiry index is already sorted.
//!
//! No policy evicts a ONCE record, because a retry would then run its command again. Nor is the
//! stream of a change rule evicted, a key of a ledger, or a blessed key.

use super::counts::SlotCounts;
use super::{DatabaseIndex, Entry, EvictionPolicy, Keyspace};
use crate::changes::Op;
use crate::effects::Effects;
use crate::ledger::owner_of;
use crate::notify::NotifyClasses;

/// The capacity of the eviction pool.
const POOL_MAX: usize = 16;
/// The maximum number of sampling rounds for one eviction.
const ROUNDS_MAX: usize = 16;
/// After sampling this many ONCE records in a row, a key is picked from an index instead.
const RECORDS_DRAWN_MAX: usize = 16;
/// How many random keys of a database show the size of its evictable ones.
const MEASURED_COUNT: usize = 256;
/// About what a key takes in the tables of its database.
const TABLE_BYTES: usize = 32;

/// An eviction candidate. The highest `rank` is evicted first.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Candidate {
    rank: u64,
    database: DatabaseIndex,
    key: Box<[u8]>,
}

/// The best candidates sampled so far, in ascending order of rank.
#[derive(Debug, Default)]
pub(super) struct EvictionPool {
    candidates: Vec<Candidate>,
    /// The policy that the ranks were made for.
    policy: EvictionPolicy,
    /// The round-robin cursor of the random policies.
    next_database: u32,
}

impl EvictionPool {
    /// Keeps a candidate if it is better than the worst, or if there is room.
    fn offer(&mut self, rank: u64, database: DatabaseIndex, key: &[u8]) {
        let is_full = self.candidates.len() == POOL_MAX;
        let at = self.candidates.partition_point(|known| known.rank < rank);
        let is_known = |known: &Candidate| known.database == database && *known.key == *key;
        if (is_full && at == 0) || self.candidates.iter().any(is_known) {
            return;
        }
        let candidate = Candidate {
            rank,
            database,
            key: key.into(),
        };
        self.candidates.insert(at, candidate);
        if is_full {
            self.candidates.remove(0);
        }
    }
}

impl Keyspace {
    /// Evicts one key, logs a DEL, and returns the key's database and name. Returns `None` if
    /// `policy` finds no candidate. `samples` is `maxmemory-samples`.
    pub fn evict_one(
        &mut self,
        effects: &mut Effects,
        policy: EvictionPolicy,
        samples: usize,
    ) -> Option<(DatabaseIndex, Box<[u8]>)> {
        let (database, name) = match policy {
            EvictionPolicy::NoEviction => None,
            EvictionPolicy::VolatileTtl => self.choose_first_to_expire(),
            EvictionPolicy::AllKeysRandom | EvictionPolicy::VolatileRandom => {
                self.choose_random(policy)
            }
            EvictionPolicy::AllKeysLru
            | EvictionPolicy::AllKeysLfu
            | EvictionPolicy::AllKeysLrm
            | EvictionPolicy::VolatileLrm
            | EvictionPolicy::VolatileLru
            | EvictionPolicy::VolatileLfu => self.choose_from_pool(policy, samples),
        }?;
        let key = self.key(&name);
        self.remove_as(Op::Evicted, database, key);
        effects.push(database, &[b"DEL", &name]);
        self.notice(database, NotifyClasses::EVICTED, "evicted", &name);
        self.stats.evicted += 1;
        // The caller measures the memory that this has freed.
        self.update_indexes();
        Some((database, name))
    }

    /// Whether any key could be evicted under this policy.
    pub fn has_evictable_keys(&self, policy: EvictionPolicy) -> bool {
        policy != EvictionPolicy::NoEviction
            && self
                .databases()
                .any(|database| self.candidates_count(database, policy) > 0)
    }

    /// About the size of the keys that this policy may evict.
    pub(crate) fn evictable_bytes(&self, policy: EvictionPolicy) -> usize {
        let of_database = |database: DatabaseIndex| {
            let drawn = (0..MEASURED_COUNT).map_while(|_| self.draw(database, policy));
            let bytes: usize = drawn.map(|it| it.budget_bytes() + TABLE_BYTES).sum();
            bytes / MEASURED_COUNT * self.candidates_count(database, policy)
        };
        self.databases().map(of_database).sum()
    }

    fn databases(&self) -> impl Iterator<Item = DatabaseIndex> + use<> {
        (0..self.served_databases_count()).map(DatabaseIndex)
    }

    fn candidates_count(&self, database: DatabaseIndex, policy: EvictionPolicy) -> usize {
        let keys_count = if policy.is_volatile() {
            self.volatile_len(database)
        } else {
            let streams = self.change_rules.streams().filter(|it| it.0 == database);
            let of_ledgers = self.database(database).ledgers.key_counts();
            let spared_count = streams.count()
                + of_ledgers.map_or(0, SlotCounts::total)
                + self.database(database).blessed.lasting_len();
            // A key of a ledger is not spared if it has a TTL.
            let others_count = self.len(database).saturating_sub(spared_count);
            others_count.max(self.volatile_len(database))
        };
        keys_count.saturating_sub(self.database(database).records_len())
    }

    /// A key that the policy may evict. It is random unless nearly all keys are ONCE records.
    fn draw(&self, database: DatabaseIndex, policy: EvictionPolicy) -> Option<&Entry> {
        if self.candidates_count(database, policy) == 0 {
            return None;
        }
        let mut drawn = (0..RECORDS_DRAWN_MAX).filter_map(|_| self.draw_any(database, policy));
        let keys = self.database(database);
        let may_go = |entry: &Entry| !self.is_spared(database, entry);
        let spared_counts = [keys.ledgers.key_counts(), keys.blessed.lasting.as_deref()];
        drawn
            .find(|entry| !entry.is_once_record() && may_go(entry))
            .or_else(|| keys.first_ordinary_to_expire())
            // Under a volatile policy, the count above guarantees a key with an expiry time.
            .or_else(|| keys.next_persistent(spared_counts, may_go))
    }

    /// Whether it is blessed, a change stream, or a key of a ledger to which nobody has given a TTL.
    fn is_spared(&self, database: DatabaseIndex, entry: &Entry) -> bool {
        let key = entry.key();
        let is_of_ledger = owner_of(key).is_some() || self.is_listed_as_ledger(database, key);
        is_of_ledger && entry.expires_at_ms().is_none()
            || entry.is_blessed()
            || self.change_rules.is_stream(database, key)
    }

    fn draw_any(&self, database: DatabaseIndex, policy: EvictionPolicy) -> Option<&Entry> {
        if policy.is_volatile() {
            self.random_volatile_entry(database)
        } else {
            self.random_entry(database)
        }
    }

    fn choose_first_to_expire(&self) -> Option<(DatabaseIndex, Box<[u8]>)> {
        let first = |database| {
            let entry = self.database(database).first_ordinary_to_expire()?;
            Some((database, entry))
        };
        self.databases()
            .filter_map(first)
            .min_by_key(|(_, entry)| entry.expires_at_ms())
            .map(|(database, entry)| (database, entry.key().into()))
    }

    /// Picks a random key, visiting the databases round-robin.
    fn choose_random(&mut self, policy: EvictionPolicy) -> Option<(DatabaseIndex, Box<[u8]>)> {
        let count = self.served_databases_count();
        let start = self.eviction_pool.next_database;
        let mut databases = (0..count).map(|offset| DatabaseIndex((start + offset) % count));
        let chosen = databases.find_map(|database| {
            let entry = self.draw(database, policy)?;
            Some((database, Box::from(entry.key())))
        });
        if let Some((database, _)) = &chosen {
            self.eviction_pool.next_database = (database.0 + 1) % count;
        }
        chosen
    }

    /// Adds new samples to the pool and takes its best candidate.
    fn choose_from_pool(
        &mut self,
        policy: EvictionPolicy,
        samples: usize,
    ) -> Option<(DatabaseIndex, Box<[u8]>)> {
        let mut pool = std::mem::take(&mut self.eviction_pool);
        if pool.policy != policy {
            pool.candidates.clear();
            pool.policy = policy;
        }
        let mut chosen = None;
        for _ in 0..ROUNDS_MAX {
            if !self.fill(&mut pool, policy, samples) {
                break;
            }
            chosen = self.take_best(&mut pool, policy);
            if chosen.is_some() {
                break;
            }
        }
        self.eviction_pool = pool;
        chosen
    }

    /// Samples every database. Returns whether it found a candidate.
    fn fill(&self, pool: &mut EvictionPool, policy: EvictionPolicy, samples: usize) -> bool {
        let mut found_any = false;
        for database in self.databases() {
            let draws = samples.min(self.candidates_count(database, policy));
            for _ in 0..draws {
                if let Some(entry) = self.draw(database, policy) {
                    pool.offer(self.rank(entry, policy), database, entry.key());
                    found_any = true;
                }
            }
        }
        found_any
    }

    /// The eviction priority of a key: its inverted LFU counter or its idle time.
    fn rank(&self, entry: &Entry, policy: EvictionPolicy) -> u64 {
        if policy.counts_uses() {
            u64::from(255 - self.access.counter(entry))
        } else {
            self.access.idle_seconds(entry).into()
        }
    }

    /// Pops candidates, best first, until one still exists and is evictable.
    fn take_best(
        &self,
        pool: &mut EvictionPool,
        policy: EvictionPolicy,
    ) -> Option<(DatabaseIndex, Box<[u8]>)> {
        while let Some(Candidate { database, key, .. }) = pool.candidates.pop() {
            let found = self.stored(database, self.key(&key));
            let found = found.filter(|_| database.0 < self.served_databases_count());
            let may_go = found.is_some_and(|entry| match entry.expires_at_ms() {
                Some(_) => !entry.is_once_record() && !entry.is_blessed(),
                None => !policy.is_volatile() && !self.is_spared(database, entry),
            });
            if may_go {
                return Some((database, key));
            }
        }
        None
    }
}

#[cfg(test)]
mod tests;
