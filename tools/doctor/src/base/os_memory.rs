//! Read-only memory-mapped files, and the counting allocator that enforces `--memory`.
//!
//! This is the only file of the crate with `unsafe`.

#![expect(
    unsafe_code,
    reason = "a mapping keeps memory constant whatever the file's size"
)]

use std::fs::File;
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

pub use holdfast_memory::Counting;
use memmap2::{Mmap, UncheckedAdvice};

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

/// How many bytes are allocated, exact to 32 KiB for each other thread. Nothing is counted in a
/// program whose allocator is not [`Counting`].
#[must_use]
pub fn used_bytes() -> u64 {
    holdfast_memory::counted_bytes() as u64
}
