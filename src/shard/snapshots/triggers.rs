//! Why a snapshot is taken without anybody asking: points of `save`, the size and age of the log, and a new cluster.

use std::time::Duration;

use holdfast_config::SavePoint;

use super::Purpose;
use crate::node::core::Core;
use crate::shard::replication::Phase;

/// A snapshot that failed is not tried again before.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl Core {
    /// Asks for a snapshot if one is due, on a follower as on the leader: each node's log is its own to keep short. Called some
    /// times a second.
    pub(crate) fn save_if_due(&mut self) {
        let replication = &self.replication;
        let has_settled = replication.may_serve() || replication.phase() == Phase::Following;
        if self.snapshots.is_busy() || !has_settled {
            return;
        }
        let facts = &self.snapshots.facts;
        if !facts.last_succeeded && facts.last_begun.elapsed() < RETRY_INTERVAL {
            return;
        }
        if let Some(reason) = self.save_reason() {
            tracing::info!(reason, "a snapshot is due");
            self.request_save(Purpose::Save);
        }
    }

    fn save_reason(&self) -> Option<&'static str> {
        let facts = &self.snapshots.facts;
        let own = self.replication.owner().name();
        let loaded = self.snapshots.loaded_log_id;
        if facts.saves_count == 0 && loaded.is_some_and(|loaded| loaded != own) {
            return Some("the last one is older than the cluster, and no new member would take it");
        }
        let changes = self
            .keyspace
            .changes_count
            .saturating_sub(facts.changes_saved);
        if changes == 0 {
            return None;
        }
        if self.replication.raft().is_disk_full() {
            return Some("the disk is full, and the log becomes shorter by a snapshot");
        }
        let since_save = crate::shard::clock::wall_ms() / 1000 - facts.last_save_seconds;
        let is_reached = |point: &SavePoint| changes >= point.changes && since_save > point.seconds;
        if self.config.save_points.iter().any(is_reached) {
            return Some("a point of `save` is reached");
        }
        let log_bytes = self
            .log_written_bytes()
            .saturating_sub(facts.log_bytes_saved);
        if self.config.snapshot_log_bytes > 0 && log_bytes >= self.config.snapshot_log_bytes {
            return Some("the log is as large as holdfast-snapshot-log-bytes");
        }
        let age_max = self.config.snapshot_log_seconds;
        (age_max > 0 && since_save >= age_max)
            .then_some("the log is as old as holdfast-snapshot-log-seconds")
    }
}
