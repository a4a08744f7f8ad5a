//! The annotations with which Valkey protects append-only files (`aof-integrity-check yes`).
//!
//! Each write to an incremental file is a block: `#HDR:v1;len:27;checksum:1234;`, CR LF, and that many
//! bytes of commands. The checksum is the CRC-64 of the block without its own digits, and continues
//! the checksum of the block before it. A base of commands ends with `#CRC:1234`, for all that precedes it.

use crate::crc64::crc64;

const HEADER: &[u8] = b"#HDR:v1;";
const TRAILER: &[u8] = b"#CRC:";
const LINE_END: &[u8] = b"\r\n";

/// An annotation with a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChecksumLine<'a> {
    /// It begins a block.
    Header(BlockHeader<'a>),
    /// It ends a base.
    Trailer(u64),
}

/// The first line of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockHeader<'a> {
    /// The length of the block without this line.
    pub payload_bytes: u64,
    /// The stored checksum.
    pub checksum: u64,
    before_digits: &'a [u8],
}

impl<'a> ChecksumLine<'a> {
    /// Whether a line is a header or a trailer, even if it is malformed or has no checksum. It is wrong
    /// once any byte of the file has changed.
    #[must_use]
    pub fn describes_bytes(line: &[u8]) -> bool {
        line.starts_with(HEADER) || line.starts_with(TRAILER)
    }

    /// Reads an annotation, from its `#` to its CR LF.
    #[must_use]
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        let number = |digits| str::from_utf8(digits).ok()?.parse().ok();
        let line = line.strip_suffix(LINE_END)?;
        if let Some(digits) = line.strip_prefix(TRAILER) {
            return number(digits).map(Self::Trailer);
        }
        let line = line.strip_suffix(b";")?;
        let mut fields = line.strip_prefix(HEADER)?.split(|byte| *byte == b';');
        let length = fields.next()?.strip_prefix(b"len:")?;
        let digits = fields.next_back()?.strip_prefix(b"checksum:")?;
        Some(Self::Header(BlockHeader {
            payload_bytes: number(length)?,
            checksum: number(digits)?,
            before_digits: line.strip_suffix(digits)?,
        }))
    }
}

impl BlockHeader<'_> {
    /// The CRC after this line, if the block before it has the checksum `before`.
    #[must_use]
    pub fn crc_after(&self, before: u64) -> u64 {
        [self.before_digits, b";", LINE_END]
            .into_iter()
            .fold(before, crc64)
    }
}
