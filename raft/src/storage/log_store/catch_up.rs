//! Entries for a follower that lags so far behind that they have left memory.
//!
//! Another thread reads them from the log's files: the raft thread has all others to serve. While the cluster commits without this
//! follower, they come at a pace that leaves the disk and the processors to its clients, but faster than the log grows.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{LogStore, READ_BYTES_MAX};
use crate::types::runtime::run_blocking;
use crate::types::{EntryPayload, LogEntry};

/// How long a follower that lags waits for each [`READ_BYTES_MAX`], if the log grows slowly.
pub(super) const PACE: Duration = Duration::from_millis(40);
/// It waits no longer than until the log has grown by one entry for so many that it is sent.
const GAIN: u64 = 3;
/// How often the log's growth is looked at. Shorter waits are not made.
const POLL_INTERVAL: Duration = Duration::from_millis(4);

/// The last entry that the log no longer keeps for followers. Clones share it.
///
/// openraft puts a purge off for as long as a stream of entries is behind it, so a follower that is slower than the writes would
/// fill the leader's disk. Its stream ends at this mark, and it is sent a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retention(Arc<AtomicU64>);

impl Retention {
    /// openraft was told to purge all entries up to `index`.
    pub(crate) fn give_up_through(&self, index: u64) {
        self.0.fetch_max(index, Ordering::Relaxed);
    }

    /// Whether a follower whose log ends with the entry `index` is still sent the next ones.
    pub(crate) fn reaches(&self, index: u64) -> bool {
        index >= self.0.load(Ordering::Relaxed)
    }
}

impl LogStore {
    /// The first entries from `start` up to `end` (exclusive), when their time has come.
    pub(super) async fn read_for_lagging(
        &mut self,
        start: u64,
        end: u64,
    ) -> io::Result<Vec<LogEntry>> {
        let (began, log_end) = (Instant::now(), self.end());
        // A new leader finds the end of each follower's log by bisection, while clients wait. One entry answers such a question.
        let is_sequential = self.read_end == Some(start);
        let bytes_max = if is_sequential { READ_BYTES_MAX } else { 1 };
        let store = self.clone();
        let entries = match run_blocking(move || store.read(start, end, bytes_max)).await {
            // The stream was closed meanwhile, and a purge had waited for that. An error would end the node.
            Err(_) if start < self.lock().first => Vec::new(),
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

    /// Whether something was committed of late. If not, nobody writes, or the majority needs the follower that lags.
    fn is_committing(&self) -> bool {
        let committed_at = self.lock().committed_at;
        committed_at.is_some_and(|at| at.elapsed() < PACE)
    }
}

/// Their share of [`PACE`].
fn time_for(entries: &[LogEntry]) -> Duration {
    let sizes = entries.iter().map(|entry| match &entry.payload {
        EntryPayload::Normal(payload) => payload.0.len(),
        EntryPayload::Blank { .. } | EntryPayload::Membership(_) => 0,
    });
    PACE.mul_f64(sizes.sum::<usize>() as f64 / READ_BYTES_MAX as f64)
}
