//! `StatusFile`: tells the node how a run that follows is doing, for its metrics and status page.
//!
//! The file has a fixed size and is overwritten in place, which needs no free disk space. A run that
//! cannot write it warns, and goes on.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use holdfast_files::BackupStatus;
use holdfast_metadata::IDENTITY_FILE;
use rustix::fs::{Mode, OFlags};

use super::BackupOptions;
use crate::base::report::shown_path;
use crate::base::stdio::note;
use crate::inputs::backup::catalog::Catalog;

/// Two texts of this length fit into the file, even if JSON escapes every byte.
const TEXT_BYTES_MAX: usize = 900;
/// The backup is stale when it lags by this much more than two intervals.
pub(super) const STALE_MARGIN: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(super) struct StatusFile {
    directory: PathBuf,
    location: PathBuf,
    status: BackupStatus,
    /// Locked, so that a second run beside this node does not overwrite it.
    file: Option<File>,
    has_warned: bool,
    /// An error that later uploads do not clear.
    lasting_error: Option<String>,
}

impl StatusFile {
    /// Continues from the last run to the same backup. `None` unless the run follows a data directory.
    pub(super) fn new(options: &BackupOptions) -> Option<Self> {
        let directory = options.source.clone();
        let interval = options.follow.filter(|_| directory.join("wal").is_dir())?;
        let destination = shortened(&shown_path(&options.to));
        let last = BackupStatus::read(&directory).ok().flatten();
        let last = last.filter(|last| last.destination == destination);
        let mut status = last.unwrap_or_default();
        status.destination = destination;
        status.is_encrypted = options.access.key_file.is_some();
        let lag_max = interval.saturating_mul(2).saturating_add(STALE_MARGIN);
        status.lag_ms_max = u64::try_from(lag_max.as_millis()).unwrap_or(u64::MAX);
        let mut file = Self {
            directory,
            location: options.to.clone(),
            status,
            file: None,
            has_warned: false,
            lasting_error: None,
        };
        file.publish();
        Some(file)
    }

    /// Records that the backup has all that the node had committed at `at_ms`, apart from `loss`.
    pub(super) fn note_current(&mut self, catalog: &Catalog, at_ms: i64, loss: Option<&String>) {
        let Some(range) = catalog.ranges().pop() else {
            return;
        };
        self.status.current_at_ms = Some(at_ms);
        self.status.earliest_ms = range.earliest.time_ms;
        self.status.latest_ms = range.latest.time_ms;
        self.status.error = self.lasting_error.as_ref().or(loss).cloned();
        self.publish();
    }

    pub(super) fn note_agreement(&mut self, lacked_index: Option<u64>) {
        (self.status.lacked_index, self.status.has_diverged) = (lacked_index, false);
        self.publish();
    }

    pub(super) fn note_divergence(&mut self) {
        self.status.has_diverged = true;
        self.publish();
    }

    pub(super) fn note_trial(&mut self, time_ms: Option<i64>) {
        self.status.trial_at_ms = time_ms;
        self.publish();
    }

    pub(super) fn note_error(&mut self, what: &str) {
        self.status.errors_count = self.status.errors_count.saturating_add(1);
        self.status.error = Some(shortened(what));
        self.publish();
    }

    pub(super) fn note_lasting_error(&mut self, what: &str) {
        self.lasting_error = Some(shortened(what));
        self.note_error(what);
    }

    fn publish(&mut self) {
        // The run may have created the directory since, or it was mounted again.
        self.status.place = BackupStatus::place_of(&self.location);
        let path = self.directory.join(BackupStatus::FILE_NAME);
        let written = self.write(&path);
        if let (Err(error), false) = (&written, self.has_warned) {
            note(&format!(
                "warning: the node's metrics do not show this backup: cannot write {}: {error}",
                shown_path(&path)
            ));
        }
        self.has_warned = written.is_err();
    }

    fn write(&mut self, path: &Path) -> io::Result<()> {
        // The file or its directory may have been replaced.
        let inode = fs::metadata(path).ok().map(|it| it.ino());
        let is_same = |file: &File| file.metadata().is_ok_and(|it| Some(it.ino()) == inode);
        let kept = self.file.take().filter(is_same);
        let file = kept.map_or_else(|| open_for_node(&self.directory, path), Ok)?;
        let file = self.file.insert(file);
        file.write_all_at(&self.status.to_bytes(), 0)
    }
}

/// Opens and locks a file in a data directory, which its node can read.
pub(super) fn open_for_node(directory: &Path, path: &Path) -> io::Result<File> {
    let node = fs::metadata(directory.join(IDENTITY_FILE))?;
    let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mode = Mode::from_raw_mode(node.mode() & 0o666);
    let file = File::from(rustix::fs::open(path, flags, mode)?);
    file.try_lock().map_err(|error| match error {
        fs::TryLockError::WouldBlock => {
            io::Error::other("another backup process has locked that file")
        }
        fs::TryLockError::Error(error) => error,
    })?;
    // The node must be able to read it. Its own user needs no `fchown`, which the unit forbids.
    if file.metadata()?.uid() != node.uid() {
        drop(fchown(&file, None, Some(node.gid())));
        // Only root may do this.
        drop(fchown(&file, Some(node.uid()), None));
    }
    Ok(file)
}

fn shortened(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, " ")
}
