//! A borrowed view of a sorted set. A small set may share an allocation with its key.

use std::ops::Range;

use holdfast_formats::{DecimalBuffer, Element, ListpackRef};

use super::indexed::Indexed;
use super::pairs::{Pairs, PairsRef};
use super::range;
use super::{Form, Iter, LexRange, ScoreRange, SortedSet};
use crate::values::direction::Direction;

/// A read-only view of a sorted set.
#[derive(Clone, Copy)]
pub struct SortedSetRef<'a>(pub(super) View<'a>);

#[derive(Clone, Copy)]
pub(super) enum View<'a> {
    Pairs(PairsRef<'a>),
    Indexed(&'a Indexed),
}

impl<'a> SortedSetRef<'a> {
    /// A view of a listpack that came from a sorted set. It is not checked.
    #[inline]
    pub(crate) const fn of_listpack(block: ListpackRef<'a>) -> Self {
        Self(View::Pairs(PairsRef::of_own_block(block)))
    }

    /// A copy that owns its contents.
    #[must_use]
    pub fn to_value(self) -> SortedSet {
        SortedSet {
            form: match self.0 {
                View::Pairs(pairs) => Form::Pairs(Pairs::of_own_block(pairs.block().to_listpack())),
                View::Indexed(set) => Form::Indexed(Box::new(set.clone())),
            },
        }
    }

    /// A member's score.
    #[must_use]
    pub fn score(self, member: &[u8]) -> Option<f64> {
        match self.0 {
            View::Pairs(pairs) => pairs.score(member),
            View::Indexed(set) => set.score(member),
        }
    }

    /// How many members there are.
    #[must_use]
    pub fn len(self) -> usize {
        match self.0 {
            View::Pairs(pairs) => pairs.len(),
            View::Indexed(set) => set.len(),
        }
    }

    /// Whether there is no member.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// The rank of a member, counted in `direction`.
    #[must_use]
    pub fn rank(self, member: &[u8], direction: Direction) -> Option<usize> {
        let rank = match self.0 {
            View::Pairs(pairs) => pairs.rank_of_member(member),
            View::Indexed(set) => set.rank_of_member(member),
        }?;
        Some(match direction {
            Direction::Forward => rank,
            Direction::Backward => self.len() - 1 - rank,
        })
    }

    /// The ranks, in ascending order, of the elements whose scores lie in the range. Its length is
    /// their count.
    #[must_use]
    pub fn ranks_by_score(self, range: &ScoreRange) -> Range<usize> {
        self.ranks_between(range.boundaries())
    }

    /// The elements from the score `first` up to, but without, `end`. It searches only for the start.
    pub(crate) fn between_scores(
        self,
        first: f64,
        end: f64,
    ) -> impl Iterator<Item = (Element<'a>, f64)> {
        let start = self.rank_at(range::Boundary::BeforeScore(first));
        self.range(start..self.len(), Direction::Forward)
            .take_while(move |&(_, score)| score < end)
    }

    /// The ranks, in ascending order, of the elements whose members lie in the range.
    #[must_use]
    pub fn ranks_by_lex(self, range: &LexRange<'_>) -> Range<usize> {
        let (Some((_, lowest)), Some((_, highest))) =
            (self.at_rank(0), self.at_rank(self.len().saturating_sub(1)))
        else {
            return 0..0;
        };
        if lowest.total_cmp(&highest).is_eq() {
            return self.ranks_between(range.boundaries(lowest));
        }
        let start = self.first_rank(|member| range.min.lies_before(member));
        let end = self.first_rank(|member| !range.max.lies_behind(member));
        start..end.max(start)
    }

    /// Iterates over a range of ascending ranks, ignoring those past the end. `Backward` starts at
    /// the last of them.
    #[must_use]
    pub fn range(self, ranks: Range<usize>, direction: Direction) -> Iter<'a> {
        let ranks = self.clamp(ranks);
        match self.0 {
            View::Pairs(pairs) => Iter::of_pairs(pairs, ranks, direction),
            View::Indexed(set) => Iter::of_indexed(set, ranks, direction),
        }
    }

    /// All elements in ascending order.
    #[must_use]
    pub fn iter(self) -> Iter<'a> {
        self.range(0..self.len(), Direction::Forward)
    }

    /// The element of this rank; with random ranks, a random element.
    #[must_use]
    pub fn at_rank(self, rank: usize) -> Option<(Element<'a>, f64)> {
        self.range(rank..rank.checked_add(1)?, Direction::Forward)
            .next()
    }

    /// Visits about `count` elements from a cursor, initially 0. Returns the next cursor, or `None`
    /// at the end. Elements present throughout are visited at least once. A small set is visited in
    /// one call, in order; a large one in hash order (see `Table::scan`).
    pub fn scan(
        self,
        from: u64,
        count: usize,
        visit: &mut dyn FnMut(Element<'_>, f64),
    ) -> Option<u64> {
        match self.0 {
            View::Pairs(_) => {
                self.iter().for_each(|(member, score)| visit(member, score));
                None
            }
            View::Indexed(set) => set.scan(from, count, &mut |member, score| {
                visit(Element::Text(member), score);
            }),
        }
    }

    /// The ranks of the first `count` elements in `direction`, or of all if there are fewer.
    pub(crate) fn first_ranks(self, count: usize, direction: Direction) -> Range<usize> {
        let len = self.len();
        match direction {
            Direction::Forward => 0..count.min(len),
            Direction::Backward => len.saturating_sub(count)..len,
        }
    }

    /// The name that `OBJECT ENCODING` reports.
    #[must_use]
    pub fn encoding_name(self) -> &'static str {
        match self.0 {
            View::Pairs(_) => "listpack",
            View::Indexed(_) => "skiplist",
        }
    }

    /// The listpack, if the set uses that encoding. RDB files and DUMP payloads store it unchanged.
    #[must_use]
    pub fn as_listpack(self) -> Option<ListpackRef<'a>> {
        match self.0 {
            View::Pairs(pairs) => Some(pairs.block()),
            View::Indexed(_) => None,
        }
    }

    /// The heap size in bytes.
    #[must_use]
    pub fn allocated_bytes(self) -> usize {
        match self.0 {
            View::Pairs(pairs) => pairs.block().bytes_len(),
            View::Indexed(set) => set.allocated_bytes(),
        }
    }

    /// The approximate number of allocations, which decides on lazy freeing.
    #[must_use]
    pub fn weight(self) -> usize {
        match self.0 {
            View::Pairs(_) => 1,
            View::Indexed(set) => set.weight(),
        }
    }

    /// Binary search for the first rank whose member `is_past`, as if the members were sorted.
    fn first_rank(self, is_past: impl Fn(&[u8]) -> bool) -> usize {
        let (mut from, mut to) = (0, self.len());
        let mut text = DecimalBuffer::new();
        while from < to {
            let middle = from + (to - from) / 2;
            let found = self.at_rank(middle);
            if found.is_some_and(|(member, _)| is_past(member.to_bytes(&mut text))) {
                to = middle;
            } else {
                from = middle + 1;
            }
        }
        from
    }

    fn ranks_between(self, (from, to): (range::Boundary<'_>, range::Boundary<'_>)) -> Range<usize> {
        let start = self.rank_at(from);
        // An inverted range selects nothing.
        start..self.rank_at(to).max(start)
    }

    fn rank_at(self, boundary: range::Boundary<'_>) -> usize {
        match self.0 {
            View::Pairs(pairs) => pairs.rank(boundary),
            View::Indexed(set) => set.rank(boundary),
        }
    }

    pub(super) fn clamp(self, ranks: Range<usize>) -> Range<usize> {
        let end = ranks.end.min(self.len());
        ranks.start.min(end)..end
    }
}

impl std::fmt::Debug for SortedSetRef<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}
