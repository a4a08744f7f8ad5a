//! The life cycle of a snapshot: requested, started at a batch boundary, and published or failed.
//! `node::tasks::snapshot` drives it, and `storage::snapshot` writes the file.
//!
//! - `capture` copies the keyspace to the writer thread, in steps between commands.
//! - `triggers` and `schedule` decide when to take a snapshot that no client has asked for.
//! - `cancel` ends one early, for BGSAVE CANCEL.
//! - `disk_space` keeps enough of the disk free for the next one.
//!
//! The log is purged only up to a snapshot that has been written, synced and read back.

pub(crate) mod cancel;
pub(crate) mod capture;
pub(crate) mod disk_space;
mod schedule;
#[cfg(feature = "simulation")]
mod simulated;
pub(crate) mod triggers;

use std::collections::VecDeque;
use std::path::Path;
use std::rc::Rc;
use std::time::{Duration, Instant};

use holdfast_config::Config;
use holdfast_wal::Lsn;
use holdfast_wal::mutants::{Mutant, has};
use tokio::sync::Notify;
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{error, info, warn};

use crate::client::session::SessionId;
use crate::platform::anchor::Anchor;
use crate::platform::clock::{self, wall_ms};
use crate::platform::mailbox::Mailbox;
use crate::platform::thread;
use crate::raft_group::RaftGroup;
use crate::storage::history::{self, History};
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot_writer::{Published, SaveError};
use cancel::Cancellation;
use capture::Capture;
use disk_space::SizeSample;

/// Why a client asked for a snapshot. Redis has two operations, and INFO reports each separately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// SAVE or BGSAVE.
    Save,
    /// BGREWRITEAOF.
    Rewrite,
}

/// What happens when a snapshot has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AfterSave {
    /// This session gets its reply.
    Answer(SessionId),
    /// The process exits if the snapshot succeeded. A session asked for that, or a signal did.
    Shutdown(Option<SessionId>),
}

/// The snapshot statistics that INFO and LASTSAVE report.
#[derive(Clone, Debug)]
pub(crate) struct SaveStats {
    /// The Unix time in seconds of the last success; before the first, of the process start.
    pub(crate) last_save_seconds: i64,
    /// Whether the last snapshot succeeded.
    pub(crate) last_succeeded: bool,
    /// Why the last snapshot failed.
    pub(crate) last_error: Option<String>,
    /// How long the last snapshot took.
    pub(crate) last_duration: Option<Duration>,
    /// When the last snapshot was requested.
    last_begun: Instant,
    /// When the snapshot in progress was requested.
    pub(crate) since: Option<Instant>,
    /// The purpose of the snapshot in progress, or else of the last one.
    purpose: Purpose,
    /// The purpose of a snapshot that was requested while another was in progress.
    pub(crate) scheduled: Option<Purpose>,
    /// Snapshots that have ended, successfully or not.
    pub(crate) ended_count: u64,
    /// Snapshots that have succeeded.
    pub(crate) saves_count: u64,
    /// Failures since the last success.
    pub(crate) failed_in_a_row_count: u64,
    /// `Keyspace::changes_count` at the start of the last successful snapshot.
    pub(crate) changes_saved: u64,
    /// A shutdown has waited for a snapshot, which has succeeded.
    pub(crate) precedes_shutdown: bool,
    /// The bytes written to the log up to the same moment.
    pub(crate) log_bytes_saved: u64,
    /// The last snapshot that was published.
    pub(crate) last_published: Option<Published>,
    /// The CPU time of the longest capture step on the command thread.
    pub(crate) longest_step: Duration,
}

/// The snapshots that are kept, and the one in progress.
#[derive(Debug)]
pub(crate) struct Snapshots {
    /// Their statistics.
    pub(crate) facts: SaveStats,
    /// A snapshot starts at the next batch boundary.
    is_requested: bool,
    capture: Option<Capture>,
    cancellation: Cancellation,
    /// The backup of all shards that the requested snapshot is for.
    backup: Option<Vec<u8>>,
    /// What to do once `ended_count` has reached each number.
    waiting: Vec<(u64, AfterSave)>,
    /// The snapshots that this process has verified or loaded, oldest first.
    generations: VecDeque<Generation>,
    /// Those that have been found damaged since the last one was published.
    damaged: Vec<u64>,
    /// The log that the last loaded snapshot belongs to.
    loaded_log_id: Option<[u8; 16]>,
    /// The size of the newest snapshot.
    last_size: Option<SizeSample>,
    /// Where the log on disk began when the process started.
    log_start: Lsn,
    /// The simulation has none.
    history: Option<History>,
    /// The data directory, which a thread checks before it writes there.
    anchor: Option<Anchor>,
    started: Rc<Notify>,
    results: Mailbox<Result<Published, SaveError>>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self {
            facts: SaveStats {
                last_save_seconds: wall_ms() / 1000,
                last_succeeded: true,
                last_error: None,
                last_duration: None,
                last_begun: clock::now(),
                since: None,
                purpose: Purpose::Save,
                scheduled: None,
                ended_count: 0,
                saves_count: 0,
                failed_in_a_row_count: 0,
                changes_saved: 0,
                precedes_shutdown: false,
                log_bytes_saved: 0,
                last_published: None,
                longest_step: Duration::ZERO,
            },
            is_requested: false,
            capture: None,
            cancellation: Cancellation::default(),
            backup: None,
            waiting: Vec::new(),
            generations: VecDeque::new(),
            damaged: Vec::new(),
            loaded_log_id: None,
            last_size: None,
            log_start: Lsn(0),
            history: None,
            anchor: None,
            started: Rc::default(),
            results: Mailbox::default(),
        }
    }
}

impl Snapshots {
    /// Whether a snapshot is requested or in progress.
    pub(crate) const fn is_busy(&self) -> bool {
        self.facts.since.is_some()
    }

    /// The purpose of the snapshot that is requested or in progress.
    pub(crate) fn underway_for(&self) -> Option<Purpose> {
        self.facts.since.map(|_| self.facts.purpose)
    }

    /// The keys that the snapshot in progress has written, and its total of keys.
    pub(crate) fn progress(&self) -> (u64, u64) {
        self.capture.as_ref().map_or((0, 0), Capture::keys_progress)
    }

    /// The snapshots that have neither succeeded nor been cancelled.
    pub(crate) const fn failures_count(&self) -> u64 {
        self.facts.ended_count - self.facts.saves_count - self.cancellation.count
    }

    /// Whether a snapshot waits for a batch boundary.
    pub(crate) const fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Names the backup of all shards that the next snapshot to start is for.
    pub(crate) fn set_backup(&mut self, cut: Option<Vec<u8>>) {
        self.backup = cut;
    }

    /// Notified when a capture has started.
    pub(crate) fn started(&self) -> Rc<Notify> {
        Rc::clone(&self.started)
    }

    /// The results of the writer threads, for the task that calls [`finish`].
    pub(crate) const fn take_results(&mut self) -> UnboundedReceiver<Result<Published, SaveError>> {
        self.results.take_receiver()
    }

    pub(crate) const fn set_log_start(&mut self, start: Lsn) {
        self.log_start = start;
    }

    /// The history, which keeps some snapshots as its bases.
    pub(crate) const fn history(&self) -> Option<&History> {
        self.history.as_ref()
    }

    pub(crate) fn history_status(&self) -> history::Status {
        self.history().map(History::status).unwrap_or_default()
    }

    pub(crate) fn set_anchor(&mut self, anchor: Anchor) {
        self.anchor = Some(anchor);
    }

    pub(crate) fn set_history(&mut self, history: History) {
        self.history = Some(history);
    }

    /// The index of the newest snapshot.
    pub(crate) fn newest_index(&self) -> Option<u64> {
        self.generations.back().map(|newest| newest.index)
    }

    /// Records that a snapshot is damaged, so that it does not displace an intact one.
    pub(crate) fn note_damage(&mut self, index: u64) {
        self.damaged.push(index);
    }

    /// Whether the snapshot that ends at `index` is kept, and not known to be damaged.
    pub(crate) fn has_intact(&self, index: u64) -> bool {
        self.generations.iter().any(|it| it.index == index) && !self.damaged.contains(&index)
    }

    /// Whether the process exits once a snapshot has succeeded.
    pub(crate) fn delays_shutdown(&self) -> bool {
        let mut waiting = self.waiting.iter();
        waiting.any(|(_, after)| matches!(after, AfterSave::Shutdown(_)))
    }

    /// Cancels the shutdowns that wait for a snapshot. Returns the sessions that asked for them.
    pub(crate) fn cancel_shutdowns(&mut self) -> Vec<SessionId> {
        let mut requesters = Vec::new();
        self.waiting.retain(|(_, after)| match after {
            AfterSave::Answer(_) => true,
            AfterSave::Shutdown(requester) => {
                requesters.extend(*requester);
                false
            }
        });
        requesters
    }

    /// Records a snapshot that was loaded, as one of the generations that are kept.
    pub(crate) fn loaded(&mut self, generation: Generation, file_bytes: u64, log_id: [u8; 16]) {
        self.loaded_log_id = Some(log_id);
        let data = None;
        self.last_size = Some(SizeSample { file_bytes, data });
        self.generations.push_back(generation);
    }

    /// Records a verified snapshot. Returns the last log entry that can be purged, given that the
    /// log must continue from each of the `kept` newest snapshots.
    fn published(&mut self, generation: Generation, kept: usize) -> Option<u64> {
        let newest = self.generations.back();
        if newest.is_some_and(|newest| newest.index > generation.index) {
            // The leader sent a newer snapshot meanwhile, and the log continues from that one.
            return None;
        }
        // If nothing was logged since the previous snapshot, this one has replaced its file.
        let damaged = std::mem::take(&mut self.damaged);
        self.generations
            .retain(|known| known.index < generation.index && !damaged.contains(&known.index));
        self.generations.push_back(generation);
        while self.generations.len() > kept.max(1) {
            self.generations.pop_front();
        }
        let is_full = self.generations.len() >= kept.max(1);
        self.generations
            .front()
            .filter(|_| is_full)
            .map(|oldest| oldest.index)
    }
}

/// Requests a snapshot of the current data. One in progress may be older, so another follows it.
/// Returns the value of `ended_count` once the requested snapshot has ended.
pub(crate) fn request(group: &mut RaftGroup, purpose: Purpose) -> u64 {
    let snapshots = &mut group.snapshots;
    let ended_count = snapshots.facts.ended_count;
    if snapshots.is_busy() {
        snapshots.facts.scheduled = Some(purpose);
        // Replicas and backups take the next snapshot that starts, which may be the current one.
        snapshots.cancellation.allows_current &= !snapshots.is_requested;
        snapshots.cancellation.allows_scheduled = false;
        return ended_count + 2;
    }
    snapshots.cancellation.allows_current = false;
    snapshots.is_requested = true;
    snapshots.facts.purpose = purpose;
    snapshots.facts.since = Some(clock::now());
    snapshots.facts.last_begun = clock::now();
    group.group_commit.schedule();
    ended_count + 1
}

/// Requests a snapshot of the current data, and an action for when it has ended.
pub(crate) fn request_then(group: &mut RaftGroup, after: AfterSave) {
    let ended_count = request(group, Purpose::Save);
    group.snapshots.waiting.push((ended_count, after));
}

/// Requests the snapshot that was scheduled while the last one was in progress.
pub(crate) fn request_scheduled(group: &mut RaftGroup) {
    if let Some(purpose) = group.snapshots.facts.scheduled.take() {
        request(group, purpose);
        let cancellation = &mut group.snapshots.cancellation;
        cancellation.allows_current = std::mem::take(&mut cancellation.allows_scheduled);
    }
}

/// Records the result of the snapshot in progress, and purges the log if it succeeded. Returns the
/// actions that waited for it.
pub(crate) fn finish(
    group: &mut RaftGroup,
    config: &Config,
    result: Result<Published, SaveError>,
) -> Vec<AfterSave> {
    capture::abort(group);
    let capture = group.snapshots.capture.take();
    let is_cancelled = std::mem::take(&mut group.snapshots.cancellation.is_pending)
        && matches!(result, Err(SaveError::GivenUp));
    let stats = &mut group.snapshots.facts;
    stats.last_duration = stats.since.take().map(clock::elapsed);
    if !is_cancelled {
        stats.last_succeeded = result.is_ok();
    }
    stats.ended_count += 1;
    let ended_count = stats.ended_count;
    match result {
        Ok(published) => on_published(group, config, published, capture),
        Err(_) if is_cancelled => group.snapshots.cancellation.count += 1,
        Err(error @ SaveError::GivenUp) => on_abort(group, &error),
        Err(error) => on_failure(group, &config.dir, &error),
    }
    let waiting = &mut group.snapshots.waiting;
    let due = waiting.extract_if(.., |(ends_at, _)| *ends_at <= ended_count);
    due.map(|(_, after)| after).collect()
}

fn on_published(
    group: &mut RaftGroup,
    config: &Config,
    published: Published,
    capture: Option<Capture>,
) {
    let snapshots = &mut group.snapshots;
    let replaces_damaged = !snapshots.damaged.is_empty();
    let purge_through =
        snapshots.published(published.generation.clone(), config.snapshot_generations);
    info!(
        path = %published.generation.path.display(),
        keys = published.keys_count,
        bytes = published.bytes,
        wrote_in = ?published.wrote_in,
        verified_in = ?published.verified_in,
        purge_through,
        "snapshot saved and verified"
    );
    let stats = &mut snapshots.facts;
    warn_of_new_losses(stats.last_published.as_ref(), &published);
    stats.last_error = None;
    stats.failed_in_a_row_count = 0;
    stats.last_save_seconds = wall_ms() / 1000;
    stats.saves_count += 1;
    if let Some(start) = capture.map(|capture| capture.start) {
        stats.changes_saved = start.changes_count;
        stats.log_bytes_saved = start.log_bytes;
        snapshots.last_size = Some(SizeSample {
            file_bytes: published.bytes,
            data: Some(start.data),
        });
    }
    let index = published.generation.index;
    stats.last_published = Some(published);
    if replaces_damaged && purge_through.is_none() {
        // A snapshot from before the start is no generation, but may be the only fallback now.
        group.raft().snapshot_taken(index, None);
    } else {
        purge(group, &config.dir, index, purge_through);
    }
}

fn warn_of_new_losses(previous: Option<&Published>, published: &Published) {
    if previous.is_some_and(|previous| previous.losses == published.losses) {
        return;
    }
    for loss in published.losses.iter() {
        warn!(
            what = loss.name,
            count = loss.count,
            keys = %loss.named(),
            "the snapshot holds data that stock Redis 7.0 lacks: it rejects JSON documents, Bloom filters and time series, and drops the TTLs of fields and members, BLESS flags and the idempotent ids of streams"
        );
    }
}

/// A leader change says nothing about the disk, so it is no failure. Whoever has asked for the
/// snapshot still learns that there is none.
fn on_abort(group: &mut RaftGroup, error: &SaveError) {
    group.snapshots.facts.last_error = Some(error.to_string());
    group.snapshots.cancellation.count += 1;
    info!("the snapshot was abandoned for a leader change or a shutdown; no data is lost");
}

fn on_failure(group: &mut RaftGroup, dir: &Path, error: &SaveError) {
    let stats = &mut group.snapshots.facts;
    stats.last_error = Some(error.to_string());
    stats.failed_in_a_row_count += 1;
    error!(%error, "ALARM: the snapshot failed; the log is not purged");
    if error.is_disk_full() {
        group.raft().snapshot_lacked_space();
        disk_space::keep_newest_only(group, dir);
    }
}

/// Tells Raft about the snapshot that ends at `index`, lets it purge the log up to
/// `purge_through`, and deletes the snapshots that are no longer kept, with the volumes that only they named.
fn purge(group: &RaftGroup, dir: &Path, index: u64, mut purge_through: Option<u64>) {
    let oldest = group
        .snapshots
        .generations
        .front()
        .map(|oldest| oldest.index);
    assert!(
        purge_through <= oldest,
        "purging the log through {purge_through:?} would cut it off from the snapshot at {oldest:?}"
    );
    if has(Mutant::FallbackPurged) {
        purge_through = purge_through.and(Some(index));
    }
    group.raft().snapshot_taken(index, purge_through);
    let Some(oldest) = oldest else {
        return;
    };
    let (dir, volumes) = (dir.to_owned(), group.volumes().clone());
    let (history, anchor) = (
        group.snapshots.history.clone(),
        group.snapshots.anchor.clone(),
    );
    // Deleting a large file is slow, and commands must not wait for the disk.
    let spawned = thread::spawn("old-snapshots", move || {
        // The history may need one of them as a base.
        history.iter().for_each(History::update);
        anchor.iter().for_each(Anchor::stop_if_replaced);
        if let Err(error) = files::remove_before(&dir, oldest) {
            error!(%error, "cannot delete old snapshots");
        }
        if let Err(error) = volumes.collect() {
            error!(%error, "cannot delete unused volumes");
        }
        history.iter().for_each(History::update);
    });
    if let Err(error) = spawned {
        error!(%error, "cannot start the thread that deletes old snapshots; they stay until the next snapshot");
    }
}

/// Purges the log through the newest snapshot, even what followers still need. The caller deletes
/// the older snapshots. Must not be called during a reload, when the newest may not be applied yet.
pub(crate) fn purge_through_newest(group: &mut RaftGroup) {
    let generations = &mut group.snapshots.generations;
    generations.drain(..generations.len().saturating_sub(1));
    if let Some(index) = group.snapshots.newest_index() {
        group.raft().purge_despite_laggards(index);
    }
}

/// The bytes that the log held when the process started, plus those appended since. Each group
/// commit counts with its padding, as it does on disk and for a restart.
pub(crate) fn log_written_bytes(group: &RaftGroup) -> u64 {
    let end = group.raft().wal().stats().durable_through;
    end.0.saturating_sub(group.snapshots.log_start.0)
}

#[cfg(test)]
mod rollback_tests;

#[cfg(test)]
mod tests {
    use super::*;

    fn generation(index: u64) -> Generation {
        Generation {
            index,
            path: std::path::PathBuf::new(),
        }
    }

    #[test]
    fn the_log_reaches_back_to_the_older_of_two_snapshots() {
        let mut snapshots = Snapshots::default();
        assert_eq!(snapshots.published(generation(10), 2), None);
        assert_eq!(snapshots.published(generation(20), 2), Some(10));
        assert_eq!(snapshots.published(generation(20), 2), Some(10));
        assert_eq!(snapshots.published(generation(35), 2), Some(20));
        assert_eq!(snapshots.published(generation(40), 1), Some(40));
        let mut restarted = Snapshots::default();
        restarted.loaded(generation(40), 0, [1; 16]);
        assert_eq!(restarted.published(generation(50), 2), Some(40));
    }

    #[test]
    fn a_snapshot_older_than_one_from_the_leader_purges_nothing() {
        let mut snapshots = Snapshots::default();
        snapshots.published(generation(10), 2);
        snapshots.loaded(generation(60), 0, [1; 16]);
        assert_eq!(snapshots.published(generation(50), 2), None);
        assert_eq!(snapshots.published(generation(70), 2), Some(60));
    }
}
