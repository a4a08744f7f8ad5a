//! Adapts storage files to `Read`, which zstd needs.
//!
//! A stream ends at the size that the file had when the stream was created.

use std::io::{self, Read};
use std::sync::Arc;

use crate::fields::{in_memory, on_disk};
use crate::storage::SegmentFile;

/// A sequential reader of a file.
pub(super) struct Streaming {
    file: Arc<dyn SegmentFile>,
    at: u64,
    end: u64,
}

impl Streaming {
    pub(super) fn new(file: Arc<dyn SegmentFile>) -> io::Result<Self> {
        let end = file.size_bytes()?;
        Ok(Streaming { file, at: 0, end })
    }
}

impl Read for Streaming {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = buffer
            .len()
            .min(in_memory(self.end.saturating_sub(self.at)));
        self.file
            .read_at(buffer.get_mut(..bytes).unwrap_or_default(), self.at)?;
        self.at = self.at.saturating_add(on_disk(bytes));
        Ok(bytes)
    }
}

/// A reader that computes the checksum of what passes through it.
pub(super) struct Checked<S> {
    stream: S,
    hasher: crc32fast::Hasher,
}

impl<S: Read> Checked<S> {
    pub(super) fn new(stream: S) -> Self {
        let hasher = crc32fast::Hasher::new();
        Checked { stream, hasher }
    }

    pub(super) fn checksum(self) -> u32 {
        self.hasher.finalize()
    }
}

impl<S: Read> Read for Checked<S> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.stream.read(buffer)?;
        self.hasher.update(buffer.get(..bytes).unwrap_or_default());
        Ok(bytes)
    }
}
