//! The progress of startup or of a reload, in which a snapshot is loaded and the log after it is
//! replayed. `node::tasks::load` and `node::tasks::reload` do the work.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_engine::keyspace::Replacement;
use holdfast_raft::Event;
use tracing::info;

use crate::platform::clock::{self, wall_ms};
use crate::raft_group::RaftGroup;
use crate::raft_group::replication::rebuild::Rebuild;
use crate::raft_group::snapshots::capture;
use crate::storage::snapshot::InstallError;
use crate::storage::snapshot::files::Generation;
use crate::storage::snapshot::position::LogPosition;
use crate::storage::snapshot::reader::LoadProgress;

/// How often the progress is logged.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// The state of the current or the last load.
#[derive(Debug)]
pub(crate) struct Loading {
    /// The progress of the thread that reads the snapshot.
    pub(crate) progress: Arc<LoadProgress>,
    /// When the load started, as Unix time in seconds.
    pub(crate) start_seconds: i64,
    /// When the current stage started: the snapshot, or the replay.
    started: Instant,
    reported: Instant,
    /// The first entry to replay.
    first_index: u64,
    /// Why the snapshot could not be read.
    pub(crate) failure: Option<InstallError>,
}

/// How much of a stage is done, in bytes or in entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fraction {
    /// The part that is done.
    pub(crate) done: u64,
    /// The whole.
    pub(crate) total: u64,
}

impl Fraction {
    /// The part that is done, in percent.
    pub(crate) fn percent(self) -> f64 {
        self.done as f64 / self.total.max(1) as f64 * 100.0
    }

    pub(crate) const fn is_complete(self) -> bool {
        self.done >= self.total
    }

    /// The seconds that the rest takes at the rate so far.
    fn remaining_seconds(self, elapsed: Duration) -> u64 {
        let left = self.total.saturating_sub(self.done);
        let seconds = elapsed.as_secs_f64() * left as f64 / self.done.max(1) as f64;
        seconds.min(1e9) as u64
    }
}

impl Default for Loading {
    fn default() -> Self {
        Self {
            progress: Arc::default(),
            start_seconds: wall_ms() / 1000,
            started: clock::now(),
            reported: clock::now(),
            first_index: 0,
            failure: None,
        }
    }
}

impl Loading {
    /// The bytes of the snapshot that have been read; 0 of 0 without a snapshot.
    pub(crate) fn snapshot_read(&self) -> Fraction {
        Fraction {
            done: self.progress.read_bytes.load(Ordering::Relaxed),
            total: self.progress.total_bytes.load(Ordering::Relaxed),
        }
    }

    fn keys_count(&self) -> u64 {
        self.progress.keys_count.load(Ordering::Relaxed)
    }
}

/// The log entries that have been replayed.
pub(crate) fn log_replayed(group: &RaftGroup) -> Fraction {
    if let Some(reload) = group.replication.reload() {
        let [done, total] = reload.replayed();
        return Fraction { done, total };
    }
    let first = group.loading.first_index;
    let count = |index: Option<u64>| index.map_or(0, |index| index + 1).saturating_sub(first);
    Fraction {
        done: count(group.replication.applied_index()),
        total: count(group.raft().status().last_log_index),
    }
}

/// The estimated seconds until the current stage ends.
pub(crate) fn eta_seconds(group: &RaftGroup) -> u64 {
    let snapshot = group.loading.snapshot_read();
    let stage = if snapshot.is_complete() {
        log_replayed(group)
    } else {
        snapshot
    };
    stage.remaining_seconds(clock::elapsed(group.loading.started))
}

/// Whether a cluster member has loaded its snapshot and cannot replay, because no leader has told
/// it the commit index.
pub(crate) fn awaits_quorum(group: &RaftGroup, config: &Config) -> bool {
    !config.cluster.is_empty()
        && group.loading.snapshot_read().is_complete()
        && group.has_lacked_leader_for(config.forwarding.leader_wait)
}

/// Logs the progress at intervals. Called by the cron task.
pub(crate) fn report(group: &mut RaftGroup, config: &Config) {
    if !group.is_loading() || clock::elapsed(group.loading.reported) < REPORT_INTERVAL {
        return;
    }
    group.loading.reported = clock::now();
    let elapsed = clock::elapsed(group.loading.started);
    let per_second = |count: u64| (count as f64 / elapsed.as_secs_f64()) as u64;
    let snapshot = group.loading.snapshot_read();
    if snapshot.is_complete() {
        let replay = log_replayed(group);
        // Only a leader can say what to replay. `node::cluster::probes` reports a missing quorum.
        let is_waiting = replay.done == 0
            || group.raft().status().committed_index <= group.replication.applied_index();
        if is_waiting && !config.cluster.is_empty() {
            return;
        }
        info!(
            percent = replay.percent() as u64,
            entries = replay.done,
            entries_per_second = per_second(replay.done),
            remaining_seconds = replay.remaining_seconds(elapsed),
            "replaying the log"
        );
    } else {
        let keys = group.loading.keys_count();
        info!(
            percent = snapshot.percent() as u64,
            keys,
            keys_per_second = per_second(keys),
            remaining_seconds = snapshot.remaining_seconds(elapsed),
            "loading the snapshot"
        );
    }
}

/// Whether this node has more to load before it could lead.
pub(crate) fn is_incomplete(group: &RaftGroup) -> bool {
    group.is_reloading() || !group.replication.has_replayed_log()
}

/// Like [`is_incomplete`], but not while the node only waits to learn which entries are committed.
pub(crate) fn is_underway(group: &RaftGroup) -> bool {
    is_incomplete(group)
        && !group.is_leading()
        && (group.is_reloading()
            || !group.loading.snapshot_read().is_complete()
            || group.raft().status().committed_index > group.replication.applied_index())
}

/// Begins a reload from the leader's snapshot.
pub(crate) fn begin_install(
    group: &mut RaftGroup,
    position: &LogPosition,
    generation: Generation,
    file_bytes: u64,
) {
    capture::abort_if_uncommitted(group);
    group
        .replication
        .begin_install(&mut group.keyspace, position);
    group
        .snapshots
        .loaded(generation, file_bytes, position.log_id);
}

/// The work of the reload in progress. INFO and the server log show its progress.
pub(crate) fn begin_rebuild(group: &mut RaftGroup) -> Option<Rebuild> {
    let loading = Loading::default();
    let progress = Arc::clone(&loading.progress);
    let rebuild = group.replication.begin_rebuild(&group.keyspace, progress)?;
    group.loading = loading;
    Some(rebuild)
}

/// Ends the reload. Returns the event that has waited for the data.
pub(crate) fn finish_rebuild(group: &mut RaftGroup, rebuild: Rebuild) -> Option<Event> {
    info!(took = ?clock::elapsed(group.loading.started), "data reloaded");
    group
        .replication
        .finish_rebuild(&mut group.keyspace, rebuild)
}

/// Replaces the keyspace with a snapshot's data. The log is replayed from `position` on.
pub(crate) fn install(
    group: &mut RaftGroup,
    data: Replacement,
    position: &LogPosition,
    generation: Generation,
) {
    group.keyspace.install(data);
    group.replication.resume_from(position);
    group.keyspace.set_now_ms(position.log_time_ms);
    let file_bytes = group.loading.snapshot_read().total;
    group
        .snapshots
        .loaded(generation, file_bytes, position.log_id);
    let loading = &mut group.loading;
    info!(keys = loading.keys_count(), took = ?clock::elapsed(loading.started), "snapshot loaded");
    loading.started = clock::now();
    loading.first_index = position.position.index + 1;
}
