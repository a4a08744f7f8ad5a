//! Read-only storage, for tools that inspect a log without changing it.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use super::{SegmentFile, Storage};
use crate::Method;
use crate::segment::{BLOCK, SegmentHeader};

/// A read-only directory. It implements `Storage` and refuses every change.
pub trait ReadableStorage: Send + Sync + 'static {
    /// All file names.
    ///
    /// # Errors
    /// The operating system's.
    fn names(&self) -> io::Result<Vec<String>>;
    /// Opens a file that exists.
    ///
    /// # Errors
    /// The operating system's.
    fn open_to_read(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>>;
}

/// A read-only file. It implements `SegmentFile` and refuses every change.
pub trait ReadableFile: Send + Sync {
    /// Its size, in bytes.
    ///
    /// # Errors
    /// The operating system's.
    fn whole_bytes(&self) -> io::Result<u64>;
    /// Fills `buffer` from `offset`.
    ///
    /// # Errors
    /// The file is too short or cannot be read.
    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()>;
}

/// An uncompressed segment file.
#[derive(Debug)]
pub struct PlainFile(pub File);

impl ReadableFile for PlainFile {
    fn whole_bytes(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

/// An uncompressed segment file, for salvage. If the file was truncated, the missing part reads as zeros, like
/// unwritten space.
#[derive(Debug)]
pub struct PlainSegment {
    file: File,
    /// The file's actual size.
    pub found_bytes: u64,
    /// The size according to its header, or the actual size if the header is damaged.
    pub whole_bytes: u64,
}

impl PlainSegment {
    /// Opens one.
    ///
    /// # Errors
    /// The operating system's.
    pub fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let found_bytes = file.metadata()?.len();
        let mut block = [0; BLOCK];
        let header = match file.read_exact_at(&mut block, 0) {
            Ok(()) => SegmentHeader::decode(&block),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(error),
        };
        let made_bytes = header.map_or(0, |header| header.segment_bytes);
        Ok(Self {
            file,
            found_bytes,
            whole_bytes: found_bytes.max(made_bytes),
        })
    }

    /// Whether the file is shorter than its header says.
    pub const fn is_cut(&self) -> bool {
        self.found_bytes < self.whole_bytes
    }
}

impl ReadableFile for PlainSegment {
    fn whole_bytes(&self) -> io::Result<u64> {
        Ok(self.whole_bytes)
    }

    fn fill_from(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let left = self.found_bytes.saturating_sub(offset);
        let count = usize::try_from(left).unwrap_or(usize::MAX);
        let (there, lost) = buffer.split_at_mut(count.min(buffer.len()));
        if self.is_cut() {
            lost.fill(0);
        } else if !lost.is_empty() {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof));
        }
        self.file.read_exact_at(there, offset)
    }
}

fn refused() -> io::Error {
    io::Error::from(io::ErrorKind::ReadOnlyFilesystem)
}

impl<R: ReadableStorage> Storage for R {
    fn try_lock(&self) -> io::Result<bool> {
        Err(refused())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.names()
    }

    fn create(&self, _name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        Err(refused())
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_to_read(name)
    }

    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(refused())
    }

    fn remove(&self, _name: &str) -> io::Result<()> {
        Err(refused())
    }

    fn sync_names(&self) -> io::Result<()> {
        Err(refused())
    }

    fn method(&self) -> Method {
        Method::Fdatasync
    }
}

impl<F: ReadableFile> SegmentFile for F {
    fn size_bytes(&self) -> io::Result<u64> {
        self.whole_bytes()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.fill_from(buffer, offset)
    }

    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        Err(refused())
    }

    fn sync(&self) -> io::Result<()> {
        Err(refused())
    }
}
