//! What the reads of the running command observed: the batch that its reply depends on, expired and
//! missing keys, and hit and miss counts. The fields are cells because a read handler only has
//! `&Keyspace`.

use std::cell::{Cell, RefCell};

use super::DatabaseIndex;
use crate::notify::NotifyClasses;

/// A key that a read looked up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetKey {
    /// Its database.
    pub database: DatabaseIndex,
    /// The key.
    pub key: Box<[u8]>,
}

/// A key that a read did not find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unseen {
    /// The key has expired. A logged DEL removes it after the command.
    Expired(MetKey),
    /// The key does not exist, and `keymiss` notifications are enabled.
    Missing(MetKey),
}

/// The observations that have not been taken yet.
#[derive(Debug, Default)]
pub struct Observed {
    need: Cell<u64>,
    /// In lookup order.
    unseen: RefCell<Vec<Unseen>>,
    any_unseen: Cell<bool>,
    /// Hashes with expired fields.
    due_fields: RefCell<Vec<MetKey>>,
    any_due_fields: Cell<bool>,
    hits: Cell<u64>,
    misses: Cell<u64>,
}

impl Observed {
    /// Makes the reply wait for this batch too.
    pub(crate) fn depend_on(&self, batch: u64) {
        if batch > self.need.get() {
            self.need.set(batch);
        }
    }

    pub(super) fn hide(&self, database: DatabaseIndex, key: &[u8]) {
        let key = key.into();
        self.note_unseen(Unseen::Expired(MetKey { database, key }));
    }

    fn note_unseen(&self, unseen: Unseen) {
        self.any_unseen.set(true);
        self.unseen.borrow_mut().push(unseen);
    }

    pub(super) fn meet_due_fields(&self, database: DatabaseIndex, key: &[u8]) {
        self.any_due_fields.set(true);
        self.due_fields.borrow_mut().push(MetKey {
            database,
            key: key.into(),
        });
    }

    /// Counts a hit or a miss, and records the miss if `keymiss` notifications are enabled.
    pub(super) fn note_lookup(
        &self,
        found: bool,
        notify: NotifyClasses,
        database: DatabaseIndex,
        key: &[u8],
    ) {
        let counter = if found { &self.hits } else { &self.misses };
        counter.set(counter.get() + 1);
        if !found && notify.has(NotifyClasses::KEY_MISS) {
            let key = key.into();
            self.note_unseen(Unseen::Missing(MetKey { database, key }));
        }
    }

    /// Returns and resets the batch that the reads so far depend on.
    pub fn take_need(&self) -> u64 {
        self.need.replace(0)
    }

    /// Whether an expired key, expired field or missing key was recorded. Usually none was.
    pub fn has_met_any(&self) -> bool {
        self.any_unseen.get() || self.any_due_fields.get()
    }

    /// Takes the expired and missing keys. Does not allocate if there are none.
    pub fn take_unseen(&self) -> Vec<Unseen> {
        if self.any_unseen.replace(false) {
            self.unseen.take()
        } else {
            Vec::new()
        }
    }

    /// Forgets the expired keys and fields that were met outside a command. The next one would remove them.
    pub(crate) fn forget_met(&self) {
        drop((self.take_unseen(), self.take_due_fields()));
    }

    /// Takes the missing keys and leaves the expired ones.
    pub(super) fn take_missing(&self) -> Vec<MetKey> {
        if !self.any_unseen.get() {
            return Vec::new();
        }
        let mut missing = Vec::new();
        self.unseen.borrow_mut().retain(|unseen| match unseen {
            Unseen::Expired(_) => true,
            Unseen::Missing(met) => {
                missing.push(met.clone());
                false
            }
        });
        missing
    }

    /// Drops the recorded misses and restores the counters, for a command that is not to count.
    pub fn forget_lookups(&self, (hits, misses): (u64, u64)) {
        self.take_missing();
        self.hits.set(hits);
        self.misses.set(misses);
    }

    /// Takes the hashes in which reads found expired fields.
    pub fn take_due_fields(&self) -> Vec<MetKey> {
        if self.any_due_fields.replace(false) {
            self.due_fields.take()
        } else {
            Vec::new()
        }
    }

    /// Successful and failed lookups since the last reset (`keyspace_hits`, `keyspace_misses`).
    pub fn lookups(&self) -> (u64, u64) {
        (self.hits.get(), self.misses.get())
    }

    /// Counts lookups that another node has made for a client of this one.
    pub fn add_lookups(&self, (hits, misses): (u64, u64)) {
        self.hits.set(self.hits.get().saturating_add(hits));
        self.misses.set(self.misses.get().saturating_add(misses));
    }

    /// `CONFIG RESETSTAT`.
    pub fn reset_lookups(&self) {
        self.hits.set(0);
        self.misses.set(0);
    }
}

#[cfg(test)]
mod tests {
    use crate::commands::testing::Harness;
    use crate::notify::NotifyClasses;

    #[test]
    fn read_misses_emit_keymiss() {
        let mut harness = Harness::new();
        harness.run("SET s 1");
        harness.listen();
        harness.keyspace.notify = NotifyClasses::ALL.with(NotifyClasses::KEY_MISS);
        for (line, heard) in [
            ("GET s", ""),
            ("GET a", "keymiss a"),
            ("MGET a s b", "keymiss a, keymiss b"),
            ("EXISTS a", "keymiss a"),
            ("TTL a", "keymiss a"),
            ("TYPE a", "keymiss a"),
            ("HGET a f", "keymiss a"),
            ("SUNIONSTORE d a b", "keymiss a, keymiss b"),
            ("ZUNION 2 a b", "keymiss a, keymiss b"),
            ("XREADGROUP GROUP g c STREAMS a >", "keymiss a"),
            ("XACK a g 1-1", "keymiss a"),
            ("XCLAIM a g c 0 1-1", "keymiss a"),
            ("XAUTOCLAIM a g c 0 0", "keymiss a"),
            ("XGROUP DESTROY a g", ""),
            ("BITFIELD a GET u8 0", "keymiss a"),
            ("PFCOUNT a", "keymiss a"),
            ("COPY a b", "keymiss a"),
            ("GETDEL a", "keymiss a"),
            ("GETEX a", "keymiss a"),
            ("SET a 1 XX GET", "keymiss a"),
            ("GETSET a 1", "keymiss a, set a"),
            ("DEL a", "del a"),
            ("OBJECT ENCODING a", ""),
            ("SPOP a", ""),
            ("LPOP a", ""),
            ("HDEL a f", ""),
            ("EXPIRE a 5", ""),
            ("INCR a", "incrby a"),
        ] {
            harness.run(line);
            assert_eq!(harness.heard(), heard, "{line}");
        }
    }

    #[test]
    fn expiry_notifications_precede_keymiss() {
        let mut harness = Harness::new();
        harness.expect(&[
            ("SET a 1 PX 5", "+OK"),
            ("HSETEX h PX 5 FIELDS 1 f 1", ":1"),
        ]);
        harness.listen();
        harness.keyspace.notify = NotifyClasses::ALL.with(NotifyClasses::KEY_MISS);
        harness.wait_ms(10);
        harness.run("GET a");
        assert_eq!(harness.heard(), "expired a, keymiss a");
        // The command runs twice, because the first run finds an expired field.
        harness.run("MGET b h");
        assert_eq!(harness.heard(), "hexpired h, del h, keymiss b, keymiss h");
    }

    #[test]
    fn only_readers_count_hits_and_misses() {
        let mut harness = Harness::new();
        for line in [
            "SET s 1", "INCR s", "INCR n", "DEL none", "GET s", "GETEX s", "TTL s", "GET none",
        ] {
            harness.run(line);
        }
        assert_eq!(harness.keyspace.observed.lookups(), (3, 1));
    }
}
