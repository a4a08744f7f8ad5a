//! The start: the newest snapshot is read on a thread of its own, then the log behind it is replayed,
//! while clients are told LOADING (or what INFO says of it).
//!
//! What always holds: nothing is served before both are done; a snapshot that cannot be read ends
//! this attempt to start, and never leaves the node with a part of its data (P4).

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use holdfast_engine::keyspace::Replacement;
use holdfast_raft::InstallTicket;
use tokio::sync::oneshot;
use tracing::{error, info};

use crate::node::core::{Core, Shared};
use crate::shard::replication::Phase;
use crate::storage::snapshot::InstallError;
use crate::storage::snapshot::files::{self, Generation};
use crate::storage::snapshot::position::Place;
use crate::storage::snapshot::reader::{self, LoadProgress, Occasion};

/// How often the log tells how far the start is.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// How far the start is.
#[derive(Debug)]
pub struct Loading {
    /// The snapshot that is being read, or was.
    pub progress: Arc<LoadProgress>,
    /// When the start began, in seconds since 1970.
    pub start_seconds: i64,
    started: Instant,
    reported: Instant,
    /// The first entry that is replayed.
    first_index: u64,
    /// Why the snapshot could not be read.
    pub failure: Option<InstallError>,
}

/// The work of the start in numbers, whatever they count.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Share {
    /// What is done.
    pub done: u64,
    /// What there is to do in all.
    pub total: u64,
}

impl Share {
    /// The seconds that the rest will take, if it goes on as it went.
    fn remaining_seconds(self, elapsed: Duration) -> u64 {
        let left = self.total.saturating_sub(self.done);
        let seconds = elapsed.as_secs_f64() * left as f64 / self.done.max(1) as f64;
        seconds.min(1e9) as u64
    }

    /// How much is done, of a hundred.
    pub fn percent(self) -> f64 {
        self.done as f64 / self.total.max(1) as f64 * 100.0
    }
}

impl Default for Loading {
    fn default() -> Self {
        Self {
            progress: Arc::default(),
            start_seconds: crate::shard::clock::wall_ms() / 1000,
            started: Instant::now(),
            reported: Instant::now(),
            first_index: 0,
            failure: None,
        }
    }
}

impl Core {
    /// Bytes of the snapshot that were read, and its size; 0 of 0 without one.
    pub fn snapshot_share(&self) -> Share {
        Share {
            done: self.loading.progress.read_bytes.load(Ordering::Relaxed),
            total: self.loading.progress.total_bytes.load(Ordering::Relaxed),
        }
    }

    /// Entries of the log that were replayed, and how many there are.
    pub fn replay_share(&self) -> Share {
        let first = self.loading.first_index;
        let end = |index: Option<u64>| index.map_or(0, |index| index + 1).saturating_sub(first);
        Share {
            done: end(self.replication.applied_index()),
            total: end(self.replication.raft().status().last_log_index),
        }
    }

    /// For how many seconds the part of the start that is under way will go on.
    pub fn loading_eta_seconds(&self) -> u64 {
        let snapshot = self.snapshot_share();
        let share = if snapshot.done < snapshot.total {
            snapshot
        } else {
            self.replay_share()
        };
        share.remaining_seconds(self.loading.started.elapsed())
    }

    /// Whether nothing is loaded any more, and only a leader can say what of the log counts, who is not there.
    pub(crate) fn lacks_majority(&self) -> bool {
        let snapshot = self.snapshot_share();
        !self.config.cluster.is_empty()
            && snapshot.done >= snapshot.total
            && self.replication.leaderless_for() >= crate::node::forward::GRACE
    }

    /// Tells the log how far the replay is. Called some times a second.
    pub(crate) fn report_loading(&mut self) {
        let is_due = self.loading.reported.elapsed() >= REPORT_INTERVAL;
        if self.replication.phase() != Phase::Loading || !is_due {
            return;
        }
        self.loading.reported = Instant::now();
        if self.lacks_majority() {
            info!("waiting for a majority of the nodes, which says what of the log counts");
            return;
        }
        let elapsed = self.loading.started.elapsed();
        let snapshot = self.snapshot_share();
        if snapshot.done < snapshot.total {
            let keys = self.loading.progress.keys_count.load(Ordering::Relaxed);
            info!(
                percent = snapshot.percent() as u64,
                keys,
                keys_per_second = (keys as f64 / elapsed.as_secs_f64()) as u64,
                remaining_seconds = snapshot.remaining_seconds(elapsed),
                "loading the snapshot"
            );
        } else {
            let replay = self.replay_share();
            info!(
                percent = replay.percent() as u64,
                entries = replay.done,
                entries_per_second = (replay.done as f64 / elapsed.as_secs_f64()) as u64,
                remaining_seconds = replay.remaining_seconds(elapsed),
                "replaying the log"
            );
        }
    }
}

/// Reads a snapshot on a thread of its own.
async fn read(
    shared: &Shared,
    path: PathBuf,
    occasion: Occasion,
) -> Result<(Replacement, Place), InstallError> {
    let (sender, receiver) = oneshot::channel();
    {
        let core = shared.borrow();
        let (encodings, empty) = (core.keyspace.encodings, core.keyspace.replacement());
        let owner = core.replication.owner();
        let progress = Arc::clone(&core.loading.progress);
        info!(path = %path.display(), "loading the snapshot");
        let spawned = std::thread::Builder::new()
            .name("loader".to_owned())
            .spawn(move || {
                let loaded = reader::load(&path, occasion, &encodings, owner, &progress, empty);
                // The start may have been given up meanwhile.
                drop(sender.send(loaded));
            });
        // Without its thread there is no answer, which is a failure below.
        drop(spawned);
    }
    receiver.await.unwrap_or_else(|_| {
        let gone = std::io::Error::other("the thread that reads it could not run");
        Err(InstallError::Io(gone))
    })
}

impl Core {
    /// The keyspace is what a snapshot holds.
    fn take_loaded(&mut self, replacement: Replacement, place: &Place, generation: Generation) {
        self.keyspace.install(replacement);
        self.sync_users();
        self.replication.start_from(place);
        self.keyspace.set_now_ms(place.log_time_ms);
        self.snapshots.loaded(generation, place.log_id);
        let now = Instant::now();
        info!(
            keys = self.loading.progress.keys_count.load(Ordering::Relaxed),
            took = ?now.duration_since(self.loading.started),
            "snapshot loaded"
        );
        self.loading.started = now;
        self.loading.first_index = place.position.index + 1;
    }
}

/// Reads a snapshot and puts it into the keyspace. Says whether the start may go on.
pub(crate) async fn load(shared: &Shared, generation: Generation) -> bool {
    let loaded = read(shared, generation.path.clone(), Occasion::Start).await;
    let mut core = shared.borrow_mut();
    match loaded {
        Ok((replacement, place)) => {
            core.take_loaded(replacement, &place, generation);
            true
        }
        Err(error) => {
            core.loading.failure = Some(error);
            core.request_shutdown(1, "the snapshot cannot be read");
            false
        }
    }
}

/// Takes the state of a snapshot that the leader sent, in place of all that is here: the log does not reach this node.
pub(crate) async fn install(shared: &Shared, index: u64, path: PathBuf, ticket: InstallTicket) {
    {
        let mut core = shared.borrow_mut();
        core.replication.begin_install();
        core.loading = Loading::default();
        // Both states at once might not fit into memory; the old one is on disk.
        core.keyspace.reset();
        core.settle_effects();
    }
    let loaded = read(shared, path.clone(), Occasion::Transfer).await;
    let mut core = shared.borrow_mut();
    let placed = loaded.and_then(|(replacement, place)| {
        if place.position.index != index {
            return Err(InstallError::Field("hf-position"));
        }
        let generation = files::adopt(&core.config.dir, &path, index)?;
        Ok((replacement, place, generation))
    });
    match placed {
        Ok((replacement, place, generation)) => {
            core.take_loaded(replacement, &place, generation);
            core.replication.end_install();
            ticket.done(Ok(()));
        }
        Err(error) => {
            let reason = format!("the snapshot that the leader sent cannot be used: {error}");
            error!("{reason}");
            core.request_shutdown(1, "the snapshot that the leader sent cannot be used");
            ticket.done(Err(reason));
        }
    }
}

/// Why the last attempt to load failed, if it did.
pub(crate) fn take_failure(shared: &Rc<std::cell::RefCell<Core>>) -> Option<InstallError> {
    shared.borrow_mut().loading.failure.take()
}
