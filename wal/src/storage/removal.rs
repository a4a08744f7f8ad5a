//! Removes large files gradually, so that the log's syncs are not stalled.
//!
//! Many cloud images mount their file systems with `discard`, which trims all freed blocks at once. For a 64 MiB file
//! that takes 30 ms, and every sync of the log waits for it.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// Bytes freed in each step.
const PIECE_BYTES: u64 = 1 << 20;
/// The minimum pause between steps. A pause also lasts at least as long as the step before it.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// A file that is unlinked but still open.
#[derive(Debug)]
pub struct RemovedFile(Option<File>);

impl RemovedFile {
    /// Unlinks a file.
    ///
    /// # Errors
    /// An I/O error.
    pub fn new(path: &Path) -> io::Result<Self> {
        // If it cannot be opened, its blocks are freed at once. That is slower but correct.
        let file = OpenOptions::new().write(true).open(path).ok();
        std::fs::remove_file(path)?;
        Ok(Self(file))
    }

    /// Frees the file's blocks gradually. Call this after the removal is durable. A file that has another reader or
    /// hard link is left intact.
    ///
    /// # Errors
    /// An I/O error.
    pub fn give_back(self) -> io::Result<()> {
        match self.0 {
            Some(file) if is_unshared(&file)? => shrink(&file),
            _ => Ok(()),
        }
    }
}

/// Truncates a file in steps of about 2 ms per megabyte. Closing the file frees the small remainder.
///
/// The file must be durably unlinked, or a crash could leave it truncated under its name.
///
/// # Errors
/// An I/O error.
pub(super) fn shrink(file: &File) -> io::Result<()> {
    let mut bytes = file.metadata()?.len();
    while bytes > PIECE_BYTES {
        bytes -= PIECE_BYTES;
        let began = Instant::now();
        file.set_len(bytes)?;
        // Without this, the next sync of any file would discard all freed blocks at once.
        file.sync_all()?;
        std::thread::sleep(began.elapsed().max(PAUSE_MIN));
    }
    Ok(())
}

/// Whether the file has no name and no other descriptor. Nobody can open it again after that.
fn is_unshared(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.nlink() == 0 && crate::kernel::try_lease(file))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn a_removed_file_is_truncated_only_if_it_is_unused() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        let content = vec![7; 3 << 20];
        let is_whole = |mut file: File| {
            let mut found = Vec::new();
            file.read_to_end(&mut found).expect("read");
            found == content
        };
        let remove = || RemovedFile::new(&path).expect("removed");

        std::fs::write(&path, &content).expect("written");
        let reader = File::open(&path).expect("open");
        remove().give_back().expect("left as it is");
        assert!(!path.exists());
        assert!(is_whole(reader), "who reads it keeps it");

        std::fs::write(&path, &content).expect("written");
        let other_name = dir.path().join("other");
        std::fs::hard_link(&path, &other_name).expect("linked");
        remove().give_back().expect("left as it is");
        let other = File::open(&other_name).expect("still there");
        assert!(is_whole(other), "another name keeps it");

        std::fs::write(&path, &content).expect("written");
        let removed = remove();
        let file = removed.0.as_ref().expect("open");
        assert!(is_unshared(file).expect("a file"));
        shrink(file).expect("cut");
        assert!(file.metadata().expect("a file").len() < 2 << 20);
    }
}
