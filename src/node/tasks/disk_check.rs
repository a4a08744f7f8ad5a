//! Looks for damage on this node's disk while it serves.
//!
//! | When | What is read |
//! |---|---|
//! | Once the snapshot has loaded | The log segments that startup has skipped |
//! | Every minute, and before a stop | The names of the files, and the identity file |
//! | Every `holdfast-disk-check-seconds` | The same, the snapshots, the log, the history and the volumes |
//! | After a snapshot transfer was rejected | The newest snapshot without a rate limit, and then all of that |
//!
//! The keyspace is in memory, so `repair` can replace whatever the next start would need. Volumes are not, and
//! `ledger::volumes::repair` fetches them.

pub(crate) mod names;
mod repair;

use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use holdfast_wal::{Wal, WalError};
use tokio::sync::Notify;
use tracing::{error, info, warn};

use crate::node::core::Shared;
use crate::platform::{allocator, clock, simulation, thread};
use crate::storage::history::Part;
use crate::storage::reread::Rereader;
use crate::storage::snapshot::{files, lower_priority};
pub(crate) use repair::report;

/// How long the disk is left to the clients and followers that return after a restart.
const START_DELAY: Duration = Duration::from_secs(2);
/// The pause after each megabyte of skipped segments, in which the log's syncs have the disk to themselves.
const STEP_PAUSE: Duration = Duration::from_millis(10);
/// How often the options are read.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checks of the names. Until then, writes to a deleted segment would not survive a crash.
const NAMES_INTERVAL: Duration = Duration::from_secs(60);
/// The first and the longest pause between two checks of the same rejected snapshot. It doubles each time.
const RECHECK_PAUSE_MIN: Duration = Duration::from_secs(60);
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The first check comes after this fraction of the period, so that a node that restarts daily has one too.
const FIRST_DIVISOR: u32 = 24;

/// Runs until the process exits.
pub(crate) async fn run(shared: Shared) {
    let has_loaded = || {
        shared
            .borrow()
            .group
            .replication()
            .applied_index()
            .is_some()
    };
    if !simulation::is_running() {
        names::note_directory(&shared).await;
    }
    loop {
        tokio::time::sleep(START_DELAY).await;
        if has_loaded() {
            break;
        }
    }
    let wal = shared.borrow().group.raft().wal().clone();
    match thread::run("log-check", move || {
        allocator::exempt(|| check_skipped(&wal))
    })
    .await
    {
        Ok(Ok(())) => {}
        Ok(Err(damage)) => repair::skipped_log(&shared, &damage).await,
        Err(error) => error!(%error, "cannot check the log before the snapshot"),
    }
    // Its files do not change while a node runs.
    if simulation::is_running() {
        return;
    }
    let (rate, is_wanted) = (Arc::default(), Notify::new());
    tokio::join!(
        follow_rate_limit(&shared, &rate),
        check_periodically(&shared, &rate, &is_wanted),
        check_rejected(&shared, &is_wanted),
        check_names_periodically(&shared),
    );
}

async fn check_names_periodically(shared: &Shared) {
    loop {
        tokio::time::sleep(NAMES_INTERVAL).await;
        if !shared.borrow().config.disk_check_period.is_zero() {
            names::check(Rc::clone(shared)).await;
        }
    }
}

fn check_skipped(wal: &Wal) -> Result<(), WalError> {
    while wal.check_skipped()? {
        if !simulation::is_running() {
            std::thread::sleep(STEP_PAUSE);
        }
    }
    Ok(())
}

/// Lets CONFIG SET reach a check that is under way.
async fn follow_rate_limit(shared: &Shared, rate: &Arc<AtomicU64>) {
    loop {
        let limit = shared.borrow().config.disk_check_rate_bytes_max;
        rate.store(limit, Ordering::Relaxed);
        clock::tick(POLL_INTERVAL).await;
    }
}

async fn check_periodically(shared: &Shared, rate: &Arc<AtomicU64>, is_wanted: &Notify) {
    let (mut began, mut divisor) = (Instant::now(), FIRST_DIVISOR);
    loop {
        let wanted = tokio::time::timeout(POLL_INTERVAL, is_wanted.notified()).await;
        let period = shared.borrow().config.disk_check_period;
        if period.is_zero() || wanted.is_err() && began.elapsed() < period / divisor {
            continue;
        }
        (began, divisor) = (Instant::now(), 1);
        let damaged_before = shared.borrow().disk_checks.damaged_count;
        names::check(Rc::clone(shared)).await;
        check_snapshots(shared, rate).await;
        check_log(shared, rate).await;
        check_history(shared, rate).await;
        check_volumes(shared, rate).await;
        check_volumes_of_history(shared, rate).await;
        let mut core = shared.borrow_mut();
        let checks = &mut core.disk_checks;
        checks.ended_count += 1;
        checks.last_ended_ms = Some(clock::wall_ms());
        let damaged_files = checks.damaged_count - damaged_before;
        info!(damaged_files, took = ?began.elapsed(), "checked the snapshots, the log and the history");
    }
}

/// A follower waits for the newest snapshot, so that one does not queue behind a slow check. A transfer also fails if
/// the follower does, so an intact snapshot may be suspected again and again.
async fn check_rejected(shared: &Shared, is_wanted: &Notify) {
    let raft = shared.borrow().group.raft().clone();
    let newest = || shared.borrow().group.snapshots().newest_index();
    let damaged_count = || shared.borrow().disk_checks.damaged_count;
    let (mut checked, mut pause) = (None, RECHECK_PAUSE_MIN);
    loop {
        raft.snapshot_suspected().await;
        let Some(index) = newest() else {
            continue;
        };
        let damaged_before = damaged_count();
        names::check(Rc::clone(shared)).await;
        check_snapshot(shared, &Arc::default(), index).await;
        if checked.replace(index) != Some(index) {
            is_wanted.notify_one();
            pause = RECHECK_PAUSE_MIN;
        }
        let ended = Instant::now();
        tokio::time::sleep(POLL_INTERVAL).await;
        while damaged_count() == damaged_before
            && newest() == Some(index)
            && ended.elapsed() < pause
        {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        pause = RECHECK_PAUSE_MAX.min(pause * 2);
    }
}

async fn check_snapshots(shared: &Shared, rate: &Arc<AtomicU64>) {
    let dir = shared.borrow().config.dir.clone();
    let listed = read(rate, move |_| files::list(&dir).ok()).await;
    for generation in listed.into_iter().flatten() {
        check_snapshot(shared, rate, generation.index).await;
    }
}

async fn check_snapshot(shared: &Shared, rate: &Arc<AtomicU64>, index: u64) {
    let path = files::path_of(&shared.borrow().config.dir, index);
    if let Some(fault) = read(rate, move |rereader| rereader.snapshot(&path)).await {
        let lock = Rc::clone(&shared.borrow().disk_checks.repair);
        let _held = lock.lock().await;
        repair::snapshot(shared, index, &fault).await;
    }
}

async fn check_log(shared: &Shared, rate: &Arc<AtomicU64>) {
    let wal = shared.borrow().group.raft().wal().clone();
    if let Some(damage) = read(rate, move |rereader| rereader.log(&wal)).await {
        let lock = Rc::clone(&shared.borrow().disk_checks.repair);
        repair::log(shared, &damage, &mut *lock.lock().await).await;
    }
}

async fn check_history(shared: &Shared, rate: &Arc<AtomicU64>) {
    let history = shared.borrow().group.snapshots().history().cloned();
    let files: Option<Vec<(Part, PathBuf)>> = read(rate, move |_| Some(history?.files())).await;
    for (part, path) in files.into_iter().flatten() {
        let found = read(rate, move |rereader| {
            let fault = match part {
                Part::Segment(_) => rereader.archived_segment(&path),
                _ => rereader.snapshot(&path),
            };
            Some(format!("{} is damaged: {}", path.display(), fault?))
        });
        if let Some(damage) = found.await {
            repair::history(shared, part, &damage).await;
        }
    }
}

async fn check_volumes(shared: &Shared, rate: &Arc<AtomicU64>) {
    let names = shared.borrow().group.owed_volumes();
    for name in names {
        let store = shared.borrow().group.volumes().clone();
        let checking = read(rate, move |rereader| {
            let is_lost =
                store.measure(name).is_err() || rereader.volume(store.folder(), name).is_some();
            is_lost.then(|| store.suspect([name]))
        });
        checking.await;
    }
}

/// Those that are no links to the node's own: copies on another disk, and the volumes of a dropped ledger.
async fn check_volumes_of_history(shared: &Shared, rate: &Arc<AtomicU64>) {
    let Some(history) = shared.borrow().group.snapshots().history().cloned() else {
        return;
    };
    let listed = history.clone();
    let names = read(rate, move |_| Some(listed.separate_volumes())).await;
    for name in names.into_iter().flatten() {
        let history = history.clone();
        let found = read(rate, move |rereader| {
            let folder = history.volumes();
            let (path, fault) = (folder.path_of(name), rereader.volume(&folder, name));
            if fault.is_none() && path.exists() {
                return None;
            }
            let renewed = history.renew_volume(name);
            if let Err(error) = &renewed {
                // No alarm by itself: a base may name a volume that was on its way, and never arrived.
                warn!(path = %path.display(), %error, "cannot replace a volume of the history");
            }
            let outcome = renewed.map_or(
                "restore earlier states from another node or a backup",
                |()| "it was replaced",
            );
            Some(format!(
                "in the history, {} is damaged: {}; {outcome}; check the disk",
                path.display(),
                fault?
            ))
        });
        if let Some(text) = found.await {
            report(&mut shared.borrow_mut(), &text);
        }
    }
}

/// Runs `work` on a thread with a low priority.
async fn read<T: Send + 'static>(
    rate: &Arc<AtomicU64>,
    work: impl FnOnce(&mut Rereader) -> Option<T> + Send + 'static,
) -> Option<T> {
    let mut rereader = Rereader::new(Arc::clone(rate));
    let running = thread::run("disk-check", move || {
        lower_priority();
        work(&mut rereader)
    });
    let result = running.await;
    result.unwrap_or_else(|error| {
        error!(%error, "cannot start the thread that checks the disk");
        None
    })
}

/// The results of the checks since the process started.
#[derive(Debug, Default)]
pub(crate) struct DiskChecks {
    /// The checks of all files that have ended.
    pub(crate) ended_count: u64,
    /// When the last one did, in Unix milliseconds.
    pub(crate) last_ended_ms: Option<i64>,
    /// How often a file was found damaged.
    pub(crate) damaged_count: u64,
    pub(crate) last_damage: Option<String>,
    /// The damaged files that a start may need, and that no snapshot has replaced yet.
    pub(crate) unreplaced_count: u64,
    /// Held during a repair. It has the last log segment that was given up.
    pub(crate) repair: std::rc::Rc<tokio::sync::Mutex<u64>>,
    /// The device and the inode of the data directory at the start.
    pub(crate) directory: Option<(u64, u64)>,
    /// Why the last check of names could not give the node its files back.
    pub(crate) lasting_loss: Option<String>,
}

impl DiskChecks {
    /// Whether a shutdown should wait for a snapshot.
    pub(crate) const fn is_repairing(&self) -> bool {
        self.unreplaced_count > 0
    }
}
