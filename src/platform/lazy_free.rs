//! Lazy free: drops large values on a background thread so that commands do not wait for
//! deallocation.
//!
//! The command thread sends the values that the keyspace discards. INFO reports them as
//! `lazyfree_pending_objects` and `lazyfreed_objects`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Sender};

use holdfast_engine::keyspace::Discarded;
use tokio::sync::Notify;
use tracing::warn;

use super::{simulation, thread};

/// A handle to the lazy-free thread.
#[derive(Debug)]
pub(crate) struct LazyFree {
    sender: Sender<Vec<Discarded>>,
    sent_count: u64,
    freed_count: Arc<AtomicU64>,
    freed_signal: Arc<Notify>,
    /// The number of objects freed before the last reset.
    freed_before_reset_count: u64,
}

impl LazyFree {
    /// Starts the thread. It exits when the handle is dropped.
    pub(crate) fn start() -> Self {
        let (sender, receiver) = mpsc::channel::<Vec<Discarded>>();
        let freed_count = Arc::new(AtomicU64::new(0));
        let counter = Arc::clone(&freed_count);
        let freed_signal = Arc::new(Notify::new());
        let signal = Arc::clone(&freed_signal);
        let free_all = move || {
            for values in receiver {
                let count = objects_count(&values);
                drop(values);
                // `Release`: a thread that sees this count also sees the memory as freed.
                counter.fetch_add(count, Ordering::Release);
                signal.notify_one();
            }
        };
        if !simulation::is_running()
            && let Err(error) = thread::spawn("reaper", free_all)
        {
            warn!(%error, "cannot start the lazy-free thread; large values will be freed on the command thread");
        }
        Self {
            sender,
            sent_count: 0,
            freed_count,
            freed_signal,
            freed_before_reset_count: 0,
        }
    }

    /// Queues values to be freed.
    pub(crate) fn free(&mut self, values: Vec<Discarded>) {
        let count = objects_count(&values);
        self.sent_count += count;
        // If the thread is not running, the failed send drops the values here.
        if self.sender.send(values).is_err() {
            self.freed_count.fetch_add(count, Ordering::Relaxed);
        }
    }

    /// The number of objects waiting to be freed.
    pub(crate) fn pending_count(&self) -> u64 {
        self.sent_count.saturating_sub(self.total_freed_count())
    }

    /// Notifies one waiting task each time a group of values has been freed.
    pub(crate) fn freed_signal(&self) -> Arc<Notify> {
        Arc::clone(&self.freed_signal)
    }

    /// The number of objects freed since the last reset.
    pub(crate) fn freed_count(&self) -> u64 {
        self.total_freed_count() - self.freed_before_reset_count
    }

    /// Resets the count of freed objects.
    pub(crate) fn reset(&mut self) {
        self.freed_before_reset_count = self.total_freed_count();
    }

    fn total_freed_count(&self) -> u64 {
        self.freed_count.load(Ordering::Acquire)
    }
}

fn objects_count(values: &[Discarded]) -> u64 {
    values.iter().map(Discarded::objects_count).sum()
}
