//! The index against a scan, and how many entries a search decodes.

use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};

use proptest::prelude::*;

use super::*;
use crate::format::codec::Writer;

/// It counts the entries that it gives.
#[derive(Debug)]
struct Counting(Vec<Stored<'static>>, AtomicUsize);

/// The entries with these times. Each has one of 50 ids, and those from `fork` on depend on it.
fn journal(times: Range<u64>, fork: u64) -> Counting {
    let entry = |ms: u64| {
        let (mut writer, salt) = (Writer::default(), if ms < fork { 0 } else { fork });
        writer.number(b'v');
        writer.text(format!("id{}", (ms / 3 + salt) % 50).as_bytes());
        writer.word(ms << 32 | salt);
        let (id, bytes) = (StreamId { ms, sequence: 0 }, writer.0.into());
        Stored { id, bytes }
    };
    Counting(times.map(entry).collect(), AtomicUsize::new(0))
}

impl Journal for Counting {
    fn entries_count(&self) -> u64 {
        self.0.len() as u64
    }

    fn end(&self) -> (StreamId, u64) {
        let last = self.0.last().unwrap().id;
        (last, last.ms)
    }

    fn entry(&self, id: StreamId) -> Option<Stored<'_>> {
        self.entries(id, id, ReadOrder::OldestFirst).next()
    }

    fn id_at(&self, position: u64) -> Option<StreamId> {
        self.0.get(position as usize).map(|it| it.id)
    }

    fn entries(
        &self,
        from: StreamId,
        to: StreamId,
        _: ReadOrder,
    ) -> Box<dyn Iterator<Item = Stored<'_>> + '_> {
        let entries = self.0.iter().filter(move |it| (from..=to).contains(&it.id));
        Box::new(entries.cloned().inspect(|_| {
            self.1.fetch_add(1, Ordering::Relaxed);
        }))
    }

    fn first_unacknowledged(&self) -> Option<(&[u8], StreamId)> {
        None
    }

    fn share(&self) -> Box<dyn Journal> {
        unreachable!("an index keeps no entries")
    }

    fn memory_bytes(&self) -> usize {
        0
    }
}

/// Checks the ranges against a scan, and returns how many entries the search has decoded.
fn search(index: &JournalIndex, journal: &Counting, name: &[u8]) -> usize {
    let has_name = |it: &Stored<'_>| *Names::of(&it.bytes).unwrap().id == *name;
    let mut found = Vec::new();
    for (from, to) in index.ranges_with(name, journal, journal.0[0].id) {
        let entries = Vec::from_iter(journal.entries(from, to, ReadOrder::OldestFirst));
        found.extend(entries.into_iter().rev().filter(has_name));
    }
    assert!(journal.0.iter().rev().filter(|it| has_name(it)).eq(&found));
    journal.1.swap(0, Ordering::Relaxed)
}

#[test]
fn a_search_decodes_new_entries_once_and_then_only_blocks_with_hits() {
    let index = JournalIndex::default();
    assert_eq!(search(&index, &journal(1..3201, 0), b"absent"), 3200);
    assert_eq!(search(&index, &journal(1..3201, 0), b"absent"), 1);
    let later = journal(3101..3265, 0);
    index.visit(&later, later.0[0].id);
    assert_eq!(later.1.swap(0, Ordering::Relaxed), 1 + 64);
    assert_eq!(search(&index, &later, b"id10"), 1 + BLOCK_LEN);
    assert_eq!(index.lock().ends.len(), 6);
}

proptest! {
    /// Readers come out of order, and rollbacks, restores and closed volumes lie between them.
    #[test]
    fn any_sequence_of_views_finds_what_a_scan_finds(
        views in prop::collection::vec((1..100_u64, 1..400_u64, 0..4_u64, 0..50), 1..12),
    ) {
        let index = JournalIndex::default();
        for (first, len, fork, id) in views {
            let journal = journal(first..first + len, 100 + fork * 90);
            search(&index, &journal, format!("id{id}").as_bytes());
        }
    }
}
