//! What the log needs from a disk, as a trait, so that tests can swap the disk.
//!
//! Names are relative to the log's directory. Always meant: a write is durable after the file's next
//! `sync`, a name (made, renamed, removed) after the next `sync_names`, and nothing earlier.

use std::io;
use std::sync::Arc;

use crate::Method;

mod directories;
mod file_cache;
mod files;
#[cfg(any(test, feature = "lossy-disk"))]
mod lossy;
mod read_only;
mod removal;
#[cfg(any(test, feature = "simulated-disk"))]
mod simulated;

pub use directories::create_directory;
pub use files::{DESCRIPTORS_MAX, FileStorage, is_in_use, is_log_file};
#[cfg(any(test, feature = "lossy-disk"))]
pub use lossy::{LossyOptions, LossyStorage};
pub use read_only::{PlainFile, PlainSegment, ReadableFile, ReadableStorage};
pub use removal::RemovedFile;
#[cfg(any(test, feature = "simulated-disk"))]
pub use simulated::{Crash, Observer, SimulatedDisk};

/// A directory of segment files.
pub trait Storage: Send + Sync + 'static {
    /// Keeps other processes out for as long as this value lives; false if one is in already.
    fn try_lock(&self) -> io::Result<bool>;
    /// All file names.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Makes an empty file, in place of one that has the name.
    fn create(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
    /// Opens a file that exists.
    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
    /// The same for bulk that nobody waits for: what is written is durable after the next `sync` only, and costs less.
    fn open_for_bulk(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open(name)
    }
    /// Gives a file a new name, in place of one that has the name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all names durable.
    fn sync_names(&self) -> io::Result<()>;
    /// The write method in use; never `Auto`.
    fn method(&self) -> Method;
    /// How much room is left on the disk, where that is known.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

/// One open file. A handle follows the file when it is renamed. After a removal, it works until the storage needs its
/// descriptor for another file, and then fails with `NotFound`.
pub trait SegmentFile: Send + Sync {
    /// Its size.
    fn size_bytes(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`; an error if the file ends before.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
    /// Writes all of `bytes` at `offset`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all earlier writes and the size durable.
    fn sync(&self) -> io::Result<()>;
    /// Makes an empty file so long, of zeros, without writing them: their space is taken, so that no write fails for want of it. False
    /// if the disk cannot do that.
    fn allocate(&self, _bytes: u64) -> io::Result<bool> {
        Ok(false)
    }
    /// Gives back the space of a file that has no name any more and that nobody reads; may do nothing, as closing it does the same.
    fn give_back(&self) -> io::Result<()> {
        Ok(())
    }
    /// A hint that this range will be read soon; may do nothing.
    fn will_read(&self, _offset: u64, _bytes: u64) {}
}
