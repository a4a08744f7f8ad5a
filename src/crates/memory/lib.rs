//! The global allocator: mimalloc, plus a count of allocated bytes for `maxmemory` and the doctor's
//! `--memory`. Each thread counts locally and flushes to the global counter in large steps, which
//! avoids contention on one cache line.

#![expect(unsafe_code, reason = "`GlobalAlloc` is an unsafe trait")]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::{c_long, c_void};
use std::fs::File;
use std::mem::MaybeUninit;
use std::os::unix::fs::FileExt as _;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicIsize, AtomicUsize, Ordering};

use holdfast_engine::relocate::{Block, Page};
use libmimalloc_sys::{
    mi_heap_area_t, mi_option_arena_eager_commit, mi_option_arena_purge_immediate_size,
    mi_option_arena_purge_min_size, mi_option_purge_delay, mi_option_remap_threshold,
    mi_thread_init,
};
use mimalloc::MiMalloc;
use rustix::process::{Resource, getrlimit};

/// A thread flushes its local count once it reaches this many bytes, in either direction.
const FLUSH_THRESHOLD_BYTES: isize = 32 * 1024;
/// A larger block has a page of its own.
const CLASS_BYTES_MAX: usize = 80 << 10;

/// The allocated bytes that count against `maxmemory`. They have their own counter, because a
/// difference of two would be wrong while another thread changes both.
static COUNTED: AtomicIsize = AtomicIsize::new(0);
/// All other allocated bytes.
static EXEMPT: AtomicIsize = AtomicIsize::new(0);
/// What rounding up to size classes adds to all of them. Defragmentation cannot recover it.
static PADDING: AtomicIsize = AtomicIsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

/// The default of `mi_option_purge_delay`.
const PURGE_DELAY_MS: c_long = 1000;

/// The size of mimalloc's smallest page.
const PAGE_KIB_MIN: c_long = 64;

/// One thread's counts.
struct Local {
    flushed: Cell<isize>,
    unflushed: Cell<isize>,
    unflushed_padding: Cell<isize>,
    /// 0 before a thread's first flush and once it is ending: each change is then flushed.
    threshold: Cell<isize>,
    /// Whether the thread is inside [`Exemption::cover`].
    is_exempt: Cell<bool>,
}

thread_local! {
    static LOCAL: Local = const {
        Local {
            flushed: Cell::new(0),
            unflushed: Cell::new(0),
            unflushed_padding: Cell::new(0),
            threshold: Cell::new(0),
            is_exempt: Cell::new(false),
        }
    };
    static AT_EXIT: FlushAtExit = const { FlushAtExit };
}

/// Without LTO, only `try_with` is inlined; each `get` or `set` of a thread-local would be two calls.
/// It cannot fail, because [`Local`] has no destructor.
#[inline]
fn local<T: Default>(work: impl FnOnce(&Local) -> T) -> T {
    LOCAL.try_with(work).unwrap_or_default()
}

/// Mimalloc with a count of allocated bytes.
#[derive(Debug)]
pub struct Counting;

// These are internal, so `Cargo.toml` pins mimalloc's version. The public
// `mi_unsafe_heap_page_is_under_utilized` ignores pages that no thread owns, which hold all data
// from a snapshot. The public heap walk allows no other running thread.
// SAFETY: the signatures match those of the pinned mimalloc.
unsafe extern "C" {
    fn _mi_safe_ptr_page(address: *const c_void) -> *mut c_void;
    fn _mi_heap_area_init(area: *mut mi_heap_area_t, page: *mut c_void);
}

/// Under `ulimit -d`, makes only the pages in use count toward that limit. Otherwise mimalloc asks
/// for 128 MiB or more at once. If that fails it maps each page alone, and loses 64 KiB on each.
pub fn respect_data_limit() {
    if getrlimit(Resource::Data).current.is_some() {
        mimalloc::option_set(mi_option_arena_eager_commit, 0);
    }
}

/// Lets [`purge`] return every free page, and keeps that work from the threads that free them.
pub fn leave_pages_to_purge() {
    // By default only whole huge pages are returned, and defragmentation seldom empties one.
    mimalloc::option_set(mi_option_arena_purge_min_size, PAGE_KIB_MIN);
    // By default, freeing a block of 32 MiB purges it, or unmaps it if it has grown to that size.
    mimalloc::option_set(mi_option_arena_purge_immediate_size, c_long::MAX);
    mimalloc::option_set(mi_option_remap_threshold, 0);
}

/// Returns all free pages to the operating system now. Too slow for the command thread.
pub fn purge() {
    // SAFETY: any thread may call it at any time.
    unsafe { mi_thread_init() };
    mimalloc::collect(true);
}

/// Whether free pages go back to the operating system at once, or after a second. Without the delay,
/// each new large buffer costs page faults.
pub fn set_purge_at_once(is_at_once: bool) {
    static IS_AT_ONCE: AtomicBool = AtomicBool::new(false);
    if IS_AT_ONCE.swap(is_at_once, Ordering::Relaxed) == is_at_once {
        return;
    }
    if is_at_once {
        // Afterwards, mimalloc no longer looks for pages whose delay is still running.
        purge();
    }
    let delay_ms = if is_at_once { 0 } else { PURGE_DELAY_MS };
    mimalloc::option_set(mi_option_purge_delay, delay_ms);
}

/// Takes back the blocks that other threads have freed in this thread's pages, and gives up the
/// pages that are empty.
pub fn collect() {
    mimalloc::collect(false);
}

/// The page of a block, if mimalloc has allocated it. Blocks that another thread has freed may
/// count as used until [`collect`].
pub fn page_of(block: Block<'_>) -> Option<Page> {
    let mut area = MaybeUninit::uninit();
    // SAFETY: the lookup accepts any address. The block keeps its page allocated, and the page's
    // header is only read. Another thread may be changing its two counts, but an outdated
    // count only makes a block move, or stay, needlessly. All fields of the area are written.
    let area = unsafe {
        let page = _mi_safe_ptr_page(block.as_ptr().cast());
        if page.is_null() {
            return None;
        }
        _mi_heap_area_init(area.as_mut_ptr(), page);
        area.assume_init()
    };
    Some(Page {
        address: area.blocks.addr(),
        block_bytes: area.full_block_size,
        used_bytes: area.used * area.full_block_size,
        bytes: area.committed,
    })
}

/// How the process uses its resident memory, apart from mapped files.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    /// [`used_bytes`], with each allocation rounded up to its size class.
    pub allocated_bytes: usize,
    /// The rest: mostly free blocks in pages that are still in use.
    pub waste_bytes: usize,
}

impl Footprint {
    /// Asks the operating system.
    pub fn measure() -> Self {
        let padding = PADDING.load(Ordering::Relaxed) + local(|it| it.unflushed_padding.get());
        let allocated_bytes = used_bytes().saturating_add_signed(padding.max(0));
        Self {
            allocated_bytes,
            waste_bytes: Resident::read()
                .anonymous_bytes
                .saturating_sub(allocated_bytes),
        }
    }

    /// Both together.
    pub const fn active_bytes(self) -> usize {
        self.allocated_bytes + self.waste_bytes
    }
}

/// The resident memory of the process.
#[derive(Clone, Copy, Debug)]
pub struct Resident {
    /// All of it.
    pub bytes: usize,
    /// The part that no file backs.
    pub anonymous_bytes: usize,
}

impl Resident {
    /// Asks the operating system. Both figures are 0 if it does not say.
    pub fn read() -> Self {
        // Opening the file costs several times as much as reading it.
        static STATM: LazyLock<Option<File>> =
            LazyLock::new(|| File::open("/proc/self/statm").ok());
        let mut buffer = [0; 256];
        let count = STATM
            .as_ref()
            .and_then(|it| it.read_at(&mut buffer, 0).ok());
        let statm = str::from_utf8(&buffer[..count.unwrap_or(0)]).unwrap_or_default();
        let pages = |index| statm.split(' ').nth(index)?.parse::<usize>().ok();
        let [bytes, shared_bytes] =
            [1, 2].map(|at| pages(at).unwrap_or(0) * rustix::param::page_size());
        Self {
            bytes,
            anonymous_bytes: bytes.saturating_sub(shared_bytes),
        }
    }
}

/// The bytes currently allocated, accurate to 32 KiB per thread.
#[inline]
pub fn used_bytes() -> usize {
    let flushed = COUNTED.load(Ordering::Relaxed) + EXEMPT.load(Ordering::Relaxed);
    let used = usize::try_from(flushed + local(|it| it.unflushed.get())).unwrap_or(0);
    PEAK.fetch_max(used, Ordering::Relaxed);
    used
}

/// The largest value that `used_bytes` has returned.
pub fn peak_bytes() -> usize {
    used_bytes();
    PEAK.load(Ordering::Relaxed)
}

/// The exact number of bytes that this thread has allocated minus those it has freed.
#[inline]
pub fn thread_bytes() -> isize {
    local(|it| it.flushed.get().wrapping_add(it.unflushed.get()))
}

/// [`used_bytes`] without the [`Exemption`]s.
#[inline]
pub fn counted_bytes() -> usize {
    usize::try_from(COUNTED.load(Ordering::Relaxed) + local(|it| it.unflushed.get())).unwrap_or(0)
}

/// Runs `work`. What it allocates does not count against `maxmemory` until it returns.
pub fn exempt<T>(work: impl FnOnce() -> T) -> T {
    Exemption::default().cover(work)
}

/// Runs `work`. What it allocates does not count against `maxmemory` until the exemption ends.
pub fn with_exemption<T>(work: impl FnOnce() -> T) -> (T, Exemption) {
    let mut exemption = Exemption::default();
    (exemption.cover(work), exemption)
}

/// Allocated bytes that do not count against `maxmemory` until the exemption is ended or dropped.
/// It is negative if it has covered the freeing of another one's memory.
#[derive(Debug, Default)]
pub struct Exemption(isize);

impl Exemption {
    /// Exempts this many bytes.
    pub fn of(bytes: usize) -> Self {
        let mut exemption = Self::default();
        exemption.resize(bytes);
        exemption
    }

    /// Runs `work`, and exempts each of its allocations on this thread at once. What it frees is
    /// subtracted. Of nested calls, the outermost gets all bytes.
    pub fn cover<T>(&mut self, work: impl FnOnce() -> T) -> T {
        if local(|it| it.is_exempt.get()) {
            return work();
        }
        flush();
        let bytes_before = thread_bytes();
        local(|it| it.is_exempt.set(true));
        let result = work();
        flush();
        local(|it| it.is_exempt.set(false));
        self.0 += thread_bytes().wrapping_sub(bytes_before);
        result
    }

    /// Also exempts what this thread has allocated since [`thread_bytes`] returned `bytes_before`.
    #[inline]
    pub fn extend_since(&mut self, bytes_before: isize) {
        self.add(thread_bytes().wrapping_sub(bytes_before).max(0));
    }

    /// Exempts exactly this many bytes from now on.
    #[inline]
    pub fn resize(&mut self, bytes: usize) {
        self.add(signed(bytes) - self.0);
    }

    /// Takes over another exemption.
    #[inline]
    pub fn absorb(&mut self, mut other: Self) {
        self.0 += std::mem::take(&mut other.0);
    }

    /// Ends the exemption.
    #[inline]
    pub fn end(&mut self) {
        self.resize(0);
    }

    #[inline]
    fn add(&mut self, bytes: isize) {
        // Most are empty, and I/O threads would contend for the counters on every reply.
        if bytes != 0 {
            self.0 += bytes;
            COUNTED.fetch_sub(bytes, Ordering::Relaxed);
            EXEMPT.fetch_add(bytes, Ordering::Relaxed);
        }
    }
}

impl Drop for Exemption {
    #[inline]
    fn drop(&mut self) {
        self.end();
    }
}

/// Flushes a thread's count when it ends. The rest would distort [`used_bytes`] for good.
struct FlushAtExit;

impl Drop for FlushAtExit {
    fn drop(&mut self) {
        local(|it| it.threshold.set(0));
        flush();
    }
}

#[inline]
fn count(change: isize, padding_change: isize) {
    local(|local| {
        local.unflushed_padding.update(|it| it + padding_change);
        local.unflushed.update(|it| it + change);
        if local.unflushed.get().abs() >= local.threshold.get() {
            flush();
        }
    });
}

#[cold]
fn flush() {
    local(|local| {
        let (bytes, is_exempt) = (local.unflushed.take(), local.is_exempt.get());
        let counter = if is_exempt { &EXEMPT } else { &COUNTED };
        counter.fetch_add(bytes, Ordering::Relaxed);
        PADDING.fetch_add(local.unflushed_padding.take(), Ordering::Relaxed);
        local.flushed.update(|it| it.wrapping_add(bytes));
        // The first access registers the destructor, for which std does not use the global allocator.
        if AT_EXIT.try_with(|_| ()).is_ok() {
            local.threshold.set(FLUSH_THRESHOLD_BYTES);
        }
    });
}

#[inline]
fn padding(size: usize) -> isize {
    signed(class_bytes(size) - size)
}

/// The size class of an allocation. There are four for each power of two, at least 16 bytes apart.
/// This is `mi_good_size` without the cost of a call.
#[inline]
const fn class_bytes(size: usize) -> usize {
    match size {
        ..=8 => 8,
        9..=CLASS_BYTES_MAX => {
            let last = size - 1;
            (last | usize::MAX >> ((last | 64).leading_zeros() + 3)) + 1
        }
        _ => size,
    }
}

#[inline]
fn signed(bytes: usize) -> isize {
    // No allocation is larger than isize::MAX, by the contract of `Layout`.
    bytes as isize
}

// SAFETY: every call is forwarded to mimalloc. Counting neither allocates nor unwinds.
unsafe impl GlobalAlloc for Counting {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(signed(layout.size()), padding(layout.size()));
        // SAFETY: mimalloc has the same requirements as this method.
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(-signed(layout.size()), -padding(layout.size()));
        // SAFETY: mimalloc has the same requirements as this method.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(signed(layout.size()), padding(layout.size()));
        // SAFETY: mimalloc has the same requirements as this method.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    #[inline]
    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        let size = layout.size();
        count(
            signed(new_size) - signed(size),
            padding(new_size) - padding(size),
        );
        if size <= class_bytes(new_size) || size > CLASS_BYTES_MAX {
            // SAFETY: mimalloc has the same requirements as this method.
            return unsafe { MiMalloc.realloc(pointer, layout, new_size) };
        }
        // mimalloc would keep a block of up to twice the new size, and its page would look full.
        // SAFETY: the caller promises a valid new size, and gives up the old block. Both blocks
        // have at least `new_size` bytes.
        unsafe {
            let smaller =
                MiMalloc.alloc(Layout::from_size_align_unchecked(new_size, layout.align()));
            if !smaller.is_null() {
                smaller.copy_from_nonoverlapping(pointer, new_size);
                MiMalloc.dealloc(pointer, layout);
            }
            smaller
        }
    }
}

#[cfg(test)]
mod tests {
    use mimalloc::{good_size, option_get, usable_size};

    use super::*;

    /// Lua and hash tables ask for it.
    const NATURAL_ALIGNMENT: usize = 16;

    #[test]
    fn a_block_that_shrinks_moves_to_its_new_size_class() {
        let [large, small] = [1000, 600].map(|size| Layout::from_size_align(size, 1).unwrap());
        // SAFETY: no size is zero, and the block is used and freed with its current layout.
        unsafe {
            let block = Counting.alloc(large);
            block.write_bytes(7, large.size());
            let block = Counting.realloc(block, large, small.size());
            assert_eq!(usable_size(block), 640);
            assert_eq!(std::slice::from_raw_parts(block, small.size()), [7; 600]);
            Counting.dealloc(block, small);
        }
    }

    #[test]
    fn a_block_that_fills_its_size_class_stays_in_it() {
        for size in [48, 160, 1536, 3584] {
            let layout = Layout::from_size_align(size, NATURAL_ALIGNMENT).unwrap();
            // SAFETY: the size is not zero, and each block is freed once, with its layout.
            unsafe {
                for block in [Counting.alloc(layout), Counting.alloc_zeroed(layout)] {
                    assert_eq!(block.addr() % NATURAL_ALIGNMENT, 0);
                    assert_eq!(usable_size(block), size);
                    Counting.dealloc(block, layout);
                }
            }
        }
    }

    #[test]
    fn blocks_have_their_alignment_at_every_size_and_after_resizing() {
        let sizes = (1..=300).chain((9..=22).flat_map(|bits| [(1 << bits) - 8, (1 << bits) + 8]));
        for (size, alignment) in sizes.flat_map(|size| [8, 16, 32].map(|it| (size, it))) {
            let layout = |size| Layout::from_size_align(size, alignment).unwrap();
            // SAFETY: no size is zero, and each block is used and freed with its current layout.
            unsafe {
                // Neighbours in a page differ in their alignment.
                let blocks = [(); 4].map(|()| Counting.alloc(layout(size)));
                for (block, new_size) in blocks.into_iter().zip([1, 24, size + 8, 2 * size]) {
                    assert_eq!(block.addr() % alignment, 0, "{size}");
                    block.write(7);
                    let block = Counting.realloc(block, layout(size), new_size);
                    let found = (block.addr() % alignment, block.read());
                    assert_eq!(found, (0, 7), "{size} to {new_size}");
                    Counting.dealloc(block, layout(new_size));
                }
            }
        }
    }

    #[test]
    fn the_delay_of_purging_is_that_of_mimalloc() {
        assert_eq!(option_get(mi_option_purge_delay), PURGE_DELAY_MS);
        for (is_at_once, expected) in [(true, 0), (false, PURGE_DELAY_MS)] {
            set_purge_at_once(is_at_once);
            assert_eq!(option_get(mi_option_purge_delay), expected);
        }
    }

    #[test]
    fn size_classes_are_those_of_mimalloc() {
        for size in 1..=CLASS_BYTES_MAX {
            assert_eq!(class_bytes(size), good_size(size), "{size}");
        }
    }

    #[test]
    fn a_page_reports_its_use_after_its_thread_has_ended() {
        const BYTES: usize = 7168;
        // SAFETY: the block is zeroed and never freed.
        let allocate = || unsafe { &*libmimalloc_sys::mi_zalloc(BYTES).cast::<[u8; BYTES]>() };
        let thread = std::thread::spawn(move || [allocate(), allocate()]);
        for block in thread.join().unwrap() {
            let page = page_of(Block::of(&block[100]).unwrap()).unwrap();
            assert_eq!((page.block_bytes, page.used_bytes), (BYTES, 2 * BYTES));
            assert!((page.address..page.address + page.bytes).contains(&block.as_ptr().addr()));
        }
        assert!(page_of(Block::of("static").unwrap()).is_none());
    }
}
