//! Finds the time of a log's first batch. While the log is complete, every moment since then can be rebuilt from the
//! empty state.

use std::path::{Path, PathBuf};

use holdfast_engine::batch::BatchHeader;
use holdfast_wal::archive::{FrameCursor, Step};
use holdfast_wal::{EntryKind, Record, WalError};

use super::GROUP;

/// The kind of the entries that hold batches.
const BATCH: EntryKind = EntryKind(1);

/// What is known of the log's beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The log had no batch when this was its last entry.
    Unknown(Option<u64>),
    /// The time of the first batch.
    At(i64),
    /// The log began with a snapshot, or has lost its first entries.
    Missing,
}

/// Reads the log up to its first batch. `None` if it has none yet.
pub(super) fn find(
    archive: &Path,
    log_id: [u8; 16],
    wal: &Path,
) -> Result<Option<Origin>, WalError> {
    let archives = [PathBuf::from(archive)];
    let mut cursor = FrameCursor::open(&archives, log_id, Some(wal), (GROUP, 0))?;
    let mut due = 1;
    loop {
        let frame = match cursor.next_step()? {
            Step::Frame(frame) => frame,
            Step::End => return Ok(None),
            _ => return Ok(Some(Origin::Missing)),
        };
        for record in frame.records() {
            let (GROUP, Record::Entry(entry)) = record? else {
                continue;
            };
            if entry.index > due {
                return Ok(Some(Origin::Missing));
            }
            due = entry.index + 1;
            if entry.kind == BATCH {
                let header = BatchHeader::decode(&entry.payload);
                let origin = header.map_or(Origin::Missing, |(it, _)| Origin::At(it.time_ms));
                return Ok(Some(origin));
            }
        }
    }
}
