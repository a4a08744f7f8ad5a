//! Read-only memory-mapped files, and the counting allocator that enforces `--memory`.
//!
//! This is the only file of the crate with `unsafe`.

#![expect(
    unsafe_code,
    reason = "a mapping keeps memory constant whatever the file's size, and an allocator counts"
)]

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::fs::File;
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use memmap2::{Mmap, UncheckedAdvice};
use mimalloc::MiMalloc;

use super::error::DoctorError;

/// Pages that were looked at are given back in steps of so many bytes.
const PASSED_BYTES: usize = 4 * 1024 * 1024;

/// The bytes of a file.
#[derive(Debug)]
pub struct FileBytes {
    map: Option<Mmap>,
    /// Pages before this place were given back.
    passed: AtomicUsize,
}

impl FileBytes {
    /// Opens a file.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn open(path: &Path) -> Result<Self, DoctorError> {
        let file = File::open(path).map_err(DoctorError::io("open", path))?;
        Self::of(&file, path)
    }

    /// The bytes of an open file; `path` is what errors call it.
    ///
    /// # Errors
    /// If the operating system refuses.
    pub fn of(file: &File, path: &Path) -> Result<Self, DoctorError> {
        let size = file.metadata().map_err(DoctorError::io("read", path))?;
        let passed = AtomicUsize::new(0);
        if size.len() == 0 {
            return Ok(Self { map: None, passed });
        }
        // SAFETY: the mapping is private and only read. Should another process cut the file meanwhile,
        // this process is ended by SIGBUS at the next look behind the cut; should one write to it,
        // the bytes are whatever they are: every reader takes them for hostile and checks what it uses.
        let map = unsafe { memmap2::MmapOptions::new().map(file) };
        let map = map.map_err(DoctorError::io("map", path))?;
        Ok(Self {
            map: Some(map),
            passed,
        })
    }

    /// Says that a walk has come to `at`, so that the pages before it need not stay in memory. Whoever
    /// looks at them again gets them again.
    pub fn passed(&self, at: usize) {
        let before = self.passed.load(Ordering::Relaxed);
        // Another walk may have begun.
        let from = if at < before { 0 } else { before };
        if at < from.saturating_add(PASSED_BYTES) {
            self.passed.store(from, Ordering::Relaxed);
            return;
        }
        if let Some(map) = &self.map {
            // SAFETY: the mapping is of a file and never written to, so a page that is dropped comes back
            // with the file's bytes.
            let advised =
                unsafe { map.unchecked_advise_range(UncheckedAdvice::DontNeed, from, at - from) };
            // Advice that is not taken costs memory and nothing else.
            drop(advised);
        }
        self.passed.store(at, Ordering::Relaxed);
    }
}

impl Deref for FileBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.map.as_deref().unwrap_or_default()
    }
}

/// A thread adds its own count to the common one in steps of so many bytes: an atomic addition for each
/// allocation would take as long as the allocation.
const STEP_BYTES: u64 = 16 * 1024;

/// Bytes in use; for a moment less than none, if one thread frees what another has not counted yet.
static USED_BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// What this thread has yet to add, above a middle of one step.
    static UNCOUNTED: Cell<u64> = const { Cell::new(STEP_BYTES) };
}

/// Mimalloc with a count of the bytes in use: the program's allocator. Other programs have their own, and
/// then nothing is counted.
#[derive(Debug)]
pub struct Counting;

/// How many bytes are allocated, exact to 16 KiB for each thread.
#[must_use]
pub fn used_bytes() -> u64 {
    let used = USED_BYTES.load(Ordering::Relaxed);
    if used > u64::MAX / 2 { 0 } else { used }
}

/// Counts a change, modulo 2^64, so that less is a change, too.
fn count(change: u64) {
    // A thread that is ending has no own count any more; what it frees last is not worth counting.
    let _ending = UNCOUNTED.try_with(|uncounted| {
        let sum = uncounted.get().wrapping_add(change);
        if sum <= 2 * STEP_BYTES {
            uncounted.set(sum);
        } else {
            uncounted.set(STEP_BYTES);
            USED_BYTES.fetch_add(sum.wrapping_sub(STEP_BYTES), Ordering::Relaxed);
        }
    });
}

// SAFETY: every call is passed on to mimalloc unchanged; counting neither allocates nor unwinds.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as u64);
        // SAFETY: the caller's contract is the callee's.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count((layout.size() as u64).wrapping_neg());
        // SAFETY: the caller's contract is the callee's.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as u64);
        // SAFETY: the caller's contract is the callee's.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count((new_size as u64).wrapping_sub(layout.size() as u64));
        // SAFETY: the caller's contract is the callee's.
        unsafe { MiMalloc.realloc(pointer, layout, new_size) }
    }
}
