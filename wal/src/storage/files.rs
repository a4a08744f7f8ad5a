//! The production storage: files in a directory, written with `fdatasync` or with direct I/O.
//!
//! With the direct method, an aligned write is durable when it returns and `sync` has nothing to do. Unaligned and
//! background writes are durable after the next `sync`.

use std::fs::{File, TryLockError};
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::fs::{AtFlags, CWD, Dir, FallocateFlags, OFlags};
use rustix::io::Errno;

use super::file_cache::{
    CachedFile, Descriptors, FileCache, OPEN_FILES_MAX, inode_of, is_elsewhere, lock, open_in,
};
use super::{SegmentFile, Storage, create_directory};
use crate::Method;
use crate::archive::ArchivedSegment;
use crate::fields::on_disk;
use crate::frame::AlignedBuffer;
use crate::mutants::{Mutant, has};
use crate::segment::{BLOCK, sequence_of};

const LOCK_NAME: &str = "LOCK";
const LOCK_ATTEMPTS: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(10);
const PROBE_NAME: &str = "probe.tmp";

/// File descriptors that an open log needs, whatever its length: two for each cached segment, the directory and its lock
/// file, and the same two plus one file for the archive.
pub const DESCRIPTORS_MAX: usize = 2 * OPEN_FILES_MAX + 5;

/// Whether a file in a log's directory or in its archive is the log's own, judged by its name.
pub fn is_log_file(name: &str) -> bool {
    name == LOCK_NAME
        || sequence_of(name).is_some()
        || ArchivedSegment::of_name(name).is_some()
        || crate::is_torn_copy(name)
}

/// Whether a process has the log in `directory` open.
///
/// # Errors
/// The lock file cannot be opened.
pub fn is_in_use(directory: &Path) -> io::Result<bool> {
    let lock = match File::open(directory.join(LOCK_NAME)) {
        Ok(lock) => lock,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error),
    };
    // Shared, so that two callers do not take each other for a server.
    match lock.try_lock_shared() {
        Ok(()) => Ok(false),
        Err(std::fs::TryLockError::WouldBlock) => Ok(true),
        Err(std::fs::TryLockError::Error(error)) => Err(error),
    }
}

/// The files of one directory. It stays open, and they are reached through it: a disk that is mounted over its path has
/// another log.
pub struct FileStorage {
    directory: PathBuf,
    lock: Mutex<File>,
    cache: Arc<FileCache>,
    method: Method,
}

impl FileStorage {
    /// Opens the directory, creating it if needed, and probes for direct I/O.
    ///
    /// # Errors
    /// An I/O error, or `Unsupported` if `Direct` is wanted and the file system refuses it. `Auto` falls back to
    /// `Fdatasync`.
    pub fn open(directory: &Path, wanted: Method) -> io::Result<FileStorage> {
        create_directory(directory)?;
        let opened = File::open(directory)?;
        let lock = Mutex::new(open_lock(&opened)?);
        let takes_direct = wanted != Method::Fdatasync && takes_direct_writes(&opened);
        let method = match (wanted, takes_direct) {
            (Method::Direct, false) => return Err(io::ErrorKind::Unsupported.into()),
            (_, true) => Method::Direct,
            (_, false) => Method::Fdatasync,
        };
        Ok(FileStorage {
            directory: directory.to_path_buf(),
            lock,
            cache: Arc::new(FileCache::new(opened)),
            method,
        })
    }

    /// `flags` are those of the direct writes.
    fn open_with(
        &self,
        name: &str,
        creation: OFlags,
        flags: OFlags,
    ) -> io::Result<Arc<dyn SegmentFile>> {
        let direct_flags = (self.method == Method::Direct).then_some(flags);
        Ok(Arc::new(DiskFile {
            file: self.cache.open(name, creation, direct_flags)?,
            cache: Arc::clone(&self.cache),
            is_synchronous: direct_flags.is_some_and(|flags| flags.contains(OFlags::DSYNC)),
            has_bad_sector: AtomicBool::new(false),
            was_synced: AtomicBool::new(false),
        }))
    }
}

fn open_lock(directory: &File) -> io::Result<File> {
    open_in(directory, LOCK_NAME, OFlags::WRONLY | OFlags::CREATE)
}

/// Flags for direct writes that are durable when they return.
const SYNCHRONOUS: OFlags = OFlags::DIRECT.union(OFlags::DSYNC);
/// Flags that create a file, or empty it.
const EMPTY: OFlags = OFlags::CREATE.union(OFlags::TRUNC);

/// Some file systems refuse `O_DIRECT` at `open` and others only at `write`, so the probe writes.
fn takes_direct_writes(directory: &File) -> bool {
    let attempt = || -> io::Result<()> {
        open_in(directory, PROBE_NAME, OFlags::WRONLY | EMPTY)?;
        let mut block = AlignedBuffer::with_capacity(BLOCK);
        block.resize(BLOCK);
        open_in(directory, PROBE_NAME, OFlags::WRONLY | SYNCHRONOUS)?
            .write_all_at(block.as_slice(), 0)
    };
    let taken = attempt().is_ok();
    // A leftover probe file is harmless. The next start overwrites it.
    let _ = rustix::fs::unlinkat(directory, PROBE_NAME, AtFlags::empty());
    taken
}

impl Storage for FileStorage {
    fn try_lock(&self) -> io::Result<bool> {
        for _ in 0..LOCK_ATTEMPTS {
            let locked = lock(&self.lock).try_lock();
            match locked {
                Ok(()) => return Ok(true),
                Err(TryLockError::WouldBlock) if is_in_use(&self.directory)? => break,
                // Only a caller of `is_in_use` holds it, for an instant.
                Err(TryLockError::WouldBlock) => std::thread::sleep(LOCK_PAUSE),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Ok(false)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let disk = rustix::fs::fstatvfs(self.cache.directory())?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.directory)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::read_from(self.cache.directory())? {
            // The log's own names are all UTF-8.
            if let Ok(name) = entry?.file_name().to_str()
                && ![".", ".."].contains(&name)
            {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_with(name, EMPTY, SYNCHRONOUS)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_with(name, OFlags::empty(), SYNCHRONOUS)
    }

    fn open_for_bulk(&self, name: &str) -> io::Result<Arc<dyn SegmentFile>> {
        self.open_with(name, OFlags::empty(), OFlags::DIRECT)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.cache.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.cache.remove(name)
    }

    fn sync_names(&self) -> io::Result<()> {
        if has(Mutant::NoDirectoryFsync) {
            return Ok(());
        }
        self.cache.directory().sync_all()
    }

    fn restore_directory(&self) -> io::Result<()> {
        if is_elsewhere(CWD, &self.directory, inode_of(&self.cache.directory())?) {
            // Whatever has the name now may be another log, or a bare mount point.
            std::fs::create_dir(&self.directory)?;
            create_directory(&self.directory)?;
            self.cache.replace_directory(File::open(&self.directory)?);
        }
        let (directory, inode) = (self.cache.directory(), inode_of(&lock(&self.lock))?);
        if is_elsewhere(&directory, LOCK_NAME, inode) {
            *lock(&self.lock) = open_lock(&directory)?;
            if !self.try_lock()? {
                return Err(io::Error::other("another process has locked it"));
            }
        }
        Ok(())
    }

    fn method(&self) -> Method {
        self.method
    }
}

struct DiskFile {
    file: Arc<CachedFile>,
    cache: Arc<FileCache>,
    /// Direct writes are durable when they return.
    is_synchronous: bool,
    /// The first `sync` is never skipped: an earlier process may have left unsynced pages in the page cache.
    was_synced: AtomicBool,
    has_bad_sector: AtomicBool,
}

impl DiskFile {
    fn descriptors(&self) -> io::Result<Arc<Descriptors>> {
        self.cache.descriptors(&self.file)
    }

    /// The descriptors for a change that needs an `fsync`. They stay open until then.
    fn dirty_descriptors(&self) -> io::Result<Arc<Descriptors>> {
        self.file.is_dirty.store(true, Ordering::Release);
        self.descriptors()
    }
}

impl SegmentFile for DiskFile {
    fn size_bytes(&self) -> io::Result<u64> {
        Ok(self.descriptors()?.buffered.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let read = self.descriptors()?.buffered.read_exact_at(buffer, offset);
        if read.as_ref().is_err_and(crate::is_media_error) {
            self.has_bad_sector.store(true, Ordering::Relaxed);
        }
        read
    }

    fn has_bad_sector(&self) -> bool {
        self.has_bad_sector.load(Ordering::Relaxed)
    }

    fn is_lost(&self) -> bool {
        self.cache.is_lost(&self.file)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let is_aligned = bytes.as_ptr().align_offset(BLOCK) == 0
            && bytes.len().is_multiple_of(BLOCK)
            && offset.is_multiple_of(on_disk(BLOCK));
        let descriptors = if is_aligned && self.is_synchronous {
            self.descriptors()?
        } else {
            self.dirty_descriptors()?
        };
        let direct = descriptors.direct.as_ref().filter(|_| is_aligned);
        let file = direct.unwrap_or(&descriptors.buffered);
        file.write_all_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        let descriptors = self.descriptors()?;
        let is_dirty = self.file.is_dirty.swap(false, Ordering::AcqRel);
        let is_first = !self.was_synced.swap(true, Ordering::AcqRel);
        if descriptors.direct.is_none() || is_dirty || is_first {
            if has(Mutant::NoFsync) {
                return Ok(());
            }
            let synced = descriptors.buffered.sync_data();
            if has(Mutant::FsyncErrorsIgnored) {
                return Ok(());
            }
            synced?;
        }
        Ok(())
    }

    fn allocate(&self, bytes: u64) -> io::Result<bool> {
        let descriptors = self.dirty_descriptors()?;
        match rustix::fs::fallocate(&descriptors.buffered, FallocateFlags::empty(), 0, bytes) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => Ok(false),
            other => other.map(|()| true).map_err(io::Error::from),
        }
    }

    fn give_back(&self) -> io::Result<()> {
        match self.descriptors() {
            Ok(descriptors) => super::removal::shrink(&descriptors.buffered),
            // The cache has closed the removed file, which freed its blocks.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn uncache(&self, offset: u64, bytes: u64) {
        if let Ok(descriptors) = self.descriptors() {
            let end = offset.saturating_add(bytes);
            // Only a hint: a file system may ignore it.
            let _ = crate::uncached::forget(&descriptors.buffered, offset, end);
        }
    }

    fn will_read(&self, offset: u64, bytes: u64) {
        let Ok(descriptors) = self.descriptors() else {
            return; // the read reports the error
        };
        let advice = rustix::fs::Advice::WillNeed;
        // Only a hint: a file system may ignore it.
        let _ = rustix::fs::fadvise(
            &descriptors.buffered,
            offset,
            NonZeroU64::new(bytes),
            advice,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_direct_writes_fail_only_if_explicitly_required() {
        let directory = tempfile::tempdir().expect("a directory");
        // A directory in the probe file's place makes the probe fail, as on a file system without direct I/O.
        std::fs::create_dir(directory.path().join(PROBE_NAME)).expect("a directory");
        let method = |wanted| {
            let opened = FileStorage::open(directory.path(), wanted);
            opened.map(|it| it.method()).map_err(|error| error.kind())
        };
        assert_eq!(method(Method::Direct), Err(io::ErrorKind::Unsupported));
        assert_eq!(method(Method::Auto), Ok(Method::Fdatasync));
    }
}
