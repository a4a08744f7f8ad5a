//! What a slot move does to the keys. Incoming keys wait in the staging database, which clients of
//! a shard cannot select, until they move to database 0 in one step.
//!
//! Nothing here sends notifications or wakes blocked clients: the keys have not changed.
//!
//! Each key that changes its database is indexed anew. So where the slots hold most of the keys, the
//! database goes with them, and the other keys change over.

use std::ops::RangeInclusive;

use super::database::Database;
use super::{DatabaseIndex, Keyspace, Mode};
use crate::hashing::hash_slot;
use crate::slots::{LAST_SLOT, SlotMap};

/// The database that holds the keys of an incoming move. It exists even with `databases 1`.
pub const STAGING: DatabaseIndex = DatabaseIndex(1);

const SERVED: DatabaseIndex = DatabaseIndex(0);

impl Keyspace {
    /// Whether [`STAGING`] holds the keys of an incoming move.
    pub fn is_staging(&self) -> bool {
        self.slots.as_ref().is_some_and(SlotMap::is_staging)
    }

    /// The number of databases that hold clients' keys. Expiry, eviction and statistics cover these.
    pub fn served_databases_count(&self) -> u32 {
        match self.is_staging() {
            true => STAGING.0,
            false => self.databases_count,
        }
    }

    /// The number of databases that may hold keys. Snapshots, digests and replay cover these.
    pub fn stored_databases_count(&self) -> u32 {
        match self.is_staging() {
            true => self.allocated_databases_count(),
            false => self.databases_count,
        }
    }

    pub(super) fn allocated_databases_count(&self) -> u32 {
        self.databases_count.max(STAGING.0 + 1)
    }

    /// Discards the staged keys.
    pub(crate) fn clear_staging(&mut self) {
        self.drop_uploads(|upload| upload.database == STAGING);
        if self.len(STAGING) > 0 {
            let empty = Database::new(self.seed);
            let old = std::mem::replace(self.database_mut(STAGING), empty);
            self.changes_count += 1;
            self.let_go(STAGING, old);
        }
    }

    /// Removes the keys of `slots` from database 0.
    pub(crate) fn remove_slots(&mut self, slots: RangeInclusive<u16>) {
        self.drop_uploads(|upload| slots.contains(&hash_slot(&upload.key)));
        self.end_slot_copy();
        self.dirty.note_unnamed_changes(SERVED);
        let mut count = 0;
        for slot in slots.clone() {
            count += self.slot_len(SERVED, slot);
            if self.mode == Mode::Execute && self.changed.is_followed() {
                let entries = self.databases[SERVED.0 as usize].iter_slot(slot);
                entries.for_each(|it| self.changed.note(it.key()));
            }
        }
        self.changes_count += count as u64;
        let mut removed = Database::new(self.seed);
        let served = self.database_mut(SERVED);
        if count > served.len() / 2 {
            std::mem::swap(served, &mut removed);
            let others = (0..=LAST_SLOT).filter(|it| !slots.contains(it));
            transfer(others, &mut removed, served);
        } else {
            for slot in slots.clone() {
                removed.put_table(slot, served.take_slot(slot));
            }
        }
        self.let_slots_go(SERVED, slots, removed);
    }

    /// Replaces the keys of `slots` in database 0 by the staged ones.
    pub(crate) fn adopt_staged(&mut self, slots: RangeInclusive<u16>) {
        self.remove_slots(slots.clone());
        self.capture_swapped(SERVED, STAGING, slots.clone());
        let count: usize = slots.clone().map(|it| self.slot_len(STAGING, it)).sum();
        self.changes_count += count as u64;
        if let [served, staged, ..] = &mut self.databases[..] {
            if count == staged.len() && count > served.len() {
                std::mem::swap(served, staged);
                transfer(0..=LAST_SLOT, staged, served);
            } else {
                transfer(slots, staged, served);
            }
        }
        self.clear_staging();
        if self.mode == Mode::Execute {
            // Even the absence of a key in these slots is known only once this commits.
            self.dirty.mark_all();
        }
    }
}

fn transfer(slots: impl Iterator<Item = u16>, from: &mut Database, to: &mut Database) {
    for slot in slots {
        if from.slot_len(slot) > 0 {
            to.put_slot(slot, from.take_slot(slot));
        }
    }
}
