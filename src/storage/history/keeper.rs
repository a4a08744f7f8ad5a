//! Brings a history in line with its limits and with the free disk space, one round at a time.
//!
//! Each round works from what is on disk, so it also completes whatever a crash interrupted. A failure here never
//! stops the node: it is logged, shown in INFO, and tried again.

pub(super) mod damage;
mod holds;
mod reconcile;
mod status;
mod volumes;

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, UNIX_EPOCH};

use holdfast_config::{Config, HistoryLimits};
use holdfast_wal::archive::{Base, Control, Extent, HISTORY_DIRECTORY, directory_of};
use holdfast_wal::{Lsn, Shortage};
use tracing::{error, info, warn};

use super::catalog::Catalog;
use super::folder::{Folder, Pace};
use super::forecast::{Forecast, WriteRate};
use super::origin::{self, Origin};
use super::retention::{
    Candidate, Cut, Reason, Retention, Window, oldest_part, redundant_base, trusted_time,
};
use super::space::{Disk, Pressure};
use super::{Board, GROUP, State, archive_of, lock};
use crate::platform::clock::wall_ms;
use crate::storage::data_files::LOG_DIRECTORY;
use crate::storage::snapshot::files::{self, Generation};

/// A history that has given up all its space stays empty for this long. A quota does not show in the free space.
const RESUME_AFTER: Duration = Duration::from_secs(10);
/// How long the source of a restore is kept, even beyond the limits on age and size.
const HOLD_DURATION: Duration = Duration::from_hours(1);

/// The state behind a [`History`](super::History).
pub(super) struct Keeper {
    dir: PathBuf,
    archive: PathBuf,
    log_id: [u8; 16],
    segment_bytes: u64,
    /// No other node can supply entries that this log lacks.
    starts_alone: bool,
    kind: Kind,
    control: Control,
    board: Arc<Mutex<Board>>,
    folder: Folder,
    /// The log's own directory at the start of the round.
    live: Extent,
    /// The usable snapshots at the start of the round, oldest first.
    snapshots: Vec<Candidate>,
    /// Snapshots that the node could not start from, or has found damaged since.
    damaged: Vec<u64>,
    findings: damage::Findings,
    origin: Origin,
    /// When the node started, by the monotonic and by the wall clock.
    started: (Instant, i64),
    state: State,
    /// When the history last gave up all its space.
    gave_way_at: Option<Instant>,
    /// Moments before this time were removed for lack of space.
    removed_until_ms: Option<i64>,
    /// The size limit in force.
    bytes_max: Option<u64>,
    /// The limits of the last round.
    limits: HistoryLimits,
    pressure: Option<Pressure>,
    rate: WriteRate,
    /// The end of the log at the last sample of `rate`.
    sampled_through: Lsn,
    forecast: Forecast,
    error: Option<String>,
}

enum Kind {
    /// The default history, which the `holdfast-history-*` options limit.
    Default,
    /// `log-archive-dir`.
    Archive {
        bytes_max: Option<u64>,
        /// The default history from before the option was set.
        leftover: Option<Folder>,
    },
}

impl Keeper {
    pub(super) fn new(
        config: &Config,
        log_id: [u8; 16],
        control: Control,
        board: Arc<Mutex<Board>>,
    ) -> Self {
        let archive = archive_of(config);
        let folder = Folder::open(directory_of(&archive, &log_id));
        let default = directory_of(&config.dir.join(HISTORY_DIRECTORY), &log_id);
        let is_other = |it: PathBuf| folder.path.canonicalize().is_ok_and(|own| own != it);
        let kind = match config.log_archive.dir {
            None => Kind::Default,
            Some(_) => Kind::Archive {
                bytes_max: config.log_archive.bytes_max,
                leftover: (default.canonicalize().is_ok_and(is_other))
                    .then(|| Folder::open(default)),
            },
        };
        Self {
            dir: config.dir.clone(),
            archive,
            log_id,
            segment_bytes: config.log_files.segment_bytes,
            starts_alone: config.cluster.is_empty() || config.once.force_new_cluster,
            kind,
            control,
            board,
            folder,
            live: Extent::default(),
            snapshots: Vec::new(),
            damaged: Vec::new(),
            findings: damage::Findings::default(),
            origin: Origin::Unknown(None),
            started: (Instant::now(), wall_ms()),
            state: State::Off,
            gave_way_at: None,
            removed_until_ms: None,
            bytes_max: None,
            limits: config.history,
            pressure: None,
            rate: WriteRate::default(),
            sampled_through: Lsn(0),
            forecast: Forecast::default(),
            error: None,
        }
    }

    /// Does one round.
    pub(super) fn update(&mut self) {
        let result = self.try_update();
        self.note(result);
        self.publish();
    }

    fn try_update(&mut self) -> io::Result<()> {
        let limits = lock(&self.board).limits;
        self.observe()?;
        self.note_archived_damage();
        let disk = Disk::of(&self.dir)?;
        let retention = self.retention(limits, &disk);
        self.bytes_max = retention.bytes_max;
        let retention = self.ease(retention, limits, &disk);
        self.update_forecast(limits, disk);
        if self.is_protected() && !limits.window.is_zero() {
            return Err(io::Error::other(
                "the folder holds an archive of release 0.1.0; move it away, or name it with log-archive-dir",
            ));
        }
        let mut state = match self.kind {
            Kind::Default => self.state_within(limits, retention, &disk)?,
            Kind::Archive { .. } => State::On,
        };
        let prepared = (state == State::On).then(|| self.folder.prepare());
        // The free space shows neither a quota nor a lack of inodes.
        if let Some(Err(error)) = &prepared
            && self.is_out_of_space(error)
            && Cut::everything(&self.folder.catalog).is_empty()
        {
            if self.state != State::NoSpace {
                warn!(%error, "cannot create the history's folder");
            }
            (state, self.gave_way_at) = (State::NoSpace, Some(Instant::now()));
        }
        self.enter(state);
        if state != State::On {
            if !self.is_protected() {
                self.clear()?;
            }
            if state != State::Off {
                self.note_shrinking();
            }
            return self.folder.remove_if_empty();
        }
        prepared.transpose()?;
        self.control.resume();
        if let Some(index) = self.live.resumed_after.max(self.findings.gap_index()) {
            self.folder.note_gap(index)?;
        }
        // Prune even if no base can be added: the archive's disk may be full.
        let added = self.add_bases(retention);
        let held = self.update_holds(HOLD_DURATION);
        self.prune(retention)?;
        if added.is_err() || self.control.error().is_some() {
            self.unblock_archive(retention)?;
        }
        added.and(held)?;
        self.add_bases(retention)?;
        self.expire_leftover(limits, &disk)
    }

    fn observe(&mut self) -> io::Result<()> {
        self.live = self.control.extent(GROUP).map_err(io::Error::other)?;
        self.folder.refresh()?;
        let generations = files::list(&self.dir)?;
        let usable = generations.iter().rev();
        let usable = usable.filter(|it| !self.damaged.contains(&it.index));
        let known = |index| self.snapshots.iter().find(|it| it.base.index == index);
        let read = |it: &Generation| known(it.index).copied().or_else(|| candidate(it));
        self.snapshots = usable.filter_map(read).collect();
        if !self.has_first_segment() {
            self.origin = Origin::Missing;
        } else if matches!(self.origin, Origin::Unknown(last) if last != self.live.last_index) {
            let found = origin::find(&self.archive, self.log_id, &self.dir.join(LOG_DIRECTORY));
            // After an error the next round tries again.
            if let Ok(found) = found {
                self.origin = found.unwrap_or(Origin::Unknown(self.live.last_index));
            }
        }
        Ok(())
    }

    fn has_first_segment(&self) -> bool {
        self.live.first_sequence == 1 || self.folder.catalog.has_first_segment()
    }

    fn now_ms(&self) -> i64 {
        let logged_ms = self.snapshots.last().map(|it| it.base.log_time_ms);
        trusted_time(wall_ms(), extrapolate(self.started), logged_ms)
    }

    fn window_end_ms(&self) -> i64 {
        let leader_ms = lock(&self.board).leader_time.map_or(i64::MAX, extrapolate);
        self.now_ms().min(leader_ms)
    }

    fn retention(&self, limits: HistoryLimits, disk: &Disk) -> Retention {
        let length_ms = i64::try_from(limits.window.as_millis()).unwrap_or(i64::MAX);
        let start_ms = self.window_end_ms().saturating_sub(length_ms);
        match self.kind {
            Kind::Default => Retention {
                window: Some(Window {
                    start_ms,
                    length_ms,
                }),
                bytes_max: Some(disk.history_bytes_max(limits, self.folder.catalog.bytes())),
            },
            Kind::Archive { bytes_max, .. } => Retention {
                window: None,
                bytes_max,
            },
        }
    }

    /// Under [`Pressure`], lets the default history exceed its share of the disk. Limits that have just changed apply at once.
    fn ease(&mut self, retention: Retention, limits: HistoryLimits, disk: &Disk) -> Retention {
        let begun = Pressure {
            history_bytes: self.folder.catalog.bytes(),
            log_end: self.control.durable_end(),
        };
        let is_short = disk.free_bytes < self.reserved_bytes()
            || retention
                .bytes_max
                .is_some_and(|it| begun.history_bytes > it);
        let is_unchanged = std::mem::replace(&mut self.limits, limits) == limits;
        self.pressure = (is_short && is_unchanged).then(|| self.pressure.unwrap_or(begun));
        let (Kind::Default, Some(pressure)) = (&self.kind, self.pressure) else {
            return retention;
        };
        let left_bytes = pressure.left_bytes(begun.log_end, self.segment_bytes);
        let configured = limits.bytes_max(disk.size_bytes).unwrap_or(u64::MAX);
        let kept_bytes = left_bytes.unwrap_or(u64::MAX).min(configured);
        Retention {
            bytes_max: retention.bytes_max.max(Some(kept_bytes)),
            ..retention
        }
    }

    /// Whether the disk is short of space, and the log has grown since.
    fn is_pressed(&self) -> bool {
        let log_end = self.control.durable_end();
        (self.pressure).is_some_and(|it| it.left_bytes(log_end, self.segment_bytes).is_some())
    }

    /// Whether the default history can be kept. While the log grows, prunes it until the log and the next snapshot have room.
    fn state_within(
        &mut self,
        limits: HistoryLimits,
        retention: Retention,
        disk: &Disk,
    ) -> io::Result<State> {
        if limits.window.is_zero() {
            return Ok(State::Off);
        }
        let wanted_bytes = self.reserved_bytes();
        // Resuming takes more, so that the history does not come and go.
        if self.state == State::NoSpace {
            let is_recent = self
                .gave_way_at
                .is_some_and(|at| at.elapsed() < RESUME_AFTER);
            if is_recent || Disk::of(&self.dir)?.free_bytes < wanted_bytes + self.segment_bytes {
                return Ok(State::NoSpace);
            }
        }
        loop {
            let missing_bytes = wanted_bytes.saturating_sub(Disk::of(&self.dir)?.free_bytes);
            if missing_bytes == 0 || missing_bytes <= self.control.release_surplus() {
                break;
            }
            if !self.is_pressed() {
                break;
            }
            if !self.free_space()? {
                return Ok(State::NoSpace);
            }
        }
        let catalog = &self.folder.catalog;
        let is_held = catalog.holds.iter().any(|it| it.granted_ms.is_some());
        let has_start = !catalog.bases.is_empty() || is_held;
        let smallest = self.snapshots.iter().map(|it| it.bytes).min();
        let configured = limits.bytes_max(disk.size_bytes).unwrap_or(u64::MAX);
        Ok(match smallest.filter(|_| !has_start) {
            Some(bytes) if bytes > configured => State::TooLarge,
            Some(bytes) if !retention.has_room_for(bytes) => State::NoSpace,
            _ => State::On,
        })
    }

    /// The free space that the log, the next snapshot and the copy of one segment need.
    fn reserved_bytes(&self) -> u64 {
        self.control.needed_bytes() + self.segment_bytes
    }

    fn enter(&mut self, state: State) {
        if state != State::On {
            self.control.pause();
        }
        match (std::mem::replace(&mut self.state, state), state) {
            (State::NoSpace | State::TooLarge, State::On) => info!("the history is kept again"),
            (old, _) if old == state => {}
            (_, State::NoSpace) => warn!(
                "the history window shrinks to the node's snapshots: the disk is too full to keep a history"
            ),
            (_, State::TooLarge) => warn!(
                "the history window shrinks to the node's snapshots: one snapshot exceeds holdfast-history-bytes-max"
            ),
            (_, State::On | State::Off) => {}
        }
    }

    fn add_bases(&mut self, retention: Retention) -> io::Result<()> {
        loop {
            let catalog = &self.folder.catalog;
            let last_index = catalog.bases.last().map(|(base, _)| base.index);
            if self.snapshots.last().map(|it| it.base.index) <= last_index {
                return Ok(());
            }
            let last_owner = catalog.bases.last().and_then(|&(base, _)| {
                let (index, path) = (base.index, self.folder.path_of(base));
                Some(files::position_of(&Generation { index, path }).ok()?.log_id)
            });
            let gapless_from = catalog.gapless_from(&self.live);
            let next = retention.next_base(catalog, gapless_from, last_owner, &self.snapshots);
            let Some(Candidate { base, bytes, .. }) = next else {
                return Ok(());
            };
            let snapshot = files::path_of(&self.dir, base.index);
            let linked = self.add_volumes(&snapshot);
            match linked.and_then(|()| self.folder.add_base(&snapshot, base)) {
                Ok(()) => info!(index = base.index, bytes, "added a base to the history"),
                Err(_) if !snapshot.exists() => self.snapshots.retain(|it| it.base != base),
                Err(error) => return Err(error),
            }
        }
    }

    fn prune(&mut self, retention: Retention) -> io::Result<()> {
        while let Some((cut, reason)) = retention.next_cut(&self.folder.catalog) {
            let shrinks = reason == Reason::Size && retention.window.is_some();
            if shrinks && self.thin_out(Pace::Gradual)? {
                continue;
            }
            self.remove(cut, Pace::Gradual)?;
            if shrinks {
                self.warn_of_shrinking(
                    "it has reached holdfast-history-bytes-max or holdfast-history-free-bytes-min",
                );
            }
        }
        Ok(())
    }

    /// Removes a base that no moment depends on. Returns whether there was one.
    fn thin_out(&mut self, pace: Pace) -> io::Result<bool> {
        let (catalog, window) = (&self.folder.catalog, lock(&self.board).limits.window);
        let Some(base) = redundant_base(catalog, catalog.gapless_from(&self.live), window) else {
            return Ok(false);
        };
        self.folder.remove_base(base, pace)?;
        Ok(true)
    }

    /// Makes room on the full disk of a `log-archive-dir` that is over its limit, even at the cost of its only base.
    fn unblock_archive(&mut self, retention: Retention) -> io::Result<()> {
        let snapshot_bytes = self.snapshots.last().map_or(0, |it| it.bytes);
        let is_full =
            Disk::of(&self.folder.path)?.free_bytes < snapshot_bytes.max(self.segment_bytes);
        match retention
            .cut_on_full_disk(&self.folder.catalog)
            .filter(|_| is_full)
        {
            Some(cut) => {
                self.remove(cut, Pace::Immediate)?;
                self.warn_of_shrinking("the disk of log-archive-dir is full");
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Whether the default history's folder is an operator's archive from a release without bases.
    fn is_protected(&self) -> bool {
        matches!(self.kind, Kind::Default) && self.folder.catalog.baseless_count() > 0
    }

    /// Frees disk space at once. Returns whether it did.
    pub(super) fn give_way(&mut self) -> bool {
        if !matches!(self.kind, Kind::Default) || self.state == State::NoSpace {
            return false;
        }
        let result = self.observe().and_then(|()| self.free_space());
        let has_removed = matches!(result, Ok(true));
        if !has_removed && self.state == State::On {
            self.gave_way_at = Some(Instant::now());
            self.enter(State::NoSpace);
        }
        self.note(result.map(drop));
        self.publish();
        has_removed
    }

    /// Removes a redundant base of the default history, or else its oldest part, even if that is held. Returns
    /// whether there was one.
    fn free_space(&mut self) -> io::Result<bool> {
        let oldest = oldest_part(&self.folder.catalog).filter(|_| !self.is_protected());
        let Some((cut, _)) = oldest else {
            return Ok(false);
        };
        if !self.thin_out(Pace::Immediate)? {
            self.remove(cut, Pace::Immediate)?;
            self.warn_of_shrinking("the disk is nearly full");
        }
        Ok(true)
    }

    fn warn_of_shrinking(&mut self, reason: &str) {
        self.note_shrinking();
        let seconds_left = self.removed_until_ms.map_or(0, |it| self.seconds_since(it));
        let needed_bytes = Some(self.forecast.needed_bytes).filter(|&it| it > 0);
        warn!(
            reason,
            seconds_left, needed_bytes, "the history window shrinks"
        );
    }

    fn note_shrinking(&mut self) {
        self.removed_until_ms = self.starts().map(|it| it.time_ms).min();
    }

    fn remove(&mut self, cut: Cut, pace: Pace) -> io::Result<()> {
        let files = self.folder.take(cut);
        // First, so that INFO never states a moment that is gone.
        self.publish();
        self.folder.remove_files(&files, pace)?;
        self.forget(&files);
        Ok(())
    }

    fn forget(&self, files: &Catalog) {
        for (segment, _) in &files.segments {
            self.control.forget(segment.sequence);
        }
    }

    /// Removes all bases and segments.
    fn clear(&mut self) -> io::Result<()> {
        let cut = Cut::everything(&self.folder.catalog);
        if cut.is_empty() {
            return Ok(());
        }
        self.remove(cut, Pace::Gradual)
    }

    /// Removes the default history from before `log-archive-dir`, once it has left the window or its space is needed.
    fn expire_leftover(&mut self, limits: HistoryLimits, disk: &Disk) -> io::Result<()> {
        let now = UNIX_EPOCH + Duration::from_millis(self.window_end_ms().unsigned_abs());
        let is_short = disk.free_bytes < self.reserved_bytes() && self.is_pressed();
        let Kind::Archive { leftover, .. } = &mut self.kind else {
            return Ok(());
        };
        let is_due = |folder: &mut Folder| {
            let age = folder.modified().and_then(|it| now.duration_since(it).ok());
            is_short || age >= Some(limits.window)
        };
        leftover.take_if(is_due).map_or(Ok(()), remove_leftover)
    }

    /// Removes the whole history, and the snapshots before `index`.
    pub(super) fn purge(&mut self, index: u64) -> io::Result<()> {
        files::remove_before(&self.dir, index)?;
        self.damaged.clear();
        self.observe()?;
        self.clear()?;
        self.update_holds(Duration::ZERO)?;
        self.removed_until_ms = None;
        if let Kind::Archive { leftover, .. } = &mut self.kind {
            leftover.take().map_or(Ok(()), remove_leftover)?;
        }
        self.update();
        Ok(())
    }

    /// Whether the default history has met a full disk. That is expected, since it only borrows free space.
    fn is_out_of_space(&self, error: &io::Error) -> bool {
        matches!(self.kind, Kind::Default) && Shortage::of(error) == Shortage::DiskSpace
    }

    fn note(&mut self, result: io::Result<()>) {
        let text = result.as_ref().err().map(ToString::to_string);
        if let Some(error) = result.err().filter(|_| text != self.error) {
            let path = self.folder.path.display();
            if self.is_out_of_space(&error) {
                warn!(%path, error = text, "the history waits for disk space");
            } else {
                error!(%path, error = text, "ALARM: cannot maintain the history");
            }
        }
        self.error = text;
    }
}

fn remove_leftover(mut folder: Folder) -> io::Result<()> {
    if folder.catalog.baseless_count() > 0 {
        return Ok(());
    }
    let files = folder.take(Cut::everything(&folder.catalog));
    folder.remove_files(&files, Pace::Gradual)?;
    folder.remove_unfinished()?;
    folder.remove_if_empty()
}

/// `None` if the snapshot has just been removed, or its head is damaged.
fn candidate(generation: &Generation) -> Option<Candidate> {
    let position = files::position_of(generation).ok()?;
    Some(Candidate {
        base: Base {
            index: generation.index,
            log_time_ms: position.log_time_ms,
        },
        bytes: fs::metadata(&generation.path).ok()?.len(),
        owner: position.log_id,
    })
}

/// The time now, in milliseconds, by a clock that showed `then_ms` at `then`.
fn extrapolate((then, then_ms): (Instant, i64)) -> i64 {
    then_ms.saturating_add(i64::try_from(then.elapsed().as_millis()).unwrap_or(i64::MAX))
}
