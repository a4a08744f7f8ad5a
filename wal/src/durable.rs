//! Writes files so that they survive a power failure. For everything but the log's own segments,
//! which go through [`crate::storage`].
//!
//! A file's contents are durable once the file is synced, and its name once its directory is.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use thiserror::Error;

/// The step of a durable write that failed.
#[derive(Debug, Error)]
#[error("cannot {doing} {}", path.display())]
pub struct WriteError {
    /// `create`, `write`, `sync` or `rename`.
    pub doing: &'static str,
    /// The file or directory of that step.
    pub path: PathBuf,
    /// The operating system's error.
    pub source: io::Error,
}

/// For callers that name the file themselves.
impl From<WriteError> for io::Error {
    fn from(error: WriteError) -> Self {
        error.source
    }
}

/// Replaces `path` atomically and durably, by way of `temporary` in the same directory.
///
/// # Errors
/// A step failed. `path` has either its old or its new contents, and `temporary` may remain.
pub fn replace(path: &Path, temporary: &Path, bytes: &[u8]) -> Result<(), WriteError> {
    Staged::write(temporary, bytes)?.rename_to(path)
}

/// Writes `path` durably but not atomically, which suits an empty marker file.
///
/// # Errors
/// A step failed.
pub fn create(path: &Path, bytes: &[u8]) -> io::Result<()> {
    Staged::write(path, bytes)?;
    sync_directory(directory_of(path))
}

/// A file whose contents are durable, and whose name is not yet.
#[derive(Debug)]
pub struct Staged<'a>(&'a Path);

impl<'a> Staged<'a> {
    /// Creates or truncates a file, writes it and syncs it.
    ///
    /// # Errors
    /// A step failed.
    pub fn write(path: &'a Path, bytes: &[u8]) -> Result<Self, WriteError> {
        Self::write_with(path, |file| file.write_all(bytes))
    }

    /// Like [`Self::write`], but `fill` gets the empty file.
    ///
    /// # Errors
    /// A step failed.
    pub fn write_with(
        path: &'a Path,
        fill: impl FnOnce(&mut File) -> io::Result<()>,
    ) -> Result<Self, WriteError> {
        let mut file = File::create(path).map_err(failed("create", path))?;
        fill(&mut file).map_err(failed("write", path))?;
        sync(&file).map_err(failed("sync", path))?;
        Ok(Self(path))
    }

    /// Renames the file within its directory, and syncs that.
    ///
    /// # Errors
    /// A step failed.
    pub fn rename_to(self, path: &Path) -> Result<(), WriteError> {
        fs::rename(self.0, path).map_err(failed("rename", self.0))?;
        let directory = directory_of(path);
        sync_directory(directory).map_err(failed("sync", directory))
    }
}

/// Makes the creations, renames and removals in a directory durable.
///
/// # Errors
/// The directory cannot be opened or synced.
pub fn sync_directory(directory: &Path) -> io::Result<()> {
    sync(&File::open(directory)?)
}

/// Syncs an open file or directory. A simulated disk keeps only what has passed through here.
///
/// # Errors
/// The sync failed.
pub fn sync(file: &File) -> io::Result<()> {
    #[cfg(feature = "simulated-disk")]
    if let Some(simulated) = SIMULATED_SYNC.with_borrow(Clone::clone) {
        return simulated(file);
    }
    file.sync_all()
}

/// What a simulated disk does in place of [`sync`].
#[cfg(feature = "simulated-disk")]
pub type SimulatedSync = std::rc::Rc<dyn Fn(&File) -> io::Result<()>>;

#[cfg(feature = "simulated-disk")]
thread_local! {
    static SIMULATED_SYNC: std::cell::RefCell<Option<SimulatedSync>> = const { std::cell::RefCell::new(None) };
}

/// Replaces [`sync`] on this thread.
#[cfg(feature = "simulated-disk")]
pub fn simulate_syncs(sync: SimulatedSync) {
    SIMULATED_SYNC.set(Some(sync));
}

/// The directory that contains `path`, which is `.` for a bare name.
#[must_use]
pub fn directory_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn failed(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> WriteError {
    move |source| WriteError {
        doing,
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replacement_overwrites_a_leftover_temporary_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, temporary] = ["file", "temporary"].map(|name| dir.path().join(name));
        create(&path, b"old").expect("created");
        create(&temporary, b"left by a crash").expect("created");
        replace(&path, &temporary, b"new").expect("replaced");
        assert_eq!(fs::read(path).expect("read"), b"new");
        assert!(!temporary.exists());
    }

    #[test]
    fn a_failed_replacement_names_its_step_and_keeps_the_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let [path, temporary] = ["file", "temporary"].map(|name| dir.path().join(name));
        create(&path, b"old").expect("created");
        fs::create_dir(&temporary).expect("created");
        let error = replace(&path, &temporary, b"new").expect_err("a directory is in the way");
        assert_eq!((error.doing, &error.path), ("create", &temporary));
        assert_eq!(io::Error::from(error).kind(), io::ErrorKind::IsADirectory);
        assert_eq!(fs::read(path).expect("read"), b"old");
    }

    #[test]
    fn a_bare_name_is_in_the_working_directory() {
        for (path, directory) in [("a", "."), ("a/b", "a"), ("/a", "/")] {
            assert_eq!(directory_of(Path::new(path)), Path::new(directory));
        }
    }
}
