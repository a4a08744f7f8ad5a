//! A view of a set without its expired members, for the reason given in `values/hash/unexpired.rs`.

use holdfast_formats::{DecimalBuffer, Element};

use super::SetRef;

/// The members of a set that have not expired.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnexpiredMembers<'a> {
    /// All members.
    pub(crate) stored: SetRef<'a>,
    /// The current time, if at least one of them has expired.
    pub(crate) hides_at_ms: Option<i64>,
}

impl<'a> UnexpiredMembers<'a> {
    pub(crate) fn len(self) -> usize {
        let due_count = |now_ms| self.stored.ttls().due_count(now_ms, usize::MAX);
        self.stored.len() - self.hides_at_ms.map_or(0, due_count)
    }

    pub(crate) fn contains(self, member: &[u8]) -> bool {
        self.stored.contains(member) && self.shows(Element::Text(member))
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Element<'a>> {
        self.stored.iter().filter(move |&it| self.shows(it))
    }

    pub(crate) fn in_order(self) -> impl Iterator<Item = Element<'a>> {
        self.stored.in_order_where(move |it| self.shows(it))
    }

    /// Whether a stored member has not expired.
    #[inline]
    pub(crate) fn shows(self, member: Element<'_>) -> bool {
        self.hides_at_ms.is_none_or(|now_ms| {
            let at_ms = self
                .stored
                .deadline(member.to_bytes(&mut DecimalBuffer::new()));
            at_ms.is_none_or(|at_ms| at_ms > now_ms)
        })
    }
}
