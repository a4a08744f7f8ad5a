//! The column of a NUMERIC field. It compares numbers by their [`ordinal`].

use std::ops::RangeInclusive;

use super::documents::Documents;
use super::ordered::Ordered;
use super::paged::Paged;
use super::{Bytes, Id};
use crate::value::{numbers, ordinal};

#[derive(Debug, Default)]
pub(crate) struct Numbers {
    values: Paged<Bytes>,
    ordered: Ordered<i64>,
    /// The documents that have a number.
    holders_count: usize,
}

impl Numbers {
    pub(super) fn set(&mut self, id: Id, encoded: &[u8], documents: &Documents) {
        if self.values.get(id)[..] == *encoded {
            return;
        }
        let before = self.values.replace(id, Bytes::from(encoded));
        for number in numbers(&before) {
            self.ordered.remove(&ordinal(number), id, documents);
        }
        for number in numbers(encoded) {
            self.ordered.insert(ordinal(number), id, documents);
        }
        self.holders_count += usize::from(!encoded.is_empty());
        self.holders_count -= usize::from(!before.is_empty());
    }

    /// Whether no document has two different numbers.
    pub(crate) const fn is_single_valued(&self) -> bool {
        self.ordered.len() == self.holders_count
    }

    /// The ordinals of a document's numbers.
    pub(crate) fn of(&self, id: Id) -> impl Iterator<Item = i64> {
        numbers(self.values.get(id)).map(ordinal)
    }

    /// The documents in a range, by number and key, each once for every number that it has there.
    pub(crate) fn between(
        &self,
        range: &RangeInclusive<i64>,
    ) -> impl DoubleEndedIterator<Item = Id> + use<'_> {
        self.ordered.between(range).flatten().map(|it| it.1)
    }

    /// How many [`Self::between`] lists.
    pub(crate) fn count_between(&self, range: &RangeInclusive<i64>) -> usize {
        self.ordered.between(range).map(<[_]>::len).sum()
    }
}
