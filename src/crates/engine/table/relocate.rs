//! Defragments a table bucket by bucket, so that a step can end after any item.

use std::mem::replace;
use std::ops::ControlFlow::{self, Continue};

use hashbrown::HashTable;

use super::{Hold, Shape, SharedTable, Table, inner_hash, room_in};
use crate::packed::Packed;
use crate::relocate::{Block, Mover, Reallocate, VISIT_BYTES};

/// A position in a table. Any table accepts it. If its segment is resized between two steps, some
/// items are left for the next pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BucketCursor {
    /// A hash in the range of the segment.
    hash: u64,
    bucket: usize,
}

impl<T> Table<T> {
    /// Offers the segments and visits the items, until the step is over. An item for which `visit`
    /// breaks is visited again.
    pub(crate) fn relocate(
        &mut self,
        mover: &mut Mover<'_>,
        cursor: &mut BucketCursor,
        rehash: impl Fn(&T) -> u64,
        visit: impl FnMut(&mut T, &mut Mover<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if self.is_empty() {
            // Only an item tells where the buckets are, so these could not be offered.
            *self = Self::new();
            return Continue(());
        }
        let rebuild = |items: &mut HashTable<T>| {
            let hash_of = |item: &T| inner_hash(rehash(item));
            for item in replace(
                items,
                HashTable::with_capacity(room_in(items.num_buckets())),
            ) {
                items.insert_unique(hash_of(&item), item, hash_of);
            }
        };
        self.relocate_segments(mover, cursor, |_, items| Some(items), rebuild, visit)
    }
}

impl<H: Clone + Default> SharedTable<Packed<H>> {
    /// Offers the segments and elements of a hash or set, from [`Mover::within_value`] on.
    #[expect(
        clippy::redundant_closure_for_method_calls,
        reason = "the method fixes the mover's lifetime"
    )]
    pub(crate) fn relocate(&mut self, mover: &mut Mover<'_>) {
        let mut cursor = mover.within_value.unwrap_or_default();
        let flow = self.relocate_segments(
            mover,
            &mut cursor,
            |mover, items| mover.enter(items),
            move_buckets,
            |item, mover| {
                item.offer(mover);
                Continue(())
            },
        );
        *mover.within_value = flow.is_break().then_some(cursor);
    }

    /// Like [`Self::relocate`], for a value's second table. It gets one step's work of its own, and
    /// is not resumed.
    pub(crate) fn relocate_start(&mut self, mover: &mut Mover<'_>) {
        let work_bytes = std::mem::take(&mut mover.work_bytes);
        self.relocate(mover);
        mover.work_bytes += work_bytes;
        *mover.within_value = None;
    }
}

impl<T, H: Hold<Item = T>> Table<T, H> {
    fn relocate_segments(
        &mut self,
        mover: &mut Mover<'_>,
        cursor: &mut BucketCursor,
        enter: impl for<'h> Fn(&mut Mover<'_>, &'h mut H) -> Option<&'h mut HashTable<T>>,
        reallocate: impl Fn(&mut HashTable<T>),
        mut visit: impl FnMut(&mut T, &mut Mover<'_>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        loop {
            let (items, next_hash) = match &mut self.shape {
                Shape::One(items) => (Some(items), None),
                Shape::Many(segments) => {
                    let stretch = segments.in_order(cursor.hash).next();
                    let next_hash = stretch.and_then(|stretch| stretch.next_hash);
                    (enter(mover, segments.held_mut(cursor.hash)), next_hash)
                }
            };
            if let Some(items) = items {
                if cursor.bucket == 0 {
                    mover.offer(items, |it| Block::of(it.iter().next()?), &reallocate);
                }
                while cursor.bucket < items.num_buckets() {
                    if let Some(item) = items.get_bucket_mut(cursor.bucket) {
                        visit(item, mover)?;
                    }
                    cursor.bucket += 1;
                    mover.proceed()?;
                }
            }
            let Some(hash) = next_hash else {
                return Continue(());
            };
            *cursor = BucketCursor { hash, bucket: 0 };
            mover.work_bytes += VISIT_BYTES;
            mover.proceed()?;
        }
    }
}

/// Only a clone keeps each element in its bucket, and so HKEYS in the order of HVALS. Placeholders
/// are cloned instead of the elements, which may be large.
fn move_buckets<H: Clone + Default>(items: &mut HashTable<Packed<H>>) {
    let take = |item| replace(item, Packed::new(H::default(), &[]));
    let elements: Vec<_> = items.iter_mut().map(take).collect();
    *items = items.clone();
    for (item, element) in items.iter_mut().zip(elements) {
        *item = element;
    }
}
