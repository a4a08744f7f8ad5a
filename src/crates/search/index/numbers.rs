//! The column of a NUMERIC field. It compares numbers by their [`ordinal`].

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::paged::Paged;
use super::{Bytes, Id};
use crate::value::{numbers, ordinal};

#[derive(Debug, Default)]
pub(crate) struct Numbers {
    values: Paged<Bytes>,
    ordered: BTreeSet<(i64, Id)>,
}

impl Numbers {
    pub(super) fn set(&mut self, id: Id, encoded: &[u8]) {
        if self.values.get(id)[..] == *encoded {
            return;
        }
        let before = self.values.replace(id, Bytes::from_slice(encoded));
        for number in numbers(&before) {
            self.ordered.remove(&(ordinal(number), id));
        }
        self.ordered
            .extend(numbers(encoded).map(|it| (ordinal(it), id)));
    }

    /// The ordinals of a document's numbers.
    pub(crate) fn of(&self, id: Id) -> impl Iterator<Item = i64> {
        numbers(self.values.get(id)).map(ordinal)
    }

    /// The documents in a range, each once for every number that it has there.
    pub(crate) fn between(&self, range: &RangeInclusive<i64>) -> impl Iterator<Item = Id> {
        let from_start = self.ordered.range((*range.start(), 0)..);
        from_start
            .take_while(|it| it.0 <= *range.end())
            .map(|it| it.1)
    }
}
