//! `SortedSet`: members with scores, ordered by score, then by the members' bytes.
//!
//! A small set is one listpack. A large one, reported as `skiplist`, is an order-statistics tree
//! with a hash index. No score is NaN or -0.0, a large set never converts back, and both encodings
//! give the same results.
//!
//! Files: `pairs` is the small encoding. `indexed` is the large one, built from `elements`, `tree`
//! and a hash table. `builder` builds either in bulk. `range` has ranges and boundaries, and `iter`
//! the iterator.
//!
//! Every range is first turned into ranks (`ranks_by_score`, `ranks_by_lex`: one or two searches),
//! so that counting, walking with offset and limit, and removing are the same for all of them.

mod builder;
mod elements;
mod indexed;
mod iter;
mod pairs;
mod range;
mod shared;
mod tree;
mod view;

use std::ops::Range;

use holdfast_formats::Listpack;

pub(crate) use builder::SortedSetBuilder;
pub use iter::Iter;
pub use range::{LexBound, LexRange, ScoreBound, ScoreRange};
pub use shared::SharedElements;
pub use view::SortedSetRef;

use crate::keyspace::{Compact, CompactBlock, CompactKind};
use crate::relocate::{Mover, Reallocate};
use crate::values::direction::Direction;
use crate::values::encodings::Encodings;
use indexed::Indexed;
use pairs::Pairs;
use view::View;

/// From this many insertions on, rebuilding a listpack is faster than scanning it for each.
const BULK_MEMBERS_MIN: usize = 16;
/// The most elements that a rebuild copies per insertion. This bounds its memory by the size of the
/// command, however large listpacks are configured to be.
const BULK_COPIES_MAX: usize = 8;

/// What an insertion did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inserted {
    /// The member is new.
    Added,
    /// The member was there with another score.
    Updated,
    /// The member was there with this score.
    Same,
}

/// Members with scores, in order.
#[derive(Clone)]
pub struct SortedSet {
    form: Form,
}

#[derive(Clone)]
enum Form {
    Pairs(Pairs),
    Indexed(Box<Indexed>),
}

impl SortedSet {
    /// An empty set.
    #[must_use]
    pub fn new() -> Self {
        Self {
            form: Form::Pairs(Pairs::new()),
        }
    }

    /// Loads a listpack of member and score pairs. `None` if it has an odd count, an invalid score,
    /// a duplicate member or pairs out of order.
    #[must_use]
    pub fn from_listpack(block: Listpack, encodings: &Encodings) -> Option<Self> {
        let pairs = Pairs::from_block(block)?;
        // As in Redis, members over the length threshold do not convert a loaded set.
        let fits = pairs.view().len() <= encodings.zset_max_listpack_entries;
        let mut set = Self {
            form: Form::Pairs(pairs),
        };
        if !fits {
            set.make_indexed(encodings);
        }
        Some(set)
    }

    /// Builds a set from elements in any order, faster than by inserting them one by one. `None` if
    /// a member comes twice or a score is NaN.
    #[must_use]
    pub fn from_elements<M: AsRef<[u8]>>(
        mut elements: Vec<(M, f64)>,
        encodings: &Encodings,
    ) -> Option<Self> {
        let mut fits = elements.len() <= encodings.zset_max_listpack_entries;
        for (member, score) in &mut elements {
            if score.is_nan() {
                return None;
            }
            *score += 0.0;
            fits &= member.as_ref().len() <= encodings.zset_max_listpack_value;
        }
        // Files hold the highest score first; the sort finds such runs in one pass.
        elements.sort_by(|one, two| {
            let by_score = one.1.total_cmp(&two.1);
            by_score.then_with(|| one.0.as_ref().cmp(two.0.as_ref()))
        });
        let mut block = Listpack::new();
        for (member, score) in &elements {
            fits &= block.has_room_for(member.as_ref().len() + pairs::SCORE_BYTES_MAX, 2);
            if !fits {
                let mut builder = SortedSetBuilder::new(elements.len(), encodings.seed);
                for (member, score) in elements {
                    builder.add(member.as_ref(), score);
                }
                let indexed = builder.finish_indexed()?;
                return Some(Self {
                    form: Form::Indexed(Box::new(indexed)),
                });
            }
            pairs::append(&mut block, member.as_ref(), *score);
        }
        Some(Self {
            form: Form::Pairs(Pairs::from_block(block)?),
        })
    }

    /// A borrowed view.
    #[inline]
    #[must_use]
    pub fn as_ref(&self) -> SortedSetRef<'_> {
        SortedSetRef(match &self.form {
            Form::Pairs(pairs) => View::Pairs(pairs.view()),
            Form::Indexed(set) => View::Indexed(set),
        })
    }

    /// Sets the score of a member, adding the member if it is new.
    ///
    /// -0.0 is kept as 0.0: Redis's small encoding does so too, and a state that depended on the
    /// encoding could differ between nodes.
    ///
    /// # Panics
    /// If the score is NaN, which has no place in the order.
    pub fn insert(&mut self, member: &[u8], score: f64, encodings: &Encodings) -> Inserted {
        assert!(!score.is_nan(), "a score is never NaN");
        let score = score + 0.0;
        if let Form::Pairs(pairs) = &mut self.form {
            if let Some(inserted) = pairs.update(member, score) {
                return inserted;
            }
            // The configured thresholds may exceed the maximum listpack size.
            let fits = pairs.view().len() < encodings.zset_max_listpack_entries
                && member.len() <= encodings.zset_max_listpack_value
                && pairs
                    .view()
                    .block()
                    .has_room_for(member.len() + pairs::SCORE_BYTES_MAX, 2);
            if fits {
                pairs.add(member, score);
                return Inserted::Added;
            }
            self.make_indexed(encodings);
        }
        match &mut self.form {
            Form::Indexed(set) => set.insert(member, score),
            Form::Pairs(_) => unreachable!("the set was made big above"),
        }
    }

    /// Like [`Self::insert`] for each member in turn, and calls `each` with the result. Skips a
    /// member if `condition` is false for its current and its new score.
    pub(crate) fn insert_many(
        &mut self,
        members: &[(f64, &[u8])],
        condition: Option<impl Fn(Option<f64>, f64) -> bool>,
        encodings: &Encodings,
        mut each: impl FnMut(Inserted),
    ) {
        let condition = condition.as_ref();
        let is_bulk = members.len() >= BULK_MEMBERS_MIN
            && matches!(self.form, Form::Pairs(_))
            && self.as_ref().len() <= members.len() * BULK_COPIES_MAX;
        if !is_bulk {
            for &(score, member) in members {
                if condition.is_none_or(|holds| holds(self.as_ref().score(member), score)) {
                    each(self.insert(member, score, encodings));
                }
            }
            return;
        }
        let mut builder = self.to_builder(members.len(), encodings);
        let mut has_changed = false;
        for &(score, member) in members {
            if condition.is_none_or(|holds| holds(builder.score(member), score)) {
                let inserted = builder.insert(member, score);
                has_changed |= inserted != Inserted::Same;
                each(inserted);
            }
        }
        if has_changed {
            *self = builder.finish(encodings).expect("a score is never NaN");
        }
    }

    /// Removes a member and returns its score.
    pub fn remove(&mut self, member: &[u8]) -> Option<f64> {
        match &mut self.form {
            Form::Pairs(pairs) => pairs.remove(member),
            Form::Indexed(set) => set.remove(member),
        }
    }

    /// Removes a range of ascending ranks, calling `each` on every element in order first. Costs
    /// about one search per 60 elements on top of the removals, and can be done incrementally.
    pub fn remove_ranks(&mut self, ranks: Range<usize>, each: impl FnMut(&[u8], f64)) -> usize {
        let ranks = self.as_ref().clamp(ranks);
        let count = ranks.len();
        match &mut self.form {
            Form::Pairs(pairs) => pairs.remove_ranks(ranks, each),
            Form::Indexed(set) => set.remove_ranks(ranks, each),
        }
        count
    }

    /// Builds the set that [`Self::remove_ranks`] would leave, in the same encoding, if that is
    /// faster: at least twice as many elements are removed as kept. This set can then be freed
    /// lazily.
    #[must_use]
    pub fn small_rest(&self, ranks: Range<usize>) -> Option<Self> {
        let Form::Indexed(set) = &self.form else {
            return None;
        };
        let ranks = self.as_ref().clamp(ranks);
        let staying_count = set.len() - ranks.len();
        (ranks.len() >= 2 * staying_count).then(|| Self {
            form: Form::Indexed(Box::new(set.without_ranks(ranks))),
        })
    }

    /// Removes and returns the first `count` elements in `direction`, or all if there are fewer.
    pub fn pop(&mut self, count: usize, direction: Direction) -> Vec<(Vec<u8>, f64)> {
        let ranks = self.as_ref().first_ranks(count, direction);
        let mut popped = Vec::with_capacity(ranks.len());
        self.remove_ranks(ranks, |member, score| popped.push((member.to_vec(), score)));
        if direction == Direction::Backward {
            popped.reverse();
        }
        popped
    }

    /// Leaves the compact encoding, however few the members are.
    pub(crate) fn make_indexed(&mut self, encodings: &Encodings) {
        // A conversion is usually followed by an insertion.
        let indexed = self.to_builder(1, encodings).finish_indexed();
        self.form = Form::Indexed(Box::new(indexed.expect("no member is twice in a set")));
    }

    fn to_builder(&self, more_count: usize, encodings: &Encodings) -> SortedSetBuilder {
        let mut builder = SortedSetBuilder::new(self.as_ref().len() + more_count, encodings.seed);
        builder.add_all(self.as_ref().iter());
        builder
    }

    /// Copies the parts that it shares with a clone.
    pub(crate) fn unshare(&mut self) {
        if let Form::Indexed(indexed) = &mut self.form {
            indexed.unshare();
        }
    }

    /// Offers its blocks for defragmentation.
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        match &mut self.form {
            Form::Pairs(pairs) => pairs.relocate(mover),
            Form::Indexed(indexed) => {
                indexed.offer(mover);
                indexed.relocate(mover);
            }
        }
    }
}

impl Compact for SortedSet {
    fn as_mere_block(&self) -> Option<CompactBlock<'_>> {
        Some(CompactKind::SortedSet.with(self.as_ref().as_listpack()?.bytes()))
    }

    fn copy_of(found: SortedSetRef<'_>) -> Self {
        found.to_value()
    }
}

impl Default for SortedSet {
    fn default() -> Self {
        Self::new()
    }
}

impl std::fmt::Debug for SortedSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.as_ref().fmt(f)
    }
}

#[cfg(test)]
mod tests;
