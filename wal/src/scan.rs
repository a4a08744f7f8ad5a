//! A read-only scan of a log's files, shared by recovery and `holdfast-doctor`.
//!
//! Invariant: frames are delivered in order, each verified and chained to its predecessor. The scan stops at the first
//! position where that fails, and reports what lies after it.

use std::sync::Arc;

use crate::fields::in_memory;
use crate::frame::{Chain, FRAME_HEADER_BYTES, Fault, FrameHeader};
use crate::segment::{BLOCK, HEADER_BYTES, SegmentHeader, file_name, sequence_of};
use crate::segments::{Frame, LiveSegment, Segments, corrupt};
use crate::storage::{SegmentFile, Storage};
use crate::{Lsn, WalError};

/// A segment file as found.
pub(crate) struct FoundFile {
    pub(crate) sequence: u64,
    pub(crate) file: Arc<dyn SegmentFile>,
    pub(crate) size_bytes: u64,
    /// The stream position at which it begins, from its own header or derived from earlier files.
    pub(crate) base: Lsn,
    pub(crate) header: Option<SegmentHeader>,
}

impl FoundFile {
    pub(crate) fn end(&self) -> Lsn {
        Lsn(self
            .base
            .0
            .saturating_add(self.size_bytes.saturating_sub(HEADER_BYTES)))
    }
}

/// The segment files of a log.
pub struct Scan {
    pub(crate) log_id: [u8; 16],
    /// The contiguous run of valid segments, from the first.
    pub(crate) run: Segments,
    /// All files in order; the first ones are those of the run.
    pub(crate) files: Vec<FoundFile>,
}

/// What lies after the position where a scan ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Later {
    /// Nothing of this log.
    Nothing,
    /// Frame or segment headers that were written before that position was durable.
    Unpromised,
    /// A header that certifies that position as durable.
    Promised,
}

/// Where and why a scan ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanEnd {
    /// Where the next frame belongs.
    pub chain: Chain,
    /// Why there is none.
    pub fault: Fault,
    /// What lies after it.
    pub later: Later,
    /// A frame that was read certifies every byte before this position as durable.
    pub vouched: Lsn,
    /// The end of the last header found after the scan's end.
    pub evidence_end: Lsn,
    /// File and byte position of the end.
    pub place: (String, u64),
    /// Frames delivered.
    pub frames_count: u64,
    /// Records in them.
    pub records_count: u64,
}

/// How far to search for headers that certify a position. The distance counts from that position, from each header
/// found, and from the end of an announced oversized frame. Every frame is smaller or announced, so the next header is
/// in reach even if the current one is destroyed.
const LOOK_AHEAD_BYTES: u64 = 8 << 20;

/// The read-ahead distance of the scan.
const READ_AHEAD_BYTES: u64 = 8 << 20;

impl Scan {
    /// Reads the headers of all segment files.
    ///
    /// # Errors
    /// `WrongLog` if a header names another log; `Corrupt` if a file is missing between others, has an
    /// impossible size, or is the first and unreadable; `Io`.
    pub fn open(storage: &dyn Storage, log_id: [u8; 16]) -> Result<Scan, WalError> {
        let names = storage
            .list()
            .map_err(|e| WalError::io("list", "the log's directory", e))?;
        let mut sequences: Vec<u64> = names.iter().filter_map(|name| sequence_of(name)).collect();
        sequences.sort_unstable();
        let mut files: Vec<FoundFile> = Vec::with_capacity(sequences.len());
        let mut run = Segments::default();
        for sequence in sequences {
            check_successor(files.last(), sequence)?;
            let found = find_file(storage, log_id, sequence, files.last())?;
            let unbroken = run.list.len() == files.len();
            if unbroken
                && let Some(header) = &found.header
                && (files.is_empty() || header.base == found.base)
            {
                let (header, file) = (header.clone(), Arc::clone(&found.file));
                run.list.push(Arc::new(LiveSegment { header, file }));
            }
            files.push(found);
        }
        if let Some(first) = files.first()
            && first.header.is_none()
            && first.sequence > 1
        {
            return Err(WalError::Corrupt {
                file: file_name(first.sequence),
                offset: 0,
                what: "header of the log's first segment",
                expected: "a valid header".to_string(),
                found: "none".to_string(),
            });
        }
        Ok(Scan { log_id, run, files })
    }

    /// Delivers every valid frame in order, then returns why it stopped.
    ///
    /// # Errors
    /// `Io`, and any error of `visit`. Damage is reported in `ScanEnd` instead.
    pub fn for_each_frame(
        &self,
        visit: impl FnMut(&Frame) -> Result<(), WalError>,
    ) -> Result<ScanEnd, WalError> {
        self.for_each_frame_from(self.start(), visit)
    }

    /// Like [`Self::for_each_frame`], from the frame at `start` on.
    pub(crate) fn for_each_frame_from(
        &self,
        start: Chain,
        mut visit: impl FnMut(&Frame) -> Result<(), WalError>,
    ) -> Result<ScanEnd, WalError> {
        let mut frames = self.frames_from(start);
        let (mut vouched, mut reach) = (Lsn(0), Lsn(0));
        let (mut frames_count, mut records_count) = (0u64, 0u64);
        let fault = loop {
            let frame = match frames.next()? {
                Ok(frame) => frame,
                Err(fault) => break fault,
            };
            visit(&frame)?;
            let header = frame.header();
            vouched = vouched.max(header.durable_through);
            reach = header.reach();
            frames_count += 1;
            records_count += u64::from(header.records_count);
        };
        let chain = frames.chain;
        let (later, evidence_end) = self.search_after(chain.lsn, reach)?;
        let place = self.place_of(chain.lsn);
        Ok(ScanEnd {
            chain,
            fault,
            later,
            vouched,
            evidence_end,
            place,
            frames_count,
            records_count,
        })
    }

    /// The valid frames, in order.
    pub(crate) fn frames(&self) -> Frames<'_> {
        self.frames_from(self.start())
    }

    fn frames_from(&self, chain: Chain) -> Frames<'_> {
        Frames {
            scan: self,
            chain,
            hinted: chain.lsn,
        }
    }

    /// The error that names the place where the scan ended.
    pub fn damage(&self, end: &ScanEnd) -> WalError {
        corrupt(end.place.0.clone(), end.place.1, end.fault.clone())
    }

    /// Refuses a log whose newest files are missing. The writer never fills a segment before the next one exists.
    pub(crate) fn refuse_missing_end(&self, end: &ScanEnd) -> Result<(), WalError> {
        let Some(last) = self.files.last() else {
            return Ok(());
        };
        let at = end.chain.lsn;
        let goes_on =
            at >= last.base && self.run.announced_end(&self.log_id, &end.chain)? > last.end();
        if at < last.end() && !goes_on {
            return Ok(());
        }
        let next = file_name(last.sequence.saturating_add(1));
        Err(WalError::Corrupt {
            file: next.clone(),
            offset: 0,
            what: "the log's newest files",
            expected: next,
            found: "none, though the file before it is full".to_string(),
        })
    }

    /// Locates the first frame from the segment headers. Segments are recycled one at a time, so the first ones may
    /// hold only the remainder of a frame whose start is gone.
    pub(crate) fn start(&self) -> Chain {
        let first = self.run.list.iter().find_map(|it| it.first_chain());
        first.unwrap_or_default()
    }

    /// File and offset of a stream position, which may lie after the run.
    fn place_of(&self, lsn: Lsn) -> (String, u64) {
        let file = self
            .files
            .iter()
            .find(|file| lsn < file.end())
            .or(self.files.last());
        file.map_or((file_name(1), 0), |file| {
            let offset = lsn
                .0
                .saturating_sub(file.base.0)
                .saturating_add(HEADER_BYTES);
            (file_name(file.sequence), offset)
        })
    }

    /// Searches after `end` for headers of this log, and reports whether one certifies `end` as durable.
    pub(crate) fn search_after(&self, end: Lsn, announced: Lsn) -> Result<(Later, Lsn), WalError> {
        let mut seen = Seen {
            end,
            later: Later::Nothing,
            evidence_end: end,
            reach: end.max(announced),
        };
        let behind = self.files.iter().filter(|file| file.end() > end);
        for header in behind.clone().filter_map(|file| file.header.as_ref()) {
            if header.base > end {
                seen.note(header.durable_through);
                // A segment gets its header only when a frame reaches it.
                seen.reach = seen.reach.max(header.first_frame.unwrap_or(header.base));
            }
        }
        for file in behind {
            if file.base.0 < seen.horizon() {
                self.look_through(file, &mut seen)?;
            }
        }
        Ok((seen.later, seen.evidence_end))
    }

    fn look_through(&self, file: &FoundFile, seen: &mut Seen) -> Result<(), WalError> {
        const CHUNK: usize = 256 * BLOCK;
        let mut chunk = vec![0u8; CHUNK];
        // The block at `end` itself is known not to hold the next frame.
        let mut lsn = Lsn(seen.end.0.saturating_add(HEADER_BYTES).max(file.base.0));
        while lsn < file.end() && lsn.0 < seen.horizon() && seen.later != Later::Promised {
            let bytes = in_memory(file.end().0 - lsn.0).min(CHUNK);
            let piece = chunk.get_mut(..bytes).unwrap_or_default();
            let offset = lsn
                .0
                .saturating_sub(file.base.0)
                .saturating_add(HEADER_BYTES);
            file.file
                .read_at(piece, offset)
                .map_err(|source| WalError::io("read", file_name(file.sequence), source))?;
            for block in piece.chunks(BLOCK) {
                if let Some(header) = self.header_in(block, lsn, file) {
                    seen.note(header.durable_through);
                    let frame_end = Lsn(lsn.0.saturating_add(header.extent()));
                    seen.evidence_end = frame_end.max(seen.evidence_end);
                    seen.reach = header.reach().max(seen.reach);
                }
                lsn = Lsn(lsn.0.saturating_add(HEADER_BYTES));
            }
        }
        Ok(())
    }

    fn header_in(&self, block: &[u8], lsn: Lsn, file: &FoundFile) -> Option<FrameHeader> {
        let bytes = block.get(..FRAME_HEADER_BYTES)?;
        let (header, _) = FrameHeader::decode(bytes, &self.log_id).ok()?;
        let nonce_fits = file
            .header
            .as_ref()
            .is_none_or(|segment| segment.nonce == header.nonce);
        (header.lsn == lsn && nonce_fits).then_some(header)
    }
}

/// A cursor over a log's frames.
pub(crate) struct Frames<'a> {
    scan: &'a Scan,
    chain: Chain,
    hinted: Lsn,
}

impl Frames<'_> {
    /// The next frame. The inner error says why there is none.
    pub(crate) fn next(&mut self) -> Result<Result<Frame, Fault>, WalError> {
        let (scan, chain) = (self.scan, self.chain);
        // Direct writes leave nothing in the page cache, so without read-ahead each read waits for the disk.
        if self.hinted.0 < chain.lsn.0.saturating_add(READ_AHEAD_BYTES) {
            let hinted = self.hinted.max(chain.lsn);
            scan.run.will_read(hinted, READ_AHEAD_BYTES);
            self.hinted = Lsn(hinted.0.saturating_add(READ_AHEAD_BYTES));
        }
        scan.run.next_frame(&scan.log_id, &mut self.chain)
    }

    /// Skips to the first valid frame after the damage, and returns whether there is one. Only for salvage tools: a log
    /// that will be written to must never skip damage.
    pub(crate) fn pass_damage(&mut self) -> Result<bool, WalError> {
        let scan = self.scan;
        let mut block = [0u8; FRAME_HEADER_BYTES];
        let mut lsn = Lsn(self.chain.lsn.0.saturating_add(HEADER_BYTES));
        while lsn < scan.run.end() {
            scan.run.read(lsn, &mut block)?;
            if let Ok((header, _)) = FrameHeader::decode(&block, &scan.log_id) {
                let chain = Chain {
                    lsn,
                    sequence: header.sequence,
                    checksum: header.previous_checksum,
                };
                let check = |header: &FrameHeader, nonce| header.check_place(&chain, nonce);
                if scan.run.read_frame(&scan.log_id, lsn, check)?.is_ok() {
                    self.chain = chain;
                    return Ok(true);
                }
            }
            lsn = Lsn(lsn.0.saturating_add(HEADER_BYTES));
        }
        Ok(false)
    }

    /// The error for a fault at the cursor's position.
    pub(crate) fn damage(&self, fault: &Fault) -> WalError {
        let (file, offset) = self.scan.place_of(self.chain.lsn);
        corrupt(file, offset, fault.clone())
    }
}

/// The evidence found after the scan's end so far.
struct Seen {
    end: Lsn,
    later: Later,
    evidence_end: Lsn,
    /// By that evidence, frames may extend to this position.
    reach: Lsn,
}

impl Seen {
    fn note(&mut self, durable_through: Lsn) {
        self.later = match self.later {
            _ if durable_through > self.end => Later::Promised,
            Later::Promised => Later::Promised,
            Later::Nothing | Later::Unpromised => Later::Unpromised,
        };
    }

    fn horizon(&self) -> u64 {
        self.reach.0.saturating_add(LOOK_AHEAD_BYTES)
    }
}

fn check_successor(before: Option<&FoundFile>, sequence: u64) -> Result<(), WalError> {
    let Some(before) = before else { return Ok(()) };
    let expected = before.sequence.saturating_add(1);
    if sequence == expected {
        return Ok(());
    }
    Err(WalError::Corrupt {
        file: file_name(expected),
        offset: 0,
        what: "segment file between others",
        expected: file_name(expected),
        found: file_name(sequence),
    })
}

fn find_file(
    storage: &dyn Storage,
    log_id: [u8; 16],
    sequence: u64,
    before: Option<&FoundFile>,
) -> Result<FoundFile, WalError> {
    let name = file_name(sequence);
    let file = storage
        .open(&name)
        .map_err(|e| WalError::io("open", name.as_str(), e))?;
    let size_bytes = file
        .size_bytes()
        .map_err(|e| WalError::io("measure", name.as_str(), e))?;
    let wrong_size = |expected: String| WalError::Corrupt {
        file: name.clone(),
        offset: size_bytes,
        what: "size of a segment file",
        expected,
        found: size_bytes.to_string(),
    };
    if size_bytes < 2 * HEADER_BYTES || !size_bytes.is_multiple_of(HEADER_BYTES) {
        return Err(wrong_size(
            "a multiple of 4096, and at least 8192".to_string(),
        ));
    }
    let mut block = [0u8; BLOCK];
    file.read_at(&mut block, 0)
        .map_err(|e| WalError::io("read", name.as_str(), e))?;
    if let Some(version) = crate::segment::newer_version(&block) {
        return Err(WalError::Newer {
            file: name,
            what: "log segment version",
            version,
        });
    }
    // A header with another sequence number is stale: the file was recycled.
    let header = SegmentHeader::decode(&block).filter(|header| header.sequence == sequence);
    if let Some(header) = &header {
        if header.log_id != log_id {
            let (expected, found) = (hex::encode(log_id), hex::encode(header.log_id));
            return Err(WalError::WrongLog {
                file: name,
                expected,
                found,
            });
        }
        if header.segment_bytes != size_bytes {
            return Err(wrong_size(header.segment_bytes.to_string()));
        }
    }
    let base = match (before, &header) {
        (Some(before), _) => before.end(),
        (None, Some(header)) => header.base,
        (None, None) => Lsn(0),
    };
    Ok(FoundFile {
        sequence,
        file,
        size_bytes,
        base,
        header,
    })
}
