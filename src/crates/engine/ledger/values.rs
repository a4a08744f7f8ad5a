//! The parts of a ledger as values of the keyspace: its head is a string, its tables are hashes and sorted sets, and its
//! journal is a stream.

use holdfast_formats::Element;
use holdfast_formats::rdb::StreamId;
use holdfast_ledger::journal::Stored;
use holdfast_ledger::{Due, Journal, ReadOrder, Table};

use super::guard::ARCHIVER_GROUP;
use crate::keyspace::Entry;
use crate::value::{Collection as _, ValueRef};
use crate::values::direction::Direction;
use crate::values::hash::HashValue;
use crate::values::sorted_set::SortedSet;
use crate::values::stream::{Group, StreamValue};
use crate::values::string::StringRef;

/// The bytes of a string that may be a head.
#[inline]
pub(crate) const fn text_of(value: ValueRef<'_>) -> Option<&[u8]> {
    match value {
        ValueRef::String(StringRef::Whole(bytes) | StringRef::Edited(bytes)) => Some(bytes),
        _ => None,
    }
}

/// `None` unless the value is a head.
#[inline]
pub(crate) fn due_of(value: ValueRef<'_>) -> Option<Due> {
    Due::of(text_of(value)?)
}

impl Table for Entry {
    fn fields_count(&self) -> usize {
        match self.value() {
            ValueRef::Hash(hash) => hash.len(),
            ValueRef::SortedSet(set) => set.len(),
            _ => 0,
        }
    }

    fn get(&self, field: &[u8]) -> Option<Element<'_>> {
        HashValue::of(self.value())?.get(field)
    }

    fn warm(&self, fields: &[&[u8]]) {
        HashValue::of(self.value()).inspect(|it| it.warm(fields));
    }

    fn scan(
        &self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        HashValue::of(self.value())?.scan(from, count, visit)
    }

    fn at_rank(&self, rank: usize) -> Option<(Element<'_>, f64)> {
        SortedSet::of(self.value())?.at_rank(rank)
    }
}

impl Journal for StreamValue {
    fn entries_count(&self) -> u64 {
        self.len()
    }

    fn end(&self) -> (StreamId, u64) {
        (self.last_id(), self.entries_added())
    }

    fn entry(&self, id: StreamId) -> Option<Stored<'_>> {
        self.get(id).map(|it| Stored::of_pairs(it.id, it.pairs()))
    }

    fn id_at(&self, position: u64) -> Option<StreamId> {
        self.id_at(position)
    }

    fn entries(
        &self,
        from: StreamId,
        to: StreamId,
        order: ReadOrder,
    ) -> Box<dyn Iterator<Item = Stored<'_>> + '_> {
        let direction = match order {
            ReadOrder::OldestFirst => Direction::Forward,
            ReadOrder::NewestFirst => Direction::Backward,
        };
        Box::new(
            self.range(from, to, direction)
                .map(|it| Stored::of_pairs(it.id, it.pairs())),
        )
    }

    fn first_unacknowledged(&self) -> Option<(&[u8], StreamId)> {
        let needs_from = |group: &Group| {
            let unread = group.last_id.next().unwrap_or(StreamId::MAX);
            group
                .next_pending(StreamId::MIN)
                .map_or(unread, |it| it.min(unread))
        };
        let groups = self.groups().filter(|it| it.0 != ARCHIVER_GROUP.as_bytes());
        groups
            .map(|(name, group)| (name, needs_from(group)))
            .min_by_key(|it| it.1)
    }

    fn share(&self) -> Box<dyn Journal> {
        Box::new(self.entries_alone())
    }

    fn memory_bytes(&self) -> usize {
        self.allocated_bytes()
    }
}
