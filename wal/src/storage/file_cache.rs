//! Bounds the descriptors of a log, however many segments it has: closes the least recently used files and reopens them on demand.
//!
//! Invariants: a file with unsynced writes stays open, so its `fsync` reports every write error. A reopened file is the same
//! inode as before. Lock order: the cache, then one file. I/O on a file that is open does not take the cache's lock.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use rustix::fs::{AtFlags, Mode, OFlags};
use rustix::io::Errno;
use rustix::path::Arg;
use tracing::warn;

use crate::Shortage;

/// Files that stay open: the active segment, the one being preallocated, and a few for readers. Each has up to two descriptors.
pub(super) const OPEN_FILES_MAX: usize = 8;
/// Pause between attempts to reopen a file while the process has no free descriptor.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// The descriptors of one file.
pub(super) struct Descriptors {
    pub(super) buffered: File,
    /// For writes that bypass the page cache.
    pub(super) direct: Option<File>,
}

/// A file that may be open or closed at any moment.
pub(super) struct CachedFile {
    direct_flags: Option<OFlags>,
    /// Device and inode number.
    inode: (u64, u64),
    descriptors: Mutex<Option<Arc<Descriptors>>>,
    last_use: AtomicU64,
    /// Set before a write that needs an `fsync`, and cleared by that `fsync`.
    pub(super) is_dirty: AtomicBool,
}

/// The files of one directory that have a handle.
pub(super) struct FileCache {
    /// Names are resolved through it, because its path may come to mean another directory.
    directory: Mutex<Arc<File>>,
    entries: Mutex<Vec<CacheEntry>>,
    uses_count: AtomicU64,
}

struct CacheEntry {
    /// `None` once the file is removed.
    name: Option<String>,
    file: Weak<CachedFile>,
}

impl FileCache {
    pub(super) fn new(directory: File) -> Self {
        Self {
            directory: Mutex::new(Arc::new(directory)),
            entries: Mutex::default(),
            uses_count: AtomicU64::new(0),
        }
    }

    pub(super) fn directory(&self) -> Arc<File> {
        Arc::clone(&lock(&self.directory))
    }

    /// Goes on in a new, empty directory. All files are lost then.
    pub(super) fn replace_directory(&self, directory: File) {
        *lock(&self.directory) = Arc::new(directory);
    }

    /// Whether a file's name has ceased to lead to it, other than through this cache.
    pub(super) fn is_lost(&self, file: &CachedFile) -> bool {
        let entries = lock(&self.entries);
        name_of(&entries, file).is_some_and(|name| is_elsewhere(self.directory(), name, file.inode))
    }

    /// Opens a file to read and write, with further `flags`, and a second time for direct writes if there are `direct_flags`.
    pub(super) fn open(
        &self,
        name: &str,
        flags: OFlags,
        direct_flags: Option<OFlags>,
    ) -> io::Result<Arc<CachedFile>> {
        let mut entries = lock(&self.entries);
        entries.retain(|entry| entry.file.strong_count() > 0);
        // No file is closed for lack of descriptors here. The caller can report the failure, but a
        // writer that cannot reopen its segment can only wait.
        close_surplus(&entries);
        let descriptors = open_descriptors(&self.directory(), name, flags, direct_flags)?;
        let file = Arc::new(CachedFile {
            direct_flags,
            inode: inode_of(&descriptors.buffered)?,
            descriptors: Mutex::new(Some(Arc::new(descriptors))),
            last_use: AtomicU64::new(self.next_use()),
            is_dirty: AtomicBool::new(false),
        });
        entries.push(CacheEntry {
            name: Some(name.to_owned()),
            file: Arc::downgrade(&file),
        });
        Ok(file)
    }

    /// The descriptors of a file, reopened if necessary. Waits while the process has none to spare: an error here would end the log.
    pub(super) fn descriptors(&self, file: &CachedFile) -> io::Result<Arc<Descriptors>> {
        file.last_use.store(self.next_use(), Ordering::Relaxed);
        if let Some(descriptors) = &*lock(&file.descriptors) {
            return Ok(Arc::clone(descriptors));
        }
        let mut has_warned = false;
        loop {
            let reopened = reopen(&self.directory(), &lock(&self.entries), file);
            match reopened {
                Err(error) if Shortage::of(&error) == Shortage::Descriptors => {
                    if !std::mem::replace(&mut has_warned, true) {
                        warn!(%error, "cannot reopen a log segment; waiting for a free file descriptor");
                    }
                    std::thread::sleep(RETRY_PAUSE);
                }
                result => return result,
            }
        }
    }

    /// Renames a file. Its handles follow it.
    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut entries = lock(&self.entries);
        rustix::fs::renameat(self.directory(), from, self.directory(), to)?;
        for entry in &mut *entries {
            if entry.name.as_deref() == Some(from) {
                entry.name = Some(to.to_owned());
            } else if entry.name.as_deref() == Some(to) {
                entry.name = None;
            }
        }
        Ok(())
    }

    /// Removes a file. Its handles work until the cache closes them.
    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        let mut entries = lock(&self.entries);
        let has_name = |entry: &&CacheEntry| entry.name.as_deref() == Some(name);
        let handles = entries.iter().filter(has_name);
        for file in handles.filter_map(|entry| entry.file.upgrade()) {
            // Only an open file can free its blocks gradually. If it cannot be opened, they are freed at once.
            file.last_use.store(self.next_use(), Ordering::Relaxed);
            drop(reopen(&self.directory(), &entries, &file));
        }
        rustix::fs::unlinkat(self.directory(), name, AtFlags::empty())?;
        for entry in &mut *entries {
            entry.name.take_if(|known| known == name);
        }
        Ok(())
    }

    fn next_use(&self) -> u64 {
        self.uses_count.fetch_add(1, Ordering::Relaxed)
    }
}

fn reopen(
    directory: &File,
    entries: &[CacheEntry],
    file: &CachedFile,
) -> io::Result<Arc<Descriptors>> {
    // Another thread may have reopened it while this one waited for the cache.
    if let Some(descriptors) = &*lock(&file.descriptors) {
        return Ok(Arc::clone(descriptors));
    }
    let name = name_of(entries, file).ok_or(io::ErrorKind::NotFound)?;
    close_surplus(entries);
    let descriptors = loop {
        match open_descriptors(directory, name, OFlags::empty(), file.direct_flags) {
            Err(error)
                if Shortage::of(&error) == Shortage::Descriptors
                    && open_files(entries).iter().any(|file| close_if_clean(file)) => {}
            opened => break Arc::new(opened?),
        }
    };
    if inode_of(&descriptors.buffered)? != file.inode {
        return Err(io::Error::other("another process has replaced the file"));
    }
    *lock(&file.descriptors) = Some(Arc::clone(&descriptors));
    Ok(descriptors)
}

fn name_of<'e>(entries: &'e [CacheEntry], file: &CachedFile) -> Option<&'e str> {
    let is_this = |entry: &&CacheEntry| std::ptr::eq(entry.file.as_ptr(), file);
    entries.iter().find(is_this)?.name.as_deref()
}

/// Whether a name in a directory is known to lead to nothing, or to another inode.
pub(super) fn is_elsewhere(directory: impl AsFd, name: impl Arg, inode: (u64, u64)) -> bool {
    match rustix::fs::statat(directory, name, AtFlags::empty()) {
        Ok(found) => (found.st_dev, found.st_ino) != inode,
        Err(error) => error == Errno::NOENT,
    }
}

/// The files that are open, the least recently used first.
fn open_files(entries: &[CacheEntry]) -> Vec<Arc<CachedFile>> {
    let files = entries.iter().filter_map(|entry| entry.file.upgrade());
    let mut open: Vec<_> = files.filter(|it| lock(&it.descriptors).is_some()).collect();
    open.sort_by_cached_key(|file| file.last_use.load(Ordering::Relaxed));
    open
}

/// Closes files until one more can be opened within [`OPEN_FILES_MAX`].
fn close_surplus(entries: &[CacheEntry]) {
    let open = open_files(entries);
    let surplus_count = (open.len() + 1).saturating_sub(OPEN_FILES_MAX);
    let closed = open.iter().filter(|file| close_if_clean(file));
    closed.take(surplus_count).for_each(drop);
}

fn open_descriptors(
    directory: &File,
    name: &str,
    flags: OFlags,
    direct_flags: Option<OFlags>,
) -> io::Result<Descriptors> {
    let buffered = open_in(directory, name, OFlags::RDWR | flags)?;
    let direct = direct_flags.map(|flags| open_in(directory, name, OFlags::WRONLY | flags));
    let direct = direct.transpose()?;
    Ok(Descriptors { buffered, direct })
}

/// Returns whether it closed the file. A thread in the middle of a call keeps the descriptors until it is done.
fn close_if_clean(file: &CachedFile) -> bool {
    let mut descriptors = lock(&file.descriptors);
    !file.is_dirty.load(Ordering::Acquire) && descriptors.take().is_some()
}

/// Opens a file of a directory. A new one gets the mode that the umask leaves.
pub(super) fn open_in(directory: &File, name: &str, flags: OFlags) -> io::Result<File> {
    let (flags, mode) = (flags | OFlags::CLOEXEC, Mode::from_raw_mode(0o666));
    let open = || rustix::fs::openat(directory, name, flags, mode);
    Ok(rustix::io::retry_on_intr(open)?.into())
}

pub(super) fn inode_of(file: &File) -> io::Result<(u64, u64)> {
    let metadata = file.metadata()?;
    Ok((metadata.dev(), metadata.ino()))
}

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::FileExt as _;
    use std::path::Path;

    use super::*;

    /// Creates files named `0`, `1` and so on. Each holds its number.
    fn fill(cache: &FileCache, directory: &Path, count: u8) -> Vec<Arc<CachedFile>> {
        let open = |number: u8| {
            let name = number.to_string();
            fs::write(directory.join(&name), [number]).expect("written");
            let opened = cache.open(&name, OFlags::empty(), None);
            opened.expect("opened")
        };
        (0..count).map(open).collect()
    }

    fn first_byte(cache: &FileCache, file: &CachedFile) -> io::Result<u8> {
        let mut byte = [0];
        let descriptors = cache.descriptors(file)?;
        descriptors.buffered.read_exact_at(&mut byte, 0)?;
        Ok(byte[0])
    }

    fn is_open(file: &CachedFile) -> bool {
        lock(&file.descriptors).is_some()
    }

    #[test]
    fn few_files_stay_open_and_a_dirty_one_always_does() {
        let directory = tempfile::tempdir().expect("made");
        let cache = FileCache::new(File::open(&directory).expect("opened"));
        let files = fill(&cache, directory.path(), 50);
        files[49].is_dirty.store(true, Ordering::Release);
        for (number, file) in (0..49).zip(&files) {
            assert_eq!(first_byte(&cache, file).expect("read"), number);
            let open_count = files.iter().filter(|file| is_open(file)).count();
            assert_eq!(open_count, OPEN_FILES_MAX);
            assert!(is_open(&files[49]));
        }
    }

    #[test]
    fn a_closed_file_follows_renames_and_is_never_mistaken_for_another() {
        let directory = tempfile::tempdir().expect("made");
        let cache = FileCache::new(File::open(&directory).expect("opened"));
        let path = |name: &str| directory.path().join(name);
        let files = fill(&cache, directory.path(), 50);
        cache.rename("0", "1").expect("renamed");
        assert_eq!(first_byte(&cache, &files[0]).expect("read"), 0);
        assert!(first_byte(&cache, &files[1]).is_err(), "overwritten");
        cache.remove("2").expect("removed");
        assert_eq!(first_byte(&cache, &files[2]).expect("still open"), 2);
        fs::rename(path("3"), path("4")).expect("renamed from outside");
        assert!(first_byte(&cache, &files[4]).is_err(), "replaced");
    }
}
