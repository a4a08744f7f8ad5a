//! The loop of the writer threads.
//!
//! One thread at a time holds the [`Writer`], waits for operations and encodes a frame. On a fast disk it keeps the
//! writer for good. When frames overlap, it releases the writer just before its write, and another thread takes over.
//! So a frame never passes from one thread to another on its way to the disk.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::{Completions, DetachedWrite, Stopped, Writer, write_durably};
use crate::state::Phase;

/// How long a commit hint waits for a frame to join, before it gets its own. Readers of a live log use only the entries
/// that a hint covers.
const HINT_AFTER: Duration = Duration::from_millis(250);

/// How long the writer busy-polls for more work before it sleeps.
const POLL_TIME: Duration = Duration::from_micros(200);
/// It busy-polls only after a frame with at most this many bytes of records. A larger frame means more clients, which
/// need the CPUs.
const SMALL_FRAME_BYTES: usize = 1024;

/// A writer thread's main loop. The first thread that stops drops the writer, which ends the others.
pub(crate) fn run(writer: &Mutex<Option<Writer>>) {
    if let Err(error) = crate::kernel::ask_for_short_slices() {
        tracing::debug!(%error, "cannot request short time slices for the log writer");
    }
    while let Ok(mut held) = writer.lock() {
        let Some(Ok(write)) = held.as_mut().map(Writer::write_until_overlap) else {
            *held = None;
            return;
        };
        drop(held);
        write.run();
    }
}

impl Writer {
    /// Writes one frame at a time, until it can return a write that others may overlap.
    fn write_until_overlap(&mut self) -> Result<DetachedWrite, Stopped> {
        loop {
            if self.pending.is_empty() {
                self.wait_for_work()?;
            }
            self.in_flight.wait_for_room()?;
            self.take_queue();
            // A seal would only wait for the frames in flight, and hold up the operations that arrive meanwhile.
            if self.pending.is_empty() && !self.in_flight.is_empty() && self.is_idle() {
                continue;
            }
            let encoded = self.encode();
            if encoded.may_overlap {
                let (segment, lsn) = self.begin_beside(encoded, Some(Instant::now()))?;
                if !self.in_flight.is_writing_zeros() {
                    return Ok(self.detach(segment, lsn));
                }
                // No frame can start during this write, so it needs neither a copy nor another thread.
                let written = write_durably(&segment, self.buffer.as_slice(), lsn);
                self.in_flight.report(lsn, written);
                continue;
            }
            self.in_flight.drain()?;
            let completions = self.add_header(encoded);
            self.write_and_sync(completions)?;
            if self.is_scrubbing && self.encode_filler() {
                self.write_and_sync(self.new_completions())?;
            }
        }
    }

    fn write_and_sync(&mut self, completions: Completions) -> Result<(), Stopped> {
        let written = self.write_alone(completions, Some(Instant::now()))?;
        self.sync(&written)
    }

    /// Whether neither a shutdown nor a scrub waits for the next frame.
    fn is_idle(&self) -> bool {
        let state = self.shared.lock();
        matches!(state.phase, Phase::Open) && !state.is_rotating()
    }

    /// Busy-polls the queue briefly after a small frame. The client that waited for that frame may be about to write
    /// again, and a wake-up costs about as much as the whole spin. The spin yields to other threads.
    fn poll_queue(&mut self) {
        let was_small = (1..=SMALL_FRAME_BYTES).contains(&self.last_bytes);
        if !was_small || !self.shared.lock().may_busy_poll || !self.busy_poll.is_due() {
            return;
        }
        let began = Instant::now();
        let has_missed = loop {
            if !self.shared.lock().queue.is_empty() {
                break false;
            }
            if began.elapsed() >= POLL_TIME {
                break true;
            }
            std::thread::yield_now();
        };
        self.busy_poll.note(!has_missed);
    }

    /// Waits until an operation is queued, or a seal or a commit hint is due.
    fn wait_for_work(&mut self) -> Result<(), Stopped> {
        self.poll_queue();
        let mut state = self.shared.lock();
        let mut deadline = None;
        loop {
            if matches!(state.phase, Phase::Failed(_)) {
                return Err(Stopped);
            }
            if !state.queue.is_empty() {
                return Ok(());
            }
            let delay = if self.needs_seal {
                Some(self.options.seal_after)
            } else {
                (!state.hints.is_empty()).then_some(HINT_AFTER)
            };
            if !matches!(state.phase, Phase::Open) {
                return delay.map(drop).ok_or(Stopped);
            }
            if state.is_rotating() {
                return Ok(());
            }
            let limit = delay.map(|delay| {
                let now = Instant::now();
                let due = *deadline.get_or_insert(now + delay);
                due.saturating_duration_since(now)
            });
            if limit == Some(Duration::ZERO) {
                return Ok(());
            }
            state = self.shared.wait(state, limit);
        }
    }
}
