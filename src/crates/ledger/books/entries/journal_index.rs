//! `JournalIndex`: which blocks of a journal may have an id or a reference.
//!
//! No payment touches it. The threads that read bring it up to date, each with its own view of the journal. An entry's
//! check covers all earlier ones, so one comparison shows whether a rollback or a restore has outdated it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use holdfast_formats::rdb::StreamId;

use crate::books::source::{Journal, ReadOrder};
use crate::format::journal::{Names, Stored};
use crate::format::spelling;
use crate::format::volume::short_hash_of;

/// A search decodes so many entries for each hit, and fewer after the last block.
const BLOCK_LEN: usize = 32;
/// A run is merged with the one before, unless that is over so many times as long.
const RUN_RATIO: usize = 4;
/// A journal that has grown by more since the last visit is left to its readers, so that a busy node does no needless work.
const CALM_COUNT_MAX: u64 = 20_000;

/// The index of one ledger on one node. Clones share it, and the command thread only clones it.
#[derive(Clone, Debug, Default)]
pub struct JournalIndex(Arc<Mutex<Blocks>>);

#[derive(Debug, Default)]
struct Blocks {
    /// The first id that the first block covers.
    start: StreamId,
    /// The last entry of each block, and its check.
    ends: Vec<(StreamId, u64)>,
    /// Each is sorted, and has the hash of a name with the position of its block in `ends`. The longest comes first.
    runs: Vec<Vec<(u32, u32)>>,
    /// How many entries had been added at the last visit.
    visited_count: u64,
}

impl JournalIndex {
    /// The ranges of ids that may have a name, newest first. Entries before `oldest` have left memory.
    pub(super) fn ranges_with(
        &self,
        name: &[u8],
        journal: &dyn Journal,
        oldest: StreamId,
    ) -> Vec<(StreamId, StreamId)> {
        let (mut blocks, hash) = (self.lock(), short_hash_of(name));
        let count = blocks.catch_up(journal, oldest);
        let mut hits = Vec::new();
        for run in &blocks.runs {
            let rows = run[run.partition_point(|it| it.0 < hash)..].iter();
            hits.extend(rows.take_while(|it| it.0 == hash).map(|it| it.1 as usize));
        }
        let hits = hits.into_iter().rev().filter(|&at| at < count);
        let hits = hits.map(|at| (blocks.start_of(at), blocks.ends[at].0));
        let later = (blocks.start_of(count), StreamId::MAX);
        let earlier = blocks.start.previous().map(|it| (StreamId::MIN, it));
        [later].into_iter().chain(hits).chain(earlier).collect()
    }

    /// Spares the next search the catching up, unless the journal grows fast.
    pub(super) fn visit(&self, journal: &dyn Journal, oldest: StreamId) {
        let (mut blocks, added_count) = (self.lock(), journal.end().1);
        let before_count = std::mem::replace(&mut blocks.visited_count, added_count);
        blocks.forget_before(oldest);
        if added_count.abs_diff(before_count) <= CALM_COUNT_MAX {
            blocks.catch_up(journal, oldest);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Blocks> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Blocks {
    /// Returns how many blocks are of this journal. Later ones may be of a reader with a later view.
    fn catch_up(&mut self, journal: &dyn Journal, oldest: StreamId) -> usize {
        self.forget_before(oldest);
        let mut count = self.ends.partition_point(|it| it.0 <= journal.end().0);
        let is_own = |&(id, check): &_| journal.entry(id).is_some_and(|it| it.check() == check);
        if !self.ends[..count].last().is_some_and(is_own) {
            (self.ends, self.runs, count) = (Vec::new(), Vec::new(), 0);
            self.start = journal.id_at(0).unwrap_or(StreamId::MAX);
        }
        let (mut rows, mut indexed_count) = (Vec::new(), 0);
        let entries = journal.entries(self.start_of(count), StreamId::MAX, ReadOrder::OldestFirst);
        for (entry, number) in entries.zip(1..) {
            rows.extend(hashes_of(&entry).map(|hash| (hash, count as u32)));
            if number % BLOCK_LEN == 0 {
                // A whole block before the end of the next known one shows that the later ones are outdated.
                if count < self.ends.len() {
                    self.ends.truncate(count);
                    let is_kept = |it: &(u32, u32)| (it.1 as usize) < count;
                    self.runs.iter_mut().for_each(|run| run.retain(is_kept));
                }
                self.ends.push((entry.id, entry.check()));
                (count, indexed_count) = (count + 1, rows.len());
            }
        }
        rows.truncate(indexed_count);
        self.add_run(rows);
        count
    }

    fn add_run(&mut self, mut rows: Vec<(u32, u32)>) {
        if rows.is_empty() {
            return;
        }
        rows.sort_unstable();
        rows.dedup();
        while let Some(mut earlier) = self.runs.pop_if(|it| it.len() <= RUN_RATIO * rows.len()) {
            earlier.append(&mut rows);
            // The stable sort merges what is sorted already.
            earlier.sort();
            rows = earlier;
        }
        rows.shrink_to_fit();
        self.runs.push(rows);
    }

    fn forget_before(&mut self, oldest: StreamId) {
        let count = self.ends.partition_point(|it| it.0 < oldest);
        if count > 0 {
            self.start = self.start_of(count);
            self.ends.drain(..count);
            let moved = |&(hash, at): &(u32, u32)| Some((hash, at.checked_sub(count as u32)?));
            for run in &mut self.runs {
                *run = run.iter().filter_map(moved).collect();
            }
        }
    }

    fn start_of(&self, at: usize) -> StreamId {
        let after = |end: &(StreamId, u64)| end.0.next().unwrap_or(StreamId::MAX);
        self.ends[..at].last().map_or(self.start, after)
    }
}

/// All spellings of a reference have the same one.
fn hashes_of(entry: &Stored<'_>) -> impl Iterator<Item = u32> + use<> {
    let names = Names::of(&entry.bytes).unwrap_or_default();
    let reference = spelling::bytes_of(names.reference);
    let hash_of = |name: &[u8]| (!name.is_empty()).then(|| short_hash_of(name));
    let names = [&*names.id, &reference, &names.against, &names.original];
    names.map(hash_of).into_iter().flatten()
}

#[cfg(test)]
mod tests;
