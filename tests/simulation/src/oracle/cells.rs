//! What the committed effects do to the cells of the workload `keys`.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;

use holdfast_engine::hashing::hash_slot;

use super::replica::Replica;
use crate::model::{Item, Store};

/// The effects of one committed batch on one cell.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    pub(crate) cell: usize,
    pub(crate) index: u64,
    /// Its commands ran within this span of the log's time.
    pub(crate) time: RangeInclusive<i64>,
    pub(crate) seen_ms: u64,
    pub(crate) changes: Vec<Change>,
}

/// One effect: its command, and the keys that it names as they are after it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Change {
    pub(crate) name: String,
    pub(crate) items: Vec<(Rc<str>, Option<Rc<Item>>)>,
}

#[derive(Debug, Default)]
pub(super) struct Cells {
    pub(super) batches: Vec<Batch>,
    /// The keys of all cells.
    store: Store,
    /// The effects of the batch that is being applied, by their cell.
    changes: BTreeMap<usize, Vec<Change>>,
}

/// The number of the cell that a key or a message belongs to.
pub(crate) fn cell_of(word: &[u8]) -> Option<usize> {
    let digits_count = word
        .iter()
        .rev()
        .take_while(|it| it.is_ascii_digit())
        .count();
    let (name, digits) = word.split_at(word.len() - digits_count);
    name.ends_with(b"@")
        .then(|| str::from_utf8(digits).ok()?.parse().ok())?
}

impl Change {
    pub(crate) fn apply_to(&self, store: &mut Store) {
        for (key, item) in &self.items {
            match item {
                Some(item) => store.0.insert(Rc::clone(key), Rc::clone(item)),
                None => store.0.remove(key),
            };
        }
    }
}

impl Cells {
    /// Takes an effect on database 0 that the replica has applied.
    pub(super) fn note(&mut self, words: &[&[u8]], replica: &Replica) {
        let keys = words
            .iter()
            .filter(|it| it.starts_with(b"{") && cell_of(it).is_some());
        let keys = keys.flat_map(|it| str::from_utf8(it));
        let items = keys.map(|key| (key.into(), replica.item(key).map(Rc::new)));
        self.add(Change {
            name: String::from_utf8_lossy(words[0]).to_ascii_uppercase(),
            items: items.collect(),
        });
    }

    /// Keys expire on both sides of a move, so the target may lack some that are due.
    pub(super) fn note_take(&mut self, slots: &RangeInclusive<usize>, target: &Replica) {
        let is_gone = |(key, item): &(&Rc<str>, &Rc<Item>)| {
            slots.contains(&hash_slot(key.as_bytes()).into())
                && item.deadline.is_some()
                && target.item(key).is_none()
        };
        let gone = Vec::from_iter(
            self.store
                .0
                .iter()
                .filter(is_gone)
                .map(|it| Rc::clone(it.0)),
        );
        for key in gone {
            let (name, items) = ("TAKE".to_owned(), vec![(key, None)]);
            self.add(Change { name, items });
        }
    }

    fn add(&mut self, change: Change) {
        if let Some(cell) = change.items.first().and_then(|it| cell_of(it.0.as_bytes())) {
            change.apply_to(&mut self.store);
            self.changes.entry(cell).or_default().push(change);
        }
    }

    pub(super) fn end_batch(&mut self, index: u64, time: &RangeInclusive<i64>, seen_ms: u64) {
        let changes = std::mem::take(&mut self.changes).into_iter();
        self.batches.extend(changes.map(|(cell, changes)| Batch {
            cell,
            index,
            time: time.clone(),
            seen_ms,
            changes,
        }));
    }
}
