//! `Timeline`: the base snapshots and committed log entries of one data set, wherever they are kept.
//!
//! `restore`, `history`, `check` and `backup` read history only through this trait. A timeline may
//! change while it is read: entries are added at its end, and old bases and entries are removed.
//!
//! | file | job |
//! |---|---|
//! | `batches` | finds the valid batches, and their effects |
//! | `batch_cursor` | reads the valid batches from an index on |
//! | `ranges` | finds the moments that can be restored |
//! | `wall_clock` | translates between wall time and the log's time |

pub(crate) mod batch_cursor;
pub(crate) mod batches;
pub(crate) mod ranges;
pub(crate) mod wall_clock;

use std::fs::File;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use holdfast_engine::batch::BatchId;
use holdfast_ledger::volume::VolumeName;
use holdfast_metadata::SnapshotPosition;
use holdfast_wal::Entry;
use tempfile::TempPath;

use super::backup::base_object;
use super::backup::generations::Choice;
use super::backup::generations::Superseded;
use super::backup::is_backup;
use super::backup::reader::Backup;
use super::backup::store::Access;
use super::log::Origin;
use super::log::snapshot_position::position_in;
use super::volumes::Volumes;
use crate::base::error::DoctorError;
use crate::base::progress::Interrupt;
use crate::base::report::{Finding, shown_path};

/// Opens a data directory, an archive or a backup. `archive` and `snapshots` add to what it finds
/// by itself. `access` applies only to a backup, and so does `time_ms`, which picks its generation.
pub(crate) fn open(
    location: &Path,
    time_ms: Option<i64>,
    archive: Option<&Path>,
    snapshots: &[PathBuf],
    access: &Access,
) -> Result<Box<dyn Timeline>, DoctorError> {
    if is_backup(location) {
        let choice = Choice::at(location, time_ms, access)?;
        choice.note_others();
        let mut backup = Backup::open(choice.store)?;
        backup.generation = choice.earlier;
        backup.superseded = choice.superseded;
        Backup::refuse_additions(location, archive, snapshots)?;
        return Ok(Box::new(backup));
    }
    Ok(Box::new(Origin::open(location, archive, snapshots)?))
}

/// The history of one data set. The provided methods suit a copy, such as a backup.
pub(crate) trait Timeline {
    /// The path or URL, for messages.
    fn location(&self) -> &Path;

    /// The path that names it, if it is a generation of a backup, but not the newest.
    fn generation(&self) -> Option<&Path> {
        None
    }

    /// Set for a backup whose location belongs to another database, which has no backup yet.
    fn superseded(&self) -> Option<&Superseded> {
        None
    }

    /// Whether it is the directory of a stopped node, whose cluster may have gone on without it.
    fn is_stopped_member(&self) -> bool {
        self.is_current() && !self.is_live() && self.data_set_id() != self.log_id()
    }

    /// The id of the log in hexadecimal, for reports.
    fn log_id(&self) -> String;

    /// The cluster id, or the log id of a single node. All nodes of a cluster have the same.
    fn data_set_id(&self) -> String {
        self.log_id()
    }

    /// The id of the cluster that `--force-new-cluster` has left.
    fn former_data_set_id(&self) -> Option<String> {
        None
    }

    /// The bases that exist now, oldest first. Two files may have the same index.
    fn bases(&self) -> Result<Vec<Base>, DoctorError>;

    /// Makes a base available as a local file. `None` if it was removed or overwritten since it was listed.
    fn fetch(&self, base: &Base, interrupt: &Interrupt) -> Result<Option<BaseFile>, DoctorError>;

    /// Where the volumes that its bases name are.
    fn volumes(&self) -> Result<Volumes, DoctorError>;

    /// The committed entries from index `first` on. Seeks, and does not read what is before it.
    fn entries(&self, first: u64) -> Result<Box<dyn Entries + '_>, DoctorError>;

    /// Used by `WallClock::of`.
    fn wall_clock_cache(&self) -> &wall_clock::Cache;

    /// The header of a base. `None` if the base is gone or its header is damaged.
    fn position(
        &self,
        base: &Base,
        interrupt: &Interrupt,
    ) -> Result<Option<SnapshotPosition>, DoctorError> {
        let fetched = self.fetch(base, interrupt)?;
        Ok(fetched.and_then(|fetched| position_in(&fetched.file)))
    }

    /// The volumes that a base names. `None` if the base is gone or its header is damaged.
    fn named_volumes(
        &self,
        base: &Base,
        interrupt: &Interrupt,
    ) -> Result<Option<Vec<VolumeName>>, DoctorError> {
        let fetched = self.fetch(base, interrupt)?;
        Ok(fetched.and_then(|it| base_object::volumes_of(&it).ok()))
    }

    /// The last valid batch in a base, from its header.
    fn last_batch(
        &self,
        base: &Base,
        interrupt: &Interrupt,
    ) -> Result<Option<BatchId>, DoctorError> {
        let position = self.position(base, interrupt)?;
        Ok(position.map(|position| position.batch))
    }

    /// The index at which a reader that does not follow should stop, because it might never catch
    /// up with a busy node. It covers every write that the node had logged before the call, and
    /// waits briefly for them to commit.
    fn horizon(&self, _interrupt: &Interrupt) -> Result<u64, DoctorError> {
        Ok(u64::MAX)
    }

    /// Estimates from a few reads whether a range has all its entries; false if unsure. This avoids
    /// reading the whole log just for an error message.
    fn seems_complete(
        &self,
        _indexes: RangeInclusive<u64>,
        _interrupt: &Interrupt,
    ) -> Result<bool, DoctorError> {
        Ok(false)
    }

    /// Whether it includes a node's current log, so that its last state also holds for later times.
    fn is_current(&self) -> bool {
        false
    }

    /// Whether a running node writes to it.
    fn is_live(&self) -> bool {
        false
    }

    /// Keeps the states from the base at `base_index` on (0 without a base) for a while, whatever is
    /// written next. Returns a warning if they may be removed all the same.
    fn hold(&self, _base_index: u64) -> Option<String> {
        None
    }

    /// The snapshots and bases that now hold another RDB file. `bases` leaves them out.
    fn overwritten(&self) -> Result<Vec<PathBuf>, DoctorError> {
        Ok(Vec::new())
    }

    /// Files that were ignored, and why.
    fn notes(&self) -> Vec<String> {
        Vec::new()
    }
}

/// The note for a file of `Timeline::overwritten`.
pub(crate) fn overwritten_text(path: &Path) -> String {
    let path = shown_path(path);
    format!("{path} is skipped, because another RDB file has overwritten it")
}

/// A cursor over committed entries.
pub(crate) trait Entries {
    /// The next entry, or why there is none. It never waits for one.
    fn next(&mut self, interrupt: &Interrupt) -> Result<Next, DoctorError>;

    /// After `Next::End`: removes and returns the entries that are not known to be committed.
    fn take_uncommitted(&mut self) -> Vec<Entry> {
        Vec::new()
    }

    /// Removes and returns all damage seen so far, even if it cost no entry.
    fn take_findings(&mut self) -> Vec<Finding> {
        Vec::new()
    }

    /// Whether, since the last call, it has read a frame that no checksum links to the one before.
    /// From there on it may be in another copy of the log, because files are opened by name.
    fn take_chain_break(&mut self) -> bool {
        false
    }
}

/// One step of a cursor.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The entry with the next index.
    Entry(Entry),
    /// Entries are missing. The cursor continues at index `resumes_at`.
    Gap {
        resumes_at: u64,
        /// What is damaged, if damage is the cause.
        damage: Option<String>,
    },
    /// No more entries are committed for now. A later call continues here, and is cheap.
    End,
    /// Like `End`, but the log ends in damage, which may have destroyed committed entries.
    Damaged(String),
}

/// A snapshot from which a replay can start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Base {
    /// The last entry that it contains.
    pub(crate) index: u64,
    /// The newest time in the log at that entry, in Unix milliseconds. Zero before the first batch.
    pub(crate) time_ms: i64,
    /// Its path or URL.
    pub(crate) location: PathBuf,
}

/// A base as an open local file.
#[derive(Debug)]
pub(crate) struct BaseFile {
    pub(crate) file: File,
    path: PathBuf,
    /// Removes a downloaded file when it is dropped.
    _temporary: Option<TempPath>,
}

impl BaseFile {
    /// Opens a file in place. `None` if it does not exist.
    pub(crate) fn open(path: &Path) -> Result<Option<Self>, DoctorError> {
        match File::open(path) {
            Ok(file) => Ok(Some(Self {
                file,
                path: path.to_path_buf(),
                _temporary: None,
            })),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DoctorError::io("open", path)(error)),
        }
    }

    /// Takes over a downloaded file.
    pub(crate) fn temporary(path: TempPath) -> Result<Self, DoctorError> {
        Ok(Self {
            file: File::open(&path).map_err(DoctorError::io("open", &path))?,
            path: path.to_path_buf(),
            _temporary: Some(path),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether it was removed since it was opened. A read by its path then fails, which is no
    /// sign of damage.
    pub(crate) fn was_removed(&self) -> bool {
        matches!(self.path.try_exists(), Ok(false))
    }
}

/// A short wait for a running node to record a commit, which it does within a second.
pub(crate) struct CommitWait(Instant);

impl CommitWait {
    const TOTAL: Duration = Duration::from_secs(3);
    const PAUSE: Duration = Duration::from_millis(20);

    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    /// Sleeps for a moment. Returns false if the time is up.
    pub(crate) fn pause(&self) -> bool {
        let has_time = self.0.elapsed() < Self::TOTAL;
        if has_time {
            std::thread::sleep(Self::PAUSE);
        }
        has_time
    }
}
