//! The archive: compressed copies of purged segments. With a snapshot, they allow point-in-time recovery to any later
//! index.
//!
//! A file is named `<archive>/<log id, 32 hex digits>/<sequence, 16 hex digits>.<first>-<last>.seg.zst`. `first` and
//! `last` are the indexes, 20 decimal digits each, of the first group's entries whose frames begin in the segment.
//! Without such entries the name is `<sequence>.seg.zst`. The file is one checksummed zstd frame, so `zstd -d` restores
//! the segment exactly.
//!
//! `archiver`, `copy` and `bad_sectors` write archives, and `control` lets the log's owner prune one. `base` names the snapshots that
//! lie beside the segments, and `location` finds a data directory's archive. `history` reads an archive and the live
//! log as one log. `hold` names the files that keep a state from being pruned.
//! `cursor` follows a log that is being written, through the files that `segment_files` opens.
//!
//! Invariants: a file under its final name is complete, durable and verified. A segment is not reused before it is
//! in a required archive. Sequence numbers have no gaps, except for periods in which archiving was off.

mod archiver;
mod bad_sectors;
mod base;
mod control;
mod copy;
mod cursor;
mod history;
mod hold;
mod location;
mod segment_files;
mod streaming;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

pub use archiver::Reclaim;
pub(crate) use archiver::{Archiver, PurgedSegment};
pub use base::{Base, bases};
pub use control::{Control, Extent};
pub use cursor::{FrameCursor, Step};
pub use history::{History, HistoryEnd};
pub use hold::Hold;
pub use location::{HISTORY_DIRECTORY, PATH_FILE, of_data_directory};
pub use segment_files::verify_archived;

use crate::WalError;

const ENDING: &str = ".seg.zst";

/// The archive's location and size limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveOptions {
    /// The archive directory, created if missing. Each log has a subdirectory in it.
    pub directory: PathBuf,
    /// When this log's archived files exceed this size, the oldest are removed.
    pub bytes_max: Option<u64>,
}

/// The state of an open log's archive.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ArchiveStats {
    /// Number of archived segments.
    pub segments_count: usize,
    /// Total size of their files.
    pub bytes: u64,
    /// The highest archived index.
    pub last_index: Option<u64>,
    /// Purged segments that wait to be archived. They still occupy space in the log's directory.
    pub waiting_count: usize,
    /// Why the last attempt failed, if it did. The archiver retries until it succeeds.
    pub error: Option<String>,
}

/// An archived segment, as its file name describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchivedSegment {
    /// The segment's sequence number.
    pub sequence: u64,
    /// The indexes of the entries that begin in it, if any. After a truncation a later segment repeats some indexes,
    /// and its entries win.
    pub indexes: Option<RangeInclusive<u64>>,
}

impl ArchivedSegment {
    /// The name of its file.
    pub fn file_name(&self) -> String {
        let sequence = self.sequence;
        match &self.indexes {
            Some(indexes) => {
                let (first, last) = (indexes.start(), indexes.end());
                format!("{sequence:016x}.{first:020}-{last:020}{ENDING}")
            }
            None => format!("{sequence:016x}{ENDING}"),
        }
    }

    /// Parses a file name. Returns `None` for other files.
    pub fn of_name(name: &str) -> Option<ArchivedSegment> {
        let stem = name.strip_suffix(ENDING)?;
        let (digits, range) = stem
            .split_once('.')
            .map_or((stem, None), |(digits, range)| (digits, Some(range)));
        let indexes = match range {
            Some(range) => {
                let (first, last) = range.split_once('-')?;
                Some(first.parse().ok()?..=last.parse().ok()?)
            }
            None => None,
        };
        let sequence = u64::from_str_radix(digits, 16).ok()?;
        let found = ArchivedSegment { sequence, indexes };
        // Only the canonical spelling counts, so copies made by hand are ignored.
        (found.file_name() == name).then_some(found)
    }
}

/// The ids of the logs that have an archive in this directory.
///
/// # Errors
/// `Io` if the directory cannot be read.
pub fn logs(archive: &Path) -> Result<Vec<[u8; 16]>, WalError> {
    let failed = |source| WalError::io("list", archive.display().to_string(), source);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(archive).map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        found.extend(name.to_str().and_then(log_id_of));
    }
    found.sort_unstable();
    Ok(found)
}

/// The directory of one log's archive.
pub fn directory_of(archive: &Path, log_id: &[u8; 16]) -> PathBuf {
    archive.join(hex::encode(log_id))
}

fn files_in(directory: &Path) -> Result<Vec<(String, PathBuf)>, WalError> {
    let failed = |source| WalError::io("list", directory.display().to_string(), source);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        // The log's own names are all UTF-8.
        if let Ok(name) = entry.file_name().into_string() {
            found.push((name, entry.path()));
        }
    }
    Ok(found)
}

fn log_id_of(name: &str) -> Option<[u8; 16]> {
    let id: [u8; 16] = hex::FromHex::from_hex(name).ok()?;
    (hex::encode(id) == name).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn archived_segment_names_round_trip() {
        let (sequence, indexes) = (0x1f, Some(7..=1200));
        let segment = ArchivedSegment { sequence, indexes };
        let name = "000000000000001f.00000000000000000007-00000000000000001200.seg.zst";
        assert_eq!(segment.file_name(), name);
        assert_eq!(ArchivedSegment::of_name(name), Some(segment));
        let empty = ArchivedSegment {
            sequence,
            indexes: None,
        };
        assert_eq!(empty.file_name(), "000000000000001f.seg.zst");
        assert_eq!(
            ArchivedSegment::of_name("000000000000001f.seg.zst"),
            Some(empty)
        );
        for strange in [
            "1f.seg.zst",
            "000000000000001f.7-1200.seg.zst",
            "000000000000001f.seg",
            "000000000000001F.seg.zst",
            "+00000000000001f.seg.zst",
            "000000000000001f.00000000000000000007.seg.zst",
        ] {
            assert_eq!(ArchivedSegment::of_name(strange), None, "{strange}");
        }
    }

    #[test]
    fn a_logs_directory_is_found_by_its_id() {
        let id = *b"\0log under test!";
        let directory = directory_of(Path::new("kept"), &id);
        let name = directory.file_name().and_then(|name| name.to_str());
        assert_eq!(name.and_then(log_id_of), Some(id));
        assert_eq!(log_id_of("00"), None);
    }
}
