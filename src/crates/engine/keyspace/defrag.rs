//! A pass of defragmentation: offers the blocks of all keys, and then of the expiry indexes, to
//! [`crate::relocate`]. Nothing refers to a key by its address, so no move counts as a change.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::ops::ControlFlow::{self, Break, Continue};

use super::database::{Database, Deadline};
use super::{Entry, Keyspace};
use crate::hashing::HashSeed;
use crate::relocate::{Block, Counts, FindPage, Mover, Pages, VISIT_BYTES};
use crate::table::BucketCursor;

/// How many items of an expiry index are rebuilt at once.
const RUN_COUNT: usize = 1024;

/// The progress of a pass. The keyspace may change, or be replaced, between its steps.
#[derive(Debug)]
pub struct DefragPass {
    pages: Pages,
    database: usize,
    cursor: Cursor,
    within_value: Option<BucketCursor>,
}

/// A position in a database.
#[derive(Debug, Default)]
struct Cursor {
    slot: usize,
    within_slot: BucketCursor,
    /// Whether a block of the current key has moved, perhaps in an earlier step.
    has_key_moved: bool,
    /// The last item visited of each expiry index.
    deadlines: [Option<Deadline>; 3],
}

impl DefragPass {
    /// A pass that has done nothing yet.
    pub fn new(find_page: FindPage) -> Self {
        Self {
            pages: Pages::new(find_page),
            database: 0,
            cursor: Cursor::default(),
            within_value: None,
        }
    }

    /// The size of the pages that blocks have left and none has entered.
    pub const fn vacated_bytes(&self) -> usize {
        self.pages.vacated_bytes()
    }

    /// The memory of the pass itself.
    pub fn allocated_bytes(&self) -> usize {
        self.pages.allocated_bytes()
    }

    /// Does a bounded amount of work. Returns whether more is left.
    pub fn step(&mut self, keyspace: &mut Keyspace, counts: &mut Counts) -> bool {
        let Some(database) = keyspace.databases.get_mut(self.database) else {
            return false;
        };
        let mut mover = Mover {
            pages: &mut self.pages,
            counts,
            within_value: &mut self.within_value,
            work_bytes: 0,
        };
        if self
            .cursor
            .advance(database, keyspace.seed, &mut mover)
            .is_continue()
        {
            self.database += 1;
            self.cursor = Cursor::default();
        }
        true
    }
}

impl Cursor {
    fn advance(
        &mut self,
        database: &mut Database,
        seed: HashSeed,
        mover: &mut Mover<'_>,
    ) -> ControlFlow<()> {
        let (tables, indexes) = database.allocations_mut();
        while let Some(table) = tables.get_mut(self.slot) {
            let rehash = |entry: &Entry| seed.hash(entry.key());
            table.relocate(mover, &mut self.within_slot, rehash, |entry, mover| {
                relocate_key(entry, &mut self.has_key_moved, mover)
            })?;
            self.slot += 1;
            self.within_slot = BucketCursor::default();
        }
        for (index, visited) in indexes.into_iter().zip(&mut self.deadlines) {
            relocate_index(index, visited, mover)?;
        }
        Continue(())
    }
}

fn relocate_key(entry: &mut Entry, has_moved: &mut bool, mover: &mut Mover<'_>) -> ControlFlow<()> {
    let hits_before = mover.counts.hits;
    let resumed_at = *mover.within_value;
    entry.relocate(mover);
    *has_moved |= mover.counts.hits > hits_before;
    // A cursor that has not advanced belongs to a value that was removed between two steps.
    mover.within_value.take_if(|at| Some(*at) == resumed_at);
    if mover.within_value.is_some() {
        return Break(());
    }
    match std::mem::take(has_moved) {
        true => mover.counts.key_hits += 1,
        false => mover.counts.key_misses += 1,
    }
    Continue(())
}

/// The nodes of an index share pages with keys of their size, and would keep those from being
/// freed. They move only by removing and inserting their items. That is slow, so it is done only
/// for pages that are at least a third empty.
fn relocate_index(
    index: &mut BTreeSet<Deadline>,
    visited: &mut Option<Deadline>,
    mover: &mut Mover<'_>,
) -> ControlFlow<()> {
    loop {
        let from = visited.map_or(Bound::Unbounded, Bound::Excluded);
        let items = index.range((from, Bound::Unbounded)).take(RUN_COUNT);
        let run: Vec<Deadline> = items.clone().copied().collect();
        let mut pages = items.filter_map(|item| mover.pages.to_vacate(Block::of(item)));
        if pages.any(|page| page.used_bytes <= page.bytes / 3 * 2) {
            reinsert(index, &run);
        }
        *visited = run.last().copied().or(*visited);
        if run.len() < RUN_COUNT {
            return Continue(());
        }
        mover.work_bytes += RUN_COUNT * VISIT_BYTES;
        mover.proceed()?;
    }
}

/// Ascending inserts alone would leave the leaves half empty, and the index could grow. A leaf and
/// its separator then have 7 of 12 possible items, so the other 5 are inserted afterwards.
fn reinsert(index: &mut BTreeSet<Deadline>, run: &[Deadline]) {
    for item in run {
        index.remove(item);
    }
    index.extend(run.chunks(12).flat_map(|leaf| leaf.iter().take(7)));
    index.extend(run.chunks(12).flat_map(|leaf| leaf.iter().skip(7)));
}

#[cfg(test)]
mod tests;
