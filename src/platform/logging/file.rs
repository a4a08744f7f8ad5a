//! The server log's file. It is reopened within a second of being renamed or deleted, so it can be
//! rotated by renaming, as in Redis.

use std::fs::{File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::Mode;
use rustix::process::umask;

/// How often to check whether the path still refers to the open file.
const ROTATION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The log names users, addresses and keys, so it keeps other users out, like the data files.
const MODE_MAX: u32 = 0o640;

/// An append-only file that is reopened after rotation.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    /// The mode of a new file under the operator's umask. The server later changes the umask for
    /// its data files.
    mode: u32,
    checked_at: Option<Instant>,
}

impl LogFile {
    /// Opens the file for appending, creating it if needed.
    ///
    /// # Errors
    /// The file cannot be opened or created.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        // The umask can only be read by setting it.
        let inherited = umask(Mode::RWXG | Mode::RWXO);
        umask(inherited);
        let mode = MODE_MAX & !inherited.as_raw_mode();
        Ok(Self {
            path: path.to_owned(),
            file: append_to(path, mode)?,
            mode,
            checked_at: Some(Instant::now()),
        })
    }

    fn is_rotated(&self) -> bool {
        let inode = |metadata: std::fs::Metadata| (metadata.dev(), metadata.ino());
        let named = std::fs::metadata(&self.path).ok().map(inode);
        named.is_none() || named != self.file.metadata().ok().map(inode)
    }
}

fn append_to(path: &Path, mode: u32) -> io::Result<File> {
    let is_new = !path.exists();
    let file = OpenOptions::new()
        .create(true)
        .append(true)
        .mode(mode)
        .open(path)?;
    // Not a device, a pipe, or what a link such as /dev/stdout leads to.
    let found = path
        .symlink_metadata()
        .ok()
        .filter(std::fs::Metadata::is_file);
    let closed = found.map(|it| it.mode() & !Mode::RWXO.as_raw_mode());
    if let Some(mode) = is_new.then_some(mode).or(closed) {
        // Best effort: some file systems have no modes, and the file may be another user's.
        drop(file.set_permissions(Permissions::from_mode(mode)));
    }
    Ok(file)
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self
            .checked_at
            .is_none_or(|at| at.elapsed() >= ROTATION_CHECK_INTERVAL)
        {
            self.checked_at = Some(Instant::now());
            if self.is_rotated()
                && let Ok(file) = append_to(&self.path, self.mode)
            {
                self.file = file;
            }
        }
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_existing_log_is_closed_to_other_users() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::set_permissions(&file, Permissions::from_mode(0o664)).expect("changed");
        let log = append_to(file.path(), MODE_MAX).expect("opened");
        assert_eq!(log.metadata().expect("a file").mode() & 0o777, 0o660);
    }

    #[test]
    fn a_renamed_log_is_reopened() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("log");
        let mut log = LogFile::open(&path).expect("made");
        log.write_all(b"one\n").expect("written");
        std::fs::rename(&path, dir.path().join("log.1")).expect("renamed");
        log.checked_at = None; // as if a second had passed
        log.write_all(b"two\n").expect("written");
        let read = |name| std::fs::read_to_string(dir.path().join(name)).expect("read");
        assert_eq!(
            (read("log.1"), read("log")),
            ("one\n".into(), "two\n".into())
        );
    }
}
