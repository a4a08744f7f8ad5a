//! Reports a torn tail, and copies the intact frames behind it before recovery erases them.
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

/// Whether a file in a log's directory is the copy of a torn tail, judged by its name.
pub fn is_torn_copy(name: &str) -> bool {
    let stem = name.strip_prefix(PREFIX);
    let number = stem.and_then(|it| it.strip_suffix(SUFFIX));
    number.is_some_and(|it| it.parse::<u32>().is_ok())
}

/// A failed copy is only logged: a crash on a full disk must not prevent the start.
pub(crate) fn report(storage: &dyn Storage, scan: &Scan, end: &ScanEnd) {
    let has_frames = end.evidence_end > end.chain.lsn;
    let directory = storage.directory().filter(|_| has_frames);
    let behind = match directory.map(|directory| keep(directory, scan, end)) {
        None => String::new(),
        Some(Ok(path)) => format!(
            "; it and the frames behind it are kept in {}",
            path.display()
        ),
        Some(Err(error)) => format!("; the frames behind it cannot be copied: {error}"),
    };
    let (file, offset) = &end.place;
    warn!(
        target: TORN_TAIL_TARGET,
        "the log ends in a torn frame, and is truncated at byte {offset} of {file}{behind}; writes that a crash \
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

/// An earlier copy is never replaced: a crash may have interrupted the erasure that followed it.
fn keep(directory: &Path, scan: &Scan, end: &ScanEnd) -> io::Result<PathBuf> {
    let mut paths = (1..=u32::MAX).map(|n| directory.join(format!("{PREFIX}{n}{SUFFIX}")));
    let path = paths.find(|it| !it.exists());
    let path = path.ok_or(io::ErrorKind::AlreadyExists)?;
    let written = Staged::write_with(&path, |copy| {
        let mut block = [0; BLOCK];
        for found in &scan.files {
            let until = found.end().min(end.evidence_end);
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
