//! The documents of an index: their ids, keys and expiry times.

use std::collections::BTreeSet;

use hashbrown::HashTable;
use roaring::RoaringBitmap;

use super::id_pool::IdPool;
use super::paged::Paged;
use super::{Bytes, Id};
use crate::limits::COMPARED_BYTES;

/// Ids are spread over this many tables, because clients wait while one grows. It is a prime, so the
/// choice is independent of the bits that a table uses.
const TABLES_COUNT: usize = 31;

/// The key of a document.
#[derive(Clone, Copy, Debug)]
pub struct DocumentKey<'a> {
    name: &'a [u8],
    hash: u32,
}

impl<'a> DocumentKey<'a> {
    /// `hash` is a well-mixed hash of `name`, which the caller has computed anyway.
    #[must_use]
    pub const fn new(name: &'a [u8], hash: u64) -> Self {
        Self {
            name,
            hash: (hash ^ hash >> 32) as u32,
        }
    }

    const fn table(self) -> usize {
        self.hash as usize % TABLES_COUNT
    }
}

#[derive(Debug, Default)]
pub(crate) struct Documents {
    /// Each id with the hash of its key, so that a table grows without reading the keys.
    ids: Box<[HashTable<(u32, Id)>; TABLES_COUNT]>,
    pool: IdPool,
    keys: Paged<Bytes>,
    /// Those whose keys take more than a step to compare.
    with_long_key: RoaringBitmap,
    expires_at_ms: Paged<Option<i64>>,
    by_expiry: BTreeSet<(i64, Id)>,
}

impl Documents {
    pub(crate) fn key(&self, id: Id) -> &[u8] {
        self.keys.get(id)
    }

    /// What it costs to compare each of these keys once, beyond the cost of a short key.
    pub(crate) fn comparison_steps(&self, ids: &RoaringBitmap) -> usize {
        let long = (&self.with_long_key & ids).into_iter();
        long.map(|id| self.key(id).len() / COMPARED_BYTES).sum()
    }

    pub(super) fn find(&self, key: DocumentKey<'_>) -> Option<Id> {
        let is_key = |&(hash, id): &(u32, Id)| hash == key.hash && self.key(id) == key.name;
        self.ids[key.table()]
            .find(widen(key.hash), is_key)
            .map(|it| it.1)
    }

    pub(super) fn find_or_add(&mut self, key: DocumentKey<'_>) -> Id {
        if let Some(id) = self.find(key) {
            return id;
        }
        let id = self.pool.take();
        self.ids[key.table()].insert_unique(widen(key.hash), (key.hash, id), |it| widen(it.0));
        self.keys.replace(id, Bytes::from(key.name));
        if key.name.len() >= COMPARED_BYTES {
            self.with_long_key.insert(id);
        }
        id
    }

    pub(super) fn remove(&mut self, key: DocumentKey<'_>, id: Id) {
        let ids = &mut self.ids[key.table()];
        ids.find_entry(widen(key.hash), |it| it.1 == id)
            .expect("the id was found by this key")
            .remove();
        if ids.len() < ids.num_buckets() / 4 {
            ids.shrink_to(ids.len() * 3 / 2, |it| widen(it.0));
        }
        self.keys.replace(id, Bytes::new());
        self.with_long_key.remove(id);
        self.set_expiry(id, None);
        self.pool.give_back(id);
    }

    pub(super) fn set_expiry(&mut self, id: Id, expires_at_ms: Option<i64>) {
        if *self.expires_at_ms.get(id) == expires_at_ms {
            return;
        }
        if let Some(before_ms) = self.expires_at_ms.replace(id, expires_at_ms) {
            self.by_expiry.remove(&(before_ms, id));
        }
        self.by_expiry
            .extend(expires_at_ms.map(|at_ms| (at_ms, id)));
    }

    pub(super) fn overdue(&self, now_ms: i64) -> impl Iterator<Item = &[u8]> {
        let due = self.by_expiry.iter().take_while(move |it| it.0 <= now_ms);
        due.map(|&(_, id)| self.key(id))
    }
}

/// The table uses both the highest and the lowest bits.
fn widen(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}
