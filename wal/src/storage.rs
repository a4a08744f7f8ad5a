//! The disk as a trait, so that tests can substitute a simulated one.
//!
//! Names are relative to the log's directory. A write is durable only after the file's next `sync`. A creation, rename
//! or removal is durable only after the next `sync_names`.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::Method;

mod directories;
mod file_cache;
mod files;
mod read_only;
mod removal;
#[cfg(any(test, feature = "simulated-disk"))]
mod simulated;

pub use directories::create_directory;
pub use files::{DESCRIPTORS_MAX, FileStorage, is_in_use, is_log_file};
pub use read_only::{PlainFile, PlainSegment, ReadableFile, ReadableStorage};
pub use removal::RemovedFile;
#[cfg(test)]
pub(crate) use simulated::SplitMix64;
#[cfg(any(test, feature = "simulated-disk"))]
pub use simulated::{Crash, Observer, SimulatedDisk};

/// A directory of segment files.
pub trait Storage: Send + Sync + 'static {
    /// Locks the directory for the lifetime of this value. Returns false if another process holds the lock.
    fn try_lock(&self) -> io::Result<bool>;
    /// All file names.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Creates an empty file, replacing any file of that name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
    /// Opens a file that exists.
    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
    /// Opens a file for background writes. They are cheaper, and durable only after the next `sync`.
    fn open_for_bulk(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open(name)
    }
    /// Renames a file, replacing any file named `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Syncs the directory.
    fn sync_names(&self) -> io::Result<()>;
    /// Creates the directory and its lock again if another process has deleted them. Fails if another directory has
    /// taken its place.
    fn restore_directory(&self) -> io::Result<()> {
        Ok(())
    }
    /// The write method in use; never `Auto`.
    fn method(&self) -> Method;
    /// Free disk space, or `u64::MAX` if it is unknown.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
    /// The real directory, if there is one, for files that only an operator reads.
    fn directory(&self) -> Option<&Path> {
        None
    }
}

/// One open file. A handle follows the file when it is renamed. After a removal, it works until the storage needs its
/// descriptor for another file, and then fails with `NotFound`.
pub trait SegmentFile: Send + Sync {
    /// Its size.
    fn size_bytes(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`. Fails if the file is too short.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all earlier writes and the size durable.
    fn sync(&self) -> io::Result<()>;
    /// Allocates `bytes` for an empty file without writing them (`fallocate`), so that later writes cannot run out of
    /// space. Returns false if the file system does not support that.
    fn allocate(&self, _bytes: u64) -> io::Result<bool> {
        Ok(false)
    }
    /// Frees the blocks of a removed file that nobody reads. May do nothing, because closing the file frees them too.
    fn give_back(&self) -> io::Result<()> {
        Ok(())
    }
    /// A hint that this range will be read soon; may do nothing.
    fn will_read(&self, _offset: u64, _bytes: u64) {}
    /// A hint that the next read of this range should come from the disk; may do nothing.
    fn uncache(&self, _offset: u64, _bytes: u64) {}
    /// Whether a read through this handle has met a bad sector.
    fn has_bad_sector(&self) -> bool {
        false
    }
    /// Whether another process has deleted, moved or replaced the file. No start would find what it holds.
    fn is_lost(&self) -> bool {
        false
    }
}
