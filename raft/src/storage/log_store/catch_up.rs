//! Reads entries for a follower that lags so far that they are no longer in memory.
//!
//! The reads run on another thread, so the raft thread keeps serving the other followers. While the
//! cluster commits without this follower, they are throttled to leave disk and CPU to clients, but
//! still outpace the growth of the log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{GROUP, LogStore, READ_BYTES_MAX};
use crate::types::runtime::run_blocking;
use crate::types::{EntryPayload, LogEntry};

/// The delay per [`READ_BYTES_MAX`] sent, while the log grows slowly.
pub(super) const PACE: Duration = Duration::from_millis(40);
/// The delay ends early so that at least this many entries are sent for each new one.
const GAIN: u64 = 3;
/// How often the log's growth is checked. Shorter delays are skipped.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

/// The index up to which the log is no longer kept for followers. Clones share it.
///
/// openraft postpones a purge while a replication stream still needs the entries, so a follower
/// that is slower than the write rate would fill the leader's disk. Its stream is ended at this
/// index, and it gets a snapshot instead.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retention(Arc<AtomicU64>);

impl Retention {
    /// Records that openraft was asked to purge all entries up to `index`.
    pub(crate) fn give_up_through(&self, index: u64) {
        self.0.fetch_max(index, Ordering::Relaxed);
    }

    /// Whether a follower whose log ends at `index` can still catch up from the log.
    pub(crate) fn reaches(&self, index: u64) -> bool {
        index >= self.0.load(Ordering::Relaxed)
    }
}

impl LogStore {
    /// Reads a prefix of `start..end` from disk, with throttling.
    pub(super) async fn read_for_lagging(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<LogEntry>> {
        let (began, log_end) = (Instant::now(), self.end());
        // A new leader finds the end of each follower's log by binary search, while clients wait.
        // One entry is enough for such a probe.
        let is_sequential = self.read_end == Some(start);
        let bytes_max = if is_sequential { READ_BYTES_MAX } else { 1 };
        let store = self.clone();
        let entries = match run_blocking(move || store.read(start, end, bytes_max)).await {
            // The server reports the damage and purges these entries. The follower then gets the snapshot.
            Err(_) if self.wal.is_skipped(GROUP, start) => Vec::new(),
            read => read?,
        };
        let sent_count = entries.len() as u64;
        self.read_end = Some(start.saturating_add(sent_count));
        if is_sequential {
            let due = began + time_for(&entries);
            let gains = || self.end().saturating_sub(log_end).saturating_mul(GAIN) < sent_count;
            while Instant::now() + POLL_INTERVAL <= due && self.is_committing() && gains() {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(entries)
    }

    /// Whether anything was committed recently. If not, either there are no writes or the quorum
    /// needs the lagging follower.
    fn is_committing(&self) -> bool {
        let committed_at = self.lock().committed_at;
        committed_at.is_some_and(|at| at.elapsed() < PACE)
    }
}

/// The entries' proportional share of [`PACE`].
fn time_for(entries: &[LogEntry]) -> Duration {
    let sizes = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank { .. } | EntryPayload::Membership(_) => 0,
    });
    PACE.mul_f64(sizes.sum::<usize>() as f64 / READ_BYTES_MAX as f64)
}
