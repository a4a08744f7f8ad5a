//! When this node last heard from the leader, what it heard, and whether the leader has closed a
//! connection since.
//!
//! openraft keeps naming a leader that has long been silent, so the server needs this as well.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

/// No connection was closed since the last contact.
const CONNECTED: u64 = u64::MAX;

/// The last leader contact. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LeaderContact {
    origin: Instant,
    shared: Arc<Shared>,
}

/// Times are in milliseconds since `origin`.
#[derive(Debug)]
struct Shared {
    at_ms: AtomicU64,
    leader: AtomicU64,
    committed_end: AtomicU64,
    is_receiving_snapshot: AtomicBool,
    disconnected_at_ms: AtomicU64,
    disconnected: Notify,
}

impl LeaderContact {
    pub(crate) fn new() -> Self {
        let shared = Shared {
            at_ms: AtomicU64::new(0),
            leader: AtomicU64::new(0),
            committed_end: AtomicU64::new(0),
            is_receiving_snapshot: AtomicBool::new(false),
            disconnected_at_ms: AtomicU64::new(CONNECTED),
            disconnected: Notify::new(),
        };
        Self {
            origin: Instant::now(),
            shared: Arc::new(shared),
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Records a message from the leader.
    pub(crate) fn note(&self, leader: u64) {
        let shared = &self.shared;
        shared.at_ms.store(self.now_ms(), Ordering::Relaxed);
        shared.leader.store(leader, Ordering::Relaxed);
        shared
            .disconnected_at_ms
            .store(CONNECTED, Ordering::Relaxed);
    }

    /// Records the commit index in a message from the leader. Its connections can overtake each
    /// other.
    pub(crate) fn note_commit(&self, index: u64) {
        let end = index.saturating_add(1);
        self.shared.committed_end.fetch_max(end, Ordering::Relaxed);
    }

    /// The index after the highest that [`Self::note_commit`] has recorded.
    pub(crate) fn committed_end(&self) -> Option<u64> {
        Some(self.shared.committed_end.load(Ordering::Relaxed)).filter(|end| *end > 0)
    }

    /// Runs the transfer of a snapshot to this node.
    pub(crate) async fn receiving_snapshot<T>(&self, transfer: impl Future<Output = T>) -> T {
        let flag = &self.shared.is_receiving_snapshot;
        flag.store(true, Ordering::Relaxed);
        let result = transfer.await;
        flag.store(false, Ordering::Relaxed);
        result
    }

    pub(crate) fn is_receiving_snapshot(&self) -> bool {
        self.shared.is_receiving_snapshot.load(Ordering::Relaxed)
    }

    /// The leader of the last contact; 0 if there was none.
    pub(crate) fn leader(&self) -> u64 {
        self.shared.leader.load(Ordering::Relaxed)
    }

    /// The time since the last contact, or since startup if there was none.
    pub(crate) fn silence(&self) -> Duration {
        let at_ms = self.shared.at_ms.load(Ordering::Relaxed);
        Duration::from_millis(self.now_ms().saturating_sub(at_ms))
    }

    /// Records that node `id` has closed a Raft connection.
    pub(crate) fn note_disconnect(&self, id: u64) {
        if id == self.leader() {
            let shared = &self.shared;
            shared
                .disconnected_at_ms
                .store(self.now_ms(), Ordering::Relaxed);
            shared.disconnected.notify_one();
        }
    }

    /// When the leader last closed a connection, unless it was heard from afterwards.
    pub(crate) fn disconnected_at(&self) -> Option<Instant> {
        let at_ms = self.shared.disconnected_at_ms.load(Ordering::Relaxed);
        (at_ms != CONNECTED).then(|| self.origin + Duration::from_millis(at_ms))
    }

    /// Waits for [`Self::note_disconnect`]. Only one task may wait.
    pub(crate) async fn disconnect(&self) {
        self.shared.disconnected.notified().await;
    }
}
