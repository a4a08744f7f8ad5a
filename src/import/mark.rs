//! Empty files in the data directory that say what its data are. Each change is durable when it returns.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// One such file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark(&'static str);

impl Mark {
    /// An import was begun and not finished: the data must not be served.
    pub(super) const UNFINISHED: Self = Self("import-unfinished");
    /// All data came from a primary, and no client has written since: another image may take their place.
    pub(super) const COPY: Self = Self("copy-of-primary");

    pub(super) fn is_set(self, dir: &Path) -> bool {
        dir.join(self.0).exists()
    }

    pub(super) fn set(self, dir: &Path) -> io::Result<()> {
        File::create(dir.join(self.0))?.sync_all()?;
        File::open(dir)?.sync_all()
    }

    pub(super) fn remove(self, dir: &Path) -> io::Result<()> {
        match fs::remove_file(dir.join(self.0)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            // Who removed it before may not have lived to sync that.
            _ => File::open(dir)?.sync_all(),
        }
    }
}
