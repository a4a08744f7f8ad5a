//! The production disk: files in a directory, written with `fdatasync` or past the page cache.
//!
//! Always holds: with the direct method a write that was aligned is durable when it returns, and `sync`
//! does nothing for it; any other write, and bulk, is covered by the next `sync`.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{FallocateFlags, OFlags};
use rustix::io::Errno;

use super::{SegmentFile, Storage};
use crate::Method;
use crate::fields::on_disk;
use crate::frame::AlignedBuffer;
use crate::mutants::{Mutant, has};
use crate::segment::BLOCK;

const LOCK_NAME: &str = "LOCK";

/// Whether a process has the log in `directory` open.
///
/// # Errors
/// The lock file cannot be opened.
pub fn is_in_use(directory: &Path) -> io::Result<bool> {
    let lock = match OpenOptions::new()
        .write(true)
        .open(directory.join(LOCK_NAME))
    {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    match lock.try_lock() {
        Ok(()) => Ok(false),
        Err(std::fs::TryLockError::WouldBlock) => Ok(true),
        Err(std::fs::TryLockError::Error(error)) => Err(error),
    }
}
const PROBE_NAME: &str = "probe.tmp";

/// The files of one directory.
pub struct FileStorage {
    directory: PathBuf,
    lock: File,
    method: Method,
}

impl FileStorage {
    /// Opens the directory, making it if needed, and finds out which method it takes.
    ///
    /// # Errors
    /// What the operating system says. A refusal of direct writes is none: `Auto` falls back, and
    /// `Direct` is then refused as `Unsupported`.
    pub fn open(directory: &Path, wanted: Method) -> io::Result<FileStorage> {
        std::fs::create_dir_all(directory)?;
        // The parent is synced too: a log in a directory whose name a crash forgets is a lost log.
        if let Some(parent) = directory
            .parent()
            .filter(|parent| !parent.as_os_str().is_empty())
        {
            File::open(parent)?.sync_all()?;
        }
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(directory.join(LOCK_NAME))?;
        let takes_direct = wanted != Method::Fdatasync && takes_direct_writes(directory);
        let method = match (wanted, takes_direct) {
            (Method::Direct, false) => return Err(io::ErrorKind::Unsupported.into()),
            (_, true) => Method::Direct,
            (_, false) => Method::Fdatasync,
        };
        Ok(FileStorage {
            directory: directory.to_path_buf(),
            lock,
            method,
        })
    }

    /// `flags` are those of the direct writes.
    fn segment_file(
        &self,
        name: &str,
        buffered: File,
        flags: OFlags,
    ) -> io::Result<Arc<dyn SegmentFile>> {
        let direct = match self.method {
            Method::Direct => Some(open_direct(&self.directory.join(name), flags)?),
            Method::Auto | Method::Fdatasync => None,
        };
        Ok(Arc::new(DiskFile {
            buffered,
            direct,
            is_synchronous: flags.contains(OFlags::DSYNC),
            needs_sync: AtomicBool::new(true),
        }))
    }

    fn open_with(&self, name: &str, flags: OFlags) -> io::Result<Arc<dyn SegmentFile>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .open(self.directory.join(name))?;
        self.segment_file(name, file, flags)
    }
}

/// Flags of writes past the page cache that are durable when they return.
const SYNCHRONOUS: OFlags = OFlags::DIRECT.union(OFlags::DSYNC);

fn open_direct(path: &Path, flags: OFlags) -> io::Result<File> {
    let flags =
        i32::try_from(flags.bits()).map_err(|_| io::Error::from(io::ErrorKind::Unsupported))?;
    OpenOptions::new()
        .write(true)
        .custom_flags(flags)
        .open(path)
}

/// Some file systems refuse `O_DIRECT` when opening, some only when writing: so write.
fn takes_direct_writes(directory: &Path) -> bool {
    let path = directory.join(PROBE_NAME);
    let attempt = || -> io::Result<()> {
        File::create(&path)?;
        let mut block = AlignedBuffer::with_capacity(BLOCK);
        block.resize(BLOCK);
        open_direct(&path, SYNCHRONOUS)?.write_all_at(block.as_slice(), 0)
    };
    let taken = attempt().is_ok();
    // A probe that stays behind harms nothing: it is overwritten at the next start.
    let _ = std::fs::remove_file(&path);
    taken
}

impl Storage for FileStorage {
    fn try_lock(&self) -> io::Result<bool> {
        match self.lock.try_lock() {
            Ok(()) => Ok(true),
            Err(TryLockError::WouldBlock) => Ok(false),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::statvfs(&self.directory)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(&self.directory)? {
            // A name that is not UTF-8 is none of ours.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        let path = self.directory.join(name);
        let file = OpenOptions::new()
            .create(true)
            .truncate(true)
            .read(true)
            .write(true)
            .open(path)?;
        self.segment_file(name, file, SYNCHRONOUS)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_with(name, SYNCHRONOUS)
    }

    fn open_for_bulk(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_with(name, OFlags::DIRECT)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        std::fs::rename(self.directory.join(from), self.directory.join(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        std::fs::remove_file(self.directory.join(name))
    }

    fn sync_names(&self) -> io::Result<()> {
        if has(Mutant::NoDirectoryFsync) {
            return Ok(());
        }
        File::open(&self.directory)?.sync_all()
    }

    fn method(&self) -> Method {
        self.method
    }
}

struct DiskFile {
    buffered: File,
    direct: Option<File>,
    /// Direct writes are durable by themselves.
    is_synchronous: bool,
    /// Something was written that is not durable by itself. True at first: what an earlier process left
    /// in the page cache is not durable either.
    needs_sync: AtomicBool,
}

impl SegmentFile for DiskFile {
    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.buffered.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.buffered.read_exact_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if let Some(direct) = &self.direct
            && bytes.as_ptr().align_offset(BLOCK) == 0
            && bytes.len().is_multiple_of(BLOCK)
            && offset.is_multiple_of(on_disk(BLOCK))
        {
            if !self.is_synchronous {
                self.needs_sync.store(true, Ordering::Release);
            }
            return direct.write_all_at(bytes, offset);
        }
        self.needs_sync.store(true, Ordering::Release);
        self.buffered.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        if self.direct.is_none() || self.needs_sync.swap(false, Ordering::AcqRel) {
            if has(Mutant::NoFsync) {
                return Ok(());
            }
            let synced = self.buffered.sync_data();
            if !has(Mutant::FsyncErrorsIgnored) {
                synced?;
            }
        }
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        match rustix::fs::fallocate(&self.buffered, FallocateFlags::empty(), 0, bytes) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
            other => other.map(|()| true).map_err(io::Error::from),
        }
    }

    fn give_back(&self) -> io::Result<()> {
        super::removal::shrink(&self.buffered)
    }

    fn will_read(&self, offset: u64, bytes: u64) {
        let advice = rustix::fs::Advice::WillNeed;
        // A file system that ignores the hint is slower and right.
        let _ = rustix::fs::fadvise(&self.buffered, offset, NonZeroU64::new(bytes), advice);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_direct_writes_are_refused_only_who_insists_on_them_is() {
        let directory = tempfile::tempdir().expect("a directory");
        // No file system that refuses them is at hand, but the file on which they are tried can be made to.
        std::fs::create_dir(directory.path().join(PROBE_NAME)).expect("a directory");
        let method = |wanted| {
            let opened = FileStorage::open(directory.path(), wanted);
            opened.map(|it| it.method()).map_err(|error| error.kind())
        };
        assert_eq!(method(Method::Direct), Err(io::ErrorKind::Unsupported));
        assert_eq!(method(Method::Auto), Ok(Method::Fdatasync));
    }
}
