//! A log without threads, for deterministic simulation. The simulator decides when the writer and the preallocator run.
//!
//! It runs the same code in the same order as the threads. Between `write` and `sync` a frame is written but not
//! durable, so a simulated power failure can lose it.

use std::sync::Arc;

use crate::preallocator::Preallocator;
use crate::state::Shared;
use crate::writer::{self, Completions, Writer, Written};
use crate::{Failure, WalError};

/// Drives one log. Dropping it with work pending leaves the log as a killed process would.
pub struct Stepper {
    writer: Writer,
    preallocator: Arc<Preallocator>,
    shared: Arc<Shared>,
    failure: Failure,
    unsynced: Option<(Completions, Written)>,
}

/// Whether a pending seal counts as work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seal {
    /// The log has been idle long enough for a seal.
    Due,
    /// Only queued operations count.
    NotYet,
}

impl Stepper {
    pub(crate) fn new(
        writer: Writer,
        preallocator: Arc<Preallocator>,
        shared: Arc<Shared>,
        failure: Failure,
    ) -> Self {
        Self {
            writer,
            preallocator,
            shared,
            failure,
            unsynced: None,
        }
    }

    /// Whether a frame is to be written, or was written and is to be synced.
    pub fn has_work(&self, seal: Seal) -> bool {
        self.unsynced.is_some() || self.writer.is_due(seal == Seal::Due)
    }

    /// Whether more is queued than the last frame had room for.
    pub fn is_behind(&self) -> bool {
        self.writer.is_due(false)
    }

    /// Whether a frame was written and is to be synced.
    #[deprecated(note = "call `sync`, which does nothing if no frame was written")]
    pub fn must_sync(&self) -> bool {
        self.unsynced.is_some()
    }

    /// Writes the next frame. Without a spare segment nothing happens.
    pub fn write(&mut self) {
        assert!(self.unsynced.is_none(), "a frame waits for its sync");
        if self.preallocator.counts().0 == 0 {
            return;
        }
        match self.writer.write_queued() {
            Ok(written) => self.unsynced = written,
            Err(error) => writer::fail(&self.failure, &self.shared, error),
        }
    }

    /// Syncs the written frame and runs its callbacks.
    pub fn sync(&mut self) {
        let Some((completions, written)) = self.unsynced.take() else {
            return;
        };
        if let Err(error) = self.writer.sync_written(completions, &written) {
            writer::fail(&self.failure, &self.shared, error);
        }
    }

    /// Runs the preallocator until it has enough spares or cannot create more.
    pub fn keep(&mut self) {
        let kept = loop {
            match self.preallocator.turn() {
                Ok(true) => {}
                Ok(false) => break Ok(()),
                Err(error) => break Err::<(), WalError>(error),
            }
        };
        if let Err(error) = kept {
            writer::fail(&self.failure, &self.shared, error);
        }
    }
}
