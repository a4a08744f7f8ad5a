//! Reads the bad sectors of a purged segment as zeros, so that the rest of it can be archived.

use std::io;
use std::sync::Arc;

use crate::fields::{in_memory, on_disk};
use crate::is_media_error;
use crate::segment::{BLOCK, HEADER_BYTES};
use crate::segments::{LiveSegment, Segments};
use crate::storage::ReadableFile;

/// The same segment, with zeros for the blocks that cannot be read.
pub(super) fn zeroed(segment: &Arc<LiveSegment>) -> Arc<LiveSegment> {
    Arc::new(LiveSegment {
        header: segment.header.clone(),
        file: Arc::new(Zeroed(Arc::clone(segment))),
    })
}

/// The same for every segment of a stream.
pub(super) fn all_zeroed(stream: &Segments) -> Segments {
    let list = stream.list.iter().map(zeroed).collect();
    Segments { list }
}

struct Zeroed(Arc<LiveSegment>);

impl ReadableFile for Zeroed {
    fn whole_bytes(&self) -> io::Result<u64> {
        self.0.file.size_bytes()
    }

    fn fill_from(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        match self.0.file.read_at(buffer, offset) {
            Err(error) if is_media_error(&error) => {}
            read => return read,
        }
        while !buffer.is_empty() {
            let within = in_memory(offset % HEADER_BYTES);
            let count = (BLOCK - within).min(buffer.len());
            let (piece, rest) = buffer.split_at_mut(count);
            match self.0.file.read_at(piece, offset) {
                Err(error) if is_media_error(&error) => {
                    // Without its header, no frame of the segment could be found.
                    let block = match offset < HEADER_BYTES {
                        true => self.0.header.encode(),
                        false => [0; BLOCK],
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
