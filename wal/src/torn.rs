//! Reports a torn tail, and copies it before recovery erases it.
//!
//! A crash leaves such frames unacknowledged. Damage to the last frames before a crash looks the same, and those may
//! have been acknowledged.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::Lsn;
use crate::durable::{Staged, sync_directory};
use crate::fields::{in_memory, on_disk};
use crate::scan::{Scan, ScanEnd};
use crate::segment::{BLOCK, HEADER_BYTES};
use crate::storage::Storage;

/// The `tracing` target of the report. A subscriber should write it before it returns: the tail is erased next, and no
/// later start can repeat the report.
pub const TORN_TAIL_TARGET: &str = module_path!();

const PREFIX: &str = "torn-";
const SUFFIX: &str = ".frames";
/// Only the newest copies are kept.
const COPIES_MAX: u32 = 8;
/// A longer tail is copied only in part.
const COPY_BYTES_MAX: u64 = 32 << 20;
/// How much is copied of a frame whose header is lost, and with it its length.
const UNKNOWN_FRAME_BYTES: u64 = 1 << 20;
/// What a copy leaves of the free space, for the small files that a start writes.
const LEFT_FREE_BYTES: u64 = 1 << 20;

/// Whether a file in a log's directory is the copy of a torn tail, judged by its name.
pub fn is_torn_copy(name: &str) -> bool {
    number_of(name).is_some()
}

fn number_of(name: &str) -> Option<u32> {
    name.strip_circumfix(PREFIX, SUFFIX)?.parse().ok()
}

/// A failed copy is only logged: a crash on a full disk must not prevent the start.
pub(crate) fn report(storage: &dyn Storage, scan: &Scan, end: &ScanEnd) {
    let copied = storage.directory().map(|it| keep(storage, it, scan, end));
    let copy = match copied {
        None => String::new(),
        Some(Ok(path)) => format!("; the tail is kept in {}", path.display()),
        Some(Err(error)) => format!("; the tail cannot be copied: {error}"),
    };
    let (file, offset) = &end.place;
    warn!(
        target: TORN_TAIL_TARGET,
        "the log ends in a torn frame, and is truncated at byte {offset} of {file}{copy}; writes that a crash \
         interrupted were not acknowledged, but writes that the disk has damaged since may have been"
    );
}

/// The same for durable frames whose loss the operator has accepted.
pub(crate) fn report_accepted(end: &ScanEnd) {
    let (file, offset) = &end.place;
    warn!(
        target: TORN_TAIL_TARGET,
        "the damaged log is truncated at byte {offset} of {file}; its files are kept as *.lost"
    );
}

/// The previous copy is never replaced: a crash may have interrupted the erasure that followed it.
fn keep(
    storage: &dyn Storage,
    directory: &Path,
    scan: &Scan,
    end: &ScanEnd,
) -> io::Result<PathBuf> {
    let tail_end = end_of_copy(scan, end);
    let needed_bytes = tail_end.0 - end.chain.lsn.0 + LEFT_FREE_BYTES;
    if storage.free_bytes().is_ok_and(|it| it < needed_bytes) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let path = next_path(directory)?;
    let written = Staged::write_with(&path, |copy| {
        let mut block = [0; BLOCK];
        for found in &scan.files {
            let until = found.end().min(tail_end);
            let mut lsn = end.chain.lsn.max(found.base);
            while lsn < until {
                let count = in_memory(until.0 - lsn.0).min(BLOCK);
                let piece = block.get_mut(..count).unwrap_or_default();
                found
                    .file
                    .read_at(piece, lsn.0 - found.base.0 + HEADER_BYTES)?;
                copy.write_all(piece)?;
                lsn = Lsn(lsn.0 + on_disk(count));
            }
        }
        Ok(())
    });
    if let Err(error) = written {
        // The log needs the space more.
        drop(std::fs::remove_file(&path));
        return Err(error.into());
    }
    sync_directory(directory)?;
    Ok(path)
}

/// The end of the torn frame, or of the last frame behind it.
fn end_of_copy(scan: &Scan, end: &ScanEnd) -> Lsn {
    let after = |bytes| Lsn(end.chain.lsn.0.saturating_add(bytes));
    let announced = scan.run.announced_end(&scan.log_id, &end.chain).ok();
    let frame_end = announced.filter(|it| *it > end.chain.lsn);
    let frame_end = frame_end.unwrap_or_else(|| after(UNKNOWN_FRAME_BYTES));
    frame_end.max(end.evidence_end).min(after(COPY_BYTES_MAX))
}

/// Names the next copy, and removes those that it displaces.
fn next_path(directory: &Path) -> io::Result<PathBuf> {
    let mut copies = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(number_of);
        copies.extend(number.map(|it| (it, entry.path())));
    }
    let last = copies.iter().map(|(number, _)| *number).max();
    let next = last.unwrap_or(0).checked_add(1);
    let next = next.ok_or(io::ErrorKind::AlreadyExists)?;
    for (number, path) in copies {
        if next - number >= COPIES_MAX {
            std::fs::remove_file(path)?;
        }
    }
    Ok(directory.join(format!("{PREFIX}{next}{SUFFIX}")))
}
