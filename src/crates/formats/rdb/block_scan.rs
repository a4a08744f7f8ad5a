//! `BlockScan`: finds and checksums the blocks of a file without parsing its records.
//!
//! The server uses it to locate damage in a snapshot, and the doctor to repair one. A mark is
//! accepted only at the offset that it records, so a lookalike inside a value is unlikely to match.
//! Each byte is checksummed once, and memory use is about one read buffer.

use std::io::{self, Read};

use super::block_mark::BlockMark;
use crate::crc64::crc64;

const READ_BYTES: u64 = 256 * 1024;

/// A block mark and the bytes that precede it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkedBlock {
    /// The decoded mark.
    pub mark: BlockMark,
    /// The offset just after the previous mark, or 0.
    pub start: u64,
    /// The offset of the mark's field.
    pub end: u64,
    /// The offset just after the mark's field.
    pub behind: u64,
    /// The CRC-64 of the bytes from `start` to `end`.
    pub checksum: u64,
}

impl MarkedBlock {
    /// Whether the block is intact.
    #[must_use]
    pub const fn is_whole(&self) -> bool {
        self.start == self.mark.start && self.checksum == self.mark.checksum
    }
}

/// Finds the marks of a file, from its first byte on.
#[derive(Debug)]
pub struct BlockScan<R> {
    stream: R,
    bytes: Vec<u8>,
    /// The length of the prefix of `bytes` that has been processed.
    summed: usize,
    /// Where `bytes` begins in the file.
    base: u64,
    /// The file offset of the current block.
    start: u64,
    checksum: u64,
}

impl<R: Read> BlockScan<R> {
    /// Creates a scanner. `stream` must be at the start of the file.
    pub const fn new(stream: R) -> Self {
        Self {
            stream,
            bytes: Vec::new(),
            summed: 0,
            base: 0,
            start: 0,
            checksum: 0,
        }
    }

    /// Returns the next block, or `None` at the end of the file.
    ///
    /// # Errors
    /// If reading the stream fails.
    pub fn next_block(&mut self) -> io::Result<Option<MarkedBlock>> {
        loop {
            if let Some((at, mark)) = self.next_mark() {
                self.sum_up_to(at);
                let end = self.position();
                // The mark belongs to no block.
                self.summed = at.saturating_add(BlockMark::FIELD_BYTES);
                let behind = self.position();
                return Ok(Some(MarkedBlock {
                    mark,
                    start: std::mem::replace(&mut self.start, behind),
                    end,
                    behind,
                    checksum: std::mem::take(&mut self.checksum),
                }));
            }
            // Keep the buffer's tail, which may hold the start of a mark.
            let sure = self.bytes.len().saturating_sub(BlockMark::FIELD_BYTES);
            self.sum_up_to(sure);
            if !self.read_on()? {
                self.sum_up_to(self.bytes.len());
                return Ok(None);
            }
        }
    }

    /// The byte range after the last mark, once `next_block` has returned `None`.
    #[must_use]
    pub fn rest(&self) -> std::ops::Range<u64> {
        self.start..self.position()
    }

    fn position(&self) -> u64 {
        self.place_of(self.summed)
    }

    /// Converts an index in `bytes` to a file offset.
    fn place_of(&self, at: usize) -> u64 {
        let at = u64::try_from(at).unwrap_or(u64::MAX);
        self.base.saturating_add(at)
    }

    fn sum_up_to(&mut self, end: usize) {
        if let Some(fresh) = self.bytes.get(self.summed..end) {
            self.checksum = crc64(self.checksum, fresh);
            self.summed = end;
        }
    }

    /// Discards the processed bytes and reads more. Returns false at EOF.
    fn read_on(&mut self) -> io::Result<bool> {
        self.base = self.position();
        self.bytes.drain(..self.summed.min(self.bytes.len()));
        self.summed = 0;
        let mut more = Read::by_ref(&mut self.stream).take(READ_BYTES);
        Ok(more.read_to_end(&mut self.bytes)? > 0)
    }

    /// Finds the next mark whose recorded offset is correct. Returns it with its index in `bytes`.
    fn next_mark(&self) -> Option<(usize, BlockMark)> {
        let fields = self.bytes.windows(BlockMark::FIELD_BYTES).enumerate();
        let mut fields = fields.skip(self.summed);
        fields.find_map(|(at, field)| {
            let mark = BlockMark::of_field(field)?;
            let end = mark.start.checked_add(mark.length)?;
            (end == self.place_of(at)).then_some((at, mark))
        })
    }
}
