//! When a snapshot is taken automatically: save points, the size and age of the log, a full disk
//! and a new cluster. Every node decides for itself, since each has its own log to keep short.

use std::time::Duration;

use holdfast_config::{Config, FIRST_SEGMENT_BYTES, SavePoint};

use super::{Purpose, log_written_bytes, request};
use crate::platform::clock::{self, wall_ms};
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::Phase;

/// The pause before a failed snapshot is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A snapshot is due when the log since the last one has reached this fraction of its remaining
/// room. The log is only purged up to the oldest snapshot that is kept, so one is not enough.
const ROOM_DIVISOR: u64 = 3;

/// Requests a snapshot if one is due, given the room for the log. Called by the cron task.
pub(crate) fn request_if_due(group: &mut RaftGroup, config: &Config, room_bytes: Option<u64>) {
    let is_stable = group.replication.may_serve() || group.phase() == Phase::Following;
    let stats = &group.snapshots.facts;
    let has_just_failed =
        !stats.last_succeeded && clock::elapsed(stats.last_begun) < RETRY_INTERVAL;
    if group.snapshots.is_busy() || !is_stable || has_just_failed {
        return;
    }
    if let Some(reason) = reason(group, config, room_bytes) {
        tracing::info!(reason, "a snapshot is due");
        request(group, Purpose::Save);
    }
}

fn reason(group: &RaftGroup, config: &Config, room_bytes: Option<u64>) -> Option<&'static str> {
    let stats = &group.snapshots.facts;
    let log_id = group.replication.owner().name();
    let loaded_log_id = group.snapshots.loaded_log_id;
    if stats.saves_count == 0 && loaded_log_id.is_some_and(|loaded| loaded != log_id) {
        return Some("the last snapshot predates the cluster, and a new member would reject it");
    }
    let log_bytes = log_written_bytes(group).saturating_sub(stats.log_bytes_saved);
    // A snapshot gains nothing unless it is smaller than the log and frees a segment.
    let snapshot_bytes = group.snapshots.last_size.map_or(0, |last| last.file_bytes);
    if log_bytes > snapshot_bytes.max(FIRST_SEGMENT_BYTES)
        && room_bytes.is_some_and(|room| log_bytes > room / ROOM_DIVISOR)
    {
        return Some("the log is filling the disk");
    }
    let changes = group
        .keyspace
        .changes_count
        .saturating_sub(stats.changes_saved);
    if changes == 0 {
        return None;
    }
    if group.raft().is_disk_full() {
        return Some("the disk is full, and a snapshot lets the log be purged");
    }
    let age_seconds = wall_ms() / 1000 - stats.last_save_seconds;
    let is_reached = |point: &SavePoint| changes >= point.changes && age_seconds > point.seconds;
    if config.save_points.iter().any(is_reached) {
        return Some("a `save` point is reached");
    }
    if config.snapshot_log_bytes > 0 && log_bytes >= config.snapshot_log_bytes {
        return Some("the log has reached holdfast-snapshot-log-bytes");
    }
    let age_max = config.snapshot_log_seconds;
    (age_max > 0 && age_seconds >= age_max)
        .then_some("the log has reached holdfast-snapshot-log-seconds")
}
