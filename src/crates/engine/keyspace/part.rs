//! What a change is about to touch, so that a rollback or a snapshot need not copy a large value.

use std::ops::Range;

use holdfast_formats::DecimalBuffer;

use crate::values::direction::Direction;
use crate::values::sorted_set::SortedSetRef;
use crate::values::unordered::Unordered;

/// For a change of more ranks than this, a clone is cheaper than a copy of their members.
const RANKS_LEN_MAX: usize = 4096;

/// The part of a key that may change.
pub(crate) enum Part<'p, 'n> {
    /// The whole key.
    All,
    /// Only its TTL, or whether it is blessed.
    Ttl,
    /// Only the bytes of its string in these ranges, and those that it gains at its end.
    Bytes(&'p mut dyn Iterator<Item = Range<usize>>),
    /// Only the end of its stream, by exactly one new entry.
    StreamEnd,
    /// Only these fields or members of its hash, set or sorted set.
    Elements(&'p mut dyn Iterator<Item = &'n [u8]>),
    /// Only the members at these ranks of its sorted set.
    Ranks(&'p dyn Fn(SortedSetRef<'_>) -> Range<usize>),
    /// Only the first expired elements of its hash or set.
    DueFields { now_ms: i64, count_max: usize },
}

impl Part<'_, '_> {
    /// Visits the names of the elements that may change. `None` if all of `items` must be copied.
    pub(crate) fn for_each_name(
        &mut self,
        items: Unordered<'_>,
        mut visit: impl FnMut(&[u8]),
    ) -> Option<()> {
        match (self, items) {
            (Self::Ttl, _) => {}
            (Self::Elements(names), _) => names.for_each(visit),
            (Self::DueFields { now_ms, count_max }, Unordered::Hash(hash)) => {
                hash.for_each_due(*now_ms, *count_max, &mut visit);
            }
            (Self::DueFields { now_ms, count_max }, Unordered::Set(set)) => {
                set.for_each_due(*now_ms, *count_max, &mut visit);
            }
            (Self::Ranks(ranks), Unordered::SortedSet(set)) => {
                let ranks = Some(ranks(set)).filter(|it| it.len() <= RANKS_LEN_MAX)?;
                for (member, _) in set.range(ranks, Direction::Forward) {
                    visit(member.to_bytes(&mut DecimalBuffer::new()));
                }
            }
            _ => return None,
        }
        Some(())
    }
}
