//! When this node last heard its leader: openraft goes on naming a leader that has been silent for long.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// Clones see the same.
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

    /// The leader has sent something.
    pub(crate) fn note(&self) {
        self.at_ms.store(self.now_ms(), Ordering::Relaxed);
    }

    /// For how long it has been silent: since the start, if it was never heard.
    pub(crate) fn silence(&self) -> Duration {
        let at_ms = self.at_ms.load(Ordering::Relaxed);
        Duration::from_millis(self.now_ms().saturating_sub(at_ms))
    }
}
