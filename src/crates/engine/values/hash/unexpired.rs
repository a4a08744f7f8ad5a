//! A view of a hash without its expired fields, for commands that read fields.
//!
//! A read normally removes expired fields first. While the node must not write (see
//! [`crate::Keyspace::hides_only`]) they stay stored, and this view filters them out.

use holdfast_formats::{DecimalBuffer, Element};

use super::HashRef;

type Pair<'a> = (Element<'a>, Element<'a>);

/// The fields of a hash that have not expired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnexpiredFields<'a> {
    hash: HashRef<'a>,
    /// The current time, if at least one stored field has expired.
    hides_at_ms: Option<i64>,
}

impl<'a> UnexpiredFields<'a> {
    /// The fields of `hash` at `now_ms`.
    #[inline]
    pub(crate) fn new(hash: HashRef<'a>, now_ms: i64) -> Self {
        let has_due = hash.ttls().is_any_due(now_ms);
        Self {
            hash,
            hides_at_ms: has_due.then_some(now_ms),
        }
    }

    /// The stored hash, if it has no expired field.
    pub(crate) fn as_stored(self) -> Option<HashRef<'a>> {
        self.hides_at_ms.is_none().then_some(self.hash)
    }

    /// The number of fields.
    pub(crate) fn len(self) -> usize {
        let due_count = |now_ms| self.hash.ttls().due_count(now_ms, usize::MAX);
        self.hash.len() - self.hides_at_ms.map_or(0, due_count)
    }

    /// The value of a field.
    pub(crate) fn get(self, name: &[u8]) -> Option<Element<'a>> {
        self.hash.get(name).filter(|_| self.shows(name))
    }

    /// How many names [`Self::get`] may have to compare.
    pub(crate) fn lookup_len(self) -> usize {
        self.hash.as_listpack().map_or(1, |_| self.hash.len())
    }

    /// Whether the field exists.
    pub(crate) fn contains(self, name: &[u8]) -> bool {
        self.hash.contains(name) && self.shows(name)
    }

    /// All fields with their values, in the order of [`HashRef::in_order`].
    pub(crate) fn iter(self) -> impl Iterator<Item = Pair<'a>> {
        let pairs = self.hash.in_order();
        pairs.filter(move |&(name, _)| self.shows_element(name))
    }

    /// Visits fields as [`HashRef::scan`] does.
    pub(crate) fn scan(
        self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, Element<'_>),
    ) -> Option<u64> {
        self.hash.scan(from, count, &mut |name, value| {
            if self.shows_element(name) {
                visit(name, value);
            }
        })
    }

    fn shows(self, name: &[u8]) -> bool {
        let is_live_at = |now_ms| self.hash.deadline(name).is_none_or(|at_ms| at_ms > now_ms);
        self.hides_at_ms.is_none_or(is_live_at)
    }

    fn shows_element(self, name: Element<'_>) -> bool {
        self.hides_at_ms.is_none() || self.shows(name.to_bytes(&mut DecimalBuffer::new()))
    }
}
