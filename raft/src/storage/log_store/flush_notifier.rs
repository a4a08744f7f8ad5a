//! When openraft hears that this node's log is synced.
//!
//! What a leader has on its disk commits nothing before a follower has it, too, and followers mostly answer later. So openraft
//! hears of the leader's own sync together with the next answer, and its thread is woken once for both.
//!
//! Always holds: nothing is kept back that commits what a follower has confirmed, nor across a vote, behind which another node may lead.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use openraft::storage::IOFlushed;

use crate::types::TypeConfig;

type Callbacks = Vec<IOFlushed<TypeConfig>>;

/// See the module. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct FlushNotifier(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The index behind the last entry that another node has confirmed.
    confirmed_end: u64,
    /// Behind the last that is durable here, and behind the last of which openraft has heard that.
    synced_end: u64,
    notified_end: u64,
    callbacks: Callbacks,
}

impl FlushNotifier {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All up to `index` is durable here, which `callbacks` are to say: now, or if that `can_wait`, with an answer.
    pub(super) fn synced(&self, index: u64, callbacks: Callbacks, can_wait: impl FnOnce() -> bool) {
        let mut state = self.lock();
        state.callbacks.extend(callbacks);
        state.synced_end = index.saturating_add(1);
        // A group commit speaks for several entries, of which a follower may have confirmed only the first.
        let commits = state.confirmed_end > state.notified_end;
        // Asked under the lock: who ends the leadership calls `notify` behind it.
        if commits || !can_wait() {
            notify(state);
        }
    }

    /// Another node has all up to `index` on its disk.
    pub(crate) fn confirmed(&self, index: u64) {
        let mut state = self.lock();
        state.confirmed_end = state.confirmed_end.max(index.saturating_add(1));
        notify(state);
    }

    /// Tells all that was kept back. What follows may be another log, from any of these entries on.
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
