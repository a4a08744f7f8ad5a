//! What a run of `backup` has done, and its log lines while it follows.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_ledger::volume::VolumeName;
use serde::Serialize;

use super::BackupOptions;
use super::status::StatusFile;
use super::volumes::Copied;
use crate::base::clock::{now_ms, utc_text};
use crate::base::outcome::{Outcome, Shortfall};
use crate::base::report::{FINDINGS_MAX, shown_path};
use crate::base::stdio::note;
use crate::inputs::backup::catalog::Catalog;
use crate::inputs::backup::chunk::Chunk;
use crate::inputs::backup::error::BackupError;
use crate::inputs::backup::store::Store;
use crate::inputs::backup::{trial, volume_object};
use crate::inputs::timeline::ranges::Restorable;
use crate::inputs::timeline::wall_clock::WallClock;
use crate::inputs::timeline::{Timeline, overwritten_text};

/// The result of a run.
#[derive(Debug, Default, Serialize)]
pub(crate) struct BackupReport {
    destination: String,
    pub(super) bases_uploaded: u64,
    pub(super) chunks_uploaded: u64,
    entries_uploaded: u64,
    volumes_uploaded: u64,
    /// The volumes that were in the backup already, and have been read back intact.
    volumes_verified: u64,
    /// Those that could not be read, and that the node's have replaced.
    volumes_replaced: u64,
    /// The node's missing or damaged volumes that the backup's have replaced.
    volumes_mended: u64,
    pub(super) bytes_uploaded: u64,
    pub(super) chunks_merged: u64,
    pub(super) objects_expired: u64,
    pub(super) leftovers_removed: u64,
    /// Gaps that this run had to leave.
    gaps: Vec<Gap>,
    /// Damage in the source or the backup.
    damage: Vec<String>,
    /// Whether the backup is newer than the source.
    source_is_behind: bool,
    /// Whether the source is a data directory without a running node.
    source_is_stopped: bool,
    restorable: Option<Restorable>,
    /// Whether the source is a stopped node of a cluster.
    #[serde(skip)]
    may_be_stale: bool,
    #[serde(skip)]
    is_following: bool,
    /// When a log line said that the backup is up to date, unless it has failed since.
    #[serde(skip)]
    status_at: Option<Instant>,
    /// What the backup lacked when it was last looked at.
    #[serde(skip)]
    losses: Vec<String>,
    /// The source's files that it has warned of.
    #[serde(skip)]
    overwritten: Vec<PathBuf>,
    /// The volumes whose absence it has warned of.
    #[serde(skip)]
    awaited: Vec<VolumeName>,
    #[serde(skip)]
    status_file: Option<StatusFile>,
}

/// The states between two indexes, which cannot be restored.
#[derive(Clone, Copy, Debug, Serialize)]
struct Gap {
    after_index: u64,
    resumes_at_index: u64,
}

impl Gap {
    fn text(self) -> String {
        format!(
            "gap: the node no longer has the entries after {}; the backup continues with a base at index {}",
            self.after_index, self.resumes_at_index
        )
    }
}

const STATUS_PERIOD: Duration = Duration::from_secs(600);
const STOPPED: &str =
    "warning: the node is not running; if its cluster is, the backup lacks the newer writes";
const STALE: &str = "the node is not running, so the backup may lack newer writes of its cluster; back up a running node";
const BEHIND: &str = "the backup is ahead of this node, so there is nothing to upload";

impl BackupReport {
    pub(super) fn new(options: &BackupOptions) -> Self {
        Self {
            destination: shown_path(&options.to),
            is_following: options.follow.is_some(),
            status_file: StatusFile::new(options),
            ..Self::default()
        }
    }

    pub(crate) fn shortfall(&self) -> Shortfall {
        // `--follow` is asked to outlast gaps and stops, and has logged them.
        let is_once = !self.is_following;
        let reported = match self.damage.is_empty() && (self.gaps.is_empty() || !is_once) {
            true => Outcome::Good,
            false => Outcome::Damaged,
        };
        Shortfall::from(reported).with((is_once && self.may_be_stale).then(|| STALE.to_owned()))
    }

    /// Writes a line to standard error, with `--follow` only.
    pub(super) fn log(&self, text: &str) {
        if self.is_following {
            note(&format!("{} {text}", utc_text(now_ms())));
        }
    }

    pub(super) fn count_base(&mut self, bytes: u64) {
        self.bases_uploaded += 1;
        self.bytes_uploaded += bytes;
        self.log(&format!("uploaded a base snapshot of {bytes} bytes"));
    }

    pub(super) fn count_volumes(&mut self, copied: &Copied) {
        self.volumes_uploaded += copied.uploaded.len() as u64;
        self.bytes_uploaded += copied.uploaded.iter().sum::<u64>();
        self.volumes_mended += copied.mended.len() as u64;
        self.volumes_verified += copied.verified_count;
        for error in &copied.replaced {
            self.volumes_replaced += 1;
            self.log(&format!("{error}; it is uploaded again"));
        }
        for path in &copied.mended {
            self.log(&format!(
                "{} was missing or damaged, and is put back from the backup",
                shown_path(path)
            ));
        }
        // The catalog reports what the backup lacks, until that is replaced.
        for (_, error) in copied
            .lost
            .iter()
            .filter(|it| !matches!(it.1, BackupError::Missing { .. }))
        {
            self.note_damage(&error.to_string());
        }
    }

    /// Only warns: the volume may be on its way in a slot move or a restore, and the backup's log can make it.
    pub(super) fn note_awaited(&mut self, base: &Path, name: VolumeName) {
        if !self.awaited.contains(&name) {
            self.awaited.push(name);
            note(&format!(
                "warning: {} is not uploaded while the node lacks its volume {name}",
                shown_path(base)
            ));
        }
    }

    pub(super) fn count_chunk(&mut self, chunk: Chunk, bytes: u64) {
        self.chunks_uploaded += 1;
        self.entries_uploaded += chunk.last - chunk.first + 1;
        self.bytes_uploaded += bytes;
        self.source_is_behind = false;
    }

    pub(super) fn note_gap(&mut self, after_index: u64, resumes_at_index: u64) {
        let gap = Gap {
            after_index,
            resumes_at_index,
        };
        self.log(&gap.text());
        self.gaps.push(gap);
    }

    pub(super) fn note_damage(&mut self, what: &str) {
        if self.damage.len() < FINDINGS_MAX && !self.damage.iter().any(|known| known == what) {
            self.note_lasting_error(&format!("damage: {what}"));
            self.damage.push(what.to_owned());
        }
    }

    /// Only warns, because the log or another base may give the backup all that it needs.
    pub(super) fn note_overwritten(&mut self, source: &dyn Timeline) {
        let found = source.overwritten().unwrap_or_default();
        for path in found.iter().filter(|it| !self.overwritten.contains(it)) {
            note(&format!("warning: {}", overwritten_text(path)));
        }
        self.overwritten = found;
    }

    pub(super) fn note_behind(&mut self) {
        self.source_is_behind = true;
        self.note_pause(BEHIND);
    }

    /// Warns when the node stops, because its cluster may go on without it.
    pub(super) fn note_source(&mut self, source: &dyn Timeline) {
        self.may_be_stale = source.is_stopped_member();
        let is_stopped = source.is_current() && !source.is_live();
        if std::mem::replace(&mut self.source_is_stopped, is_stopped) != is_stopped {
            self.note_pause(if is_stopped {
                STOPPED
            } else {
                "the node is running again"
            });
        }
    }

    /// Logs why the run uploads nothing for now.
    pub(super) fn note_pause(&mut self, why: &str) {
        self.status_at = None;
        self.log(why);
    }

    /// Logs and publishes an error that the run survives.
    pub(super) fn note_error(&mut self, what: &str) {
        self.note_pause(what);
        self.publish_error(what);
    }

    /// Like `note_error`, for something that can fail a restore however well the uploads go.
    pub(super) fn note_lasting_error(&mut self, what: &str) {
        self.note_pause(what);
        if let Some(file) = &mut self.status_file {
            file.note_lasting_error(what);
        }
    }

    /// `lacked_index` is the backup's last index, if the source ends before it.
    pub(super) fn publish_agreement(&mut self, lacked_index: Option<u64>) {
        if let Some(file) = &mut self.status_file {
            file.note_agreement(lacked_index);
        }
    }

    pub(super) fn publish_divergence(&mut self) {
        if let Some(file) = &mut self.status_file {
            file.note_divergence();
        }
    }

    pub(super) fn publish_error(&mut self, what: &str) {
        if let Some(file) = &mut self.status_file {
            file.note_error(what);
        }
    }

    /// Publishes that the backup has all that the node had committed at `at_ms`. Logs that at first,
    /// after each failure, and now and then. A directory that no node uses proves nothing: its node
    /// may have moved, or its cluster may be going on. So the status then grows stale.
    pub(super) fn note_current(&mut self, catalog: &Catalog, at_ms: i64) {
        self.note_losses(catalog);
        if let (Some(file), false) = (&mut self.status_file, self.source_is_stopped) {
            file.note_current(catalog, at_ms, self.losses.first());
        }
        if self
            .status_at
            .is_none_or(|at| at.elapsed() >= STATUS_PERIOD)
            && let Some(range) = catalog.ranges().last()
        {
            self.status_at = Some(Instant::now());
            let (to, latest) = (&self.destination, range.latest);
            let age = latest
                .time_ms
                .map(|time_ms| format!(", {} s ago", (now_ms() - time_ms).max(0) / 1000));
            let age = age.unwrap_or_default();
            let state = match self.source_is_stopped {
                true => "is stale, because no node uses this data directory",
                false => "is up to date with this node",
            };
            self.log(&format!(
                "{to} {state}; its newest write was at {latest}{age}"
            ));
        }
    }

    /// Records what the backup holds now.
    pub(super) fn describe(&mut self, catalog: &Catalog, clock: &WallClock) {
        let mut ranges = catalog.ranges();
        for range in &mut ranges {
            range.convert_to_wall_time(clock);
        }
        self.restorable = Some(ranges.into());
        for loss in losses_of(catalog) {
            self.note_damage(&loss);
        }
    }

    /// Publishes the time of the last trial restore. If that cannot be read, its age keeps growing.
    pub(super) fn note_trial(&mut self, store: &dyn Store) {
        if let Some(file) = &mut self.status_file
            && let Ok(time_ms) = trial::last_success_ms(store)
        {
            file.note_trial(time_ms);
        }
    }

    /// Reports each new loss as an error, which lasts until the objects are replaced or expire.
    pub(super) fn note_losses(&mut self, catalog: &Catalog) {
        let losses = losses_of(catalog);
        for loss in &losses {
            if !self.losses.contains(loss) {
                self.note_error(&format!(
                    "damage: {loss}; uploading what the node still has"
                ));
            }
        }
        self.losses = losses;
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = format!(
            "{}: uploaded and verified {} bytes (bases: {}, log entries: {})\n",
            self.destination, self.bytes_uploaded, self.bases_uploaded, self.entries_uploaded
        );
        for (count, what) in [
            (self.volumes_uploaded, "volumes uploaded"),
            (
                self.volumes_verified,
                "stored volumes read back and verified",
            ),
            (self.volumes_replaced, "unreadable volumes replaced"),
            (self.volumes_mended, "volumes put back on the node"),
            (self.chunks_merged, "small chunks merged"),
            (self.objects_expired, "expired objects deleted"),
            (self.leftovers_removed, "interrupted uploads removed"),
        ] {
            if count > 0 {
                let _ = writeln!(text, "{what}: {count}");
            }
        }
        let behind = self.source_is_behind.then(|| BEHIND.to_owned());
        let gaps = self.gaps.iter().map(|gap| gap.text());
        let damage = self.damage.iter().map(|what| format!("damage: {what}"));
        for line in behind.into_iter().chain(gaps).chain(damage) {
            let _ = writeln!(text, "{line}");
        }
        text.extend(self.restorable.as_ref().map(Restorable::to_string));
        text
    }
}

fn losses_of(catalog: &Catalog) -> Vec<String> {
    let lacks = catalog.lacks().into_iter();
    let lost = lacks.map(|lack| format!("the backup has lost {lack}"));
    let unreadable = catalog.manifest.iter().flat_map(|it| it.sweep.unreadable());
    let unreadable = unreadable.map(volume_object::name_of);
    lost.chain(unreadable.map(|it| {
        format!(
            "{it} of the backup is unreadable or under other keys, and the node cannot replace it"
        )
    }))
    .collect()
}
