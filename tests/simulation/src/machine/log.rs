//! The I/O that the threads of a node's log would do, and what that log has made durable.

use std::collections::VecDeque;
use std::time::Duration;

use holdfast_raft::simulation::{Promise, promise_of};
use holdfast_wal::{Seal, Stepper, Wal};

/// An idle log is sealed after this.
const SEAL_AFTER_MS: u64 = 30;

/// The durable log state, which must survive a crash.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Durable {
    pub(crate) promise: Promise,
    /// The log may have been truncated since, so recovery may find it shorter.
    is_cut: bool,
}

pub(super) struct Log {
    pub(super) stepper: Stepper,
    wal: Wal,
    /// The frames in flight, in log order.
    written: VecDeque<Written>,
    idle_since_ms: u64,
    overlaps_writes: bool,
    /// No sync ends, even if its time has come.
    pub(super) is_stalled: bool,
    pub(super) durable: Durable,
    /// Whether the disk may have synced more since it was last read.
    pub(super) has_news: bool,
}

/// A frame in flight.
struct Written {
    began_ms: u64,
    /// `None` once it is synced.
    sync_due_ms: Option<u64>,
    /// The state that is durable once it and all earlier frames are synced.
    durable: Durable,
}

impl Durable {
    /// The entries before `end`, and no vote.
    pub(crate) fn of_entries(end: u64) -> Self {
        let promise = Promise {
            end,
            ..Promise::default()
        };
        Self {
            promise,
            is_cut: false,
        }
    }

    /// Whether a recovered log has all of this.
    pub(super) const fn is_kept_by(&self, found: Promise) -> bool {
        let promised = self.promise;
        let is_same = found.voted_for == promised.voted_for || found.leads;
        let keeps_vote = found.term > promised.term || (found.term == promised.term && is_same);
        keeps_vote && (self.is_cut || found.end >= promised.end)
    }
}

impl Log {
    pub(super) const fn new(stepper: Stepper, wal: Wal, recovered: Promise, now_ms: u64) -> Self {
        Self {
            stepper,
            wal,
            written: VecDeque::new(),
            idle_since_ms: now_ms,
            overlaps_writes: false,
            has_news: true,
            is_stalled: false,
            durable: Durable {
                promise: recovered,
                is_cut: false,
            },
        }
    }

    pub(super) fn overlap(&mut self) {
        self.overlaps_writes = true;
        self.stepper.overlap();
    }

    /// Whether all that was appended is synced.
    pub(super) fn is_idle(&self) -> bool {
        !self.stepper.has_work(Seal::NotYet)
    }

    /// Ends the syncs that are due, and begins the next frame. `sync_ms` says how long that takes.
    pub(super) fn step(&mut self, now_ms: u64, sync_ms: impl FnOnce() -> u64) {
        self.sync_due(now_ms);
        let oldest = self.written.iter().find(|it| it.sync_due_ms.is_some());
        let running_ms = oldest.map_or(0, |it| now_ms - it.began_ms);
        self.stepper
            .set_sync_running(Duration::from_millis(running_ms));
        self.stepper.keep();
        let unsynced_count = self.stepper.unsynced_count();
        if unsynced_count > 0 && !(self.overlaps_writes && self.stepper.is_behind()) {
            return;
        }
        let is_idle = now_ms >= self.idle_since_ms + SEAL_AFTER_MS;
        if !self
            .stepper
            .has_work(if is_idle { Seal::Due } else { Seal::NotYet })
        {
            return;
        }
        self.idle_since_ms = now_ms;
        self.stepper.write();
        if self.stepper.unsynced_count() == unsynced_count {
            return;
        }
        // The in-memory state matches the frame only if the frame holds everything queued.
        let is_cut = self.stepper.is_behind();
        let promise = match is_cut {
            true => self.durable.promise,
            false => promise_of(&self.wal).unwrap_or_default(),
        };
        self.written.push_back(Written {
            began_ms: now_ms,
            sync_due_ms: Some(now_ms + sync_ms()),
            durable: Durable { promise, is_cut },
        });
        self.sync_due(now_ms);
    }

    /// Syncs the frames whose time has come, even if earlier ones take longer.
    fn sync_due(&mut self, now_ms: u64) {
        if self.is_stalled {
            return;
        }
        let mut position = 0;
        for written in &mut self.written {
            if written.sync_due_ms.take_if(|due| *due <= now_ms).is_some() {
                let durable_end = || (position > 0).then(|| self.wal.stats().durable_through);
                let before = durable_end();
                self.stepper.sync_nth(position);
                self.has_news = true;
                assert_eq!(
                    durable_end(),
                    before,
                    "a frame is durable before an earlier one"
                );
            }
            position += usize::from(written.sync_due_ms.is_some());
        }
    }

    /// When the last of the syncs in flight ends.
    pub(super) fn last_sync_ms(&self) -> Option<u64> {
        self.written.iter().filter_map(|it| it.sync_due_ms).max()
    }

    /// Counts the synced frames as durable. No sync may have failed.
    pub(super) fn note_synced(&mut self) {
        while let Some(synced) = self.written.pop_front_if(|it| it.sync_due_ms.is_none()) {
            self.durable = synced.durable;
        }
    }

    /// What the next start must find if the process ends now.
    pub(super) fn owed(&self) -> Durable {
        let Durable { promise, is_cut } = self.durable;
        let may_cut = |it: &Written| it.durable.is_cut || it.durable.promise.end < promise.end;
        let is_shorter = promise_of(&self.wal).unwrap_or_default().end < promise.end;
        Durable {
            promise,
            is_cut: is_cut || is_shorter || self.written.iter().any(may_cut),
        }
    }
}
