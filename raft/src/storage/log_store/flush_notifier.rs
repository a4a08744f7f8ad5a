//! Delays telling openraft that the leader's own log is synced.
//!
//! The leader's sync commits nothing until a follower also has the entry, and followers usually
//! answer later. So the notification is delivered with the next acknowledgement, and the raft
//! thread wakes once for both.
//!
//! Invariant: a notification is never delayed if it would commit an entry that a follower has
//! acknowledged, nor across a vote, after which another node may be the leader.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::storage::IOFlushed;

use crate::types::TypeConfig;

type Callbacks = Vec<IOFlushed<TypeConfig>>;

/// Holds openraft's pending flush callbacks. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct FlushNotifier(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// One past the last index that a follower has acknowledged.
    confirmed_end: u64,
    /// One past the last index that is durable locally, and past the last one reported to openraft.
    synced_end: u64,
    notified_end: u64,
    callbacks: Callbacks,
}

impl FlushNotifier {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that everything up to `index` is durable locally. Runs `callbacks` now, or with the
    /// next acknowledgement if `can_wait` allows it.
    pub(super) fn synced(&self, index: u64, callbacks: Callbacks, can_wait: impl FnOnce() -> bool) {
        let mut state = self.lock();
        state.callbacks.extend(callbacks);
        state.synced_end = index.saturating_add(1);
        // A group commit covers several entries, and a follower may have acknowledged only the
        // first.
        let commits = state.confirmed_end > state.notified_end;
        // Checked under the lock: whatever ends leadership calls `notify` afterwards.
        if commits || !can_wait() {
            notify(state);
        }
    }

    /// Records that a follower has synced everything up to `index`.
    pub(crate) fn confirmed(&self, index: u64) {
        let mut state = self.lock();
        state.confirmed_end = state.confirmed_end.max(index.saturating_add(1));
        notify(state);
    }

    /// Runs all delayed callbacks and resets the indexes: a new leader may replace any of these
    /// entries.
    pub(super) fn notify_before_vote(&self) {
        let mut state = self.lock();
        (state.confirmed_end, state.synced_end) = (0, 0);
        notify(state);
    }
}

fn notify(mut state: MutexGuard<'_, State>) {
    state.notified_end = state.synced_end;
    let callbacks = std::mem::take(&mut state.callbacks);
    drop(state);
    for callback in callbacks {
        callback.io_completed(Ok(()));
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future as _;
    use std::pin::Pin;
    use std::task::{Context, Waker};

    use openraft::alias::OneshotReceiverOf;
    use openraft::type_config::TypeConfigExt as _;

    use super::*;

    fn is_notified(notified: &mut OneshotReceiverOf<TypeConfig, std::io::Result<()>>) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        Pin::new(notified).poll(&mut context).is_ready()
    }

    #[test]
    fn a_leaders_flush_is_reported_with_the_next_ack_or_before_a_vote() {
        let flush_notifier = FlushNotifier::default();
        let sync = |index: u64, can_wait: bool| {
            let (notified, is_notified) = TypeConfig::oneshot();
            flush_notifier.synced(index, vec![IOFlushed::signal(notified)], || can_wait);
            is_notified
        };

        let mut first = sync(1, true);
        assert!(!is_notified(&mut first));
        flush_notifier.confirmed(2);
        assert!(is_notified(&mut first));
        assert!(is_notified(&mut sync(2, true)), "the answer was earlier");

        flush_notifier.confirmed(4);
        assert!(is_notified(&mut sync(6, true)), "3 and 4 can be committed");

        let mut seventh = sync(7, true);
        flush_notifier.notify_before_vote();
        assert!(is_notified(&mut seventh));
        let mut fourth = sync(4, true);
        assert!(is_notified(&mut sync(5, false)));
        assert!(is_notified(&mut fourth));
    }
}
