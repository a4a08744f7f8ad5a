//! Presents the log's segments as one byte stream to the scan, the reader and the writer.
//!
//! Invariant: segments are in order, and each begins where its predecessor ends.

use std::sync::Arc;

use bytes::Bytes;

use crate::fields::{in_memory, on_disk};
use crate::frame::{Chain, FRAME_HEADER_BYTES, Fault, FrameHeader};
use crate::record::{self, RawRecord, Record};
use crate::segment::{BLOCK, HEADER_BYTES, SegmentHeader, file_name};
use crate::storage::SegmentFile;
use crate::{GroupId, Lsn, WalError};

/// A segment file that holds a part of the stream.
pub(crate) struct LiveSegment {
    pub(crate) header: SegmentHeader,
    pub(crate) file: Arc<dyn SegmentFile>,
}

impl LiveSegment {
    pub(crate) fn end(&self) -> Lsn {
        Lsn(self.header.base.0.saturating_add(self.header.capacity()))
    }

    pub(crate) fn name(&self) -> String {
        file_name(self.header.sequence)
    }

    /// The first frame that begins in this segment, according to its header.
    pub(crate) fn first_chain(&self) -> Option<Chain> {
        Some(Chain {
            lsn: self.header.first_frame?,
            sequence: self.header.first_frame_sequence,
            checksum: self.header.previous_checksum,
        })
    }

    /// The byte position in the file of a stream position in this segment.
    pub(crate) fn offset_of(&self, lsn: Lsn) -> u64 {
        lsn.0
            .saturating_sub(self.header.base.0)
            .saturating_add(HEADER_BYTES)
    }
}

/// A frame whose checksums were verified.
pub struct Frame {
    header: FrameHeader,
    checksum: u32,
    body: Bytes,
    records: Vec<RawRecord>,
    file: String,
    offset: u64,
}

impl Frame {
    /// Its header.
    pub fn header(&self) -> &FrameHeader {
        &self.header
    }

    /// The file in which it begins, and where.
    pub fn place(&self) -> (&str, u64) {
        (&self.file, self.offset)
    }

    /// Its records, in order.
    ///
    /// # Errors
    /// `Newer` for a record of an unknown kind; `Corrupt` for one that is malformed despite its valid checksum.
    pub fn records(&self) -> impl Iterator<Item = Result<(GroupId, Record), WalError>> + '_ {
        self.records
            .iter()
            .map(|raw| Ok((raw.group, self.decode(raw)?)))
    }

    /// Where the next frame begins.
    pub(crate) fn end(&self) -> Lsn {
        Lsn(self.header.lsn.0.saturating_add(self.header.extent()))
    }

    /// The checksum that the next frame's header repeats.
    pub fn checksum(&self) -> u32 {
        self.checksum
    }

    pub(crate) fn raw_records(&self) -> &[RawRecord] {
        &self.records
    }

    /// Refuses a record of a kind that only a newer version knows.
    pub(crate) fn check_kind(&self, raw: &RawRecord) -> Result<(), WalError> {
        if let Some(version) = raw.newer_kind() {
            return Err(WalError::Newer {
                file: self.file.clone(),
                what: "record kind",
                version,
            });
        }
        Ok(())
    }

    pub(crate) fn decode(&self, raw: &RawRecord) -> Result<Record, WalError> {
        self.check_kind(raw)?;
        raw.decode(&self.body)
            .map_err(|fault| corrupt(self.file.clone(), self.offset, fault))
    }
}

/// Converts a fault at a file offset into an error.
pub(crate) fn corrupt(file: String, offset: u64, fault: Fault) -> WalError {
    let (at, what, expected, found) = match fault {
        Fault::Blank => (0, "a frame", "a frame".to_string(), "zeros".to_string()),
        Fault::Stale => (
            0,
            "a frame",
            "a frame".to_string(),
            "a stale frame of a recycled segment".to_string(),
        ),
        Fault::Broken {
            at,
            what,
            expected,
            found,
        } => (at, what, expected, found),
    };
    WalError::Corrupt {
        file,
        offset: offset.saturating_add(at),
        what,
        expected,
        found,
    }
}

/// The stream. Cloning shares the files.
#[derive(Clone, Default)]
pub(crate) struct Segments {
    pub(crate) list: Vec<Arc<LiveSegment>>,
}

impl Segments {
    /// The segment that holds the byte at `lsn`.
    pub(crate) fn find(&self, lsn: Lsn) -> Option<&Arc<LiveSegment>> {
        let after = self
            .list
            .partition_point(|segment| segment.header.base <= lsn);
        self.list
            .get(after.checked_sub(1)?)
            .filter(|segment| lsn < segment.end())
    }

    /// Where the stream ends.
    pub(crate) fn end(&self) -> Lsn {
        self.list.last().map_or(Lsn(0), |segment| segment.end())
    }

    /// Fills `buffer` from the stream, across segments.
    pub(crate) fn read(&self, mut lsn: Lsn, mut buffer: &mut [u8]) -> Result<(), WalError> {
        while !buffer.is_empty() {
            let segment = self.find(lsn).ok_or(WalError::OutsideLog(lsn))?;
            let room = in_memory(segment.end().0 - lsn.0).min(buffer.len());
            let (piece, rest) = buffer.split_at_mut(room);
            segment
                .file
                .read_at(piece, segment.offset_of(lsn))
                .map_err(|source| WalError::io("read", segment.name(), source))?;
            buffer = rest;
            lsn = Lsn(lsn.0.saturating_add(on_disk(room)));
        }
        Ok(())
    }

    /// Hints that the stream will be read from `lsn` on.
    pub(crate) fn will_read(&self, lsn: Lsn, bytes: u64) {
        let until = Lsn(lsn.0.saturating_add(bytes));
        for segment in &self.list {
            let from = lsn.max(segment.header.base);
            let bytes = until.min(segment.end()).0.saturating_sub(from.0);
            if bytes > 0 {
                segment.file.will_read(segment.offset_of(from), bytes);
            }
        }
    }

    /// The end of the next frame according to its header alone, or `chain.lsn` if there is no valid header.
    pub(crate) fn announced_end(&self, log_id: &[u8; 16], chain: &Chain) -> Result<Lsn, WalError> {
        let Some(segment) = self.find(chain.lsn) else {
            return Ok(chain.lsn);
        };
        let mut block = [0u8; BLOCK];
        self.read(chain.lsn, &mut block)?;
        let extent = FrameHeader::decode(&block, log_id)
            .ok()
            .filter(|(header, _)| header.check_place(chain, segment.header.nonce).is_ok())
            .map_or(0, |(header, _)| header.extent());
        Ok(Lsn(chain.lsn.0.saturating_add(extent)))
    }

    /// The error for a fault in the frame at `lsn`.
    pub(crate) fn damage(&self, lsn: Lsn, fault: Fault) -> WalError {
        let place = self.find(lsn).map(|it| (it.name(), it.offset_of(lsn)));
        let (file, offset) = place.unwrap_or_default();
        corrupt(file, offset, fault)
    }

    /// Reads the frame that continues `chain`, and advances that. The inner error says why there is none.
    pub(crate) fn next_frame(
        &self,
        log_id: &[u8; 16],
        chain: &mut Chain,
    ) -> Result<Result<Frame, Fault>, WalError> {
        let check = |header: &FrameHeader, nonce| header.check_place(chain, nonce);
        let read = self.read_frame(log_id, chain.lsn, check)?;
        if let Ok(frame) = &read {
            *chain = Chain {
                lsn: frame.end(),
                sequence: chain.sequence.saturating_add(1),
                checksum: frame.checksum(),
            };
        }
        Ok(read)
    }

    /// Reads the frame at `lsn`. The inner error says why there is no valid frame. `check` can reject the header before
    /// the body is read.
    pub(crate) fn read_frame(
        &self,
        log_id: &[u8; 16],
        lsn: Lsn,
        check: impl FnOnce(&FrameHeader, u64) -> Result<(), Fault>,
    ) -> Result<Result<Frame, Fault>, WalError> {
        let Some(segment) = self.find(lsn) else {
            return Ok(Err(Fault::Blank));
        };
        let mut block = [0u8; BLOCK];
        self.read(lsn, &mut block)?;
        let decoded = FrameHeader::decode(&block, log_id).and_then(|(header, checksum)| {
            check(&header, segment.header.nonce).map(|()| (header, checksum))
        });
        let (header, checksum) = match decoded {
            Ok(decoded) => decoded,
            Err(fault) => return Ok(Err(fault)),
        };
        let left = self.end().0.saturating_sub(lsn.0);
        if header.extent() > left {
            let (expected, found) = (format!("at most {left}"), header.extent().to_string());
            return Ok(Err(Fault::broken("length of a frame", expected, found)));
        }
        let body_bytes = in_memory(u64::from(header.body_bytes));
        let mut body = Vec::with_capacity(body_bytes);
        let first = block.get(FRAME_HEADER_BYTES..).unwrap_or_default();
        body.extend_from_slice(first.get(..body_bytes.min(first.len())).unwrap_or_default());
        let have = body.len();
        body.resize(body_bytes, 0);
        if let Some(rest) = body.get_mut(have..) {
            self.read(Lsn(lsn.0.saturating_add(HEADER_BYTES)), rest)?;
        }
        let records = match record::split(&body, header.records_count, header.records_checksum) {
            Ok(records) => records,
            Err(Fault::Broken {
                at,
                what,
                expected,
                found,
            }) => {
                let at = at.saturating_add(on_disk(FRAME_HEADER_BYTES));
                return Ok(Err(Fault::Broken {
                    at,
                    what,
                    expected,
                    found,
                }));
            }
            Err(fault) => return Ok(Err(fault)),
        };
        let (file, offset) = (segment.name(), segment.offset_of(lsn));
        Ok(Ok(Frame {
            header,
            checksum,
            body: body.into(),
            records,
            file,
            offset,
        }))
    }
}
