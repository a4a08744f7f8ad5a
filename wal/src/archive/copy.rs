//! Writes the compressed copy of one segment. The archiver calls it.
//!
//! Invariant: the copy has its final name only once it is synced and verified.

use std::io::{self, Read};
use std::ops::RangeInclusive;
use std::sync::Arc;

use tracing::warn;

use super::ArchivedSegment;
use super::streaming::{Checked, Streaming};
use crate::fields::on_disk;
use crate::frame::{Fault, FrameHeader};
use crate::segment::unfinished_name;
use crate::segments::{LiveSegment, Segments, corrupt};
use crate::storage::{SegmentFile, Storage};
use crate::{GroupId, Lsn, WalError};

/// Segments are read and compressed in chunks of this size.
const PIECE_BYTES: usize = 128 << 10;
/// The zstd level. It keeps up with the log, and higher levels gain little on log data.
pub(super) const LEVEL: i32 = 1;
/// The copy is synced at this interval, because a sync of the log waits behind pending writes to the same disk.
const SYNC_INTERVAL_BYTES: u64 = 1 << 20;

/// A finished copy.
pub(super) struct ArchivedFile {
    pub(super) segment: ArchivedSegment,
    pub(super) bytes: u64,
}

/// Copies segments to one storage.
pub(super) struct Copier<'a> {
    pub(super) storage: &'a dyn Storage,
    pub(super) log_id: [u8; 16],
    /// Asked after each chunk.
    pub(super) is_cancelled: &'a dyn Fn() -> bool,
}

impl Copier<'_> {
    /// Archives a segment: write, sync, verify, rename, sync the directory. Also returns its damage, if it has any.
    pub(super) fn archive(
        &self,
        segment: &LiveSegment,
        stream: &Segments,
    ) -> Result<(ArchivedFile, Option<WalError>), WalError> {
        let sequence = segment.header.sequence;
        let (indexes, damage) = self.indexes(segment, stream)?;
        let kept = ArchivedSegment { sequence, indexes };
        let unfinished = unfinished_name(sequence);
        let made = self.pack(segment, &unfinished);
        let bytes = match made {
            Ok(bytes) => bytes,
            Err(error) => {
                // The next attempt needs the space. A leftover is removed at the next start.
                drop(self.storage.remove(&unfinished));
                return Err(WalError::io("archive", segment.name(), error));
            }
        };
        let name = kept.file_name();
        self.storage
            .rename(&unfinished, &name)
            .map_err(|e| WalError::io("rename", unfinished.as_str(), e))?;
        self.storage
            .sync_names()
            .map_err(|e| WalError::io("sync", "the archive's directory", e))?;
        let file = ArchivedFile {
            segment: kept,
            bytes,
        };
        Ok((file, damage))
    }

    fn pack(&self, segment: &LiveSegment, name: &str) -> io::Result<u64> {
        let file = self.storage.create(name)?;
        let mut source = Checked::new(Streaming::new(Arc::clone(&segment.file))?);
        let mut packer = zstd::stream::read::Encoder::new(&mut source, LEVEL)?;
        packer.include_checksum(true)?;
        packer.set_pledged_src_size(Some(segment.header.segment_bytes))?;
        let mut piece = vec![0; PIECE_BYTES];
        let (mut bytes, mut synced_bytes) = (0, 0);
        loop {
            let packed = packer.read(&mut piece)?;
            if packed == 0 {
                break;
            }
            if (self.is_cancelled)() {
                return Err(io::ErrorKind::Interrupted.into());
            }
            file.write_at(piece.get(..packed).unwrap_or_default(), bytes)?;
            bytes += on_disk(packed);
            if bytes - synced_bytes >= SYNC_INTERVAL_BYTES {
                file.sync()?;
                synced_bytes = bytes;
            }
        }
        drop(packer);
        file.sync()?;
        verify(&file, source.checksum())?;
        Ok(bytes)
    }

    /// The indexes of the first group's entries whose frames begin in the segment. A damaged segment is reported and
    /// archived anyway, because its intact frames may be the only copy.
    fn indexes(
        &self,
        segment: &LiveSegment,
        stream: &Segments,
    ) -> Result<(Option<RangeInclusive<u64>>, Option<WalError>), WalError> {
        let mut found: Option<(GroupId, RangeInclusive<u64>)> = None;
        let Some(mut lsn) = segment.header.first_frame else {
            return Ok((None, None));
        };
        while lsn < segment.end() {
            let nonce = segment.header.nonce;
            let check = |header: &FrameHeader, _: u64| {
                let is_due = header.lsn == lsn && header.nonce == nonce;
                is_due.ok_or(Fault::Stale)
            };
            let frame = match stream.read_frame(&self.log_id, lsn, check)? {
                Ok(frame) => frame,
                Err(fault) => {
                    let error = corrupt(segment.name(), segment.offset_of(lsn), fault);
                    warn!(%error, "ALARM: archiving a damaged log segment");
                    return Ok((found.map(|(_, range)| range), Some(error)));
                }
            };
            for raw in frame.raw_records() {
                let Some(index) = raw.entry_index() else {
                    continue;
                };
                found = Some(match found.take() {
                    Some((group, range)) if group < raw.group => (group, range),
                    Some((group, range)) if group == raw.group => {
                        let (first, last) = range.into_inner();
                        (group, first.min(index)..=last.max(index))
                    }
                    _ => (raw.group, index..=index),
                });
            }
            lsn = Lsn(lsn.0.saturating_add(frame.header().extent()));
        }
        Ok((found.map(|(_, range)| range), None))
    }
}

/// Decompresses the copy and compares checksums, so that an unreadable copy never replaces a readable segment.
fn verify(file: &Arc<dyn SegmentFile>, expected: u32) -> io::Result<()> {
    let unpacker = zstd::stream::read::Decoder::new(Streaming::new(Arc::clone(file))?)?;
    let mut copy = Checked::new(unpacker);
    io::copy(&mut copy, &mut io::sink())?;
    if copy.checksum() != expected {
        let what = "the archived copy does not match the segment";
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok(())
}
