//! Refuses Holdfast's own files if a newer version wrote them. They are unsupported, not damaged.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use holdfast_engine::level::{self, NewerFormat};
use holdfast_metadata::IDENTITY_FILE;
use holdfast_wal::{Entry, Record, WalError};

use super::detect::InputKind;
use super::log::{KIND_MEMBERSHIP, KIND_PROPOSAL};
use crate::base::error::DoctorError;

/// The first byte of the Raft state records that this version reads.
const STATE_VERSION: u8 = 1;

/// Checks the headers of a snapshot, or of all files of a data directory, log or archive. A file
/// that cannot be read is left to the code that loads it.
pub(crate) fn check_input(path: &Path, kind: InputKind) -> Result<(), DoctorError> {
    match kind {
        InputKind::Rdb => refuse(path, of_snapshot(path)),
        InputKind::Segment | InputKind::Packed => refuse(path, of_segment(path)),
        InputKind::Log | InputKind::Archive => check_segments(path),
        InputKind::DataDirectory => {
            let identity = path.join(IDENTITY_FILE);
            let text = fs::read(&identity).unwrap_or_default();
            refuse(&identity, level::newer_identity(&text))?;
            let is_snapshot = |file: &PathBuf| {
                let name = file.file_name().unwrap_or_default().to_string_lossy();
                name.starts_with("snapshot-") && name.ends_with(".rdb")
            };
            for file in entries(path).filter(is_snapshot) {
                refuse(&file, of_snapshot(&file))?;
            }
            check_segments(&path.join("wal"))
        }
        _ => Ok(()),
    }
}

/// Checks the segments in a directory, and in the directories directly below it.
pub(crate) fn check_segments(directory: &Path) -> Result<(), DoctorError> {
    let inner = entries(directory).flat_map(|entry| entries(&entry));
    let mut files = entries(directory).chain(inner);
    files.try_for_each(|file| refuse(&file, of_segment(&file)))
}

/// Checks a record of the log at `path`.
pub(crate) fn check_record(path: &Path, record: &Record) -> Result<(), DoctorError> {
    let state = match record {
        Record::Entry(entry) => return check_entry(path, entry),
        Record::State(bytes) => Some(&bytes[..]),
        Record::Checkpoint(checkpoint) => checkpoint.state.as_deref(),
        _ => None,
    };
    match state {
        Some(&[version, ..]) if version > STATE_VERSION => {
            let newer = NewerFormat::new("state record version", u32::from(version));
            refuse(path, Some(newer))
        }
        _ => Ok(()),
    }
}

/// Checks an entry of the log at `path`.
pub(crate) fn check_entry(path: &Path, entry: &Entry) -> Result<(), DoctorError> {
    let newer = match entry.kind.0 {
        KIND_PROPOSAL => level::newer_batch(&entry.payload),
        kind if kind > KIND_MEMBERSHIP => Some(NewerFormat::new("entry kind", u32::from(kind))),
        _ => None,
    };
    newer.map_or(Ok(()), |newer| {
        Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: format!("entry {}: {newer}", entry.index),
        })
    })
}

/// The error for a log at `path` that cannot be read.
pub(crate) fn log_error(path: &Path, error: &WalError) -> DoctorError {
    let (path, what) = (path.to_path_buf(), error.to_string());
    match error {
        WalError::Newer { .. } => DoctorError::Unsupported { path, what },
        _ => DoctorError::NothingDone { path, what },
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.map(|entry| entry.path())
}

fn of_snapshot(path: &Path) -> Option<NewerFormat> {
    level::newer_snapshot(File::open(path).ok()?)
}

fn of_segment(path: &Path) -> Option<NewerFormat> {
    let version = holdfast_wal::newer_segment_version(path)?;
    Some(NewerFormat::new("log segment version", version))
}

fn refuse(path: &Path, newer: Option<NewerFormat>) -> Result<(), DoctorError> {
    newer.map_or(Ok(()), |newer| {
        Err(DoctorError::Unsupported {
            path: path.to_path_buf(),
            what: newer.to_string(),
        })
    })
}
