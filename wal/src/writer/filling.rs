//! Fills the rest of a segment with empty frames, so that a scrub can retire it.
//!
//! The stream has no holes, so this is the only way to leave a segment early. Each filler is an ordinary seal. Many
//! share one write and one sync, and all of those certify only what was durable before the first.

use super::Writer;
use crate::fields::{in_memory, on_disk};
use crate::frame::{AlignedBuffer, FRAME_HEADER_BYTES};

/// The most filler in one write. Queued operations are written between two of them.
const RUN_BYTES_MAX: u64 = 1 << 20;

impl Writer {
    /// Encodes a run of empty frames into `buffer`, if a scrub waits for a later segment. Returns whether it did.
    pub(super) fn encode_filler(&mut self) -> bool {
        let Some(last) = self.segments.list.last() else {
            return false;
        };
        let (start, end) = (self.chain.lsn, last.end());
        let state = self.shared.lock();
        let is_wanted = last.header.sequence < state.scrub_before && state.check_open().is_ok();
        drop(state);
        // A segment's first frame must hold the checkpoints, and an announced frame must come next.
        let is_possible = last.header.first_frame != Some(start) && !self.has_announced;
        if !is_wanted || !is_possible || start == end {
            return false;
        }
        let run_bytes = RUN_BYTES_MAX.min(end.0 - start.0);
        let mut run = AlignedBuffer::with_capacity(in_memory(run_bytes));
        while on_disk(run.len()) < run_bytes {
            self.buffer.clear();
            self.buffer.resize(FRAME_HEADER_BYTES);
            self.finish_frame(0, crc32fast::Hasher::new().finalize(), 0);
            run.extend(self.buffer.as_slice());
        }
        self.buffer = run;
        self.needs_seal = true;
        true
    }
}
