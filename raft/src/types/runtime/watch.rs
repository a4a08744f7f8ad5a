//! Watch channels for openraft: a value, its version, and receivers that wait for the next version.
//!
//! Each entry passes through about a dozen of these, most with at most one receiver. tokio's watch
//! channel is built for many receivers: a send takes eight locks, and the wake-up order is random
//! in a way that a simulation cannot seed. This one wakes receivers in the order in which they
//! waited.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use openraft::async_runtime::watch::{self, RecvError, SendError};
use openraft::{OptionalSend, OptionalSync};
use tokio::sync::Notify;

/// Selects this implementation in the runtime.
#[derive(Debug)]
pub(crate) struct OrderedWatch;

struct Channel<T> {
    value: RwLock<T>,
    /// Changes only while `value` is locked for writing.
    version: AtomicU64,
    senders_count: AtomicUsize,
    receivers_count: AtomicUsize,
    changed: Notify,
}

impl<T> Channel<T> {
    fn read(&self) -> RwLockReadGuard<'_, T> {
        self.value.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn receiver(self: &Arc<Self>, seen: u64) -> Receiver<T> {
        self.receivers_count.fetch_add(1, SeqCst);
        let channel = Arc::clone(self);
        Receiver { channel, seen }
    }
}

/// The sending half. The channel closes when the last sender is dropped.
pub(crate) struct Sender<T>(Arc<Channel<T>>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.0.senders_count.fetch_add(1, SeqCst);
        Self(Arc::clone(&self.0))
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.0.senders_count.fetch_sub(1, SeqCst) == 1 {
            self.0.changed.notify_waiters();
        }
    }
}

/// The receiving half.
pub(crate) struct Receiver<T> {
    channel: Arc<Channel<T>>,
    /// The last version that this receiver has seen.
    seen: u64,
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        self.channel.receiver(self.seen)
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.channel.receivers_count.fetch_sub(1, SeqCst);
    }
}

impl watch::Watch for OrderedWatch {
    type Sender<T: OptionalSend + OptionalSync> = Sender<T>;
    type Receiver<T: OptionalSend + OptionalSync> = Receiver<T>;
    type Ref<'a, T: OptionalSend + 'a> = RwLockReadGuard<'a, T>;

    fn channel<T: OptionalSend + OptionalSync>(init: T) -> (Sender<T>, Receiver<T>) {
        let channel = Arc::new(Channel {
            value: RwLock::new(init),
            version: AtomicU64::new(0),
            senders_count: AtomicUsize::new(1),
            receivers_count: AtomicUsize::new(0),
            changed: Notify::new(),
        });
        let receiver = channel.receiver(0);
        (Sender(channel), receiver)
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchSender<OrderedWatch, T> for Sender<T> {
    fn send(&self, mut value: T) -> Result<(), SendError<T>> {
        if self.0.receivers_count.load(SeqCst) == 0 {
            return Err(SendError(value));
        }
        self.send_if_modified(|old| {
            std::mem::swap(old, &mut value);
            true
        });
        Ok(())
    }

    fn send_if_modified<F>(&self, modify: F) -> bool
    where
        F: FnOnce(&mut T) -> bool,
    {
        let mut value = self.0.value.write().unwrap_or_else(PoisonError::into_inner);
        let is_modified = modify(&mut value);
        if is_modified {
            self.0.version.fetch_add(1, SeqCst);
            drop(value);
            self.0.changed.notify_waiters();
        }
        is_modified
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.0.read()
    }

    fn subscribe(&self) -> Receiver<T> {
        self.0.receiver(self.0.version.load(SeqCst))
    }
}

impl<T: OptionalSend + OptionalSync> watch::WatchReceiver<OrderedWatch, T> for Receiver<T> {
    async fn changed(&mut self) -> Result<(), RecvError> {
        loop {
            // The order matters. Registering first catches every send after the check, and reading
            // the version after `is_closed` delivers the last value before the close.
            let notified = self.channel.changed.notified();
            let is_closed = self.channel.senders_count.load(SeqCst) == 0;
            let version = self.channel.version.load(SeqCst);
            if version != self.seen {
                self.seen = version;
                return Ok(());
            }
            if is_closed {
                // A caller that retries in a loop must not monopolize the thread.
                tokio::task::coop::consume_budget().await;
                return Err(RecvError(()));
            }
            notified.await;
        }
    }

    fn borrow_watched(&self) -> RwLockReadGuard<'_, T> {
        self.channel.read()
    }

    fn borrow_and_update(&mut self) -> RwLockReadGuard<'_, T> {
        let value = self.channel.read();
        self.seen = self.channel.version.load(SeqCst);
        value
    }
}

#[cfg(test)]
mod tests {
    type Suite = openraft::rt::testing::Suite<crate::types::runtime::RaftRuntime>;

    #[tokio::test]
    async fn openrafts_own_tests_of_watch_channels_pass() {
        Suite::test_watch_init_value().await;
        Suite::test_watch_overwrite_init_value().await;
        Suite::test_watch_send_error_no_receiver().await;
        Suite::test_watch_send_if_modified().await;
        Suite::test_watch_wait_until_ge().await;
        Suite::test_watch_wait_until().await;
        Suite::test_watch_changed_marks_as_seen().await;
        Suite::test_watch_borrow_and_update_marks_seen().await;
        Suite::test_watch_changed_returns_immediately_when_unseen().await;
        Suite::test_watch_multiple_borrow_then_changed().await;
        Suite::test_watch_wait_loop_pattern().await;
        Suite::test_watch_multiple_receivers().await;
        Suite::test_watch_subscribe().await;
        Suite::test_watch_send_if_different().await;
        Suite::test_watch_send_if_greater().await;
    }
}
