//! The history: base snapshots and archived log segments, from which the doctor rebuilds past states.
//!
//! It lives in `history` within the data directory, or in `log-archive-dir`. The log's archiver adds the segments.
//! This module adds the bases and removes what is too old or too large, never on the command thread.
//!
//! | module | job |
//! |---|---|
//! | `catalog` | what the history holds, and from where it has no gap |
//! | `retention` | decides which base to add and what to remove |
//! | `space` | the share of the disk, and how much of it goes to bases |
//! | `forecast` | the write rate, and the space that the window needs |
//! | `folder` | lists, adds and removes the files |
//! | `keeper` | one round of that work; giving way on a full disk; purging; damage; the volumes of the bases |
//! | `origin` | the time at which the log began |
//! | `records` | the files that name the archive and record the last purge |

mod catalog;
mod folder;
mod forecast;
mod keeper;
mod origin;
pub(crate) mod records;
mod retention;
mod space;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::thread::Thread;
use std::time::{Duration, Instant};

use holdfast_config::{Config, HistoryLimits};
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::Folder as Volumes;
use holdfast_wal::archive::{Control, HISTORY_DIRECTORY, directory_of};
use holdfast_wal::{Covered, GroupId, Recovery, Wal, WalError, WalOptions};

use crate::platform::allocator;
use crate::platform::anchor::Anchor;
use crate::storage::snapshot::lower_priority;
use forecast::{Forecast, Outlook};
use keeper::Keeper;

pub(crate) use folder::{LOST_PREFIX, is_own_name};
pub(crate) use keeper::damage::Part;

/// Raft's group in the log.
pub(crate) const GROUP: GroupId = GroupId(0);
/// The pause between two rounds of the background thread.
const INTERVAL: Duration = Duration::from_millis(500);

/// A node's history. Clones share it.
#[derive(Clone)]
pub(crate) struct History(Arc<Inner>);

struct Inner {
    /// Held during I/O, so the command thread never takes it.
    keeper: Mutex<Keeper>,
    anchor: Anchor,
    board: Arc<Mutex<Board>>,
    /// The archive is `log-archive-dir`, which never gives way.
    is_required: bool,
    thread: OnceLock<Thread>,
}

/// What the command thread and the keeper tell each other.
#[derive(Debug)]
struct Board {
    limits: HistoryLimits,
    /// When this node last saw the leader's time advance, and that time.
    leader_time: Option<(Instant, i64)>,
    status: Status,
}

/// A state that can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    pub(crate) index: u64,
    pub(crate) time_ms: i64,
}

/// The history as INFO reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: State,
    /// The oldest state that can be restored.
    pub(crate) earliest: Option<Moment>,
    /// Every state from this one on can be restored.
    pub(crate) gapless_from: Option<Moment>,
    /// The time since then.
    pub(crate) window_seconds: u64,
    pub(crate) outlook: Outlook,
    pub(crate) forecast: Forecast,
    pub(crate) bases_count: usize,
    pub(crate) segments_count: usize,
    pub(crate) holds_count: usize,
    pub(crate) bytes: u64,
    pub(crate) base_bytes: u64,
    /// The size limit in force.
    pub(crate) bytes_max: Option<u64>,
    pub(crate) error: Option<String>,
}

/// Whether the history is being kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum State {
    On,
    #[default]
    Off,
    /// The disk is too full.
    NoSpace,
    /// One snapshot exceeds the size limit.
    TooLarge,
}

impl State {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Off => "off",
            Self::NoSpace => "no-space",
            Self::TooLarge => "too-large",
        }
    }
}

/// The directory of archives in which a node keeps its history.
pub(crate) fn archive_of(config: &Config) -> PathBuf {
    let name = config.log_archive.dir.as_deref();
    config.dir.join(name.unwrap_or(HISTORY_DIRECTORY))
}

/// Opens the log with the archive that `options` names, or else with the default history.
pub(crate) fn open_log(
    config: &Config,
    options: WalOptions,
    covered: Option<Covered>,
) -> Result<(Wal, Recovery), WalError> {
    let first_bytes = config.first_segment_bytes();
    match options.archive {
        Some(_) => Wal::open_skipping(options, first_bytes, None, covered),
        None => {
            let archive = archive_of(config);
            let is_kept = !config.history.window.is_zero()
                && directory_of(&archive, &options.log_id).is_dir();
            let (wal, recovery) =
                Wal::open_skipping(options, first_bytes, Some(&archive), covered)?;
            // Starting Raft may purge the log.
            wal.archive()
                .iter()
                .filter(|_| is_kept)
                .for_each(Control::resume);
            Ok((wal, recovery))
        }
    }
}

impl History {
    /// The history of the log `log_id`. The node starts from the snapshot at `start_index`. No base is added or
    /// pruned before the first [`update`](Self::update).
    pub(crate) fn open(
        config: &Config,
        anchor: Anchor,
        log_id: [u8; 16],
        control: &Control,
        start_index: Option<u64>,
    ) -> Self {
        records::name_archive(config);
        let board = Arc::new(Mutex::new(Board {
            limits: config.history,
            leader_time: None,
            status: Status::default(),
        }));
        let mut keeper = Keeper::new(config, log_id, control.clone(), Arc::clone(&board));
        keeper.reconcile(start_index);
        let inner = Arc::new(Inner {
            keeper: Mutex::new(keeper),
            anchor,
            board,
            is_required: config.log_archive.dir.is_some(),
            thread: OnceLock::new(),
        });
        let weak = Arc::downgrade(&inner);
        control.on_full_disk(Box::new(move || {
            weak.upgrade().is_some_and(|it| it.keeper().give_way())
        }));
        Self(inner)
    }

    /// Starts the background thread, unless it runs. The node's snapshot must have loaded: a damaged one must not
    /// become a base.
    pub(crate) fn start(&self) -> io::Result<()> {
        if self.0.thread.get().is_none() {
            let weak = Arc::downgrade(&self.0);
            let builder = std::thread::Builder::new().name("history".to_owned());
            let handle = builder.spawn(move || run(&weak))?;
            drop(self.0.thread.set(handle.thread().clone()));
        }
        Ok(())
    }

    pub(crate) fn set_limits(&self, limits: HistoryLimits) {
        let old = std::mem::replace(&mut lock(&self.0.board).limits, limits);
        if let Some(thread) = self.0.thread.get().filter(|_| old != limits) {
            thread.unpark();
        }
    }

    /// Keeps the window from moving ahead of the leader's time. The node may have started with a wrong clock.
    pub(crate) fn note_leader_time(&self, time_ms: i64) {
        let known = &mut lock(&self.0.board).leader_time;
        if known.is_none_or(|(_, known_ms)| known_ms < time_ms) {
            *known = Some((Instant::now(), time_ms));
        }
    }

    pub(crate) fn status(&self) -> Status {
        lock(&self.0.board).status.clone()
    }

    /// Adds the bases that are due and prunes. Blocks.
    pub(crate) fn update(&self) {
        if !self.0.anchor.is_vacant() {
            // Its buffers must evict no key.
            allocator::exempt(|| self.0.keeper().update());
        }
    }

    /// Gives way if the next snapshot needs the space. Blocks.
    pub(crate) fn make_room(&self) {
        if !self.0.is_required {
            self.update();
        }
    }

    /// Removes the oldest part, because a snapshot has run out of space. Returns whether there was one. Blocks.
    pub(crate) fn give_way(&self) -> bool {
        self.0.keeper().give_way()
    }

    /// The bases and archived segments that are not known to be damaged. Blocks.
    pub(crate) fn files(&self) -> Vec<(Part, PathBuf)> {
        self.0.keeper().files()
    }

    /// Where it keeps the volumes of its bases. Blocks.
    pub(crate) fn volumes(&self) -> Volumes {
        self.0.keeper().volumes()
    }

    /// Those of them that are no links to the node's own files. Blocks.
    pub(crate) fn separate_volumes(&self) -> Vec<VolumeName> {
        self.0.keeper().separate_volumes()
    }

    /// Takes the node's file of a volume in place of its own, if it needs that volume. Blocks.
    pub(crate) fn renew_volume(&self, name: VolumeName) -> io::Result<()> {
        allocator::exempt(|| self.0.keeper().renew_volume(name))
    }

    /// Records that no state can be restored from this part. Blocks.
    pub(crate) fn note_damage(&self, part: Part, text: &str) {
        allocator::exempt(|| self.0.keeper().note_damage(part, text));
    }

    /// Records that the damaged snapshot at `index` was written again or removed. Blocks.
    pub(crate) fn note_replaced(&self, index: u64) {
        allocator::exempt(|| self.0.keeper().note_replaced(index));
    }

    /// Removes the whole history, and the snapshots before `index`. Blocks.
    pub(crate) fn purge(&self, index: u64) -> io::Result<()> {
        self.0.keeper().purge(index)
    }
}

impl Inner {
    /// The keeper works by path, and would take another database's snapshots for bases.
    fn keeper(&self) -> MutexGuard<'_, Keeper> {
        let keeper = lock(&self.keeper);
        self.anchor.stop_if_replaced();
        keeper
    }
}

impl std::fmt::Debug for History {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("History").finish_non_exhaustive()
    }
}

/// The background thread. It ends with the node.
fn run(inner: &Weak<Inner>) {
    lower_priority();
    while inner.upgrade().map(|it| History(it).update()).is_some() {
        std::thread::park_timeout(INTERVAL);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
