//! The format of a batch in the Raft log: a header with the ids of the batch and of its
//! predecessor, followed by the effects as Redis commands ([`crate::effects`]). The server writes
//! batches. The server and the doctor read them.
//!
//! A batch larger than [`PART_BYTES_MAX`] is split into several entries, whose headers differ only
//! in the part number. A node applies the batch when its last part arrives.
//!
//! ```text
//! u8 version (1) | u8 0 | u16 0 | u32 part | u32 parts | i64 leader time, ms
//! | u64 term, u32 incarnation, u64 seq        of this batch
//! | u64 term, u32 incarnation, u64 seq        of the batch before
//! | body                                      all integers little endian
//! ```

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;

const VERSION: u8 = 1;
/// Size of the header, in bytes.
const HEADER_BYTES: usize = 20 + 20 + 20;
/// The maximum size of one entry's body, in bytes.
pub const PART_BYTES_MAX: usize = 1024 * 1024;

/// One unbroken run of a leader's batches, ordered by term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Epoch {
    /// The leader's term.
    pub term: u64,
    /// Distinguishes the epochs of one term. A leader starts a new one after a rollback.
    pub incarnation: u32,
}

/// Identifies a batch. All zeros is the state before the first batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchId {
    /// The epoch that produced it.
    pub epoch: Epoch,
    /// Its sequence number in that epoch.
    pub seq: u64,
}

/// The form stored in snapshots: term, incarnation and sequence number, separated by spaces.
impl fmt::Display for BatchId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Epoch { term, incarnation } = self.epoch;
        write!(formatter, "{term} {incarnation} {}", self.seq)
    }
}

impl BatchId {
    /// Reads what `Display` writes.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(' ');
        let epoch = Epoch {
            term: numbers.next()?.parse().ok()?,
            incarnation: numbers.next()?.parse().ok()?,
        };
        let seq = numbers.next()?.parse().ok()?;
        numbers.next().is_none().then_some(Self { epoch, seq })
    }
}

/// The header that precedes the effects in each entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// The batch itself.
    pub id: BatchId,
    /// Its predecessor: the last batch that the leader had executed before it.
    pub prev: BatchId,
    /// The leader's time at which the batch was executed.
    pub time_ms: i64,
    /// The index of the part in this entry, from 0.
    pub part: u32,
    /// The number of parts.
    pub parts: u32,
}

/// Why a log entry is not a batch that this version can read.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum BatchError {
    /// The entry is shorter than a header.
    #[error("a batch of {0} bytes is shorter than its header")]
    Short(usize),
    /// The entry has an unknown format version.
    #[error("the batch has format version {0}; this program reads version {VERSION}")]
    Version(u8),
    /// The part index is out of range.
    #[error("part {part} of {parts}")]
    Part {
        /// The part index in the header.
        part: u32,
        /// The number of parts.
        parts: u32,
    },
}

impl BatchHeader {
    /// Encodes a batch with this body as one or more log entries.
    pub fn entries(self, mut body: BytesMut) -> Vec<Bytes> {
        let parts = body.len().div_ceil(PART_BYTES_MAX).max(1);
        let parts = u32::try_from(parts).expect("the body is bounded by effects_bytes_max");
        let mut entries = Vec::with_capacity(1);
        for part in 0..parts {
            let piece = body.split_to(body.len().min(PART_BYTES_MAX));
            let header = Self {
                part,
                parts,
                ..self
            };
            entries.push(header.encode(&piece));
        }
        entries
    }

    fn encode(self, body: &[u8]) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + body.len());
        bytes.put_u8(VERSION);
        bytes.put_bytes(0, 3);
        bytes.put_u32_le(self.part);
        bytes.put_u32_le(self.parts);
        bytes.put_i64_le(self.time_ms);
        for id in [self.id, self.prev] {
            bytes.put_u64_le(id.epoch.term);
            bytes.put_u32_le(id.epoch.incarnation);
            bytes.put_u64_le(id.seq);
        }
        bytes.put_slice(body);
        bytes.freeze()
    }

    /// Reads the header; returns it with the body that follows.
    ///
    /// # Errors
    /// The header is malformed, or has an unknown format version.
    pub fn decode(entry: &Bytes) -> Result<(Self, Bytes), BatchError> {
        use bytes::Buf;
        if entry.len() < HEADER_BYTES {
            return Err(BatchError::Short(entry.len()));
        }
        let mut bytes = entry.clone();
        let version = bytes.get_u8();
        if version != VERSION {
            return Err(BatchError::Version(version));
        }
        bytes.advance(3);
        let (part, parts) = (bytes.get_u32_le(), bytes.get_u32_le());
        if part >= parts {
            return Err(BatchError::Part { part, parts });
        }
        let time_ms = bytes.get_i64_le();
        let mut id = || BatchId {
            epoch: Epoch {
                term: bytes.get_u64_le(),
                incarnation: bytes.get_u32_le(),
            },
            seq: bytes.get_u64_le(),
        };
        let header = Self {
            id: id(),
            prev: id(),
            time_ms,
            part,
            parts,
        };
        Ok((header, bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> BatchHeader {
        let epoch = Epoch {
            term: 3,
            incarnation: 1,
        };
        BatchHeader {
            id: BatchId { epoch, seq: 9 },
            prev: BatchId { epoch, seq: 8 },
            time_ms: 1_700_000_000_000,
            part: 0,
            parts: 1,
        }
    }

    #[test]
    fn a_large_batch_round_trips_through_its_parts() {
        let body = vec![7; PART_BYTES_MAX * 2 + 5];
        let entries = header().entries(BytesMut::from(&body[..]));
        let decoded: Vec<_> = entries
            .iter()
            .map(|entry| BatchHeader::decode(entry).expect("own bytes"))
            .collect();
        let parts: Vec<_> = decoded
            .iter()
            .map(|(header, _)| (header.part, header.parts))
            .collect();
        assert_eq!(parts, [(0, 3), (1, 3), (2, 3)]);
        let joined: Vec<u8> = decoded.iter().flat_map(|(_, body)| body.to_vec()).collect();
        assert_eq!(joined, body);
    }

    #[test]
    fn short_headers_and_unknown_versions_are_rejected() {
        let entry = header().entries(BytesMut::from(&b"x"[..])).remove(0);
        assert_eq!(
            BatchHeader::decode(&entry.slice(..59)),
            Err(BatchError::Short(59))
        );
        let mut other = entry.to_vec();
        other[0] = 2;
        assert_eq!(
            BatchHeader::decode(&Bytes::from(other)),
            Err(BatchError::Version(2))
        );
    }
}
