//! Notices the bad sectors of a purged segment, and reads them as zeros so that the rest of it can be archived.
//! A file that another process has deleted counts as bad throughout, once it can no longer be read.

use std::io;
use std::sync::{Arc, OnceLock};

use crate::fields::{in_memory, on_disk};
use crate::segment::{BLOCK, HEADER_BYTES};
use crate::segments::{LiveSegment, Segments};
use crate::storage::ReadableFile;
use crate::{WalError, is_media_error};

/// What a read of a bad sector gives.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnBadSector {
    Fail,
    Zero,
}

/// Watches the reads of one attempt to archive a segment.
#[derive(Clone)]
pub(super) struct BadSectors {
    policy: OnBadSector,
    first: Arc<OnceLock<WalError>>,
}

impl BadSectors {
    pub(super) fn new(policy: OnBadSector) -> Self {
        let first = Arc::default();
        Self { policy, first }
    }

    /// The first bad sector that has failed a read or was replaced by zeros.
    pub(super) fn first(&self) -> Option<WalError> {
        self.first.get().cloned()
    }

    /// The same segment, with its reads watched.
    pub(super) fn watch(&self, segment: &Arc<LiveSegment>) -> Arc<LiveSegment> {
        Arc::new(LiveSegment {
            header: segment.header.clone(),
            file: Arc::new(Watched(Arc::clone(segment), self.clone())),
        })
    }

    /// The same for every segment of a stream.
    pub(super) fn watch_all(&self, stream: &Segments) -> Segments {
        let list = stream.list.iter().map(|it| self.watch(it)).collect();
        Segments { list }
    }
}

struct Watched(Arc<LiveSegment>, BadSectors);

impl Watched {
    fn is_final(&self, error: &io::Error) -> bool {
        is_media_error(error) || self.0.file.is_lost()
    }

    fn note(&self, error: io::Error) {
        drop(self.1.first.set(WalError::io("read", self.0.name(), error)));
    }
}

impl ReadableFile for Watched {
    fn whole_bytes(&self) -> io::Result<u64> {
        match self.0.file.size_bytes() {
            Err(_) if self.0.file.is_lost() => Ok(self.0.header.segment_bytes),
            size => size,
        }
    }

    fn fill_from(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        let error = match self.0.file.read_at(buffer, offset) {
            Err(error) if self.is_final(&error) => error,
            read => return read,
        };
        if self.1.policy == OnBadSector::Fail {
            self.note(io::Error::new(error.kind(), error.to_string()));
            return Err(error);
        }
        while !buffer.is_empty() {
            let within = in_memory(offset % HEADER_BYTES);
            let count = (BLOCK - within).min(buffer.len());
            let (piece, rest) = buffer.split_at_mut(count);
            match self.0.file.read_at(piece, offset) {
                Err(error) if self.is_final(&error) => {
                    // Without its header, no frame of the segment could be found.
                    let block = if offset < HEADER_BYTES {
                        self.0.header.encode()
                    } else {
                        self.note(error);
                        [0; BLOCK]
                    };
                    piece.copy_from_slice(block.get(within..within + count).unwrap_or_default());
                }
                read => read?,
            }
            (buffer, offset) = (rest, offset + on_disk(count));
        }
        Ok(())
    }
}
