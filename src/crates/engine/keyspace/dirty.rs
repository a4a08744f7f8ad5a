//! Tracks which keys have uncommitted changes.
//!
//! The reply to a read must wait until the last batch that changed the key has committed. A
//! fixed-size table, indexed by a hash of database and key, stores that batch's number. A collision
//! only makes a read wait a little longer.
//!
//! Replay marks the same cells, and a new epoch keeps them. A leader can therefore tell that a key
//! has not changed since a batch of an earlier leader, which lets a WATCH continue.

use std::collections::BTreeMap;

use super::{DatabaseIndex, Key};

const CELLS: usize = 1 << 20;
/// A batch that marks more keys than this counts as changing all, for the holders of read leases.
const CHANGED_CELLS_MAX: usize = 4096;
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// For each key, the last batch that changed it.
#[derive(Debug)]
pub struct DirtyTable {
    /// Batch numbers relative to `base`; 0 is "clean".
    cells: Box<[u32]>,
    base: u64,
    /// The last batch that changed a whole database, as FLUSHDB does.
    all: u64,
    /// The last batch that changed the loaded scripts.
    scripts: u64,
    /// The last batch that changed the function libraries.
    libraries: u64,
    /// The last batch that changed ACL users.
    users: u64,
    /// The last batch that changed the state of cluster mode.
    slots: u64,
    /// The last batch that changed a search index or one of its keys.
    indexes: u64,
    /// The open batch, which receives the effects of commands that run now.
    filling: u64,
    /// The newest batch that holds a change.
    newest: u64,
    committed: u64,
    /// The last batch whose replay has begun.
    replayed: u64,
    /// The cells show every change of the batches after this one.
    complete_after: Option<u64>,
    /// By database: the last batch that changed keys there without marking them.
    unnamed: BTreeMap<DatabaseIndex, u64>,
    /// The [cells](Key::changed_cell) of all keys that the open batch changes, if they are collected.
    changed_cells: Option<Vec<u16>>,
}

impl Default for DirtyTable {
    fn default() -> Self {
        Self {
            cells: vec![0; CELLS].into_boxed_slice(),
            base: 0,
            all: 0,
            scripts: 0,
            libraries: 0,
            users: 0,
            slots: 0,
            indexes: 0,
            filling: 1,
            newest: 0,
            committed: 0,
            replayed: 0,
            complete_after: None,
            unnamed: BTreeMap::new(),
            changed_cells: None,
        }
    }
}

impl DirtyTable {
    /// Opens a new batch. Batch numbers start at 1 and increase.
    pub fn fill(&mut self, batch: u64) {
        assert!(
            batch >= self.filling,
            "batch {batch} after batch {}",
            self.filling
        );
        self.filling = batch;
        if batch - self.base > u64::from(u32::MAX) {
            // Clearing the cells loses track of the uncommitted keys, so treat all keys as dirty
            // once.
            self.all = self.newest;
            self.cells.fill(0);
            self.base = batch - 1;
            self.complete_after = self.complete_after.map(|after| after.max(batch));
        }
    }

    /// Records that all batches up to this one are committed.
    pub fn commit(&mut self, batch: u64) {
        self.committed = self.committed.max(batch);
    }

    /// Clears all marks, after the keyspace was replaced.
    pub fn clear(&mut self) {
        self.cells.fill(0);
        self.base = self.filling - 1;
        self.forget_history();
        self.commit_all();
    }

    /// Starts an epoch after batch `last`, with everything before the open batch committed.
    pub fn begin_epoch(&mut self, last: u64) {
        self.complete_after.get_or_insert(last);
        self.commit_all();
    }

    const fn commit_all(&mut self) {
        self.all = 0;
        self.scripts = 0;
        self.libraries = 0;
        self.users = 0;
        self.slots = 0;
        self.indexes = 0;
        self.newest = 0;
        self.committed = self.filling - 1;
    }

    /// Announces the replay of a committed batch.
    pub fn begin_replay(&mut self, batch: u64) {
        self.complete_after.get_or_insert(batch.saturating_sub(1));
        self.replayed = batch;
        if batch.saturating_sub(self.base) > u64::from(u32::MAX) {
            self.fill(batch);
        }
    }

    /// Marks a key as changed by the batch that is being replayed. No read waits for that.
    pub(super) fn mark_replayed(&mut self, database: DatabaseIndex, hash: u64) {
        if self.complete_after.is_some()
            && let Some(cell) = self.cells.get_mut(index(database, hash))
        {
            // After a rollback, the base can be ahead of the log.
            let relative = self.replayed.saturating_sub(self.base).max(1);
            *cell = u32::try_from(relative).unwrap_or(u32::MAX).max(*cell);
        }
    }

    /// Notes that the current batch, open or replayed, changes keys of a database without marking them.
    pub(super) fn note_unnamed_changes(&mut self, database: DatabaseIndex) {
        if self.complete_after.is_some() {
            self.unnamed
                .insert(database, self.filling.max(self.replayed));
        }
    }

    /// Notes that the keys come from a snapshot, which does not say when they changed.
    pub(super) fn forget_history(&mut self) {
        self.unnamed.clear();
        self.complete_after = None;
    }

    /// Whether it is certain that no batch after `batch` has changed a key.
    #[must_use]
    pub fn is_unchanged_since(&self, batch: u64, database: DatabaseIndex, key: Key<'_>) -> bool {
        self.complete_after.is_some_and(|after| after <= batch)
            && self.unnamed.get(&database).is_none_or(|it| *it <= batch)
            && self.last_change(database, key.place.hash) <= batch
    }

    /// Marks a key as changed by the batch that is being filled.
    pub(super) fn mark(&mut self, database: DatabaseIndex, hash: u64) {
        self.newest = self.filling;
        let relative = u32::try_from(self.filling - self.base)
            .expect("`fill` moves the base before the distance outgrows 32 bits");
        if let Some(cell) = self.cells.get_mut(index(database, hash)) {
            *cell = relative;
        }
        if self.changed_cells.is_some() {
            self.collect(changed_cell(database, hash));
        }
    }

    #[inline(never)]
    fn collect(&mut self, cell: u16) {
        match &mut self.changed_cells {
            Some(cells) if cells.last() == Some(&cell) => {}
            Some(cells) if cells.len() < CHANGED_CELLS_MAX => cells.push(cell),
            _ => self.changed_cells = None,
        }
    }

    /// The [cells](Key::changed_cell) of the keys that the open batch changes, or `None` if any read
    /// may depend on that batch. From now on they are collected for the next one.
    pub fn take_changed_cells(&mut self) -> Option<Vec<u16>> {
        let cells = self.changed_cells.replace(Vec::new());
        cells.filter(|_| ![self.all, self.users, self.slots].contains(&self.filling))
    }

    /// Stops collecting cells, so that the open batch counts as changing all keys.
    pub fn forget_changed_cells(&mut self) {
        self.changed_cells = None;
    }

    /// Marks all keys.
    pub(super) fn mark_all(&mut self) {
        self.newest = self.filling;
        self.all = self.filling;
    }

    /// Marks the open batch as one that [`Self::need_of_all`] covers, although no key has changed.
    pub const fn mark_batch(&mut self) {
        self.newest = self.filling;
    }

    /// Marks the loaded scripts.
    pub(crate) const fn mark_scripts(&mut self) {
        self.newest = self.filling;
        self.scripts = self.filling;
    }

    /// Marks the function libraries.
    pub(crate) const fn mark_libraries(&mut self) {
        self.newest = self.filling;
        self.libraries = self.filling;
    }

    /// Marks the ACL users.
    pub(crate) const fn mark_users(&mut self) {
        self.newest = self.filling;
        self.users = self.filling;
    }

    /// Marks the state of cluster mode.
    pub(crate) const fn mark_slots(&mut self) {
        self.newest = self.filling;
        self.slots = self.filling;
    }

    /// Marks the definitions of the search indexes.
    pub(super) const fn mark_indexes(&mut self) {
        self.newest = self.filling;
        self.indexes = self.filling;
    }

    /// Notes that a search index shows a change of this batch.
    pub(super) fn raise_indexes_to(&mut self, batch: u64) {
        self.indexes = self.indexes.max(batch);
    }

    /// The batch that a search depends on.
    pub(super) fn need_of_indexes(&self) -> u64 {
        self.indexes.max(self.all)
    }

    /// The batch that the state of cluster mode depends on.
    pub const fn need_of_slots(&self) -> u64 {
        self.slots
    }

    /// The batch that an ACL decision depends on.
    pub const fn need_of_users(&self) -> u64 {
        self.users
    }

    /// The batch that a use of a loaded script depends on.
    pub const fn need_of_scripts(&self) -> u64 {
        self.scripts
    }

    /// The batch that a use of a function depends on.
    pub const fn need_of_libraries(&self) -> u64 {
        self.libraries
    }

    /// The batch that a read of this key depends on; 0 when it depends on none.
    pub(super) fn need(&self, database: DatabaseIndex, hash: u64) -> u64 {
        if self.committed >= self.newest {
            return 0;
        }
        self.last_change(database, hash).max(self.all)
    }

    /// The batch in a key's cell, or 0.
    #[inline]
    fn last_change(&self, database: DatabaseIndex, hash: u64) -> u64 {
        match self.cells.get(index(database, hash)) {
            None | Some(0) => 0,
            Some(&cell) => self.base + u64::from(cell),
        }
    }

    /// Prefetches a key's cell.
    #[inline]
    pub(super) fn warm(&self, database: DatabaseIndex, hash: u64) {
        crate::packed::prefetch(self.cells.as_ptr().wrapping_add(index(database, hash)));
    }

    /// The batch that a read of the whole keyspace depends on.
    pub fn need_of_all(&self) -> u64 {
        self.newest
    }

    /// The batch that is being filled.
    pub const fn filling(&self) -> u64 {
        self.filling
    }
}

impl Key<'_> {
    /// A short hash of the key in a database, which is the same on all nodes of a group.
    #[must_use]
    pub const fn changed_cell(self, database: DatabaseIndex) -> u16 {
        changed_cell(database, self.place.hash)
    }
}

const fn changed_cell(database: DatabaseIndex, hash: u64) -> u16 {
    index(database, hash) as u16
}

const fn index(database: DatabaseIndex, hash: u64) -> usize {
    let mixed = hash ^ (database.0 as u64).wrapping_mul(SPREAD);
    (mixed as usize) & (CELLS - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATABASE: DatabaseIndex = DatabaseIndex(0);

    #[test]
    fn uncommitted_keys_stay_dirty_when_batch_numbers_exceed_32_bits() {
        let mut table = DirtyTable::default();
        let edge = u64::from(u32::MAX);
        table.fill(edge - 2);
        for batch in edge - 2..edge + 3 {
            table.mark(DATABASE, batch);
            table.fill(batch + 1);
            assert_eq!(table.need(DATABASE, batch), batch);
            table.commit(batch);
        }
        table.mark(DATABASE, 100);
        assert!(table.need(DATABASE, 200) <= table.committed);
    }

    /// Nodes of different releases must agree on them, or a lease holder would miss a change.
    #[test]
    fn changed_cells_keep_their_numbers() {
        let cells = [0, 3].map(|it| changed_cell(DatabaseIndex(it), 0x1234_5678_9abc));
        assert_eq!(cells, [39612, 61059]);
    }

    #[test]
    fn the_changed_cells_of_a_batch_are_complete_or_absent() {
        let mut table = DirtyTable::default();
        let mut cells_after = |change: fn(&mut DirtyTable)| {
            table.mark(DATABASE, 5);
            change(&mut table);
            let cells = table.take_changed_cells();
            table.fill(table.filling() + 1);
            cells
        };
        assert_eq!(cells_after(|_| {}), None, "collecting began too late");
        let changes: [fn(&mut DirtyTable); 5] = [
            DirtyTable::mark_all,
            DirtyTable::mark_users,
            DirtyTable::mark_slots,
            DirtyTable::forget_changed_cells,
            |table| (0..=CHANGED_CELLS_MAX as u64).for_each(|hash| table.mark(DATABASE, hash)),
        ];
        for change in changes {
            assert_eq!(cells_after(change), None);
            assert_eq!(cells_after(|it| it.mark(DATABASE, 9)), Some(vec![5, 9]));
        }
    }

    #[test]
    fn a_follower_begins_to_lead_at_any_batch_number() {
        let mut table = DirtyTable::default();
        table.mark_scripts();
        table.fill(1 << 40);
        table.clear();
        table.mark(DATABASE, 1);
        assert_eq!([1, 2].map(|hash| table.need(DATABASE, hash)), [1 << 40, 0]);
    }
}
