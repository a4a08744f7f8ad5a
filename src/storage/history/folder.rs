//! The files of one log's history. Besides segments, bases and their `volumes`, the folder has these empty files:
//!
//! | name | meaning |
//! |---|---|
//! | `bases-since-<sequence>` | earlier segments were archived by a release that wrote no bases |
//! | `gap-<index>` | the log continued from a snapshot at this index, or is damaged before it |
//! | `hold-<index>`, `hold-<index>-<time>` | a restore asks to keep this state; the node has agreed |
//!
//! A base has its final name only once it is complete and has its volumes. It is removed before them and its segments,
//! so a crash leaves no base that promises more than there is.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use holdfast_metadata::Folder as Volumes;
use holdfast_wal::RemovedFile;
use holdfast_wal::archive::{ArchivedSegment, Base, Hold};
use holdfast_wal::durable;

use super::catalog::Catalog;
use super::retention::Cut;

/// The start of the name of an archive that was set aside.
pub(crate) const LOST_PREFIX: &str = "lost-";
const BASES_SINCE: &str = "bases-since-";
const GAP: &str = "gap-";
const UNFINISHED_BASE: &str = "base.tmp";
const LOCK: &str = "LOCK";
/// A copy is synced at this interval, because a sync of the log waits behind pending writes to the same disk.
const SYNC_INTERVAL_BYTES: u64 = 1 << 20;
/// A folder that changed this recently may change again without a new modification time.
const TIMESTAMP_RESOLUTION: Duration = Duration::from_secs(2);

/// How fast removed files are freed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// In steps, so that the log's syncs are not stalled.
    Gradual,
    Immediate,
}

/// A folder, which need not exist, and its last listing.
#[derive(Debug)]
pub(super) struct Folder {
    pub(super) path: PathBuf,
    pub(super) catalog: Catalog,
    /// The folder has its `bases-since` file.
    is_marked: bool,
    /// The modification time that the listing is sure to match.
    listed: Option<SystemTime>,
}

impl Folder {
    /// Lists the folder. Call it before anything is archived there.
    pub(super) fn open(path: PathBuf) -> Self {
        let mut folder = Self {
            path,
            catalog: Catalog::default(),
            is_marked: false,
            listed: None,
        };
        // The next refresh reports the error.
        drop(folder.refresh());
        if let Some((last, _)) = folder.catalog.segments.last().filter(|_| !folder.is_marked) {
            folder.catalog.bases_since = last.sequence + 1;
        }
        folder
    }

    /// Lists the folder again if it has changed.
    pub(super) fn refresh(&mut self) -> io::Result<()> {
        let modified = self.modified();
        if modified.is_some() && modified == self.listed {
            return Ok(());
        }
        let is_settled = |it: &SystemTime| it.elapsed().is_ok_and(|age| age > TIMESTAMP_RESOLUTION);
        let listed = modified.filter(is_settled);
        let mut catalog = Catalog {
            bases_since: self.catalog.bases_since,
            ..Catalog::default()
        };
        self.is_marked = false;
        for name in self.names()? {
            let bytes = || fs::metadata(self.path.join(&name)).map(|it| it.len());
            if let Some(segment) = ArchivedSegment::of_name(&name) {
                catalog.segments.push((segment, bytes()?));
            } else if let Some(base) = Base::of_name(&name) {
                catalog.bases.push((base, bytes()?));
            } else if let Some(hold) = Hold::of_name(&name) {
                catalog.holds.push(hold);
            } else if let Some(index) = number_after(GAP, &name) {
                catalog.gaps.push(index);
            } else if let Some(sequence) = number_after(BASES_SINCE, &name) {
                (catalog.bases_since, self.is_marked) = (sequence, true);
            }
        }
        catalog.segments.sort_by_key(|(it, _)| it.sequence);
        catalog.bases.sort_unstable();
        catalog.gaps.sort_unstable();
        (self.catalog, self.listed) = (catalog, listed);
        Ok(())
    }

    /// When a file was last added or removed. `None` if the folder does not exist.
    pub(super) fn modified(&self) -> Option<SystemTime> {
        fs::metadata(&self.path).and_then(|it| it.modified()).ok()
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(&self.path) {
            Err(error) if is_absent(&error) => return Ok(Vec::new()),
            entries => entries?,
        };
        let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
        names.collect()
    }

    /// Creates the folder, and records which of its segments predate bases.
    pub(super) fn prepare(&mut self) -> io::Result<()> {
        if !self.is_marked {
            holdfast_wal::create_directory(&self.path)?;
            self.mark(BASES_SINCE, self.catalog.bases_since)?;
            self.is_marked = true;
        }
        Ok(())
    }

    /// Records that the log continued from a snapshot, or is damaged. Only the last such gap is kept.
    pub(super) fn note_gap(&mut self, index: u64) -> io::Result<()> {
        if self.catalog.gaps.last() < Some(&index) {
            self.mark(GAP, index)?;
            for old in std::mem::replace(&mut self.catalog.gaps, vec![index]) {
                self.remove(&format!("{GAP}{old}"), Pace::Immediate)?;
            }
        }
        Ok(())
    }

    fn mark(&self, prefix: &str, number: u64) -> io::Result<()> {
        durable::create(&self.path.join(format!("{prefix}{number}")), b"")
    }

    pub(super) fn path_of(&self, base: Base) -> PathBuf {
        self.path.join(base.file_name())
    }

    /// Makes a snapshot a base: by a hard link, or else by a copy.
    pub(super) fn add_base(&mut self, snapshot: &Path, base: Base) -> io::Result<()> {
        let path = self.path_of(base);
        if fs::hard_link(snapshot, &path).is_err() {
            let unfinished = self.path.join(UNFINISHED_BASE);
            if let Err(error) = copy(snapshot, &unfinished) {
                drop(fs::remove_file(&unfinished));
                return Err(error);
            }
            fs::rename(&unfinished, &path)?;
        }
        self.sync()?;
        self.catalog.bases.push((base, fs::metadata(&path)?.len()));
        Ok(())
    }

    /// Removes one base, and leaves its log.
    pub(super) fn remove_base(&mut self, base: Base, pace: Pace) -> io::Result<()> {
        self.remove(&base.file_name(), pace)?;
        self.catalog.bases.retain(|(it, _)| *it != base);
        self.sync()?;
        self.prune_volumes(pace)
    }

    pub(super) fn grant_hold(&mut self, request: Hold, now_ms: i64) -> io::Result<()> {
        let granted = Hold {
            granted_ms: Some(now_ms),
            ..request
        };
        fs::rename(
            self.path.join(request.file_name()),
            self.path.join(granted.file_name()),
        )?;
        self.catalog.holds.retain(|it| *it != request);
        self.catalog.holds.push(granted);
        self.sync()
    }

    /// The file may belong to another user, so it is not opened.
    pub(super) fn remove_hold(&mut self, hold: Hold) -> io::Result<()> {
        self.catalog.holds.retain(|it| *it != hold);
        fs::remove_file(self.path.join(hold.file_name()))
    }

    /// Takes the oldest files out of the catalog, for [`remove_files`](Self::remove_files).
    pub(super) fn take(&mut self, cut: Cut) -> Catalog {
        self.listed = None;
        Catalog {
            bases: self.catalog.bases.drain(..cut.bases_count).collect(),
            segments: self.catalog.segments.drain(..cut.segments_count).collect(),
            ..Catalog::default()
        }
    }

    pub(super) fn remove_files(&self, files: &Catalog, pace: Pace) -> io::Result<()> {
        for (base, _) in &files.bases {
            self.remove(&base.file_name(), pace)?;
        }
        self.sync()?;
        self.prune_volumes(pace)?;
        for (segment, _) in &files.segments {
            self.remove(&segment.file_name(), pace)?;
        }
        self.sync()
    }

    fn remove(&self, name: &str, pace: Pace) -> io::Result<()> {
        let removed = match RemovedFile::new(&self.path.join(name)) {
            Err(error) if is_absent(&error) => return Ok(()),
            removed => removed?,
        };
        if pace == Pace::Gradual {
            self.sync()?;
            removed.give_back()?;
        }
        Ok(())
    }

    /// Removes what a crash left of copies. The archiver must not be writing one.
    pub(super) fn remove_unfinished(&self) -> io::Result<()> {
        let names = self.names()?;
        let mut unfinished = names.iter().filter(|name| is_unfinished(name));
        unfinished.try_for_each(|name| self.remove(name, Pace::Immediate))
    }

    pub(super) fn remove_unfinished_base(&self) -> io::Result<()> {
        self.remove(UNFINISHED_BASE, Pace::Immediate)
    }

    /// Removes a default history's folder once it has no segments or bases, and `history` if that is then empty.
    pub(super) fn remove_if_empty(&mut self) -> io::Result<()> {
        if !self.catalog.segments.is_empty() || self.modified().is_none() {
            return Ok(());
        }
        for name in self.names()? {
            if is_marker(&name) || name == LOCK {
                fs::remove_file(self.path.join(name))?;
            }
        }
        self.catalog.holds.clear();
        self.catalog.gaps.clear();
        self.is_marked = false;
        // Other files keep them.
        drop(self.path.ancestors().take(2).try_for_each(fs::remove_dir));
        Ok(())
    }

    /// Moves the files to an archive of their own, `lost-<n>` beside the folder. Returns that archive.
    pub(super) fn set_aside(&mut self) -> io::Result<PathBuf> {
        let mut archives = (1_u32..).map(|n| self.path.with_file_name(format!("{LOST_PREFIX}{n}")));
        let archive = archives
            .find(|it| !it.exists())
            .ok_or(ErrorKind::AlreadyExists)?;
        let aside = archive.join(self.path.file_name().unwrap_or_default());
        holdfast_wal::create_directory(&aside)?;
        let mut names = self.names()?;
        // The newest segments last: they are how the next start would notice an unfinished move.
        names.sort_by_key(|name| ArchivedSegment::of_name(name).map(|it| it.sequence));
        for name in names.iter().filter(|name| is_own_name(name)) {
            fs::rename(self.path.join(name), aside.join(name))?;
        }
        durable::sync_directory(&aside)?;
        self.sync()?;
        *self = Self::open(self.path.clone());
        Ok(archive)
    }

    fn sync(&self) -> io::Result<()> {
        durable::sync_directory(&self.path)
    }
}

/// Whether a file in a history's folder is a segment, a base, the volumes or a marker, judged by its name.
pub(crate) fn is_own_name(name: &str) -> bool {
    ArchivedSegment::of_name(name).is_some()
        || Base::of_name(name).is_some()
        || name == Volumes::NAME
        || is_marker(name)
}

fn is_marker(name: &str) -> bool {
    let number = number_after(GAP, name).or(number_after(BASES_SINCE, name));
    number.is_some() || Hold::of_name(name).is_some()
}

fn is_unfinished(name: &str) -> bool {
    name == UNFINISHED_BASE || holdfast_wal::is_unfinished_name(name)
}

fn number_after(prefix: &str, name: &str) -> Option<u64> {
    name.strip_prefix(prefix)?.parse().ok()
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let (source, mut target) = (File::open(from)?, File::create(to)?);
    while io::copy(&mut (&source).take(SYNC_INTERVAL_BYTES), &mut target)? > 0 {
        target.sync_data()?;
    }
    target.sync_all()
}
