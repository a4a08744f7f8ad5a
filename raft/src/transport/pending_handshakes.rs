//! Limits the number of unauthenticated connections by evicting the oldest.
//!
//! A real peer authenticates in about a millisecond, so idle connections cannot lock peers out.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::sync::oneshot;

/// The limit on concurrent handshakes.
const COUNT_MAX: usize = 256;

/// The handshakes in progress, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct PendingHandshakes(Arc<Mutex<VecDeque<oneshot::Sender<()>>>>);

impl PendingHandshakes {
    /// Registers a handshake. The receiver resolves if it is evicted. Dropping the receiver frees
    /// the slot.
    pub(crate) fn begin(&self) -> oneshot::Receiver<()> {
        let (slot, evicted) = oneshot::channel();
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|handshake| !handshake.is_closed());
        if all.len() >= COUNT_MAX {
            all.pop_front();
        }
        all.push_back(slot);
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_handshake_is_evicted() {
        let pending_handshakes = PendingHandshakes::default();
        let mut silent: Vec<_> = (0..COUNT_MAX).map(|_| pending_handshakes.begin()).collect();
        drop(silent.pop());
        let mut one = pending_handshakes.begin();
        assert!(silent.iter_mut().all(|one| {
            one.try_recv()
                .is_err_and(|e| e == oneshot::error::TryRecvError::Empty)
        }));
        let _another = pending_handshakes.begin();
        assert_eq!(
            silent[0].try_recv(),
            Err(oneshot::error::TryRecvError::Closed)
        );
        assert_eq!(
            silent[1].try_recv(),
            Err(oneshot::error::TryRecvError::Empty)
        );
        assert_eq!(one.try_recv(), Err(oneshot::error::TryRecvError::Empty));
    }
}
