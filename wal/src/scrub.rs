//! A scrub erases old frames from all of the log's files. A purge alone does not: the segment in use keeps its
//! beginning, and a recycled segment keeps everything until it is overwritten.
//!
//! The preallocator wipes the spares, the writer moves to one of them, and the caller purges the entries before it.
//! Every step leaves a valid log, so a crash or a cancelled scrub loses nothing.

use std::sync::Arc;

use crate::archive::Archiver;
use crate::preallocator::Preallocator;
use crate::state::Shared;

/// How far a scrub is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScrubStage {
    /// The log is moving to a clean segment.
    Rotating,
    /// The caller must purge every entry that was appended before this stage began.
    Purging,
    /// The old frames are gone. Their segments were not archived.
    Done,
}

/// A running scrub, from [`Wal::scrub`](crate::Wal::scrub). Dropping it ends the scrub.
pub struct Scrub {
    shared: Arc<Shared>,
    preallocator: Arc<Preallocator>,
    archiver: Option<Arc<Archiver>>,
    /// The first segment that stays, once the spares are clean.
    first_kept: Option<u64>,
}

impl Scrub {
    pub(crate) fn start(
        shared: Arc<Shared>,
        preallocator: Arc<Preallocator>,
        archiver: Option<Arc<Archiver>>,
    ) -> Self {
        preallocator.start_wiping();
        Scrub {
            shared,
            preallocator,
            archiver,
            first_kept: None,
        }
    }

    /// Starts the next step if the last one has ended. Does no I/O.
    pub fn advance(&mut self) -> ScrubStage {
        let Some(first_kept) = self.first_kept else {
            self.first_kept = self.preallocator.first_clean();
            self.erase_before(self.first_kept.unwrap_or(0));
            return ScrubStage::Rotating;
        };
        let state = self.shared.lock();
        if state.is_rotating() {
            return ScrubStage::Rotating;
        }
        // In the order in which a segment passes through them.
        let oldest_live = state.segments.list.first().cloned();
        drop(state);
        let oldest_waiting = self.archiver.as_ref().and_then(|it| it.oldest_waiting());
        let mut oldest = oldest_live
            .into_iter()
            .chain(oldest_waiting.map(|it| it.segment));
        if oldest.any(|it| it.header.sequence < first_kept) || self.preallocator.has_retired() {
            return ScrubStage::Purging;
        }
        ScrubStage::Done
    }

    fn erase_before(&self, sequence: u64) {
        if let Some(archiver) = &self.archiver {
            archiver.erase_before(sequence);
        }
        self.shared.set_scrub_before(sequence);
    }
}

impl Drop for Scrub {
    fn drop(&mut self) {
        self.erase_before(0);
        self.preallocator.stop_wiping();
    }
}
