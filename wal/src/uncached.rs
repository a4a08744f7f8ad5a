//! Keeps snapshot files out of the page cache. They are not read again soon, and would evict more useful pages.
//!
//! Pages are dropped a megabyte at a time. Dropping hundreds of megabytes at once stalled a virtual machine's disk, and
//! so every sync of the log, for 50 to 230 ms (docs/internals/performance.md).

use std::fs::File;
use std::io::{self, Read};
use std::num::NonZeroU64;

use rustix::fs::{Advice, fadvise};

/// Pages are dropped after this many bytes were read.
const STRETCH_BYTES: u64 = 1 << 20;

/// Drops the clean pages between two file offsets from the page cache.
///
/// # Errors
/// The file system does not support the advice. The pages then stay until memory is needed.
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
            // The writer of the file has already logged it if the advice is unsupported.
            let _ = forget(&self.file, self.forgotten, self.position);
            self.forgotten = self.position;
        }
        Ok(count)
    }
}
