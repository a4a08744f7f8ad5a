//! Removes large files without keeping the disk from other work.
//!
//! A file system that is mounted with `discard`, as many cloud images are, tells the disk at once of all blocks that come
//! free together. For a file of 64 MiB that takes 30 ms, and each sync of the log waits for it.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

/// By how much a file is cut at once.
const PIECE_BYTES: u64 = 1 << 20;
/// The shortest pause between two cuts; none is shorter than the last cut took.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// A file whose name is gone.
#[derive(Debug)]
pub struct RemovedFile(Option<File>);

impl RemovedFile {
    /// Removes a file's name.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn new(path: &Path) -> io::Result<Self> {
        // Without a handle its space comes back at once, which is right, too.
        let file = OpenOptions::new().write(true).open(path).ok();
        std::fs::remove_file(path)?;
        Ok(Self(file))
    }

    /// Gives its space back piece by piece, once its removal is durable. Who reads it, or has another name for it,
    /// keeps all of it.
    ///
    /// # Errors
    /// What the operating system says.
    pub fn give_back(self) -> io::Result<()> {
        match self.0 {
            Some(file) if is_nobody_elses(&file)? => shrink(&file),
            _ => Ok(()),
        }
    }
}

/// Cuts a file shorter, piece by piece, until little is left, which closing it gives back: about 2 ms for each of its megabytes.
///
/// The file should have no name, and its removal should be durable: otherwise a crash leaves a part of it.
///
/// # Errors
/// What the operating system says.
pub(super) fn shrink(file: &File) -> io::Result<()> {
    let mut bytes = file.metadata()?.len();
    while bytes > PIECE_BYTES {
        bytes -= PIECE_BYTES;
        let began = Instant::now();
        file.set_len(bytes)?;
        // Otherwise all that was cut goes with the next sync of any file, and all at once again.
        file.sync_all()?;
        std::thread::sleep(began.elapsed().max(PAUSE_MIN));
    }
    Ok(())
}

/// Whether a file has no name, and nobody else has it open. Without a name, nobody can open it any more.
fn is_nobody_elses(file: &File) -> io::Result<bool> {
    Ok(file.metadata()?.nlink() == 0 && crate::kernel::try_lease(file))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn a_removed_file_is_cut_only_where_nobody_has_it() {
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
        assert!(is_nobody_elses(file).expect("a file"));
        shrink(file).expect("cut");
        assert!(file.metadata().expect("a file").len() < 2 << 20);
    }
}
