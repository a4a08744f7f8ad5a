//! When this node last heard from the leader.
//!
//! openraft keeps naming a leader that has long been silent, so the server needs this as well.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// The time of the last leader contact. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LeaderContact {
    origin: Instant,
    /// Milliseconds since `origin`.
    at_ms: Arc<AtomicU64>,
}

impl LeaderContact {
    pub(crate) fn new() -> Self {
        Self {
            origin: Instant::now(),
            at_ms: Arc::default(),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Records a message from the leader.
    pub(crate) fn note(&self) {
        self.at_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// The time since the last contact, or since startup if there was none.
    pub(crate) fn silence(&self) -> Duration {
        let at_ms = self.at_ms.load(Ordering::Relaxed);
        Duration::from_millis(self.now_ms().saturating_sub(at_ms))
    }
}
