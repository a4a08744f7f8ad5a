//! The handle through which a log's owner manages the archive. The owner adds bases and decides what to remove,
//! because only it knows the snapshots.

use std::sync::Arc;

use super::copy::LEVEL;
use super::{Archiver, Reclaim};
use crate::fields::{in_memory, on_disk};
use crate::frame::{Fault, FrameHeader};
use crate::preallocator::Preallocator;
use crate::segments::{Segments, corrupt};
use crate::state::Shared;
use crate::{GroupId, Lsn, Record, WalError};

/// How much of the log is compressed to estimate its ratio.
const SAMPLE_BYTES: u64 = 512 << 10;

/// The archive of an open log, from [`Wal::archive`](crate::Wal::archive). It does not keep the log open.
#[derive(Clone)]
pub struct Control {
    pub(crate) log_id: [u8; 16],
    pub(crate) shared: Arc<Shared>,
    pub(crate) preallocator: Arc<Preallocator>,
    pub(crate) archiver: Arc<Archiver>,
    /// The last result of `first_index_in`, and the group and segment that it is for.
    pub(crate) first_index: Option<((GroupId, u64), u64)>,
}

/// What the log's own directory holds of a group, including purged entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Extent {
    /// The oldest segment that is not archived yet.
    pub first_sequence: u64,
    /// The first entry that the segments from there on can hold.
    pub first_index: u64,
    /// The segment in use; 0 if there is none yet.
    pub last_sequence: u64,
    /// The last entry.
    pub last_index: Option<u64>,
    /// The index after which the log last continued from a snapshot. The entries just before it are missing.
    pub resumed_after: Option<u64>,
}

impl Control {
    /// Makes an optional archive take purged segments.
    pub fn resume(&self) {
        self.archiver.resume();
    }

    /// Makes an optional archive drop purged segments.
    pub fn pause(&self) {
        self.archiver.pause();
    }

    /// Sets what an optional archive calls when the log or a copy finds the disk full. Only the first call counts.
    pub fn on_full_disk(&self, reclaim: Reclaim) {
        self.archiver.set_reclaim(reclaim);
    }

    /// Records that the owner has removed this archived segment.
    pub fn forget(&self, sequence: u64) {
        self.archiver.forget(sequence);
    }

    /// Why the last attempt to archive a segment failed, if it did.
    pub fn error(&self) -> Option<String> {
        self.archiver.error()
    }

    /// The last segment that was archived with damage since the log was opened, and what was wrong.
    pub fn damage(&self) -> Option<(u64, WalError)> {
        self.archiver.damage()
    }

    /// The free disk space that the log's next segment and the next snapshot need.
    pub fn needed_bytes(&self) -> u64 {
        self.preallocator.needed_bytes()
    }

    /// The durable end of the log.
    pub fn durable_end(&self) -> Lsn {
        self.shared.lock().counters.durable_through
    }

    /// The durable end of the log, and the estimated size in an archive of everything from `start` to there.
    ///
    /// # Errors
    /// The end of the log cannot be read.
    pub fn compressed_bytes_since(&self, start: Lsn) -> Result<(Lsn, u64), WalError> {
        let (stream, end) = {
            let state = self.shared.lock();
            (Arc::clone(&state.segments), state.counters.durable_through)
        };
        let first = stream.list.first().map_or(end, |it| it.header.base);
        let sample_bytes = end.0.saturating_sub(first.max(start).0).min(SAMPLE_BYTES);
        if sample_bytes == 0 {
            return Ok((end, 0));
        }
        let mut sample = vec![0; in_memory(sample_bytes)];
        let sample_start = Lsn(end.0.saturating_sub(sample_bytes));
        // The exact range keeps the kernel from reading ahead into the blocks that are being written.
        stream.will_read(sample_start, sample_bytes);
        stream.read(sample_start, &mut sample)?;
        let compressed = zstd::bulk::compress(&sample, LEVEL)
            .map_err(|source| WalError::io("compress", "a sample of the log", source))?;
        let bytes = end.0.saturating_sub(start.0);
        Ok((
            end,
            bytes.saturating_mul(on_disk(compressed.len())) / sample_bytes,
        ))
    }

    /// Has the log remove its surplus of recycled segments, in the background. Returns their size.
    pub fn release_surplus(&self) -> u64 {
        let bytes = self.preallocator.surplus_bytes();
        if bytes > 0 {
            self.preallocator.give_space_back();
        }
        bytes
    }

    /// What the log's own directory holds. List the archive after this call, so that no segment is missed.
    ///
    /// # Errors
    /// The oldest segment cannot be read.
    pub fn extent(&mut self, group: GroupId) -> Result<Extent, WalError> {
        loop {
            let (stream, first_sequence) = self.oldest_segment();
            let first_index = match self.first_index {
                Some((known, index)) if known == (group, first_sequence) => index,
                _ => match self.first_index_in(&stream, first_sequence, group) {
                    Ok(index) => index,
                    // The segment was archived and reused meanwhile.
                    Err(_) if self.oldest_segment().1 != first_sequence => continue,
                    Err(error) => return Err(error),
                },
            };
            self.first_index = Some(((group, first_sequence), first_index));
            let state = self.shared.lock();
            let found = state.groups.get(&group);
            let bounds = found.map(|found| found.log.bounds()).unwrap_or_default();
            // A truncation may have replaced entries of the previous segment.
            let first_live = bounds
                .purged
                .map_or(0, |purged| purged.index.saturating_add(1));
            return Ok(Extent {
                first_sequence,
                first_index: first_index.min(first_live),
                last_sequence: state
                    .segments
                    .list
                    .last()
                    .map_or(0, |it| it.header.sequence),
                last_index: bounds.last.map(|last| last.index),
                resumed_after: found.and_then(|found| found.disk.resumed_after()),
            });
        }
    }

    /// The oldest segment that is not archived, and a stream that has it.
    fn oldest_segment(&self) -> (Arc<Segments>, u64) {
        let live = Arc::clone(&self.shared.lock().segments);
        match self.archiver.oldest_waiting() {
            Some(waiting) => (waiting.stream, waiting.segment.header.sequence),
            None => {
                let first = live.list.first().map_or(1, |first| first.header.sequence);
                (live, first)
            }
        }
    }

    /// The index that follows the first checkpoint from this segment on.
    fn first_index_in(
        &self,
        stream: &Segments,
        sequence: u64,
        group: GroupId,
    ) -> Result<u64, WalError> {
        let mut later = stream
            .list
            .iter()
            .filter(|it| it.header.sequence >= sequence);
        let Some((segment, lsn)) = later.find_map(|it| Some((it, it.header.first_frame?))) else {
            return Ok(0);
        };
        let check = |header: &FrameHeader, nonce: u64| {
            let is_due = header.lsn == lsn && header.nonce == nonce;
            is_due.ok_or(Fault::Stale)
        };
        let frame = stream.read_frame(&self.log_id, lsn, check)?;
        let frame =
            frame.map_err(|fault| corrupt(segment.name(), segment.offset_of(lsn), fault))?;
        // Checkpoints lead the frame. A group without one had no entries.
        for record in frame.records() {
            match record? {
                (id, Record::Checkpoint(checkpoint)) if id == group => {
                    return Ok(checkpoint
                        .last_index
                        .map_or(0, |last| last.saturating_add(1)));
                }
                (_, Record::Checkpoint(_)) => {}
                _ => break,
            }
        }
        Ok(0)
    }
}
