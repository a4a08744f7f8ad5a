//! A log without threads, for deterministic simulation. The simulator decides when the writer and the preallocator run.
//!
//! It runs the same code in the same order as the threads. Between `write` and `sync` a frame is written but not
//! durable, so a simulated power failure can lose it. Frames that overlap reach the disk in the order that the
//! simulator chooses.

use std::sync::Arc;
use std::time::Duration;

use crate::WalError;
use crate::preallocator::Preallocator;
use crate::state::Shared;
use crate::storage::SimulatedDisk;
use crate::writer::{DetachedWrite, Encoded, Writer, Written};

/// Drives one log. Dropping it with work pending leaves the log as a killed process would.
pub struct Stepper {
    writer: Writer,
    preallocator: Arc<Preallocator>,
    pub(crate) shared: Arc<Shared>,
    /// A frame that waits until no other is in flight.
    draining: Option<Encoded>,
    /// A frame that was written alone.
    unsynced: Option<Written>,
    /// The writes of frames that overlap, in log order.
    detached: Vec<DetachedWrite>,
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
    ) -> Self {
        Self {
            writer,
            preallocator,
            shared,
            draining: None,
            unsynced: None,
            detached: Vec::new(),
        }
    }

    /// Lets frames overlap from now on, as on a slow disk.
    pub fn overlap(&self) {
        self.shared.set_overlapping(true);
    }

    /// Says for how long the oldest unsynced write has been running, for the log's statistics.
    pub fn set_sync_running(&self, time: Duration) {
        self.shared.lock().counters.simulated_sync_running = time;
    }

    /// How many writes have begun and are not synced.
    pub fn unsynced_count(&self) -> usize {
        self.detached.len() + usize::from(self.unsynced.is_some())
    }

    /// Whether a frame is to be written, or was written and is to be synced.
    pub fn has_work(&self, seal: Seal) -> bool {
        self.unsynced_count() > 0
            || self.draining.is_some()
            || self.writer.is_due(seal == Seal::Due)
    }

    /// Whether more is queued than the last frame had room for.
    pub fn is_behind(&self) -> bool {
        self.draining.is_some() || self.writer.is_due(false)
    }

    /// Starts the next frame. Nothing is written without a spare segment, or if the frame must wait for others.
    pub fn write(&mut self) {
        let writer = &mut self.writer;
        let has_room = self.unsynced.is_none() && writer.in_flight.has_room();
        if !has_room || self.preallocator.counts().0 == 0 {
            return;
        }
        let encoded = self.draining.take().unwrap_or_else(|| {
            writer.take_queue();
            writer.encode()
        });
        if encoded.may_overlap {
            if let Ok((segment, lsn)) = writer.begin_beside(encoded, None) {
                self.detached.push(writer.detach(segment, lsn));
            }
        } else if writer.in_flight.is_empty() {
            let completions = writer.add_header(encoded);
            self.unsynced = writer.write_alone(completions, None).ok();
        } else {
            self.draining = Some(encoded);
        }
    }

    /// Syncs the oldest unsynced write, and runs the callbacks that are then due.
    pub fn sync(&mut self) {
        self.sync_nth(0);
    }

    /// Like `sync`, for any of the unsynced writes.
    pub fn sync_nth(&mut self, position: usize) {
        if let Some(written) = self.unsynced.take() {
            // The writer has reported a failure itself.
            let _ = self.writer.sync(&written);
        } else if position < self.detached.len() {
            self.detached.remove(position).run();
        }
    }

    /// A copy of the log's disk on which the overlapping writes have arrived unsynced, so that a crash keeps any part of
    /// each.
    pub fn with_writes_in_flight(&self, disk: &SimulatedDisk) -> SimulatedDisk {
        let copy = disk.copy();
        for write in &self.detached {
            let offset = write.segment.offset_of(write.lsn);
            copy.write_unsynced(&write.segment.name(), offset, write.bytes.as_slice());
        }
        copy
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
            self.writer.in_flight.give_up(error);
        }
    }
}
