//! The highest commit index that this node has sent to a follower. That follower may apply the
//! entries, and show them to its clients, before this node's server has applied them.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Clones share the index.
#[derive(Clone, Debug, Default)]
pub(crate) struct AnnouncedCommit(Arc<AtomicU64>);

impl AnnouncedCommit {
    /// Called before a request with this commit index is sent.
    pub(crate) fn note(&self, index: u64) {
        self.0.fetch_max(index.saturating_add(1), Ordering::SeqCst);
    }

    /// One past that index, or 0.
    pub(crate) fn end(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }
}
