//! Finds files that a newer version wrote, before anything in the data directory is changed.
//!
//! Such a file is not damaged, so no fallback, `--accept-data-loss` or `--rejoin` applies to it.
//! A file that cannot be read is left to the code that loads it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use holdfast_engine::level::{self, NewerFormat};

use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::identity;
use crate::storage::snapshot::files;

/// The first identity file, snapshot or log segment in `dir` whose format is newer.
pub(crate) fn find(dir: &Path, dump_file: &str) -> Option<(PathBuf, NewerFormat)> {
    let snapshots = files::list(dir).into_iter().flatten().map(|one| one.path);
    let mut snapshots = snapshots.chain([dir.join(dump_file)]);
    let log = fs::read_dir(dir.join(LOG_DIRECTORY)).into_iter().flatten();
    let mut segments = log.flatten().map(|entry| entry.path());
    of_file(identity::path(dir), of_identity)
        .or_else(|| snapshots.find_map(|path| of_file(path, of_snapshot)))
        .or_else(|| segments.find_map(|path| of_file(path, of_segment)))
}

fn of_file(
    path: PathBuf,
    check: fn(&Path) -> Option<NewerFormat>,
) -> Option<(PathBuf, NewerFormat)> {
    check(&path).map(|newer| (path, newer))
}

fn of_identity(path: &Path) -> Option<NewerFormat> {
    level::newer_identity(&fs::read(path).ok()?)
}

/// The format of the snapshot at `path`, if it is newer.
pub(crate) fn of_snapshot(path: &Path) -> Option<NewerFormat> {
    level::newer_snapshot(path.is_file().then(|| File::open(path).ok())??)
}

fn of_segment(path: &Path) -> Option<NewerFormat> {
    let version = holdfast_wal::newer_segment_version(path)?;
    Some(NewerFormat::new("log segment version", version))
}
