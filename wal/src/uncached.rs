//! Keeps the operating system from caching snapshots that are written or read back: nobody reads them soon, and others' files
//! would make room for them.
//!
//! Pages are given back a megabyte at a time. Where some hundred megabytes came free at once, the disk of a virtual machine often stood
//! still soon after, for 50 to 230 ms, and each sync of the log with it (docs/internals/performance.md).

use std::fs::File;
use std::io::{self, Read};
use std::num::NonZeroU64;

use rustix::fs::{Advice, fadvise};

/// So much is read before its pages are given back.
const STRETCH_BYTES: u64 = 1 << 20;

/// Lets the operating system forget what it has of a file between two positions, as far as it is synced.
///
/// # Errors
/// The file system takes no such advice: the pages stay until others need their memory.
pub fn forget(file: &File, start: u64, end: u64) -> io::Result<()> {
    match NonZeroU64::new(end.saturating_sub(start)) {
        Some(length) => Ok(fadvise(file, start, Some(length), Advice::DontNeed)?),
        None => Ok(()),
    }
}

/// A file that is read once, from its beginning.
#[derive(Debug)]
pub struct ReadOnce {
    file: File,
    position: u64,
    forgotten: u64,
}

impl ReadOnce {
    /// Reads a file that was just opened.
    pub const fn new(file: File) -> Self {
        Self {
            file,
            position: 0,
            forgotten: 0,
        }
    }
}

impl Read for ReadOnce {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(into)?;
        self.position += count as u64;
        if count == 0 || self.position - self.forgotten >= STRETCH_BYTES {
            // Whoever wrote the file has told if that cannot be.
            let _ = forget(&self.file, self.forgotten, self.position);
            self.forgotten = self.position;
        }
        Ok(count)
    }
}
