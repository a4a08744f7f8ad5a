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

/// Pages that were read are released in steps of this many bytes.
const PASSED_BYTES: usize = 4 * 1024 * 1024;

/// The bytes of a file.
#[derive(Debug)]
pub struct FileBytes {
    map: Option<Mmap>,
    /// Pages before this offset have been released.
    passed: AtomicUsize,
}

impl FileBytes {
    /// Opens a file.
    ///
    /// # Errors
    /// If the file cannot be opened or mapped.
    pub fn open(path: &Path) -> Result<Self, DoctorError> {
        let file = File::open(path).map_err(DoctorError::io("open", path))?;
        Self::of(&file, path)
    }

    /// Maps an open file. `path` is used only in errors.
    ///
    /// # Errors
    /// If the file's size cannot be read, or the file cannot be mapped.
    pub fn of(file: &File, path: &Path) -> Result<Self, DoctorError> {
        let size = file.metadata().map_err(DoctorError::io("read", path))?;
        let passed = AtomicUsize::new(0);
        if size.len() == 0 {
            return Ok(Self { map: None, passed });
        }
        // SAFETY: the mapping is read-only. If another process truncates the file, the next access
        // past the new end kills this process with SIGBUS. If one writes to it, the bytes may
        // change: every reader treats them as untrusted and validates what it uses.
        let map = unsafe { memmap2::MmapOptions::new().map(file) };
        let map = map.map_err(DoctorError::io("map", path))?;
        Ok(Self {
            map: Some(map),
            passed,
        })
    }

    /// Records that a scan has reached `at`, so that earlier pages can be released. A later access
    /// faults them in again.
    pub fn passed(&self, at: usize) {
        let before = self.passed.load(Ordering::Relaxed);
        // A lower offset means that a new scan has started.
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
            // A failed `madvise` only costs memory.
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

/// Each thread updates the global counter in steps of this many bytes. An atomic addition per
/// allocation would cost as much as the allocation itself.
const STEP_BYTES: u64 = 16 * 1024;

/// Bytes in use. It wraps below zero if one thread frees what another has not yet counted.
static USED_BYTES: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// This thread's unpublished delta, biased by `STEP_BYTES` to keep it unsigned.
    static UNCOUNTED: Cell<u64> = const { Cell::new(STEP_BYTES) };
}

/// The binary's allocator: mimalloc, plus a count of the bytes in use. Nothing is counted in a
/// program that installs a different allocator.
#[derive(Debug)]
pub struct Counting;

/// How many bytes are allocated, exact to 16 KiB for each thread.
#[must_use]
pub fn used_bytes() -> u64 {
    let used = USED_BYTES.load(Ordering::Relaxed);
    if used > u64::MAX / 2 { 0 } else { used }
}

/// Adds `change` modulo 2^64, so a decrease is passed as its two's complement.
fn count(change: u64) {
    // An exiting thread may have lost its thread-local. Its last frees are negligible.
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
        // SAFETY: the caller upholds the `GlobalAlloc` contract, which is all mimalloc needs.
        unsafe { MiMalloc.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count((layout.size() as u64).wrapping_neg());
        // SAFETY: the caller upholds the `GlobalAlloc` contract, which is all mimalloc needs.
        unsafe { MiMalloc.dealloc(pointer, layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size() as u64);
        // SAFETY: the caller upholds the `GlobalAlloc` contract, which is all mimalloc needs.
        unsafe { MiMalloc.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count((new_size as u64).wrapping_sub(layout.size() as u64));
        // SAFETY: the caller upholds the `GlobalAlloc` contract, which is all mimalloc needs.
        unsafe { MiMalloc.realloc(pointer, layout, new_size) }
    }
}
