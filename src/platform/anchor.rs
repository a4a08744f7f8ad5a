//! Notices that the path of the data directory has come to mean another directory, as when a disk is
//! mounted over it. The files there are another database's.
//!
//! The log works through a descriptor of its directory. Whoever writes by path checks first.

use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use tracing::error;

use super::logging;

/// A path, and the directory that it meant at first.
#[derive(Clone, Debug)]
pub(crate) struct Anchor {
    path: PathBuf,
    /// The device and the inode number.
    inode: (u64, u64),
}

impl Anchor {
    /// The caller keeps `directory` open, so that no other gets its inode number.
    pub(crate) fn of(path: &Path, directory: &File) -> io::Result<Self> {
        Ok(Self {
            path: path.to_owned(),
            inode: inode_of(&directory.metadata()?),
        })
    }

    /// The path, after [`Self::stop_if_replaced`].
    pub(crate) fn checked_path(&self) -> &Path {
        self.stop_if_replaced();
        &self.path
    }

    /// Whether the path leads to no directory, so that another may appear there at any moment.
    pub(crate) fn is_vacant(&self) -> bool {
        !self.path.is_dir()
    }

    /// Ends the process at once, because a shutdown would write files. A path that leads to no
    /// directory does no harm: writes through it fail.
    pub(crate) fn stop_if_replaced(&self) {
        let is_other = |found: Metadata| found.is_dir() && inode_of(&found) != self.inode;
        if self.path.metadata().is_ok_and(is_other) {
            error!(
                dir = %self.path.display(),
                "ALARM: `dir` is no longer the directory that this node started on: a disk was mounted or unmounted there, or \
                 the directory was replaced; exiting, so that the files there stay as they are; all writes since the start are \
                 in the former directory, which a mount may hide; put the right one there before the next start"
            );
            logging::flush();
            std::process::exit(1);
        }
    }
}

fn inode_of(metadata: &Metadata) -> (u64, u64) {
    (metadata.dev(), metadata.ino())
}
