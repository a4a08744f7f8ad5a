//! Reads durable frames again, to find damage before a start or a follower needs them.
//!
//! Invariants: nothing is written. A segment is reported only if two reads have failed and it is still a part of the
//! log, because a recycled segment looks like a damaged one.

use std::io;
use std::sync::Arc;

use tracing::warn;

use crate::frame::Fault;
use crate::record::Record;
use crate::segment::{BLOCK, SegmentHeader, sequence_of};
use crate::segments::{LiveSegment, Segments, corrupt};
use crate::state::Shared;
use crate::storage::Storage;
use crate::{GroupId, Lsn, WalError, is_damage};

/// Pages leave the page cache in pieces of this size; see [`crate::uncached`].
const UNCACHED_BYTES: usize = 1 << 20;

/// What [`Wal::reread`](crate::Wal::reread) has found.
#[derive(Debug, Clone)]
pub struct Damage {
    /// The last damaged segment.
    pub sequence: u64,
    /// What is wrong there.
    pub error: WalError,
    /// No entry after this one is affected. `None` if no later segment says so.
    pub last_index: Option<u64>,
}

/// See [`Wal::reread`](crate::Wal::reread).
pub(crate) fn live(
    shared: &Shared,
    log_id: &[u8; 16],
    group: GroupId,
    pace: &mut dyn FnMut(u64),
) -> Option<Damage> {
    let number = |segment: &Arc<LiveSegment>| segment.header.sequence;
    let sequences: Vec<u64> = durable(shared).0.list.iter().map(number).collect();
    let mut check = |sequence: u64| {
        let (stream, end) = durable(shared);
        let segment = stream.list.iter().find(|it| number(it) == sequence)?;
        uncache(segment);
        let checked = check_segment(&stream, segment, end, log_id, pace);
        uncache(segment);
        // `lost` reports such a file.
        let error = checked.err().filter(|_| !segment.file.is_lost())?;
        if !is_damage(&error) {
            warn!(%error, "cannot check a log segment for damage");
            return None;
        }
        Some(error)
    };
    // Newest first: the repair gives up everything before the last damage.
    let (sequence, error) = sequences.into_iter().rev().find_map(|sequence| {
        let error = check(sequence).and_then(|_| check(sequence))?;
        let first = durable(shared).0.list.first().map(number)?;
        (first <= sequence).then_some((sequence, error))
    })?;
    Some(Damage {
        sequence,
        error,
        last_index: last_index_through(&durable(shared).0, sequence, log_id, group),
    })
}

/// See [`Wal::find_lost_segment`](crate::Wal::find_lost_segment).
pub(crate) fn lost(shared: &Shared, log_id: &[u8; 16], group: GroupId) -> Option<Damage> {
    let stream = durable(shared).0;
    let segment = stream.list.iter().rfind(|it| it.file.is_lost())?;
    let sequence = segment.header.sequence;
    let cause = io::Error::other("another process has deleted or replaced the file");
    Some(Damage {
        sequence,
        error: WalError::io("find", segment.name(), cause),
        last_index: last_index_through(&stream, sequence, log_id, group),
    })
}

/// See [`Wal::is_rid_of`](crate::Wal::is_rid_of).
pub(crate) fn is_rid_of(shared: &Shared, storage: &dyn Storage, sequence: u64) -> bool {
    let is_later = |found: u64| found > sequence;
    let stream = durable(shared).0;
    let has_later_files =
        |names: Vec<String>| names.iter().filter_map(|it| sequence_of(it)).all(is_later);
    stream.list.iter().all(|it| is_later(it.header.sequence))
        && storage.list().is_ok_and(has_later_files)
}

/// The log, and the position up to which it is durable.
fn durable(shared: &Shared) -> (Arc<Segments>, Lsn) {
    let state = shared.lock();
    (Arc::clone(&state.segments), state.counters.durable_through)
}

fn uncache(segment: &LiveSegment) {
    for offset in (0..segment.header.segment_bytes).step_by(UNCACHED_BYTES) {
        let bytes = crate::fields::on_disk(UNCACHED_BYTES);
        segment.file.uncache(offset, bytes);
    }
}

/// Verifies a segment's header, and the frames that begin in it before `end`. A frame that continues beyond `stream` is
/// left out. `pace` gets the size of each frame.
pub(crate) fn check_segment(
    stream: &Segments,
    segment: &LiveSegment,
    end: Lsn,
    log_id: &[u8; 16],
    pace: &mut dyn FnMut(u64),
) -> Result<(), WalError> {
    if segment.header.base >= end {
        return Ok(());
    }
    let mut block = [0; BLOCK];
    let read = segment.file.read_at(&mut block, 0);
    read.map_err(|source| WalError::io("read", segment.name(), source))?;
    if SegmentHeader::decode(&block).is_none_or(|it| it.sequence != segment.header.sequence) {
        return Err(bad_header(segment.name()));
    }
    let Some(mut chain) = segment.first_chain() else {
        return Ok(());
    };
    while chain.lsn < end.min(segment.end()) {
        match stream.next_frame(log_id, &mut chain)? {
            Ok(frame) => pace(frame.header().extent()),
            Err(_) if stream.announced_end(log_id, &chain)? > stream.end() => break,
            Err(fault) => return Err(stream.damage(chain.lsn, fault)),
        }
    }
    Ok(())
}

pub(crate) fn bad_header(file: String) -> WalError {
    let (expected, found) = ("a valid header".to_owned(), "none".to_owned());
    corrupt(file, 0, Fault::broken("segment header", expected, found))
}

/// The group's last entry at the end of a segment, from the checkpoints that lead the next one.
fn last_index_through(
    stream: &Segments,
    sequence: u64,
    log_id: &[u8; 16],
    group: GroupId,
) -> Option<u64> {
    let later = stream.list.iter();
    let mut later = later.filter(|it| it.header.sequence > sequence);
    let mut chain = later.find_map(|it| it.first_chain())?;
    let frame = stream.next_frame(log_id, &mut chain).ok()?.ok()?;
    let mut records = frame.records().map_while(Result::ok);
    records.find_map(|record| match record {
        (id, Record::Checkpoint(checkpoint)) if id == group => checkpoint.last_index,
        _ => None,
    })
}
