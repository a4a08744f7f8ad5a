//! `Origin`: the snapshots, archive and live log from which a state can be restored.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use holdfast_wal::archive::{ArchivedSegment, History, logs};

use super::snapshot_position::{SnapshotPosition, place_of};
use super::{End, LogSummary, ReadOnly, last_archived, summary};
use crate::base::error::DoctorError;
use crate::base::output_file::folder_of;
use crate::base::progress::Interrupt;
use crate::inputs::detect::{InputKind, recognise};
use crate::inputs::newer;

const IDENTITY: &str = "identity";
const SNAPSHOT_PREFIX: &str = "snapshot-";
const SNAPSHOT_SUFFIX: &str = ".rdb";

/// Where a state can be rebuilt from.
#[derive(Debug)]
pub struct Origin {
    path: PathBuf,
    log_id: [u8; 16],
    /// The directory of all archives.
    archive: Option<PathBuf>,
    /// The log's own directory.
    wal: Option<PathBuf>,
    /// The newest first.
    snapshots: Vec<(PathBuf, SnapshotPosition)>,
    /// Files that have the name of a snapshot, and no place in a log.
    unreadable: Vec<PathBuf>,
    /// The text that says whose data directory it is.
    identity: Option<String>,
}

impl Origin {
    /// Looks at a data directory, a log's directory, an archive, or one log's directory in it.
    /// `archive` is the directory of all archives; `snapshots` are files besides those of the data directory.
    ///
    /// # Errors
    /// If something cannot be read, a server has the log open, or it is not clear which log is meant.
    pub fn open(
        path: &Path,
        archive: Option<&Path>,
        snapshots: &[PathBuf],
    ) -> Result<Self, DoctorError> {
        let mut origin = Self {
            path: path.to_path_buf(),
            log_id: [0; 16],
            archive: archive.map(Path::to_path_buf),
            wal: None,
            snapshots: Vec::new(),
            unreadable: Vec::new(),
            identity: None,
        };
        match recognise(path)? {
            InputKind::Archive => origin.take_archive()?,
            InputKind::DataDirectory | InputKind::Log | InputKind::Segment => origin.take_log()?,
            kind => {
                return Err(DoctorError::Unsupported {
                    path: path.to_path_buf(),
                    what: format!("{} is neither a data directory nor an archive", kind.name()),
                });
            }
        }
        if let Some(archive) = archive {
            newer::check_segments(&holdfast_wal::archive::directory_of(
                archive,
                &origin.log_id,
            ))?;
        }
        for snapshot in snapshots {
            newer::check_input(snapshot, InputKind::Rdb)?;
        }
        let named = snapshots.iter().cloned();
        for snapshot in origin.snapshots_of_directory()?.into_iter().chain(named) {
            match place_of(&snapshot) {
                Some(place) if origin.has_name(&place.log_name) => {
                    origin.snapshots.push((snapshot, place));
                }
                _ => origin.unreadable.push(snapshot),
            }
        }
        origin
            .snapshots
            .sort_by_key(|(_, place)| std::cmp::Reverse(place.index));
        Ok(origin)
    }

    fn take_archive(&mut self) -> Result<(), DoctorError> {
        let failed = self.nothing_to_do();
        // One log's own directory, or that of all of them.
        let parent = folder_of(&self.path);
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        if let Ok(id) = u128::from_str_radix(&name, 16) {
            self.log_id = id.to_be_bytes();
            self.archive = Some(parent.to_path_buf());
            return Ok(());
        }
        let found = logs(&self.path).map_err(|error| failed(error.to_string()))?;
        let [id] = found[..] else {
            let names: Vec<String> = found.iter().map(hex).collect();
            let names = names.join(", ");
            return Err(failed(format!(
                "it contains several logs; give the directory of one: {names}"
            )));
        };
        self.log_id = id;
        self.archive = Some(self.path.clone());
        Ok(())
    }

    fn take_log(&mut self) -> Result<(), DoctorError> {
        let failed = self.nothing_to_do();
        let path = &self.path;
        let inner = path.join("wal");
        let wal = match path {
            _ if inner.is_dir() => inner,
            path if path.is_dir() => path.clone(),
            path => folder_of(path).to_path_buf(),
        };
        refuse_if_in_use(&wal)?;
        let identity = fs::read_to_string(path.join(IDENTITY)).ok();
        let read = ReadOnly::open(&wal).and_then(|storage| storage.log_id());
        let by_header = read.map_err(DoctorError::io("read", &wal))?;
        let by_identity = || {
            let line = identity.as_deref()?.lines().nth(2)?;
            let id = u128::from_str_radix(line.strip_prefix("log-id ")?, 16).ok()?;
            Some(id.to_be_bytes())
        };
        let id = by_header.or_else(by_identity);
        let what = "cannot identify the log: no segment or identity file has its id";
        self.log_id = id.ok_or_else(|| failed(what.to_owned()))?;
        self.wal = Some(wal);
        self.identity = identity;
        Ok(())
    }

    fn snapshots_of_directory(&self) -> Result<Vec<PathBuf>, DoctorError> {
        let mut found = Vec::new();
        if self.wal.is_none() || !self.path.is_dir() {
            return Ok(found);
        }
        let failed = || DoctorError::io("list", &self.path);
        for entry in fs::read_dir(&self.path).map_err(failed())? {
            let path = entry.map_err(failed())?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with(SNAPSHOT_PREFIX) && name.ends_with(SNAPSHOT_SUFFIX) {
                found.push(path);
            }
        }
        found.sort();
        Ok(found)
    }

    /// Whether a snapshot with this mark stands for the log: it is named after the log, or after a cluster
    /// that the data directory belongs or belonged to. Without an identity nobody knows of clusters.
    fn has_name(&self, name: &str) -> bool {
        let is_own = name == hex(&self.log_id);
        let names = |text: &String| text.split_whitespace().any(|word| word == name);
        is_own || self.identity.as_ref().is_none_or(names)
    }

    fn nothing_to_do(&self) -> impl Fn(String) -> DoctorError + use<> {
        let path = self.path.clone();
        move |what| DoctorError::NothingDone {
            path: path.clone(),
            what,
        }
    }

    /// What was looked at.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The log's id in hexadecimal.
    #[must_use]
    pub fn log_id(&self) -> String {
        hex(&self.log_id)
    }

    /// The snapshots, the newest first.
    pub(crate) fn snapshots(&self) -> &[(PathBuf, SnapshotPosition)] {
        &self.snapshots
    }

    /// Files named as snapshots that say no place in this log.
    pub(crate) fn unreadable(&self) -> &[PathBuf] {
        &self.unreadable
    }

    /// Whether other nodes have a say in what is committed.
    pub(crate) fn is_of_cluster(&self) -> bool {
        let lines = |text: &String| text.lines().any(|line| line.starts_with("cluster-id "));
        self.identity.as_ref().is_some_and(lines)
    }

    /// Whether the log's own directory is not there, which goes on where the archive ends.
    pub(crate) const fn is_archive_alone(&self) -> bool {
        self.wal.is_none()
    }

    /// The archive and the log as one.
    pub(crate) fn history(&self) -> Result<History, DoctorError> {
        let failed = self.nothing_to_do();
        History::open(self.archive.as_deref(), self.log_id, self.wal.as_deref())
            .map_err(|error| failed(error.to_string()))
    }

    /// What the log's own directory holds, if there is one with segments.
    pub(crate) fn live(&self, interrupt: &Interrupt) -> Option<LogSummary> {
        // One that cannot be read says nothing of where the log ends.
        summary(self.wal.as_ref()?, interrupt).ok()
    }
}

/// The last index that the files speak of, as far as that can be told.
pub(crate) fn last_index(archived: &[ArchivedSegment], live: Option<&LogSummary>) -> Option<u64> {
    let of_archive = || last_archived(archived);
    let of_live = live.and_then(|summary| summary.indexes);
    of_live.map(|(_, last)| last).or_else(of_archive)
}

/// Whether the log's own directory is damaged where it was durable.
pub(crate) fn is_damaged(live: Option<&LogSummary>) -> bool {
    live.is_some_and(|summary| summary.end == End::Damaged)
}

fn refuse_if_in_use(wal: &Path) -> Result<(), DoctorError> {
    match holdfast_wal::is_in_use(wal) {
        Ok(false) => Ok(()),
        Ok(true) => Err(DoctorError::NothingDone {
            path: wal.to_path_buf(),
            what: "a server has this log open; stop it, or work on a copy".to_owned(),
        }),
        // Where nothing can be written, no server runs.
        Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => Ok(()),
        Err(error) => Err(DoctorError::io("read", wal)(error)),
    }
}

fn hex(id: &[u8; 16]) -> String {
    format!("{:032x}", u128::from_be_bytes(*id))
}
