//! Moves allocations out of the allocator's sparse pages, so that those become empty.
//!
//! A block moves by being copied, and the allocator chooses where to. It fills one page before it
//! takes the next, so a page that has received a block is left alone for the rest of the pass. When
//! the pass ends, each page is therefore either about full or free of movable blocks.
//!
//! A move keeps contents, order and capacity. What a snapshot or the undo log shares does not move.

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::mem::take;
use std::ops::ControlFlow;
use std::sync::Arc;

use holdfast_formats::{Intset, Listpack};

use crate::packed::{self, Packed, PackedEither};
use crate::table::{BucketCursor, Table};

/// The work of one step, in bytes copied.
pub(crate) const STEP_BYTES: usize = 128 << 10;
/// A value that cannot be resumed is given up once its step has done this much work.
const STEP_BYTES_MAX: usize = 2 << 20;
/// Looking at an item costs about as much as copying this many bytes.
pub(crate) const VISIT_BYTES: usize = 128;
/// A page counts as full with up to one free block in this many.
const BLOCKS_PER_HOLE: usize = 32;

/// An address within memory that stays allocated for `'a`.
#[derive(Clone, Copy, Debug)]
pub struct Block<'a>(*const u8, PhantomData<&'a u8>);

impl<'a> Block<'a> {
    /// The block that contains `part`. An empty part may have none.
    pub fn of<T: ?Sized>(part: &'a T) -> Option<Self> {
        (size_of_val(part) > 0).then_some(Self(std::ptr::from_ref(part).cast(), PhantomData))
    }

    /// The address.
    pub const fn as_ptr(self) -> *const u8 {
        self.0
    }
}

/// A page of the allocator: blocks of one size, which return to the operating system only together.
#[derive(Clone, Copy, Debug)]
pub struct Page {
    /// Where it starts.
    pub address: usize,
    /// The size of each block.
    pub block_bytes: usize,
    /// The size of the allocated blocks.
    pub used_bytes: usize,
    /// The size of all blocks.
    pub bytes: usize,
}

/// Asks the allocator for the page of a block.
pub type FindPage = fn(Block<'_>) -> Option<Page>;

/// What defragmentation has looked at.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Blocks that moved.
    pub hits: u64,
    /// Blocks that stayed.
    pub misses: u64,
    /// Keys of which a block moved.
    pub key_hits: u64,
    /// Keys of which none did.
    pub key_misses: u64,
}

/// The pages that a pass has taken blocks from, or moved blocks to.
#[derive(Debug)]
pub(crate) struct Pages {
    find: FindPage,
    roles: Table<(usize, Role)>,
    /// The size of all sources.
    vacated_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Source { bytes: usize },
    Target,
}

impl Pages {
    pub(crate) const fn new(find: FindPage) -> Self {
        Self {
            find,
            roles: Table::new(),
            vacated_bytes: 0,
        }
    }

    pub(crate) const fn vacated_bytes(&self) -> usize {
        self.vacated_bytes
    }

    pub(crate) fn allocated_bytes(&self) -> usize {
        self.roles.allocated_bytes()
    }

    /// The page of a block, if the block should leave it.
    pub(crate) fn to_vacate(&self, block: Option<Block<'_>>) -> Option<Page> {
        let page = (self.find)(block?)?;
        let is_target = |known: &_| *known == (page.address, Role::Target);
        let is_sparse = page.used_bytes < page.bytes - page.bytes / BLOCKS_PER_HOLE;
        (is_sparse && self.roles.get(hash(page.address), is_target).is_none()).then_some(page)
    }

    fn assign(&mut self, Page { address, .. }: Page, role: Role) {
        let bytes_of = |role| match role {
            Role::Source { bytes } => bytes,
            Role::Target => 0,
        };
        self.vacated_bytes += bytes_of(role);
        if let Some((_, known)) = self.roles.get_mut(hash(address), |it| it.0 == address) {
            self.vacated_bytes -= bytes_of(std::mem::replace(known, role));
        } else {
            self.roles
                .insert_unique(hash(address), (address, role), |it| hash(it.0));
        }
    }
}

/// Fibonacci hashing. [`Table`] needs good high bits, and uses the low ones only as a tag.
const fn hash(address: usize) -> u64 {
    (address as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Moves the blocks of one step, and counts its work.
pub(crate) struct Mover<'p> {
    pub(crate) pages: &'p mut Pages,
    pub(crate) counts: &'p mut Counts,
    /// Where the current key's hash or set continues, if a step has ended within it.
    pub(crate) within_value: &'p mut Option<BucketCursor>,
    pub(crate) work_bytes: usize,
}

impl Mover<'_> {
    /// Breaks once the step has done its work.
    pub(crate) const fn proceed(&self) -> ControlFlow<()> {
        match self.work_bytes < STEP_BYTES {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }

    /// Calls `reallocate` if the block that `owner` points to should move.
    pub(crate) fn offer<T>(
        &mut self,
        owner: &mut T,
        block_of: impl Fn(&T) -> Option<Block<'_>>,
        reallocate: impl FnOnce(&mut T),
    ) {
        self.work_bytes += VISIT_BYTES;
        let Some(source) = self.pages.to_vacate(block_of(owner)) else {
            self.counts.misses += 1;
            return;
        };
        reallocate(owner);
        self.counts.hits += 1;
        self.work_bytes += source.block_bytes;
        self.pages.assign(
            source,
            Role::Source {
                bytes: source.bytes,
            },
        );
        if let Some(target) = block_of(owner).and_then(self.pages.find) {
            self.pages.assign(target, Role::Target);
        }
    }

    /// Visits as many of a value's items as [`STEP_BYTES_MAX`] allows.
    pub(crate) fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        mut visit: impl FnMut(T, &mut Self),
    ) {
        for item in items {
            if self.work_bytes >= STEP_BYTES_MAX {
                return;
            }
            self.work_bytes += VISIT_BYTES;
            visit(item, self);
        }
    }

    /// Offers the block of an `Arc` and returns its contents, unless they are shared.
    pub(crate) fn enter<'a, T: Default>(&mut self, shared: &'a mut Arc<T>) -> Option<&'a mut T> {
        Arc::get_mut(shared)?;
        let reallocate = |it: &mut Arc<T>| {
            *it = Arc::new(take(Arc::get_mut(it).expect("it is not shared")));
        };
        self.offer(shared, |it| Block::of(&**it), reallocate);
        Arc::get_mut(shared)
    }
}

/// A pointer to one block.
pub(crate) trait Reallocate {
    /// Offers that block, but none that its contents point to.
    fn offer(&mut self, mover: &mut Mover<'_>);
}

impl<T> Reallocate for Box<T> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        mover.offer(self, |it| Block::of(&**it), packed::move_box);
    }
}

impl<H> Reallocate for Packed<H> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        mover.offer(self, |it| Block::of(it.len_field()), Self::move_block);
    }
}

impl<A, B> Reallocate for PackedEither<A, B> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        match self.as_first_mut() {
            Some(first) => first.offer(mover),
            None => mover.offer(self, |it| Block::of(it.as_second()?.0), Self::move_second),
        }
    }
}

impl<T> Reallocate for Vec<T> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        let reallocate = |it: &mut Self| {
            let mut old = std::mem::replace(it, Self::with_capacity(it.capacity()));
            it.append(&mut old);
        };
        mover.offer(self, |it| Block::of(it.first()?), reallocate);
    }
}

impl<T> Reallocate for VecDeque<T> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        let reallocate = |it: &mut Self| {
            let mut old = std::mem::replace(it, Self::with_capacity(it.capacity()));
            it.append(&mut old);
        };
        mover.offer(self, |it| Block::of(it.front()?), reallocate);
    }
}

impl Reallocate for Box<[u8]> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        mover.offer(self, |it| Block::of(&**it), |it| *it = it.clone());
    }
}

impl Reallocate for Arc<[u8]> {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        if Self::get_mut(self).is_some() {
            mover.offer(self, |it| Block::of(&**it), |it| *it = Self::from(&**it));
        }
    }
}

impl Reallocate for Listpack {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        mover.offer(self, |it| Block::of(it.bytes()), |it| *it = it.clone());
    }
}

impl Reallocate for Intset {
    fn offer(&mut self, mover: &mut Mover<'_>) {
        mover.offer(self, |it| Block::of(it.bytes()), |it| *it = it.clone());
    }
}
